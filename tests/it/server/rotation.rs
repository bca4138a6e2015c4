//! Backup rotation with `backup --keep`: the backups that it must not remove, and its warnings.

use std::fs;
use std::path::Path;

use super::backup::{back_up, store, text};
use crate::server::beach;
use crate::support::RunResult;
use crate::support::process::Command;

fn keep_one(dir: &Path, backups: &Path) -> String {
    let RunResult { code: status, err: messages, .. } =
        beach(dir, &["-q", "backup", text(backups), "--keep", "1"]);
    assert_eq!(status, 0, "{messages}");
    messages
}

fn count(backups: &Path) -> usize {
    fs::read_dir(backups).expect("a list").flatten().filter(|it| it.path().is_dir()).count()
}

#[test]
fn the_backups_of_a_replaced_store_are_not_rotated_away() {
    for how in ["recreated", "put back", "recreated, with the backups of an earlier version"] {
        let (home, dir) = store();
        let (backups, saved) = (home.path().join("backups"), home.path().join("saved"));
        assert!(Command::new("cp").arg("-r").args([&dir, &saved]).status().expect("cp").success());

        assert_eq!(beach(&dir, &["put", "order", "paid"]).code, 0);
        let old = [0; 2].map(|_| back_up(&dir, &backups, &[]));
        if how.ends_with("version") {
            for backup in &old {
                fs::write(backup.join("LOCK"), "1\n").expect("written");
            }
        }

        fs::remove_dir_all(&dir).expect("removed");
        if how == "put back" {
            fs::rename(&saved, &dir).expect("moved");
        } else {
            assert_eq!(beach(&dir, &["put", "heartbeat", "0"]).code, 0);
        }

        // After a few rounds, the new store has a longer history than the replaced one.
        for _ in 0..6 {
            let messages = keep_one(&dir, &backups);
            assert!(messages.contains("kept 2 backups from "), "{how}: {messages}");
            assert_eq!(beach(&dir, &["incr", "heartbeat"]).code, 0);
        }

        assert_eq!(count(&backups), 3, "{how}");
        assert!(old.iter().all(|backup| beach(backup, &["get", "order"]).out == "paid\n"), "{how}");
    }
}

#[test]
fn the_backups_of_an_earlier_version_are_still_rotated() {
    let (home, dir) = store();
    let backups = home.path().join("backups");
    fs::write(back_up(&dir, &backups, &[]).join("LOCK"), "1\n").expect("written");
    assert_eq!((&*keep_one(&dir, &backups), count(&backups)), ("", 1));
}

#[test]
fn desktop_metadata_blocks_nothing_and_other_files_are_reported() {
    let (home, dir) = store();
    let backups = home.path().join("backups");
    let [visited, annotated] = [0; 2].map(|_| back_up(&dir, &backups, &[]));

    let litter = |dir: &Path| {
        fs::create_dir_all(dir).expect("a directory");
        for name in [".DS_Store", "._CURRENT", "Thumbs.db"] {
            fs::write(dir.join(name), "view options").expect("written");
        }
    };

    litter(&visited);
    fs::write(annotated.join("notes.txt"), "mine").expect("written");
    let [new, restored, copy, repaired] = ["new", "restored", "copy", "repaired"].map(|name| {
        litter(&home.path().join(name));
        home.path().join(name)
    });

    assert_eq!(beach(&new, &["put", "c", "1"]).code, 0);
    assert_eq!(beach(&restored, &["restore", text(&visited)]).code, 0);
    assert_eq!(beach(&dir, &["checkpoint", text(&copy)]).code, 0);

    let messages = keep_one(&dir, &backups);
    assert!(
        messages.contains("notes.txt") && !visited.exists() && annotated.exists(),
        "{messages}"
    );

    fs::remove_file(dir.join("CURRENT")).expect("removed");
    beach(&dir, &["repair", "-o", text(&repaired)]);
    for made in [new, restored, copy, repaired] {
        assert_eq!(beach(&made, &["get", "c"]).out, "1\n", "{made:?}");
    }
}
