//! Reads JSON that does not have one object per line: an array of objects, or objects that span
//! lines.

use super::{InputError, Lines};

/// Splits the input into JSON objects.
#[derive(Debug, Default)]
pub(super) struct Documents {
    /// The number of open arrays that enclose the next object.
    open_arrays: usize,
    /// The line on which the most recent object starts.
    pub(super) first_line: u64,
}

impl Documents {
    /// The text of the next object; `None` at the end of the input.
    pub(super) fn next(&mut self, lines: &mut Lines<'_>) -> Option<Result<Vec<u8>, InputError>> {
        self.read(lines).transpose()
    }

    /// Returns an error located at the most recent object.
    pub(super) fn error(&self, why: String) -> InputError {
        InputError::Line { number: self.first_line, lines: None, why }
    }

    /// Like [`Documents::error`], but a syntax error in `text` is located at its own line.
    pub(super) fn parse_error(&self, text: &[u8], why: String) -> InputError {
        let syntax_error = serde_json::from_slice::<serde::de::IgnoredAny>(text).err();
        let lines_before = syntax_error.map_or(0, |error| error.line().saturating_sub(1));
        InputError::Line { number: self.first_line + lines_before as u64, lines: None, why }
    }

    fn read(&mut self, lines: &mut Lines<'_>) -> Result<Option<Vec<u8>>, InputError> {
        // Skip to the opening brace of the next object.
        let mut text = Vec::new();
        loop {
            text.clear();
            let found = lines.read_through(&mut text, |it| !it.is_ascii_whitespace() && it != b',');
            self.first_line = lines.number();
            match (found?, text.last()) {
                (false, _) if self.open_arrays > 0 => {
                    self.open_arrays = 0;
                    let why =
                        "the JSON array is truncated: its closing bracket is missing".to_owned();
                    return Err(InputError::Line { number: self.first_line, lines: Some(0), why });
                }
                (false, _) => return Ok(None),
                (true, Some(b'[')) => self.open_arrays += 1,
                (true, Some(b']')) if self.open_arrays > 0 => self.open_arrays -= 1,
                (true, Some(b'{')) => break,
                (true, _) => {
                    // Skip the rest of the line, which would only repeat this error.
                    lines.skip_rest_of_line()?;
                    let what = "expected a JSON object; the input must be an array of objects, or one object per line, as jq -c '.[]' prints them";
                    return Err(InputError::in_line(self.first_line, what));
                }
            }
        }

        // Read up to the matching closing brace.
        text.clear();
        text.push(b'{');
        let mut depth = 1;
        let mut in_string = false;
        let mut is_escaped = false;
        let is_whole = lines.read_through(&mut text, |byte| {
            match byte {
                _ if is_escaped => is_escaped = false,
                b'\\' if in_string => is_escaped = true,
                b'"' => in_string = !in_string,
                _ if in_string => {}
                b'{' | b'[' => depth += 1,
                b'}' | b']' => depth -= 1,
                _ => {}
            }
            depth == 0
        })?;
        if is_whole {
            return Ok(Some(text));
        }

        // The input ended inside the object, for example because of a stray quote or brace. The
        // error covers all lines from the start of the object.
        let lines = text.split_inclusive(|byte| *byte == b'\n').count() as u64;
        let why = "the JSON object is truncated: its closing brace is missing".to_owned();
        self.open_arrays = 0;
        Err(InputError::Line { number: self.first_line, lines: Some(lines), why })
    }
}
