//! The options that all lines of a prompt or script share, and the commands that exist only there: `use` and `help`.

use std::collections::HashSet;
use std::ffi::OsString;

use crate::Keyspace;
use crate::cli::args::{GlobalOption, IgnoredOption, definition, help};
use crate::cli::{CliResult, CommandError, Output};
use crate::commands::args::Args;
use crate::commands::command_table::Command;

/// The spellings of the option that selects a keyspace.
const KEYSPACE_OPTIONS: [&str; 3] = ["--keyspace", "--in", "--cf"];

const OWN_COMMANDS: &str = "\
help COMMAND        Show the arguments of a command
use KEYSPACE        Run the following commands in this keyspace
exit                Leave the prompt";

/// The options that apply to every line.
pub(super) struct LineDefaults {
    /// The program's name and its options, except the keyspace.
    words: Vec<OsString>,
    pub(super) keyspace: Option<String>,
    /// The warnings that earlier lines have got.
    ignored: HashSet<IgnoredOption>,
}

impl LineDefaults {
    pub(super) fn new(args: &Args) -> LineDefaults {
        let mut words = Vec::new();
        let mut given = args.words.iter();
        while let Some(word) = given.next() {
            let text = word.to_string_lossy();
            let name = text.split('=').next().unwrap_or_default();
            if !KEYSPACE_OPTIONS.contains(&name) {
                words.push(word.clone());
            } else if !text.contains('=') {
                given.next();
            }
        }
        LineDefaults { words, keyspace: args.store.keyspace.clone(), ignored: HashSet::new() }
    }

    /// Returns the complete command line for a line of input. Returns `None` if the line is empty,
    /// or if it was `use` or `help`. The case of the command's name is ignored.
    pub(super) fn interpret(
        &mut self,
        mut words: Vec<OsString>,
        out: &mut Output,
    ) -> CliResult<Option<Vec<OsString>>> {
        let Some(name) = words.first_mut() else { return Ok(None) };
        if !name.as_encoded_bytes().starts_with(b"-") {
            name.make_ascii_lowercase();
        }

        if words[0] == "use" {
            self.select_keyspace(&words[1..])?;
            return Ok(None);
        }

        if words[0] == "help" || words[0] == "?" {
            words = words[1..].iter().map(|word| word.to_ascii_lowercase()).collect();
            if words.first().is_none_or(|it| it == "help" || it == "use" || it == "exit") {
                out.bytes(format!("{}\n\n{OWN_COMMANDS}\n", help::overview::<Args>()).as_bytes())?;
                out.flush_stdout()?;
                return Ok(None);
            }
            // Drop any arguments, because `put KEY -h` is an error.
            let program = definition::<Args>();
            let is_nested =
                program.find_subcommand(&words[0]).is_some_and(clap::Command::has_subcommands);
            words.truncate(if is_nested { 2 } else { 1 });
            words.push("-h".into());
        }
        Ok(Some(self.words.iter().cloned().chain(words).collect()))
    }

    /// Parses a complete command line. A command that works on keys gets the keyspace of `use`,
    /// unless the line names another.
    pub(super) fn parse(&mut self, words: Vec<OsString>) -> Result<Args, clap::Error> {
        let mut args = crate::commands::args::parse_beach(words)?;
        if let Some(name) = &self.keyspace
            && args.store.keyspace.is_none()
            && args
                .verb
                .as_ref()
                .is_none_or(|it| Command::of(it).row().uses(GlobalOption::Keyspace))
        {
            args.words.insert(1, format!("--keyspace={name}").into());
            args.store.keyspace = Some(name.clone());
        }
        // The prompt itself needs `--db`, even if this command does not.
        args.ignored.retain(|it| it.option != GlobalOption::Db && self.ignored.insert(it.clone()));
        Ok(args)
    }

    fn select_keyspace(&mut self, words: &[OsString]) -> CliResult<()> {
        let name = if let [name] = words { name.to_str() } else { None };
        let name = name.ok_or_else(|| {
            CommandError::Usage("`use` takes one keyspace, as in: use users".to_owned())
        })?;
        Keyspace::check_name(name).map_err(CommandError::Usage)?;
        self.keyspace = (name != "default").then(|| name.to_owned());
        Ok(())
    }
}
