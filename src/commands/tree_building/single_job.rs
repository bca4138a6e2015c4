//! `compact --step` and `compact --level`: run one compaction job, and explain it.

use super::compact;
use crate::cli::args::RangeArgs;
use crate::cli::{
    ByteString, CliResult, Output, ShutdownGuard, Status, TextTable, fields, plural, range, size,
};
use crate::commands::args::{Args, SingleJobArgs};
use crate::session::{self, Ending, IfMissing, Opening, Session, Writer};
use crate::{Action, Cause, JobReport, JobTable, KeyInterval, Level, Options};

/// Runs or predicts the job, and prints it.
pub(crate) fn run_single_job(
    args: &Args,
    options: SingleJobArgs,
    range_options: &RangeArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    if options.step && args.store.keyspace.is_some() {
        let what = "--step applies to the whole store; leave out --keyspace";
        return Err(crate::cli::CommandError::Usage(what.to_owned()));
    }
    let range = range::of(&args.common, range_options, None)?;
    range::hint_if_empty(&range, out);
    let is_partial = args.store.keyspace.is_some() || range != KeyInterval::default();
    let range = is_partial.then_some(range);

    let names = session.native().read(out, |db| Ok(db.snapshot().keyspace_names()))?;
    out.data.keyspaces = names.unwrap_or_default();
    let is_empty = range.as_ref().is_some_and(range::is_empty);
    let report = if is_empty { None } else { request(args, options, range, session, out)? };

    if let Some(report) = report {
        return print(&report, out);
    }
    let summary = fields!(jobs: 0);
    match options.level {
        Some(level) => {
            let place = if is_partial { " in that range" } else { "" };
            out.line(format_args!("L{level} has no SSTable{place}, so nothing is merged"))?;
            out.end(Status::Done, summary)
        }
        None => {
            out.line("no compaction is due")?;
            out.end(Status::Negative, summary)
        }
    }
}

fn request(
    args: &Args,
    options: SingleJobArgs,
    range: Option<KeyInterval>,
    session: &Session,
    out: &mut Output,
) -> CliResult<Option<JobReport>> {
    // Without this option, the worker would go on with the jobs that this one makes due.
    let set = |options: Options| options.auto_compact(false);
    let opening = Opening::new(IfMissing::Fail).with_options(&set);

    let mut shutdown = None;
    let report = session.write(opening, out, |writer, out| match writer {
        Writer::Local(db) => {
            let shutdown = shutdown.insert(ShutdownGuard::begin());
            session::check_keyspace(session, db, out)?;
            let range = match &range {
                Some(range) => {
                    range::in_keyspace(session::existing_keyspace(&args.store, db)?, range.clone())
                }
                None => KeyInterval::default(),
            };
            let level = options.level.map(Level);
            let work = || db.single_job(level, range::bounds(&range), options.dry_run);
            Ok(compact::run(db, /* input_bytes */ None, &work, shutdown, out)?.flatten())
        }
        #[cfg(all(feature = "server", unix))]
        Writer::Served(server) => {
            let level = options.level.map(|level| level.to_string());
            let mut words: Vec<&[u8]> = Vec::new();
            if options.dry_run {
                words.push(b"DRYRUN");
            }
            words.extend(level.as_ref().map(String::as_bytes));
            words.extend(range.iter().flat_map(|range| compact::range_words(args, range)));
            server.compact_step(&words)
        }
    });

    session.close(Ending::Released)?;
    if let Some(shutdown) = shutdown {
        shutdown.check()?;
    }
    report
}

fn print(report: &JobReport, out: &mut Output) -> CliResult {
    let JobReport {
        job, cause, action, output_level, dropped_shadowed, dropped_tombstones, ..
    } = *report;
    let name = job.map_or("next job".to_owned(), |job| format!("job {job}"));
    let inputs = plural(report.inputs.len() as u64, "SSTable");
    let what = match (action, output_level) {
        (Action::Merge, Some(level)) => format!("merge {inputs} into {level}"),
        (Action::Move, Some(level)) => format!("move {inputs} to {level}, without a rewrite"),
        _ => format!("drop {inputs}"),
    };
    out.line(format_args!("{name}: {what}"))?;
    out.line(format_args!("cause: {cause} ({})", explanation(cause)))?;

    let mut table = TextTable::new("role\tSSTable\tlevel\tbytes\tentries\ttombstones\tkeys");
    for (role, tables) in [("input", &report.inputs), ("output", &report.outputs)] {
        for JobTable { level, number, bytes, entries, tombstones, smallest, largest } in tables {
            let keys = format!("{} .. {}", out.data.key(smallest), out.data.key(largest));
            let counts = format!("{}\t{entries}\t{tombstones}", size(*bytes));
            table.row(format_args!("{role}\t{number}.sst\t{level}\t{counts}\t{keys}"));

            let keys = fields!(smallest: ByteString(smallest), largest: ByteString(largest));
            out.report(fields!("table", role, level, number, bytes, entries, tombstones, ..keys))?;
        }
    }
    out.table(&table)?;

    if job.is_some() {
        let versions = plural(dropped_shadowed, "older version");
        out.line(format_args!("dropped: {versions}, {}", plural(dropped_tombstones, "tombstone")))?;
    }
    out.end(
        Status::Done,
        fields!(
            jobs: 1,
            job,
            cause: <&str>::from(cause),
            action,
            output_level,
            dropped_shadowed: job.map(|_| dropped_shadowed),
            dropped_tombstones: job.map(|_| dropped_tombstones),
        ),
    )
}

fn explanation(cause: Cause) -> &'static str {
    match cause {
        Cause::Runs => "L0 has enough sorted runs for a merge",
        Cause::LevelFull(_) => "the level is larger than its target size",
        Cause::Tombstones => "many of these tombstones have nothing left to hide",
        Cause::Manual => "you asked for it",
        Cause::Expired => "many of these values have expired",
        Cause::Deleted => "much of this data is deleted or overwritten",
        Cause::SmallTables => "the level has many small adjacent SSTables",
        Cause::Recompression => "the bottom level has another compression",
        Cause::NoOverlap => "no older data lies in the way",
        Cause::TooManyLevels => "a store of this size needs fewer sorted runs",
        Cause::UpperLevelsFull => "they hold too much in relation to L6",
    }
}
