//! The groups in which the help lists commands, and the global options that apply to each command.

use strum::VariantArray as _;

use crate::cli::args::command_table::{self, GlobalOption};

/// A heading and the names of its commands.
pub(super) type Group = (&'static str, Vec<&'static str>);

const CRASH: &[(&str, &str)] = &[
    ("Tests", "run power disk-full fsync-fails"),
    (
        "Campaigns that test the engine",
        "faults variants mixed damage repair crowd bank server cluster mutants",
    ),
    ("Examine recorded failures", "list replay minimize"),
    ("Learn", "help"),
];

/// The programs that the help of `beach` names, with their descriptions.
pub(super) const OTHER_PROGRAMS: [(&str, &str); 4] = [
    ("beach-walDump", "Dump a WAL; the same as `beach wal`"),
    ("beach-sstDump", "Dump an SSTable; the same as `beach sst`"),
    ("beach-manifest", "Dump a manifest; the same as `beach manifest`"),
    ("beach-crash", "Crash-test your own program, or BeachDB itself"),
];

/// Returns the groups of a program's commands. A short list of commands has no groups.
pub(super) fn of(path: &str) -> Vec<Group> {
    let of_beach = |group: &command_table::Group| {
        let rows = command_table::rows().filter(|row| row.group == *group);
        let mut names: Vec<_> = rows.map(|row| row.verb()).collect();
        names.dedup();
        ((*group).into(), names)
    };
    match path {
        "beach" => command_table::Group::VARIANTS.iter().map(of_beach).collect(),
        "beach-crash" => {
            CRASH.iter().map(|(title, it)| (*title, it.split(' ').collect())).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether a global option has an effect on the command at `path`, such as `beach cluster add`.
///
/// The parser accepts every global option everywhere. The help shows only the relevant options.
pub(super) fn is_relevant(id: &str, path: &str) -> bool {
    let is_option = |option: &&GlobalOption| <&str>::from(**option) == id;
    let Some(&option) = GlobalOption::VARIANTS.iter().find(is_option) else { return true };
    let (program, command) = path.split_once(' ').unwrap_or((path, ""));
    match (program, option) {
        ("beach-crash", _) => option == GlobalOption::Db,
        ("beach-manifest", GlobalOption::Decode) => false,
        _ if command.is_empty() => true,
        ("beach", _) => {
            let is_command =
                |row: &command_table::Row| row.path() == command || row.verb() == command;
            command_table::rows().filter(is_command).any(|row| row.uses(option))
        }
        (_, GlobalOption::Db) => !matches!(command, "at" | "get"),
        (_, GlobalOption::Decode) => command == "get",
        _ => !matches!(command, "salvage" | "summarize"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::{Args, definition};
    use crate::crash::args::CrashArgs;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        for program in [definition::<Args>(), definition::<CrashArgs>()] {
            let visible = program.get_subcommands().filter(|it| !it.is_hide_set());
            let mut commands: Vec<_> = visible.map(|it| it.get_name()).chain(["help"]).collect();
            let groups = of(program.get_name()).into_iter();
            let mut grouped: Vec<_> = groups.flat_map(|(_, names)| names).collect();
            if cfg!(not(all(feature = "server", unix))) {
                grouped.retain(|name| commands.contains(name));
            }
            commands.sort_unstable();
            grouped.sort_unstable();
            assert_eq!(grouped, commands);
        }
    }
}
