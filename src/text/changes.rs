//! Formats the change feed as the JSON operations that `apply` reads, for the command line and for
//! HTTP.

use std::collections::BTreeMap;

use super::{ByteString, expiry, fields, json};
use crate::SERVER_KEYSPACE;
use crate::{
    Attributes, Change, ChangePosition, Changes, Db, Keyspace, Op, Result, SeqNo, Transaction,
};

/// Turns each change into JSON lines: one for each operation, and then a `commit` line with the
/// change feed position.
///
/// The feed begins with an empty `commit`. `apply` then discards the first batch too if it is cut short.
#[derive(Debug)]
pub(crate) struct ChangeLines {
    pub(crate) changes: Changes,
    /// The value of the `"t"` field on each line, if any.
    pub(crate) kind: Option<&'static str>,
    /// The change feed position in the last `commit` line that was emitted.
    pub(crate) last_emitted: Option<ChangePosition>,
    /// The position at which the feed starts, or `None` before an initial copy.
    start: Option<ChangePosition>,
    /// Whether any `commit` has been emitted.
    has_begun: bool,
    /// Whether the last `commit` was marked as partial.
    is_partial: bool,
    names: BTreeMap<Keyspace, String>,
    /// How far the store's clock is ahead of the system clock, in milliseconds.
    ahead_ms: u64,
    /// The store's last sequence number when `ahead_ms` was first read.
    ahead_as_of: SeqNo,
}

impl ChangeLines {
    /// Starts the feed after `since`, which is a position or `now`. With `None`, the feed starts
    /// with a full copy, for a consumer that has no data yet.
    pub(crate) fn since(db: &Db, since: Option<&str>) -> Result<ChangeLines> {
        let start = match since {
            None => None,
            Some("now") => Some(db.position()?),
            Some(position) => Some(position.parse()?),
        };
        let changes = match start {
            None => db.changes()?,
            Some(position) => db.changes_since(position)?,
        };

        // Choose the start position before reading the keyspace names, so that no name is missed.
        // Keyspaces created after that position appear in the feed itself.
        if since == Some("now") {
            db.refresh()?;
        }
        let names = db.snapshot().keyspace_names()?;
        let ahead_as_of = db.snapshot().seqno();
        let ahead_ms = db.ahead_ms();
        Ok(ChangeLines {
            changes,
            kind: None,
            last_emitted: None,
            start,
            has_begun: false,
            is_partial: false,
            names,
            ahead_ms,
            ahead_as_of,
        })
    }

    /// Appends the lines for a change. Operations on the internal keyspaces of the store and the
    /// server are omitted.
    pub(crate) fn add(&mut self, change: &Change, lines: &mut Vec<u8>) {
        if !self.has_begun {
            self.commit(self.start, &[], lines);
        }
        let t = self.kind;
        let size_before = lines.len();

        // The system clock may be set back while the feed runs, so take the new clock offset from
        // any newer batch that records it.
        if change.position.is_some_and(|it| it.seqno() > self.ahead_as_of) {
            self.ahead_ms = crate::ahead_ms_written(&change.batch).unwrap_or(self.ahead_ms);
        }

        let mut counters = Vec::new();
        for op in change.batch.ops() {
            self.names.extend(Db::keyspace_named(op));
            counters.extend(Transaction::append_counter(op));
            let (keyspace, key) = Keyspace::split(op.key());
            let name = self.name_of(keyspace);
            if keyspace == Keyspace::SYSTEM || name.as_deref() == Some(SERVER_KEYSPACE) {
                continue;
            }

            let key = ByteString(key);
            lines.extend(match op {
                Op::Put { .. } | Op::PutWith { .. } => {
                    let (attributes, value) = Attributes::of(op.kind(), op.value());
                    let attributes = expiry::to_system_clock(attributes, self.ahead_ms);
                    json::line(&fields!(t, op: "put", keyspace: name, key, value: ByteString(value), ..attributes))
                }
                Op::Delete { .. } => json::line(&fields!(t, op: "del", keyspace: name, key)),
                Op::DeleteRange { from, to } => {
                    let to = Keyspace::split_end(from, to).map(ByteString);
                    json::line(&fields!(t, op: "del_range", keyspace: name, from: key, to))
                }
            });
        }

        // The last chunk of a multi-chunk change needs a `commit` even if the chunk is empty.
        let ends_partial = self.is_partial && change.position.is_some();
        if lines.len() > size_before || !counters.is_empty() || ends_partial {
            self.commit(change.position, &counters, lines);
        }
    }

    /// Appends a `commit` without operations if the position has advanced since the last `commit`.
    pub(crate) fn add_position(&mut self, lines: &mut Vec<u8>) {
        if let Some(position) = self.changes.reached().filter(|it| self.last_emitted != Some(*it)) {
            self.commit(Some(position), &[], lines);
        }
    }

    /// Returns the value of a line's `keyspace` field, or `None` for the default keyspace.
    fn name_of(&self, keyspace: Keyspace) -> Option<String> {
        let name = || self.names.get(&keyspace).cloned().unwrap_or_else(|| keyspace.to_string());
        (keyspace != Keyspace::DEFAULT).then(name)
    }

    /// Appends a `commit` line. `counters` lists the append logs that the batch wrote to, each as
    /// its stored prefix and its last assigned number.
    fn commit(
        &mut self,
        position: Option<ChangePosition>,
        counters: &[(&[u8], u64)],
        lines: &mut Vec<u8>,
    ) {
        self.has_begun = true;
        self.last_emitted = position;
        self.is_partial = position.is_none();

        // A batch may append to one append log several times, and the consumer needs only the last
        // number.
        let counters: BTreeMap<_, _> = counters.iter().copied().collect();
        let counters = counters.into_iter().map(|(prefix, last)| {
            let (keyspace, prefix) = Keyspace::split(prefix);
            fields!(keyspace: self.name_of(keyspace), prefix: ByteString(prefix), last)
        });
        let append_counters = Some(counters.collect::<Vec<_>>()).filter(|it| !it.is_empty());

        let t = self.kind;
        let seq = position.map(ChangePosition::seqno);
        let partial = self.is_partial.then_some(true);
        // The position stays the last field, because scripts extract it with a greedy pattern.
        let position = position.map(|it| it.to_string());
        lines
            .extend(json::line(&fields!(t, op: "commit", append_counters, partial, seq, position)));
    }
}
