//! Recognises the cells that a spreadsheet would run as formulas when it opens a dump.

/// The characters that start a formula. Some spreadsheets accept their full-width forms too.
const STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Whether a spreadsheet would run this cell as a formula. A signed number is not a formula.
pub(super) fn is_formula(cell: &str) -> bool {
    if cell.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        return false;
    }
    let trimmed = cell.trim_start();
    let is_number = || {
        let digits = trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed);
        digits.starts_with(|c: char| c.is_ascii_digit()) && digits.parse::<f64>().is_ok()
    };
    trimmed.starts_with(STARTS) && !is_number()
}

/// Whether a CSV cell has a formula for a spreadsheet that splits rows at semicolons, as it does in
/// many regions. Such a spreadsheet ignores the cell's quotes, so a line break starts a cell too.
///
/// A later part that begins with a sign counts only if it can call something, because a list such as
/// `- milk` is common and harmless.
pub(super) fn has_formula_after_split(cell: &str) -> bool {
    let bytes = cell.as_bytes();
    // A fold has no early exit, so the compiler vectorises it.
    if !bytes.iter().fold(false, |found, byte| found | matches!(byte, b';' | b'\n' | b'\r')) {
        return false;
    }
    let can_call = cell.contains(['(', '|']);
    cell.split([';', '\n', '\r']).skip(1).any(|part| {
        let part = part.trim_start_matches([' ', '"']);
        is_formula(part) && (can_call || !part.starts_with(['+', '-']))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formulas_are_distinguished_from_numbers_and_text() {
        for cell in ["=1+1", "+49 30 1234", "-2+3", "@SUM(1)", " =1", "\t=1", "＝1", "-inf", "+A1"]
        {
            assert!(is_formula(cell), "{cell}");
        }
        for cell in ["", "-5", "+3.5", "-1e9", "a=1", "'=1", "1+1"] {
            assert!(!is_formula(cell), "{cell}");
        }
    }

    #[test]
    fn a_formula_after_a_semicolon_or_a_line_break_is_found() {
        for cell in ["x;=1+1", "x;\"=1", "x\n@SUM(1)", "x; -cmd|'/c calc'!A0"] {
            assert!(has_formula_after_split(cell), "{cell}");
        }
        for cell in ["=1", "a;b", "1;-2", "buy\n- milk\n- tea", "a=1;b=2"] {
            assert!(!has_formula_after_split(cell), "{cell}");
        }
    }
}
