//! The commands that a cluster's messages suggest.

use super::*;
use crate::procedures::store::Contents;
use crate::support::RunResult;

/// Returns the command that follows `marker` in a message.
#[track_caller]
fn command_after<'m>(message: &'m str, marker: &str) -> &'m str {
    let Some((_, rest)) = message.split_once(marker) else { panic!("no {marker:?} in {message}") };
    rest.split([')', ';', '\n']).next().expect("a command")
}

impl TestCluster {
    /// Runs the command that follows `marker` in a message, on the store of this server. Returns its
    /// exit status and its output.
    #[track_caller]
    pub(super) fn paste(&self, message: &str, marker: &str, number: usize) -> RunResult {
        let line = command_after(message, marker).replace("RUNNING_MEMBER", "\"$BEACH_DB\"");
        RunResult::of_text(Command::new("sh").args(["-c", &line]).env("BEACH_DB", self.dir(number)))
    }

    /// Runs a message's first command through a running member, and requires that it removes `victim`.
    #[track_caller]
    pub(super) fn remove_as_advised(&self, message: &str, victim: usize, running: usize) {
        let address = format!("127.0.0.1:{}", self.peer_ports[victim - 1]);
        let is_listed = || self.beach(running, &["cluster", "status"]).out.contains(&address);
        assert!(is_listed());

        let advice = &message[message.find("beach --db").expect("a command")..];
        until("the server is removed", || {
            self.paste(advice, "", running);
            (!is_listed()).then_some(())
        });
    }

    /// Returns the message with which a server refuses to start.
    fn refusal(&self, number: usize, options: &[&str]) -> String {
        let serve = ["serve", "--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0"];
        let RunResult { code: status, err: why, .. } =
            self.beach(number, &[&serve[..], options].concat());
        assert_ne!(status, 0);
        why
    }
}

#[test]
fn the_command_for_a_used_node_number_removes_its_lost_server() {
    let mut servers = TestCluster::stable(3);
    servers.lose(3);
    let first = format!("127.0.0.1:{}", servers.peer_ports[0]);
    let why = servers.refusal(3, &["--node", "3", "--join", &first]);
    servers.remove_as_advised(&why, 3, 2);
}

#[test]
fn the_commands_for_a_copied_and_a_removed_server_work() {
    let mut servers = TestCluster::with_logs("5s");
    copy_dir(&servers.dir(3), &servers.dir(4));
    let why = servers.refusal(4, &[]);
    assert!(servers.paste(&why, "see: ", 4).out.contains("cluster recover"));
    servers.remove_as_advised(&why, 3, 1);

    servers.wait_for_exit(3);
    let log = servers.log(3);
    let last_line = log.lines().last().expect("a message");
    assert!(servers.paste(last_line, "alone, see: ", 3).out.contains("cluster recover"));
}

#[test]
fn the_commands_for_a_stopped_member_lead_to_a_new_cluster_with_its_data() {
    let mut servers = TestCluster::empty();
    let mut expected = Contents::build(&servers.dir(1));
    servers.join();
    servers.write_more(1, &mut expected);
    servers.kill(1);

    let why = servers.beach(1, &["put", "tide", "low"]).err;
    assert!(servers.paste(&why, "see: ", 1).out.contains("cluster recover"));

    copy_dir(&servers.dir(1), &servers.dir(2));
    fs::write(servers.dir(2).join("raft/CURRENT"), "sand").expect("a file");
    let RunResult { out, err, .. } = servers.beach(2, &["check"]);
    assert!(servers.paste(&(out + &err), "run: ", 2).out.contains("cluster remove"));

    let said = servers.beach(1, &["cluster", "recover"]).err;
    let init = command_after(&said, "from it with: ");
    let said = Command::new("sh").args(["-c", init]).output().expect("a shell").stderr;
    let said = String::from_utf8_lossy(&said);
    let serve = command_after(&said, "start it with: ").replace("ADDRESS", "127.0.0.1:0");
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("exec {serve} --listen 127.0.0.1:0 -q")]);
    servers.running[0] = Some(ServerProcess::run(shell, false));
    servers.write_more(1, &mut expected);
    servers.assert_all_hold(&expected);
}

/// The deleted values together exceed the limit of one transaction in a cluster.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore)]
fn the_undo_of_large_values_works_through_every_member() {
    let servers = TestCluster::stable(3);
    let fill = "run: seq 24 | xargs -n 1 printf 'scan:%s\\t%01000000d\\n' | beach load";
    assert_eq!(servers.paste(fill, "run: ", 1).code, 0);
    let before = servers.beach(1, &["scan"]).out;
    assert!(before.len() > 24_000_000);

    for member in 1..=3 {
        let hint = servers.beach(member, &["del", "--prefix", "scan:"]).err;
        assert_eq!(servers.paste(&hint, "run:\n", member).code, 0);
        assert!(servers.beach(1, &["scan"]).out == before);
    }
}
