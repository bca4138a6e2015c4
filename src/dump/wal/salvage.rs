//! `beach-walDump salvage`: copies the intact records of a WAL, and reports what it leaves out.

use std::path::Path;

use super::filter::RecordFilter;
use super::reader::WalReader;
use super::view;
use crate::cli::{ByteString, CliResult, CommandError, Output, Status, fields, plural};
use crate::dump::Dump;
use crate::inspect::frames::FileExpectation;
use crate::inspect::salvage::{self, Salvaged};
use crate::inspect::wal::{WalItem, WalRecord};
use crate::vfs::{Access, Vfs};

pub(super) fn salvage(bad: &Path, written: Option<&Path>, out: &mut Output) -> CliResult {
    let mut reader = WalReader::new(RecordFilter::default(), view::for_programs(out));
    let mut dump = Dump::new(out);
    let vfs = dump.vfs.clone();
    let bad = vfs.open(bad, Access::Read)?;
    let mut bar = dump.out.reading_bar("salvage", Some(bad.size()?));
    let expect = FileExpectation::default();
    let mut has_uncounted_loss = false;
    let mut on_item = |item: &WalItem<'_>| {
        bar.set(item.extent().0);
        has_uncounted_loss |= is_uncounted_loss(item);
        if matches!(item, WalItem::Header(_)) || item.finding().is_some() {
            reader.item(&mut dump, item)?;
        }
        Ok(())
    };
    let good = written.map(|good| (&vfs as &dyn Vfs, good));
    let salvaged = salvage::salvage::<CommandError>(&*bad, &expect, good, &mut on_item)?;
    drop(bar);

    print_salvaged(dump.out, written, &salvaged, has_uncounted_loss)?;
    Ok(if salvaged.has_losses() { Status::Losses } else { Status::Done })
}

/// Whether an item may stand for lost operations whose number is unknown. They can be counted only
/// from the sequence numbers on both sides, so not before the first intact batch or after the last.
fn is_uncounted_loss(item: &WalItem<'_>) -> bool {
    match item {
        WalItem::Hole(hole) => hole.is_corruption() && hole.ops_missing().is_none(),
        WalItem::Frame(frame) => {
            let is_loss = matches!(frame.content, WalRecord::Gap(_) | WalRecord::Nonsense);
            is_loss && frame.ops_missing().is_none()
        }
        WalItem::Header(_) | WalItem::Unused { .. } => false,
    }
}

fn print_salvaged(
    out: &mut Output,
    written: Option<&Path>,
    salvaged: &Salvaged,
    has_uncounted_loss: bool,
) -> CliResult<()> {
    let Salvaged { found, frames, batches, ops, gaps, lost_bytes, torn_bytes, size, .. } = salvaged;
    let missing = match found.ops_missing {
        0 if has_uncounted_loss => "an unknown number of operations".to_owned(),
        count if has_uncounted_loss => format!("at least {}", plural(count, "operation")),
        count => plural(count, "operation"),
    };
    out.line(format_args!(
        "kept {} with {} of {} frames, {} left out, {missing} missing",
        plural(*batches, "batch"),
        plural(*ops, "operation"),
        found.frames,
        plural(*lost_bytes, "byte"),
    ))?;
    match written {
        Some(good) => out.line(format_args!("{}: {size} bytes", good.display()))?,
        None => out.line("dry run: nothing was written")?,
    }

    out.summary(fields!(
        frames_kept: frames,
        batches_kept: batches,
        ops_kept: ops,
        ops_missing: found.ops_missing,
        gaps,
        lost_bytes,
        torn_bytes,
        header_lost: salvaged.is_header_lost,
        size,
        out: written.map(ByteString::of),
    ))
}
