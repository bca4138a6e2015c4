//! The programs `beach-walDump`, `beach-sstDump` and `beach-manifest`.
#![allow(clippy::disallowed_methods, reason = "these tests look at files as their owner does")]

#[cfg(unix)]
mod answers;
mod basics;
#[cfg(unix)]
mod counts;
#[cfg(unix)]
mod golden_views;
#[cfg(unix)]
mod manifest;
#[cfg(unix)]
mod omissions;
#[cfg(unix)]
mod piped;
#[cfg(unix)]
mod selection;
#[cfg(unix)]
mod table;
#[cfg(unix)]
mod verdicts;
#[cfg(unix)]
mod wal;
