//! Builds key ranges from command-line options.

use std::ffi::{OsStr, OsString};
use std::ops::Bound;

use crate::cli::args::{KeyFilterArgs, RangeArgs};
use crate::cli::{CliResult, CommandError, Common, Decoder, Output};
use crate::inspect::TableMeta;
use crate::text::glob;
use crate::{KeyInterval, Keyspace, Listing, StoredKey};

/// The user keys that `--from`, `--to`, `--prefix` and `--match` select.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyFilter {
    /// A range that contains every selected key.
    pub(crate) range: KeyInterval,
    /// A selected key matches all of these, as stored or as decoded.
    patterns: Vec<Vec<u8>>,
    decoder: Option<Decoder>,
}

impl KeyFilter {
    pub(crate) fn new(common: &Common, options: &KeyFilterArgs) -> CliResult<KeyFilter> {
        let range = of(common, &options.range, None)?;
        let mut filter = KeyFilter { range, patterns: Vec::new(), decoder: common.key_decoder() };
        if let Some(prefix) = &options.prefix {
            filter.require_key(
                common,
                &common.decode("--prefix", prefix)?,
                /* is_prefix */ true,
            );
        }

        if let Some(pattern) = pattern(common, options.pattern.as_ref())? {
            // The decoded form of a key says nothing about the key's bytes.
            if filter.decoder.is_none() {
                filter.range = intersect(filter.range, of_pattern(&pattern));
            }
            filter.patterns.push(pattern);
        }
        Ok(filter)
    }

    /// Selects only this key or, with `is_prefix`, only the keys that start with it.
    pub(crate) fn require_key(&mut self, common: &Common, key: &[u8], is_prefix: bool) {
        if common.takes_listed_keys() {
            self.patterns.push(glob::literal(key, is_prefix));
            return;
        }
        let range = if is_prefix { KeyInterval::prefix(key) } else { KeyInterval::key(key) };
        self.range = intersect(std::mem::take(&mut self.range), range);
    }

    /// Whether a key in the range is selected.
    pub(crate) fn matches(&self, key: &[u8]) -> bool {
        self.patterns.iter().all(|pattern| glob::matches_key(pattern, key, self.decoder))
    }

    /// Whether every key in the range is selected.
    pub(crate) fn is_only_a_range(&self) -> bool {
        self.patterns.is_empty()
    }

    pub(crate) fn selects_all(&self) -> bool {
        self.is_only_a_range() && self.range == KeyInterval::default()
    }
}

/// Combines `--from`, `--to` and, if the command has it, `--prefix` into one range. A range has stored
/// keys, so next to decoded keys it needs `--enc` to show that the user means those.
pub(crate) fn of(
    common: &Common,
    options: &RangeArgs,
    prefix: Option<&OsString>,
) -> CliResult<KeyInterval> {
    let decode = |name: &str, argument: Option<&OsString>| {
        if argument.is_some() && common.key_decoder().is_some() && common.enc.is_none() {
            return Err(CommandError::Usage(format!(
                "{name} cannot select keys by their decoded form; give the stored bytes with --enc hex or --enc escape"
            )));
        }
        argument.map(|argument| common.decode(name, argument)).transpose()
    };
    let from = decode("--from", options.from.as_ref())?;
    let to = decode("--to", options.to.as_ref())?;
    let prefix = decode("--prefix", prefix)?.map(|prefix| KeyInterval::prefix(&prefix));
    Ok(intersect(KeyInterval { from, to }, prefix.unwrap_or_default()))
}

/// A range that contains every key that matches a glob pattern.
pub(crate) fn of_pattern(pattern: &[u8]) -> KeyInterval {
    let head = glob::literal_prefix(pattern);
    if head.is_empty() { KeyInterval::default() } else { KeyInterval::prefix(&head) }
}

/// Decodes the argument of `--match`, if there is one.
pub(crate) fn pattern(common: &Common, argument: Option<&OsString>) -> CliResult<Option<Vec<u8>>> {
    argument.map(|argument| decode_pattern(common, "--match", argument)).transpose()
}

/// Decodes a pattern. Fails if it has a set that a shell would read differently, because it would then
/// select other keys than its author expects.
pub(crate) fn decode_pattern(common: &Common, name: &str, argument: &OsStr) -> CliResult<Vec<u8>> {
    let pattern = common.decode(name, argument)?;
    match glob::ambiguity(&pattern) {
        Some(why) => Err(CommandError::Usage(why)),
        None => Ok(pattern),
    }
}

/// The intersection of two ranges.
pub(crate) fn intersect(a: KeyInterval, b: KeyInterval) -> KeyInterval {
    KeyInterval { from: a.from.max(b.from), to: [a.to, b.to].into_iter().flatten().min() }
}

/// Converts a range of user keys in a keyspace to stored keys. An unbounded range without `--in`
/// covers the whole store.
pub(crate) fn within(has_keyspace: bool, keyspace: Keyspace, range: KeyInterval) -> KeyInterval {
    if range == KeyInterval::default() && !has_keyspace {
        return range;
    }
    in_keyspace(keyspace, range)
}

/// Converts a range of user keys in a keyspace to stored keys. An unbounded range covers the whole
/// keyspace.
pub(crate) fn in_keyspace(keyspace: Keyspace, range: KeyInterval) -> KeyInterval {
    let stored = |key: Vec<u8>| keyspace.key(key).into_stored();
    let from = stored(range.from.unwrap_or_default());
    let to = range.to.map_or_else(|| keyspace.end(), stored);
    KeyInterval { from: Some(from), to: Some(to) }
}

/// Converts a range of stored keys into the engine's bounds.
pub(crate) fn bounds(range: &KeyInterval) -> (Bound<StoredKey>, Bound<StoredKey>) {
    let stored = |key: &Vec<u8>| StoredKey::from_stored(&key[..]);
    (
        range.from.as_ref().map_or(Bound::Unbounded, |from| Bound::Included(stored(from))),
        range.to.as_ref().map_or(Bound::Unbounded, |to| Bound::Excluded(stored(to))),
    )
}

/// The first `count` pairs of a range of user keys, from either end.
pub(crate) fn listing(range: &KeyInterval, count: usize, is_reverse: bool) -> Listing<'_> {
    let from = range.from.as_deref().unwrap_or_default();
    let to = range.to.as_deref();
    Listing { from, to, count, is_reverse }
}

/// Whether the range can contain no key.
pub(crate) fn is_empty(range: &KeyInterval) -> bool {
    let from = range.from.as_deref().unwrap_or_default();
    range.to.as_deref().is_some_and(|to| from >= to)
}

/// Prints a hint if the range can contain no key.
pub(crate) fn hint_if_empty(range: &KeyInterval, out: &mut Output) {
    if is_empty(range) {
        out.hint("the range is empty, because it does not end after its start");
    }
}

/// Fails if one of these options is empty. A command that changes data calls this, because an empty
/// option usually comes from an unset variable, and would select every key or none.
pub(crate) fn refuse_empty(options: [(&str, &Option<OsString>); 3]) -> CliResult<()> {
    for (name, argument) in options {
        if argument.as_ref().is_some_and(|it| it.is_empty()) {
            let what = format!("{name} is empty, which would select every key or none");
            return Err(CommandError::Usage(what));
        }
    }
    Ok(())
}

/// Whether an SSTable may hold a key in the range.
pub(crate) fn overlaps(range: &KeyInterval, table: &TableMeta) -> bool {
    range.overlaps(&table.smallest.user, &table.largest.user) && !is_empty(range)
}

/// Whether a range tombstone of an SSTable deletes a key in the range.
pub(crate) fn is_reached_by(range: &KeyInterval, table: &TableMeta) -> bool {
    table.ranges.tombstones.iter().any(|tombstone| {
        let to = Some(tombstone.to.clone()).filter(|to| !to.is_empty());
        let deleted = KeyInterval { from: Some(tombstone.from.clone()), to };
        !is_empty(&intersect(range.clone(), deleted))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::args;

    fn range(words: &[&str]) -> KeyInterval {
        let line = ["beach", "scan"].iter().chain(words).map(OsString::from);
        let args = args::parse_beach(line).unwrap();
        let Some(args::Verb::Scan(options)) = &args.verb else { panic!("not scan") };
        of(&args.common, &options.keys.range, options.keys.prefix.as_ref()).unwrap()
    }

    /// Checks the expected range for each case, including a prefix that ends in 0xff bytes and a
    /// prefix of only 0xff bytes.
    #[test]
    fn from_to_and_prefix_make_one_range() {
        let half_open =
            |from: &str, to: &str| KeyInterval { from: Some(from.into()), to: Some(to.into()) };
        assert_eq!(range(&[]), KeyInterval::default());
        assert_eq!(bounds(&range(&[])), (Bound::Unbounded, Bound::Unbounded));

        let users = within(/* has_keyspace */ true, Keyspace(2), range(&[]));
        assert_eq!(users, KeyInterval::prefix(b"\xff\xff\x02"));
        assert_eq!(
            within(/* has_keyspace */ false, Keyspace::DEFAULT, half_open("a", "b")),
            half_open("a", "b")
        );

        assert_eq!(range(&["--prefix", "ab"]), half_open("ab", "ac"));
        assert_eq!(range(&["--prefix", "ab", "--from", "abx"]), half_open("abx", "ac"));
        assert_eq!(
            range(&["--prefix", "ab", "--from", "a", "--to", "abc"]),
            half_open("ab", "abc")
        );

        assert!(is_empty(&range(&["--from", "b", "--to", "a"])));
        assert!(is_empty(&range(&["--from", "a", "--to", "a"])));
        assert!(is_empty(&range(&["--to", ""])));
        assert!(is_empty(&range(&["--prefix", "a", "--to", "a"])));

        assert_eq!(
            range(&["--enc", "hex", "--prefix", "01ffff"]),
            KeyInterval { from: Some(vec![1, 0xff, 0xff]), to: Some(vec![2]) }
        );
        assert_eq!(
            range(&["--enc", "hex", "--prefix", "ffff"]),
            KeyInterval { from: Some(vec![0xff, 0xff]), to: None }
        );
    }

    /// Compares the result with a brute-force check, for every pair of bounds and several SSTable
    /// key ranges.
    #[test]
    fn a_range_touches_a_table_that_may_hold_one_of_its_keys() {
        let keys = [&b"a"[..], b"b", b"c", b"d"];
        let ends = || std::iter::once(None).chain(keys.map(|key| Some(key.to_vec())));
        for (from, to) in ends().flat_map(|from| ends().map(move |to| (from.clone(), to))) {
            let range = KeyInterval { from: from.clone(), to: to.clone() };
            // An SSTable may hold any key between its smallest and largest, not only the four in
            // `keys`.
            let within = |key: &[u8]| {
                from.as_deref().is_none_or(|from| from <= key)
                    && to.as_deref().is_none_or(|to| key < to)
            };
            for (smallest, largest) in [(b"a", b"a"), (b"b", b"c"), (b"a", b"d"), (b"d", b"d")] {
                let between = [&b"a"[..], b"a5", b"b", b"b5", b"c", b"c5", b"d"];
                let held = between.iter().filter(|key| (&smallest[..]..=largest).contains(*key));
                let expected = held.clone().any(|key| within(key));
                let touches = range.overlaps(smallest, largest) && !is_empty(&range);
                assert_eq!(touches, expected, "{range:?}");
            }
        }
    }
}
