//! A login protects the data from the other users of the machine too.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::process::Signal;

use super::permissions::{log_in, user};
use super::{ServerProcess, beach_as_nobody, chown_to_nobody, until};
use crate::server::beach;
use crate::support::process::Command;

fn chmod(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("a new mode");
}

fn mode_of(path: &Path) -> u32 {
    fs::metadata(path).expect("a file").mode() & 0o777
}

/// Serves `shop` in `home` under a umask that hides nothing.
fn serve(home: &Path, options: &[&str]) -> ServerProcess {
    let mut shell = Command::new("sh");
    let script =
        r#"umask 0; exec "$0" --db shop serve --listen 0 --backup-dir backups "$@" 2>> log"#;
    shell.current_dir(home).args(["-c", script, env!("CARGO_BIN_EXE_beach")]).args(options);
    ServerProcess::run(shell, false)
}

/// Makes a checkpoint and a backup, and returns the directories of the store and of these copies.
fn copies(home: &Path, server: &ServerProcess) -> [PathBuf; 3] {
    let mut client = log_in(server, "default", "sesame");
    assert_eq!(client.call(&["SAVE"]), "+OK\r\n");
    let backup = client.call(&["BACKUP"]).lines().nth(1).expect("a path").into();
    [home.join("shop"), home.join("shop.checkpoint"), backup]
}

fn with_password() -> tempfile::TempDir {
    let home = tempfile::tempdir().expect("a directory");
    fs::write(home.path().join("password"), "sesame\n").expect("a file");
    chmod(&home.path().join("password"), 0o644);
    home
}

#[test]
fn a_new_store_and_its_copies_are_for_their_owner_alone() {
    for has_directory in [false, true] {
        let home = with_password();
        if has_directory {
            fs::create_dir(home.path().join("shop")).expect("a directory");
            chmod(&home.path().join("shop"), 0o777);
        }
        let server = serve(home.path(), &["--password-file", "password"]);
        assert_eq!(copies(home.path(), &server).map(|dir| mode_of(&dir)), [0o700; 3]);
    }
}

#[test]
fn an_existing_store_and_its_copies_lose_only_the_access_of_others() {
    for options in [&["--password-file", "password"][..], &["--log", "text"]] {
        let home = with_password();
        let dirs = copies(home.path(), &serve(home.path(), &[]));
        assert_eq!(dirs.each_ref().map(|dir| mode_of(dir)), [0o777; 3]);

        let server = serve(home.path(), options);
        if options[0] == "--log" {
            assert_eq!(server.connect().call(&["CONFIG", "SET", "requirepass", "x"]), "+OK\r\n");
        }
        assert_eq!(dirs.each_ref().map(|dir| mode_of(dir)), [0o770; 3]);
        until("the changes are reported", || {
            let log = fs::read_to_string(home.path().join("log")).ok()?;
            (log.matches("removed the access of other users").count() == 3).then_some(())
        });
    }
}

#[test]
fn a_server_that_cannot_protect_its_store_does_not_start() {
    let home = with_password();
    assert_eq!(beach(&home.path().join("shop"), &["put", "a", "1"]).code, 0);
    if !chown_to_nobody(home.path()) {
        return;
    }
    std::os::unix::fs::chown(home.path().join("shop"), Some(0), Some(0)).expect("a new owner");
    chmod(&home.path().join("shop"), 0o777);

    for last in ["--check-config", "--attended"] {
        let words = ["--db", "shop", "serve", "--listen", "0", "--password-file", "password", last];
        let ran = beach_as_nobody(home.path()).args(words).output().expect("it runs");
        let why = String::from_utf8_lossy(&ran.stderr);
        assert!(ran.status.code() == Some(5) && why.contains("access of other users"), "{why}");
    }
}

#[test]
fn a_volume_of_the_servers_group_and_a_backup_of_another_user_are_accepted() {
    let home = with_password();
    let [shop, backups] = ["shop", "backups"].map(|it| home.path().join(it));
    if !chown_to_nobody(home.path()) {
        return;
    }
    let group = fs::metadata(home.path()).expect("a directory").gid();
    fs::create_dir(&shop).expect("a directory");
    std::os::unix::fs::chown(&shop, Some(0), Some(group)).expect("a new owner");
    chmod(&shop, 0o2770);

    let assert_starts = || {
        let serve = "--db shop serve --listen 0 --password-file password --backup-dir backups";
        for last in ["--check-config", "--attended"] {
            let mut command = beach_as_nobody(home.path());
            let ran = command.args(serve.split(' ')).arg(last).output().expect("it runs");
            assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
        }
    };
    assert_starts();

    let backup = beach(&shop, &["backup", backups.to_str().expect("a name")]).out;
    std::os::unix::fs::chown(backup.trim_end(), Some(0), Some(0)).expect("a new owner");
    chmod(backup.trim_end().as_ref(), 0o755);
    assert_starts();
}

/// With an ACL, the group bits of a mode are only a mask.
#[test]
#[cfg(target_os = "linux")]
fn the_copies_of_a_store_with_an_acl_are_for_their_owner_alone() {
    use crate::support::skips::{Need, require};

    // This ACL gives rwx to the owner, r-x to the user 61202, and nothing to the group and to others.
    let entries: [(u16, u16, u32); 5] =
        [(1, 7, 0), (2, 5, 61202), (4, 0, 0), (16, 5, 0), (32, 0, 0)];
    let mut acl = 2u32.to_le_bytes().to_vec();
    for (tag, rights, id) in entries {
        acl.extend([&tag.to_le_bytes()[..], &rights.to_le_bytes(), &id.to_le_bytes()].concat());
    }
    let flags = rustix::fs::XattrFlags::empty();

    for (dir, name) in [("shop", "system.posix_acl_access"), ("", "system.posix_acl_default")] {
        let home = with_password();
        assert_eq!(beach(&home.path().join("shop"), &["put", "a", "1"]).code, 0);
        chmod(&home.path().join("shop"), 0o750);
        let is_set = rustix::fs::setxattr(home.path().join(dir), name, &acl, flags).is_ok();
        if !require(Need::FileSystem, is_set) {
            return;
        }

        let server = serve(home.path(), &["--password-file", "password"]);
        assert_eq!(copies(home.path(), &server).map(|it| mode_of(&it)), [0o750, 0o700, 0o700]);
    }
}

#[test]
fn a_secret_that_everyone_can_change_is_refused() {
    let home = with_password();
    user(&home.path().join("users"), &["alice"]);
    let run = |words: &str| {
        let mut command = Command::new("beach");
        command.current_dir(home.path()).args(words.split(' ')).output().expect("it runs")
    };
    assert!(run("cert").status.success());

    let serve = "--db shop serve --listen 0 --password-file password --users users --tls-cert beach.pem --tls-key beach.key";
    for name in ["password", "users", "beach.pem", "beach.key"] {
        chmod(&home.path().join(name), 0o666);
        for last in ["--check-config", "--attended"] {
            let ran = run(&format!("{serve} {last}"));
            let why = String::from_utf8_lossy(&ran.stderr);
            assert!(
                ran.status.code() == Some(2) && why.contains(&format!("chmod o-w {name}")),
                "{why}"
            );
        }
        chmod(&home.path().join(name), 0o444);
    }
    assert!(run(&format!("{serve} --check-config")).status.success());
}

#[test]
fn a_reload_replaces_the_password_and_disconnects_its_clients() {
    let home = with_password();
    let file = home.path().join("password");
    let server = serve(home.path(), &["--password-file", "password", "--log", "text"]);
    let mut old_client = log_in(&server, "default", "sesame");
    let reload = |line: &str| {
        server.process.signal(Signal::HUP);
        until(line, || {
            fs::read_to_string(home.path().join("log")).ok().filter(|it| it.contains(line))
        });
    };

    fs::write(&file, "barley\n").expect("a file");
    chmod(&file, 0o666);
    reload("could not reload");
    assert_eq!(old_client.call(&["PING"]), "+PONG\r\n");

    chmod(&file, 0o600);
    reload("reloaded users, password");
    assert_eq!(old_client.try_call(&["PING"]), "");
    assert!(server.connect().call(&["AUTH", "sesame"]).starts_with("-WRONGPASS"));
    log_in(&server, "default", "barley");
}

#[test]
fn a_write_needs_no_access_to_the_parent_of_its_store() {
    let home = with_password();
    let locked = home.path().join("locked");
    fs::create_dir(&locked).expect("a directory");
    assert_eq!(beach(&locked.join("shop"), &["put", "tide", "low"]).code, 0);
    if !chown_to_nobody(home.path()) {
        return;
    }

    // The user's shell enters the store, and then loses its access to the parent.
    let script = "cp beach locked/shop; cd locked/shop; chmod 600 ..; ./beach --db . put tide high";
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(home.path()).user(super::NOBODY);
    let ran = shell.output().expect("it runs");
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
}
