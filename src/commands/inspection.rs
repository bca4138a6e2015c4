//! The commands that explain a store without changing it: `stats`, `lsm`, `du`, `find`, `diff` and `explain`.

pub(super) mod diff;
pub(super) mod du;
pub(super) mod explain;
pub(super) mod find;
pub(super) mod lsm;
pub(super) mod progress;
pub(super) mod rules;
pub(super) mod stats;
