//! The options that describe the files of `dump` and `load`.

use clap::builder::BoolishValueParser;

use crate::text::charset::Charset;

/// A dump's format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Format {
    /// One JSON object per line
    #[default]
    Ndjson,
    /// Key, tab and value on each line
    Tsv,
    /// Comma-separated values with a header line
    Csv,
}

/// The options that describe a file of records.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FileArgs {
    /// The dump's format [default: detected from its first line]
    #[arg(long)]
    pub format: Option<Format>,
    #[command(flatten)]
    pub table: SheetArgs,
}

/// The options for reading another program's CSV, TSV or JSON file.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "CSV, TSV and JSON from other programs")]
pub(crate) struct SheetArgs {
    /// Take the keys from this column of a CSV or TSV file, or from this field of JSON objects
    ///
    /// To join several columns into each key, repeat the option, or give a list like town,day. The rest of the row is stored as the
    /// value, in the form of a JSON object. If different rows have the same key, the exit status is 6.
    #[arg(long, value_name = "COLUMN")]
    pub key: Vec<String>,
    /// Join several key columns with this text [default: :]
    #[arg(long, value_name = "TEXT", requires = "key", allow_hyphen_values = true)]
    pub key_separator: Option<String>,
    /// Name the columns of a file that has no header, like id,name,price
    #[arg(long, value_name = "NAMES", requires = "key", value_delimiter = ',')]
    pub columns: Vec<String>,
    /// Take the values from this column only
    #[arg(long, value_name = "COLUMN", requires = "key")]
    pub value: Option<String>,
    /// The cell separator: `tab` or a character [default: a comma, semicolon, pipe or tab, detected
    /// from the first row]
    #[arg(long, value_name = "CHARACTER", requires = "key", value_parser = parse_separator)]
    pub separator: Option<u8>,
    /// Skip this many lines before the header or the first row
    #[arg(
        long,
        value_name = "LINES",
        requires = "key",
        default_value = "0",
        hide_default_value = true
    )]
    pub skip: u64,
    /// Treat quotes as ordinary characters
    #[arg(long, requires = "key")]
    pub no_quotes: bool,
    /// Decode \n, \t and \\ in cells, and do not expect quotes around cells, as in the output of
    /// `jq @tsv` and `mysql --batch`
    ///
    /// `beach scan` writes these escapes too. `--escapes=no` keeps every backslash. Without this option,
    /// a line of a TSV file is refused if it can be read in both ways. A dump needs no option. In a CSV
    /// file with the columns key and value, the option instead removes the apostrophes of `beach dump`.
    #[arg(
        long,
        value_name = "yes|no",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "yes",
        hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    pub escapes: Option<bool>,
    /// The input's character set, like windows-1252 [default: detected from the byte order mark,
    /// otherwise UTF-8]
    #[arg(long, value_name = "NAME", value_parser = Charset::named)]
    pub charset: Option<Charset>,
}

impl SheetArgs {
    /// Whether the records come from the columns `key` and `value`, as those of an export do.
    pub(super) fn selects_pairs(&self) -> bool {
        match (&self.key[..], &self.value) {
            ([key], Some(value)) => {
                key.eq_ignore_ascii_case("key") && value.eq_ignore_ascii_case("value")
            }
            (keys, _) => keys.is_empty(),
        }
    }

    /// Whether the command line has one of these options. The others need `--key`.
    pub(crate) fn is_given(&self) -> bool {
        !self.key.is_empty() || self.escapes.is_some() || self.charset.is_some()
    }

    /// Returns the names of the key columns. A name with commas is a list, unless the input has a
    /// column of that name.
    pub(crate) fn key_names(&self, has_column: impl Fn(&str) -> bool) -> Vec<&str> {
        let mut names = Vec::new();
        for name in &self.key {
            if name.contains(',') && !has_column(name) && name.split(',').all(&has_column) {
                names.extend(name.split(','));
            } else {
                names.push(name.as_str());
            }
        }
        names
    }
}

fn parse_separator(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        [byte] if byte.is_ascii() && !matches!(byte, b'"' | b'\r' | b'\n') => Ok(*byte),
        _ => Err("expected `tab` or a single character".to_owned()),
    }
}
