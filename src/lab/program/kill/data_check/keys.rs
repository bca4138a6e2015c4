//! Compares the keys of a database with the operations that the program printed.

use super::HOW_TO_PRINT;
use crate::backup::{self, CheckOptions};
use crate::lab::error::{TestError, TestResult};
use crate::lab::model::tool_checks::damage_in;
use crate::lab::program::commands::CommandRunner;
use crate::lab::program::contents::{self, ContentSource, Reading};
use crate::lab::program::kill::execution::ProgramExecution;
use crate::lab::program::kill::facts::{DataFinding, KeyChanges, WrongKeys};
use crate::lab::program::transcript::{StoreContents, Transcript, ValueHistory};
use crate::vfs::os::OsVfs;

pub(crate) struct KeyCheck<'m> {
    pub(super) source: &'m ContentSource,
    /// The values of `contents` and `first_error` for the starting contents.
    starting: (StoreContents, Option<String>),
    /// The contents at the last reading.
    pub(super) contents: StoreContents,
    history: ValueHistory,
    /// Why `--dump` failed before the first cycle. It is `None` once the dump has worked.
    first_error: Option<String>,
    has_seen_key: bool,
    /// Whether any execution has shown that the program flushes its output.
    has_flushed: bool,
    has_compared: bool,
    pub(super) changes: KeyChanges,
}

impl<'m> KeyCheck<'m> {
    pub(super) fn new(source: &'m ContentSource) -> KeyCheck<'m> {
        KeyCheck {
            source,
            starting: Default::default(),
            contents: StoreContents::default(),
            history: ValueHistory::default(),
            first_error: None,
            has_seen_key: false,
            has_flushed: false,
            has_compared: false,
            changes: KeyChanges::default(),
        }
    }

    /// Reads the starting contents. A failing dump counts as an empty database, because the program
    /// may not have created the database yet.
    pub(super) fn examine_start(&mut self, runner: &CommandRunner) -> TestResult {
        let (contents, first_error) = match self.source {
            ContentSource::Store(dir) => {
                let contents = contents::read_store(dir)?;
                if contents.is_some() {
                    backup::verify(dir, &CheckOptions::default())?;
                }
                (contents.unwrap_or_default(), None)
            }
            ContentSource::Command(..) => match self.source.read(runner)? {
                Reading::Contents(contents) => (contents, None),
                Reading::NoStore => (StoreContents::default(), None),
                Reading::Unreadable(why) | Reading::ServerDown(why) => {
                    (StoreContents::default(), Some(why))
                }
            },
        };

        self.history.add_contents(&contents);
        self.has_seen_key = !contents.pairs.is_empty();
        self.starting = (contents, first_error);
        self.reset();
        Ok(())
    }

    /// Forgets the executions so far, because the starting contents were restored.
    pub(super) fn reset(&mut self) {
        (self.contents, self.first_error) = self.starting.clone();
    }

    /// Whether the database now has other keys than the starting contents had.
    pub(super) fn differs_from_start(&self, runner: &CommandRunner) -> TestResult<bool> {
        let Reading::Contents(found) = self.source.read(runner)? else { return Ok(false) };
        let (starting, _) = &self.starting;
        Ok(!Transcript::default().check(starting, &found).wrong.is_empty())
    }

    pub(super) fn has_dump_passed(&self) -> bool {
        matches!(self.source, ContentSource::Command(dump, _) if dump.has_passed())
    }

    /// See [`super::DataCheck::check`]. It takes the transcripts of the executions.
    pub(super) fn check(
        &mut self,
        runner: &CommandRunner,
        executions: &mut [ProgramExecution],
        was_killed: bool,
        follows_kill: bool,
    ) -> TestResult<DataFinding> {
        let mut transcript = Transcript::default();
        for execution in executions.iter_mut() {
            if let Some(later) = &mut execution.trace.output.transcript {
                transcript.append(std::mem::take(later));
            }
        }
        self.has_flushed |= transcript.has_announced;

        self.contents.replay = None;
        let reading = self.read(runner, follows_kill)?;
        let is_missing = matches!(reading, Reading::NoStore);
        let (found, first_error) = match reading {
            Reading::Contents(found) => (found, self.first_error.take()),
            Reading::NoStore => (contents::empty_contents(), None),
            _ if reading.may_precede_creation(self.first_error.is_some(), transcript.oks) => {
                (contents::empty_contents(), None)
            }
            Reading::Unreadable(why) if self.source.is_dump() => {
                return Ok(DataFinding::Rejected(why));
            }
            Reading::Unreadable(why) => return Ok(DataFinding::Unreadable(why)),
            Reading::ServerDown(why) => return Ok(DataFinding::ServerDown(why)),
        };

        self.has_seen_key |= !found.pairs.is_empty();
        let mut result = transcript.check(&self.contents, &found);
        self.contents = found;
        if result.wrong.is_empty() {
            self.history.add_transcript(&transcript);
            self.changes.has_any |= result.changed > 0;
            if !self.has_compared {
                self.has_compared = true;
                self.changes.is_first_repeating = result.unchanged > result.changed;
            }
            if was_killed {
                self.changes.changed += result.changed;
                self.changes.unchanged += result.unchanged;
            }
            let has_dump_worked = self.first_error.is_none();
            return Ok(if has_dump_worked {
                DataFinding::Acceptable
            } else {
                DataFinding::NotCreatedYet
            });
        }

        let may_buffer = !self.has_flushed && transcript.seems_buffered();
        if !may_buffer {
            for key in &mut result.wrong {
                self.history.reclassify(key);
            }
        }

        // Collect the mistakes in the use of the test that could explain the wrong keys.
        let mut notes = Vec::new();
        if let Some(key) = result.wrong.iter().find(|key| key.kind == "unprinted") {
            if let Some(why) = first_error {
                notes.push(format!("the database was assumed to be empty at first, because {why}"));
            }
            if may_buffer {
                notes.insert(0, format!("{key}; {HOW_TO_PRINT}"));
                return Ok(DataFinding::WrongKeys(WrongKeys {
                    keys: Vec::new(),
                    seems_buffered: true,
                    notes,
                }));
            }
            notes.push(format!("lines may be missing from the output: {HOW_TO_PRINT}"));
        }
        let may_have_threads = !runner.supervisor.is_tracing
            || executions.iter().any(|it| it.trace.printing_threads.len() > 1);
        if may_have_threads && transcript.may_mix_writers() {
            let note = r#"if threads write concurrently, each needs a "writer":"NAME" and its own `ok NAME`"#;
            notes.push(note.to_owned());
        }
        if let Some(note) = self.source_note(is_missing) {
            notes.push(note);
        }
        Ok(DataFinding::WrongKeys(WrongKeys { keys: result.wrong, seems_buffered: false, notes }))
    }

    /// Reads the database, and checks the files of a store. A dump that has worked before gets a second attempt.
    fn read(&self, runner: &CommandRunner, follows_kill: bool) -> TestResult<Reading> {
        let is_dump = self.source.is_dump();
        let attempt = || match self.source.read(runner) {
            // The dump has printed keys in the right format before, so the kill garbled its output.
            Err(TestError::Usage(why)) if is_dump && follows_kill && self.has_seen_key => {
                Ok(Reading::Unreadable(why))
            }
            reading => reading,
        };
        match (attempt()?, self.source) {
            (Reading::Unreadable(_), _) if is_dump && self.first_error.is_none() => attempt(),
            (reading @ Reading::Contents(_), ContentSource::Store(dir)) => {
                Ok(damage_in(&OsVfs, dir)?.map_or(reading, Reading::Unreadable))
            }
            (reading, _) => Ok(reading),
        }
    }

    pub(super) fn can_read(&self, runner: &CommandRunner) -> TestResult<bool> {
        Ok(matches!(self.read(runner, /* follows_kill */ true)?, Reading::Contents(_)))
    }

    /// Returns a note if the test may be reading the wrong database.
    fn source_note(&self, is_missing: bool) -> Option<String> {
        match self.source {
            ContentSource::Store(dir) if is_missing => Some(format!(
                "there is no store in {} (if the program writes elsewhere, see --db and --dump)",
                dir.display()
            )),
            ContentSource::Command(..) if !self.has_seen_key => Some(
                "the dump has never printed a key, so check that it reads the program's database"
                    .to_owned(),
            ),
            _ => None,
        }
    }
}
