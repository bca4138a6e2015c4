//! An operation in a WAL of any engine, as the filter and the views get it.

use super::keyspace_names::KeyspaceNames;
#[cfg(all(feature = "server", unix))]
use crate::cluster::record::RaftEntry;
use crate::dump::args::OpKind;
use crate::foreign::store::resolve::{ResolvedItem, ResolvedOp};
use crate::inspect::Op;
use crate::inspect::wal::{WalFrame, WalRecord};
use crate::{Attributes, Keyspace, SeqNo};

#[derive(Clone, Copy, Debug)]
pub(super) struct Operation<'a> {
    pub(super) kind: OpKind,
    /// The sequence number. A prepared transaction of another engine has none yet.
    pub(super) seqno: Option<SeqNo>,
    pub(super) written_ms: Option<u64>,
    /// Whether the operation is the first of its batch, and whether it is the last.
    pub(super) batch_edges: (bool, bool),
    pub(super) keyspace: Keyspace,
    /// The user key. Another engine's key may end with a timestamp.
    pub(super) key: &'a [u8],
    /// The value, unless the operation is a delete. For a blob or wide columns, it is their stored encoding.
    pub(super) value: Option<&'a [u8]>,
    pub(super) attributes: Attributes,
    /// The exclusive end of a range delete, unless it reaches the end of the keyspace.
    pub(super) end: Option<&'a [u8]>,
    /// The size of the user's key and value in bytes.
    pub(super) size: u64,
    pub(super) source: Source<'a>,
}

/// The operation as its engine has written it, for the details that only that engine has.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source<'a> {
    BeachDb(Op<'a>),
    Foreign(&'a ResolvedOp<'a>),
}

impl<'a> Operation<'a> {
    /// Returns the operations in a frame of a BeachDB WAL.
    pub(super) fn all_in(frame: &'a WalFrame<'_>) -> impl Iterator<Item = Operation<'a>> {
        let count = if let WalRecord::Batch(_, count) = frame.content { count } else { 0 };
        (1..=count).zip(frame.content.ops()).map(move |(position, (seqno, op))| {
            let (keyspace, key) = Keyspace::split(op.key());
            let (attributes, value) = Attributes::of(op.kind(), op.value());
            let (kind, end) = match op {
                Op::Put { .. } | Op::PutWith { .. } => (OpKind::Put, None),
                Op::Delete { .. } => (OpKind::Del, None),
                Op::DeleteRange { from, to } => (OpKind::DelRange, Keyspace::split_end(from, to)),
            };
            let user_value = (kind == OpKind::Put).then_some(value);
            Operation {
                kind,
                seqno: Some(seqno),
                written_ms: frame.written.map(|period| period.from_ms),
                batch_edges: (position == 1, position == count),
                keyspace,
                key,
                value: user_value,
                attributes,
                end,
                size: (key.len() + user_value.or(end).unwrap_or_default().len()) as u64,
                source: Source::BeachDb(op),
            }
        })
    }

    pub(super) fn of_foreign(
        item: &ResolvedItem<'_>,
        resolved: &'a ResolvedOp<'a>,
    ) -> Operation<'a> {
        let op = resolved.op;
        let kind = OpKind::from(op.kind);
        Operation {
            kind,
            seqno: item.seqnos.map(|(first, _)| first),
            written_ms: None,
            batch_edges: item.batch_edges,
            keyspace: resolved.keyspace,
            key: op.key,
            value: (!matches!(kind, OpKind::Del | OpKind::DelRange)).then_some(op.value),
            attributes: Attributes::default(),
            end: (kind == OpKind::DelRange).then_some(op.value),
            size: (op.key.len() + op.value.len()) as u64,
            source: Source::Foreign(resolved),
        }
    }

    /// Returns the key without its timestamp.
    pub(super) fn bare_key(&self) -> &'a [u8] {
        match self.source {
            Source::BeachDb(_) => self.key,
            Source::Foreign(resolved) => resolved.key,
        }
    }

    /// Returns the first key that a range delete may cover, and the exclusive end, if there is one.
    pub(super) fn covered_keys(&self) -> (&'a [u8], Option<&'a [u8]>) {
        match self.source {
            Source::BeachDb(_) => (self.key, self.end),
            Source::Foreign(ResolvedOp { range_end: None, .. }) => (&[], None),
            Source::Foreign(resolved) => (resolved.key, resolved.range_end),
        }
    }

    /// Returns the Raft log entry that this operation stores, if it stores one.
    #[cfg(all(feature = "server", unix))]
    pub(super) fn raft_entry(&self) -> Option<RaftEntry> {
        let Source::BeachDb(Op::Put { key, value }) = self.source else { return None };
        RaftEntry::read(key, value)
    }

    /// Returns the name of the keyspace or column family, or `None` for the default one.
    pub(super) fn keyspace_name(&self, names: &mut KeyspaceNames) -> Option<String> {
        let Source::Foreign(resolved) = self.source else { return names.name(self.keyspace) };
        match (resolved.op.family, resolved.family) {
            (0, _) => None,
            (_, Some(family)) => Some(family.name.clone()),
            (number, None) => Some(format!("family {number}")),
        }
    }

    /// Like [`Operation::keyspace_name`], but a column family without a name gets the number that `--in` takes.
    pub(super) fn selectable_name(&self, names: &mut KeyspaceNames) -> Option<String> {
        let name = self.keyspace_name(names)?;
        let is_nameless =
            matches!(self.source, Source::Foreign(resolved) if resolved.family.is_none());
        Some(if is_nameless { format!("#{}", self.keyspace.0) } else { name })
    }
}
