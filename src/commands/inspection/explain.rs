//! `explain`: traces a get, or prints the documentation of a finding code.

#[cfg(all(feature = "server", unix))]
mod served;

use std::ffi::OsStr;

use crate::cli::output::BOLD;
use crate::cli::{ByteString, CliResult, CommandError, Output, Status, TextTable, fields, plural};
use crate::commands::args::{Args, ExplainArgs, ExplainVerb};
use crate::inspect::Code;
use crate::session::{self, Session};
use crate::shell_command::ShellCommand;
use crate::{Trace, TraceOutcome, TracePlace, TraceStep, ValueKind};

pub(crate) fn explain(
    args: &Args,
    options: &ExplainArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    match (&options.verb, &options.code) {
        (Some(ExplainVerb::Get { key }), _) => get(args, key, session, out),
        (None, Some(code)) => page(code.parse().map_err(unknown)?, out),
        (None, None) => codes(out),
    }
}

fn unknown(why: String) -> CommandError {
    CommandError::Usage(format!(
        "{why}; to list all codes, run: beach explain; to see how a get runs: beach explain get KEY"
    ))
}

fn page(code: Code, out: &mut Output) -> CliResult {
    let title = format!("{code} · {} ({})", code.title(), code.severity());
    out.colored_line(BOLD, &title, "")?;
    out.line("")?;
    out.page(code.page())?;
    out.report(fields!("code", ..code, page: code.page()))?;
    out.end(Status::Done, fields!(codes: 1))
}

fn codes(out: &mut Output) -> CliResult {
    let mut table = TextTable::new("code\tseverity\ttitle");
    for code in Code::ALL {
        out.report(fields!("code", ..code))?;
        table.row(format_args!("{code}\t{}\t{}", code.severity(), code.title()));
    }
    out.table(&table)?;
    out.end(Status::Done, fields!(codes: Code::ALL.len()))
}

fn get(args: &Args, key: &OsStr, session: &Session, out: &mut Output) -> CliResult {
    let key = args.common.decode("KEY", key)?;
    #[cfg(all(feature = "server", unix))]
    let served = served::trace(args, &key, session, out)?;
    #[cfg(not(all(feature = "server", unix)))]
    let served = None;
    let is_served = served.is_some();
    let (trace, value) = match served {
        Some((trace, value)) => (trace, Ok(value)),
        None => session.native().read(out, |db| {
            match db.get_traced(session::keyspace(&args.store, db)?.key(&key)) {
                (_, Err(error @ crate::Error::Moved { .. })) => Err(error),
                (trace, value) => Ok((trace, value.map(|value| value.map(|value| value.len())))),
            }
        })?,
    };

    print_steps(&trace, out)?;
    // If the get failed, return its error only now, after printing the steps that led to it.
    let value = value?;
    let place = if is_served { " in the server" } else { "" };
    out.sentence("", &(verdict(&trace, value) + place))?;
    if is_served && !out.is_json() {
        let dir = args.store.dir()?;
        out.hint(format_args!(
            "how long its clients wait: {} stats --watch",
            ShellCommand::beach(dir)
        ));
        let client = ShellCommand::new("redis-cli -s").path(&dir.join("SOCKET"));
        out.hint(format_args!("its slow commands: {client} slowlog get"));
    }

    out.end(
        if value.is_some() { Status::Done } else { Status::Negative },
        fields!(
            key: ByteString(&key),
            found: value.is_some(),
            value_size: value,
            seqno: trace.seqno,
            deleted_by: trace.deleted_by,
            expired: is_expired(&trace, value).then_some(true),
            bytes_read: bytes_read(&trace),
            us: trace.ns as f64 / 1000.0,
            served: is_served.then_some(true),
        ),
    )
}

fn print_steps(trace: &Trace, out: &mut Output) -> CliResult<()> {
    // A narrow terminal hides the times first, because the last line gives their total.
    let header = "step\twhere\toutcome\tblock?\tfrom?\tread\tµs?";
    let mut table = TextTable::new(header).hiding_from_right();
    for (number, step) in (1..).zip(&trace.steps) {
        report_step(number, step, out)?;
        let (block, from) = match &step.block {
            Some(block) => (
                format!("{} at {:#x}", block.position, block.offset),
                if block.cached { "cache" } else { "disk" },
            ),
            None => ("-".to_owned(), "-"),
        };
        let place = place(&step.place);
        let outcome = outcome(step);
        let us = us(step.ns);
        let read = step.bytes_read;
        table.row(format_args!("{number}\t{place}\t{outcome}\t{block}\t{from}\t{read} B\t{us}"));
    }
    if trace.steps.is_empty() { Ok(()) } else { out.table(&table) }
}

/// Whether the get found a value but returned nothing because the value has expired.
fn is_expired(trace: &Trace, value: Option<usize>) -> bool {
    let found = trace.steps.last().map(|step| step.outcome);
    let has_value =
        matches!(found, Some(TraceOutcome::Found { kind: Some(ValueKind::PutWith), .. }));
    value.is_none() && trace.deleted_by.is_none() && has_value
}

fn verdict(trace: &Trace, value: Option<usize>) -> String {
    let answer = match (value, trace.steps.last().map(|step| step.outcome)) {
        (Some(size), _) => format!("a value of {}", plural(size as u64, "byte")),
        (None, _) if is_expired(trace, value) => "expired".to_owned(),
        (None, Some(TraceOutcome::Found { .. })) => match trace.deleted_by {
            Some(seqno) => format!("deleted by the range delete #{seqno}"),
            None => "deleted".to_owned(),
        },
        (None, _) => "not found".to_owned(),
    };
    let read = plural(bytes_read(trace), "byte");
    format!("{answer}; as of seqno {}, {read} read, {} µs", trace.seqno, us(trace.ns))
}

fn place(place: &TracePlace) -> String {
    match place {
        TracePlace::Memtable => "memtable".to_owned(),
        TracePlace::Immutable(number) => format!("immutable memtable {number}"),
        TracePlace::Table { level, path, .. } => {
            let name = path.file_name().unwrap_or_default();
            format!("{level} {}", name.display())
        }
        TracePlace::Level(level, count) => format!("{level}, {}", plural(*count as u64, "SSTable")),
    }
}

fn outcome(step: &TraceStep) -> String {
    let outcome = match step.outcome {
        TraceOutcome::OutOfRange => "skipped: out of range".to_owned(),
        TraceOutcome::TooNew => "skipped: too new".to_owned(),
        TraceOutcome::FilterNegative => "Bloom filter says no".to_owned(),
        TraceOutcome::FalsePositive => "Bloom false positive".to_owned(),
        TraceOutcome::Absent => "not there".to_owned(),
        TraceOutcome::Found { seqno, kind: Some(ValueKind::Delete), .. } => {
            format!("tombstone #{seqno}")
        }
        TraceOutcome::Found { seqno, kind: Some(ValueKind::DeleteRange), .. } => {
            format!("range tombstone #{seqno}")
        }
        TraceOutcome::Found { seqno, value_size, .. } => {
            format!("value #{seqno}, {}", plural(value_size, "byte"))
        }
        TraceOutcome::Failed => "could not be read".to_owned(),
    };
    if step.was_opened { format!("{outcome}; opened") } else { outcome }
}

fn us(ns: u64) -> String {
    format!("{}.{}", ns / 1000, ns % 1000 / 100)
}

fn bytes_read(trace: &Trace) -> u64 {
    trace.steps.iter().map(|step| step.bytes_read).sum()
}

fn report_step(step: u64, taken: &TraceStep, out: &mut Output) -> CliResult<()> {
    let path = match &taken.place {
        TracePlace::Table { path, .. } => Some(ByteString::of(path)),
        _ => None,
    };
    out.report(fields!("step", step, ..taken, path))
}
