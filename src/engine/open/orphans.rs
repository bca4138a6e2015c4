//! Removes the files that an interrupted job or a crash has left behind.

use super::load;
use crate::engine::tree::files::FileManager;
use crate::engine::tree::obsolete::rename_obsolete;
use crate::engine::write::manifest::Manifest;
use crate::error::Result;
use crate::format::filename::{self, FileName};
use crate::format::state::State;
use crate::format::table::TableMeta;
use crate::table::Table;
use crate::types::FileNumber;

/// Removes BeachDB files that the manifest does not refer to: SSTables and manifests of interrupted
/// jobs, dropped WALs, and a half-written CURRENT or SETTINGS. Older manifests are kept as history,
/// and foreign files are left alone.
///
/// `names` is the directory listing from before this handle created any file. Dropped WALs numbered
/// up to `flushed` become retained WALs, as they would have after a flush.
pub(super) fn remove_orphans(
    files: &FileManager,
    manifest: &Manifest,
    flushed: FileNumber,
    mut names: Vec<String>,
) -> Result<()> {
    let state = manifest.state();
    let (current, _) = manifest.position();
    if set_orphans_aside(files, state, &names)? {
        names = files.vfs.list(&files.dir)?;
    }

    for name in names {
        let is_orphan = match filename::parse(&name) {
            FileName::Table(number) => state.tree.table(number).is_none(),
            FileName::Log(number) => {
                !state.logs.contains_key(&number)
                    && load::wal_is_left_over(&*files.vfs, &files.path(&name), files.store)?
            }
            // Older manifests are kept as history, but a newly created store has no history.
            FileName::Manifest(number) => {
                number > current || (number < current && state.lineage.is_none())
            }
            FileName::TableAside(_) => !filename::is_table_kept(&name),
            FileName::CurrentTemp | FileName::CheckpointTemp => true,
            FileName::Other => name == filename::SETTINGS_TEMP,
            FileName::OldWal(_) | FileName::Current | FileName::Lock => false,
        };
        if !is_orphan {
            continue;
        }

        let path = files.path(&name);
        let removed = match filename::parse(&name) {
            FileName::Log(number) if number <= flushed => {
                files.vfs.rename(&path, &files.path(filename::old_wal(number)))
            }
            _ => files.vfs.remove(&path),
        };
        match removed {
            // The temporary file has been renamed to CURRENT since the listing.
            Err(error) if error.is_not_found() => {}
            removed => removed?,
        }
    }
    Ok(())
}

/// Removes the files of interrupted creations, before a new store writes its own. Otherwise another
/// crash could leave them in that store. The directory has no SSTable, and no WAL with a record.
pub(super) fn remove_earlier_attempts(files: &FileManager, mut names: Vec<String>) -> Result<()> {
    // The WALs go last, because a directory with only a manifest does not look like a creation.
    names.sort_by_key(|name| matches!(filename::parse(name), FileName::Log(_)));
    for name in names {
        let path = files.path(&name);
        let is_left_over = match filename::parse(&name) {
            FileName::Log(_) => load::wal_is_left_over(&*files.vfs, &path, files.store)?,
            FileName::Manifest(_) | FileName::CurrentTemp => true,
            _ => false,
        };
        if is_left_over {
            files.vfs.remove(&path)?;
            files.sync_dir()?;
        }
    }
    Ok(())
}

/// Renames the orphan SSTables of an interrupted job, so that a repair cannot mistake them for live
/// ones. They are compaction inputs or uncommitted outputs. Returns whether there were any.
fn set_orphans_aside(files: &FileManager, state: &State, names: &[String]) -> Result<bool> {
    let mut tables = Vec::new();
    for name in names {
        // Skip unreadable SSTables: their entries cannot be read, so they cannot shadow other
        // entries.
        if let FileName::Table(number) = filename::parse(name)
            && state.tree.table(number).is_none()
            && let Ok((table, _)) = Table::open_file(&*files.vfs, &files.path(name))
        {
            tables.push(TableMeta { number, ..table.meta().clone() });
        }
    }

    if tables.is_empty() {
        return Ok(false);
    }

    // A temporary name shows a repair that the other SSTables of the same flush or ingest are not
    // committed either, in case a crash interrupts these renames.
    tables.sort_by_key(|table| table.max_seqno);
    let (uncommitted, obsolete): (Vec<_>, Vec<_>) =
        tables.iter().partition(|table| table.max_seqno > state.last_seqno);
    // A power loss during a rename can leave both names. Another rename would then succeed without
    // removing the old one, because both name the same file.
    for name in obsolete.iter().map(|table| filename::table_obsolete(table.number)) {
        if names.contains(&name) {
            let _ = files.vfs.remove(&files.path(name));
        }
    }
    rename_obsolete(&*files.vfs, &files.dir, &obsolete);
    for table in uncommitted {
        let temporary = files.path(filename::table_temp(table.number));
        // On a full disk, the rename may fail. The file is then removed under its final name.
        let _ = files.vfs.rename(&files.table_path(table.number), &temporary);
    }

    // Make the renames durable now, because new writes will reuse the sequence numbers of the
    // uncommitted entries in these files.
    files.sync_dir()?;
    Ok(true)
}
