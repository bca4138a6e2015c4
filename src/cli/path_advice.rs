//! Explains a path that is not a store, and lists the commands that read the data in it.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::Error;
use crate::cli::{Output, plural};
use crate::foreign::store::nearby::{self, DataKind, NearbyData};
use crate::shell_command::ShellCommand;
use crate::vfs::Vfs;
use crate::vfs::os::OsVfs;

const SQLITE_NOTE: &str = "the browser keeps this data in SQLite, which BeachDB does not read";

/// Reports the error with advice, if it is about a path that holds data but is not a store. Returns
/// false without printing anything for all other errors.
pub(crate) fn report(out: &mut Output, error: &Error) -> bool {
    let Some(path) = mistaken_path(error) else { return false };
    let NearbyData { mut found, is_incomplete } = nearby::search(&OsVfs, path);
    let detail = if OsVfs.list(path).is_ok() {
        format!("it has no CURRENT, but it contains {}", contents(&found))
    } else {
        let name = found.first().map_or("file", |(kind, _)| name(*kind));
        if let Some(dir) = enclosing_store(path) {
            found.push((DataKind::Store, dir.to_owned()));
        }
        format!("it is a single {name}")
    };
    if found.is_empty() {
        return false;
    }

    let mut message = Error::NoStore { path: path.to_owned(), detail }.to_string();
    if found
        .iter()
        .any(|(kind, _)| matches!(kind, DataKind::SqliteIndexedDb | DataKind::SqliteWebStorage))
    {
        message += &format!("; {SQLITE_NOTE}");
    }
    if let [(kind, path)] = &found[..] {
        out.error(format_args!("{message}; run: {}", command(*kind, path)));
    } else {
        out.error(message);
        out.hint("run one of these commands:");
        for (kind, path) in &found {
            out.hint(format_args!("  {}", command(*kind, path)));
        }
    }
    if is_incomplete {
        out.hint("the directory is too large to search completely, so it may contain more");
    }
    true
}

/// Returns the file or directory that the command could not open as a store.
fn mistaken_path(error: &Error) -> Option<&Path> {
    let exists = |path: &&Path| OsVfs.exists(path).unwrap_or(false);
    match error {
        Error::NoStore { path, .. } => Some(path.as_path()).filter(exists),
        // The error names either the file that was given as a store, or a path inside it.
        Error::Io { path, source, .. } if source.kind() == ErrorKind::NotADirectory => {
            path.ancestors().take(2).find(exists).filter(|it| OsVfs.list(it).is_err())
        }
        _ => None,
    }
}

fn enclosing_store(file: &Path) -> Option<&Path> {
    let dir = file.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    nearby::is_store(&OsVfs.list(dir).ok()?).then_some(dir)
}

/// Counts sorted search results by kind, as in `2 stores and 1 WAL`.
fn contents(found: &[(DataKind, PathBuf)]) -> String {
    let groups = found.chunk_by(|a, b| a.0 == b.0);
    let counts: Vec<_> = groups.map(|group| plural(group.len() as u64, name(group[0].0))).collect();
    counts.join(" and ").replacen(" and ", ", ", counts.len().saturating_sub(2))
}

fn name(kind: DataKind) -> &'static str {
    match kind {
        DataKind::Store => "store",
        DataKind::Table => "SSTable",
        DataKind::Wal => "WAL",
        DataKind::Manifest => "manifest",
        DataKind::SqliteIndexedDb => "IndexedDB file",
        DataKind::SqliteWebStorage => "web storage file",
    }
}

fn command(kind: DataKind, path: &Path) -> ShellCommand {
    match kind {
        DataKind::Store if path.to_string_lossy().ends_with(".indexeddb.leveldb") => {
            ShellCommand::beach(path).words("scan --records")
        }
        DataKind::Store
            if path.ends_with("Local Storage/leveldb") || path.ends_with("Session Storage") =>
        {
            ShellCommand::beach(path).words("scan --decode chromium")
        }
        DataKind::Store => ShellCommand::beach(path).words("scan"),
        DataKind::Table => ShellCommand::new("beach-sstDump --entries").path(path),
        DataKind::Wal => ShellCommand::new("beach-walDump --ops").path(path),
        DataKind::Manifest => ShellCommand::new("beach-manifest").path(path),
        DataKind::SqliteIndexedDb | DataKind::SqliteWebStorage => {
            ShellCommand::new("sqlite3 -readonly").path(path).words(".dump")
        }
    }
}
