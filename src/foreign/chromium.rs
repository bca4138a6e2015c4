//! Decodes the local storage, session storage and IndexedDB that Chromium keeps in LevelDB.

pub(crate) mod browser_storage;
pub(crate) mod indexeddb;
pub(crate) mod javascript;
pub(crate) mod rows;
