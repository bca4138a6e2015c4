//! `repair`: plans the repair of a corrupt store, and optionally writes a repaired copy.

mod view;

use std::path::Path;

use super::keyspaces;
use crate::cli::args::RepairArgs;
use crate::cli::{Args, ByteString, CliResult, Output, Status, fields, finding, plural, quoted};
use crate::inspect::live_files;
use crate::inspect::repair::{self, Loss, LostKey, RepairAction, RepairPlan, RepairStep, Repaired};
use crate::inspect::versions::KeyVersion;
use crate::runtime::threads::ThreadRuntime;
use crate::vfs::os::OsVfs;
use crate::{Db, SeqNo};
use view::RepairView;

pub(super) fn repair(args: &Args, options: &RepairArgs, out: &mut Output) -> CliResult {
    let dir = args.store.dir()?;
    live_files::expect_created(&OsVfs, dir)?;
    let mut progress = out.count_bar("read", None);
    let mut files = 0;
    let plan = repair::plan(&OsVfs, dir, &mut |_| {
        files += 1;
        progress.set(files);
    })?;
    drop(progress);
    let mut view = options.view.is_pretty(out).then(RepairView::default);
    if view.is_none() {
        print(&plan, out)?;
    }
    let target = options.out.as_deref().filter(|_| !options.dry_run && plan.is_needed());
    if let Some(target) = target {
        crate::cli::store::warn_of_missing_parent(target, out);
    }
    out.flush_stdout()?;
    let (runtime, leaves_out) = (ThreadRuntime::default(), options.leave_out_older);
    let mut older = 0;
    let mut on_older = |version: &KeyVersion<'_>| {
        older += 1;
        report_older(version, leaves_out, view.as_mut(), out)
    };
    let made =
        target.map(|target| plan.apply_with(&OsVfs, target, &runtime, leaves_out, &mut on_older));
    let made = made.transpose()?.map(|made| (made, older));
    let mut missing = 0;
    target.into_iter().for_each(|target| OsVfs::hand_over_store(target, dir));
    plan.name_lost_keys(&OsVfs, &mut |lost| match lost {
        LostKey::Older(_) if made.is_some() => Ok(()),
        LostKey::Older(version) => report_older(version, leaves_out, view.as_mut(), out),
        LostKey::Missing { key, seqno, path } => {
            missing += 1;
            if let Some(view) = &mut view {
                view.missing.add(out, key);
                return Ok(());
            }
            out.report(
                fields!("missing", ..key: out.data.key_fields(key), seqno, path: ByteString::of(path)),
            )?;
            let (key, path) = (out.data.key(key), path.display());
            out.line(format_args!(
                "missing   {key}#{seqno}: its last value may be lost; {path} knows the key"
            ))
        }
    })?;
    match view {
        Some(view) => view.print(out, options, &plan, target.zip(made.as_ref().map(|it| &it.0)))?,
        None => print_conclusion(args, options, &plan, made.as_ref(), missing, out)?,
    }
    Ok(if plan.losses.is_empty() { Status::Done } else { Status::Losses })
}

fn print(plan: &RepairPlan, out: &mut Output) -> CliResult<()> {
    for found in &plan.findings {
        finding::print(out, found)?;
    }
    if !plan.is_needed() {
        return Ok(());
    }
    for step in &plan.steps {
        out.report(fields!("step", ..step))?;
        out.line(step_line(step))?;
    }
    for loss in &plan.losses {
        report_loss(loss, out)?;
        out.line(loss_line(out, loss))?;
    }
    Ok(())
}

fn print_conclusion(
    args: &Args,
    options: &RepairArgs,
    plan: &RepairPlan,
    made: Option<&(Repaired, u64)>,
    missing: u64,
    out: &mut Output,
) -> CliResult<()> {
    if out.is_json() {
        return summary(options, plan, made, out);
    }
    let dir = plan.dir.display();
    if !plan.is_needed() {
        return out.line(format_args!("{dir} is not damaged; there is nothing to do"));
    }
    let mut lost = losses_text(plan);
    if missing > 0 {
        lost += &format!(", with {} known to be missing", plural(missing, "key"));
    }
    match (made, &options.out) {
        (Some((made, older)), Some(target)) => {
            let Repaired { store, tables, entries, last_seqno, .. } = made;
            let tables = plural(*tables, "table");
            let outdated = match older {
                0 => String::new(),
                count if options.leave_out_older => format!("; {} left out", plural(*count, "key")),
                count => format!("; {} may be outdated", plural(*count, "key")),
            };
            out.line(format_args!(
                "made {}, store {store}: {tables}, {entries} entries, last seqno {last_seqno}; {lost}{outdated}",
                target.display()
            ))?;
            hint_nameless_keyspaces(target, out);
            if has_recoverable_loss(plan) {
                let [old, new] = [&plan.dir, target].map(|it| quoted(&it.to_string_lossy()));
                let seqno = last_original_seqno(made, options, *older);
                out.flush_stdout()?;
                out.hint(format_args!(
                    "retained WALs or backups (add --with DIR) may still have the lost data; before using the new store, run for each keyspace:\n  \
                     beach --db {old} rewind --in default --to-seq {seqno} | beach --db {new} apply --batch 1000"
                ));
            }
            Ok(())
        }
        _ => {
            out.line(format_args!("this is a plan; nothing was written; {lost}"))?;
            out.flush_stdout()?;
            let db = args.store.dir()?.display();
            out.hint(format_args!("run: beach --db {db} repair -o {db}-repaired"));
            Ok(())
        }
    }
}

fn losses_text(plan: &RepairPlan) -> String {
    let certain = plan.losses.iter().filter(|loss| loss.is_certain).count();
    match (certain, plan.losses.len()) {
        (0, 0) => "nothing is lost".to_owned(),
        (0, _) => "something may be lost".to_owned(),
        (1, _) => "1 loss".to_owned(),
        (count, _) => format!("{count} losses"),
    }
}

/// Whether a range of keys is lost, which `rewind` may restore from retained WALs or backups.
fn has_recoverable_loss(plan: &RepairPlan) -> bool {
    plan.losses.iter().any(|loss| loss.is_certain && loss.keys.is_some())
}

/// Returns the last sequence number that the copy took from the corrupt store.
///
/// The copy's own last sequence number is one higher if `--leave-out-older` deleted any keys, and
/// `rewind` would refuse that number.
fn last_original_seqno(made: &Repaired, options: &RepairArgs, older_count: u64) -> SeqNo {
    let has_deletes = options.leave_out_older && older_count > 0;
    SeqNo(made.last_seqno.0.saturating_sub(u64::from(has_deletes)))
}

fn hint_nameless_keyspaces(store: &Path, out: &mut Output) {
    let found = Db::open_read_only(store).and_then(|db| db.keyspaces());
    keyspaces::hint_nameless(&found.unwrap_or_default(), out);
}

fn step_line(step: &RepairStep) -> String {
    let action = step.action.to_string();
    let level = step.level.map_or_else(|| "- ".to_owned(), |level| level.to_string());
    let why = if step.why.is_empty() { String::new() } else { format!(": {}", step.why) };
    format!("{action:<9} {level} {}{why}", step.path.display())
}

/// Formats a loss: `lost db/000007.sst@0x1271+4096: a data block …; keys after "a" up to "b"`.
fn loss_line(out: &Output, loss: &Loss) -> String {
    let encode = |bytes: &[u8]| out.data.key(bytes);
    let word = if loss.is_certain { "lost" } else { "unknown" };
    let place = finding::place(&loss.path, loss.offset, loss.size);
    let mut line = format!("{word} {place}: {}", loss.what);
    match &loss.keys {
        Some((Some(first), last)) if loss.offset.is_some() => {
            line += &format!("; keys after \"{}\" up to \"{}\"", encode(first), encode(last));
        }
        Some((Some(first), last)) => {
            line += &format!("; keys \"{}\" .. \"{}\"", encode(first), encode(last));
        }
        Some((None, last)) => line += &format!("; keys up to \"{}\"", encode(last)),
        None => {}
    }
    line += &finding::missing(loss.seqnos, loss.ops);
    line
}

/// Reports a key for which only an older version survived: `older     ada#1: it may have been
/// changed or deleted later`. The terminal view collects the key instead.
fn report_older(
    version: &KeyVersion<'_>,
    is_left_out: bool,
    view: Option<&mut RepairView>,
    out: &mut Output,
) -> CliResult<()> {
    if let Some(view) = view {
        view.older.add(out, version.key);
        return Ok(());
    }
    let (key, seqno) = (out.data.key_fields(version.key), version.seqno);
    out.report(fields!("older", ..key, seqno))?;
    let key = out.data.key(version.key);
    let end = if is_left_out { ", so it is left out" } else { "" };
    out.line(format_args!(
        "older     {key}#{seqno}: it may have been changed or deleted later{end}"
    ))
}

fn report_loss(loss: &Loss, out: &mut Output) -> CliResult<()> {
    let (first, last) = match &loss.keys {
        Some((first, last)) => (first.as_deref(), Some(last.as_slice())),
        None => (None, None),
    };
    out.report(fields!(
        "loss",
        path: ByteString::of(&loss.path),
        offset: loss.offset,
        size: loss.size,
        what: &loss.what,
        certain: loss.is_certain,
        first: first.map(ByteString),
        last: last.map(ByteString),
        seqno_before: loss.seqnos.0,
        seqno_after: loss.seqnos.1,
        ops: loss.ops,
    ))
}

fn summary(
    options: &RepairArgs,
    plan: &RepairPlan,
    made: Option<&(Repaired, u64)>,
    out: &mut Output,
) -> CliResult<()> {
    let count = |action| match plan.is_needed() {
        true => plan.steps.iter().filter(|step| step.action == action).count(),
        false => 0,
    };
    let target = options.out.as_deref().filter(|_| made.is_some());
    out.summary(fields!(
        damaged: plan.findings.iter().filter(|found| found.is_damage()).count(),
        copied: count(RepairAction::Copy),
        rewritten: count(RepairAction::Rewrite),
        merged: count(RepairAction::Merge),
        replayed: count(RepairAction::Replay),
        left_out: count(RepairAction::LeaveOut),
        losses: plan.losses.len(),
        older: made.map(|(_, older)| older),
        out: target.map(ByteString::of),
        ..made: made.map(|(made, _)| made),
    ))
}
