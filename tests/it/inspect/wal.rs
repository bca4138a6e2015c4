//! The reader of WALs, and the byte layout of a WAL.

mod hostile;
mod layout;
