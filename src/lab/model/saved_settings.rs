//! Lets a history take its thresholds from saved settings, which change at every open.

use super::history::Thresholds;
use super::oracle::{Violation, ensure, expect_ok};
use super::rng::SeededRng;
use crate::{Db, Options, Settings};

/// The saved settings that a history's store must have.
pub(super) struct ExpectedSettings {
    /// `None` until the store has saved any.
    saved: Option<Settings>,
    rng: SeededRng,
}

impl ExpectedSettings {
    pub(super) fn new(seed: u64) -> ExpectedSettings {
        ExpectedSettings { saved: None, rng: SeededRng::new(seed, 0) }
    }

    /// Returns the options for the next open, which leave out the thresholds that are saved.
    pub(super) fn options(&self, shape: Thresholds) -> Options {
        if self.saved.is_some() { shape.unsavable_options() } else { shape.options() }
    }

    /// Checks the settings of a store that was just opened, and saves new ones.
    pub(super) fn check_and_change(&mut self, db: &Db, shape: Thresholds) -> Result<(), Violation> {
        let mut found = expect_ok("reading the settings", db.settings())?;
        // The options of each open choose the compression.
        found.bottom_compression = None;
        let expected = self.saved.unwrap_or_default();
        ensure(found == expected, "the settings that were saved last", "other settings")?;

        let bloom_bits = self.rng.one_of(&[None, Some(0), Some(1), Some(32)]);
        let auto_compact = self.rng.one_of(&[None, Some(true), Some(false)]);
        let block_size = self.rng.one_of(&[None, None, Some(1), Some(200), Some(64 << 10)]);
        let change = |settings: &mut Settings| {
            shape.save_in(settings);
            settings.bloom_bits = bloom_bits;
            settings.auto_compact = auto_compact;
            settings.block_size = block_size;
        };
        expect_ok("saving the settings", db.save_settings(change))?;
        change(self.saved.get_or_insert_default());
        Ok(())
    }
}
