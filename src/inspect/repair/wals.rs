//! Surveys the WAL records that have not been flushed to SSTables.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Loss;
use super::lenient::LenientFile;
use crate::error::{Error, Result};
use crate::format::header::Header;
use crate::inspect::corrected_byte;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::StoreWal;
use crate::inspect::wal::{WalItem, WalRecord, WalTotals, read_wal};
use crate::record::{self, WalContinuity, WalEnding};
use crate::types::SeqNo;

/// A WAL, and the range of its operations that the repair replays.
#[derive(Debug)]
pub(super) struct WalPart {
    pub(super) wal: StoreWal,
    /// Operations from this sequence number on are superseded by a newer WAL.
    pub(super) upto: Option<SeqNo>,
    /// Whether the WAL is truncated although a later WAL records that it was fsynced to its end.
    pub(super) is_contradicted: bool,
    /// Whether recovery ignores the WAL, because a crash may have truncated an earlier one.
    pub(super) follows_torn_wal: bool,
}

#[derive(Debug, Default)]
pub(super) struct WalSurvey {
    /// The number of operations to replay.
    pub(super) ops: u64,
    /// The next expected sequence number, if it is known.
    pub(super) next: Option<SeqNo>,
    /// The first batch's sequence number.
    pub(super) first: Option<SeqNo>,
    /// The possible loss in a WAL that is destroyed, or is truncated although it was fsynced to its
    /// end. If no later batch follows, the extent of the loss is unknown.
    pub(super) truncation: Option<Loss>,
    pub(super) findings: Vec<Finding>,
    pub(super) losses: Vec<Loss>,
}

impl WalPart {
    pub(super) fn should_replay(&self, seqno: SeqNo, in_tables: SeqNo) -> bool {
        seqno > in_tables && self.upto.is_none_or(|upto| seqno < upto)
    }
}

/// Treats a file that is not a WAL as empty, because [`survey`] reports it.
fn totals_if_wal(read: Result<WalTotals>) -> Result<WalTotals> {
    match read {
        Err(Error::NotOurs { .. }) => Ok(WalTotals::default()),
        read => read,
    }
}

/// Patches `wal` so that reads correct the flipped bits that its checksums locate. Returns the
/// findings for those bits.
pub(super) fn correct_flips(wal: &mut StoreWal) -> Result<Vec<Finding>> {
    let mut patches = BTreeMap::new();
    let mut findings = Vec::new();
    let read = read_wal(&*wal.file, &wal.expect, &mut |item| {
        if let WalItem::Hole(hole) = &item
            && let Some((offset, bit)) = hole.flipped
        {
            patches.insert(offset, corrected_byte(&*wal.file, (offset, bit))?);
            findings.extend(item.finding().cloned());
        }
        Ok::<(), Error>(())
    });
    totals_if_wal(read)?;
    wal.file = Arc::new(LenientFile { file: Arc::clone(&wal.file), patches });
    Ok(findings)
}

/// Assigns operations that appear in two WALs to the newer WAL. Also flags each truncated WAL that
/// a newer WAL records as fully fsynced.
pub(super) fn resolve_overlaps(parts: &mut [WalPart]) -> Result<()> {
    parts.sort_by_key(|part| part.wal.number);
    let mut upto: Option<SeqNo> = None;
    let mut endings = vec![WalEnding::default(); parts.len()];
    for (index, part) in parts.iter_mut().enumerate().rev() {
        part.upto = upto;
        let read = read_wal(&*part.wal.file, &part.wal.expect, &mut |_| Ok::<(), Error>(()));
        let totals = totals_if_wal(read)?;
        endings[index] = totals.ending(&part.wal.expect);
        part.is_contradicted =
            matches!(record::continuity(&endings, index), WalContinuity::Contradicted(_));
        upto = totals.first_seqno.into_iter().chain(upto).min();
    }

    let mut is_torn = false;
    for (index, part) in parts.iter_mut().enumerate() {
        part.follows_torn_wal = is_torn;
        is_torn |= record::continuity(&endings, index) == WalContinuity::Last;
    }
    Ok(())
}

/// Reads a WAL whose first unflushed operation should be `expected`, if that is known.
pub(super) fn survey(
    part: &WalPart,
    in_tables: SeqNo,
    expected: Option<SeqNo>,
) -> Result<WalSurvey> {
    let file = &*part.wal.file;
    let expect = &part.wal.expect;
    let path = file.path();
    let mut survey = WalSurvey { next: expected, ..WalSurvey::default() };
    let mut broken = false;
    // The number of bytes by which the file is shorter than the manifest records.
    let mut missing_bytes = 0;
    let mut has_lost_header = false;
    let mut has_hole = false;

    let read = read_wal(file, expect, &mut |item| {
        survey.findings.extend(item.finding().cloned());
        let (offset, size) = item.extent();
        match &item {
            WalItem::Header(header) => {
                missing_bytes = expect.end.unwrap_or(expect.size).saturating_sub(header.size);
                let is_own = |found: Header| expect.id.is_none_or(|id| id == found.id);
                has_lost_header = header.corruption.is_some() && !header.header.is_some_and(is_own);
            }
            WalItem::Hole(hole) => {
                broken = true;
                has_hole = true;
                let seqnos = (hole.seqno_before, hole.seqno_after);
                let is_late = hole.seqno_after.is_none_or(|after| after > in_tables.plus(1));
                if is_late && (hole.is_corruption() || hole.seqno_after.is_some()) {
                    let what = "WAL bytes that are not valid records";
                    let loss = Loss::new(path, what).at(offset, size);
                    survey.losses.push(Loss { seqnos, ops: hole.ops_missing(), ..loss });
                }
            }
            WalItem::Frame(frame) => match frame.content {
                // An end frame is the last frame of a WAL, so a short file has lost nothing.
                WalRecord::End(_) => missing_bytes = 0,
                WalRecord::Batch(payload, count) => {
                    let first = payload.first.max(in_tables.plus(1));
                    let is_next = survey.next.is_none_or(|next| first <= next);
                    let is_replayed =
                        first == payload.first && part.should_replay(first, in_tables);
                    if !is_next && is_replayed && !broken {
                        survey.gap(part, offset, first);
                    }

                    broken = false;
                    let seqnos = payload.first.0..payload.first.0.saturating_add(count);
                    survey.next = survey.next.max(Some(SeqNo(seqnos.end)));
                    let replayed_seqnos =
                        seqnos.filter(|seqno| part.should_replay(SeqNo(*seqno), in_tables));
                    survey.ops += replayed_seqnos.count() as u64;
                }
                WalRecord::Gap(gap) => {
                    broken = true;
                    let what = "left out by an earlier salvage";
                    let loss = Loss::new(path, what).at(gap.offset, gap.size);
                    survey.losses.push(Loss {
                        seqnos: frame.sides,
                        ops: frame.ops_missing(),
                        ..loss
                    });
                }
                WalRecord::Nonsense => {
                    broken = true;
                    let loss = Loss::new(path, "a record that cannot be decoded");
                    survey.losses.push(loss.at(offset, size));
                }
                WalRecord::Mark(_) | WalRecord::Time(_) | WalRecord::Close(_) => {}
            },
            WalItem::Unused { .. } => {}
        }
        Ok::<(), Error>(())
    });

    let totals = match read {
        Err(Error::NotOurs { detail, .. }) => {
            survey.findings.push(Finding::new(Code::WalHeader, path, detail));
            survey.losses.push(Loss::new(path, "the whole WAL; no record can be found in it"));
            WalTotals::default()
        }
        read => read?,
    };
    survey.first = totals.first_seqno;

    if missing_bytes > 0 {
        let what = "the end of the WAL is missing; its contents are unknown";
        let loss = Loss::unknown(path, what).at(file.size()?, missing_bytes);
        survey.losses.push(Loss { seqnos: (survey.last(), None), ..loss });
    }

    // Zeros look like unused space. So only frames that follow the header without a hole prove that
    // its corruption has not reached the records.
    if has_lost_header && (has_hole || totals.frames == 0) && survey.losses.is_empty() {
        let loss =
            Loss::unknown(path, "the start of the WAL is destroyed; its contents are unknown");
        survey.truncation = Some(Loss { seqnos: (survey.last(), None), ..loss });
    }

    if part.is_contradicted && expect.end.is_none() {
        let what =
            "the WAL is truncated, although a later WAL records that it was fsynced to its end";
        survey.findings.push(Finding::new(Code::WalsGap, path, what));
        let loss = Loss::unknown(path, "the WAL is truncated; the missing contents are unknown");
        survey.truncation = Some(Loss { seqnos: (survey.last(), None), ..loss });
    }
    Ok(survey)
}

impl WalSurvey {
    /// Returns the sequence number just before the next expected one.
    fn last(&self) -> Option<SeqNo> {
        self.next.map(|next| SeqNo(next.0.saturating_sub(1)))
    }

    /// Records a gap in the sequence numbers before the record at `offset`, where no unreadable
    /// region explains it.
    fn gap(&mut self, part: &WalPart, offset: u64, first: SeqNo) {
        let path = part.wal.file.path();
        let next = self.next.unwrap_or(first);
        let what = format!("it continues with seqno {first}, expected {next}");
        let code = if self.ops == 0 { Code::WalsGap } else { Code::RecordOutOfOrder };
        let is_reported = self.findings.iter().any(|found| found.offset == Some(offset));
        if !is_reported && !part.follows_torn_wal {
            self.findings.push(Finding::new(code, path, what).at(offset, 0));
        }
        let loss = Loss::new(path, "operations that are missing from all files").at(offset, 0);
        self.losses.push(Loss {
            seqnos: (self.last(), Some(first)),
            ops: Some(first.0 - next.0),
            ..loss
        });
    }
}
