//! The parts of the practice store that the server and the browser share: its options, its initial
//! content, and the ledger of acknowledged writes.

mod ledger;
mod seed_data;

use std::path::Path;

#[cfg(feature = "browser")]
pub(crate) use ledger::parameter;
pub(crate) use ledger::{Ledger, Verdict};

use crate::{Compression, Options, Result, Strategy};

/// The number of entries at which a memtable is flushed.
pub(crate) const ENTRIES: u64 = crate::web_ui::page::PRACTICE_ENTRIES;

/// The largest value that the page may put.
pub(crate) const VALUE_SIZE_MAX: usize = 1 << 20;

/// The answer to a put of a larger value.
pub(crate) const VALUE_TOO_LARGE: &str =
    "the value is too large: the practice store's limit is 1 MiB";

/// The demo puts this before the paths of its requests.
pub(crate) const DEMO_PREFIX: &str = "/demo";

/// The answer to a write of the demo, once a user has written to the store.
pub(crate) const DEMO_REFUSED: &str =
    "the demo writes only to a store that nobody else has written to; Reset gives you a new one";

/// The size in bytes at which a compaction starts the next SSTable: about eight entries.
const TABLE_SIZE: u64 = 150;

/// The size in bytes from which the levels' sizes are derived. Once L6 has two SSTables, L0 is merged
/// into L5. Every SSTable exceeds the size of L5, so the next compactions move the data on to L6.
const LEVEL_UNIT: u64 = 250;

/// The default content. It has two SSTables in L0, so two more flushes trigger a compaction.
pub(crate) const SHOP: InitialContent = InitialContent::Shop(2);

/// The initial content of a new store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InitialContent {
    Empty,
    /// Sample data (a fruit shop), with this many SSTables in L0.
    Shop(usize),
}

impl InitialContent {
    /// Parses the query string of `/practice/begin`.
    pub(crate) fn from_query(query: &str) -> InitialContent {
        match query {
            "store=shop" => SHOP,
            "store=full" => InitialContent::Shop(3),
            _ => InitialContent::Empty,
        }
    }

    /// Creates a store with this content, and closes it.
    pub(crate) fn create(self, options: Options, dir: &Path) -> Result<()> {
        let db = practice_options(options).open(dir)?;
        if let InitialContent::Shop(tables) = self {
            seed_data::populate(&db, tables)?;
        }
        db.close()
    }
}

/// The options of a practice store.
pub(crate) fn practice_options(options: Options) -> Options {
    // The lessons show hidden versions on disk, so no job may drop them early to save space.
    options
        .strategy(Strategy::Leveled)
        .level_unit(LEVEL_UNIT)
        .table_size(TABLE_SIZE)
        .compression(Compression::None)
        .without_reclaiming()
}

/// Returns the name of a new practice store. `earlier` is the number of practice stores created
/// before it. The web UI distinguishes stores by name.
pub(crate) fn name(earlier: u64) -> String {
    if earlier == 0 { "practice".to_owned() } else { format!("practice-{earlier}") }
}
