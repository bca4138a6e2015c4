//! Recognises the cells that a spreadsheet would run as formulas when it opens a dump.

/// The characters that start a formula. Some spreadsheets accept their full-width forms too.
const STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

/// Whether a spreadsheet would run this cell as a formula. A signed number is not a formula.
pub(super) fn is_formula(cell: &str) -> bool {
    let trimmed = cell.trim_start();
    let is_number = || {
        let digits = trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed);
        digits.starts_with(|c: char| c.is_ascii_digit()) && digits.parse::<f64>().is_ok()
    };
    trimmed.starts_with(STARTS) && !is_number()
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
}
