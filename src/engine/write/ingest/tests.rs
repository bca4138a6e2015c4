use super::*;
use crate::Db;
use crate::engine::options::Options;
use crate::engine::read::get::get;
use crate::runtime::inline::InlineRuntime;
use crate::table::NoObserver;
use crate::vfs::sim::SimVfs;

fn open() -> Db {
    let runtime = Arc::new(InlineRuntime::new(1));
    Options::new().vfs(Arc::new(SimVfs::new())).runtime(runtime).open("/db").expect("a store")
}

/// A reader loads the superversion first and the sequence number second. Here, an ingest and a
/// later write happen between the two loads. The reader must see the state before both, and never
/// the write without the ingest.
#[test]
fn a_superversion_from_before_an_ingest_sees_no_later_write() -> Result<()> {
    let db = open();
    db.put("a", "before")?;
    db.flush()?;

    let superversion = db.reader.superversion.load_full();
    let mut writer = db.ingest_writer()?;
    writer.put("b", "ingested")?;
    writer.commit()?;
    db.put("c", "behind")?;

    let seqno = db.reader.seqno_of(&superversion);
    let found = |key: &str| {
        get(&superversion, key.as_bytes(), seqno, &mut NoObserver).expect("a read").is_some()
    };
    assert_eq!(["a", "b", "c"].map(found), [true, false, false]);
    let now = ["a", "b", "c"].map(|key| db.get(key).expect("get").is_some());
    assert_eq!(now, [true; 3]);
    Ok(())
}

/// An ingest uses the next sequence number unless another write takes it. The ingest then skips
/// ahead by a margin that grows with each attempt, up to the highest sequence number.
#[test]
fn an_overtaken_ingest_skips_ahead_to_a_higher_seqno() -> Result<()> {
    let db = open();
    let mut writer = db.ingest_writer()?;
    writer.put("k", "v")?;
    assert_eq!(writer.seqno, SeqNo(1));
    writer.finish_table()?;

    writer.renumber(SeqNo(40))?;
    assert_eq!(writer.seqno, SeqNo(1041));
    writer.renumber(SeqNo(9040))?;
    assert_eq!(writer.seqno, SeqNo(9041 + 16_000));
    assert_eq!(writer.finished.len(), 1);
    assert_eq!(writer.finished[0].max_seqno, writer.seqno);

    assert_eq!(next_seqno_with_margin(SeqNo(SeqNo::MAX.0 - 1), 0)?, SeqNo::MAX);
    assert!(matches!(
        next_seqno_with_margin(SeqNo(SeqNo::MAX.0 - 1), 1),
        Err(Error::InvalidArgument(_))
    ));
    Ok(())
}

/// An ingest becomes visible in two steps: first the superversion, then the sequence number. A
/// compaction that started in between would assume that a concurrent reader sees the ingest, and
/// would drop the versions that the reader needs. In this test the compaction worker runs as early
/// as it can, and merges the ingested entries with the older versions of their keys. A snapshot
/// taken afterwards must find the key.
#[test]
fn no_compaction_starts_before_the_seqno_of_an_ingest_is_visible() -> Result<()> {
    let runtime = InlineRuntime::new(1);
    let options = Options::new().vfs(Arc::new(SimVfs::new())).runtime(Arc::new(runtime.clone()));
    let db = options.open("/db").expect("a store");
    let store = db.writer.as_ref().expect("it writes");
    for value in ["1", "2", "3"] {
        db.put("k", value)?;
        db.flush()?;
    }

    let mut writer = db.ingest_writer()?;
    writer.put("k", "ingested")?;
    writer.finish_table()?;
    assert!(writer.publish(&mut store.write_state.lock()).is_ok());
    assert_eq!(db.tables().len(), 4);

    store.wake_compactor();
    runtime.run_until_idle();
    assert_eq!((db.tables().len(), db.stats().dropped_shadowed), (1, 3));
    let found = db.snapshot().get("k")?;
    assert_eq!(found.as_deref(), Some(&b"ingested"[..]));
    Ok(())
}
