//! Prints the entries of a Raft log as text and as JSON, for all tools.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Serialize;

use crate::cli::waiting::retry_while_moved;
use crate::cli::{ByteString, CliResult, Output, fields};
use crate::cluster::record::{EntryContent, RaftEntry};
use crate::dump::attributes_text;
use crate::inspect::Op;
use crate::{Attributes, Db, Keyspace};

/// The maximum number of operations shown for one Raft log entry.
const SHOWN_MAX: usize = 16;

/// Whether the store in `dir` opens and is a Raft log.
pub(crate) fn is_in(dir: &Path) -> bool {
    retry_while_moved(|| Db::open_read_only(dir)).is_ok_and(|db| crate::cluster::is_raft_log(&db))
}

/// Prints a key-value pair from a Raft log as a decoded entry. Returns false if the caller must
/// still print the raw pair.
pub(crate) fn print(key: &[u8], value: &[u8], out: &mut Output) -> CliResult<bool> {
    let Some(entry) = RaftEntry::read(key, value) else { return Ok(false) };
    if out.is_json() {
        report(&entry, out)?;
        // NDJSON output includes the raw pair as well.
        return Ok(false);
    }
    out.line(format_args!("{}\t{}", out.data.encode(key), line(&entry, out)))?;
    Ok(true)
}

/// Formats an entry as one line with its term, its leader and its content.
pub(crate) fn line(entry: &RaftEntry, out: &Output) -> String {
    let content = match &entry.content {
        EntryContent::FirstEntry => "about the cluster: the leader's first entry".to_owned(),
        EntryContent::Members { voters, learners } => {
            format!("about the cluster: {}", describe_members(voters, learners).join("; "))
        }
        EntryContent::Write { batch } => describe_ops(batch.ops(), out).join("; "),
    };
    format!("term {}, by {}: {content}", entry.term, entry.leader)
}

/// Describes the first few operations, and counts the others.
pub(crate) fn describe_ops<'a>(mut ops: impl Iterator<Item = Op<'a>>, out: &Output) -> Vec<String> {
    let describe = |op: Op<'_>| {
        let key = out.data.key(op.key());
        let (attributes, value) = Attributes::of(op.kind(), op.value());
        match op {
            Op::Delete { .. } => format!("del {key}"),
            Op::DeleteRange { from, to } => {
                let start = if Keyspace::split(from).1.is_empty() { "from the start" } else { "" };
                match Keyspace::split_end(from, to) {
                    Some(end) => format!("del {key}{start} up to {}", out.data.user_key(end)),
                    None => format!("del {key}{start} to the end"),
                }
            }
            // The value comes last, because a terminal cuts off the end of a long row.
            _ => format!("put {key}{} = {}", attributes_text(attributes), out.data.value(value)),
        }
    };

    let mut parts: Vec<String> = ops.by_ref().take(SHOWN_MAX).map(describe).collect();
    if let more @ 1.. = ops.count() {
        parts.push(format!("{more} more"));
    }
    parts
}

/// Describes each set of members, as in `voters 1, 2` and `learner 3`.
pub(crate) fn describe_members(voters: &[BTreeSet<u64>], learners: &BTreeSet<u64>) -> Vec<String> {
    let describe = |role: &str, members: &BTreeSet<u64>| {
        let numbers: Vec<String> = members.iter().map(u64::to_string).collect();
        let ending = if numbers.len() == 1 { "" } else { "s" };
        format!("{role}{ending} {}", numbers.join(", "))
    };

    let mut parts = match voters {
        [old, new] => vec![describe("old voter", old), describe("new voter", new)],
        _ => voters.iter().map(|set| describe("voter", set)).collect(),
    };
    if !learners.is_empty() {
        parts.push(describe("learner", learners));
    }
    parts
}

/// Prints the writes of an entry as NDJSON, one object per operation.
pub(crate) fn report(entry: &RaftEntry, out: &mut Output) -> CliResult<()> {
    let RaftEntry { index, leader, term, content } = entry;
    let EntryContent::Write { batch } = content else { return Ok(()) };
    for op in batch.ops() {
        let op = op_fields(out, op);
        out.report(fields!("proposed", index, term, leader, ..op))?;
    }
    Ok(())
}

/// Returns the JSON fields of an operation in an entry.
fn op_fields<'a>(out: &Output, op: Op<'a>) -> impl Serialize + use<'a> {
    let (attributes, value) = Attributes::of(op.kind(), op.value());
    let (value, to) = match op {
        Op::Put { .. } | Op::PutWith { .. } => (Some(ByteString(value)), None),
        Op::Delete { .. } => (None, None),
        Op::DeleteRange { from, to } => (None, Keyspace::split_end(from, to).map(ByteString)),
    };
    let kind = op.kind();
    let key = out.data.key_fields(op.key());
    fields!(kind, ..key, value, ..attributes, to)
}
