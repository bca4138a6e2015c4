//! `tour`: demonstrates and explains the store's features on real data.
//!
//! Nothing is staged: the store, the killed process, the flipped bits and the errors are real. Every
//! tour prints the same text, except for ids, times and the directory.
#![allow(
    clippy::disallowed_methods,
    reason = "the tour copies the closed store in order to corrupt the copy"
)]

mod writer;

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::admin;
use crate::cli::scratch::{self, ScratchDir};
use crate::cli::store;
use crate::cli::{CliResult, CommandError, Encoding, Output, ShutdownGuard, Status, fields, size};
use crate::runtime::processes::own_executable;
use crate::runtime::streams::{is_ready, unbuffered_stdin};
use crate::shell_command::ShellCommand;
use crate::{Db, Durability, Error, WriteBatch};

/// The Unicode character database, keyed by code point. It is embedded in the program, so the tour
/// needs no other files.
const DATA: &str = include_str!("../../../fixtures/data/UnicodeData.txt");

/// The number of writes acknowledged before the writing process is killed.
const ACKED: u64 = 100;

/// Builds a store, uses it, breaks it, and explains what happens.
pub(super) fn tour(dir: Option<&Path>, pauses: bool, out: &mut Output) -> CliResult {
    if pauses && store::STDIN_IS_SCRIPT.get() {
        let what = "standard input is the script itself, so --pause cannot wait for Enter";
        return Err(CommandError::Usage(what.to_owned()));
    }
    let keyboard = pauses.then(unbuffered_stdin);
    let keyboard = keyboard.transpose().map_err(CommandError::trying("read standard input"))?;
    let place = TourDir::choose(dir)?;
    let mut guide = Guide { out, shutdown: ShutdownGuard::begin(), step: 0, keyboard };
    let status = guide.all(&place)?;
    out.end(status, fields!(verdict: if status == Status::Done { "kept" } else { "lost" }))
}

/// Runs and explains the steps of the tour.
struct Guide<'a> {
    out: &'a mut Output,
    shutdown: ShutdownGuard,
    step: u64,
    /// Unbuffered standard input. `None` without `--pause`, or after the input has ended.
    keyboard: Option<fs::File>,
}

impl Guide<'_> {
    fn all(&mut self, place: &TourDir) -> CliResult {
        let during = CommandError::during::<CommandError>;
        // The data fits into one memtable, so SSTables are written only when a step flushes, and
        // every tour produces the same SSTables.
        let db = Db::open(&place.store).map_err(CommandError::during("the tour's new store"))?;
        self.load(&db).map_err(during("step load"))?;
        self.read(&db).map_err(during("step read"))?;
        self.overwrite(&db).map_err(during("step overwrite"))?;
        self.flush(&db).map_err(during("step flush"))?;
        self.compact(&db).map_err(during("step compact"))?;
        db.close().map_err(CommandError::during("closing the tour's store"))?;
        let crash_status = self.crash(&place.store).map_err(during("step crash"))?;
        let detected = self.damage(place).map_err(during("step damage"))?;
        self.look_inside(place).map_err(during("step look inside"))?;
        Ok(crash_status.combine(detected))
    }

    /// With `--pause`, waits for Enter. Once the input has ended, the tour continues without
    /// pauses.
    fn pause(&mut self) -> CliResult<()> {
        if self.keyboard.is_some() {
            self.out.flush_stdout()?;
            self.out.hint("   [press Enter to continue]");
        }
        let mut byte = [0];
        while byte != *b"\n"
            && let Some(keyboard) = &mut self.keyboard
        {
            // A read that blocks would not notice Ctrl-C.
            self.shutdown.check()?;
            if !is_ready(keyboard) {
                self.out.pause(Duration::from_millis(20))?;
            } else if keyboard.read_exact(&mut byte).is_err() {
                self.keyboard = None;
            }
        }
        Ok(())
    }

    fn title(&mut self, text: &str) -> CliResult<()> {
        self.shutdown.check()?;
        if self.step > 0 {
            self.pause()?;
        }
        self.step += 1;
        let gap = if self.step == 1 { "" } else { "\n" };
        self.out.lines(format_args!("{gap}{}. {text}", self.step))?;
        self.out.report(fields!("step", step: self.step, text))?;
        self.out.flush_stdout()
    }

    fn print_note(&mut self, text: &str) -> CliResult<()> {
        self.out.report(fields!("note", step: self.step, text))?;
        let text = self.out.ascii_fallback(text);
        self.out.sentence("   ", &text)
    }

    fn load(&mut self, db: &Db) -> CliResult<()> {
        self.title("Load the Unicode character database, keyed by code point")?;
        let pairs: Vec<(&str, &str)> = pairs().collect();
        for chunk in pairs.chunks(1000) {
            let mut batch = WriteBatch::new();
            for (key, value) in chunk {
                batch.put(key, value);
            }
            db.write(batch, Durability::Buffered)?;
            self.shutdown.check()?;
        }
        db.sync()?;

        let count = pairs.len();
        let bytes = size(DATA.len() as u64);
        self.print_note(&format!("{count} pairs, {bytes}, in atomic batches of 1000."))?;
        self.print_note(
            "They went into the WAL and the memtable; one fsync at the end made them durable.",
        )
    }

    fn read(&mut self, db: &Db) -> CliResult<()> {
        self.title("Read")?;
        self.show_get(db, "1F3D6")?;
        self.show_get(db, "nothing")?;
        let grins = db.range("1F600"..="1F602");
        for pair in grins {
            let (key, value) = pair?;
            let escaped = |bytes: &[u8]| Encoding::Escape.encode(bytes);
            self.print_note(&format!(
                "scan 1F600 to 1F602: {} → {}",
                escaped(&key),
                escaped(&value)
            ))?;
        }
        Ok(())
    }

    fn show_get(&mut self, db: &Db, key: &str) -> CliResult<()> {
        let value = db.get(key)?;
        let value_text = value.map_or("none".to_owned(), |value| Encoding::Escape.encode(&value));
        self.print_note(&format!("get {key} → {value_text}"))
    }

    fn overwrite(&mut self, db: &Db) -> CliResult<()> {
        self.title("Overwrite and delete; a snapshot keeps what it saw")?;
        let snapshot = db.snapshot();
        db.put("1F3D6", "my favourite")?;
        self.print_note("put 1F3D6 'my favourite', del 1F3D7: both are durable when they return")?;
        db.delete("1F3D7")?;
        self.show_get(db, "1F3D6")?;
        self.show_get(db, "1F3D7")?;
        let before = snapshot.get("1F3D7")?;
        let value_text = before.map_or("none".to_owned(), |value| Encoding::Escape.encode(&value));
        self.print_note(&format!("snapshot get 1F3D7 → {value_text}"))
    }

    fn flush(&mut self, db: &Db) -> CliResult<()> {
        self.title("Flush: the memtable becomes an SSTable, and its WAL is no longer needed")?;
        db.flush()?;
        admin::print_lsm(db, self.out)
    }

    /// Kills a writing process with SIGKILL, and checks that its acknowledged writes survived.
    fn crash(&mut self, dir: &Path) -> CliResult {
        self.title("Crash: another process is killed with SIGKILL while it writes")?;
        let acked = writer::write_and_kill(dir, ACKED, &self.shutdown)?;
        self.print_note(&format!("it had acknowledged {acked} writes as durable"))?;

        let db = Db::open(dir)?;
        let unclean = !db.recovery().clean;
        let kept_all_writes = writer::has_first(&db, acked)?;
        db.close()?;

        if unclean {
            self.print_note("the next open finds a WAL that was not closed, and replays it")?;
        }
        if !kept_all_writes {
            self.print_note("ACKNOWLEDGED WRITES ARE MISSING")?;
            return Ok(Status::Damage);
        }
        self.print_note("every acknowledged write is there, in order and without gaps")?;
        Ok(Status::Done)
    }
}

/// The pairs of the data set.
fn pairs() -> impl Iterator<Item = (&'static str, &'static str)> {
    DATA.lines().filter_map(|line| line.split_once(';'))
}

/// The code point of a Latin letter, which the compaction step overwrites twice and then reads.
const LETTER: &str = "0041";
/// The code point of a Braille pattern, which the compaction step deletes and then reads.
const SIGN: &str = "2800";

impl Guide<'_> {
    /// Shows the LSM tree and the same reads before and after a compaction, and reports what the
    /// compaction dropped.
    fn compact(&mut self, db: &Db) -> CliResult<()> {
        self.title("Compaction: merging drops what no reader can see any more")?;
        db.compact::<&[u8], _>(..)?;
        self.print_note(
            "compact: the SSTable moves to the last level, without overwritten values",
        )?;

        let letters = self.write(db, "LATIN ", |name| Some(name.to_owned()))?;
        db.flush()?;
        self.print_note(&format!(
            "put {letters} Latin letters again, with just their names; flush"
        ))?;
        self.write(db, "LATIN ", |name| Some(name.to_lowercase()))?;
        let signs = self.write(db, "BRAILLE ", |_| None)?;
        db.flush()?;
        self.print_note(&format!("put them in lower case, del {signs} Braille patterns; flush"))?;

        self.show_get(db, LETTER)?;
        self.show_get(db, SIGN)?;
        self.show_tree(
            db,
            "newer SSTables lie above older ones, so a get may have to read three of them:",
        )?;
        self.pause()?;

        let before = bytes(db);
        let began = db.stats();
        db.compact::<&[u8], _>(..)?;
        let stats = db.stats();
        self.show_tree(db, "compact again: everything is in one sorted run:")?;
        self.print_note(&format!(
            "{} older versions and {} tombstones are gone: {} became {}",
            stats.dropped_shadowed - began.dropped_shadowed,
            stats.dropped_tombstones - began.dropped_tombstones,
            size(before),
            size(bytes(db)),
        ))?;
        self.show_get(db, LETTER)?;
        self.show_get(db, SIGN)
    }

    /// Writes every character whose name starts with the prefix. Puts `value(name)` under the
    /// character's key, or deletes the key if `value` returns `None`. Returns the number of
    /// operations.
    fn write(
        &mut self,
        db: &Db,
        prefix: &str,
        value: impl Fn(&str) -> Option<String>,
    ) -> CliResult<usize> {
        let mut batch = WriteBatch::new();
        let names = pairs().map(|(key, value)| (key, value.split(';').next().unwrap_or_default()));
        for (key, name) in names.filter(|(_, name)| name.starts_with(prefix)) {
            match value(name) {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            };
        }
        let count = batch.len();
        db.write(batch, Durability::Sync)?;
        self.shutdown.check()?;
        Ok(count)
    }

    fn show_tree(&mut self, db: &Db, what: &str) -> CliResult<()> {
        self.print_note(what)?;
        admin::print_levels(db, self.out)
    }
}

/// Returns the total size of all SSTables.
fn bytes(db: &Db) -> u64 {
    db.stats().levels.iter().map(|level| level.bytes).sum()
}

impl Guide<'_> {
    /// Shows that a flipped bit in the WAL keeps a store from opening, and that a flipped bit in an
    /// SSTable fails the reads of that block.
    fn damage(&mut self, place: &TourDir) -> CliResult {
        self.title("Corruption: flip one bit in a copy, first in the WAL, then in an SSTable")?;
        let copy = place.copy("log-damaged")?;
        flip_in_log(&copy, &writer::crash_key(0))?;
        let log = self.expect_corruption(&copy, Db::open(&copy).map(drop))?;

        let copy = place.copy("table-damaged")?;
        let tables = files(&copy, "sst")?;
        let table = tables
            .first()
            .ok_or_else(|| CommandError::Damaged(format!("{} has no SSTable", copy.display())))?;
        flip(table, |bytes| Some(bytes.len() / 2))?;
        let mut matching = 0;
        let scanned = compare(&Db::open(&place.store)?, &Db::open(&copy)?, &mut matching);
        let table = self.expect_corruption(&copy, scanned)?;
        self.print_note(&format!(
            "a scan first returned {matching} pairs, each as it was written"
        ))?;
        Ok(log.combine(table))
    }

    /// Prints the expected corruption error. Any other result fails the tour.
    fn expect_corruption(&mut self, copy: &Path, result: Result<(), Error>) -> CliResult {
        match result {
            Err(error @ Error::Corruption(_)) => {
                // Remove the directory from the message, because it is temporary and differs from
                // tour to tour.
                let text = error.to_string();
                self.print_note(&text.replace(&format!("{}/", copy.display()), ""))?;
                Ok(Status::Done)
            }
            Err(other) => Err(other.into()),
            Ok(()) => {
                self.print_note("A FLIPPED BIT WENT UNNOTICED")?;
                Ok(Status::Damage)
            }
        }
    }
}

/// Scans both stores and counts the matching pairs. Stops when a scan ends or fails, or when a pair
/// differs, which must not happen.
fn compare(original: &Db, copy: &Db, matching: &mut u64) -> Result<(), Error> {
    for (expected, found) in original.iter().zip(copy.iter()) {
        let (expected_key, expected_value) = expected?;
        let (found_key, found_value) = found?;
        if expected_key != found_key || *expected_value != *found_value {
            return Ok(());
        }
        *matching += 1;
    }
    Ok(())
}

/// The files in a directory with this extension, sorted by name.
fn files(dir: &Path, extension: &str) -> CliResult<Vec<PathBuf>> {
    let entries = fs::read_dir(dir).map_err(CommandError::file("read", dir))?;
    let paths = entries.flatten().map(|entry| entry.path());
    let mut found: Vec<_> =
        paths.filter(|path| path.extension().is_some_and(|it| it == extension)).collect();
    found.sort();
    Ok(found)
}

/// Flips a bit in the first occurrence of the key in a WAL file.
fn flip_in_log(dir: &Path, key: &str) -> CliResult<()> {
    for path in files(dir, "wal")? {
        if flip(&path, |bytes| bytes.windows(key.len()).position(|it| it == key.as_bytes()))? {
            return Ok(());
        }
    }
    Err(CommandError::Damaged(format!("no WAL in {} contains the key {key}", dir.display())))
}

/// Flips a bit in the byte of a file that `place` selects. Returns false if it selects no byte.
fn flip(path: &Path, place: impl FnOnce(&[u8]) -> Option<usize>) -> CliResult<bool> {
    let mut bytes = fs::read(path).map_err(CommandError::file("read", path))?;
    let Some(at) = place(&bytes) else { return Ok(false) };
    bytes[at] ^= 1;
    fs::write(path, bytes).map(|()| true).map_err(CommandError::file("write", path))
}

/// A dump program, and how the tour presents its terminal view.
struct DumpTool {
    program: &'static str,
    /// The command of `beach` that runs the program.
    command: &'static str,
    introduction: &'static str,
    /// The number of lines shown from the start of the view.
    head_lines: usize,
    /// The number of lines shown from the end of the view.
    tail_lines: usize,
}

/// The dump programs, in the order in which recovery reads their files.
const TOOLS: [DumpTool; 3] = [
    DumpTool {
        program: "beach-manifest",
        command: "manifest",
        introduction: "The manifest lists each file that was added, grown or removed, then the tree:",
        head_lines: 20,
        tail_lines: 12,
    },
    DumpTool {
        program: "beach-walDump",
        command: "wal",
        introduction: "The WAL has a row for each write that is not in an SSTable yet:",
        head_lines: 7,
        tail_lines: 4,
    },
    DumpTool {
        program: "beach-sstDump",
        command: "sst",
        introduction: "Each SSTable has a row; give one file to see its summary and entries:",
        head_lines: 7,
        tail_lines: 4,
    },
];

/// The columns that the tour leaves free to the left of a dump.
const DUMP_INDENT: usize = 5;

/// The name of a temporary store, which is also the placeholder in the commands that are shown.
const TEMPORARY_NAME: &str = "DIR";

impl Guide<'_> {
    fn look_inside(&mut self, place: &TourDir) -> CliResult<()> {
        self.title("Look inside: every file can be dumped on its own, without a lock")?;
        for tool in &TOOLS {
            self.show_dump(tool, place)?;
        }

        if !place.keep {
            self.print_note("beach tour --dir DIR builds the same store and keeps it; then try:")?;
        }
        let beach = ShellCommand::beach(Path::new(&display_dir(place)));
        self.print_note(&format!("{beach} scan --prefix 1F3"))?;
        self.print_note(&format!("{beach} lsm"))?;
        self.out.line("")?;
        self.print_note("To take this tour one step at a time, run: beach tour --pause")?;
        if cfg!(all(feature = "server", unix)) {
            self.print_note("To watch a store at work in your browser, run: beach play")?;
        }
        Ok(())
    }

    fn show_dump(&mut self, tool: &DumpTool, place: &TourDir) -> CliResult<()> {
        let command = format!("{} {}", tool.program, display_dir(place));
        let width = self.out.width().unwrap_or(80).saturating_sub(DUMP_INDENT);
        let text = dump(tool, place, width);
        self.shutdown.check()?;
        let Some(text) = text else { return self.print_note(&command) };
        if self.out.is_json() {
            return self.out.report(fields!("output", step: self.step, command, text));
        }

        self.print_note(tool.introduction)?;
        self.print_note(&format!("$ {command}"))?;
        let head = tool.head_lines;
        let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
        let omitted = lines.len().saturating_sub(head + tool.tail_lines);
        if omitted > 1 {
            lines.drain(head + 1..head + omitted);
            lines[head] = format!("… {omitted} more lines …");
        }
        for line in lines {
            self.print_note(format!("  {line}").trim_end())?;
        }
        self.out.line("")
    }
}

/// The store's directory, or a placeholder for a temporary one.
fn display_dir(place: &TourDir) -> String {
    if place.keep { place.store.display().to_string() } else { TEMPORARY_NAME.to_owned() }
}

/// Returns the tool's terminal view of the store, or `None` if the tool fails.
fn dump(tool: &DumpTool, place: &TourDir, width: usize) -> Option<String> {
    let mut command = Command::new(own_executable().ok()?);
    command.args([tool.command, "--pretty", "--color=never", "--"]);
    if place.keep {
        command.arg(&place.store);
    } else {
        // A relative path keeps the temporary directory out of the view.
        command.arg(TEMPORARY_NAME).current_dir(place.scratch.path());
    }
    let output = command.env("COLUMNS", width.to_string()).output().ok()?;
    if !output.status.success() {
        return None;
    }
    let text = String::from_utf8(output.stdout).ok()?;
    Some(text.trim_end().to_owned())
}

/// The store and a temporary directory for copies; the store is temporary too unless `--dir` was given.
struct TourDir {
    store: PathBuf,
    /// Whether the store stays when the tour ends.
    keep: bool,
    scratch: ScratchDir,
}

impl TourDir {
    fn choose(named: Option<&Path>) -> CliResult<TourDir> {
        if let Some(dir) = named.filter(|dir| scratch::is_non_empty(dir)) {
            let text =
                format!("{} is not empty; the tour needs a new or empty directory", dir.display());
            return Err(CommandError::Usage(text));
        }
        let scratch = ScratchDir::create("tour")?;
        let store = named.map_or_else(|| scratch.path().join(TEMPORARY_NAME), Path::to_owned);
        Ok(TourDir { store, keep: named.is_some(), scratch })
    }

    /// Copies the store, to damage the copy.
    fn copy(&self, name: &str) -> CliResult<PathBuf> {
        let copy = self.scratch.path().join(name);
        let failed = || CommandError::file("create", &copy);
        std::fs::create_dir(&copy).map_err(failed())?;
        for entry in std::fs::read_dir(&self.store).map_err(failed())? {
            let entry = entry.map_err(failed())?;
            std::fs::copy(entry.path(), copy.join(entry.file_name())).map_err(failed())?;
        }
        Ok(copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The data has the code points that the tour names, and every line has the expected form.
    #[test]
    fn the_data_is_what_the_tour_says() {
        assert_eq!(pairs().count(), DATA.lines().count());
        assert!(pairs().all(|(key, _)| u32::from_str_radix(key, 16).is_ok()));
        let name = |code_point| pairs().find(|(key, _)| *key == code_point).map(|(_, value)| value);
        assert!(name("1F3D6").unwrap().starts_with("BEACH WITH UMBRELLA;"));
        assert!(name("1F3D7").is_some());
    }

    /// The compaction step changes the two characters that it reads.
    #[test]
    fn the_letter_and_the_sign_are_among_those_that_change() {
        let line = |code_point| pairs().find(|(key, _)| *key == code_point).map(|(_, value)| value);
        assert!(line(LETTER).unwrap().starts_with("LATIN "));
        assert!(line(SIGN).unwrap().starts_with("BRAILLE "));
    }
}
