//! Frames in a file: writing them, reading them back, and distinguishing what a crash can leave
//! from damage.
//!
//! - [`Writer`] buffers frames and writes them with one call. After a failed write it refuses to
//!   write more: what reached the file is unknown, so nothing may follow.
//! - [`Scanner`] reads frames one by one in bounded memory. After a bad place it continues with the
//!   next intact frame.
//! - [`scan_log`] summarizes a log for recovery: the gapless prefix, the largest promise anywhere in
//!   the file, and the first bad place. It makes no judgement, since other files may have promises too.
//! - [`identify`] detects the type of a file. [`read_current`] returns the current manifest, or
//!   detects another program's database.
//!
//! An I/O error while reading is an error, never the end of the file.

mod identify;
mod log;
mod reader;
mod standing;
#[cfg(test)]
mod testing;
mod window;
mod writer;

pub use identify::{FileType, identify, no_dir, read_current};
pub use log::{Bad, LogScan, OnFrame, read_header, scan_log};
pub(crate) use log::{has_frame, is_blank, readable};
pub use reader::{Item, Scanner};
pub(crate) use standing::{LogEnding, LogStanding, standing};
pub use writer::{Writer, WrittenFrame};
