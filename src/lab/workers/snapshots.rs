//! Checks snapshots from inside the writing process.

use super::store_origin::StoreOrigin;
use super::workload::{WRITERS, counter_key, origin, owner, parse_counter};
use crate::Db;
use crate::lab::model::oracle::{Pairs, Violation, ensure};

/// The pairs written by one writer.
pub(super) fn of_writer(stream: u64, pairs: &Pairs) -> Pairs {
    let counter = counter_key(stream);
    let is_own = |key: &Vec<u8>| owner(key) == Some(stream) || *key == counter;
    let own = pairs.iter().filter(|(key, _)| is_own(key));
    own.map(|(key, value)| (key.clone(), value.clone())).collect()
}

/// Takes a snapshot, and checks that:
/// - two reads of it agree, by forward scan, reverse scan and gets;
/// - if the caller is a writer, the snapshot holds exactly the pairs that `writer` has written;
/// - no value comes from a later operation than its writer's counter shows.
pub(super) fn check_snapshot(
    db: &Db,
    store: StoreOrigin,
    writer: Option<(u64, &Pairs)>,
) -> Result<(), Violation> {
    let snapshot = db.snapshot();
    let content = store.content(&snapshot)?;
    let again = store.content(&snapshot)?;
    ensure(
        again == content,
        "the same pairs from two reads of a snapshot",
        "different pairs in the second read",
    )?;

    if let Some((stream, written)) = writer {
        let expected = format_args!("a snapshot that shows what stream {stream} has written");
        ensure(of_writer(stream, &content) == *written, expected, "different pairs")?;
    }

    let counts = [0, 1, 2, 3]
        .map(|stream| content.get(&counter_key(stream)).and_then(|it| parse_counter(it)));
    for (key, value) in &content {
        let Some(writer) = owner(key).filter(|writer| *writer < WRITERS) else { continue };
        let known = counts[writer as usize].unwrap_or(0);
        let is_known = origin(value).is_some_and(|(stream, n)| stream == writer && n <= known);
        let found = format_args!("\"{}\" from a later operation in a snapshot", key.escape_ascii());
        ensure(is_known, format_args!("operations up to number {known}"), found)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::workers::workload::{StreamKind, Streams, value};

    /// Checks a correct store with two writers, then the store with a missing key, then with a
    /// value that is newer than its writer's counter.
    #[test]
    fn missing_and_too_new_values_are_detected() {
        let home = tempfile::tempdir().unwrap();
        let db = Db::open(home.path()).unwrap();
        let streams = Streams::new(StreamKind::Workload, 1, 0);
        let mut written = Pairs::new();
        for n in 1..40 {
            for stream in [1, 3] {
                let op = streams.op(stream, n);
                db.write(op.batch(&written), crate::Durability::Buffered).unwrap();
                if stream == 1 {
                    op.apply(&mut written);
                }
            }
        }

        let look = || {
            check_snapshot(&db, StoreOrigin::New, Some((1, &written)))
                .map_err(|broken| broken.expected)
        };
        assert_eq!(look(), Ok(()));

        let (key, value_of_it) = written.first_key_value().unwrap();
        let key = crate::StoredKey::from_stored(&key[..]);
        db.delete(&key).unwrap();
        assert!(look().unwrap_err().contains("what stream 1 has written"));
        db.put(&key, value_of_it).unwrap();
        assert_eq!(look(), Ok(()));

        db.put("a000-3", value(3, 40, 0, 10)).unwrap();
        assert!(look().unwrap_err().contains("up to number 39"));
    }
}
