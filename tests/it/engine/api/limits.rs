//! A store works with a small cache and with a low limit on open files, and can be closed while
//! other threads wait for it.

use std::sync::mpsc;

use super::*;

#[test]
fn a_transaction_reads_a_value_that_the_cache_has_no_room_for() -> Result<()> {
    for (cache_size, value_size) in [(0, 100_000), (1 << 20, 2 << 20)] {
        let (_home, dir) = sand();
        let db = Options::new().cache_size(cache_size).open(dir)?;
        db.put("large", vec![7; value_size])?;
        db.flush()?;
        db.get("large")?;
        let (sender, done) = mpsc::channel();
        let read = |tx: &mut beachdb::Transaction| {
            Ok::<_, Error>((tx.get("large")?.is_some(), tx.prefix("l").count()))
        };
        db.submit(Durability::Buffered, read, move |it| sender.send(it).expect("it waits"))?;
        assert_eq!(done.recv().expect("a result")?, (true, 1));
    }
    Ok(())
}

/// The tools cannot raise a hard limit, so here they behave like any program that embeds the
/// library.
#[test]
#[cfg(unix)]
fn a_store_with_more_sstables_than_open_files_works() -> Result<()> {
    use beachdb::runtime::random::SplitMix64;

    use crate::support::process::Command;

    let (_home, dir) = sand();
    let (db, mut random) = (Options::new().table_size(4 << 10).open(&dir)?, SplitMix64::new(1));
    for round in 0..2 {
        let mut batch = WriteBatch::new();
        for number in (round..150).step_by(2) {
            let value: Vec<u8> = (0..1000).flat_map(|_| random.next_u64().to_le_bytes()).collect();
            batch.put(format!("k{number:03}"), value);
        }
        db.write(batch, Durability::Buffered)?;
        db.flush()?;
    }
    db.compact_all()?;
    assert!(db.tables().len() > 100, "{} SSTables", db.tables().len());
    db.close()?;
    let script = r#"set -e; ulimit -n 64; export BEACH_DB="$1"
        seq -f 'put k%03.0f- new --if-absent' 0 149 | "$0"
        "$0" check; "$0" du; "$0" put k000 1; "$0" put k149 1; "$0" compact; "$0" scan --count"#;
    let output =
        Command::new("sh").args(["-c", script, env!("CARGO_BIN_EXE_beach")]).arg(&dir).output();
    let output = output.expect("a shell");
    assert!(output.stdout.ends_with(b"\n300\n"), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the race needs a real thread")]
fn waiting_for_compactions_during_a_close_reports_closed() -> Result<()> {
    for _ in 0..crate::support::by_tier(10, 100) {
        let (_home, dir) = sand();
        let db = Db::open(dir)?;
        db.put("k", "v")?;
        let clone = db.clone();
        let waiter = std::thread::spawn(move || {
            std::iter::repeat_with(|| {
                clone.compact_all().and_then(|()| clone.wait_for_compactions())
            })
            .find_map(Result::err)
        });
        std::thread::sleep(std::time::Duration::from_millis(5));
        db.close()?;
        let error = waiter.join().expect("no panic");
        assert!(matches!(error, Some(Error::Closed)), "{error:?}");
    }
    Ok(())
}
