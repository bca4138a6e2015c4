//! The commands that read and write keys: `put`, `get`, `del`, `scan`, `keyspaces` and their relatives.

pub(super) mod delete;
pub(super) mod keyspaces;
pub(super) mod kv;
pub(super) mod records;
pub(super) mod scan;
