//! The physical view of a WAL: a line for each frame, and an indented line for each operation.

use std::io::Write;
use std::path::Path;

use super::{Marker, WalView};
use crate::cli::output::push_number;
use crate::cli::{CliResult, Output, plural};
use crate::dump::args::OpKind;
use crate::dump::view::PhysicalView;
use crate::dump::wal::frame::FramePart;
use crate::dump::wal::keyspace_names::KeyspaceNames;
use crate::dump::wal::operation::{Operation, Source};
use crate::dump::{Dump, attributes_text};
use crate::inspect::ingests::Ingest;
use crate::inspect::unclosed::WalEnd;
use crate::inspect::utc;
use crate::inspect::wal::WalTotals;
use crate::text::encode::printable;
use crate::{Attributes, Keyspace};

impl WalView for PhysicalView {
    fn frame(&mut self, dump: &mut Dump<'_>, frame: &dyn FramePart) -> CliResult<()> {
        frame.print_text(dump)
    }

    fn operation(
        &mut self,
        dump: &mut Dump<'_>,
        op: &Operation<'_>,
        names: &mut KeyspaceNames,
    ) -> CliResult<()> {
        // Writing to memory cannot fail.
        dump.out.encoded_line_with(|line, out| _ = write_operation(line, out, op, names))?;

        #[cfg(all(feature = "server", unix))]
        if let Some(entry) = op.raft_entry() {
            dump.out.line(format!("        {}", crate::dump::raft_log::line(&entry, dump.out)))?;
        }
        Ok(())
    }

    fn marker(&mut self, dump: &mut Dump<'_>, marker: &Marker<'_>) -> CliResult<()> {
        let mut line = format!("    {}", marker.kind);
        for bytes in [marker.transaction, marker.value].into_iter().flatten() {
            line += &format!(" \"{}\"", dump.out.data.encode(bytes));
        }
        if let Some((first, last)) = marker.seqnos {
            line += &format!(", seqno {first}..{last}");
        }
        dump.out.line(line)
    }

    fn ingest(
        &mut self,
        dump: &mut Dump<'_>,
        ingest: &Ingest,
        _: &mut KeyspaceNames,
    ) -> CliResult<()> {
        let seqno = ingest.seqno;
        let time = utc(ingest.time_ms);
        let entries = plural(ingest.sum(|it| it.entries), "entry");
        let tables = plural(ingest.tables.len() as u64, "SSTable");
        let first = dump.quoted_key(&ingest.smallest.user);
        let last = dump.quoted_key(&ingest.largest.user);
        dump.out.line(format!(
            "ingest  seqno {seqno}, {time}, {entries} in {tables}, {first} .. {last}"
        ))
    }

    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        totals: &WalTotals,
        _: &WalEnd,
    ) -> CliResult<()> {
        let range = match (totals.first_seqno, totals.last_seqno) {
            (Some(first), Some(last)) => format!(" (seqno {first}..{last})"),
            _ => String::new(),
        };
        let some = |count, word, rest| match count {
            0 => String::new(),
            _ => format!(", {}{rest}", plural(count, word)),
        };
        let missing = some(totals.ops_missing, "operation", " missing");
        let gaps = some(totals.gaps, "gap", "");
        let frames = plural(totals.frames, "frame");
        let batches = plural(totals.batches, "batch");
        let ops = plural(totals.ops, "operation");
        let counts = format!("{frames}, {batches}, {ops}{range}{missing}{gaps}");
        dump.end_of_file(path, &counts, totals.corrupt)
    }
}

/// Formats an operation, as in `"bar"#14,PUT = "value"`. There may be millions of operations, so the
/// common cases do not allocate.
fn write_operation(
    line: &mut Vec<u8>,
    out: &Output,
    op: &Operation<'_>,
    names: &mut KeyspaceNames,
) -> std::io::Result<()> {
    line.extend_from_slice(b"    ");
    if op.keyspace != Keyspace::DEFAULT {
        match op.source {
            Source::BeachDb(_) => write!(line, "{}", op.keyspace)?,
            Source::Foreign(_) => {
                write!(line, "[{}] ", printable(&op.keyspace_name(names).unwrap_or_default()))?
            }
        }
    }

    line.push(b'"');
    out.data.user_key_into(line, op.key);
    match op.seqno {
        Some(seqno) => {
            line.extend_from_slice(b"\"#");
            push_number(line, seqno.0);
            line.push(b',');
        }
        None => write!(line, "\"#?,")?,
    }
    match op.source {
        Source::BeachDb(stored) => line.extend_from_slice(stored.kind().name().as_bytes()),
        Source::Foreign(resolved) => write!(line, "{}", resolved.op.kind.id().to_uppercase())?,
    }

    if let Some(value) = op.value {
        line.extend_from_slice(b" = \"");
        match op.source {
            Source::BeachDb(_) => out.data.value_into(line, value),
            Source::Foreign(_) => out.data.value_of_into(line, op.key, value),
        }
        line.push(b'"');
        if op.attributes != Attributes::default() {
            line.extend_from_slice(attributes_text(op.attributes).as_bytes());
        }
    } else if let Some(end) = op.end {
        write!(line, " up to \"{}\"", printable(&out.data.user_key(end)))?;
    } else if op.kind == OpKind::DelRange {
        write!(line, " to the end")?;
    }

    if let Source::Foreign(resolved) = op.source
        && resolved.is_old
    {
        let why =
            if resolved.family.is_some() { "already flushed" } else { "its family is dropped" };
        write!(line, " ({why})")?;
    }
    Ok(())
}
