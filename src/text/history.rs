//! Tells the user of a tight disk what the store's history holds.

use std::io::ErrorKind;

use super::units::{plural, size};
use crate::{Db, Error, HistorySpace};

/// Says how much space the history holds, when it returns, and how to free it at once. Returns `None` if the
/// history holds nothing, or cannot be measured.
pub(crate) fn describe_space(db: &Db) -> Option<String> {
    describe(db.history_space().ok()?)
}

/// Adds that description to the error of a compaction that has lacked space.
pub(crate) fn explain(error: Error, db: &Db) -> Error {
    if error.io_kind() == Some(ErrorKind::StorageFull)
        && let Some(text) = describe_space(db)
    {
        return error.with_note(&text);
    }
    error
}

fn describe(space: HistorySpace) -> Option<String> {
    let mut parts = Vec::new();
    if let Some(left_ms) = space.undo_left_ms {
        let time = plural(left_ms.div_ceil(60_000), "minute");
        let size = size(space.undo_size);
        parts.push(format!(
            "about {size} for the undo of recent deletes, which returns within {time}"
        ));
    }
    if space.retained_size > 0 {
        let size = size(space.retained_size);
        parts.push(format!(
            "{size} of retained WALs, which flushes limit to a tenth of the free space"
        ));
    }
    if parts.is_empty() {
        return None;
    }

    let mut text = format!("the history holds {}", parts.join(", and "));
    if space.can_erase {
        text += "; `beach compact --erase-history` frees it at once, and ends every undo";
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_erasure_is_named_only_if_it_fits() {
        let none =
            HistorySpace { undo_size: 0, undo_left_ms: None, retained_size: 0, can_erase: false };
        assert_eq!(describe(none), None);

        let undo = HistorySpace { undo_size: 3 << 20, undo_left_ms: Some(61_000), ..none };
        let text = "the history holds about 3.0 MiB for the undo of recent deletes, which returns within 2 minutes";
        assert_eq!(describe(undo).unwrap(), text);

        let both = describe(HistorySpace { retained_size: 512, can_erase: true, ..undo }).unwrap();
        assert!(both.contains(", and 512 B of retained WALs") && both.contains("--erase-history"));
    }
}
