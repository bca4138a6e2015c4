//! The groups in which the help lists commands, and the global options that apply to each command.

/// A heading and the names of its commands, separated by spaces.
pub(super) type Group = (&'static str, &'static str);

const BEACH: &[Group] = &[
    ("Data", "put get del scan keys exists ttl expire rename incr keyspaces"),
    ("Import and export", "load dump apply changes"),
    ("Inspect", "stats lsm du find diff explain wal sst manifest"),
    ("Back up and repair", "backup restore checkpoint rewind check repair flush compact"),
    ("Server", "serve cluster user cert"),
    ("Learn", "tour play bench help man completions"),
];

const CRASH: &[Group] = &[
    ("Test your own program", "run power"),
    (
        "Test BeachDB itself",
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
pub(super) fn of(path: &str) -> &'static [Group] {
    match path {
        "beach" => BEACH,
        "beach-crash" => CRASH,
        _ => &[],
    }
}

/// Whether a global option has an effect on the command at `path`, such as `beach cluster add`.
///
/// This decides only what the help shows. The parser accepts every global option everywhere.
pub(super) fn is_relevant(option: &str, path: &str) -> bool {
    let (program, command) = path.split_once(' ').unwrap_or((path, ""));
    let is = |names: &str| names.split(", ").any(|name| name == command);
    let writes_keys = is("put, del, expire, rename, incr, load, apply");
    let opens_writer = writes_keys || is("keyspaces, flush, compact, serve, cluster recover");
    let names_keys = is("put, get, del, scan, keys, exists, ttl, expire, rename, incr, dump")
        || is("lsm, find, diff, explain get, rewind, compact");
    match (program, option) {
        ("beach-crash", "enc" | "decode" | "decode_keys") => false,
        _ if command.is_empty() => true,
        ("beach", "db") => !is("diff, play, user, cert, tour, completions, man, cluster demo"),
        ("beach", "keyspace") => names_keys || writes_keys,
        ("beach", "no_create") => is("put, get, incr, load, apply, serve"),
        ("beach", "wait") => opens_writer || is("backup, bench"),
        ("beach", "old_logs") => opens_writer,
        ("beach", "merge_operator" | "merge_delimiter") => is("get, scan, keys, dump, find, diff"),
        ("beach", "enc") => names_keys || is("du, check, repair, user"),
        ("beach", "decode") => is("get, scan, keys, find, diff"),
        ("beach", "decode_keys") => is("del, scan, keys, find, diff, lsm, du"),
        (_, "db") => !is("at, get"),
        (_, "enc" | "decode_keys") => !is("salvage, doctor, summarize, check"),
        (_, "decode") => is("get"),
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::{Args, definition};
    use crate::cli::crash::CrashArgs;

    #[test]
    fn every_command_is_in_exactly_one_group() {
        for program in [definition::<Args>(), definition::<CrashArgs>()] {
            let visible = program.get_subcommands().filter(|it| !it.is_hide_set());
            let mut commands: Vec<_> = visible.map(|it| it.get_name()).chain(["help"]).collect();
            let groups = of(program.get_name()).iter();
            let mut grouped: Vec<_> = groups.flat_map(|(_, names)| names.split(' ')).collect();
            if cfg!(not(all(feature = "server", unix))) {
                grouped.retain(|name| commands.contains(name));
            }
            commands.sort_unstable();
            grouped.sort_unstable();
            assert_eq!(grouped, commands);
        }
    }
}
