//! The reader of SSTables, and the diagnosis of a corrupt SSTable.

mod bit_flips;
pub(crate) mod builders;
mod doctor;
