//! `compact --step` and `compact --level`: run one compaction job, and explain it.

use super::{compact, entry_counts};
use crate::cli::args::RangeArgs;
use crate::cli::{
    ByteString, CliResult, Output, ShutdownGuard, Status, TextTable, fields, plural, range, size,
};
use crate::commands::args::{Args, SingleJobArgs};
use crate::commands::inspection::rules;
use crate::session::{self, Ending, IfMissing, Opening, Session, Writer};
use crate::{Action, Cause, JobReport, JobTable, KeyInterval, Level, Options, Rule};

/// What a store answers to the request for one job.
enum Answer {
    Job(Box<JobReport>),
    /// These rules of the strategy apply to the tree.
    NoJob(Vec<Rule>),
}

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
    let answer = if is_empty {
        Answer::NoJob(Vec::new())
    } else {
        request(args, options, range, session, out)?
    };

    let rules = match answer {
        Answer::Job(report) => return print(&report, out),
        Answer::NoJob(rules) => rules,
    };
    if let Some(level) = options.level {
        let place = if is_partial { " in that range" } else { "" };
        out.line(format_args!("L{level} has no SSTable{place}, so nothing is merged"))?;
        return out.end(Status::Done, fields!(jobs: 0));
    }

    let nearest = Rule::nearest(rules);
    out.line("no compaction is due")?;
    if let Some(rule) = nearest {
        out.sentence("", &format!("nearest rule: {}", rules::describe(rule)))?;
    }
    out.end(Status::Negative, fields!(jobs: 0, rule: nearest))
}

fn request(
    args: &Args,
    options: SingleJobArgs,
    range: Option<KeyInterval>,
    session: &Session,
    out: &mut Output,
) -> CliResult<Answer> {
    // Without this option, the worker would go on with the jobs that this one makes due.
    let set = |options: Options| options.auto_compact(false);
    let opening = Opening::new(IfMissing::Fail).with_options(&set);

    let mut shutdown = None;
    let answer = session.write(opening, out, |writer, out| match writer {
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
            let work = || {
                let report = db.single_job(level, range::bounds(&range), options.dry_run);
                report.map_err(|error| crate::text::history::explain(error, db))
            };
            Ok(match compact::run(db, /* input_bytes */ None, &work, shutdown, out)?.flatten() {
                Some(report) => Answer::Job(Box::new(report)),
                None => Answer::NoJob(db.compaction_rules()),
            })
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
            Ok(match server.compact_step(&words)? {
                Some(report) => Answer::Job(report),
                None => Answer::NoJob(server.compact_step(&[b"RULES"])?.unwrap_or_default()),
            })
        }
    });

    session.close(Ending::Released)?;
    if let Some(shutdown) = shutdown {
        shutdown.check()?;
    }
    answer
}

fn print(report: &JobReport, out: &mut Output) -> CliResult {
    let JobReport { job, cause, rule, action, output_level, expired_to_tombstones, .. } = *report;
    let name = job.map_or("next job".to_owned(), |job| format!("job {job}"));
    let inputs = plural(report.inputs.len() as u64, "SSTable");
    let what = match (action, output_level) {
        (Action::Merge, Some(level)) => format!("merge {inputs} into {level}"),
        (Action::Move, Some(level)) => format!("move {inputs} to {level}, without a rewrite"),
        _ => format!("drop {inputs}"),
    };
    out.line(format_args!("{name}: {what}"))?;
    let why = rule.map_or_else(|| explanation(cause).to_owned(), rules::describe);
    out.sentence("", &format!("cause: {cause} ({why})"))?;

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

    let plan = fields!(jobs: 1, job, cause: <&str>::from(cause), rule, action, output_level);
    if job.is_none() {
        return out.end(Status::Done, plan);
    }

    entry_counts::print_dropped(&report.dropped, expired_to_tombstones, out)?;
    entry_counts::print_kept(&report.kept, out)?;
    let dropped = entry_counts::dropped_fields(&report.dropped, expired_to_tombstones);
    let kept = entry_counts::kept_fields(&report.kept);
    out.end(Status::Done, fields!(..plan, ..dropped, ..kept))
}

/// Explains a cause that comes without figures.
fn explanation(cause: Cause) -> &'static str {
    match cause {
        Cause::Deleted => "range deletes have left no entry that a read needs",
        Cause::Recompression => "the bottom level has another compression",
        Cause::NoOverlap => "no older data lies in the way",
        _ => "you asked for it",
    }
}
