//! Finds the user's scripts, although the commands run in the test's directory.
//!
//! In `sh run.sh` or `./run.sh`, the user means a file in the directory where `beach-crash` was
//! started. Such a word is made absolute, unless the name also exists in the test's directory.
//!
//! Only the argument of a known interpreter counts as a script. Otherwise a command such as
//! `rm notes` or `sqlite3 shop.db` could be turned against a file of the user's.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf, is_separator};

use crate::shell_command;

/// The names of interpreters, without a version number.
const INTERPRETERS: &str = "sh ash bash dash ksh zsh fish python pypy node nodejs deno bun tsx \
    perl ruby php lua luajit tclsh java julia elixir escript Rscript go cmd powershell pwsh";

/// The commands that only run another command, apart from `timeout`, which takes a duration first.
const WRAPPERS: [&str; 3] = ["exec", "env", "stdbuf"];

/// The options of `timeout` whose value is the next word.
const TIMEOUT_OPTIONS: [&str; 4] = ["-s", "--signal", "-k", "--kill-after"];

/// The options of an interpreter that may come before its script.
const PLAIN_OPTIONS: [&str; 13] =
    ["-jar", "-u", "-B", "-S", "-w", "-e", "-x", "-eu", "-ex", "-eux", "/c", "/C", "-File"];

/// The characters that separate the words and the simple commands of a shell command.
const SEPARATORS: [char; 6] = [' ', '\t', '\n', ';', '&', '|'];

/// The role of the next word of a simple command.
#[derive(Clone, Copy)]
enum Role {
    Command,
    /// An option of `timeout`, or its duration.
    Duration,
    /// The value of an option of `timeout`.
    OptionValue,
    Script,
    Argument,
}

pub(super) struct ScriptFinder<'a> {
    /// The directory in which `beach-crash` was started.
    pub(super) start_dir: &'a Path,
    /// The directory in which the commands run.
    pub(super) dir: &'a Path,
}

impl ScriptFinder<'_> {
    /// Returns a program and its arguments, with the script made absolute.
    pub(super) fn in_words(&self, words: &[OsString]) -> Vec<OsString> {
        let mut role = Role::Command;
        let mut resolved = Vec::new();
        for word in words {
            match self.next_word(word, &mut role) {
                Some(script) => resolved.push(script.into_os_string()),
                None => resolved.push(word.clone()),
            }
        }
        resolved
    }

    /// Returns a shell command with its scripts made absolute.
    ///
    /// The text is left unchanged from the first `cd`, or from the first word that contains a quote,
    /// an expansion or other syntax. The meaning of later words is not known without a full parser.
    pub(super) fn in_shell(&self, text: &str) -> String {
        let is_plain = |c: char| c.is_alphanumeric() || is_separator(c) || "_-.+,:=@%".contains(c);
        let mut result = String::new();
        let mut rest = text;
        let mut role = Role::Command;
        for part in text.split_inclusive(SEPARATORS) {
            let (word, separator) = part.split_at(part.find(SEPARATORS).unwrap_or(part.len()));
            if !word.chars().all(is_plain) || matches!(word, "cd" | "pushd") {
                break;
            }

            let script = self.next_word(OsStr::new(word), &mut role);
            match script.as_deref().and_then(Path::to_str) {
                Some(script) => result += &shell_command::quote(script),
                None => result += word,
            }
            result += separator;
            if !matches!(separator, " " | "\t") {
                role = Role::Command;
            }
            rest = &rest[part.len()..];
        }
        result + rest
    }

    /// Returns the files in the starting directory that these words name, as relative paths.
    pub(super) fn named_in(&self, words: &[OsString]) -> BTreeSet<PathBuf> {
        let mut files = BTreeSet::new();
        for word in words {
            let word = word.to_string_lossy();
            let parts = word.split(|c: char| SEPARATORS.contains(&c) || "'\"<>=".contains(c));
            for part in parts.chain([&*word]) {
                let path = Path::new(part.strip_prefix("$BEACH_START_DIR/").unwrap_or(part));
                let path = path.strip_prefix(self.start_dir).unwrap_or(path);
                if path.is_relative() && self.start_dir.join(path).is_file() {
                    files.insert(path.to_owned());
                }
            }
        }
        files
    }

    /// Returns advice for the end of a message about a shell command, if the message names a file that
    /// exists only in the starting directory.
    pub(super) fn advice(&self, message: &str) -> String {
        self.misplaced_file(message).map_or(String::new(), |name| advise(&name, "BEACH_START_DIR"))
    }

    /// Returns advice for the end of a message about the failure of this program in its first run.
    pub(super) fn program_advice(&self, message: &str, program: &[OsString]) -> String {
        let Some(name) = self.misplaced_file(message) else {
            return "\n  the program runs in the test's directory, so a file in the current directory needs its full path".to_owned();
        };
        // No shell of the test reads the program's words, so the user's own shell must expand the path.
        let is_the_file = |word: &OsString| {
            let word = word.to_string_lossy();
            let value = word.rsplit('=').next().unwrap_or_default();
            self.start_dir.join(value) == self.start_dir.join(&name)
        };
        advise(&name, if program.iter().any(is_the_file) { "PWD" } else { "BEACH_START_DIR" })
    }

    /// Returns the first file that a message names, and that exists only in the starting directory.
    fn misplaced_file(&self, message: &str) -> Option<PathBuf> {
        let words = message.split(|c: char| c.is_whitespace() || ":'\"`‘’".contains(c));
        let mut names =
            words.map(Path::new).map(|path| path.strip_prefix(self.dir).unwrap_or(path));
        let name = names.find(|name| {
            name.is_relative()
                && self.start_dir.join(name).is_file()
                && !self.dir.join(name).exists()
        })?;
        Some(name.to_owned())
    }

    /// Advances `role` past this word. Returns the absolute path if the word names a script.
    fn next_word(&self, word: &OsStr, role: &mut Role) -> Option<PathBuf> {
        let text = word.to_string_lossy();
        let is_script = match *role {
            _ if text.is_empty() => false,
            // A wrapper, its options and its variables come before the real command.
            Role::Command
                if WRAPPERS.contains(&&*text) || text.starts_with('-') || text.contains('=') =>
            {
                false
            }
            Role::Command if text == "timeout" => {
                *role = Role::Duration;
                false
            }
            Role::Duration => {
                if TIMEOUT_OPTIONS.contains(&&*text) {
                    *role = Role::OptionValue;
                } else if !text.starts_with('-') {
                    *role = Role::Command;
                }
                false
            }
            Role::OptionValue => {
                *role = Role::Duration;
                false
            }
            Role::Command => {
                *role = if is_interpreter(&text) { Role::Script } else { Role::Argument };
                text.contains(is_separator)
            }
            Role::Script if PLAIN_OPTIONS.contains(&&*text) => false,
            // This word is a subcommand in `go run` and `deno run`.
            Role::Script if text == "run" && !self.start_dir.join(word).is_file() => false,
            Role::Script => {
                *role = Role::Argument;
                true
            }
            Role::Argument => false,
        };
        if !is_script {
            return None;
        }

        let path = self.start_dir.join(word);
        let is_only_in_start_dir =
            path.is_file() && self.dir.join(word).symlink_metadata().is_err();
        is_only_in_start_dir.then_some(path)
    }
}

/// Advises to write the name of a file after the variable that holds the starting directory.
fn advise(name: &Path, variable: &str) -> String {
    let quoted = shell_command::quote(name);
    let is_plain = name.as_os_str() == OsStr::new(&quoted);
    let path = if is_plain {
        format!("\"${variable}/{quoted}\"")
    } else {
        format!("\"${variable}\"/{quoted}")
    };
    format!(
        "\n  the commands run in the test's directory; to use {} from the current directory, write {path}",
        name.display()
    )
}

fn is_interpreter(command: &str) -> bool {
    let name = command.rsplit(is_separator).next().unwrap_or(command).trim_end_matches(".exe");
    let name = name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.');
    INTERPRETERS.split_whitespace().any(|known| known == name)
}

#[cfg(test)]
#[allow(clippy::disallowed_methods)]
mod tests {
    use super::*;

    /// `@` stands for the start directory, whose name contains a space.
    #[test]
    fn only_scripts_are_made_absolute() {
        let home = tempfile::tempdir().unwrap();
        let start_dir = home.path().join("my work");
        let dir = home.path().join("scratch");
        for (parent, name) in [(&start_dir, "a.sh"), (&start_dir, "both.sh"), (&dir, "both.sh")] {
            std::fs::create_dir_all(parent).unwrap();
            std::fs::write(parent.join(name), "").unwrap();
        }

        let finder = ScriptFinder { start_dir: &start_dir, dir: &dir };
        for (text, expected) in [
            ("sh a.sh a.sh", "sh '@/a.sh' a.sh"),
            ("./a.sh && N=1  python3.12 -u a.sh", "'@/./a.sh' && N=1  python3.12 -u '@/a.sh'"),
            ("sh a.sh; echo 'x; sh a.sh y'", "sh '@/a.sh'; echo 'x; sh a.sh y'"),
            ("stdbuf -oL ./a.sh", "stdbuf -oL '@/./a.sh'"),
            ("stdbuf -oL rm ./a.sh", "stdbuf -oL rm ./a.sh"),
            ("timeout 60 sh a.sh", "timeout 60 sh '@/a.sh'"),
            (
                "timeout -s KILL --foreground 1m ./a.sh",
                "timeout -s KILL --foreground 1m '@/./a.sh'",
            ),
            ("timeout 60 rm ./a.sh", "timeout 60 rm ./a.sh"),
            ("go run a.sh", "go run '@/a.sh'"),
            ("rm a.sh", "rm a.sh"),
            ("python3 -mgzip a.sh", "python3 -mgzip a.sh"),
            ("a.sh", "a.sh"),
            ("sh both.sh", "sh both.sh"),
            ("sh absent.sh", "sh absent.sh"),
            ("cd sub; sh a.sh", "cd sub; sh a.sh"),
        ] {
            assert_eq!(finder.in_shell(text), expected.replace('@', start_dir.to_str().unwrap()));
        }

        let words = finder.in_words(&["sh".into(), "a.sh".into()]);
        assert_eq!(words, [OsString::from("sh"), start_dir.join("a.sh").into_os_string()]);
    }
}
