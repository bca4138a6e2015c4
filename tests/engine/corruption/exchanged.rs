//! Files that are truncated, missing, from another store, or older than the store.

use super::*;

/// Each file is truncated to every shorter length, including 0. A truncated WAL, manifest or
/// `CURRENT` is detected at open: the manifest records the WAL's size, the WAL records the
/// manifest's size, and `CURRENT` has a checksum. An SSTable's size is checked when it is first
/// read.
#[test]
fn every_truncation_is_found() {
    for store in [closed_store(11), killed_store(12), recovered_store(13)] {
        let mut tally = Tally::new();
        for (path, bytes) in store_files(&store.0) {
            for size in (0..bytes.len()).step_by(super::STRIDE) {
                let what = format!("cut to {size:#x}");
                let found = corruption(&store, &path, &what, |bytes| bytes.truncate(size));
                assert_eq!(found == Detected::OnRead, is_table(&path), "{} {what}", path.display());
                add_to_tally(&mut tally, &path, found);
            }
        }
        println!("{tally:?}");
        assert_eq!(count(&tally, Detected::Nowhere, |_| true), 0);
        assert!(count(&tally, Detected::AtOpen, |_| true) > 4096 / super::STRIDE as u64);
    }
}

/// Each file is deleted, and each is replaced by the same file from a store with an identical
/// history but another id. Only `CURRENT` may be replaced undetected, because it contains no store
/// id and so is identical.
#[test]
fn a_missing_or_foreign_file_is_found() {
    for (store, other) in [
        (closed_store(21), closed_store(22)),
        (killed_store(23), killed_store(24)),
        (recovered_store(25), recovered_store(26)),
    ] {
        let theirs = store_files(&other.0);
        let mut exchanged = 0;
        for (path, bytes) in store_files(&store.0) {
            let image = store.0.crash(&CrashPlan::KEEP_ALL);
            image.remove(&path).expect("removed");
            let what = format!("{} removed", path.display());
            assert_eq!(examine(&image, &[&path], &store.1, &what), Detected::AtOpen, "{what}");

            let foreign = theirs.get(&path).expect("the same names");
            if *foreign == bytes {
                assert!(path.ends_with("CURRENT"));
                continue;
            }
            exchanged += 1;
            let image = store.0.crash(&CrashPlan::KEEP_ALL);
            image.install(&path, foreign).expect("installed");
            let what = format!("{} of another store", path.display());
            // A foreign manifest is trusted, so the error names a WAL that does not match it.
            let found = if is_wal(&path) || is_table(&path) {
                examine(&image, &[&path], &store.1, &what)
            } else {
                examine(&image, &[], &store.1, &what)
            };
            let expected = if is_table(&path) { Detected::OnRead } else { Detected::AtOpen };
            assert_eq!(found, expected, "{what}");
        }
        assert!(exchanged >= 4, "{exchanged} files were exchanged");
    }
}

/// A flush finishes in the background after two durable writes to the new WAL, so the manifest's
/// promise covers both writes. A copy of the WAL from before the second write is therefore
/// rejected.
#[test]
fn an_older_wal_is_found_where_the_manifest_promises_beyond_it() {
    let vfs = SimVfs::new();
    let runtime = InlineRuntime::new(31);
    let db = tiny(vfs.clone(), &runtime).manifest_size(1 << 20).open(DIR).expect("a store");
    let mut n = 0;
    while db.stats().immutable_memtables == 0 {
        db.put(format!("key{n:02}"), "x".repeat(200)).expect("put");
        n += 1;
    }
    db.put("first", "1").expect("put");
    let wal = vfs.dump().into_keys().rfind(|path| is_wal(path)).expect("a log");
    let older = vfs.read_file(&wal).expect("a log");
    db.put("second", "2").expect("put");
    runtime.run_until_idle();
    assert_eq!((db.stats().immutable_memtables, db.stats().flushes), (0, 1));
    let content = content_of(&db);
    let unclosed = vfs.kill();
    db.close().expect("close");
    for store in [(vfs.clone(), content.clone()), (unclosed, content)] {
        assert_eq!(examine(&store.0.kill(), &[], &store.1, "untouched"), Detected::Nowhere);
        let found = corruption(&store, &wal, "is an older copy", |bytes| bytes.clone_from(&older));
        assert_eq!(found, Detected::AtOpen);
    }
}

/// Every file is replaced by each older copy of itself, and a WAL is truncated or extended to the
/// expected size. An older manifest or `CURRENT` is always detected, because the WALs refer to the
/// newer ones. Only replacing an obsolete manifest has no effect. An older WAL is either detected,
/// or the store is exactly as it was when the copy was made.
#[test]
fn an_older_copy_of_a_file_is_found_or_gives_the_older_state() {
    let vfs = SimVfs::new();
    let runtime = InlineRuntime::new(41);
    let db = tiny(vfs.clone(), &runtime).memtable_size(4000).open(DIR).expect("a store");

    let mut moments = Vec::new();
    for n in 0..60 {
        db.put(format!("key{:02}", n % 17), vec![b'a' + (n % 26) as u8; 100]).expect("put");
        runtime.run_until_idle();
        moments.push((store_files(&vfs), content_of(&db)));
    }

    let content = content_of(&db);
    assert!(db.stats().flushes >= 2, "{}", db.stats().flushes);
    db.close().expect("close");
    let now = store_files(&vfs);

    let (mut refused, mut earlier) = (0, 0);
    for (files, then) in &moments {
        for (path, old) in files {
            let Some(new) = now.get(path).filter(|new| *new != old) else { continue };
            let image = vfs.kill();
            let mut old = old.clone();
            if is_wal(path) {
                old.resize(new.len(), 0);
            }
            image.install(path, &old).expect("installed");

            match options(&image, 8).open(DIR) {
                Err(error) => {
                    corrupt_file(&error, "an older copy");
                    refused += 1;
                }
                Ok(db) => {
                    let found = content_of(&db);
                    let right = if is_wal(path) { found == *then } else { found == content };
                    assert!(right, "an older {} passed", path.display());
                    earlier += usize::from(found != content);
                }
            }
        }
    }

    println!("{refused} older copies refused, {earlier} logs were those of an earlier moment");
    assert!(refused > 60);
}
