//! `beach --db DIR` without a command: a prompt on a terminal, otherwise a script on standard input.
//!
//! Each line holds the arguments that would follow `beach --db DIR`, quoted as in a shell. At the
//! prompt, each command runs in its own process, so that Ctrl-C ends the command and not the
//! session. A script runs in this process and stops at the first error. It keeps the store open as
//! long as more input is ready.

mod defaults;
mod syntax;

use std::collections::VecDeque;
use std::env;
use std::ffi::OsString;
use std::io::{self, BufRead, IsTerminal};
use std::path::PathBuf;
use std::process::Command;

use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Config, Context, Editor, Helper};
use signal_hook::consts::SIGINT;

use crate::cli::args::definition;
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, Status, encode, range};
use crate::commands::args::Args;
use crate::commands::input;
use crate::session::{self, Ending, Session};
use crate::sys::processes::own_executable;
use crate::text::charset;
use crate::text::words::{WordError, split};
use crate::{Db, KeyInterval};
use defaults::LineDefaults;
use syntax::{CommandReader, ScriptCommand, commands_of, script_read_error, to_argument};

/// The most keys that completion offers.
const KEYS_MAX: usize = 200;

/// Reads and runs commands until the input ends. Without a store, shows how to begin instead.
pub(super) fn prompt(args: &Args, out: &mut Output) -> CliResult {
    if args.store.dir_if_given().is_none() {
        out.usage(super::args::FIRST_SCREEN);
        return Ok(Status::Usage);
    }

    if io::stdin().is_terminal() && out.is_terminal() {
        return run_interactive(args, out);
    }

    let session = Session::for_script(&args.store, &args.common);
    let ran = match charset::utf8(input::standard_input(&session), None) {
        Ok(input) => run_script(args, &session, input, out),
        Err(error) => Err(script_read_error(error)),
    };
    let released = session.close(Ending::Released);
    let status = ran?;
    released?;
    Ok(status)
}

fn run_script(args: &Args, session: &Session, input: impl BufRead, out: &mut Output) -> CliResult {
    let mut defaults = LineDefaults::new(args);
    let mut status = Status::Done;
    let mut has_run = false;
    let mut commands = CommandReader::new(input);
    while let Some(ScriptCommand { line, words }) = commands.next()? {
        has_run = true;
        let ended = run_line(args, &mut defaults, session, words, out)
            .map_err(CommandError::during(format!("line {line}")))?;
        status = status.combine(ended);
    }

    if !has_run {
        let what = "no command given, as an argument or on standard input; see: beach --help";
        return Err(CommandError::Usage(what.to_owned()));
    }
    out.flush_stdout()?;
    Ok(status)
}

#[cfg_attr(not(all(feature = "server", unix)), allow(unused_variables))]
fn run_line(
    script: &Args,
    defaults: &mut LineDefaults,
    session: &Session,
    words: Vec<OsString>,
    out: &mut Output,
) -> CliResult {
    let Some(words) = defaults.interpret(words, out)? else { return Ok(Status::Done) };
    #[cfg(all(feature = "server", unix))]
    if crate::commands::args::server_program::names_server_command(&words) {
        session.close(Ending::Released)?;
        return crate::commands::server_program::run_for_script(&words, script.store.dir()?);
    }

    let args = match defaults.parse(words) {
        Ok(args) => args,
        Err(error) if error.exit_code() == 0 => {
            error.print().map_err(CommandError::output)?;
            return Ok(Status::Done);
        }
        Err(error) => {
            let text = error.to_string();
            let paragraph = text.lines().take_while(|line| !line.is_empty()).map(str::trim);
            let why = paragraph.collect::<Vec<_>>().join(" ");
            return Err(CommandError::Usage(why.trim_start_matches("error: ").to_owned()));
        }
    };

    let mut out = Output::standard(&args.common);
    let status = super::run_command(&args, Some(session), super::dispatch::<false>, &mut out)?;
    let status = out.end_decoding(status)?;
    out.flush_stdout()?;
    Ok(status)
}

fn run_interactive(args: &Args, out: &mut Output) -> CliResult {
    let dir = args.store.dir()?;
    let failed = |error| CommandError::trying("read from the terminal")(io::Error::other(error));
    let config = Config::builder().completion_type(CompletionType::List).history_ignore_space(true);
    let config = config.auto_add_history(true).build();
    let mut editor = Editor::<_, FileHistory>::with_config(config).map_err(failed)?;
    editor.set_helper(Some(LineHelper::new(args)));
    let history = history_path();
    if let Some(path) = &history {
        // Fails the first time, when there is no history yet.
        let _ = editor.load_history(path);
    }

    out.hint("`help` lists the commands, Tab completes commands and keys, Ctrl-D exits");
    let program = own_executable().map_err(CommandError::trying("find this program"))?;
    let name = dir.file_name().unwrap_or(dir.as_os_str()).to_string_lossy();
    let mut defaults = LineDefaults::new(args);
    // A paste can hold several commands.
    let mut pending = VecDeque::new();
    loop {
        let Some(ScriptCommand { words, .. }) = pending.pop_front() else {
            let keyspace =
                defaults.keyspace.as_ref().map(|it| format!("[{it}]")).unwrap_or_default();
            let prompt = format!("{}> ", encode::printable(&format!("{name}{keyspace}")));
            if let Some(helper) = editor.helper_mut() {
                helper.args.store.keyspace.clone_from(&defaults.keyspace);
            }
            match editor.readline(&prompt).map(|text| commands_of(&text)) {
                Ok(Ok(commands)) => pending.extend(commands),
                Ok(Err(failure)) => out.error(&failure),
                Err(ReadlineError::Interrupted) => {}
                Err(ReadlineError::Eof) => break,
                Err(error) => return Err(failed(error)),
            }
            continue;
        };

        let is_exit =
            |word: &OsString| ["exit", "quit"].iter().any(|it| word.eq_ignore_ascii_case(it));
        if matches!(&words[..], [word] if is_exit(word)) {
            break;
        }
        let words = match defaults.interpret(words, out) {
            Ok(Some(words)) => words,
            Ok(None) => continue,
            Err(failure) => {
                // The later commands of a paste must not run in the wrong keyspace.
                pending.clear();
                out.error(&failure);
                continue;
            }
        };
        // If the line is invalid, the command's own process reports the error.
        let words = defaults.parse(words.clone()).map_or(words, |parsed| parsed.words);

        let signals = ShutdownGuard::begin();
        let mut command = Command::new(&program);
        // With the store in its environment too, a command that needs no store does not warn.
        command.env("BEACH_DB", dir);
        command.args(&words[1..]).status().map_err(CommandError::trying("start a command"))?;
        match signals.check() {
            Ok(()) => {}
            // Ctrl-C was meant for the command and the rest of its paste.
            Err(CommandError::Signal(SIGINT)) => pending.clear(),
            Err(stop) => return Err(stop),
        }

        if let Some(path) = &history {
            let _ = editor.append_history(path);
        }
    }
    Ok(Status::Done)
}

/// Returns the path of the prompt's history file, and creates `XDG_STATE_HOME` if that is set.
#[allow(clippy::disallowed_methods, reason = "the history directory is not a store")]
fn history_path() -> Option<PathBuf> {
    let Some(state) = env::var_os("XDG_STATE_HOME").filter(|dir| !dir.is_empty()) else {
        return env::home_dir().map(|home| home.join(".beach_history"));
    };
    // If the directory cannot be created, only the history is lost.
    let _ = std::fs::create_dir_all(&state);
    Some(PathBuf::from(state).join("beach_history"))
}

/// Completion and validation for the line editor.
struct LineHelper {
    commands: clap::Command,
    args: Args,
}

impl LineHelper {
    fn new(args: &Args) -> LineHelper {
        let mut commands = definition::<Args>();
        commands.build();
        LineHelper { commands, args: args.clone() }
    }

    /// Completions for a word: commands, options of the command, or keys.
    fn candidates(&self, before: &[OsString], word: &str) -> Vec<String> {
        let visible = self.commands.get_subcommands().filter(|it| !it.is_hide_set());
        let mut found: Vec<String> = match before.first().and_then(|verb| verb.to_str()) {
            None => {
                let names = visible.map(|it| it.get_name()).chain(["help", "use", "exit"]);
                names.map(str::to_owned).collect()
            }
            Some(verb) if word.starts_with('-') => {
                let verb = self.commands.find_subcommand(verb.to_ascii_lowercase());
                let options = verb.into_iter().flat_map(clap::Command::get_arguments);
                options.filter_map(|it| Some(format!("--{}", it.get_long()?))).collect()
            }
            Some(_) => self.keys(word).unwrap_or_default(),
        };
        found.retain(|it| it.starts_with(word));
        found
    }

    /// Keys with this prefix that are safe to show on a terminal.
    fn keys(&self, start: &str) -> CliResult<Vec<String>> {
        let db = Db::open_read_only(self.args.store.dir()?)?;
        let keyspace = session::keyspace(&self.args.store, &db)?;
        let range = range::in_keyspace(keyspace, KeyInterval::prefix(start.as_bytes()));
        let pairs = db.range(range::bounds(&range)).take(KEYS_MAX).map_while(Result::ok);
        let keys = pairs.filter_map(|(key, _)| String::from_utf8(key).ok());
        Ok(keys.filter(|key| encode::printable(key) == **key).collect())
    }
}

impl Completer for LineHelper {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        end: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let begin = line[..end].rfind(char::is_whitespace).map_or(0, |space| space + 1);
        let before = split(&line[..begin]).unwrap_or_default();
        let before: Vec<_> = before.into_iter().map(to_argument).collect();
        let quote = |word: String| match shlex::try_quote(&word) {
            Ok(quoted) => quoted.into_owned() + " ",
            Err(_) => word,
        };
        let found = self.candidates(&before, &line[begin..end]);
        Ok((begin, found.into_iter().map(quote).collect()))
    }
}

impl Validator for LineHelper {
    fn validate(&self, line: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        Ok(match split(line.input()) {
            Err(WordError::Unfinished) => ValidationResult::Incomplete,
            _ => ValidationResult::Valid(None),
        })
    }
}

impl Hinter for LineHelper {
    type Hint = String;
}
impl Highlighter for LineHelper {}
impl Helper for LineHelper {}
