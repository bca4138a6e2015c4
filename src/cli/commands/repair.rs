//! `repair`: plans the repair of a corrupt store, and optionally writes a repaired copy.

mod view;

use std::path::{Path, PathBuf};

use super::keyspaces;
use crate::cli::args::RepairArgs;
use crate::cli::{
    Args, ByteString, CliResult, CommandError, Output, ShutdownGuard, Status, fields, finding,
    plural, store, waiting,
};
use crate::inspect::repair::{
    self, CopyTarget, FillOptions, Filled, Loss, RepairAction, RepairPlan, RepairStep, Repaired,
    UncertainKey,
};
use crate::inspect::rewind::CopyRelation;
use crate::inspect::view::StoreView;
use crate::inspect::{LOCK, live_files};
use crate::runtime::scratch::ScratchDir;
use crate::runtime::threads::ThreadRuntime;
use crate::shell_command::{ShellCommand, with_suffix};
use crate::vfs::os::OsVfs;
use crate::{Db, Error, SeqNo, backup};
use view::RepairView;

/// The warning for a loss whose keys are unknown.
const MAY_REAPPEAR: &str =
    "deleted keys and outdated values may reappear in the copy, and they cannot all be listed";

pub(super) fn repair(args: &Args, options: &RepairArgs, out: &mut Output) -> CliResult {
    let dir = args.store.dir()?;
    live_files::expect_created(&OsVfs, dir)?;
    let target = if options.dry_run { None } else { options.out.as_deref() };
    let _writers_excluded = match target {
        Some(target) => {
            backup::expect_parent(target)?;
            Some(exclude_writers(args)?)
        }
        None => None,
    };
    let backups = open_backups(&options.with, out)?;

    let mut progress = out.count_bar("read", None);
    let mut files = 0;
    let mut plan = repair::plan_with_backups(&OsVfs, dir, &backups, &mut |_| {
        files += 1;
        progress.set(files);
    })?;
    drop(progress);
    warn_of_unused_backups(&plan, &backups, out);
    if plan.is_needed() {
        out.data.keyspaces = store::surviving_names(dir);
    }

    let view = options.view.is_pretty(out).then(RepairView::default);
    let mut keys = KeyReport { view, leaves_out: options.leave_out_older, older: 0, missing: 0 };
    if keys.view.is_none() {
        print(&plan, out)?;
    }
    out.flush_stdout()?;

    let filled = if let Some(target) = target {
        let filled = fill(&mut plan, CopyTarget::Store(target), &backups, &mut keys, out)?;
        OsVfs::hand_over_store(target, dir);
        filled
    } else if plan.is_needed() {
        // A signal must not leave the temporary directory behind.
        let shutdown = ShutdownGuard::begin();
        let scratch = ScratchDir::create("repair")?;
        let preview = CopyTarget::Preview(scratch.path());
        let filled = fill(&mut plan, preview, &backups, &mut keys, out)?;
        shutdown.check()?;
        filled
    } else {
        Filled::default()
    };
    plan.add_losses_of_unproven_backups(&backups);

    if keys.view.is_none() {
        print_losses(&plan, &filled.recovered, out)?;
    }
    match &keys.view {
        Some(view) => view.print(out, options, &plan, target, &filled)?,
        None => print_conclusion(options, &plan, target, &filled, &keys, out)?,
    }
    Ok(if plan.losses.is_empty() { Status::Done } else { Status::Losses })
}

/// Keeps every writer out of the store until the lock is dropped, because the copy would lack its writes.
fn exclude_writers(args: &Args) -> CliResult<impl Sized> {
    let dir = args.store.dir()?;
    let is_served = |_: &Error| store::is_served(dir);
    let lock = |vfs: OsVfs| vfs.lock_without_writing(&dir.join(LOCK));
    let activity = "no copy was made, because it would lack the later writes; stop the server and all other writers first";
    waiting::retry_while_locked_unless(args.store.wait, is_served, lock)
        .map_err(CommandError::during(activity))
}

/// Opens the backups of `--with`. A directory of backups stands for all backups in it.
fn open_backups(paths: &[PathBuf], out: &mut Output) -> CliResult<Vec<StoreView>> {
    let mut views = Vec::new();
    for path in paths {
        for dir in backup::all(path)? {
            match store::view(&dir) {
                Ok(view) if view.state.is_some() => views.push(view),
                Ok(_) => {
                    out.warn(format_args!("{} is ignored: its manifest is corrupt", dir.display()))
                }
                Err(error) => out.warn(format_args!("{} is ignored: {error}", dir.display())),
            }
        }
    }
    Ok(views)
}

/// Names the backups that have later writes than the store, but cannot be used to repair it.
fn warn_of_unused_backups(plan: &RepairPlan, backups: &[StoreView], out: &mut Output) {
    for (index, relation) in &plan.unused_backups {
        let dir = &backups[*index].dir;
        let why = match relation {
            CopyRelation::Refuted => "it has writes that this store never had",
            _ => {
                "it has later writes than this store, but cannot be proven to continue its history"
            }
        };
        warn_of_backup(plan, dir, &format!("is ignored: {why}"), out);
    }
}

/// Says what the repair has done with a doubtful backup, and how to restore that backup.
fn warn_of_backup(plan: &RepairPlan, backup: &Path, what: &str, out: &mut Output) {
    let target = with_suffix(&plan.dir, "-restored");
    let command = ShellCommand::beach(&target).words("restore").path(backup);
    out.warn(format_args!("{} {what}; to use it instead, run: {command}", backup.display()));
}

/// Saves the store's readable data, and adds the lost data that backups and retained WALs have.
fn fill(
    plan: &mut RepairPlan,
    target: CopyTarget<'_>,
    backups: &[StoreView],
    keys: &mut KeyReport,
    out: &mut Output,
) -> CliResult<Filled> {
    let options = FillOptions { backups, leaves_out: keys.leaves_out };
    let mut add = |UncertainKey { key, seqno, has_value, dir }: UncertainKey<'_>| {
        if has_value {
            keys.add_older(key, seqno, out)
        } else {
            keys.add_missing(key, seqno, dir, out)
        }
    };
    let filled =
        plan.apply_and_fill(&OsVfs, target, &ThreadRuntime::default(), options, &mut add)?;

    for (dir, relation) in &filled.doubts {
        let what = match relation {
            CopyRelation::Refuted => "is ignored: it has writes that this store never had",
            _ if filled.restored + filled.deleted == 0 => {
                "added nothing to the copy: it cannot be proven to be a past state of this store"
            }
            _ => {
                "cannot be proven to be a past state of this store, so the copy may lack its keys, and any value from it is listed as older"
            }
        };
        warn_of_backup(plan, dir, what, out);
    }
    Ok(filled)
}

/// Reports the keys whose state is uncertain. The terminal view collects them instead.
struct KeyReport {
    view: Option<RepairView>,
    leaves_out: bool,
    older: u64,
    missing: u64,
}

impl KeyReport {
    /// Reports a key for which only an older version survived.
    fn add_older(&mut self, key: &[u8], seqno: SeqNo, out: &mut Output) -> CliResult<()> {
        self.older += 1;
        if let Some(view) = &mut self.view {
            view.older.add(out, key);
            return Ok(());
        }
        out.report(fields!("older", ..key: out.data.key_fields(key), seqno))?;
        let key = out.data.key(key);
        let end = if self.leaves_out { ", so it is left out" } else { "" };
        out.line(format_args!(
            "older     {key}#{seqno}: it may have been changed or deleted later{end}"
        ))
    }

    /// Reports a key for which no value survived. `path` is the file or backup that mentions it.
    fn add_missing(
        &mut self,
        key: &[u8],
        seqno: SeqNo,
        path: &Path,
        out: &mut Output,
    ) -> CliResult<()> {
        self.missing += 1;
        if let Some(view) = &mut self.view {
            view.missing.add(out, key);
            return Ok(());
        }
        out.report(
            fields!("missing", ..key: out.data.key_fields(key), seqno, path: ByteString::of(path)),
        )?;
        let key = out.data.key(key);
        let path = path.display();
        out.line(format_args!(
            "missing   {key}#{seqno}: its last value may be lost; {path} knows the key"
        ))
    }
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
    Ok(())
}

fn print_losses(plan: &RepairPlan, recovered: &[Loss], out: &mut Output) -> CliResult<()> {
    for loss in recovered {
        report_loss("recovered", loss, out)?;
        out.line(describe_loss(out, "recovered", loss))?;
    }
    for loss in &plan.losses {
        report_loss("loss", loss, out)?;
        out.line(loss_line(out, loss))?;
    }
    Ok(())
}

fn print_conclusion(
    options: &RepairArgs,
    plan: &RepairPlan,
    copy: Option<&Path>,
    filled: &Filled,
    keys: &KeyReport,
    out: &mut Output,
) -> CliResult<()> {
    if out.is_json() {
        return summary(plan, copy, filled, keys.older, out);
    }
    if !plan.is_needed() {
        out.line(format_args!(
            "{} is not damaged{}",
            plan.dir.display(),
            verdict_of_intact(plan, copy)
        ))?;
        return Ok(());
    }

    if plan.may_revive_unlisted_keys() {
        out.line(MAY_REAPPEAR)?;
    }

    let mut lost = losses_text(plan);
    if keys.missing > 0 {
        lost += &format!(", with {} known to be missing", plural(keys.missing, "key"));
    }
    let restored = fill_text(filled).map(|text| format!("; {text}")).unwrap_or_default();
    if let Some(target) = copy {
        let Repaired { store, tables, entries, last_seqno, .. } = &filled.made;
        let tables = plural(*tables, "table");
        let outdated = match keys.older {
            0 => String::new(),
            count if options.leave_out_older => format!("; {} left out", plural(count, "key")),
            count => format!("; {} may be outdated", plural(count, "key")),
        };
        out.line(format_args!(
            "made {}, store {store}: {tables}, {entries} entries, last seqno {last_seqno}{restored}; {lost}{outdated}",
            target.display()
        ))?;
        hint_nameless_keyspaces(target, out);
    } else {
        out.line(format_args!("this is a plan; nothing was written{restored}; {lost}"))?;
    }

    if copy.is_none() {
        out.hint(format_args!("run: {}", repair_command(options, plan)));
    }
    Ok(())
}

/// Continues the sentence that calls a store intact.
fn verdict_of_intact(plan: &RepairPlan, copy: Option<&Path>) -> String {
    let doubt =
        if plan.losses.is_empty() { "" } else { ", but it may lack the writes of a backup" };
    match copy {
        Some(copy) => format!("{doubt}; {} is a copy of it", copy.display()),
        None if plan.losses.is_empty() => "; there is nothing to do".to_owned(),
        None => doubt.to_owned(),
    }
}

/// Returns the command that carries out a plan.
fn repair_command(options: &RepairArgs, plan: &RepairPlan) -> ShellCommand {
    let target = options.out.clone().unwrap_or_else(|| with_suffix(&plan.dir, "-repaired"));
    let mut command = ShellCommand::beach(&plan.dir).words("repair").option("-o", target);
    if options.leave_out_older {
        command = command.words("--leave-out-older");
    }
    for backup in &options.with {
        command = command.option("--with", backup);
    }
    command
}

/// Describes the changes that came from backups and retained WALs, if there are any.
fn fill_text(filled: &Filled) -> Option<String> {
    let restored = format!("{} restored", plural(filled.restored, "key"));
    match (filled.restored, filled.deleted) {
        (0, 0) => None,
        (_, 0) => Some(restored),
        (_, deleted) => Some(format!("{restored}, {} repeated", plural(deleted, "lost delete"))),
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

fn hint_nameless_keyspaces(store: &Path, out: &mut Output) {
    let found = Db::open_read_only(store).and_then(|db| db.keyspaces());
    keyspaces::hint_nameless(store, &found.unwrap_or_default(), out);
}

fn step_line(step: &RepairStep) -> String {
    let action = step.action.to_string();
    let level = step.level.map_or_else(|| "- ".to_owned(), |level| level.to_string());
    let why = if step.why.is_empty() { String::new() } else { format!(": {}", step.why) };
    format!("{action:<9} {level} {}{why}", step.path.display())
}

/// Formats a loss: `lost db/000007.sst@0x1271+4096: a data block …; keys after "a" up to "b"`.
fn loss_line(out: &Output, loss: &Loss) -> String {
    describe_loss(out, if loss.is_certain { "lost" } else { "unknown" }, loss)
}

fn describe_loss(out: &Output, word: &str, loss: &Loss) -> String {
    let encode = |bytes: &[u8]| out.data.key(bytes);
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

fn report_loss(kind: &str, loss: &Loss, out: &mut Output) -> CliResult<()> {
    let (first, last) = match &loss.keys {
        Some((first, last)) => (first.as_deref(), Some(last.as_slice())),
        None => (None, None),
    };
    out.report(fields!(
        t: kind,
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
    plan: &RepairPlan,
    copy: Option<&Path>,
    filled: &Filled,
    older: u64,
    out: &mut Output,
) -> CliResult<()> {
    let count = |action| {
        if !plan.is_needed() {
            return 0;
        }
        plan.steps.iter().filter(|step| step.action == action).count()
    };
    let fill = plan.is_needed().then_some(filled);

    out.summary(fields!(
        damaged: plan.findings.iter().filter(|found| found.is_damage()).count(),
        copied: count(RepairAction::Copy),
        rewritten: count(RepairAction::Rewrite),
        merged: count(RepairAction::Merge),
        replayed: count(RepairAction::Replay),
        left_out: count(RepairAction::LeaveOut),
        losses: plan.losses.len(),
        may_reappear: plan.may_revive_unlisted_keys().then_some(true),
        older: fill.map(|_| older),
        restored: fill.map(|it| it.restored),
        deleted: fill.map(|it| it.deleted),
        recovered: fill.map(|it| it.recovered.len()),
        out: copy.map(ByteString::of),
        ..made: copy.map(|_| &filled.made),
    ))
}
