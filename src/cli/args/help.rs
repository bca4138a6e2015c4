//! Lays out the help of all programs: description, usage, commands, options, and then examples.
//!
//! The layout is added to a definition only when help is printed, so other commands do not pay for
//! it.

use clap::{Arg, Command};

use super::{Program, ProgramArgs};
use crate::cli::Status;
use crate::cli::output::terminal::width_of;

/// The headings of the options for other engines' stores, and for clusters. Few users need these options,
/// so only the long help of a command that uses them describes them.
pub(crate) const FOREIGN_HEADING: &str = "Options for other engines' stores";
pub(crate) const CLUSTER_HEADING: &str = "Options for a cluster";

/// The examples in each command's help, for all binaries, with one block per command name.
///
/// Each block runs from top to bottom in an empty directory, and fits 80 columns. A command's comment
/// stands beside it or above it. It contains `exit N` if the exit status is not 0, and `Ctrl-C` or
/// `Ctrl-D` if the command keeps running.
const EXAMPLES: &str = include_str!("../examples.txt");

/// The most examples that `-h` shows.
const SHORT_EXAMPLES_MAX: usize = 2;

/// Adds the layout of `--help`, or of `-h`, to a program and all its commands.
pub(crate) fn with_layout(program: Command, traits: &Program, is_long: bool) -> Command {
    let statuses = format!("Exit status:\n{}", Status::table());
    let width = width();
    map_commands(program.after_long_help(statuses), &|command, path| {
        let template = template(&command, traits, path, is_long, width);
        let is_program = !path.contains(' ');
        command.help_template(template).mut_args(|option| {
            if option.get_id() == "help" {
                option.hide_short_help(!is_program)
            } else if is_program && option.is_global_set() && is_foreign(&option) {
                option.hide(true)
            } else if is_for_few_users(&option) {
                hide_if_irrelevant(option, traits, path).hide_short_help(true)
            } else if option.is_global_set() && !is_program {
                // A command's template names its global options, so clap must not list them.
                option.hide(true)
            } else {
                hide_if_irrelevant(option, traits, path)
            }
        })
    })
}

fn is_foreign(option: &Arg) -> bool {
    option.get_help_heading() == Some(FOREIGN_HEADING)
}

fn is_for_few_users(option: &Arg) -> bool {
    matches!(option.get_help_heading(), Some(FOREIGN_HEADING | CLUSTER_HEADING))
}

/// Prepares a program and all its commands for manual pages. A page must be complete on its own, so
/// it describes the global options that apply. The examples are stored as `before_help`.
#[cfg(not(target_family = "wasm"))]
pub(crate) fn for_manual<A: ProgramArgs>() -> Command {
    let traits = &A::PROGRAM;
    map_commands(super::definition::<A>(), &|command, path| {
        let command = command.before_help(examples(path).unwrap_or_default());
        command.mut_args(|option| hide_if_irrelevant(option, traits, path))
    })
}

/// Lists the names of a program's commands, group by group.
#[cfg(not(target_family = "wasm"))]
pub(crate) fn overview<A: ProgramArgs>() -> String {
    let program = super::definition::<A>();
    let line = |(heading, names): &super::CommandGroup| {
        let names = names.iter().copied().filter(|name| program.find_subcommand(name).is_some());
        hang(&format!("{heading:20}"), 20, &names.collect::<Vec<_>>().join(" "), width())
    };
    (A::PROGRAM.groups)(/* is_long */ true).iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Changes a program and each of its commands. `change` also gets the path, like `beach put`.
fn map_commands(mut program: Command, change: &dyn Fn(Command, &str) -> Command) -> Command {
    fn visit(command: Command, path: &str, change: &dyn Fn(Command, &str) -> Command) -> Command {
        change(command, path).mut_subcommands(|inner| {
            let path = format!("{path} {}", inner.get_name());
            visit(inner, &path, change)
        })
    }
    // Building copies the global options into every command.
    program.build();
    let name = program.get_name().to_owned();
    visit(program, &name, change)
}

fn hide_if_irrelevant(option: Arg, traits: &Program, path: &str) -> Arg {
    let is_shown = !option.is_global_set() || traits.is_relevant(option.get_id().as_str(), path);
    if is_shown { option } else { option.hide(true) }
}

/// Returns the help template of a command. Clap does not wrap a template, so examples stay whole.
fn template(
    command: &Command,
    traits: &Program,
    path: &str,
    is_long: bool,
    width: usize,
) -> String {
    if let Some(text) = traits.short_help
        && !is_long
        && !path.contains(' ')
    {
        return text.to_owned();
    }

    let mut sections = vec!["{about}".to_owned(), "{usage-heading} {usage}".to_owned()];
    let groups = if path.contains(' ') { Vec::new() } else { (traits.groups)(is_long) };
    if groups.is_empty() {
        // Clap leaves an empty section for a command without arguments of its own.
        let is_own = |option: &Arg| !option.is_global_set() && option.get_id() != "help";
        if is_long || command.has_subcommands() || command.get_arguments().any(is_own) {
            sections.push("{all-args}".to_owned());
        }
    } else {
        for (title, names) in groups {
            let members = names.iter().filter_map(|name| command.find_subcommand(name));
            let rows: Vec<_> = members.map(|it| (it.get_name(), description(it))).collect();
            if !rows.is_empty() {
                sections.push(list(command, title, &rows, width));
            }
        }
        if !is_long && let Some(note) = traits.short_help_note {
            sections.push(note.to_owned());
        }
        if !traits.other_programs.is_empty() {
            let others = traits.other_programs.iter();
            let rows: Vec<_> = others.map(|(name, text)| (*name, (*text).to_owned())).collect();
            sections.push(list(command, "Other programs", &rows, width));
        }
        sections.push(heading(command, "Global options") + "\n{options}");
    }

    if let Some((program, _)) = path.split_once(' ')
        && command.get_arguments().any(Arg::is_global_set)
    {
        let relevant = command.get_arguments().filter(|option| {
            option.is_global_set() && traits.is_relevant(option.get_id().as_str(), path)
        });
        let listed = relevant.filter(|option| !is_for_few_users(option) && !option.is_hide_set());
        let names: Vec<_> = listed.filter_map(Arg::get_long).collect();
        let text = format!("--{}; see `{program} --help`", names.join(", --"));
        sections.push(hang(&(heading(command, "Global options") + " "), 2, &text, width));
    }

    if let Some(examples) = examples(path) {
        let selected = if is_long { None } else { short_examples(examples, command.get_name()) };
        sections.push(match selected {
            Some(lines) => format!("{}\n{lines}", heading(command, "Examples (more with --help)")),
            None => format!("{}\n{examples}", heading(command, "Examples")),
        });
    }
    sections.join("\n\n") + "{after-help}"
}

/// Returns a command's description with its aliases, for the list of commands.
fn description(command: &Command) -> String {
    let about = command.get_about().map(ToString::to_string).unwrap_or_default();
    let aliases: Vec<_> = command.get_visible_aliases().collect();
    match command.get_name() {
        "help" => "Print the help of a command".to_owned(),
        _ if aliases.is_empty() => about,
        _ => format!("{about} (also: {})", aliases.join(", ")),
    }
}

fn heading(command: &Command, title: &str) -> String {
    let style = command.get_styles().get_header();
    format!("{style}{title}:{style:#}")
}

/// Formats a heading and a row for each name and description.
fn list(command: &Command, title: &str, rows: &[(&str, String)], width: usize) -> String {
    const NAME_WIDTH_MIN: usize = "completions".len();
    let style = command.get_styles().get_literal();
    let name_width = rows.iter().map(|(name, _)| name.len()).fold(NAME_WIDTH_MIN, usize::max);
    let mut text = heading(command, title);
    for (name, description) in rows {
        let padding = " ".repeat(name_width - name.len());
        let label = format!("  {style}{name}{style:#}{padding}  ");
        text.push('\n');
        text += &hang(&label, name_width + 4, description, width);
    }
    text
}

/// Wraps text that follows a label. Continuation lines are indented by `indent` columns.
fn hang(label: &str, indent: usize, text: &str, width: usize) -> String {
    let indent = " ".repeat(indent);
    let options = textwrap::Options::new(width)
        .initial_indent(label)
        .subsequent_indent(&indent)
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::fill(text, options)
}

/// Returns the width at which clap wraps its own parts of the help.
fn width() -> usize {
    width_of(std::io::stdout()).unwrap_or(100)
}

/// Returns a command's block of examples, including any notes that follow them.
fn examples(path: &str) -> Option<&'static str> {
    let (_, rest) = EXAMPLES.split_once(&format!("# {path}\n"))?;
    rest.split("\n\n# ").next().map(str::trim_end)
}

/// Selects the first examples that consist of only this command and fit on one line.
fn short_examples(examples: &str, name: &str) -> Option<String> {
    let mut lines = Vec::new();
    let mut follows_start = false;
    for line in examples.lines().take_while(|line| !line.is_empty()) {
        // An example with a comment above it, or with a continuation, takes several lines.
        let is_continued = line.starts_with("  # ") || line.ends_with(['\\', '|']);
        let is_simple = !follows_start && !is_continued && !line.contains([';', '|', '$']);
        if is_simple && line.split(' ').any(|word| word == name) {
            lines.push(line);
        }
        follows_start = is_continued;
    }

    lines.truncate(SHORT_EXAMPLES_MAX);
    (!lines.is_empty()).then(|| lines.join("\n"))
}
