//! The commands that move data into and out of a store in bulk.

mod apply;
mod dump_and_load;
mod export_file;
mod import;
mod incomplete;
mod oversized;
mod preview;
mod refused_load;
mod round_trip;
