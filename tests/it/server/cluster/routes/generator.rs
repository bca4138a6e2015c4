//! Generates command lines from the help of `beach`, with ordinary arguments and odd ones.

use std::fmt;

use beachdb::lab::SeededRng;
use serde_json::json;

use crate::cli::help::{listed_commands, output};

/// An argument that begins with this, and ends with a byte N, stands for the seqno of the mark that
/// is N marks old.
pub(super) const MARK: &str = "\0mark";

const KEYS: [&str; 10] = ["a", "a:1", "a:2", "a:3", "b", "b:1", "b:2", "c:1", "n", "z"];
const KEYSPACES: [&str; 6] = ["users", "users", "users", "default", "other", ""];
const LARGEST: &str = "18446744073709551615";

/// The largest key that a server accepts, and a key that no store accepts.
const LONG_KEY_SIZES: [usize; 2] = [65_519, 70_000];

/// Shortens the bound of a range delete to the server's size limit, which only a server applies to it.
fn bound(text: &[u8]) -> &[u8] {
    &text[..text.len().min(LONG_KEY_SIZES[0])]
}

pub(super) struct CommandLine {
    pub(super) words: Vec<Vec<u8>>,
    pub(super) input: Vec<u8>,
}

impl CommandLine {
    pub(super) fn of(text: &str) -> CommandLine {
        CommandLine { words: text.split(' ').map(Vec::from).collect(), input: Vec::new() }
    }

    pub(super) fn has_word(&self, word: &str) -> bool {
        self.words.iter().any(|it| it == word.as_bytes())
    }
}

impl fmt::Display for CommandLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for word in &self.words {
            match word.len() {
                0..100 => write!(f, "'{}' ", word.escape_ascii())?,
                size => write!(f, "({size} bytes) ")?,
            }
        }
        write!(f, "< '{}'", self.input[..self.input.len().min(400)].escape_ascii())
    }
}

/// An option or a positional argument, as the help shows it.
#[derive(Clone)]
struct Parameter {
    /// The long name of an option, or an empty text.
    name: String,
    /// The placeholder of its value, such as `KEY`.
    placeholder: Option<String>,
    /// Whether the usage line requires the argument.
    is_required: bool,
    is_repeated: bool,
}

struct Definition {
    name: String,
    own: Vec<Parameter>,
    global: Vec<Parameter>,
}

/// Returns the parameters that a help page lists.
fn parameters(help: &str) -> Vec<Parameter> {
    let usage = help.lines().find(|line| line.starts_with("Usage:")).expect("a usage line");
    let mut found = Vec::new();
    for line in help.lines().take_while(|line| *line != "Examples:") {
        // A description is indented further than its parameter.
        let Some(line) = line.strip_prefix("  ").filter(|line| !line.starts_with("     ")) else {
            continue;
        };
        let label = line.trim_start().split("  ").next().unwrap_or_default();
        let name = label.split([' ', '[']).find(|word| word.starts_with("--")).unwrap_or_default();
        if name.is_empty() && !label.starts_with(['<', '[']) {
            continue;
        }

        // The optional value of an option such as `--escapes[=<yes|no>]` is left out.
        let value = label.rsplit(' ').next().filter(|word| word.starts_with(['<', '[']));
        found.push(Parameter {
            name: name.to_owned(),
            placeholder: value.map(|word| word.trim_matches(['<', '>', '[', ']', '.']).to_owned()),
            is_required: label.starts_with('<') || (!name.is_empty() && usage.contains(name)),
            is_repeated: label.ends_with("..."),
        });
    }
    found
}

pub(super) struct Generator {
    rng: SeededRng,
    commands: Vec<Definition>,
    mark_count: usize,
}

impl Generator {
    /// The lists name the commands and the options to leave out, separated by spaces.
    pub(super) fn new(seed: u64, other_commands: &str, other_options: &[&str]) -> Generator {
        let is_wanted = |it: &Parameter| {
            let mut names = other_options.iter().flat_map(|list| list.split(' '));
            !names.any(|name| name == it.name) && it.placeholder.as_deref() != Some("DIR")
        };
        let main_help = output(&["beach", "--help"], "500");
        let global = parameters(&main_help);

        let mut commands = Vec::new();
        for name in listed_commands(&main_help) {
            if other_commands.split(' ').any(|other| other == name) {
                continue;
            }
            let help = output(&["beach", name, "--help"], "500");
            let listed = help.lines().find(|line| line.starts_with("Global options:")).expect(name);
            let applies =
                |it: &&Parameter| listed.split([' ', ',', ';']).any(|word| word == it.name);
            // The options for other engines' stores come last.
            let own = parameters(help.split("Options for other").next().unwrap_or_default());
            commands.push(Definition {
                name: name.to_owned(),
                own: own.into_iter().filter(is_wanted).collect(),
                global: global.iter().filter(applies).filter(|it| is_wanted(it)).cloned().collect(),
            });
        }
        Generator { rng: SeededRng::new(seed, 0), commands, mark_count: 0 }
    }

    /// Returns a command that writes most of the ordinary keys.
    pub(super) fn refill(&mut self) -> CommandLine {
        let keyspace = self.rng.one_of(&["default", "default", "users"]);
        let mut line = CommandLine::of(&format!("--in {keyspace} load --format tsv"));
        for key in KEYS {
            if self.rng.below(4) > 0 {
                line.input.extend(format!("{key}\t{}\n", self.rng.below(3)).as_bytes());
            }
        }
        line
    }

    pub(super) fn next(&mut self, mark_count: usize) -> CommandLine {
        self.mark_count = mark_count;
        let index = self.rng.below(self.commands.len() as u64) as usize;
        let Definition { name, own, global } = &self.commands[index];
        let name = name.clone();
        let mut own = own.clone();
        let global = global.clone();
        // The usage line requires one of its options, and not all of them.
        let required: Vec<usize> =
            (0..own.len()).filter(|at| own[*at].is_required && !own[*at].name.is_empty()).collect();
        if !required.is_empty() {
            own[self.rng.one_of(&required)].is_required = false;
        }

        let mut words = vec![Vec::from(name.as_str())];
        let mut positionals = Vec::new();
        for parameter in &own {
            let odds = if parameter.name.is_empty() { 2 } else { 2 + own.len() as u64 / 2 };
            if !parameter.is_required && self.rng.below(odds) > 0 {
                continue;
            }
            if !parameter.name.is_empty() {
                words.extend(self.option(parameter));
                continue;
            }
            let count = if parameter.is_repeated { 1 + self.rng.below(3) } else { 1 };
            for _ in 0..count {
                positionals.extend(self.value(parameter));
            }
        }
        for parameter in &global {
            let odds = if matches!(&*parameter.name, "--keyspace" | "--json") { 4 } else { 16 };
            if self.rng.below(odds) == 0 {
                words.extend(self.option(parameter));
            }
        }

        if name == "del" {
            words = words.iter().map(|word| bound(word).to_vec()).collect();
        }

        words.push("--".into());
        words.extend(positionals);
        let input = self.input(&name);
        CommandLine { words, input }
    }

    fn option(&mut self, parameter: &Parameter) -> Vec<Vec<u8>> {
        std::iter::once(Vec::from(parameter.name.as_str())).chain(self.value(parameter)).collect()
    }

    fn value(&mut self, parameter: &Parameter) -> Option<Vec<u8>> {
        let choices: &[&str] = match (&*parameter.name, parameter.placeholder.as_deref()?) {
            ("--to-seq", _) if self.rng.below(8) > 0 => {
                let age = self.rng.below(self.mark_count.min(2) as u64) as u8;
                return Some([MARK.as_bytes(), &[age]].concat());
            }
            // Other seqnos and times mean different writes in each store.
            ("--to-seq", _) => &["0", LARGEST],
            ("--undo-delete", _) => &["0", LARGEST, "2..1"],
            ("--to-time", _) => &["1h", "@0", ""],
            ("--keyspace", _) | (_, "KEYSPACE") => &KEYSPACES,
            (_, "KEY" | "PREFIX" | "OLD" | "NEW" | "VALUE") => return Some(self.bytes()),
            (_, "PATTERN") => &["*", "a*", "a:?", "*:1", "[ab]:*", "b", "k*", "", "[", "\\"],
            (_, "N" | "LINES") => &["1", "2", "3", "1000", "0", LARGEST],
            (_, "BY") => &["1", "-5", "0", "9223372036854775807", "-9223372036854775808", LARGEST],
            (_, "TIME") => &["1h", "1h", "30d", "never", "0", LARGEST, "9223372036854775807ms", ""],
            (_, "FILE") => &["-"],
            (_, "FORMAT") => &["tsv", "ndjson"],
            (_, "ENCODING") => &["escape", "escape", "hex", "base64"],
            (_, "KIND") => &["json", "text", "uint-be"],
            (_, "COLUMN") => &["key", "value"],
            (_, "NAMES") => &["key,value", "value,key", "key"],
            (_, "TEXT") => &[":", ":", "a", ""],
            (_, "CHARACTER") => &["tab", ","],
            (_, "POSITION") => &["now", ""],
            (_, "WHEN") => &["never", "always"],
            ("--charset", _) => &["utf-8", "windows-1252"],
            (name, placeholder) => panic!("add the values of {name} {placeholder} to this list"),
        };
        Some(self.rng.one_of(choices).into())
    }

    /// Returns a key or a value.
    fn bytes(&mut self) -> Vec<u8> {
        match self.rng.below(24) {
            0..3 => Vec::new(),
            3 => vec![0xff],
            4 => b"\xff\xff\x01a".to_vec(),
            5 => br"a\x00\t".to_vec(),
            6 => vec![b'k'; self.rng.one_of(&LONG_KEY_SIZES)],
            7..10 => self.rng.one_of(&["0", "1", "a:", LARGEST]).into(),
            _ => self.rng.one_of(&KEYS).into(),
        }
    }

    /// Returns the standard input of a command.
    fn input(&mut self, command: &str) -> Vec<u8> {
        let mut text = String::new();
        let line_count = if matches!(command, "apply" | "load") { self.rng.below(5) } else { 0 };
        for _ in 0..line_count {
            let key = String::from_utf8_lossy(&self.bytes()).into_owned();
            let other = String::from_utf8_lossy(&self.bytes()).into_owned();
            if command != "apply" {
                text += &format!("{key}\t{other}\n");
                continue;
            }

            let from = String::from_utf8_lossy(bound(key.as_bytes()));
            let to = String::from_utf8_lossy(bound(other.as_bytes()));
            let mut operation = match self.rng.below(9) {
                0 => json!({"op": "del", "key": key}),
                1 => json!({"op": "del_range", "from": from, "to": to}),
                2 => json!({"op": "del_range", "from": from}),
                3 => json!({"op": "incr", "key": key, "by": self.rng.one_of(&[1, 0, i64::MAX])}),
                4 => json!({"op": "expect", "key": key, "value": other}),
                5 => json!({"op": "commit"}),
                6 => json!({"op": "put", "key": key, "value": other, "ttl": "1h"}),
                _ => json!({"op": "put", "key": key, "value": other}),
            };
            if operation["op"] != "commit" && self.rng.below(4) == 0 {
                operation["keyspace"] = self.rng.one_of(&KEYSPACES).into();
            }
            text += &format!("{operation}\n");
        }
        text.into_bytes()
    }
}
