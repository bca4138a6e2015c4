//! The model test of what the tools say about a store.
//!
//! It builds small random stores, and recomputes the printed figures and labels from the writes
//! and from the dumped entries. It uses none of the code that prints them. `BEACH_EXPLANATIONS=7..8` repeats
//! one seed.

mod bytes;
mod dumped_store;
mod jobs;
mod random_store;
mod reads;
#[cfg(feature = "server")]
mod served;
mod tree;

use std::collections::BTreeSet;

use serde_json::Value;

use crate::support::{RunResult, by_tier};
use random_store::{ROUNDS, RandomStore};

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn every_figure_and_label_can_be_recomputed() {
    let mut seen = BTreeSet::new();
    RandomStore::for_each_seed(0..by_tier(3, 24), |mut store| {
        for _ in 0..ROUNDS {
            store.write();
            let (job, dumped) = jobs::check_job(&mut store);
            let fields = job.as_object().expect("an object").iter();
            seen.extend(fields.filter(|(_, value)| **value != 0).map(|(name, _)| name.clone()));

            tree::check_tree(&store, &dumped);
            reads::check_du(&store, &dumped);
            let keys = [store.key(), store.key(), store.key()];
            reads::check_find(&store, &dumped, &keys[0]);
            for key in &keys {
                if reads::check_trace(&store, &dumped, key) {
                    seen.insert("deleted_by".to_owned());
                }
            }
        }
        store.write();
        jobs::check_full_compaction(&store);
    });

    let wanted = "deleted_by dropped_overwritten dropped_deleted dropped_expired dropped_tombstones \
        expired_to_tombstones kept_for_older_versions kept_for_undo kept_for_other_tables";
    let missing: Vec<_> = wanted.split_whitespace().filter(|name| !seen.contains(*name)).collect();
    assert!(missing.is_empty(), "these seeds never give {missing:?}");
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("{value} is not a count"))
}

fn summary(ran: &RunResult) -> Value {
    ran.objects().pop().expect("a summary")
}

fn count<T>(items: impl IntoIterator<Item = T>) -> u64 {
    items.into_iter().count() as u64
}

/// Formats a size of less than 1 MiB as the manual shows it.
fn size_text(bytes: u64) -> String {
    if bytes < 1024 { format!("{bytes} B") } else { format!("{:.1} KiB", bytes as f64 / 1024.0) }
}
