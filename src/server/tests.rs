//! Tests the server without its sockets, on a simulated disk that loses power.

mod pipelines;
mod slow_reads;
mod undo;

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;

use super::clients::client::Client;
use super::clients::forwarded_session::ForwardedSession;
use super::commands::COMMANDS;
use super::execution::commit::{CommitGroup, GroupMember, run_group};
use super::execution::dispatch::{BlockReason, process_blocking};
use super::state::{ClientInfo, ServerState};
use crate::runtime::inline::InlineRuntime;
use crate::support::by_tier;
use crate::vfs::sim::{CrashPlan, SimVfs};
use crate::{Db, Options};

const DIR: &str = "sand";

fn open(vfs: &SimVfs) -> Db {
    let options = Options::new().memtable_size(3000).table_size(2000).log_size(4096);
    let runtime = Arc::new(InlineRuntime::new(1));
    options.vfs(Arc::new(vfs.clone())).runtime(runtime).open(DIR).unwrap()
}

fn server_of(db: Db) -> ServerState {
    let address = ([127, 0, 0, 1], 0).into();
    let dir = PathBuf::from(DIR);
    ServerState::new(Arc::new(db), Default::default(), Default::default(), address, dir).unwrap()
}

fn request(words: &[&str]) -> Vec<u8> {
    let mut request = format!("*{}\r\n", words.len());
    for word in words {
        request += &format!("${}\r\n{word}\r\n", word.len());
    }
    request.into_bytes()
}

#[test]
fn a_forwarded_client_never_falls_back_to_another_keyspace() {
    let follower = server_of(open(&SimVfs::new()));
    let leader = server_of(open(&SimVfs::new()));
    let mut session = Client::new(ClientInfo::default()).session;
    for name in ["users", "orders"] {
        let mut copy = follower.databases.read().clone();
        let mut shared = follower.databases.write();
        session.database = copy.select(&mut shared, name, &mut session.held_databases).unwrap();
    }

    let forwarded = ForwardedSession::capture(&session, &follower).unwrap();
    let mut moved = Client::new(ClientInfo::default()).session;
    forwarded.apply(&mut moved, &leader).unwrap();

    assert_eq!(leader.databases.read().names[moved.database], "orders");
    assert!(moved.held_databases.contains_key(&moved.database));
}

/// The event loop may serve a client before it closes the connections that a reload has marked.
#[test]
fn a_client_that_is_marked_for_disconnection_gets_no_further_request() {
    let server = server_of(open(&SimVfs::new()));
    let mut client = Client::new(ClientInfo { is_killed: true, ..ClientInfo::default() });
    let bytes = request(&["GET", "key"]);
    client.input.space()[..bytes.len()].copy_from_slice(&bytes);
    client.input.filled(bytes.len());

    assert_eq!(process_blocking(&mut client, &server, BlockReason::Disk), BlockReason::Input);
    assert!(client.output.is_empty() && client.session.close_after_reply);
}

/// The latest acknowledged writes, each identified by its round or counter value. 0 means that none
/// was acknowledged.
#[derive(Clone, Debug, Default)]
struct Acknowledged {
    keys: [u64; 3],
    counter: u64,
    /// In each round, the clients race to `SET ... NX` the same key. This is the last round whose
    /// race was acknowledged.
    race: u64,
}

/// Checks that the acknowledged writes have survived a power loss.
fn check(db: &Db, answered: &Acknowledged) {
    let number = |key: String| -> u64 {
        let value = db.get(&key).unwrap();
        value.map_or(0, |value| str::from_utf8(&value).unwrap().trim_end().parse().unwrap())
    };
    for (client, answered) in answered.keys.iter().enumerate() {
        let [left, right] = ["left", "right"].map(|half| number(format!("{half}{client}")));
        assert!(left == right && left >= *answered, "{left} and {right}, answered {answered}");
    }
    assert!(number("counter".to_owned()) >= answered.counter);
    assert!(answered.race == 0 || db.get(format!("race{}", answered.race)).unwrap().is_some());
}

/// Three clients write in shared commits, and a power loss is simulated at every disk operation,
/// cycling through all crash plans. Every acknowledged write must survive, and each `MULTI` must be
/// atomic.
#[test]
fn answers_survive_a_loss_of_power() {
    let vfs = SimVfs::new();
    let state = Arc::new(server_of(open(&vfs)));
    let answered = Arc::new(Mutex::new(Acknowledged::default()));
    let seen = Arc::clone(&answered);
    let plans: Vec<_> = CrashPlan::all(7).collect();
    let crashes = Arc::new(Mutex::new(0));
    let counted = Arc::clone(&crashes);
    vfs.set_observer(Box::new(move |operation, disk| {
        let crashed = disk.crash(&plans[operation as usize % plans.len()]);
        check(&open(&crashed), &seen.lock().clone());
        *counted.lock() += 1;
    }));

    let new = |id| Box::new(Client::new(ClientInfo { id, ..ClientInfo::default() }));
    let mut clients: Vec<_> = (0..3).map(new).collect();
    let waits = |index, client| GroupMember { index, client, reason: BlockReason::Transaction };
    for round in 1..=by_tier(8, 60u64) {
        for (at, client) in clients.iter_mut().enumerate() {
            let value = format!("{round:<70}");
            let race = format!("race{round}");
            let bytes = [
                request(&["MULTI"]),
                request(&["SET", &format!("left{at}"), &value]),
                request(&["SET", &format!("right{at}"), &value]),
                request(&["EXEC"]),
                match at {
                    0 => request(&["INCR", "counter"]),
                    _ => request(&["EVAL", "return redis.call('incr', 'counter')", "0"]),
                },
                request(&["SET", &race, "mine", "NX"]),
            ];
            let bytes = bytes.concat();
            client.input.space()[..bytes.len()].copy_from_slice(&bytes);
            client.input.filled(bytes.len());
        }

        // Commit until every client has all its replies.
        let mut counters = Vec::new();
        let mut races = Vec::new();
        let mut next: CommitGroup =
            clients.drain(..).enumerate().map(|(index, client)| waits(index, client)).collect();
        while !next.is_empty() {
            let group = Arc::new(Mutex::new(std::mem::take(&mut next)));
            state.db.transact(run_group(&state, &group, /* inline_room */ None)).unwrap();
            for GroupMember { index, mut client, reason } in std::mem::take(&mut *group.lock()) {
                client.confirm();
                if reason == BlockReason::Disk {
                    process_blocking(&mut client, &state, reason);
                }
                if reason != BlockReason::Input {
                    // The client has not finished its requests. On a slow machine, they always need
                    // several time slices.
                    next.push(waits(index, client));
                    continue;
                }

                let output = String::from_utf8(std::mem::take(&mut client.output)).unwrap();
                let (_, last) = output.split_once("*2\r\n+OK\r\n+OK\r\n:").expect("its answers");
                let (counter, race) = last.split_once("\r\n").expect("two more");
                let counter = counter.parse().expect("a number");
                counters.push(counter);
                races.push(race.trim_end().to_owned());
                clients.push(client);
                let mut answered = answered.lock();
                answered.keys[index] = round;
                answered.counter = answered.counter.max(counter);
                answered.race = round;
            }
        }

        // Restore the order of the clients, because a client that needed an extra time slice was
        // moved to the end.
        clients.sort_by_key(|client| client.session.id);
        counters.sort_unstable();
        races.sort_unstable();
        assert!(counters.iter().copied().eq(3 * round - 2..=3 * round), "{counters:?}");
        assert_eq!(races, ["$-1", "$-1", "+OK"]);
    }

    vfs.clear_observer();
    assert!(*crashes.lock() > by_tier(50, 500), "{} losses of power", crashes.lock());
}

/// The output of `COMMAND` is derived from the syntax strings, so they must be consistent.
#[test]
fn the_command_table_is_consistent() {
    for command in COMMANDS.values().flat_map(|it| std::iter::once(*it).chain(it.subcommands)) {
        let arity = command.arity;
        assert_eq!(
            arity,
            super::commands::syntax::arity(command.name, command.syntax),
            "{command:?}"
        );
        let least = usize::try_from(arity.abs()).unwrap();
        assert!(command.key_positions(least).all(|position| position < least), "{command:?}");
        assert!(!command.summary.ends_with('.') && !command.summary.is_empty(), "{command:?}");
    }
}

/// The groups of commands, in the order of the manual, and their titles there.
const GROUPS: [(&str, &str); 7] = [
    ("string", "Strings"),
    ("generic", "Keys"),
    ("bitmap", "Bits"),
    ("transactions", "Transactions"),
    ("scripting", "Scripts"),
    ("connection", "Connections"),
    ("server", "Server"),
];

/// The commands that Redis lacks, in the order of the manual.
const NOT_IN_REDIS: &str = "range delrange logadd expect atomic delifeq keyspace keyspaces explain \
                            backup compact compactstep ready metrics changes events raft";

/// Lists the Redis commands by name, with `GET` and `SET` first, then BeachDB's own commands with
/// syntax and summary.
fn command_list() -> String {
    let called = |name: &str| name.replace('|', " ").to_uppercase();
    let mut commands: Vec<_> = COMMANDS.values().collect();
    commands.retain(|command| !NOT_IN_REDIS.split(' ').any(|name| name == command.name));
    commands.sort_by_key(|command| (!["get", "set"].contains(&command.name), command.name));

    let mut list = String::new();
    for (group, title) in GROUPS {
        let names = commands.extract_if(.., |command| command.group == group).map(|command| {
            let parts = command.subcommands.iter().filter_map(|part| part.name.split_once('|'));
            let parts: Vec<_> = parts.map(|(_, part)| format!("`{}`", called(part))).collect();
            let name = format!("`{}`", called(command.name));
            if parts.is_empty() { name } else { format!("{name} ({})", parts.join(", ")) }
        });
        list += &format!("- **{title}:** {}\n", names.collect::<Vec<_>>().join(", "));
    }
    assert!(commands.is_empty(), "their group has no title: {commands:?}");

    list += "\nBeachDB adds these commands:\n\n";
    for command in NOT_IN_REDIS.split(' ').map(|name| COMMANDS[name]) {
        let alone = command.subcommands.is_empty().then_some(command);
        for command in alone.into_iter().chain(command.subcommands) {
            let line = format!("{} {}", called(command.name), command.syntax);
            list += &format!("- `{}`: {}.\n", line.trim_end(), command.summary);
        }
    }
    list
}

/// The list of commands in the user documentation is generated from the table. `UPDATE_GOLDEN=1` rewrites it.
#[test]
#[allow(clippy::disallowed_methods, reason = "reads a page, not a store")]
fn the_page_lists_all_commands() {
    let rows = command_list();
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/server/redis.md");
    let page = std::fs::read_to_string(path).unwrap();
    let begin = "<!-- commands -->\n";
    let end = "<!-- end of commands -->\n";
    let (before, rest) = page.split_once(begin).unwrap();
    let (shown, after) = rest.split_once(end).unwrap();

    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, format!("{before}{begin}{rows}{end}{after}")).unwrap();
    } else {
        assert_eq!(shown, rows, "UPDATE_GOLDEN=1 cargo test --lib server::tests writes it anew");
    }
}
