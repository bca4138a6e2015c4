//! `backup`, `restore`. Both work while a server has the store or the backup open.

use std::path::Path;

use super::check;
use crate::Error;
use crate::backup::{self, BackupDir};
use crate::cli::args::BackupArgs;
use crate::cli::store;
use crate::cli::{
    Args, ByteString, CliResult, CommandError, Output, Status, fields, plural, size, waiting,
};
use crate::inspect::utc;
use crate::shell_command::{ShellCommand, with_suffix};
use crate::vfs::os::OsVfs;

/// Makes a backup through a read-only handle, as `checkpoint` does.
pub(super) fn back_up(args: &Args, backup_args: &BackupArgs, out: &mut Output) -> CliResult {
    let store = args.store.dir()?;
    let dir = backup_args.destination.path();
    store::warn_of_missing_parent(dir, out);
    let bar = out.bytes_bar("verify", None);
    let (backups, made) = check::with_progress(bar, |options| {
        store::read(args, out, |db| {
            let open = |vfs| BackupDir::open_with(&vfs, dir, store);
            let backups = waiting::retry_while_locked(args.store.wait, open)?;
            let new_backup = backups.make(&db, (!backup_args.no_verify).then_some(options))?;
            Ok((backups, new_backup))
        })
    })?;

    // Print the path first, because the backup exists even if removing old backups fails.
    out.name_line(made.path.display())?;
    for path in &made.recopied {
        out.warn(format_args!(
            "{} is corrupt, so the new backup has a fresh copy from the store; check that disk",
            path.display()
        ));
    }
    let (removed, old) = match backup_args.keep {
        Some(count) => backups.remove_old(count as usize)?,
        None => (0, Vec::new()),
    };
    for why in made.remains.iter().chain(&old) {
        match why {
            Error::InvalidArgument(why) => out.warn(why),
            other => out.warn(other),
        }
    }

    let is_shared = made.shared_tables > 0;
    let path = ByteString::of(&made.path);
    let new = made.new_tables;
    let checkpoint = made.checkpoint;
    let tables = checkpoint.tables;
    let linked = checkpoint.linked;
    let bytes = checkpoint.table_bytes;
    out.hint(format_args!(
        "the backup holds {} of {}, {new} of them new",
        plural(tables, "SSTable"),
        size(bytes)
    ));
    if is_shared && !out.is_json() {
        out.hint("the backup shares files with the store, so a disk failure destroys both: make backups on another disk as well");
    }
    if removed > 0 {
        out.hint(format_args!("removed {}", plural(removed as u64, "old backup")));
    }

    let seq = checkpoint.last_seqno;
    out.end(
        Status::Done,
        fields!(path, store: checkpoint.store, seq, tables, new, linked, bytes, removed),
    )
}

/// Creates a store from a backup.
pub(super) fn restore(args: &Args, from: &Path, out: &mut Output) -> CliResult {
    let target = args.store.dir()?;
    let backup = backup::newest(from)?;
    for newer in backup::skipped_backups(from, &backup)? {
        out.warn(format_args!(
            "{} is newer, but incomplete: it has no CURRENT file",
            newer.display()
        ));
    }
    if let Some(other) = backup::newest_of_other_store(from, &backup)? {
        let command =
            ShellCommand::beach(&with_suffix(target, "-earlier")).words("restore").path(&other);
        out.warn(format_args!(
            "{} also has backups of another store, which was replaced or restored; for the newest of those, run: {command}",
            from.display()
        ));
    }

    store::warn_of_missing_parent(target, out);
    let restored = check::with_progress(out.bytes_bar("restore", None), |options| {
        backup::restore(&backup, target, options)
    });
    let restored = restored.map_err(|error| with_restore_advice(error, &backup, target))?;
    OsVfs::hand_over_store(target, &backup);

    let checkpoint = restored.checkpoint;
    let tables = checkpoint.tables;
    let bytes = checkpoint.table_bytes;
    out.line(format_args!(
        "restored {} from {}, made {}: {} of {}, last seqno {}",
        target.display(),
        backup.display(),
        utc(restored.made_ms),
        plural(tables, "SSTable"),
        size(bytes),
        checkpoint.last_seqno,
    ))?;
    let path = ByteString::of(&backup);
    let made_ms = restored.made_ms;
    out.end(
        Status::Done,
        fields!(path, made_ms, store: checkpoint.store, seq: checkpoint.last_seqno, tables, bytes),
    )
}

/// Adds advice to the error for a corrupt backup: restore an older backup, or repair this backup.
fn with_restore_advice(error: Error, backup: &Path, target: &Path) -> CommandError {
    let Error::Corruption(damage) = &error else { return error.into() };
    let next = match backup::older(backup, &damage.path) {
        Some(older) => ShellCommand::beach(target).words("restore").path(&older),
        None => ShellCommand::beach(backup).words("repair").option("-o", target),
    };
    CommandError::Damaged(format!("{error}; nothing was restored; run: {next}"))
}
