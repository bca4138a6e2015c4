//! Notices an option in the place of the value of `put`; see [`crate::cli::args::hyphens`].

use std::ffi::OsString;

use clap::FromArgMatches as _;

use super::{Args, Verb};
use crate::cli::args::definition;
use crate::cli::args::hyphens::{has_option_form, missing_value_error};

/// Returns the error for `put KEY --json`, where an option has the place of the value. Returns `None`
/// for any other command line.
///
/// A script that stores arbitrary input must not get a help page and status 0 because the value was
/// `-h`. So when a command line does not parse, each word in the form of an option is tried as the
/// value.
pub(super) fn missing_put_value(words: &[OsString]) -> Option<clap::Error> {
    let is_value = |index: &usize| has_option_form(&words[*index]) && is_put_value(words, *index);
    let index = (1..words.len()).find(is_value)?;
    Some(missing_value_error(None, &words[index]))
}

/// Whether the word at `index` would be the value of `put` if it had no hyphen.
fn is_put_value(words: &[OsString], index: usize) -> bool {
    // No real argument can equal this placeholder.
    let placeholder = OsString::from("\0");
    let mut tried = words.to_vec();
    tried[index].clone_from(&placeholder);
    let Ok(matches) = definition::<Args>().try_get_matches_from(&tried) else { return false };
    match Args::from_arg_matches(&matches) {
        Ok(Args { verb: Some(Verb::Put(put)), .. }) => put.value == Some(placeholder),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::args::parse_beach;

    fn parse(line: &str) -> Result<Args, String> {
        parse_beach(["beach"].into_iter().chain(line.split(' ')).map(OsString::from))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn a_word_in_the_form_of_an_option_is_a_value_only_if_it_is_marked() {
        for line in [
            "put lock --if-absent",
            "-q set lock --if-absent --ttl 10m",
            "put k --no-sync",
            "put k --stdin",
            "put k -x --",
            "put k --value_file=f",
            "scan --prefix -x",
            "scan --from -x --to=-x",
            "diff a b --prefix -x",
            "wal --key -x",
            "put k -q",
            "put k --help",
            "put k --db=x",
            "scan --prefix --json",
            "scan --from -h",
            "rewind --to-seq 1 --prefix -q",
            "put k --ttl=1h",
            "put k --if-equals=old",
            "put k v --if-equals --ttl=1h",
            "del --from --to z",
            "del --from --no-sync",
            "del --from -q",
            "del --prefix --in=users",
            "del --prefix --keyspace=users",
            "del --from --cf=users",
            "del --from --to-key z",
            "rm --to-key --no-sync",
            "export --prefix -q",
            "keys --from --count",
            "scan --from --db shop",
            "compact --from --db shop",
            "del --match --no-sync",
            "del --match -q",
            "get k --default --raw",
            "get k --default --db shop",
            "dump --prefix --bom",
            "dump --from -q",
            "rewind --to-seq 1 --to-key --guess",
            "rewind --to-seq 1 --from -q",
            "scan --prefix --values-only",
            "scan --prefix --count",
            "compact --from --to=z",
        ] {
            assert!(parse(line).expect_err(line).contains("Is a variable empty?"), "{line}");
        }

        for line in [
            "put k -- --if-absent",
            "del --from=--to",
            "del --prefix=-x",
            "del --to-key=-x",
            "put -q -- k -q",
            "put -5 -6",
            "get -5 -6 --raw",
            "put k ---",
            "scan --from -0",
            "get k --default -1",
            "get k --default=--raw",
            "find k --prefix --values",
        ] {
            assert!(parse(line).is_ok(), "{line}");
        }
    }
}
