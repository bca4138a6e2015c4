//! Checks each WAL, and the continuity from one WAL to the next.
//!
//! Sequence numbers must continue without a gap from the last flushed operation through all WALs.
//! If a WAL of this store has records but no edit ever referenced it, the manifest is out of date.
//!
//! A writer may append to the newest WAL or rotate it between two reads. So a problem is reported
//! only if a second read, with a fresh view, gives identical findings.

use std::path::Path;

use crate::error::{Error, Result};
use crate::format::header::HEADER_SIZE;
use crate::format::state::State;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::{StoreView, StoreWal};
use crate::inspect::live_files;
use crate::inspect::wal::{WalTotals, read_wal};
use crate::record::{self, WalContinuity};
use crate::types::SeqNo;
use crate::vfs::Vfs;

#[derive(Debug, Default)]
pub(super) struct WalsReport {
    /// Problems in the WALs, and WALs that are missing from the manifest.
    pub(super) findings: Vec<Finding>,
    /// The number of operations in the WALs.
    pub(super) ops: u64,
    pub(super) failed: Vec<Error>,
}

/// Creates a `StoreView` and reads its WALs. Repeats until there are no findings or two consecutive
/// attempts agree.
pub(super) fn read_until_stable(vfs: &dyn Vfs, dir: &Path) -> Result<(StoreView, WalsReport)> {
    let attempt = || {
        let view = StoreView::take(vfs, dir)?;
        let report = read(vfs, &view)?;
        Ok((view, report))
    };
    live_files::retry_until_stable(dir, attempt, |(_, report)| &report.findings)
}

fn read(vfs: &dyn Vfs, view: &StoreView) -> Result<WalsReport> {
    let mut report = WalsReport::default();
    let mut all = Vec::new();
    for wal in &view.wals {
        let read = read_wal(&*wal.file, &wal.expect, &mut |item| {
            report.findings.extend(item.finding().cloned());
            Ok::<(), Error>(())
        });
        let totals = match read {
            Ok(totals) => totals,
            Err(Error::NotOurs { path, detail, .. }) => {
                report.findings.push(Finding::new(Code::WalHeader, path, detail).at(0, 0));
                WalTotals { corrupt: 1, ..WalTotals::default() }
            }
            Err(error) => {
                report.failed.push(error);
                WalTotals { corrupt: 1, ..WalTotals::default() }
            }
        };
        report.ops += totals.ops;
        all.push(CheckedWal { wal, totals });
    }

    if let Some(state) = &view.state {
        report.findings.extend(check_continuity(&all, state));
    }

    for wal in view.unnamed_wals(vfs)? {
        let what = "the WAL holds records of this store, but no manifest edit ever referenced it";
        let why = "the manifest is out of date, or the WAL comes from another copy of the store";
        report.findings.push(Finding::new(Code::ManifestOlder, wal.path(), what).because(why));
    }
    Ok(report)
}

#[derive(Debug)]
struct CheckedWal<'v> {
    wal: &'v StoreWal,
    totals: WalTotals,
}

impl CheckedWal<'_> {
    fn finding(&self, code: Code, what: String) -> Finding {
        Finding::new(code, self.wal.file.path(), what)
    }
}

/// Checks that each WAL continues where the previous WAL, or the flushed data, ends.
fn check_continuity(wals: &[CheckedWal<'_>], state: &State) -> Vec<Finding> {
    let mut found = Vec::new();
    let mut last = state.last_seqno;
    let mut before = "the SSTables".to_owned();
    let endings: Vec<_> = wals.iter().map(|it| it.totals.ending(&it.wal.expect)).collect();

    for (index, wal) in wals.iter().enumerate() {
        if let Some((first, last_in_it, (offset, size))) = wal.totals.prefix.seqnos {
            let expected = last.plus(1);
            if first != expected && wal.totals.corrupt == 0 {
                let what = format!("it begins with seqno {first}, expected {expected}");
                let why = format!("{before} end with {last}");
                found.push(wal.finding(Code::WalsGap, what).at(offset, size).because(why));
            }
            last = last_in_it;
            before = format!("the operations up to WAL {}", wal.wal.number);
        }

        let continuity = record::continuity(&endings, index);
        if continuity == WalContinuity::Complete {
            continue;
        }
        if wal.totals.corrupt > 0 {
            // This WAL's corruption is already reported, so do not also report the gap after it.
            last = wals[index + 1..]
                .iter()
                .find_map(|wal| wal.totals.prefix.seqnos)
                .map_or(last, |(first, ..)| SeqNo(first.0.saturating_sub(1)));
            continue;
        }

        if let WalContinuity::Contradicted(next) = continuity {
            let what = "the WAL is truncated here".to_owned();
            let why = format!(
                "WAL {} records that this WAL was fsynced to its end",
                wals[next].wal.number
            );
            found.push(wal.finding(Code::WalsGap, what).at(wal.totals.prefix.end, 0).because(why));
            continue;
        }

        // A crash left this WAL unfinished, so recovery ignores all later WALs.
        for next in wals[index + 1..].iter().filter(|next| next.totals.frames > 0) {
            let start = HEADER_SIZE as u64;
            let end = next.totals.prefix.end;
            let what = format!(
                "recovery ignores this WAL, because WAL {} was never finished",
                wal.wal.number
            );
            let why = "no fsync is recorded for these bytes, so an interrupted recovery or a power loss can explain this";
            let torn = next.finding(Code::WalTorn, what).at(start, end - start);
            found.push(torn.because(why));
        }
        break;
    }
    found
}
