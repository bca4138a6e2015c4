//! `beach-crash run -- PROGRAM`: kills the user's own program, and checks the store against the
//! operations that the program printed.
//!
//! The test opens the store read-only. The program itself must recover the store on its next start.

pub(super) mod checks;
mod execution;
pub(super) mod pipes;
pub(super) mod transcript;

use std::ffi::OsString;
use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde::Serialize;

use super::campaign;
use super::run::KillArgs;
use crate::cli::bulk::{DumpReader, InputError, SheetArgs};
use crate::cli::{
    CliResult, CommandError, Output, ShutdownGuard, expiry, fields, parse_duration, plural, quoted,
    waiting,
};
use crate::lab::SeededRng;
use crate::runtime::Runtime;
use crate::runtime::processes::Supervisor;
use crate::runtime::threads::ThreadRuntime;
use crate::{Error, Options};
use execution::{CommandPipes, KillPlanner, KillPoint, KillSite, KillTrigger, ProgramExecution};
use transcript::{NamedKey, StoreContents, ValueDigest, WrongKey};

/// The maximum number of wrong keys in the text output.
const LISTED_MAX: usize = 10;

const HOW_TO_PRINT: &str = "the program must print each operation before issuing it, print a line `ok` once it is acknowledged, and flush each line (python3 -u, stdbuf -oL)";

/// The options of `run` for testing the user's own program.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "Your own program")]
pub(crate) struct ProgramArgs {
    /// The store that the program writes to. The test only reads it, and passes its path to the
    /// program in BEACH_DB [default: $BEACH_DB]
    #[arg(long, value_name = "DIR", conflicts_with_all = ["dir", "dump"])]
    db: Option<PathBuf>,
    /// To test another database: a shell command that prints all its keys and values in the format
    /// of `beach load`
    #[arg(long, value_name = "COMMAND", conflicts_with = "dir")]
    dump: Option<String>,
    /// Always kill at this point, for 10 cycles by default: 12:fsync:2 is the second fsync after
    /// the 12th `ok`, and 12:350us is 350 microseconds after that `ok`
    #[arg(long, value_name = "POINT", conflicts_with = "dir")]
    kill_at: Option<KillPoint>,
    /// Do not trace system calls with ptrace; kill only at random moments
    #[arg(long, conflicts_with = "dir")]
    no_trace: bool,
    /// How long to wait for the next `ok`
    #[arg(long, value_name = "SECS", default_value = "30", value_parser = parse_duration, conflicts_with = "dir")]
    wait: Duration,
    /// The program to kill, and its arguments
    #[arg(last = true, value_name = "PROGRAM")]
    pub program: Vec<OsString>,
}

/// Where the database's content is read from: a store, or the output of the `--dump` command.
enum ContentSource {
    Store(PathBuf),
    Command(String),
}

/// The totals of a run.
#[derive(Debug, Default, Serialize)]
struct ProgramCounts {
    cycles: u64,
    kills: u64,
    kills_at_calls: u64,
    operations: u64,
    /// The number of keys that confirmed operations changed, in executions that ended with a kill.
    changed: u64,
    /// The number of keys that confirmed operations set to their existing value, in executions that
    /// ended with a kill.
    unchanged: u64,
}

/// Why a run ends before its last cycle.
enum ProgramFailure {
    /// The store's content violates a guarantee.
    Violation(Vec<WrongKey>, String),
    /// The test is inconclusive, for the given reason.
    Undecided(String),
}

struct ProgramTest<'a> {
    args: &'a ProgramArgs,
    source: ContentSource,
    supervisor: Supervisor,
    shutdown: ShutdownGuard,
    counts: ProgramCounts,
    /// The database's content after the previous execution of the program.
    contents: StoreContents,
}

/// Runs the cycles and prints the result.
pub(super) fn run(args: &ProgramArgs, extent: &KillArgs, out: &mut Output) -> CliResult {
    let mut test = ProgramTest::begin(args, out)?;
    let first_seed = campaign::seed_or_random(extent.seed);
    let usual = if args.kill_at.is_some() { 10 } else { extent.profile.pick(100, 2000) };
    let cycles = extent.cycles.or(extent.duration.is_none().then_some(usual));
    let (began, mut progress) = (waiting::now(), out.count_bar("cycles", cycles));
    let (mut planner, mut failure) = (KillPlanner::default(), None);
    for cycle in 1..=cycles.unwrap_or(u64::MAX) {
        let seed = first_seed.wrapping_add(cycle - 1);
        let planned = planner.plan(cycle, &mut SeededRng::new(seed, 0), test.supervisor.is_tracing);
        let execution = test.execute(seed, planned)?;
        progress.set(cycle);
        let site = execution.site.as_ref();
        out.report(fields!("cycle", cycle, killed: site.is_some(), acknowledged: execution.transcript.confirmed, ..site: site.map(site_fields)))?;
        out.flush_stdout()?;
        let judged = test.check(&execution)?;
        planner.learn(&execution, test.counts.unchanged > test.counts.changed / 4);
        failure = judged.map(|failure| (failure, execution, seed));
        if failure.is_some() || extent.duration.is_some_and(|it| began.elapsed().as_secs() >= it) {
            break;
        }
    }
    drop(progress);
    let cycle = test.counts.cycles;
    let ending = |execution: &ProgramExecution| match &execution.site {
        Some(site) => format!("cycle {cycle}, killed {site}"),
        None => format!("cycle {cycle}, in which the program exited by itself"),
    };
    match failure {
        None => test.conclude(first_seed, out),
        Some((ProgramFailure::Undecided(why), execution, _)) => {
            Err(CommandError::Vacuous(format!("no verdict: {}: {why}", ending(&execution))))
        }
        Some((ProgramFailure::Violation(keys, what), execution, seed)) => {
            list(&keys, out)?;
            let (site, again) = (execution.site.as_ref(), test.repeat_command(seed, &execution));
            out.report(fields!("violation", cycle, seed, what: &what, ..site: site.map(site_fields), again: &again))?;
            test.summarize(first_seed, 1, out)?;
            campaign::verdict(
                Some(format!("{}: {what}; to reproduce: {again}", ending(&execution))),
                out,
            )
        }
    }
}

fn site_fields(site: &KillSite) -> impl Serialize + use<> {
    let call = site.call.as_ref().map(|call| call.name);
    fields!(kill_at: site.point.to_string(), call, file: site.file())
}

fn list(keys: &[WrongKey], out: &mut Output) -> CliResult<()> {
    keys.iter().try_for_each(|key| out.report(key.fields()))?;
    keys.iter().take(LISTED_MAX).try_for_each(|key| out.line(key))?;
    match keys.len().saturating_sub(LISTED_MAX) {
        0 => Ok(()),
        more => out.line(format_args!("and {more} more, which --json lists")),
    }
}

impl ProgramTest<'_> {
    fn begin<'a>(args: &'a ProgramArgs, out: &mut Output) -> CliResult<ProgramTest<'a>> {
        let named = args.db.clone().or_else(|| std::env::var_os("BEACH_DB").map(PathBuf::from));
        let source = match (&args.dump, named.filter(|dir| !dir.as_os_str().is_empty())) {
            (Some(command), _) => ContentSource::Command(command.clone()),
            (None, Some(dir)) => ContentSource::Store(dir),
            (None, None) => {
                let what = "no store named; give --db DIR or set BEACH_DB=DIR, or for another database --dump COMMAND";
                return Err(CommandError::Usage(what.to_owned()));
            }
        };
        let this = std::env::current_exe().map_err(CommandError::trying("find this program"))?;
        let mut probe = Command::new(this);
        probe.arg("--version").stdout(Stdio::piped());
        let supervisor = Supervisor::new((!args.no_trace).then_some(probe));
        if !supervisor.is_tracing {
            if let Some(KillPoint { trigger: KillTrigger::Call(..), .. }) = args.kill_at {
                return Err(CommandError::Usage(
                    "--kill-at names a system call, but system calls cannot be traced without ptrace"
                        .to_owned(),
                ));
            } else if !args.no_trace {
                out.warn("cannot trace system calls here (this needs ptrace, on Linux 5.3 or later): the program is killed only at random moments");
            }
        }
        let (shutdown, counts, contents) =
            (ShutdownGuard::begin(), ProgramCounts::default(), StoreContents::default());
        let mut test = ProgramTest { args, source, supervisor, shutdown, counts, contents };
        match test.read() {
            Ok(contents) => test.contents = contents.unwrap_or_default(),
            Err(CommandError::Vacuous(why)) => out
                .hint(format_args!("assuming that the database is initially empty, because {why}")),
            Err(other) => return Err(other),
        }
        Ok(test)
    }

    fn execute(&mut self, seed: u64, planned: KillPoint) -> CliResult<ProgramExecution> {
        let ProgramArgs { program, kill_at, wait, .. } = self.args;
        let mut command = Command::new(&program[0]);
        command.args(&program[1..]).env("BEACH_SEED", seed.to_string());
        if let ContentSource::Store(dir) = &self.source {
            command.env("BEACH_DB", dir);
        }
        let point = (kill_at.unwrap_or(planned), kill_at.is_some());
        let execution =
            ProgramExecution::run((self.supervisor, &self.shutdown), command, point, *wait)?;
        self.counts.cycles += 1;
        self.counts.kills += u64::from(execution.site.is_some());
        self.counts.kills_at_calls +=
            u64::from(execution.site.as_ref().is_some_and(KillSite::is_at_call));
        self.counts.operations += execution.transcript.confirmed;
        Ok(execution)
    }

    /// Checks the database's content after an execution of the program. Returns the failure that
    /// ends the run, if any.
    fn check(&mut self, execution: &ProgramExecution) -> CliResult<Option<ProgramFailure>> {
        let ProgramExecution { transcript, site, status, errors, point, .. } = execution;
        let undecided = |why| Ok(Some(ProgramFailure::Undecided(why)));
        let found = match self.read() {
            Ok(found) => found,
            // The database may not have been created yet.
            Err(CommandError::Vacuous(_))
                if self.contents.pairs.is_empty() && transcript.oks == 0 =>
            {
                None
            }
            Err(CommandError::Vacuous(why)) => return undecided(why),
            Err(CommandError::Engine(error @ Error::Corruption(_))) => {
                return Ok(Some(ProgramFailure::Violation(Vec::new(), error.to_string())));
            }
            Err(other) => return Err(other),
        };
        let is_missing = found.is_none();
        let found =
            found.unwrap_or_else(|| StoreContents { now_ms: now_ms(), ..StoreContents::default() });
        let judgement = transcript.check(&self.contents, &found);
        self.contents = found;
        if !judgement.wrong.is_empty() {
            let unprinted = judgement.wrong.iter().find(|key| key.kind == "unprinted");
            if let Some(key) = unprinted.filter(|_| transcript.seems_buffered()) {
                return undecided(format!("{key}; {HOW_TO_PRINT}"));
            }
            let mut what = format!("{} wrong", plural(judgement.wrong.len() as u64, "key"));
            what.extend(unprinted.map(|_| format!(", unless lines are missing: {HOW_TO_PRINT}")));
            if transcript.may_mix_writers() {
                what += r#" (if threads write side by side, each needs a "writer":"NAME" and its own `ok NAME`)"#;
            }
            if let (ContentSource::Store(dir), true) = (&self.source, is_missing) {
                what += &format!(
                    "; there is no store in {} (if the program writes elsewhere, see --db and --dump)",
                    dir.display()
                );
            }
            return Ok(Some(ProgramFailure::Violation(judgement.wrong, what)));
        }
        if site.is_some() {
            self.counts.changed += judgement.changed;
            self.counts.unchanged += judgement.unchanged;
        }
        match site {
            None if !status.success() => {
                undecided(format!("the program failed ({status}){errors}"))
            }
            Some(_) if transcript.oks == 0 && point.oks > 0 => {
                let printed = plural(transcript.printed(), "operation");
                undecided(format!(
                    "the program printed {printed} but no `ok` within --wait; {HOW_TO_PRINT}{errors}"
                ))
            }
            _ => Ok(None),
        }
    }

    /// Reads the current content, or returns `None` if there is no store. A failing `--dump`
    /// command gives [`CommandError::Vacuous`].
    fn read(&self) -> CliResult<Option<StoreContents>> {
        match &self.source {
            ContentSource::Command(command) => self.run_dump_command(command).map(Some),
            ContentSource::Store(dir) => match waiting::retry_while_moved(|| read_store(dir)) {
                Err(Error::NoStore { .. }) if !dir.is_file() && !dir.join("CURRENT").exists() => {
                    Ok(None)
                }
                Err(error @ Error::NoStore { .. }) => {
                    Err(CommandError::during("--db (for another database, see --dump)")(error))
                }
                read => Ok(Some(read?)),
            },
        }
    }

    /// Runs the `--dump` command and parses its output. Any server that the command starts is
    /// stopped when the command ends.
    fn run_dump_command(&self, text: &str) -> CliResult<StoreContents> {
        let (mut command, failed) = (Command::new("sh"), CommandError::trying("run --dump"));
        let pipes = CommandPipes::of(command.args(["-c", text])).map_err(&failed)?;
        let mut printed = Vec::new();
        let mut listen = || {
            pipes.wait(Duration::MAX);
            pipes.take(|bytes| printed.extend_from_slice(bytes));
            self.shutdown.check().is_ok()
        };
        let status =
            self.supervisor.untraced().run(command, |_| true, &mut listen).map_err(&failed)?;
        listen();
        self.shutdown.check()?;
        if !status.success() {
            return Err(CommandError::Vacuous(format!(
                "--dump failed ({status}){}",
                pipes.errors()
            )));
        }
        let mut found = StoreContents { now_ms: now_ms(), ..StoreContents::default() };
        if printed.trim_ascii().is_empty() {
            return Ok(found);
        }
        let refused = |why: InputError| {
            let how = r#"it should print KEY<TAB>VALUE or {"key":"a","value":"1"} on each line"#;
            let why = why.to_string();
            CommandError::Usage(format!(
                "the output of --dump: {}; {how}",
                why.split("; ").next().unwrap_or_default()
            ))
        };
        for record in DumpReader::open(Box::new(Cursor::new(printed)), None, SheetArgs::default())
            .map_err(refused)?
        {
            let record = record.map_err(refused)?;
            let key = NamedKey::new(record.keyspace.as_deref(), &record.key);
            found.pairs.insert(key, ValueDigest::new(&record.value, record.attributes));
        }
        Ok(found)
    }

    /// Returns the command line that repeats an execution on the store in its current state.
    fn repeat_command(&self, seed: u64, execution: &ProgramExecution) -> String {
        let ProgramArgs { no_trace, wait, program, .. } = self.args;
        let source = match &self.source {
            ContentSource::Store(dir) => format!("--db {}", quoted(&dir.to_string_lossy())),
            ContentSource::Command(command) => format!("--dump {}", quoted(command)),
        };
        let point = execution.site.as_ref().map_or(execution.point, |site| site.point);
        let mut line = format!("beach-crash run {source} --seed {seed} --kill-at {point}");
        line.extend(no_trace.then_some(" --no-trace"));
        line.extend((wait.as_secs() > 30).then(|| format!(" --wait {}", wait.as_secs())));
        program
            .iter()
            .fold(line + " --", |line, word| line + " " + &quoted(&word.to_string_lossy()))
    }

    fn summarize(&self, seed: u64, violations: u64, out: &mut Output) -> CliResult<()> {
        let ProgramCounts { cycles, kills, kills_at_calls, operations, .. } = self.counts;
        let traced = self.supervisor.is_tracing;
        out.summary(fields!(seed, ..counts: &self.counts, states: cycles, traced, power_loss_tested: false, violations))?;
        out.line(format_args!(
            "{}, {} ({kills_at_calls} at system calls), {}, {}, seed {seed}",
            plural(cycles, "cycle"),
            plural(kills, "kill"),
            plural(operations, "confirmed operation"),
            plural(violations, "violation"),
        ))?;
        out.line("power loss was not tested: a kill keeps what was written but not synced")
    }

    /// Ends a run that found no violation. Fails if the run could not have detected a lost write.
    fn conclude(&self, seed: u64, out: &mut Output) -> CliResult {
        const VARY: &str = "let the program put $BEACH_SEED into its values";
        let ProgramCounts { kills, operations, changed, unchanged, .. } = self.counts;
        let why = match (operations, kills, changed) {
            (0, ..) => format!("no operation was confirmed; {HOW_TO_PRINT}"),
            (_, 0, _) => {
                "the program always ended before it was killed; let it write for longer".to_owned()
            }
            (.., 0) => format!(
                "the writes confirmed before a kill changed no value, so a lost write could not be detected; {VARY}"
            ),
            _ => {
                if unchanged > changed {
                    out.warn(format_args!("most writes set a key to its existing value, so losing them could not be detected; {VARY}"));
                }
                self.summarize(seed, 0, out)?;
                return campaign::verdict(None, out);
            }
        };
        Err(CommandError::Vacuous(format!("the run proves nothing: {why}")))
    }
}

fn read_store(dir: &Path) -> crate::Result<StoreContents> {
    let db = Options::new().filters(false).open_read_only(dir)?;
    let (snapshot, ahead_ms, mut pairs) = (db.snapshot(), db.ahead_ms(), Vec::new());
    for (name, keyspace) in snapshot.keyspaces()? {
        for pair in snapshot.prefix(keyspace) {
            let (key, value) = pair?;
            let attributes = expiry::to_system_clock(value.attributes(), ahead_ms);
            pairs.push((NamedKey::new(Some(&name), &key), ValueDigest::new(&value, attributes)));
        }
    }
    Ok(StoreContents { pairs: pairs.into_iter().collect(), now_ms: now_ms(), has_attributes: true })
}

fn now_ms() -> u64 {
    ThreadRuntime::default().now_ms()
}
