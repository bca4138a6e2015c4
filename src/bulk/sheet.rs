//! Reads CSV and TSV files from other programs. A header line or `--columns` names the columns, and
//! some of them hold the key.

use std::collections::HashMap;
use std::hash::Hash;

use super::csv::Apostrophes;
use super::header::{Header, find};
use super::rows::{self, Cells, Quotes};
use super::{InputError, InputRecord, Lines};
use crate::VALUE_SIZE_MAX;
use crate::bulk::args::SheetArgs;
use crate::text::encode::{Encoding, excerpt};

pub(super) const NOT_UTF8: &str = "the text is not UTF-8; if the file was saved on Windows, add --charset windows-1252 or the code page of its region";

pub(super) const REPEATED_HEADER: &str = "this line repeats the header";

pub(super) const EITHER_BACKSLASH: &str = "a backslash may be an escape or an ordinary character; give --escapes=yes for the output of `beach scan` or `jq @tsv`, and --escapes=no to keep the backslashes";

/// Reads another program's CSV or TSV file row by row.
pub(super) struct Sheet {
    separator: u8,
    quotes: Quotes,
    /// Whether backslashes are escapes, or `None` for a TSV file for which no option says so.
    has_escapes: Option<bool>,
    /// The indexes of the columns `key` and `value`, if the file has both, and may thus be a part of an export.
    pair_columns: Option<[usize; 2]>,
    apostrophes: Apostrophes,
    /// Whether the header has a space after each separator. If so, spaces around cells are padding
    /// and are trimmed.
    is_padded: bool,
    columns: Vec<Column>,
    /// The number of columns up to the last one that has a name.
    width: usize,
    /// The indexes of the key columns.
    keys: Vec<usize>,
    /// The index of the value column, if `--value` was given.
    value: Option<usize>,
}

struct Column {
    name: String,
    /// The column's name as a JSON string followed by a colon, ready to be written into an object.
    field: Vec<u8>,
}

impl Sheet {
    /// Prepares to read the rows after this header.
    pub(super) fn new(
        Header { separator, names, is_padded }: Header,
        lines: &Lines<'_>,
        options: &SheetArgs,
    ) -> Result<Sheet, InputError> {
        // `--escapes` decides about the apostrophes of an edited export, or else about backslashes.
        let pair_columns = find(&names, "key").zip(find(&names, "value")).map(Into::into);
        let mut has_escapes = options.escapes.or((separator != b'\t').then_some(false));
        let mut apostrophes = Apostrophes::of(options.escapes);
        if separator == b'\t' {
            apostrophes = Apostrophes::of(options.escapes.map(|_| false));
        } else if pair_columns.is_some() {
            has_escapes = Some(false);
        }
        let is_literal = options.no_quotes || has_escapes == Some(true);
        let quotes = if is_literal { Quotes::Literal } else { Quotes::Lenient };

        let keys = options.key_names(|name| find(&names, name).is_some());
        let keys: Vec<_> = keys.into_iter().filter_map(|key| find(&names, key)).collect();
        if let Some(at) = repeated(&keys).next() {
            return Err(lines.error(format!("--key names \"{}\" twice", excerpt(&names[keys[at]]))));
        }
        let value = options.value.as_ref().and_then(|value| find(&names, value));
        let is_used = |at: usize| value.is_none() || keys.contains(&at) || Some(at) == value;
        let twice = repeated(&names).find(|at| is_used(*at) && !names[*at].is_empty());
        if let Some(at) = twice {
            return Err(lines.error(format!("two columns are called \"{}\"", excerpt(&names[at]))));
        }

        let width = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        let columns = names.into_iter().map(|name| {
            let field = [&serde_json::to_vec(&name).unwrap_or_default(), &b":"[..]].concat();
            Column { name, field }
        });
        Ok(Sheet {
            separator,
            quotes,
            has_escapes,
            pair_columns,
            apostrophes,
            is_padded,
            columns: columns.collect(),
            width,
            keys,
            value,
        })
    }

    /// Returns the next record. Skips blank rows.
    pub(super) fn next(
        &self,
        lines: &mut Lines<'_>,
        options: &SheetArgs,
    ) -> Option<Result<InputRecord, InputError>> {
        loop {
            let row =
                match rows::next(lines, self.separator, self.quotes, /* may_reread */ true)
                    .transpose()?
                {
                    Ok(row) => row,
                    Err(problem) => return Some(Err(problem)),
                };
            if row.iter().any(|cell| !is_blank(cell)) {
                let checked = self.check(&row).map_err(|why| lines.error(why));
                let checked =
                    checked.and_then(|()| rows::check_short_row(lines, row.len(), self.width));
                return Some(
                    checked.and_then(|()| self.record(row, options).map_err(|it| lines.error(it))),
                );
            }
        }
    }

    /// Refuses a line that is no row of this table.
    fn check(&self, row: &Cells) -> Result<(), String> {
        let cells = row.len();
        let columns = self.columns.len();
        rows::check_not_utf16(row.iter().map(Vec::as_slice))?;
        if row.iter().skip(columns).any(|cell| !is_blank(cell)) {
            return Err(rows::cell_count_error(cells, columns));
        }
        if is_horizontal_rule(row) {
            return Err("this is a separator line, not a row".to_owned());
        }
        if self.repeats_header(row) {
            return Err(REPEATED_HEADER.to_owned());
        }
        Ok(())
    }

    fn record(&self, mut row: Cells, options: &SheetArgs) -> Result<InputRecord, String> {
        row.resize(self.columns.len(), Vec::new());
        for cell in &mut row {
            if self.is_padded {
                *cell = cell.trim_ascii().to_vec();
            }
            let may_have_escapes = self.has_escapes != Some(false) && cell.contains(&b'\\');
            if may_have_escapes && self.has_escapes == Some(true) {
                *cell = decode_escapes(cell)?;
            } else if may_have_escapes && decode_escapes(cell).is_ok() {
                return Err(EITHER_BACKSLASH.to_owned());
            } else if !cell.is_ascii() && str::from_utf8(cell).is_err() {
                return Err(NOT_UTF8.to_owned());
            }
        }

        for at in self.pair_columns.into_iter().flatten() {
            self.apostrophes.resolve(&mut row[at], self.separator)?;
        }

        if self.keys.iter().all(|at| is_blank(&row[*at])) {
            let name = excerpt(&self.columns[self.keys[0]].name);
            return Err(format!("no key: the column \"{name}\" is empty in this row"));
        }
        let value = match self.value {
            Some(at) if self.keys.contains(&at) => row[at].clone(),
            Some(at) => std::mem::take(&mut row[at]),
            None => self.object(&row)?,
        };
        let key_cells = self.keys.iter().map(|at| std::mem::take(&mut row[*at]));
        Ok(InputRecord::joined(key_cells, value, options))
    }

    /// Whether this row repeats the header, as happens when files are concatenated.
    fn repeats_header(&self, row: &Cells) -> bool {
        self.columns.iter().enumerate().all(|(at, column)| {
            let mut cell = row.get(at).map(Vec::as_slice).unwrap_or_default();
            while let [b'"' | b' ', rest @ ..] | [rest @ .., b'"' | b' '] = cell {
                cell = rest;
            }
            cell == column.name.as_bytes()
        })
    }

    /// Converts the row to a JSON object of strings. Omits the key, and empty cells in unnamed
    /// columns.
    fn object(&self, row: &Cells) -> Result<Vec<u8>, String> {
        let mut object = vec![b'{'];
        let mut has_nameless_cell = false;
        for (at, column) in self.columns.iter().enumerate() {
            let cell = row.get(at).map(Vec::as_slice).unwrap_or_default();
            if self.keys.contains(&at) || (column.name.is_empty() && cell.is_empty()) {
                continue;
            }
            if column.name.is_empty() {
                if has_nameless_cell {
                    return Err("two cells are in columns without a name".to_owned());
                }
                has_nameless_cell = true;
            }

            if object.len() > 1 {
                object.push(b',');
            }
            if object.len() + json_size(cell) > VALUE_SIZE_MAX {
                return Err(format!("as JSON, the row has more than {VALUE_SIZE_MAX} bytes"));
            }
            object.extend_from_slice(&column.field);
            let text = str::from_utf8(cell).map_err(|_| "a cell is not UTF-8".to_owned())?;
            serde_json::to_writer(&mut object, text).map_err(|error| error.to_string())?;
        }
        object.push(b'}');
        Ok(object)
    }
}

fn decode_escapes(cell: &[u8]) -> Result<Vec<u8>, String> {
    // `\N` is PostgreSQL's null. Store it as an empty cell, as PostgreSQL's CSV output does.
    if cell == b"\\N" { Ok(Vec::new()) } else { Encoding::Escape.decode(cell) }
}

/// Returns the size of a cell as a JSON string. Escapes are counted only if the cell is large
/// enough that it might exceed the value size limit.
fn json_size(cell: &[u8]) -> usize {
    let size = |byte: &u8| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 0x08 | 0x0c => 2,
        ..0x20 => 6,
        _ => 1,
    };
    if cell.len() < VALUE_SIZE_MAX / 64 { cell.len() } else { cell.iter().map(size).sum() }
}

/// The indexes of all names that occur more than once.
fn repeated<N: Hash + Eq>(names: &[N]) -> impl Iterator<Item = usize> {
    let mut counts = HashMap::new();
    for name in names {
        *counts.entry(name).or_insert(0) += 1;
    }
    (0..names.len()).filter(move |at| counts[&names[*at]] > 1)
}

pub(super) fn is_blank(cell: &[u8]) -> bool {
    cell.trim_ascii().is_empty()
}

/// Whether the row is a horizontal rule under a header or around a table, as in Markdown and the
/// output of SQL shells.
fn is_horizontal_rule(row: &Cells) -> bool {
    let marks = || row.iter().flat_map(|cell| cell.trim_ascii());
    // A horizontal rule normally has a cell of at least three characters. Two dashes anywhere in
    // the row are accepted too, because the line under a short column name is equally short.
    let is_long = || {
        row.iter().any(|cell| cell.trim_ascii().len() >= 3)
            || marks().filter(|byte| **byte == b'-').count() >= 2
    };
    marks().all(|byte| b"-=`+: ".contains(byte)) && is_long()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::hash::Hasher;

    use super::*;

    /// A name that counts how often it is compared or hashed.
    struct Counted<'a> {
        name: usize,
        calls: &'a Cell<usize>,
    }

    impl Hash for Counted<'_> {
        fn hash<H: Hasher>(&self, hasher: &mut H) {
            self.calls.set(self.calls.get() + 1);
            self.name.hash(hasher);
        }
    }

    impl PartialEq for Counted<'_> {
        fn eq(&self, other: &Self) -> bool {
            self.calls.set(self.calls.get() + 1);
            self.name == other.name
        }
    }

    impl Eq for Counted<'_> {}

    /// Comparing all pairs of names would take a hundred times the work.
    #[test]
    fn ten_times_the_columns_take_about_ten_times_the_work() {
        let work = |columns: usize| {
            let calls = Cell::new(0);
            let names: Vec<_> =
                (0..columns).chain([7]).map(|name| Counted { name, calls: &calls }).collect();
            assert_eq!(repeated(&names).collect::<Vec<_>>(), [7, columns]);
            calls.get()
        };
        let few = work(1000);
        let many = work(10_000);
        assert!(many < 15 * few, "{few} and {many}");
    }
}
