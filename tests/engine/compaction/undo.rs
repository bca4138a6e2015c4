//! The values of a range delete stay on disk for ten minutes, unless one of the stated events comes
//! first. `commands::data::delete` runs the undo itself.

use super::machine::{Machine, TABLE_SIZE, put, size};
use super::*;

/// The size of the deleted values.
const DELETED: u64 = 100 * 4000;

/// The tiny manifest is replaced again and again.
fn open(machine: &Machine) -> Db {
    let options = machine.options().table_size(TABLE_SIZE).manifest_size(1);
    options.old_logs_size(200_000).open(DIR).expect("a store")
}

/// Deletes values from both the SSTables and the memtable. Then makes several handles flush and merge.
fn delete_and_go_on(machine: &Machine) -> Db {
    let mut db = open(machine);
    for number in 1..=100 {
        put(&db, number, 4000);
        if number == 50 {
            db.compact_all().expect("compact");
        }
    }
    db.delete_range(1u64.to_be_bytes()..101u64.to_be_bytes()).expect("delete");

    for _ in 0..9 {
        db.close().expect("close");
        db = open(machine);
        put(&db, 0, 10);
        put(&db, 200, 10);
        db.flush().expect("flush");
        machine.idle_for_minutes(1);
    }
    assert!(db.stats().lifetime.compactions > 2);
    db.wait_for_compactions().expect("compactions");
    db.compact_all().expect("compact");
    assert!(size(&db) > DELETED, "{} bytes", size(&db));
    db
}

#[test]
fn deleted_ranges_stay_until_their_undo_ends() {
    for end in ["time", "a later command", "erasing", "writes", "range deletes"] {
        let machine = Machine::new();
        let mut db = delete_and_go_on(&machine);
        match end {
            "time" => machine.idle_for_minutes(2),
            "a later command" => {
                db.close().expect("close");
                machine.idle_for_minutes(2);
                db = open(&machine);
                put(&db, 0, 10);
            }
            "erasing" => db.erase_history().expect("erased"),
            "writes" => {
                db.put("zeros", vec![0; 200_000]).expect("put");
                db.flush().expect("flush");
            }
            _ => {
                for _ in 0..100 {
                    db.delete_prefix("other").expect("delete");
                }
            }
        }

        db.close().expect("close");
        let left = size(&open(&machine));
        assert!(left < DELETED / 10, "{left} bytes after {end}");
    }
}
