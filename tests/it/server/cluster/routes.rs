//! A command line means the same on a store without a server, beside a server, and in a cluster.
//!
//! The commands and their flags come from the help, so a new one is tested unless a list below
//! leaves it out. `BEACH_ROUTES=100..200` selects other seeds.

mod expiry_times;
mod generator;

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use serde_json::Value;

use super::TestCluster;
use crate::server::ServerProcess;
use crate::support::process::Command;
use crate::support::{by_tier, chosen_seeds};
use generator::{CommandLine, Generator, MARK};

/// The commands that show or copy a store's own files, administer a server, or use no store.
const OTHER_COMMANDS: &str = "stats lsm du find diff explain wal sst manifest backup restore \
    checkpoint check repair config serve cluster user cert tour play bench help man completions";

/// The options that name another path, only set a wait, never let the command end, or have a status that
/// depends on the store's own files.
const OTHER_OPTIONS: &str = "--db --out --with --undo-dir --wait --follow --help --step";

/// The documented differences: see "Using the command line while the server runs" in the manual.
/// Besides these, a server has a lower size limit for keys, and applies it to a range delete's bounds too.
const DIFFERENT_OPTIONS: &str = "--sorted --set-name --compression --old-logs";

/// The JSON fields that depend on the clock, or on the records that a cluster writes for itself. The
/// expiry times are not among them, because [`expiry_times`] compares those.
const VARYING_FIELDS: &str = "seq seq_max tables position crc32";

/// These commands work on a member's own files, so they always go to the same member.
const LOCAL_COMMANDS: [&[u8]; 4] = [b"flush", b"compact", b"rewind", b"changes"];

const COMMANDS_PER_SEED: usize = 250;

/// A follower runs a single job on its own files, as a single server does.
#[test]
fn a_tree_is_built_by_hand_beside_a_server_and_on_each_member() {
    let home = tempfile::tempdir().expect("a directory");
    let run = |dir: &Path, line: &str| {
        let ran = Command::new("beach").arg("--db").arg(dir).args(line.split(' ')).output();
        let ran = ran.expect("the program");
        (ran.status.code(), String::from_utf8_lossy(&ran.stdout).into_owned())
    };

    let served = home.path().join("served");
    run(&served, "config auto-compact=off");
    let _server = ServerProcess::start(&served, &[]);
    for line in ["put tide low", "flush", "put tide high", "flush"] {
        assert_eq!(run(&served, line).0, Some(0), "{line}");
    }
    let none = "no compaction is due\nnearest rule: L0 has 2 runs, counting each flush, and a merge needs 4\n";
    assert_eq!(run(&served, "compact --step"), (Some(1), none.to_owned()));
    assert!(run(&served, "compact --level 0 --from u").1.starts_with("L0 has no SSTable"));
    assert!(
        run(&served, "compact --level 0 --dry-run").1.starts_with("next job: merge 2 SSTables")
    );
    assert!(run(&served, "compact --level 0").1.ends_with("dropped: 1 overwritten value\n"));
    assert!(run(&served, "compact --step").1.contains("move 1 SSTable to L6"));

    let cluster = TestCluster::stable(3);
    assert_eq!(run(&cluster.dir(1), "put tide low").0, Some(0));
    for number in 1..=3 {
        let dir = cluster.dir(number);
        crate::server::until("the member has flushed the put", || {
            run(&dir, "flush");
            run(&dir, "lsm").1.contains(".sst").then_some(())
        });
        for line in ["compact --level 0", "compact --step --dry-run", "compact --step"] {
            assert!(matches!(run(&dir, line).0, Some(0 | 1)), "{line}");
        }
        let tables = run(&dir, "compact --level 0 --json").1;
        assert!(tables.contains(r#""jobs":0"#), "{tables}");
        assert_eq!(run(&dir, "get tide").1.trim_end(), "low");
    }
}

/// One of the three stores.
struct Route {
    name: &'static str,
    /// The directories through which the store is used in turn.
    dirs: Vec<PathBuf>,
    /// The store's last seqno at each moment to which a rewind may go.
    marks: Vec<String>,
}

/// The comparable part of a command's result.
struct Outcome {
    status: Option<i32>,
    /// The output without its expiry times and TTLs.
    output: String,
    times_ms: Vec<f64>,
}

impl Outcome {
    fn agrees_with(&self, other: &Outcome) -> bool {
        self.status == other.status
            && self.output == other.output
            && expiry_times::agree(&self.times_ms, &other.times_ms)
    }
}

impl Route {
    fn run(&self, line: &CommandLine, turn: usize) -> std::process::Output {
        let word = |word: &Vec<u8>| match word.strip_prefix(MARK.as_bytes()) {
            Some(&[age]) => OsString::from(&self.marks[self.marks.len() - 1 - usize::from(age)]),
            _ => OsString::from_vec(word.clone()),
        };
        let turn = if LOCAL_COMMANDS.contains(&&line.words[0][..]) { 0 } else { turn };
        let mut command = Command::new("beach");
        command.arg("--db").arg(&self.dirs[turn % self.dirs.len()]);
        command.args(line.words.iter().map(word)).write_stdin(line.input.clone());
        command.output().expect("the program")
    }

    /// Erases the history, and replaces the marks. What a compaction leaves of the history depends
    /// on the store's own files, so no rewind may go back beyond it.
    fn forget_history(&mut self) {
        assert!(self.run(&CommandLine::of("compact --erase-history"), 0).status.success());
        self.marks.clear();
        self.add_mark();
    }

    /// Writes a key, and remembers its seqno.
    fn add_mark(&mut self) {
        let ran = self.run(&CommandLine::of("--json --in marks incr count"), 0);
        let text = String::from_utf8_lossy(&ran.stdout);
        let summary: Value =
            serde_json::from_str(text.lines().last().expect("a line")).expect("JSON");
        self.marks.push(summary["seq"].as_u64().expect("a seqno").to_string());
    }
}

fn outcome(line: &CommandLine, ran: &std::process::Output) -> Outcome {
    let mut lines: Vec<&[u8]> = ran.stdout.split_inclusive(|byte| *byte == b'\n').collect();
    if line.has_word("changes") {
        // The feed has an expired value until a flush or a compaction drops it.
        lines.retain(|line| !is_expired(line));
    }

    let status = ran.status.code();
    if line.has_word("compact") {
        // The figures describe the store's own files.
        return Outcome { status, output: String::new(), times_ms: Vec::new() };
    }

    let text = lines.concat().escape_ascii().to_string();
    let (text, times_ms) = expiry_times::take(&text);
    let output = VARYING_FIELDS.split(' ').fold(text, |text, name| without_field(&text, name));
    Outcome { status, output, times_ms }
}

#[allow(clippy::disallowed_methods, reason = "the programs use the system's clock")]
fn is_expired(line: &[u8]) -> bool {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("a time");
    let change: Value = serde_json::from_slice(line).unwrap_or_default();
    change["expires_ms"].as_u64().is_some_and(|at| u128::from(at) <= now.as_millis())
}

/// Removes the values of a field from escaped JSON, or from the words `name=value` of a TSV dump.
fn without_field(text: &str, name: &str) -> String {
    let mut text = text.to_owned();
    for label in [format!("\\\"{name}\\\":"), format!("{name}=")] {
        let mut parts = text.split(&label);
        let mut kept = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let value = part.strip_prefix("\\\"").unwrap_or(part);
            kept += &label;
            kept +=
                value.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || "-.:".contains(c));
        }
        text = kept;
    }
    text
}

/// Runs a line on all routes, and returns its status. Panics if they disagree.
fn compare(routes: &[Route], line: &CommandLine, turn: usize, seed: u64) -> Option<i32> {
    let results: Vec<_> = routes.iter().map(|route| route.run(line, turn)).collect();
    let outcomes: Vec<_> = results.iter().map(|ran| outcome(line, ran)).collect();
    let [alone, served, clustered] = &outcomes[..] else { panic!("three routes") };
    if alone.agrees_with(served) && served.agrees_with(clustered) {
        return alone.status;
    }

    let short = |text: &str| text.chars().take(600).collect::<String>();
    let mut report = format!("seed {seed}, command {turn}: {line}\n");
    for (route, ran) in routes.iter().zip(&results) {
        let Outcome { status, output, times_ms } = outcome(line, ran);
        let errors = short(&String::from_utf8_lossy(&ran.stderr));
        report += &format!("{}: status {status:?}\n  {}\n", route.name, short(&output));
        report += &format!("  times: {times_ms:?}\n  {errors}\n");
    }
    panic!("{report}");
}

/// Compares the commands of one seed, and returns how many of them succeeded.
fn compare_seed(seed: u64, home: &Path) -> usize {
    let cluster = TestCluster::stable(3);
    let route = |name, dirs| Route { name, dirs, marks: Vec::new() };
    let mut routes = [
        route("without a server", vec![home.join("alone")]),
        route("with a server", vec![home.join("served")]),
        route("in a cluster", vec![cluster.dir(1), cluster.dir(2)]),
    ];
    let _server = ServerProcess::start(&routes[1].dirs[0], &[]);
    let mut generator = Generator::new(seed, OTHER_COMMANDS, &[OTHER_OPTIONS, DIFFERENT_OPTIONS]);

    let mut success_count = 0;
    for turn in 0..COMMANDS_PER_SEED {
        if turn % 10 == 0 {
            // New keys replace those that the deletes have removed.
            compare(&routes, &generator.refill(), turn, seed);
            for route in &mut routes {
                route.add_mark();
            }
        }
        let line = generator.next(routes[0].marks.len());
        success_count += usize::from(compare(&routes, &line, turn, seed) == Some(0));

        if line.has_word("--erase-history") {
            for route in &mut routes {
                route.forget_history();
            }
        }
        // A server syncs even such a write, and the change feed shows only synced writes.
        if line.has_word("--no-sync") {
            compare(&routes, &CommandLine::of("--in marks incr syncs"), turn, seed);
        }
    }

    assert_eq!(compare(&routes, &CommandLine::of("dump"), 0, seed), Some(0));
    success_count
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn generated_commands_have_the_same_results_on_every_route() {
    let seeds = chosen_seeds("BEACH_ROUTES", 0..by_tier(2, 8));
    let mut success_count = 0;
    for seed in &seeds {
        let home = tempfile::tempdir().expect("a directory");
        success_count += compare_seed(*seed, home.path());
    }

    let count = seeds.len() * COMMANDS_PER_SEED;
    println!("{count} commands, of which {success_count} succeeded");
    assert!(success_count > count / 3, "most commands are refused");
}
