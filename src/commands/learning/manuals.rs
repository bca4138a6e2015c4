//! `completions` and `man`: generated for all binaries from the same definitions as the help.

use std::path::Path;

use clap::Command;
use clap_complete::Shell;

use crate::cli::args::definition;
use crate::cli::args::help::for_manual;
use crate::cli::{ByteString, CliResult, CommandError, Output, Status, fields, plural};
use crate::commands::args::Args;
use crate::crash::args::CrashArgs;
use crate::dump::args::{ManifestArgs, TableArgs, WalArgs};

fn all_programs() -> [Command; 5] {
    [
        definition::<Args>(),
        definition::<WalArgs>(),
        definition::<TableArgs>(),
        definition::<ManifestArgs>(),
        definition::<CrashArgs>(),
    ]
}

/// Returns the dump program that a command of `beach` runs, if there is one.
fn dump_program(command: &str) -> Option<Command> {
    match command {
        "wal" => Some(definition::<WalArgs>()),
        "sst" => Some(definition::<TableArgs>()),
        "manifest" => Some(definition::<ManifestArgs>()),
        _ => None,
    }
}

/// Prints a shell's completion script.
pub(crate) fn completions(shell: Shell, out: &mut Output) -> CliResult {
    let scripts = all_programs().map(|mut program| {
        let name = program.get_name().to_owned();
        program = program.mut_subcommands(with_dump_options);
        // The generator panics if a write fails, so it writes to memory first.
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut program, &name, &mut script);
        (name, String::from_utf8_lossy(&script).into_owned())
    });
    let script = match shell {
        Shell::Bash => scripts.map(|(name, script)| for_bash(&name, &script)).concat(),
        Shell::Zsh => for_zsh(&scripts),
        _ => scripts.map(|(_, script)| script).concat(),
    };
    print(script.as_bytes(), out)
}

/// Replaces a command that runs a dump program by the definition of that program.
fn with_dump_options(command: Command) -> Command {
    let Some(program) = dump_program(command.get_name()) else { return command };
    let name = ["wal", "sst", "manifest"].into_iter().find(|name| *name == command.get_name());
    program.name(name.unwrap_or_default()).about(command.get_about().cloned().unwrap_or_default())
}

/// Corrects two faults of the generated script for one program.
fn for_bash(name: &str, script: &str) -> String {
    // The generator has two spellings for a name with a hyphen, so it misses the subcommands.
    let script = script.replace(&name.replace('-', "__subcmd__"), &name.replace('-', "__"));
    // Without an offer, bash completes a path itself, and quotes it correctly.
    script.replace(r#"COMPREPLY=($(compgen -f "${cur}"))"#, "COMPREPLY=()")
}

/// Combines the scripts of all programs into one script that zsh can also autoload from its `fpath`
/// as the file `_beach`. In that mode zsh reads only one `#compdef` line, and runs the whole file
/// as the function `_beach`.
fn for_zsh(scripts: &[(String, String)]) -> String {
    let functions = scripts.iter().map(|(_, script)| {
        let (_, script) = script.split_once('\n').unwrap_or_default();
        script.split("\nif [ \"$funcstack[1]\"").next().unwrap_or_default()
    });
    let names = scripts.iter().map(|(name, _)| &name[..]).collect::<Vec<_>>().join(" ");
    let functions = functions.collect::<Vec<_>>().join("\n");
    format!(
        "#compdef {names}\n{functions}\n\
         for program in {names}; do compdef \"_$program\" \"$program\"; done\n\
         if [ \"$funcstack[1]\" = \"_beach\" ]; then \"_$service\" \"$@\"; fi\n"
    )
}

/// Prints the manual page of `beach` or of one command.
pub(crate) fn man(command: Option<&str>, out: &mut Output) -> CliResult {
    let all = for_manual::<Args>();
    let page = match command {
        None => all,
        Some("wal") => for_manual::<WalArgs>(),
        Some("sst") => for_manual::<TableArgs>(),
        Some("manifest") => for_manual::<ManifestArgs>(),
        Some(name) => all.find_subcommand(name).cloned().ok_or_else(|| {
            CommandError::Usage(format!("there is no command {name:?}; run: beach --help"))
        })?,
    };
    let (_, text) = manual(page)?;
    print(&text, out)
}

/// Writes the manual pages of all binaries and their commands into a directory.
#[allow(clippy::disallowed_methods, reason = "manual pages are not part of a store")]
pub(crate) fn install_manuals(dir: &Path, out: &mut Output) -> CliResult {
    crate::vfs::expect_parent(dir)?;
    std::fs::create_dir_all(dir).map_err(CommandError::file("create", dir))?;
    let mut left = vec![
        for_manual::<Args>(),
        for_manual::<WalArgs>(),
        for_manual::<TableArgs>(),
        for_manual::<ManifestArgs>(),
        for_manual::<CrashArgs>(),
    ];
    let mut count = 0;
    let mut bytes = 0;
    while let Some(page) = left.pop() {
        // A dump program has its own page, which a page for `beach manifest` would overwrite.
        let has_page = |it: &&Command| !it.is_hide_set() && dump_program(it.get_name()).is_none();
        left.extend(page.get_subcommands().filter(has_page).cloned());

        let own = page.get_name().to_owned();
        let mut aliases: Vec<String> = page.get_visible_aliases().map(str::to_owned).collect();
        if own == "beach" && cfg!(all(feature = "server", unix)) {
            aliases.push("beach-server".to_owned());
        }
        let (name, text) = manual(page)?;
        let aliases = aliases.iter().map(|alias| {
            let link = format!(".so man1/{name}\n").into_bytes();
            (name.replace(&own, alias), link)
        });
        for (name, text) in aliases.chain([(name.clone(), text)]) {
            let path = dir.join(name);
            std::fs::write(&path, &text).map_err(CommandError::file("write", &path))?;
            count += 1;
            bytes += text.len();
        }
    }
    out.hint(format_args!("wrote {} to {}", plural(count, "manual page"), dir.display()));
    out.end(Status::Done, fields!(bytes))
}

/// A manual page and its file name. The exit statuses and the examples come last, as is usual in manual pages.
fn manual(mut page: Command) -> CliResult<(String, Vec<u8>)> {
    let usage = page.render_usage().to_string();
    let examples = page.get_before_help().map(ToString::to_string).unwrap_or_default();
    let page =
        clap_mangen::Man::new(page.before_help(None).after_long_help(format!("\n{examples}\n")));
    let mut text = Vec::new();
    page.render(&mut text).map_err(CommandError::output)?;

    let statuses = Status::table().replace("\n  ", "\n.br\n  ");
    // The roff request `.nf` keeps each example command on one line.
    let headings = format!(".SH \"EXIT STATUS\"\n{statuses}\n.SH EXAMPLES\n.nf");
    let text = String::from_utf8_lossy(&text).replace(".SH EXTRA", &headings);
    Ok((page.get_filename(), with_synopsis(&text, &usage).into_bytes()))
}

/// Replaces the synopsis of a manual page with the usage lines of the help. The generated synopsis
/// lists every option without its value, and omits the arguments that the help hides.
fn with_synopsis(page: &str, usage: &str) -> String {
    let Some((before, rest)) = page.split_once(".SH SYNOPSIS\n") else { return page.to_owned() };
    let after = rest.find(".SH ").map_or("", |start| &rest[start..]);
    let lines = usage.trim_start_matches("Usage:").lines();
    let lines: Vec<_> = lines.map(|line| line.trim().replace('-', "\\-")).collect();
    format!("{before}.SH SYNOPSIS\n{}\n{after}", lines.join("\n.br\n"))
}

/// Prints the text as it is, or as one JSON object.
fn print(text: &[u8], out: &mut Output) -> CliResult {
    if !out.is_json() {
        out.bytes(text)?;
    }
    out.report(fields!("page", text: ByteString(text)))?;
    out.end(Status::Done, fields!(bytes: text.len()))
}
