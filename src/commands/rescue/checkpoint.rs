//! `checkpoint`: copies a store, as it is or as it was, and shares its SSTables where it can.

use super::rewind::open_copies;
use super::unknown_keys::{self, RewindListing};
use crate::cli::{CliResult, Output, Status, fields, plural, size, waiting};
use crate::commands::args::{Args, CheckpointArgs};
use crate::commands::inspection::progress::Inspection;
use crate::inspect::rewind::{PinnedStore, RewindTotals};
use crate::session::{self, Session};
use crate::text::datetime;
use crate::vfs::os::OsVfs;
use crate::{Checkpoint, Options, SeqNo};

/// A checkpoint of an earlier state.
struct PastCheckpoint {
    checkpoint: Checkpoint,
    totals: RewindTotals,
    /// The status for the findings in the store's files.
    status: Status,
}

/// Writes a checkpoint of the store to a new directory. Uses a read-only handle, so it works while
/// another process is writing.
pub(crate) fn checkpoint(
    args: &Args,
    options: &CheckpointArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let dir = args.store.dir()?;
    let target = options.destination.path();
    crate::vfs::expect_parent(target)?;

    let mut past = None;
    let checkpoint = if options.to_seq.is_some() || options.to_time.is_some() {
        past.insert(copy_past(args, options, session, out)?).checkpoint
    } else {
        session.native().copy(out, |db| db.checkpoint(target))?
    };
    OsVfs::hand_over_store(target, dir);

    let tables = checkpoint.tables;
    let linked = checkpoint.linked;
    let bytes = checkpoint.table_bytes;
    out.hint(format_args!(
        "{} holds {} of {}, {linked} of them shared with {}",
        target.display(),
        plural(tables, "SSTable"),
        size(bytes),
        dir.display(),
    ));
    let status = past.as_ref().map_or(Status::Done, |past| conclude(past, options, out));
    let past = past.map(|PastCheckpoint { totals, .. }| {
        fields!(to_seq: totals.seq, unknown: totals.unknown, unknown_ranges: totals.unknown_ranges)
    });
    let seq = checkpoint.last_seqno;
    out.end(status, fields!(store: checkpoint.store, seq, tables, linked, bytes, ..past))
}

fn copy_past(
    args: &Args,
    options: &CheckpointArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult<PastCheckpoint> {
    let dir = args.store.dir()?;
    // This call gives the output the names of the keyspaces.
    session.native().catalog(out)?;
    let copies = open_copies(&options.with)?;
    let store = waiting::retry_while_moved(|| PinnedStore::open(&Options::new(), dir))?;
    store.db.keep_free(session::kept_free_space(dir));

    let seq = SeqNo(options.to_seq.unwrap_or_default());
    let mut upto = (seq, seq);
    if let Some(time) = options.to_time {
        out.hint(format_args!("the target time is {}", datetime::format_with_zone(time.ms)));
        upto = store.history.timeline.last_at(time.ms);
    }

    let mut listing =
        RewindListing::new(Inspection::begin("checkpoint", /* streams */ false, out));
    let target = options.destination.path();
    let (checkpoint, totals) =
        store.checkpoint_at(target, upto, &copies, &mut |item| listing.print(&item, out))?;
    Ok(PastCheckpoint { checkpoint, totals, status: listing.end() })
}

/// Says which state the copy has, and returns the exit status.
fn conclude(past: &PastCheckpoint, options: &CheckpointArgs, out: &mut Output) -> Status {
    let totals = &past.totals;
    out.hint(format_args!("it has the store as it was at seqno {}", totals.seq));
    if totals.expired > 0 {
        let expired = plural(totals.expired, "value");
        out.hint(format_args!("left out {expired} whose TTL has expired since"));
    }
    if totals.unknown + totals.unknown_ranges == 0 {
        return past.status;
    }

    if !out.is_json() {
        unknown_keys::warn_of_unknown(totals, "the copy leaves keys out", &options.with, out);
    }
    past.status.combine(Status::Losses)
}
