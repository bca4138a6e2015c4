//! A store works with a small cache, and can be closed while other threads wait for it.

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
