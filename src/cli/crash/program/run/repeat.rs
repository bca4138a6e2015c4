//! Builds the command that repeats the suspected kills of a violation.

use std::time::Duration;

use crate::lab::program::criterion::Criterion;
use crate::lab::program::kill::history::PastExecution;
use crate::lab::program::kill::kill_point::KillSite;
use crate::lab::program::kill::{KeptData, KillOptions, KillReport};
use crate::shell_command::{ShellCommand, quote, quote_lines, with_suffix};

/// The default of `--wait`.
const DEFAULT_WAIT: Duration = Duration::from_secs(30);

pub(super) struct Repetition {
    pub(super) seed: u64,
    pub(super) command: String,
    /// The lines that introduce the command, and say why it may not fail.
    pub(super) instructions: String,
}

impl Repetition {
    pub(super) fn of(options: &KillOptions<'_>, report: &KillReport) -> Repetition {
        // The repeated executions get consecutive seeds, and the last must get its own again.
        let suspects = report.history.suspects();
        let last_seed = suspects.last().map_or(options.seed, |last| last.seed);
        let seed = last_seed.saturating_sub(suspects.len().saturating_sub(1) as u64);

        // Wrong keys do not stop a new test, but rejected files would.
        let needs_repair = report.wrong_keys().is_empty() && report.kept.is_none();
        let command = with_data(options, report.kept.as_ref(), needs_repair);
        let command = with_test(command, options, seed, suspects).to_string();

        let mut instructions = String::new();
        if report.kept.is_none() {
            instructions += "the failure may need the data from before the kill, which only a test with --dir keeps\n  ";
        }
        instructions += "the command needs the same current directory and environment variables as this test\n  ";
        instructions += "to reproduce, ";
        if needs_repair && options.setup.is_some() {
            instructions += "remove the files that the setup and the program created, and ";
        } else if needs_repair {
            instructions += "restore or remove the corrupt files, and ";
        }
        instructions += "run";
        if let Some(why) = why_unrepeatable(report) {
            instructions += &format!(" ({why}, so the result may differ)");
        }
        Repetition { seed, command, instructions }
    }
}

/// Returns the reason why the command may have another result, if there is one.
fn why_unrepeatable(report: &KillReport) -> Option<&'static str> {
    if report.rejects_earlier_data && report.wrong_keys().is_empty() {
        return Some("the data from before the kill is rejected too");
    }
    let suspects = report.history.suspects();
    suspects.iter().filter_map(PastExecution::site).find_map(KillSite::why_unrepeatable)
}

/// Begins the command with the options that provide the data. If the test has kept no data, and the
/// present data needs a repair, the user's setup creates it again.
fn with_data(
    options: &KillOptions<'_>,
    kept: Option<&KeptData>,
    needs_repair: bool,
) -> ShellCommand {
    let mut command = ShellCommand::new("beach-crash run");
    if let (Some(dir), Some(kept)) = (options.dir, kept) {
        let before = quote(&kept.before);
        let mut setup = format!("cd \"$BEACH_START_DIR\" && cp -a {before}/. \"$OLDPWD\"");
        if kept.has_earlier_lines {
            setup += &format!(" && cp {before}.printed \"$BEACH_PRINTED\"");
        }
        // A test in the same directory would first remove the kept data.
        return command.option("--dir", with_suffix(dir, ".again")).option("--setup", setup);
    }

    if let Some(dir) = options.dir {
        command = command.option("--dir", dir);
    }
    if let Some(setup) = options.setup
        && (needs_repair || options.dir.is_some())
    {
        command = command.script("--setup", setup);
    }
    command
}

/// Adds the check, the server, the kills and the program.
fn with_test(
    mut command: ShellCommand,
    options: &KillOptions<'_>,
    seed: u64,
    suspects: &[PastExecution],
) -> ShellCommand {
    command = match options.criterion {
        Criterion::Check(text) => command.script("--check", text),
        Criterion::Dump(text, _) => command.script("--dump", text),
        Criterion::Db(db) => command.option("--db", db),
    };
    if let Some(server) = &options.server {
        command = command.script("--server", &server.start).script("--ready", &server.ready);
    }

    let points: Vec<String> = suspects.iter().map(|it| it.repeat_point.to_string()).collect();
    command = command.words(format_args!("--seed {seed} --kill-at {}", points.join(",")));
    if !options.wants_tracing {
        command = command.words("--no-trace");
    }
    if options.wait != DEFAULT_WAIT {
        command = command.words(format_args!("--wait {}", options.wait.as_secs_f64()));
    }

    command = command.words("--");
    for word in options.program {
        command = command.words(quote_lines(word));
    }
    command
}
