//! `COMMAND`: command metadata for clients and `redis-cli`.

use super::syntax::{self, SyntaxKind, SyntaxPart};
use super::*;
use crate::text::glob;

const DESCRIBING: Family = Family { group: "server", flags: LOADING | STALE, keys: NO_KEY };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[Command {
    run: all,
    syntax: "[subcommand [argument ...]]",
    arity: -1,
    ..Command::group_of("server", "command", "Information about the commands", &[
        DESCRIBING.command(0, "command|count", "", |call| call.reply.count(COMMANDS_BY_NAME.len()).finish(), "Returns how many there are"),
        DESCRIBING.command(0, "command|info", "[command-name ...]", command_info, "Returns the properties of commands"),
        DESCRIBING.command(0, "command|docs", "[command-name ...]", docs, "Returns how commands are called and what they do"),
        DESCRIBING.command(0, "command|list", "[FILTERBY MODULE module-name | ACLCAT category | PATTERN pattern]", list, "Returns the names of the commands"),
        DESCRIBING.command(0, "command|getkeys", "command arg [arg ...]", keys_of, "Returns the keys of a command line"),
        DESCRIBING.command(0, "command|help", "", help, "Lists these commands"),
    ])
}];

use super::COMMANDS as COMMANDS_BY_NAME;

/// Returns all commands, sorted by name.
fn sorted() -> Vec<&'static Command> {
    let mut commands: Vec<_> = COMMANDS_BY_NAME.values().copied().collect();
    commands.sort_by_key(|command| command.name);
    commands
}

/// Looks up a command, or `group|command`.
fn named(name: &[u8]) -> Option<&'static Command> {
    let name = String::from_utf8_lossy(name).to_lowercase();
    let group = COMMANDS_BY_NAME.get(name.split('|').next()?).copied()?;
    std::iter::once(group).chain(group.subcommands).find(|command| command.name == name)
}

fn all(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let commands = sorted();
    call.reply.array(commands.len());
    for command in commands {
        row(&mut call.reply, command);
    }
    Ok(())
}

fn command_info(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    if call.args.count() == 2 {
        return all(call);
    }
    call.reply.array(call.args.count() - 2);
    for name in call.args.from(2) {
        match named(name) {
            Some(command) => row(&mut call.reply, command),
            None => {
                call.reply.null();
            }
        }
    }
    Ok(())
}

/// The command's ACL categories.
fn categories(command: &Command) -> Vec<&'static str> {
    let group = match command.group {
        "generic" => "@keyspace",
        "string" => "@string",
        "bitmap" => "@bitmap",
        "connection" => "@connection",
        "transactions" => "@transaction",
        "scripting" => "@scripting",
        _ => "",
    };

    let is_simple = command.subcommands.is_empty();
    let all = [
        (group, is_simple && !group.is_empty()),
        ("@read", command.is(READ) && !command.is(SCRIPTED)),
        ("@write", command.is(WRITE)),
        ("@admin", command.is(ADMIN)),
        ("@dangerous", command.is(ADMIN | DANGEROUS)),
        ("@fast", command.is(FAST)),
        ("@slow", !command.is(FAST)),
    ];
    all.into_iter().filter(|(_, holds)| *holds).map(|(name, _)| name).collect()
}

/// Writes the ten fields of a command's `COMMAND INFO` entry.
fn row(reply: &mut Reply<'_>, command: &'static Command) {
    let flags: Vec<_> =
        FLAGS.iter().filter(|(flag, _)| command.is(*flag)).map(|(_, name)| *name).collect();
    reply.array(10).bulk(command.name).integer(command.arity).words(&flags);
    let KeyArguments { first, last, step } = command.keys;
    reply.integer(first.into()).integer(last.into()).integer(step.into());
    reply.words(&categories(command)).array(0);
    key_specification(reply, command);
    reply.array(command.subcommands.len());
    for subcommand in command.subcommands {
        row(reply, subcommand);
    }
}

fn key_specification(reply: &mut Reply<'_>, command: &Command) {
    let KeyArguments { first, last, step } = command.keys;
    if first == 0 && !command.is(SCRIPTED) {
        reply.array(0);
        return;
    }

    let last = if last < 0 { last } else { last - first };
    reply.array(1).map(3).bulk("flags");
    let writes = command.is(WRITE) || (command.is(SCRIPTED) && !command.is(READ));
    reply.words(if writes { &["RW", "access", "update"] } else { &["RO", "access"] });

    reply.bulk("begin_search").map(2).bulk("type").bulk("index").bulk("spec").map(1).bulk("index");
    if command.is(SCRIPTED) {
        reply.integer(2).bulk("find_keys").map(2).bulk("type").bulk("keynum").bulk("spec").map(3);
        reply.bulk("keynumidx").integer(0).bulk("firstkey").integer(1).bulk("keystep").integer(1);
        return;
    }
    reply.integer(first.into());
    reply.bulk("find_keys").map(2).bulk("type").bulk("range").bulk("spec").map(3);
    reply.bulk("lastkey").integer(last.into());
    reply.bulk("keystep").integer(step.into());
    reply.bulk("limit").integer(0);
}

fn docs(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let asked = match call.args.count() {
        2 => sorted(),
        _ => call.args.from(2).filter_map(named).collect(),
    };
    call.reply.map(asked.len());
    for command in asked {
        doc(&mut call.reply, command);
    }
    Ok(())
}

fn doc(reply: &mut Reply<'_>, command: &'static Command) {
    let parts =
        if command.subcommands.is_empty() { syntax::parts(command.syntax) } else { Vec::new() };
    reply.bulk(command.name);
    reply.map(3 + usize::from(!parts.is_empty()) + usize::from(!command.subcommands.is_empty()));
    reply.bulk("summary").bulk(command.summary);
    reply.bulk("since").bulk(env!("CARGO_PKG_VERSION"));
    reply.bulk("group").bulk(command.group);

    if !parts.is_empty() {
        arguments(reply.bulk("arguments"), &parts);
    }
    if !command.subcommands.is_empty() {
        reply.bulk("subcommands").map(command.subcommands.len());
        for subcommand in command.subcommands {
            doc(reply, subcommand);
        }
    }
}

fn arguments(reply: &mut Reply<'_>, parts: &[SyntaxPart]) {
    reply.array(parts.len());
    for part in parts {
        let (kind, inner) = match &part.kind {
            SyntaxKind::Word => ("pure-token", None),
            SyntaxKind::Argument => ("string", None),
            SyntaxKind::Block(parts) => ("block", Some(parts)),
            SyntaxKind::OneOf(parts) => ("oneof", Some(parts)),
        };
        let is_word = part.kind == SyntaxKind::Word;
        let flags = [("optional", part.is_optional), ("multiple", part.is_repeated)];
        let flags: Vec<_> =
            flags.iter().filter(|(_, holds)| *holds).map(|(name, _)| *name).collect();

        let optional = [is_word, !flags.is_empty(), inner.is_some()];
        reply.map(2 + optional.into_iter().filter(|is_present| *is_present).count());
        reply.bulk("name").bulk(&part.name);
        reply.bulk("type").bulk(kind);
        if is_word {
            reply.bulk("token").bulk(part.name.to_uppercase());
        }
        if !flags.is_empty() {
            reply.bulk("flags").words(&flags);
        }
        if let Some(inner) = inner {
            arguments(reply.bulk("arguments"), inner);
        }
    }
}

fn list(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let asked: Box<dyn Fn(&Command) -> bool> = match call.args.count() {
        2 => Box::new(|_| true),
        5 if call.args.is(2, "FILTERBY") => {
            let value = call.text(4).to_lowercase();
            if call.args.is(3, "PATTERN") {
                Box::new(move |command| glob::matches(value.as_bytes(), command.name.as_bytes()))
            } else if call.args.is(3, "ACLCAT") {
                Box::new(move |command| categories(command).iter().any(|it| it[1..] == value))
            } else if call.args.is(3, "MODULE") {
                Box::new(|_| false)
            } else {
                return refuse(SYNTAX_ERROR);
            }
        }
        _ => return refuse(SYNTAX_ERROR),
    };

    let commands = sorted();
    let all = commands.iter().flat_map(|it| std::iter::once(*it).chain(it.subcommands));
    let found: Vec<_> = all.filter(|command| asked(command)).map(|it| it.name).collect();
    call.reply.bulks(&found).finish()
}

fn keys_of(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let args = call.args.skip(2);
    let Ok(command) = find(args, &mut None) else {
        return refuse("ERR Invalid command specified");
    };
    if command.is(SCRIPTED) {
        let keys = args.from(3).take(scripts::key_count(args).unwrap_or(0));
        return call.reply.bulks(&keys.collect::<Vec<_>>()).finish();
    }
    let keys: Vec<_> = command.key_positions(args.count()).map(|at| &args[at]).collect();
    if keys.is_empty() {
        return refuse("ERR The command has no key arguments");
    }
    call.reply.bulks(&keys).finish()
}
