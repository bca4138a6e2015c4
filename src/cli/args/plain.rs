//! Parses a plain `put` or `get` without clap. Scripts run these commands in loops, and building
//! even a small clap definition is a noticeable part of such a short process.

use std::ffi::OsString;

use super::{Args, Common, DEFAULT_WAIT, GetArgs, PutArgs, StoreArgs, Verb};

/// Parses `[--db DIR] put KEY VALUE` and `[--db DIR] get KEY...`. Returns `None` for any other
/// command line, for an argument that starts with a hyphen, and if `BEACH_OLD_LOGS` is set.
pub(super) fn parse(words: &[OsString]) -> Option<Args> {
    let (db, rest) = match words.get(1..)? {
        [option, dir, rest @ ..] if option == "--db" => (Some(dir.clone()), rest),
        rest => (std::env::var_os("BEACH_DB"), rest),
    };
    let has_hyphen = db.iter().chain(rest).any(|word| word.as_encoded_bytes().starts_with(b"-"));
    if has_hyphen || std::env::var_os("BEACH_OLD_LOGS").is_some() {
        return None;
    }
    let verb = match rest {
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
