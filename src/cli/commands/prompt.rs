//! `beach --db DIR` without a command: a prompt on a terminal, otherwise a script on standard input.
//!
//! Each line holds the arguments that would follow `beach --db DIR`, quoted as in a shell. At the
//! prompt, each command runs in its own process, so that Ctrl-C ends the command and not the
//! session. A script runs in this process and stops at the first error. It keeps the store open as
//! long as more input is ready.

mod session;

use std::env;
use std::ffi::OsString;
use std::io::{self, BufRead, IsTerminal, Read};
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

use crate::Db;
use crate::cli::args::{definition, help};
use crate::cli::{Args, CliResult, CommandError, Output, ShutdownGuard, Status, encode};
use crate::cli::{input, range, store};
use crate::inspect::versions::KeyRange;
use crate::runtime::processes::own_executable;
use crate::text::charset;
use session::Session;

/// The most keys that completion offers.
const KEYS_MAX: usize = 200;

/// The longest command in a script, in bytes.
const COMMAND_SIZE_MAX: usize = 64 << 20;

/// Reads and runs commands until the input ends. Without a store, shows how to begin instead.
pub(super) fn prompt(args: &Args, out: &mut Output) -> CliResult {
    if args.store.dir_if_given().is_none() {
        out.usage(help::FIRST_SCREEN);
        return Ok(Status::Usage);
    }

    if io::stdin().is_terminal() && out.is_terminal() {
        return run_interactive(args, out);
    }

    store::STDIN_IS_SCRIPT.set(true);
    let ran = match charset::utf8(input::standard_input(), None) {
        Ok(input) => run_script(args, input, out),
        Err(error) => Err(script_read_error(error)),
    };
    let released = store::release();
    let status = ran?;
    released?;
    Ok(status)
}

/// Converts an error from reading the script. The reader releases the store while it waits for
/// input, so the I/O error may wrap an error from closing the store.
fn script_read_error(error: io::Error) -> CommandError {
    error.downcast().unwrap_or_else(CommandError::trying("read standard input"))
}

/// Converts a word of a script. On Windows, `run_script` has checked that the word is UTF-8.
fn to_argument(word: Vec<u8>) -> OsString {
    cfg_select! {
        unix => std::os::unix::ffi::OsStringExt::from_vec(word),
        _ => String::from_utf8_lossy(&word).into_owned().into(),
    }
}

/// Splits a line into words like a shell; `None` if a quote is still open.
fn split(line: &[u8]) -> Option<Vec<OsString>> {
    if cfg!(windows) { split_posix(&protect_path_separators(line)) } else { split_posix(line) }
}

fn split_posix(line: &[u8]) -> Option<Vec<OsString>> {
    let mut words = shlex::bytes::Shlex::new(line);
    let found = words.by_ref().map(to_argument).collect();
    (!words.had_error).then_some(found)
}

/// Doubles each unquoted backslash before an ordinary character, so that a Windows path such as
/// `D:\backups` keeps it. A backslash still escapes white space, a quote, `#` or another backslash.
fn protect_path_separators(line: &[u8]) -> Vec<u8> {
    let mut protected = Vec::with_capacity(line.len());
    let mut quote = None;
    let mut bytes = line.iter().copied();
    while let Some(byte) = bytes.next() {
        protected.push(byte);
        match (quote, byte) {
            (None, b'\'' | b'"') => quote = Some(byte),
            (Some(open), _) if byte == open => quote = None,
            (None | Some(b'"'), b'\\') => {
                let Some(next) = bytes.next() else { break };
                if quote.is_none() && !next.is_ascii_whitespace() && !b"\\'\"#".contains(&next) {
                    protected.push(b'\\');
                }
                protected.push(next);
            }
            _ => {}
        }
    }
    protected
}

/// Returns the quote that is still open at the end of `text`, or an empty string if `text` ends
/// with a backslash. Returns `None` if the command is complete.
fn open_quote(text: &[u8]) -> Option<&'static str> {
    let closes = |end: &str| split(&[text, end.as_bytes()].concat()).is_some();
    if split(text).is_some() {
        return None;
    }
    // Try each possible ending to see which completes the command. Every ending starts with a line
    // feed, which completes the escape sequence if `text` ends with a backslash.
    if closes("\n") {
        Some("")
    } else if closes("\n'") {
        Some("'")
    } else {
        Some("\"")
    }
}

fn run_script(args: &Args, mut input: impl BufRead, out: &mut Output) -> CliResult {
    let mut session = Session::new(args);
    let mut status = Status::Done;
    let mut has_run = false;
    // The current command: its text so far, its first line, and the quote that is still open.
    let mut text = Vec::new();
    let mut began = 1;
    let mut open = "";

    for number in 1.. {
        let start = text.len();
        let room = (COMMAND_SIZE_MAX + 1).saturating_sub(text.len());
        let size = input
            .by_ref()
            .take(room as u64)
            .read_until(b'\n', &mut text)
            .map_err(script_read_error)?;
        if text.len() > COMMAND_SIZE_MAX {
            let limit = COMMAND_SIZE_MAX >> 20;
            return Err(CommandError::Usage(format!(
                "line {began}: the command is longer than {limit} MiB; close its quote, or use --value-file"
            )));
        }
        if size == 0 {
            break;
        }

        // Strip Windows line endings too, including those inside a multi-line command.
        for ending in [b'\n', b'\r'] {
            if text[start..].ends_with(&[ending]) {
                text.pop();
            }
        }
        if cfg!(windows) && str::from_utf8(&text[start..]).is_err() {
            let why = "a script must be UTF-8 on Windows; give other bytes with --enc hex";
            return Err(CommandError::Usage(format!("line {number}: {why}")));
        }

        // Only the new line is examined, so that an unclosed quote does not make the cost quadratic.
        let unclosed = open_quote(&[open.as_bytes(), &text[start..]].concat());
        let words = if unclosed.is_none() { split(&text) } else { None };
        let Some(words) = words else {
            open = unclosed.or_else(|| open_quote(&text)).unwrap_or_default();
            // Outside quotes, a backslash joins the next line. Remove it here, because `split`
            // would turn it into an empty word.
            if open.is_empty() {
                text.pop();
            } else {
                text.push(b'\n');
            }
            continue;
        };

        open = "";
        let at = std::mem::replace(&mut began, number + 1);
        text.clear();
        has_run |= !words.is_empty();
        let ended = run_line(&mut session, words, out)
            .map_err(CommandError::during(format!("line {at}")))?;
        status = status.combine(ended);
    }

    if !text.is_empty() {
        return Err(CommandError::Usage(format!(
            "line {began}: a quote is not closed, or the last line ends with a backslash"
        )));
    }
    if !has_run {
        let what = "no command given, as an argument or on standard input; see: beach --help";
        return Err(CommandError::Usage(what.to_owned()));
    }
    out.flush_stdout()?;
    Ok(status)
}

fn run_line(session: &mut Session, words: Vec<OsString>, out: &mut Output) -> CliResult {
    let Some(words) = session.interpret(words, out)? else { return Ok(Status::Done) };
    let args = match session.parse(words) {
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
    let status = super::run(&args, &mut out).and_then(|status| out.end_decoding(status))?;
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
    let mut session = Session::new(args);
    loop {
        let keyspace = session.keyspace.as_ref().map(|it| format!("[{it}]")).unwrap_or_default();
        let prompt = format!("{}> ", encode::printable(&format!("{name}{keyspace}")));
        if let Some(helper) = editor.helper_mut() {
            helper.args.store.keyspace.clone_from(&session.keyspace);
        }
        let line = match editor.readline(&prompt) {
            Ok(line) => line,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(failed(error)),
        };

        let words = split(line.as_bytes()).unwrap_or_default();
        let is_exit =
            |word: &OsString| ["exit", "quit"].iter().any(|it| word.eq_ignore_ascii_case(it));
        if matches!(&words[..], [word] if is_exit(word)) {
            break;
        }
        let words = match session.interpret(words, out) {
            Ok(Some(words)) => words,
            Ok(None) => continue,
            Err(failure) => {
                out.error(&failure);
                continue;
            }
        };
        // If the line is invalid, the command's own process reports the error.
        let words = session.parse(words.clone()).map_or(words, |parsed| parsed.words);

        let signals = ShutdownGuard::begin();
        let mut command = Command::new(&program);
        // With the store in its environment too, a command that needs no store does not warn.
        command.env("BEACH_DB", dir);
        command.args(&words[1..]).status().map_err(CommandError::trying("start a command"))?;
        match signals.check() {
            // Ctrl-C was meant for the command.
            Ok(()) | Err(CommandError::Signal(SIGINT)) => {}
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
        let keyspace = store::keyspace(&self.args, &db)?;
        let range = range::in_keyspace(keyspace, KeyRange::prefix(start.as_bytes()));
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
        let before = split(&line.as_bytes()[..begin]).unwrap_or_default();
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
        Ok(match split(line.input().as_bytes()) {
            Some(_) => ValidationResult::Valid(None),
            None => ValidationResult::Incomplete,
        })
    }
}

impl Hinter for LineHelper {
    type Hint = String;
}
impl Highlighter for LineHelper {}
impl Helper for LineHelper {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_windows_path_keeps_its_backslashes_and_escapes_still_work() {
        for (line, expected) in [
            (r"backup D:\backups\shop", &["backup", r"D:\backups\shop"][..]),
            (r"put a\ b C:\\temp\new", &["put", "a b", r"C:\temp\new"]),
            (
                r#"'\\host\share' "C:\a \"b\" \c" \'d\e"#,
                &[r"\\host\share", r#"C:\a "b" \c"#, r"'d\e"],
            ),
            ("put \\\nk \\#v", &["put", "k", "#v"]),
        ] {
            let words = split_posix(&protect_path_separators(line.as_bytes()));
            assert_eq!(words.expect(line), expected);
        }
    }
}
