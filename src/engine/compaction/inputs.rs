//! What an open store tells the picker, and the debt that follows from it.

use super::{Debt, PickerInputs, picker};
use crate::engine::read::reader::StoreReader;
use crate::engine::tree::version::Version;
use crate::types::SeqNo;

impl StoreReader {
    pub(crate) fn picker_inputs(&self) -> PickerInputs {
        PickerInputs {
            memtable_size: self.options.level_unit.unwrap_or(self.options.memtable_size_max()),
            table_size: self.options.table_size_max(),
            oldest_snapshot: self.kept_seqnos().first().copied().unwrap_or(SeqNo::MAX),
            is_awaited: false,
        }
    }

    /// The compaction debt of a version.
    pub(crate) fn debt(&self, version: &Version) -> Debt {
        // The debt can be cached, since it depends only on the tree's shape and the options.
        let debt = || {
            picker::debt(
                self.options.compaction_strategy(),
                &version.shape(),
                &self.picker_inputs(),
            )
        };
        *version.debt.get_or_init(debt)
    }
}
