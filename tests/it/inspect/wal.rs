//! `beach-walDump`, and the byte layout of a WAL.

mod damaged;
mod dump;
mod follow;
mod hostile;
mod layout;
mod views;
