//! Backups: their consistency on a busy server, the space they take, and which directories are
//! recognised as backups.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use beachdb::server::{RespClient, RespValue};

use super::{ServerProcess, beach_as_nobody, chown_to_nobody, served};
use crate::server::beach;
use crate::support::RunResult;
use crate::support::process::Command;
use crate::support::skips::{Need, probe, skip};

/// Creates a store in a temporary directory, with one SSTable and one pair that is only in the WAL.
pub(super) fn store() -> (tempfile::TempDir, PathBuf) {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("sand");
    for key in ["a", "b"] {
        assert_eq!(beach(&dir, &["put", key, &"1".repeat(3000)]).code, 0);
    }
    assert_eq!(beach(&dir, &["flush"]).code, 0);
    assert_eq!(beach(&dir, &["put", "c", "1"]).code, 0);
    (home, dir)
}

pub(super) fn text(path: &Path) -> &str {
    path.to_str().expect("text")
}

/// Makes a backup and returns its path.
pub(super) fn back_up(dir: &Path, backups: &Path, options: &[&str]) -> PathBuf {
    let RunResult { code, out: path, err: error, .. } =
        beach(dir, &[&["backup", text(backups)], options].concat());
    assert_eq!(code, 0, "{error}");
    path.trim_end().into()
}

fn names(dir: &Path) -> Vec<String> {
    let there = fs::read_dir(dir).expect("a list").flatten();
    let mut names: Vec<_> = there.map(|it| it.file_name().into_string().expect("text")).collect();
    names.sort();
    names
}

/// Returns the path of the store's largest SSTable. In a backup, the SSTables made from the WAL are
/// smaller.
fn largest_table(store: &Path) -> PathBuf {
    let tables = names(store).into_iter().filter(|name| name.ends_with(".sst"));
    let size = |path: &PathBuf| fs::metadata(path).expect("a table").len();
    tables.map(|name| store.join(name)).max_by_key(size).expect("a table")
}

/// Flips the bits of a file's middle byte. The file is replaced, so other hard links to it keep the
/// old content.
fn corruption(file: &Path) {
    let mut bytes = fs::read(file).expect("a file");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 0xff;
    fs::remove_file(file).expect("removed");
    fs::write(file, bytes).expect("written");
}

/// Two keys always change together while backups are made in each of the three ways. A restored
/// backup has both changes or neither, and everything acknowledged before it began.
#[test]
fn a_backup_of_a_busy_server_holds_every_acknowledged_write() {
    let backups = tempfile::tempdir().expect("a directory");
    let backups = backups.path();
    let (home, server) = served(&["--backup-dir", text(backups)]);
    let dir = home.path().join("sand");

    let (answered, is_enough) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let mut client = server.connect();
    let write = {
        let (answered, is_enough) = (Arc::clone(&answered), Arc::clone(&is_enough));
        move || {
            for number in 1.. {
                let value = format!("{number:06}{}", "x".repeat(5000));
                for words in [&["MULTI"][..], &["SET", "a", &value], &["SET", "b", &value]] {
                    client.call(words);
                }
                assert_eq!(client.call(&["EXEC"]), "*2\r\n+OK\r\n+OK\r\n");
                answered.store(number, Ordering::Release);
                if is_enough.load(Ordering::Acquire) {
                    break;
                }
            }
        }
    };
    let writer = std::thread::spawn(write);

    let by_client = || {
        let answer = server.connect().call(&["BACKUP"]);
        PathBuf::from(answer.split("\r\n").nth(1).unwrap_or_else(|| panic!("{answer}")))
    };
    let by_socket = || {
        let mut owner = RespClient::connect_local(&dir).expect("the socket");
        match owner.call(&["BACKUP", text(backups)]).expect("an answer") {
            RespValue::Bytes(Some(path)) => PathBuf::from(String::from_utf8(path).expect("text")),
            other => panic!("{other:?}"),
        }
    };
    let by_command = || back_up(&dir, backups, &[]);
    let ways: [&dyn Fn() -> PathBuf; 3] = [&by_client, &by_socket, &by_command];

    for (index, make) in ways.iter().cycle().take(6).enumerate() {
        while answered.load(Ordering::Acquire) < 20 * (index as u64 + 1) {
            std::thread::sleep(Duration::from_millis(1));
        }
        let before = answered.load(Ordering::Acquire);
        let (made, then) = (make(), home.path().join(format!("then{index}")));
        assert_eq!(beach(&then, &["restore", text(&made)]).code, 0);
        let [a, b] = ["a", "b"].map(|key| beach(&then, &["get", key]).out);
        assert_eq!(a, b);
        assert!(a[..6].parse::<u64>().expect("a number") >= before, "{before}: {}", &a[..6]);
    }

    is_enough.store(true, Ordering::Release);
    writer.join().expect("the writer");
}

/// Returns a temporary directory on another file system than `near`, or records a skip.
fn dir_on_another_file_system(near: &Path) -> Option<tempfile::TempDir> {
    let device = |path: &Path| fs::metadata(path).expect("a directory").dev();
    let candidates = ["/dev/shm", env!("CARGO_TARGET_TMPDIR")].map(tempfile::tempdir_in);
    let found = candidates.into_iter().flatten().find(|dir| device(dir.path()) != device(near));
    if found.is_none() {
        skip(Need::SecondFileSystem);
    }
    found
}

/// Unchanged SSTables are hard links to the store's files. On another file system, they are hard
/// links to the previous backup's files.
#[test]
fn a_backup_takes_space_only_for_new_tables() {
    let (home, dir) = store();
    let Some(elsewhere) = dir_on_another_file_system(home.path()) else { return };
    let file = |path: &Path| fs::metadata(path).map(|it| (it.dev(), it.ino())).expect("a file");
    for backups in [home.path().join("backups"), elsewhere.path().into()] {
        let first = back_up(&dir, &backups, &[]);
        assert_ne!(file(&largest_table(&first)), file(&largest_table(&dir)));
        let second = back_up(&dir, &backups, &[]);
        assert_eq!(file(&largest_table(&first)), file(&largest_table(&second)));
        let line = beach(&dir, &["backup", text(&backups), "--json"]).out;
        assert!(line.contains(r#""tables":2,"new":1,"linked":1,"#), "{line}");
        // Another store's table with the same number is a different table.
        fs::remove_file(backups.join("LOCK")).expect("removed");
        let (_other_home, other) = store();
        let third = back_up(&other, &backups, &[]);
        assert_ne!(file(&largest_table(&second)), file(&largest_table(&third)));
    }
}

/// If a backup's SSTable or `CURRENT` file is corrupt, the restore fails. For an SSTable, the error
/// names the file and suggests an older backup with an intact copy. Corruption in the store is
/// detected before it gets into a backup.
#[test]
fn corrupt_files_are_neither_restored_nor_backed_up() {
    let (home, dir) = store();
    let (backups, then) = (home.path().join("backups"), home.path().join("then"));
    let made = [0; 3].map(|_| back_up(&dir, &backups, &[]));
    corruption(&largest_table(&made[2]));
    let RunResult { code, out, err: error, .. } = beach(&then, &["restore", text(&backups)]);
    assert_eq!((code, out.as_str()), (3, ""), "{error}");
    assert!(error.contains(text(&largest_table(&made[2]))), "{error}");
    assert!(error.ends_with(&format!("restore {}\n", made[1].display())), "{error}");
    assert!(!then.exists());
    corruption(&made[0].join("CURRENT"));
    let RunResult { code, err: error, .. } = beach(&then, &["restore", text(&made[0])]);
    assert!(code == 3 && error.contains(" repair -o "), "{error}");
    assert_eq!(beach(&then, &["restore", text(&made[1])]).code, 0);
    assert_eq!(beach(&then, &["scan"]), beach(&dir, &["scan"]));

    corruption(&largest_table(&dir));
    let fresh = home.path().join("fresh");
    let RunResult { code, err: error, .. } = beach(&dir, &["backup", text(&fresh)]);
    let table = largest_table(&dir).canonicalize().expect("a file");
    assert!(code == 3 && error.contains(text(&table)), "{error}");
    assert_eq!(names(&fresh), ["LOCK"]);
    back_up(&dir, &fresh, &["--no-verify"]);
}

/// Kills the backup process at many points. Every backup that has its final name is complete, and
/// the next backup removes the unfinished one.
#[test]
fn an_interrupted_backup_is_not_treated_as_a_backup() {
    let (home, dir) = store();
    let backups = home.path().join("backups");

    let mut was_cut = false;
    // If processes start slowly, longer delays are needed to kill one in the middle of a backup.
    for delay in 0..400 {
        if was_cut && delay >= 40 {
            break;
        }
        let mut command = Command::new("beach");
        command.arg("--db").arg(&dir).args(["-q", "backup"]).arg(&backups);
        let mut process = command.stdout(std::process::Stdio::null()).spawn().expect("it starts");
        std::thread::sleep(Duration::from_micros(500 * delay));
        process.kill().expect("killed");
        process.wait().expect("an end");
        was_cut |= backups.join("unfinished").exists();
    }
    assert!(was_cut);

    // Simulate an unfinished backup that is complete but was never verified.
    let left = backups.join("unfinished");
    let _ = fs::remove_dir_all(&left);
    assert_eq!(beach(&dir, &["checkpoint", text(&left)]).code, 0);
    for name in names(&backups).iter().filter(|name| name.contains('Z')) {
        assert_eq!(beach(&backups.join(name), &["check"]).code, 0, "{name}");
        fs::remove_dir_all(backups.join(name)).expect("removed");
    }

    let RunResult { code, err: error, .. } =
        beach(&home.path().join("then"), &["restore", text(&backups)]);
    assert!(
        code == 5 && error.contains("not a BeachDB backup: the directory contains no backups"),
        "{error}"
    );

    let made = back_up(&dir, &backups, &[]);
    assert_eq!(
        names(&backups),
        [made.file_name().expect("a name").to_str().expect("text"), "LOCK"]
    );
}

/// With `--keep 2`, only the latest two backups stay. A directory that is named like a backup but
/// holds an unrelated file is not a backup, and stays too.
#[test]
fn only_old_backups_are_removed() {
    let (home, dir) = store();
    let backups = home.path().join("backups");
    let foreign = backups.join("2001-01-01T00-00-00Z");
    fs::create_dir_all(&foreign).expect("a directory");
    for file in [foreign.join("CURRENT"), foreign.join("notes.txt"), backups.join("letter")] {
        fs::write(file, "mine").expect("written");
    }
    let made = [0; 5].map(|_| back_up(&dir, &backups, &[]));
    let last = back_up(&dir, &backups, &["--keep", "2"]);
    let mut stay: Vec<_> = [&foreign, &made[4], &last].map(|path| path.clone()).into();
    stay.extend(["LOCK", "letter"].map(|name| backups.join(name)));
    assert_eq!(
        names(&backups).into_iter().map(|name| backups.join(name)).collect::<Vec<_>>(),
        stay
    );
    assert_eq!(names(&foreign), ["CURRENT", "notes.txt"]);
    // Rotation on behalf of another store is refused, and removes none of these backups.
    let (_other_home, other) = store();
    let RunResult { code, err: error, .. } =
        beach(&other, &["backup", text(&backups), "--keep", "1"]);
    assert!(code == 2 && error.contains("choose another directory"), "{error}");
    assert!(made[4].exists());
}

/// Root has left a finished and an interrupted backup in a service's backup directory. The
/// service's user cannot remove either. It reports that and still makes its own backups.
#[test]
fn a_backup_succeeds_despite_leftovers_owned_by_root() {
    let (home, dir) = store();
    let backups = home.path().join("backups");
    let (old, left) = (back_up(&dir, &backups, &[]), backups.join("unfinished"));
    assert_eq!(beach(&dir, &["checkpoint", text(&left)]).code, 0);
    if !chown_to_nobody(home.path()) {
        return;
    }

    for path in [&old, &left, &backups.join("LOCK")] {
        chown(path, Some(0), Some(0)).expect("root's again");
        // These are the permissions that the usual umask gives.
        let mode = if path.is_dir() { 0o755 } else { 0o644 };
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("permissions");
    }

    for round in 1..=3 {
        let mut command = beach_as_nobody(home.path());
        command.arg("--db").arg(&dir).args(["-q", "backup", "--keep", "1"]).arg(&backups);
        let made = command.output().expect("it runs");
        let error = String::from_utf8(made.stderr).expect("text");
        assert!(made.status.success(), "{error}");
        let remains: Vec<_> = error.lines().filter(|line| line.contains("denied")).collect();
        assert_eq!(remains.len(), 2, "{error}");
        assert!(remains[0].contains("unfinished") && remains[1].contains(text(&old)), "{error}");

        let made = PathBuf::from(String::from_utf8(made.stdout).expect("text").trim_end());
        assert_eq!(beach(&made, &["check"]).code, 0);
        assert_eq!(names(&backups).len(), 4, "{round}: {:?}", names(&backups));
    }
    assert_eq!(beach(&old, &["check"]).code, 0);

    // Root can tidy up.
    back_up(&dir, &backups, &["--keep", "1"]);
    assert_eq!(names(&backups).len(), 2, "{:?}", names(&backups));
}

#[test]
fn a_restore_refuses_to_pass_over_a_newer_backup_that_is_incomplete() {
    let (home, dir) = store();
    let backups = home.path().join("backups");
    let [_, newer] = [(); 2].map(|()| beach(&dir, &["backup", text(&backups)]).out);
    std::fs::remove_file(Path::new(newer.trim()).join("CURRENT")).expect("it was there");
    let RunResult { code, err: error, .. } =
        beach(&home.path().join("then"), &["restore", text(&backups)]);
    assert!(code == 2 && error.contains(&format!("{}, is incomplete", newer.trim())), "{error}");
    assert!(!home.path().join("then").exists());
}

/// A client that could choose the directory for backups could write anywhere on the server's machine.
#[test]
fn a_client_does_not_choose_the_directory() {
    let (home, server) = served(&[]);
    let aim = home.path().join("aim");
    let mut client = server.connect();
    assert!(client.call(&["BACKUP", text(&aim)]).starts_with("-NOPERM "));
    assert!(client.call(&["BACKUP"]).contains("--backup-dir DIR"));
    assert!(client.call(&["CONFIG", "SET", "backup-dir", text(&aim)]).starts_with("-ERR "));
    assert!(!aim.exists());
    let mut owner = RespClient::connect_local(&home.path().join("sand")).expect("the socket");
    let refused = owner.call(&["BACKUP", "aim"]).expect("an answer");
    assert_eq!(
        refused,
        RespValue::Refusal("ERR the directory must be an absolute path".to_owned())
    );
    // The Unix socket client keeps its permissions after `RESET`.
    owner.call(&["RESET"]).expect("an answer");
    assert!(matches!(owner.call(&["BACKUP", text(&aim)]), Ok(RespValue::Bytes(Some(_)))));
}

/// Each attempt reports an error and changes nothing.
#[test]
fn backup_and_restore_refuse_an_occupied_destination() {
    let (home, dir) = store();
    let (backups, file) = (home.path().join("backups"), home.path().join("letter"));
    fs::write(&file, "mine").expect("written");
    let made = back_up(&dir, &backups, &[]);
    let before = beach(&dir, &["scan"]);
    for (words, status, why) in [
        (["backup", text(&dir)], 2, "inside the store"),
        (["backup", text(&dir.join("within"))], 2, "inside the store"),
        (["backup", text(&made)], 2, "is itself a store"),
        (["backup", text(&file)], 2, "is a file, not a directory"),
        (["restore", text(&dir)], 2, "it holds a store"),
        (["restore", text(&backups)], 2, "it holds a store"),
    ] {
        let RunResult { code, out, err: error, .. } = beach(&dir, &words);
        assert_eq!((code, out.as_str()), (status, ""), "{words:?}: {error}");
        assert!(error.contains(why), "{words:?}: {error}");
    }
    let RunResult { code, err: error, .. } = beach(home.path(), &["restore", text(&backups)]);
    assert!(code == 2 && error.contains("it holds "), "{error}");
    assert_eq!(beach(&dir, &["scan"]), before);
    assert!(!dir.join("within").exists());
}

/// A backup removes the directory `unfinished` that an interrupted backup has left. In a directory
/// without backups, a store of that name belongs to the user.
#[test]
fn a_store_that_is_named_like_an_unfinished_backup_is_not_removed() {
    let (home, dir) = store();
    let own = home.path().join("stores/unfinished");
    fs::create_dir(home.path().join("stores")).expect("a directory");
    assert_eq!(beach(&own, &["put", "draft", "1"]).code, 0);

    // The first refusal must not turn the directory into one for backups.
    for _ in 0..2 {
        let RunResult { code, err: error, .. } =
            beach(&dir, &["backup", text(&home.path().join("stores"))]);
        assert!(code == 2 && error.contains("it holds unfinished"), "{code} {error}");
    }
    assert_eq!(beach(&own, &["get", "draft"]).out, "1\n");
}

/// Files are synced with `fdatasync`, so the failing `fsync` affects only directories.
#[test]
fn save_works_where_directories_cannot_be_synced() {
    // With `-D`, the server is the test's own child.
    let strace = "-D -f -qq -o /dev/null -e trace=fsync -e inject=fsync:error=EINVAL".split(' ');
    if !probe(Need::Strace, Command::new("strace").args(strace.clone()).arg("true")) {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    let mut command = Command::new("strace");
    command.args(strace).args([env!("CARGO_BIN_EXE_beach"), "--db"]).arg(home.path().join("shop"));
    command.args(["serve", "--listen", "127.0.0.1:0", "-q"]);
    let server = ServerProcess::run(command, /* has_http */ false);

    for _ in 0..2 {
        assert_eq!(server.connect().call(&["SAVE"]), "+OK\r\n");
    }
    assert!(!home.path().join("shop.checkpoint.replaced").exists());
}
