//! Prints lists of only keys or only values, which a script passes to another command.
//!
//! Without `--enc`, a pipe or a file gets the exact bytes of every item. If a list escaped only some
//! items, a script could not tell which of them to decode.

use super::Output;
use crate::cli::{CliResult, CommandError};
use crate::text::encode::{excerpt, is_text};

impl Output {
    /// Writes a key on a line of its own, unless output is JSON.
    pub(crate) fn key_line(&mut self, key: &[u8]) -> CliResult<()> {
        if self.options.json {
            return Ok(());
        }
        if self.data.key_decoder().is_some() {
            return self.encoded_line_with(|line, out| out.data.user_key_into(line, key));
        }
        self.check_key_fits_a_line(key)?;
        self.list_item(key)
    }

    /// Fails if [`Output::key_line`] would print this key on several lines.
    pub(crate) fn check_key_fits_a_line(&self, key: &[u8]) -> CliResult<()> {
        if self.is_list_exact() && memchr::memchr2(b'\n', b'\r', key).is_some() {
            return Err(CommandError::Usage(format!(
                "the key {} has a line break, so a list cannot show it; use `keys -0`, --json or --enc escape",
                excerpt(key)
            )));
        }
        Ok(())
    }

    /// Writes a key or a value, and a newline unless it ends with one. A terminal gets an item in
    /// its escaped form if it has control characters.
    pub(crate) fn list_item(&mut self, bytes: &[u8]) -> CliResult<()> {
        let fits_a_terminal = || is_text(bytes) && memchr::memchr2(b'\n', b'\t', bytes).is_none();
        if self.is_list_exact() || (self.options.enc.is_none() && fits_a_terminal()) {
            self.bytes(bytes.strip_suffix(b"\n").unwrap_or(bytes))?;
            return self.bytes(b"\n");
        }
        self.encoded_line_with(|line, out| out.data.encoding().encode_into(line, bytes))
    }

    fn is_list_exact(&self) -> bool {
        !self.is_terminal && self.options.enc.is_none()
    }
}
