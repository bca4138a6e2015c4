//! Parses a plain `put`, `get` or `scan` without clap. Scripts run these commands in loops, and building
//! even a small clap definition is a noticeable part of such a short process.

use std::ffi::OsString;

use super::{Args, Common, DEFAULT_WAIT, GetArgs, PutArgs, ScanArgs, StoreArgs, Verb};

/// Parses `put KEY VALUE`, `get KEY...` and a `scan` of a range, each after an optional `--db DIR`.
/// Returns `None` for any other command line, for a value that starts with a hyphen, and if
/// `BEACH_OLD_LOGS` is set.
pub(super) fn parse(words: &[OsString]) -> Option<Args> {
    let (db, rest) = match words.get(1..)? {
        [option, dir, rest @ ..] if option == "--db" => (Some(dir.clone()), rest),
        rest => (std::env::var_os("BEACH_DB"), rest),
    };
    if db.iter().any(has_hyphen) || std::env::var_os("BEACH_OLD_LOGS").is_some() {
        return None;
    }
    let verb = match rest {
        [verb, options @ ..] if verb == "scan" => Verb::Scan(parse_scan(options)?),
        _ if rest.iter().any(has_hyphen) => return None,
        [verb, key, value] if verb == "put" => {
            let (key, value) = (key.clone(), Some(value.clone()));
            Verb::Put(PutArgs { key, value, ..PutArgs::default() })
        }
        [verb, keys @ ..] if verb == "get" && !keys.is_empty() => {
            Verb::Get(GetArgs { keys: keys.to_vec(), ..GetArgs::default() })
        }
        _ => return None,
    };
    Some(Args {
        store: StoreArgs { db: db.map(Into::into), wait: DEFAULT_WAIT, ..StoreArgs::default() },
        common: Common::default(),
        verb: Some(verb),
        dump_program: None,
        warning: None,
        ignored: Vec::new(),
        words: Vec::new(),
    })
}

/// Parses `--prefix`, `--from`, `--to` and `--limit`, each at most once.
fn parse_scan(options: &[OsString]) -> Option<ScanArgs> {
    let mut scan = ScanArgs::default();
    let mut limit = None;
    for pair in options.chunks(2) {
        let [option, value] = pair else { return None };
        let field = match option.to_str()? {
            "--prefix" => &mut scan.prefix,
            "--from" => &mut scan.range.from,
            "--to" => &mut scan.range.to,
            "--limit" => &mut limit,
            _ => return None,
        };
        if has_hyphen(value) || field.replace(value.clone()).is_some() {
            return None;
        }
    }
    if let Some(limit) = limit {
        scan.limit = Some(limit.to_str()?.parse().ok()?);
    }
    Some(scan)
}

fn has_hyphen(word: &OsString) -> bool {
    word.as_encoded_bytes().starts_with(b"-")
}
