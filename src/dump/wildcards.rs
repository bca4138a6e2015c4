//! Expands `*` and `?` in file names, which the shells of Windows leave to each program.

use std::path::{Path, PathBuf};

use crate::text::glob;
use crate::vfs::Vfs;

/// Returns the paths that match the wildcards in the last component of `path`, ignoring case. As in
/// a Unix shell, a pattern without a match stays as it is.
pub(crate) fn expand(vfs: &dyn Vfs, path: &Path) -> Vec<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut found = Vec::new();
    if name.contains(['*', '?'])
        && let Some(dir) = path.parent()
    {
        // A bracket is an ordinary character in a file name on Windows.
        let pattern = name.to_lowercase().replace('[', r"\[");
        let matches =
            |name: &String| glob::matches(pattern.as_bytes(), name.to_lowercase().as_bytes());
        let names = vfs.list(dir).unwrap_or_default();
        found.extend(names.into_iter().filter(matches).map(|name| dir.join(name)));
    }
    if found.is_empty() { vec![path.to_owned()] } else { found }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vfs::os::OsVfs;

    #[test]
    fn wildcards_select_files_and_a_pattern_without_a_match_stays() -> crate::Result<()> {
        let dir = tempfile::tempdir().expect("a directory");
        for name in ["1.sst", "2.SST", "3.wal", "[1].sst"] {
            OsVfs.create(&dir.path().join(name))?;
        }
        for (pattern, expected) in [
            ("*.sst", &["1.sst", "2.SST", "[1].sst"][..]),
            ("?.wal", &["3.wal"]),
            ("[1]*", &["[1].sst"]),
            ("*.log", &["*.log"]),
            ("absent", &["absent"]),
        ] {
            let expected: Vec<_> = expected.iter().map(|name| dir.path().join(name)).collect();
            assert_eq!(expand(&OsVfs, &dir.path().join(pattern)), expected);
        }
        Ok(())
    }
}
