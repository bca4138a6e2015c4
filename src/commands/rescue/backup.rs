//! `backup`, `restore`. Both work while a server has the store or the backup open.

use std::path::Path;

use super::check;
use crate::Error;
use crate::backup::{self, BackupDir, Doubt};
use crate::cli::{
    ByteString, CliResult, CommandError, Output, Status, fields, plural, size, waiting,
};
use crate::commands::args::{Args, BackupArgs};
use crate::inspect::{CURRENT, utc};
use crate::session::Session;
use crate::shell_command::ShellCommand;
use crate::vfs::os::OsVfs;

/// Makes a backup through a read-only handle, as `checkpoint` does.
pub(crate) fn back_up(
    args: &Args,
    backup_args: &BackupArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let store = args.store.dir()?;
    let dir = backup_args.destination.path();
    if !store.join(CURRENT).exists() {
        // This read reports why there is no store, before the directory of backups is created.
        session.native().read(out, |_| Ok(()))?;
    }

    // The lock comes first, so that a later backup never has an earlier state of the store.
    let open = |vfs| BackupDir::open_with(&vfs, dir, store);
    let backups = waiting::retry_while_locked(args.store.wait, open)?;
    let made = check::with_progress(out.bytes_bar("verify", None), |options| {
        let verify_by = (!backup_args.no_verify).then_some(options);
        session.native().copy(out, |db| backups.make(db, verify_by))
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
pub(crate) fn restore(args: &Args, from: &Path, out: &mut Output) -> CliResult {
    let target = args.store.dir()?;
    if let Some(Doubt { why, candidates }) = backup::doubt_about_newest(from)? {
        let mut text = format!("nothing was restored, because {why}; name the backup to restore:");
        for candidate in &candidates {
            text +=
                &format!("\n  {}", ShellCommand::beach(target).words("restore").path(candidate));
        }
        return Err(CommandError::Usage(text));
    }

    let backup = backup::newest(from)?;
    crate::vfs::expect_parent(target)?;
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
    let Error::Corruption(corruption) = &error else { return error.into() };
    let next = match backup::older(backup, &corruption.path) {
        Some(older) => ShellCommand::beach(target).words("restore").path(&older),
        None => ShellCommand::beach(backup).words("repair").option("-o", target),
    };
    CommandError::Corrupt(format!("{error}; nothing was restored; run: {next}"))
}
