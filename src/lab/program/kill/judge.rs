//! Decides whether the data that the executions have left behind is acceptable.
#![allow(clippy::disallowed_methods, reason = "writes a file for --check, outside any store")]

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::activity::Activity;
use super::execution::{Aim, ProgramExecution, ProgramOutput, StartGoal, WholeStart};
use crate::backup::{self, CheckOptions};
use crate::lab::error::{TestError, TestResult};
use crate::lab::evidence::Replay;
use crate::lab::model::tool_checks::damage_in;
use crate::lab::program::commands::{CommandRunner, UserCommand};
use crate::lab::program::contents::{self, ContentSource, Reading};
use crate::lab::program::transcript::{StoreContents, Transcript, ValueHistory, WrongKey};
use crate::runtime::scratch::ScratchDir;
use crate::text::units::plural;
use crate::vfs::os::OsVfs;

pub(crate) const HOW_TO_PRINT: &str = "the program must print each operation before issuing it, print a line `ok` once it is acknowledged, and flush each line (python3 -u, stdbuf -oL)";

/// Why a run ends before its last cycle.
pub(crate) enum ProgramFailure {
    Violation(Violation),
    /// The test is inconclusive, for the given reason.
    Undecided(String),
}

/// A judge's answer about the data.
pub(super) enum Judgement {
    Acceptable,
    /// `--check` or `--dump` failed. The judge cannot tell whether a kill is the cause.
    Rejected {
        rejection: String,
    },
    Failed(ProgramFailure),
}

/// Data that violates a guarantee.
pub(crate) struct Violation {
    pub(crate) what: String,
    /// The wrong keys. The list is empty if the data is unreadable, or if `--check` rejected it.
    pub(crate) keys: Vec<WrongKey>,
    /// Mistakes in the use of the test that could explain the violation too.
    pub(crate) notes: Vec<String>,
}

impl ProgramFailure {
    pub(super) fn damage(what: String) -> ProgramFailure {
        ProgramFailure::Violation(Violation { what, keys: Vec::new(), notes: Vec::new() })
    }

    /// Without tracing, the test cannot tell whether a silent program still changes its files.
    pub(super) fn hang(wait: Duration, is_tracing: bool, errors: &str) -> ProgramFailure {
        let seconds = wait.as_secs_f64();
        if !is_tracing {
            return ProgramFailure::Undecided(format!(
                "the program may hang: it worked before the kill, and has now printed no line for {seconds} s (see --wait){errors}"
            ));
        }
        ProgramFailure::damage(format!(
            "the program hangs: it worked before the kill, and has now changed no file for {seconds} s (see --wait){errors}"
        ))
    }

    /// A server that does not come up is a violation only if a kill explains that.
    pub(super) fn server_down(why: &str, is_after_kill: bool) -> ProgramFailure {
        let why = why.replace('\n', "\n  ");
        if is_after_kill { ProgramFailure::damage(why) } else { ProgramFailure::Undecided(why) }
    }
}

/// Compares the keys of a database with the operations that the program printed.
pub(crate) struct KeyJudge {
    source: ContentSource,
    /// The values of `contents` and `first_error` for the starting contents.
    starting: (StoreContents, Option<String>),
    /// The contents at the last reading.
    contents: StoreContents,
    history: ValueHistory,
    /// Why `--dump` failed before the first cycle. It is `None` once the dump has worked.
    pub(super) first_error: Option<String>,
    has_seen_key: bool,
    /// Whether the user's server, if there is one, has come up at least once.
    has_server_run: bool,
    /// Whether any execution has shown that the program flushes its output.
    has_flushed: bool,
    /// Whether a confirmed operation has changed a key, with or without a kill.
    pub(crate) has_changed_key: bool,
    /// The number of keys that confirmed operations changed before a kill.
    pub(crate) changed: u64,
    /// The number of keys that confirmed operations set to their existing value before a kill.
    pub(crate) unchanged: u64,
}

impl KeyJudge {
    /// Reads the starting contents. A failing dump counts as an empty database, because the program
    /// may not have created the database yet.
    pub(crate) fn begin(source: ContentSource, runner: &CommandRunner) -> TestResult<KeyJudge> {
        let (contents, first_error) = match &source {
            ContentSource::Store(dir) => {
                let contents = contents::read_store(dir)?;
                if contents.is_some() {
                    backup::verify(dir, &CheckOptions::default())?;
                }
                (contents.unwrap_or_default(), None)
            }
            ContentSource::Command(..) => match source.read(runner)? {
                Reading::Contents(contents) => (contents, None),
                Reading::NoStore => (StoreContents::default(), None),
                Reading::Unreadable(why) | Reading::ServerDown(why) => {
                    (StoreContents::default(), Some(why))
                }
            },
        };

        let mut history = ValueHistory::default();
        history.add_contents(&contents);
        Ok(KeyJudge {
            has_seen_key: !contents.pairs.is_empty(),
            has_server_run: source.is_dump() && first_error.is_none(),
            starting: (contents.clone(), first_error.clone()),
            source,
            contents,
            history,
            first_error,
            has_flushed: false,
            has_changed_key: false,
            changed: 0,
            unchanged: 0,
        })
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

    /// The number of keys at the last reading.
    pub(crate) fn key_count(&self) -> u64 {
        self.contents.pairs.len() as u64
    }

    /// Returns the figures of the WAL replay from the last open of a BeachDB store.
    pub(super) fn take_replay(&mut self) -> Option<Replay> {
        self.contents.replay.take()
    }

    /// Judges the database after the executions since the last reading, and takes their
    /// transcripts. `follows_kill` is whether a kill before these executions may explain a failure.
    pub(super) fn judge(
        &mut self,
        runner: &CommandRunner,
        executions: &mut [ProgramExecution],
        follows_kill: bool,
    ) -> TestResult<Judgement> {
        let mut transcript = Transcript::default();
        for execution in executions.iter_mut() {
            if let ProgramOutput::Operations(later) = &mut execution.output {
                transcript.append(std::mem::take(later));
            }
        }
        self.has_flushed |= transcript.has_announced;

        let was_killed = has_kill(runner, executions);
        self.contents.replay = None;
        let reading = self.read(runner, was_killed || follows_kill)?;
        self.has_server_run |= transcript.oks > 0 || !matches!(reading, Reading::ServerDown(_));
        let is_missing = matches!(reading, Reading::NoStore);
        let (found, first_error) = match reading {
            Reading::Contents(found) => (found, self.first_error.take()),
            Reading::NoStore => (contents::empty_contents(), None),
            // The database may not have been created yet.
            Reading::Unreadable(_) if self.first_error.is_some() && transcript.oks == 0 => {
                (contents::empty_contents(), None)
            }
            Reading::Unreadable(why) => return Ok(self.unreadable(why, was_killed)),
            Reading::ServerDown(why) => {
                let is_after_kill = self.has_server_run && was_killed;
                return Ok(Judgement::Failed(ProgramFailure::server_down(&why, is_after_kill)));
            }
        };

        self.has_seen_key |= !found.pairs.is_empty();
        let mut result = transcript.check(&self.contents, &found);
        self.contents = found;
        if result.wrong.is_empty() {
            self.history.add_transcript(&transcript);
            self.has_changed_key |= result.changed > 0;
            if was_killed {
                self.changed += result.changed;
                self.unchanged += result.unchanged;
            }
            let failure = Self::missing_oks(&transcript, executions);
            return Ok(failure.map_or(Judgement::Acceptable, Judgement::Failed));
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
                return Ok(Judgement::Failed(ProgramFailure::Undecided(notes.join("\n  "))));
            }
            notes.push(format!("lines may be missing from the output: {HOW_TO_PRINT}"));
        }
        let may_have_threads =
            !runner.supervisor.is_tracing || executions.iter().any(|it| it.printing_threads > 1);
        if may_have_threads && transcript.may_mix_writers() {
            let note = r#"if threads write concurrently, each needs a "writer":"NAME" and its own `ok NAME`"#;
            notes.push(note.to_owned());
        }
        if let Some(note) = self.source_note(is_missing) {
            notes.push(note);
        }

        let what = format!("{} wrong", plural(result.wrong.len() as u64, "key"));
        Ok(Judgement::Failed(ProgramFailure::Violation(Violation {
            what,
            keys: result.wrong,
            notes,
        })))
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
        match (attempt()?, &self.source) {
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

    fn unreadable(&self, why: String, was_killed: bool) -> Judgement {
        Judgement::Failed(match &self.source {
            ContentSource::Command(dump, _) if dump.has_passed() => {
                return Judgement::Rejected { rejection: why };
            }
            ContentSource::Command(..) => {
                ProgramFailure::Undecided(format!("the dump has not worked in this run: {why}"))
            }
            ContentSource::Store(_) if was_killed => ProgramFailure::damage(format!(
                "the database cannot be read after this kill: {why}"
            )),
            ContentSource::Store(_) => ProgramFailure::damage(why),
        })
    }

    /// Returns a note if the test may be reading the wrong database.
    fn source_note(&self, is_missing: bool) -> Option<String> {
        match &self.source {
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

    /// Returns a failure if the last execution was killed because it printed no `ok` in time.
    fn missing_oks(
        transcript: &Transcript,
        executions: &[ProgramExecution],
    ) -> Option<ProgramFailure> {
        let last = executions.last().filter(|last| last.has_timed_out())?;
        Some(ProgramFailure::Undecided(format!(
            "the program printed {} but no `ok` within --wait; {HOW_TO_PRINT}{}",
            plural(transcript.printed(), "operation"),
            last.errors
        )))
    }
}

/// Runs the user's `--check` command.
pub(crate) struct CommandJudge {
    command: UserCommand,
    /// The file that `BEACH_PRINTED` names. It holds the whole lines of all executions so far.
    printed: File,
    printed_path: PathBuf,
    accepts_start: bool,
    /// Whether the check has passed since the directory had its starting contents.
    pub(super) has_accepted_data: bool,
    /// The calls of the first killed start whose data the check has accepted.
    first_accepted: Option<Activity>,
    _scratch: ScratchDir,
}

impl CommandJudge {
    /// Runs the check on the starting contents. It may fail until the program has created its
    /// files.
    pub(crate) fn begin(command: UserCommand, runner: &CommandRunner) -> TestResult<CommandJudge> {
        let scratch = ScratchDir::create_readable("crash-run")?;
        let path = scratch.path().join("printed");
        let printed = File::create(&path).map_err(TestError::file("create", &path))?;
        let mut judge = CommandJudge {
            command,
            printed,
            printed_path: path,
            accepts_start: false,
            has_accepted_data: false,
            first_accepted: None,
            _scratch: scratch,
        };
        judge.accepts_start = judge.passes(runner)?;
        judge.has_accepted_data = judge.accepts_start;
        Ok(judge)
    }

    /// Forgets the executions so far, because the starting contents were restored.
    pub(super) fn reset(&mut self) -> TestResult {
        let path = &self.printed_path;
        self.printed = File::create(path).map_err(TestError::file("create", path))?;
        self.has_accepted_data = self.accepts_start;
        Ok(())
    }

    /// Whether the check accepts the present contents together with the lines so far.
    pub(super) fn passes(&self, runner: &CommandRunner) -> TestResult<bool> {
        Ok(self.run(runner)?.is_none())
    }

    /// Whether the check accepted the starting contents, but now fails without any printed line.
    pub(super) fn differs_from_start(&self, runner: &CommandRunner) -> TestResult<bool> {
        Ok(self.accepts_start && !self.passes_after(runner, &[])?)
    }

    /// Whether the check accepts the present contents together with the lines of only these executions.
    pub(super) fn passes_after(
        &self,
        runner: &CommandRunner,
        executions: &[ProgramExecution],
    ) -> TestResult<bool> {
        let path = self.printed_path.with_extension("control");
        let lines: Vec<&[u8]> = executions.iter().map(whole_lines).collect();
        std::fs::write(&path, lines.concat()).map_err(TestError::file("write", &path))?;
        let variables = [("BEACH_PRINTED", path.as_os_str())];
        Ok(runner.rejection(&self.command, &variables)?.is_none())
    }

    pub(super) fn has_ever_passed(&self) -> bool {
        self.command.has_passed()
    }

    /// Whether the check is known to run without a look at the printed lines.
    pub(super) fn ignores_lines(&self, runner: &CommandRunner) -> TestResult<bool> {
        if self.command.text.contains("BEACH_PRINTED") {
            return Ok(false);
        }
        let Some(was_read) = watch_reads(&self.printed_path) else { return Ok(false) };
        Ok(self.passes(runner)? && !was_read())
    }

    /// Judges the data after the executions since the last check.
    ///
    /// A failed check is not repeated, because its first run may have changed the data.
    pub(super) fn judge(
        &mut self,
        runner: &CommandRunner,
        executions: &[ProgramExecution],
    ) -> TestResult<Judgement> {
        for execution in executions {
            let written = self.printed.write_all(whole_lines(execution));
            written.map_err(TestError::file("write", &self.printed_path))?;
        }

        let Some(rejection) = self.run(runner)? else {
            self.has_accepted_data = true;
            if self.first_accepted.is_none() {
                let killed = executions.iter().find(|it| it.killed_step.is_some());
                self.first_accepted = killed.map(|it| it.activity.clone());
            }
            return Ok(Judgement::Acceptable);
        };
        if !self.has_accepted_data && executions.iter().all(|it| self.is_too_early(it)) {
            return Ok(Judgement::Acceptable);
        }
        Ok(Judgement::Rejected { rejection })
    }

    /// Whether a start may have ended before it had created the files that the check needs.
    fn is_too_early(&self, execution: &ProgramExecution) -> bool {
        let has_created_files = match execution.plan.aim {
            Aim::Whole(WholeStart { goal: StartGoal::Restart { .. }, .. }) | Aim::Finish { .. } => {
                true
            }
            Aim::Whole(_) => {
                self.first_accepted.as_ref().is_some_and(|it| execution.activity.includes(it))
            }
            Aim::FirstStart | Aim::Confirmation | Aim::Progress => execution.has_started,
            _ => return false,
        };
        !self.command.has_passed() || (execution.site.is_some() && !has_created_files)
    }

    /// Returns the rejection of the check, indented for an error message.
    fn run(&self, runner: &CommandRunner) -> TestResult<Option<String>> {
        let variables = [("BEACH_PRINTED", self.printed_path.as_os_str())];
        let rejection = runner.rejection(&self.command, &variables)?;
        Ok(rejection.map(|text| text.replace('\n', "\n  ")))
    }
}

fn whole_lines(execution: &ProgramExecution) -> &[u8] {
    let ProgramOutput::Text(text) = &execution.output else { return &[] };
    let end = text.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
    &text[..end]
}

fn has_kill(runner: &CommandRunner, executions: &[ProgramExecution]) -> bool {
    executions.iter().any(|it| it.site.is_some() || it.ends_with_server_kill(runner))
}

/// Returns a function that tells whether a file has been read since, if the system can tell that.
#[cfg(target_os = "linux")]
fn watch_reads(path: &Path) -> Option<impl Fn() -> bool> {
    let watch = crate::vfs::os::read_watch::ReadWatch::new()?;
    watch.add(path).then_some(move || watch.take_event())
}

#[cfg(not(target_os = "linux"))]
fn watch_reads(_: &Path) -> Option<fn() -> bool> {
    None
}
