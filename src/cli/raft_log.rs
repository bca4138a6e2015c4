//! Prints Raft log entries as the operations that they contain, for all tools.

use crate::Attributes;
use crate::cli::{CliResult, Output, fields};
use crate::cluster::ShownEntry;
use crate::inspect::Op;

/// Prints a key-value pair from a Raft log as a decoded entry. Returns false if the caller must
/// still print the raw pair.
pub(crate) fn print(key: &[u8], value: &[u8], out: &mut Output) -> CliResult<bool> {
    let Some(entry) = ShownEntry::read(key, value) else { return Ok(false) };
    if out.is_json() {
        report(&entry, out)?;
        // NDJSON output includes the raw pair as well.
        return Ok(false);
    }
    out.line(format_args!("{}\t{}", out.data.encode(key), line(&entry, out)))?;
    Ok(true)
}

/// The maximum number of operations shown on the line for one Raft log entry.
const SHOWN_MAX: usize = 16;

/// Formats an entry as one line with its term, its leader and its operations.
pub(crate) fn line(entry: &ShownEntry, out: &Output) -> String {
    let ShownEntry { leader, term, batch, .. } = entry;
    let head = format!("term {term}, by {leader}");
    let Some(batch) = batch else { return format!("{head}: about the cluster") };
    let describe_op = |op: Op<'_>| {
        let key = out.data.key(op.key());
        let (_, value) = Attributes::of(op.kind(), op.value());
        match op {
            Op::Delete { .. } => format!("del {key}"),
            Op::DeleteRange { .. } => format!("del {key} and more"),
            _ => format!("put {key} = {}", out.data.value(value)),
        }
    };
    let mut ops: Vec<String> = batch.ops().take(SHOWN_MAX).map(describe_op).collect();
    if let more @ 1.. = batch.len().saturating_sub(SHOWN_MAX) {
        ops.push(format!("{more} more"));
    }
    format!("{head}: {}", ops.join("; "))
}

/// Prints an entry as NDJSON, one object per operation.
pub(crate) fn report(entry: &ShownEntry, out: &mut Output) -> CliResult<()> {
    let ShownEntry { index, leader, term, batch } = entry;
    for op in batch.iter().flat_map(|batch| batch.ops()) {
        let op = out.data.op_fields(op);
        out.report(fields!("proposed", index, term, leader, ..op))?;
    }
    Ok(())
}
