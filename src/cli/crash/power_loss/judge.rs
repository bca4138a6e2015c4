//! Decides whether one state is acceptable, with `--check`, `--dump` or `--db`.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use super::no_verdict;
use super::tree;
use super::workspace::Workspace;
use crate::cli::crash::program::checks::{CommandRunner, ContentSource, Reading, empty_contents};
use crate::cli::crash::program::transcript::{StoreContents, Transcript};
use crate::cli::scratch::ScratchDir;
use crate::cli::{CliResult, CommandError, plural};
use crate::lab::power_loss::{DiskState, ROOT, Record};

/// The variable that holds the directory in which `beach-crash` was started.
pub(super) const START_DIR_VARIABLE: &str = "BEACH_START_DIR";

/// The cache of readings is emptied when it holds more keys than this.
const CACHED_KEY_COUNT_MAX: usize = 1_000_000;

/// The maximum number of wrong keys in a complaint.
const LISTED_MAX: usize = 3;

/// How states are judged.
pub(super) enum Method {
    /// The user's shell command judges the state.
    Check(String),
    /// The contents of the database are compared with the printed operations.
    Compare(ContentSource),
}

pub(super) struct Judge<'a> {
    runner: &'a CommandRunner<'a>,
    workspace: &'a mut Workspace,
    method: &'a Method,
    start_dir: &'a Path,
    root_mode: u32,
    /// Holds the file that `BEACH_PRINTED` names.
    scratch: ScratchDir,
    /// The states that were judged, by the hash of the disk and the number of printed bytes.
    judged: HashSet<(u128, usize)>,
    /// The contents of the database in the starting state.
    before: StoreContents,
    /// The readings of the database, by the hash of the disk.
    readings: HashMap<u128, Reading>,
    cached_key_count: usize,
}

impl<'a> Judge<'a> {
    pub(super) fn new(
        runner: &'a CommandRunner<'a>,
        workspace: &'a mut Workspace,
        method: &'a Method,
        start_dir: &'a Path,
        record: &Record,
    ) -> CliResult<Judge<'a>> {
        let mut judge = Judge {
            runner,
            workspace,
            method,
            start_dir,
            root_mode: record.nodes[ROOT].mode,
            scratch: ScratchDir::create("power")?,
            judged: HashSet::new(),
            before: StoreContents::default(),
            readings: HashMap::new(),
            cached_key_count: 0,
        };
        if let Method::Compare(source) = method {
            if parse(&record.printed)?.confirmed == 0 {
                return Err(no_verdict(
                    "the program confirmed no operation; with --db or --dump, it must print each operation before issuing it, and a line `ok` once it is acknowledged",
                ));
            }
            let starting = Record { nodes: record.nodes.clone(), ..Record::default() };
            if let Reading::Contents(contents) = judge.read(source, &starting.final_state())? {
                judge.before = contents;
            }
        }
        Ok(judge)
    }

    /// Returns `None` if the state is acceptable after the program has printed `printed`, and the
    /// complaint otherwise.
    pub(super) fn complaint(
        &mut self,
        disk: &DiskState,
        printed: &[u8],
    ) -> CliResult<Option<String>> {
        if !self.judged.insert((disk.hash, printed.len())) {
            // The search repeats a state to detect an unstable answer, which the cache would hide.
            self.readings.remove(&disk.hash);
        }
        let method = self.method;
        let answer = match method {
            Method::Check(command) => self.run_check(command, disk, printed),
            Method::Compare(source) => self.compare(source, disk, printed),
        };
        // The search begins with the first and the last state. Once a store could be read in
        // those, an error such as malformed output is caused by the state, not by the command line.
        // A check that is not found stays an error, because the typo may be in a rare branch.
        match answer {
            Err(
                error
                @ (CommandError::Usage(_) | CommandError::Engine(_) | CommandError::During(_)),
            ) if self.judged.len() > 2 && matches!(method, Method::Compare(_)) => {
                Ok(Some(error.to_string()))
            }
            answer => answer,
        }
    }

    fn run_check(
        &mut self,
        command: &str,
        disk: &DiskState,
        printed: &[u8],
    ) -> CliResult<Option<String>> {
        self.workspace.build(disk, self.root_mode)?;
        // The path of the temporary directory may be relative.
        let path: PathBuf = self.start_dir.join(&self.scratch.0).join("printed");
        if tree::find(&path)?.is_some() {
            tree::remove(&path)?;
        }
        tree::create_file(&path, printed)?;
        let variables =
            [("BEACH_PRINTED", path.as_os_str()), (START_DIR_VARIABLE, self.start_dir.as_os_str())];
        self.runner.run_shell("--check", command, &variables)
    }

    fn compare(
        &mut self,
        source: &ContentSource,
        disk: &DiskState,
        printed: &[u8],
    ) -> CliResult<Option<String>> {
        if !self.readings.contains_key(&disk.hash) {
            let reading = self.read(source, disk)?;
            self.cache(disk.hash, reading);
        }
        let transcript = parse(printed)?;
        let (reading, empty) = (&self.readings[&disk.hash], empty_contents());
        let found = match reading {
            Reading::Contents(contents) => contents,
            Reading::NoStore => &empty,
            Reading::Unreadable(reason) => {
                // A dump may fail because the program has not created its database yet.
                let is_too_early = matches!(source, ContentSource::Command(_))
                    && transcript.confirmed == 0
                    && self.before.pairs.is_empty();
                return Ok((!is_too_early).then(|| reason.clone()));
            }
        };
        let wrong = transcript.check(&self.before, found).wrong;
        let mut lines: Vec<String> =
            wrong.iter().take(LISTED_MAX).map(ToString::to_string).collect();
        if wrong.len() > LISTED_MAX {
            lines.push(format!("and {}", plural((wrong.len() - LISTED_MAX) as u64, "more key")));
        }
        if !wrong.is_empty() && matches!(reading, Reading::NoStore) {
            lines.push("there is no store in the directory that --db names".to_owned());
        }
        Ok((!lines.is_empty()).then(|| lines.join("\n")))
    }

    fn read(&mut self, source: &ContentSource, disk: &DiskState) -> CliResult<Reading> {
        self.workspace.build(disk, self.root_mode)?;
        self.runner.read(source)
    }

    fn cache(&mut self, hash: u128, reading: Reading) {
        if self.cached_key_count > CACHED_KEY_COUNT_MAX {
            self.readings.clear();
            self.cached_key_count = 0;
        }
        if let Reading::Contents(contents) = &reading {
            self.cached_key_count += contents.pairs.len();
        }
        self.readings.insert(hash, reading);
    }
}

fn parse(printed: &[u8]) -> CliResult<Transcript> {
    let mut transcript = Transcript::default();
    transcript.feed(printed).map_err(CommandError::Usage)?;
    Ok(transcript)
}
