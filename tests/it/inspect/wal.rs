//! `beach-walDump`, and the byte layout of a WAL.

mod corrupt;
mod dump;
mod follow;
mod hostile;
mod layout;
mod views;
