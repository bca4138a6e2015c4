//! Tests the commands that a failed campaign suggests. No campaign fails in a correct build, so these
//! tests supply the failure.

use std::io;

use super::campaign;
use crate::cli::{Status, args, fields};
use crate::crash::*;
use crate::lab::campaigns::artifact::FaultScenario;
use crate::lab::model::history::TestCase;
use crate::lab::model::oracle::Violation;
use crate::shell_command::BEFORE_COMMAND;

/// This name needs quoting.
const DIR: &str = "Ada's \"new\" shop";

/// Runs `work`, and returns its status and everything that it has printed.
fn printed_by(work: impl FnOnce(&mut Output) -> CliResult) -> (Status, String) {
    let (reader, writer) = io::pipe().unwrap();
    let stderr = Box::new(writer.try_clone().unwrap());
    let mut out = Output::into(Box::new(writer), stderr, false, false);
    let status = work(&mut out).unwrap();
    drop(out);
    (status, io::read_to_string(reader).unwrap())
}

fn parse(words: Vec<String>) -> CrashVerb {
    args::parse::<CrashArgs>(words).unwrap().args.verb
}

/// Splits the suggested command as a shell would, and runs it.
fn paste(message: &str) -> (Status, String) {
    let (_, command) = message.split_once(BEFORE_COMMAND).unwrap();
    let words = shlex::split(command).unwrap();
    assert_eq!(words[0], "beach-crash");
    printed_by(|out| run_verb(&parse(words), &[], out))
}

#[test]
fn the_command_of_a_failed_campaign_replays_its_history() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join(DIR).display().to_string();
    let words = ["beach-crash", "faults", "--artifacts", &dir].map(String::from);
    let CrashVerb::Faults(campaign) = parse(words.into()) else { panic!("another command") };
    let mut setup = TestCase::seeded(1);
    setup.steps.truncate(2);
    let cause = FaultScenario::Power { crashes: Vec::new() };
    let artifact = cause.failed(&setup, Violation::new("a crab", "sand"));
    let ended = campaign::TaskResults {
        sum: (),
        failure: Some((0, artifact)),
        played: 1,
        is_complete: false,
    };

    let (status, message) =
        printed_by(|out| campaign::conclude(&campaign, 1, &ended, fields!(runs: 1), &[], "", out));
    assert_eq!(status, Status::Violated);

    let (status, replayed) = paste(&message);
    assert_eq!(status, Status::Done);
    assert!(replayed.starts_with("power, 2 steps"), "{replayed}");
    assert!(replayed.ends_with("it no longer fails\n"), "{replayed}");
}

#[cfg(feature = "server")]
#[test]
fn the_command_of_a_failed_cluster_test_shows_its_history() {
    use crate::lab::model::linearizability::{ClientAction, KeyAction};

    let home = tempfile::Builder::new().prefix(DIR).tempdir().unwrap();
    let at = |time, action| ClientAction { client: 1, began: time, ended: Some(time + 1), action };
    let lost_write = [at(0, KeyAction::Write(Some(7))), at(5, KeyAction::Read(None))];

    let (status, shown) = paste(&crate::lab::server_faults::save_history(home.path(), &lost_write));
    assert_eq!(status, Status::Violated);
    assert!(shown.ends_with("client 1: read no value\nthis is not linearizable\n"), "{shown}");
}
