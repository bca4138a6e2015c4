//! `beach-walDump --stats`: counts operations and bytes by kind, keyspace, key prefix and key.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use super::keyspace_names::KeyspaceNames;
use super::operation::Operation;
use crate::cli::output::DIM;
use crate::cli::terminal_table::print_wrapped;
use crate::cli::{ByteString, CliResult, Output, TextTable, fields, plural, size};
use crate::dump::args::OpKind;
use crate::inspect::ingests::Ingest;
use crate::{DEFAULT_NAME, Keyspace};

/// The number of rows in each table, except for the kinds.
const ROWS_MAX: usize = 10;

/// A tally uses about this much memory.
const TALLY_SIZE_MAX: usize = 8 << 20;

/// The memory that an entry of a tally uses besides its key.
const ENTRY_OVERHEAD: usize = 80;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Sum {
    ops: u64,
    bytes: u64,
}

impl Sum {
    fn add(&mut self, bytes: u64) {
        self.ops += 1;
        self.bytes += bytes;
    }
}

/// Finds the stored keys with the highest rank in bounded memory. When the tally is full, it
/// forgets the lower half of its keys.
#[derive(Debug)]
struct Tally {
    sums: HashMap<Vec<u8>, Sum>,
    rank: fn(&Sum) -> u64,
    size: usize,
    /// The most by which a key's rank may be too low, because the key was forgotten.
    error: u64,
}

impl Tally {
    fn new(rank: fn(&Sum) -> u64) -> Tally {
        Tally { sums: HashMap::new(), rank, size: 0, error: 0 }
    }

    fn add(&mut self, keyspace: Keyspace, key: &[u8], bytes: u64) {
        let key = keyspace.stored(key);
        if let Some(sum) = self.sums.get_mut(&*key) {
            return sum.add(bytes);
        }
        if self.size > TALLY_SIZE_MAX {
            self.forget_half();
        }
        self.size += key.len() + ENTRY_OVERHEAD;
        self.sums.insert(key.into_owned(), Sum { ops: 1, bytes });
    }

    fn forget_half(&mut self) {
        let mut ranks: Vec<u64> = self.sums.values().map(self.rank).collect();
        let middle = ranks.len() / 2;
        let median = *ranks.select_nth_unstable(middle).1;
        self.sums.retain(|_, sum| (self.rank)(sum) > median);
        self.size = self.sums.keys().map(|key| key.len() + ENTRY_OVERHEAD).sum();
        self.error += median;
    }

    fn top(&self) -> Vec<(&[u8], Sum)> {
        let mut all: Vec<_> = self.sums.iter().map(|(key, sum)| (&key[..], *sum)).collect();
        all.sort_unstable_by_key(|(key, sum)| (Reverse((self.rank)(sum)), *key));
        all.truncate(ROWS_MAX);
        all
    }
}

/// The sums over the selected operations.
#[derive(Debug)]
pub(super) struct OpStats {
    total: Sum,
    kinds: BTreeMap<OpKind, Sum>,
    keyspaces: Tally,
    prefixes: Tally,
    keys: Tally,
    names: BTreeMap<Keyspace, Option<String>>,
    /// A prefix ends at the first separator after this many bytes.
    prefix_size: usize,
}

impl OpStats {
    pub(super) fn new(prefix_size: usize) -> OpStats {
        OpStats {
            total: Sum::default(),
            kinds: BTreeMap::new(),
            keyspaces: Tally::new(|sum| sum.bytes),
            prefixes: Tally::new(|sum| sum.bytes),
            keys: Tally::new(|sum| sum.ops),
            names: BTreeMap::new(),
            prefix_size,
        }
    }

    pub(super) fn add(&mut self, op: &Operation<'_>, names: &mut KeyspaceNames) {
        self.names.entry(op.keyspace).or_insert_with(|| op.keyspace_name(names));
        self.count(op.kind, op.keyspace, op.bare_key(), op.size);
    }

    /// Counts an ingest under the prefix that all its keys share, in the keyspace of its first key.
    pub(super) fn add_ingest(&mut self, ingest: &Ingest, names: &mut KeyspaceNames) {
        let (keyspace, first) = Keyspace::split(&ingest.smallest.user);
        let (last_keyspace, last) = Keyspace::split(&ingest.largest.user);
        let shared = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        let prefix = if keyspace == last_keyspace { &first[..shared] } else { &[] };

        self.names.entry(keyspace).or_insert_with(|| names.name(keyspace));
        self.count(OpKind::Ingest, keyspace, prefix, ingest.sum(|table| table.raw_bytes));
    }

    fn count(&mut self, kind: OpKind, keyspace: Keyspace, key: &[u8], size: u64) {
        self.total.add(size);
        self.kinds.entry(kind).or_default().add(size);
        self.keyspaces.add(keyspace, b"", size);

        // A separator at the very start, as in `/users/7`, does not end the prefix.
        let start = (self.prefix_size + 1).min(key.len());
        let end = key[start..].iter().position(|byte| b":/|#!".contains(byte));
        let end = end.map_or(self.prefix_size.min(key.len()), |at| start + at + 1);
        self.prefixes.add(keyspace, &key[..end], size);
        if !matches!(kind, OpKind::DelRange | OpKind::Ingest) {
            self.keys.add(keyspace, key, size);
        }
    }

    /// The number of counted operations that are in WALs.
    pub(super) fn logged_ops(&self) -> u64 {
        self.total.ops - self.ingests()
    }

    pub(super) fn ingests(&self) -> u64 {
        self.kinds.get(&OpKind::Ingest).map_or(0, |sum| sum.ops)
    }

    pub(super) fn print(&self, out: &mut Output) -> CliResult<()> {
        if self.total.ops == 0 {
            return Ok(());
        }
        let mut table = TextTable::new("ops\tsize\t% of size\tkind");
        for (kind, sum) in &self.kinds {
            let kind: &str = kind.into();
            out.report(fields!("stats", by: "kind", kind, ops: sum.ops, bytes: sum.bytes))?;
            table.row(format_args!("{}\t{}", self.numbers(*sum), kind.replace('_', " ")));
        }
        out.table(&table)?;
        self.print_tally(out, &self.keyspaces, "keyspace", "keyspace")?;
        self.print_tally(out, &self.prefixes, "prefix", "key prefix")?;
        self.print_tally(out, &self.keys, "key", "most written key")?;
        out.line("")
    }

    fn print_tally(
        &self,
        out: &mut Output,
        tally: &Tally,
        by: &str,
        heading: &str,
    ) -> CliResult<()> {
        let mut table = TextTable::new(&format!("ops\tsize\t% of size\t{heading}"));
        let approximate = (tally.error > 0).then_some(true);
        for (stored, sum @ Sum { ops, bytes }) in tally.top() {
            let (keyspace, key) = Keyspace::split(stored);
            let keyspace = self.names.get(&keyspace).and_then(Option::as_deref);
            let key = (by != "keyspace").then_some(ByteString(key));
            out.report(fields!("stats", by, keyspace, key, ops, bytes, approximate))?;
            let label = keyspace.map_or(String::new(), |name| format!("[{name}] "));
            let text = match key {
                None => keyspace.unwrap_or(DEFAULT_NAME).to_owned(),
                Some(ByteString([])) if by == "prefix" => format!("{label}(no separator)"),
                Some(ByteString(key)) => label + &out.data.compact_user_key(key),
            };
            table.row(format_args!("{}\t{text}", self.numbers(sum)));
        }

        if tally.sums.is_empty() {
            return Ok(());
        }
        out.line("")?;
        out.table(&table)?;

        let error = match tally.error {
            0 => return Ok(()),
            error if by == "key" => plural(error, "operation"),
            error => size(error),
        };
        let text =
            format!("There were too many to count exactly; a row may be up to {error} too low.");
        print_wrapped(out, DIM, &text)
    }

    fn numbers(&self, sum: Sum) -> String {
        let share = sum.bytes as f64 * 100.0 / self.total.bytes.max(1) as f64;
        format!("{}\t{}\t{share:.1}", sum.ops, size(sum.bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tally_finds_a_frequent_key_among_more_keys_than_it_can_hold() {
        let mut tally = Tally::new(|sum| sum.ops);
        let count = 4000u64;
        for number in 0..count {
            tally.add(Keyspace::DEFAULT, &number.to_be_bytes().repeat(1000), 1);
            if number % 100 == 0 {
                tally.add(Keyspace::DEFAULT, b"hot", 1);
            }
            assert!(tally.size <= TALLY_SIZE_MAX + 8000 + ENTRY_OVERHEAD);
        }

        let (key, sum) = tally.top()[0];
        assert_eq!(key, b"hot");
        assert!(tally.error > 0 && (sum.ops..=sum.ops + tally.error).contains(&(count / 100)));
    }
}
