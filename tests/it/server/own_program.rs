//! `beach` passes the server's commands to `beach-server`, and contains no server itself.

use std::fs;
use std::path::Path;

use super::ServerProcess;
use crate::support::process::Command;
use crate::support::{RunResult, TestDir};

const BEACH: &str = env!("CARGO_BIN_EXE_beach");
const BEACH_SERVER: &str = env!("CARGO_BIN_EXE_beach-server");
const BEACH_CRASH: &str = env!("CARGO_BIN_EXE_beach-crash");

fn script(home: &Path, lines: &str) -> RunResult {
    RunResult::of_text(
        Command::new(BEACH).current_dir(home).args(["-q", "--db", "shop"]).write_stdin(lines),
    )
}

/// One call from `beach` into the server would make every `get` slower, and nothing else would show it.
#[test]
fn only_beach_server_contains_lua_tls_and_raft() {
    let texts = ["attempt to compare two", "CLIENT_HANDSHAKE_TRAFFIC_SECRET", "core/raft_core.rs"];
    for (program, is_expected) in [(BEACH_SERVER, true), (BEACH, false), (BEACH_CRASH, false)] {
        for text in texts {
            let status = RunResult::of_text(Command::new("grep").args(["-qF", text, program])).code;
            assert_eq!(status == 0, is_expected, "{text} in {program}");
        }
    }
}

#[test]
#[cfg(target_os = "linux")]
fn the_server_keeps_the_process_and_the_command_line_even_behind_a_link() {
    let home = tempfile::tempdir().expect("a directory");
    let link = home.path().join("beach");
    std::os::unix::fs::symlink(BEACH, &link).expect("a link");
    let mut command = Command::new(&link);
    command.current_dir(home.path()).args(["serve", "shop", "--listen", "127.0.0.1:0", "-q"]);
    let server = ServerProcess::run(command, /* has_http */ false);

    let process = Path::new("/proc").join(server.process.id().to_string());
    let program = fs::read_link(process.join("exe")).expect("its program");
    assert_eq!(program, fs::canonicalize(BEACH_SERVER).expect("a path"));
    let words = fs::read_to_string(process.join("cmdline")).expect("its command line");
    assert!(words.starts_with(&format!("{}\0serve\0shop\0", link.display())), "{words:?}");
    assert_eq!(server.connect().call(&["PING"]), "+PONG\r\n");
}

/// The `beach-server` in `PATH` is no substitute, because it could have another version.
#[test]
fn a_missing_server_program_is_named_and_only_its_commands_need_it() {
    let home = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let dir = home.path().canonicalize().expect("a path");
    fs::hard_link(BEACH, dir.join("beach")).expect("a link");
    fs::hard_link(BEACH_CRASH, dir.join("beach-crash")).expect("a link");
    let alone = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        RunResult::of_text(Command::new(dir.join(words[0])).current_dir(&dir).args(&words[1..]))
    };

    let expected = format!("could not find {}: ", dir.join("beach-server").display());
    for line in [
        "beach serve shop",
        "beach --db shop cluster status",
        "beach play",
        "beach user --users users list",
        "beach cert --dir certificates",
        "beach-crash server --dir shop",
        "beach-crash cluster --dir shop",
    ] {
        let RunResult { code: status, err, .. } = alone(line);
        assert!(status == 5 && err.contains(&expected), "{line}: {status} {err}");
        assert!(!dir.join("shop").exists(), "{line}");
    }

    for line in [
        "beach serve --help",
        "beach cluster status -h",
        "beach help play",
        "beach man serve",
        "beach --db serve --in user put cluster play",
        "beach --db serve --in user get cluster",
        "beach --db serve --in user find cluster",
        "beach --db serve flush",
    ] {
        let RunResult { code: status, err, .. } = alone(line);
        assert_eq!(status, 0, "{line}: {err}");
    }

    // Such a link would start itself for ever.
    fs::hard_link(BEACH, dir.join("beach-server")).expect("a link");
    let RunResult { code: status, err, .. } = alone("beach serve shop");
    assert!(status == 5 && err.contains("it is a copy of `beach`"), "{err}");

    fs::remove_file(dir.join("beach-server")).expect("the link is removed");
    std::os::unix::fs::symlink("beach", dir.join("beach-server")).expect("a symbolic link");
    let RunResult { code: status, err, .. } = alone("beach serve shop");
    assert!(status == 5 && err.contains("it is a copy of `beach`"), "{err}");
}

/// If `beach` read the configuration too, the server would find an empty pipe.
#[test]
fn a_configuration_can_come_from_a_pipe() {
    let home = tempfile::tempdir().expect("a directory");
    let line = "printf 'db shop\\nmemory 96M\\n' | beach serve --config /dev/stdin --check-config";
    let RunResult { code: status, out, err, .. } =
        RunResult::of_text(Command::new("sh").current_dir(home.path()).args(["-c", line]));
    assert!(status == 0 && out.contains("memory 96M"), "{status} {out} {err}");
}

#[test]
fn a_script_continues_after_a_command_of_the_server_and_stops_at_its_error() {
    let home = tempfile::tempdir().expect("a directory");
    let RunResult { code: status, out, err, .. } =
        script(home.path(), "put a 1\nserve --check-config\nincr a\n");
    assert!(status == 0 && out.ends_with("\ndb shop\n2\n"), "{out} {err}");

    let RunResult { code: status, err, .. } =
        script(home.path(), "incr a\nserve --nonsense\nincr a\n");
    assert!(status == 2 && err.contains("--nonsense") && err.contains("line 2"), "{err}");
    assert_eq!(script(home.path(), "get a\n").out, "3\n");
}

#[test]
fn a_signal_to_a_script_stops_its_server() {
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("script");
    fs::write(&file, "serve --listen 127.0.0.1:0\nput late 1\n").expect("a script");
    let mut command = Command::new(BEACH);
    command.current_dir(home.path()).args(["-q", "--db", "shop"]);
    command.stdin(fs::File::open(file).expect("the script"));
    let mut server = ServerProcess::run(command, /* has_http */ false);

    server.process.signal(rustix::process::Signal::TERM);
    server.process.wait().expect("a status");
    assert!(!home.path().join("shop/SOCKET").exists());
    assert_eq!(script(home.path(), "get late\n").code, 1);
}

/// `cargo run` starts this program.
#[test]
fn beach_server_accepts_the_commands_of_beach() {
    let home = tempfile::tempdir().expect("a directory");
    let mut command = Command::new(BEACH_SERVER);
    let RunResult { code: status, out, .. } =
        RunResult::of_text(command.current_dir(home.path()).args(["--db", "shop", "incr", "a"]));
    assert_eq!((status, out.as_str()), (0, "1\n"));
    assert!(include_str!("../../../Cargo.toml").contains("default-run = \"beach-server\""));
}

#[test]
fn beach_server_serves_if_it_gets_only_options() {
    let dir = TestDir::with(&[("tide", "low")]);
    dir.file("server.conf", "db db\nlisten 127.0.0.1:0\n");
    for (words, variables) in [
        (&["--db", "db", "--listen", "127.0.0.1:0"][..], &[][..]),
        (&["--listen=127.0.0.1:0", "-q", "--db=db"], &[]),
        (&["--config", "server.conf"], &[]),
        (&["--db", "db"], &[("BEACH_LISTEN", "127.0.0.1:0")]),
        (&[], &[("BEACH_LISTEN", "127.0.0.1:0"), ("BEACH_DB", "db")]),
    ] {
        let mut command = dir.command(BEACH_SERVER);
        command.args(words).envs(variables.iter().copied());
        let server = ServerProcess::run(command, /* has_http */ false);
        assert_eq!(server.connect().call(&["GET", "tide"]), "$3\r\nlow\r\n", "{words:?}");
    }
}

#[test]
fn the_help_of_beach_server_begins_with_serving() {
    let dir = TestDir::new();
    for option in ["-h", "--help"] {
        let help = dir.tool(BEACH_SERVER, &[option]).expect(0).out;
        assert!(help.starts_with("Serve a store"), "{help}");
        assert!(
            help.contains("Usage: beach-server --db DIR") && help.contains("--listen"),
            "{help}"
        );
    }
    for words in [&["put", "--help"][..], &["help", "put"]] {
        assert!(dir.tool(BEACH_SERVER, words).expect(0).out.starts_with("Store a value"));
    }
    assert!(dir.tool(BEACH_SERVER, &["--version"]).expect(0).out.contains("store format"));
}

/// As the argument of `serve`, each of these words would name a new store.
#[test]
fn beach_server_takes_no_misspelt_or_misplaced_command_for_a_store() {
    let dir = TestDir::new();
    dir.tool(BEACH_SERVER, &["tuor"]).expect(2).stderr_has("'tour'");
    dir.tool(BEACH_SERVER, &["--listen", "127.0.0.1:0", "serve"]).expect(2).stderr_has("--db DIR");
    assert_eq!(fs::read_dir(dir.root()).expect("a listing").count(), 0);
}
