//! `repair`: plans the repair of a corrupt store, and optionally writes a repaired copy.

mod json;
mod view;

use std::path::{Path, PathBuf};

use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, Status};
use crate::commands::args::{Args, RepairArgs};
use crate::inspect::inventory::StoreView;
use crate::inspect::live_files;
use crate::inspect::repair::{self, CopyTarget, FillOptions, Filled, RepairPlan, UncertainKey};
use crate::inspect::rewind::CopyRelation;
use crate::runtime::threads::ThreadRuntime;
use crate::shell_command::{ShellCommand, with_suffix};
use crate::sys::scratch::ScratchDir;
use crate::vfs::os::OsVfs;
use crate::{backup, session};
use json::JsonView;
use view::TextView;

/// Prints a repair, for people or for programs.
trait RepairView {
    /// Gets the plan before it is carried out.
    fn plan(&mut self, _: &RepairPlan, _: &mut Output) -> CliResult<()> {
        Ok(())
    }

    fn uncertain_key(&mut self, key: UncertainKey<'_>, out: &mut Output) -> CliResult<()>;

    /// `copy` is the repaired copy, if one was written.
    fn end(
        &self,
        plan: &RepairPlan,
        copy: Option<&Path>,
        filled: &Filled,
        out: &mut Output,
    ) -> CliResult<()>;
}

pub(crate) fn repair(args: &Args, options: &RepairArgs, out: &mut Output) -> CliResult {
    let dir = args.store.dir()?;
    live_files::expect_created(&OsVfs, dir)?;
    let target = if options.dry_run { None } else { options.out.as_deref() };
    let _writers_excluded = match target {
        Some(target) => {
            crate::vfs::expect_parent(target)?;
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
        out.data.keyspaces = session::surviving_names(dir);
    }

    let view: &mut dyn RepairView =
        if out.is_json() { &mut JsonView::default() } else { &mut TextView::new(options, out) };
    view.plan(&plan, out)?;
    out.flush_stdout()?;

    let filling = FillOptions { backups: &backups, leaves_out: options.leave_out_older };
    let filled = if let Some(target) = target {
        let filled = fill(&mut plan, CopyTarget::Store(target), filling, view, out)?;
        OsVfs::hand_over_store(target, dir);
        filled
    } else if plan.is_needed() {
        // A signal must not leave the temporary directory behind.
        let shutdown = ShutdownGuard::begin();
        let scratch = ScratchDir::create("repair")?;
        let preview = CopyTarget::Preview(scratch.path());
        let filled = fill(&mut plan, preview, filling, view, out)?;
        shutdown.check()?;
        filled
    } else {
        Filled::default()
    };
    plan.add_losses_of_unproven_backups(&backups);

    view.end(&plan, target, &filled, out)?;
    Ok(if plan.losses.is_empty() { Status::Done } else { Status::Losses })
}

/// Keeps every writer out of the store until the lock is dropped, because the copy would lack its writes.
fn exclude_writers(args: &Args) -> CliResult<impl Sized> {
    let activity = "no copy was made, because it would lack the later writes; stop the server and all other writers first";
    session::exclude_writers(&args.store).map_err(CommandError::during(activity))
}

/// Opens the backups of `--with`. A directory of backups stands for all backups in it.
fn open_backups(paths: &[PathBuf], out: &mut Output) -> CliResult<Vec<StoreView>> {
    let mut views = Vec::new();
    for path in paths {
        for dir in backup::all(path)? {
            match session::view(&dir) {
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
    options: FillOptions<'_>,
    view: &mut dyn RepairView,
    out: &mut Output,
) -> CliResult<Filled> {
    let mut add = |key: UncertainKey<'_>| view.uncertain_key(key, out);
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
