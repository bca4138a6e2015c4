//! Shows that the user's check can fail. A pass means nothing without that.
//!
//! The check first gets the starting contents together with all printed lines, as if every write were
//! lost. Unless it has rejected anything by then, it gets the program's files in a damaged form, and in
//! the kill test finally garbled lines.

use std::collections::BTreeSet;
use std::fs::{self, File, Metadata};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use super::Trial;
use crate::crash::tester::commands::UserCommand;
use crate::crash::tester::snapshot::Snapshot;
use crate::crash::tester::tree;
use crate::lab::error::{TestError, TestResult};

/// The most entries that are removed one at a time.
const REMOVALS_MAX: usize = 20;
/// The most bytes of garbage in a file. Zeros fill the rest.
const GARBAGE_SIZE_MAX: u64 = 1 << 20;

/// The run whose result the directory holds.
pub(crate) struct FinishedRun<'a> {
    /// The contents of `BEACH_PRINTED`.
    pub(crate) lines: &'a [u8],
    /// The output after the last newline.
    pub(crate) unfinished_line: &'a [u8],
    /// The value of `BEACH_STATUS`.
    pub(crate) exit_code: Option<i32>,
    /// Why a confirmation may have gone untested. That matters only if the check looks at the lines.
    pub(crate) doubt: Option<&'a str>,
    /// Whether the test restarts the program, whose lines can then show that its data was harmed.
    pub(crate) has_restarts: bool,
}

#[derive(Clone, Copy)]
enum Corruption {
    Emptied,
    Garbled,
    Halved,
    OtherPermissions,
    Removed,
}

impl Trial<'_> {
    /// Fails with [`TestError::NoVerdict`] unless the check has rejected something, and has seen every
    /// confirmation in time. Returns whether it ignores the printed lines. This changes the directory.
    pub(crate) fn prove_check(
        &mut self,
        check: &UserCommand,
        run: &FinishedRun<'_>,
    ) -> TestResult<bool> {
        let result = Snapshot::of(self.workspace.path())?;
        let mut all_lines = run.lines.to_vec();
        if !run.unfinished_line.is_empty() {
            all_lines.extend([run.unfinished_line, b"\n"].concat());
        }

        self.restore_start()?;
        let notices_loss = self.runner.check(check, &all_lines, run.exit_code)?.is_some();
        if notices_loss && let Some(doubt) = run.doubt {
            return Err(TestError::NoVerdict(doubt.to_owned()));
        }
        if !check.has_rejected() {
            self.offer_corrupt_files(check, run, &result)?;
        }
        if !check.has_rejected() && run.has_restarts && !run.lines.is_empty() {
            self.workspace.restore(&result.path())?;
            let lines = run.lines.split_inclusive(|byte| *byte == b'\n');
            let garbled = lines.map(|line| [line.trim_ascii_end(), b"0?\n"].concat());
            self.offer(check, &garbled.collect::<Vec<_>>().concat(), run.exit_code)?;
        }
        if !check.has_rejected() {
            let why = "the check accepts everything: a loss of all writes, and also files that are \
                emptied, garbled or removed; let --check exit with an error if the data is wrong";
            return Err(TestError::NoVerdict(why.to_owned()));
        }
        Ok(!notices_loss && !all_lines.is_empty())
    }

    /// Damages the entries that the program has changed in one way after another, until the check rejects them.
    fn offer_corrupt_files(
        &mut self,
        check: &UserCommand,
        run: &FinishedRun<'_>,
        result: &Snapshot,
    ) -> TestResult {
        let start = self.starting.path();
        let mut contents = result.path();
        let mut changed = differing_entries(&contents, &start)?;
        if changed.is_empty() {
            // The program may only have removed files.
            changed = differing_entries(&start, &contents)?;
            contents = start;
        }

        // A directory has changed together with its entries.
        let parents = changed.iter().filter_map(|entry| entry.parent());
        let parents: BTreeSet<&Path> = parents.filter(|it| !it.as_os_str().is_empty()).collect();
        let parents: Vec<PathBuf> = parents.into_iter().map(Path::to_owned).collect();

        let whole = [
            Corruption::Emptied,
            Corruption::Garbled,
            Corruption::Halved,
            Corruption::OtherPermissions,
            Corruption::Removed,
        ]
        .map(|it| (it, &changed[..]));
        let single = changed.chunks(1).take(REMOVALS_MAX).map(|entry| (Corruption::Removed, entry));
        for (corruption, entries) in
            whole.into_iter().chain(single).chain([(Corruption::Removed, &parents[..])])
        {
            self.workspace.restore(&contents)?;
            for (number, entry) in entries.iter().enumerate() {
                corruption.apply(&self.workspace.path().join(entry), number)?;
            }
            self.offer(check, run.lines, run.exit_code)?;
            if check.has_rejected() {
                break;
            }
        }
        Ok(())
    }

    fn offer(&self, check: &UserCommand, lines: &[u8], exit_code: Option<i32>) -> TestResult {
        match self.runner.check(check, lines, exit_code) {
            // The check may run a garbled script, whose lines are no commands.
            Ok(_) | Err(TestError::Usage(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

impl Corruption {
    /// Each `number` gives other garbage, so that two equal files differ afterwards.
    fn apply(self, path: &Path, number: usize) -> TestResult {
        // The entry may have been removed together with its directory.
        let Some(found) = tree::find(path)? else { return Ok(()) };
        if !found.is_file() && !matches!(self, Corruption::Removed) {
            return Ok(());
        }

        tree::grant_access(path.parent().unwrap_or(path))?;
        match self {
            Corruption::Emptied => replace(path, &found, "", 0),
            Corruption::Garbled => {
                // The garbage is longer than the file, repeats its lines, and ends within a line.
                let line = format!("garbled {number}\n");
                let line_count = found.len().min(GARBAGE_SIZE_MAX) as usize / line.len() + 2;
                let garbage = line.repeat(line_count) + "?";
                replace(path, &found, &garbage, found.len().max(garbage.len() as u64))
            }
            Corruption::Halved if found.permissions().readonly() => Ok(()),
            Corruption::Halved => {
                let opened = File::options().write(true).open(path);
                let cut = opened.and_then(|file| file.set_len(found.len() / 2));
                cut.map_err(TestError::file("write", path))
            }
            Corruption::OtherPermissions => tree::invert_permissions(path, &found),
            Corruption::Removed => tree::remove(path),
        }
    }
}

/// Replaces a file with one of the same permissions, which has this text and then zeros up to `size`.
fn replace(path: &Path, old: &Metadata, text: &str, size: u64) -> TestResult {
    tree::remove(path)?;
    let file = tree::create_file(path, text.as_bytes())?;
    let finished = file.set_len(size).and_then(|()| file.set_permissions(old.permissions()));
    finished.map_err(TestError::file("write", path))
}

/// Whether two copies have the same entries, with the same bytes, permissions and modification times.
pub(in crate::crash::tester) fn have_same_contents(
    one: &Snapshot,
    other: &Snapshot,
) -> TestResult<bool> {
    Ok(differing_entries(&one.path(), &other.path())?.is_empty()
        && differing_entries(&other.path(), &one.path())?.is_empty())
}

/// Returns the relative paths of the entries in `dir` that `other` lacks, or has in another form.
fn differing_entries(dir: &Path, other: &Path) -> TestResult<Vec<PathBuf>> {
    let mut entries = Vec::new();
    tree::walk(dir, &mut |path, metadata| {
        let Ok(relative) = path.strip_prefix(dir) else { return };
        if path != dir && !is_same(path, metadata, &other.join(relative)).unwrap_or(false) {
            entries.push(relative.to_owned());
        }
    })?;
    Ok(entries)
}

fn is_same(path: &Path, metadata: &Metadata, other_path: &Path) -> io::Result<bool> {
    let other = fs::symlink_metadata(other_path)?;
    if metadata.file_type() != other.file_type() || metadata.permissions() != other.permissions() {
        return Ok(false);
    }
    if metadata.is_symlink() {
        return Ok(fs::read_link(path)? == fs::read_link(other_path)?);
    }
    if !metadata.is_file() {
        return Ok(true);
    }
    if metadata.len() != other.len() || metadata.modified()? != other.modified()? {
        return Ok(false);
    }

    // The clock of a file system is coarse, and a store to mapped memory may not move it at all.
    let mut readers = [BufReader::new(File::open(path)?), BufReader::new(File::open(other_path)?)];
    loop {
        let [first, second] = &mut readers;
        let size = first.fill_buf()?.len();
        if size == 0 || first.buffer() != second.fill_buf()? {
            return Ok(size == 0);
        }
        first.consume(size);
        second.consume(size);
    }
}
