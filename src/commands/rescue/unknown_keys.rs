//! Reports the keys whose earlier state `rewind` or a checkpoint of the past cannot determine.

use std::path::PathBuf;

use crate::Keyspace;
use crate::cli::{ByteString, CliResult, Output, Status, fields, plural, signals};
use crate::commands::inspection::progress::Inspection;
use crate::inspect::rewind::{CopyRelation, RewindItem, RewindTotals};

/// The maximum number of unknown keys to list on standard error. The same limit applies separately to
/// unknown key ranges.
const LISTED_MAX: u64 = 10;

/// Prints all events of a rewind except its changes.
pub(super) struct RewindListing {
    inspection: Inspection,
    /// The number of keys so far whose earlier values are unknown.
    unknown_keys: u64,
    /// The number of key ranges so far whose earlier values are unknown.
    unknown_ranges: u64,
}

impl RewindListing {
    pub(super) fn new(inspection: Inspection) -> RewindListing {
        RewindListing { inspection, unknown_keys: 0, unknown_ranges: 0 }
    }

    pub(super) fn print(&mut self, item: &RewindItem<'_>, out: &mut Output) -> CliResult<()> {
        signals::check()?;
        match *item {
            RewindItem::Progress(progress) => self.inspection.progress(progress)?,
            RewindItem::Finding(finding) => self.inspection.finding(finding, out)?,
            RewindItem::Copy(path, relation) => {
                let what = match relation {
                    CopyRelation::Refuted => "is ignored: it has writes that this store never had",
                    _ => {
                        "cannot be proven to be a past state of this store, so only `rewind --guess` uses it"
                    }
                };
                out.warn(format_args!("{} {what}", path.display()));
            }
            RewindItem::Change(..) => {}
            RewindItem::UnknownKey(key, why, _) => {
                out.report(fields!("unknown", ..key: out.data.key_fields(key), why))?;
                self.unknown_keys += 1;
                if self.unknown_keys <= LISTED_MAX && !out.is_json() {
                    out.hint(format_args!("unknown: {}: {why}", out.data.key(key)));
                }
            }
            RewindItem::UnknownRange(from, to, why) => {
                let first = out.data.key_fields(from);
                let to = Keyspace::split_end(from, to);
                let ends =
                    fields!(keyspace: first.keyspace, from: first.key, to: to.map(ByteString));
                out.report(fields!("unknown_range", ..ends, why))?;
                self.unknown_ranges += 1;
                if self.unknown_ranges <= LISTED_MAX && !out.is_json() {
                    let from = out.data.user_key(Keyspace::split(from).1);
                    let to = to.map(|to| format!(" and before \"{}\"", out.data.user_key(to)));
                    let to = to.unwrap_or_default();
                    out.hint(format_args!("unknown: other keys from \"{from}\" on{to}: {why}"));
                }
            }
        }
        Ok(())
    }

    /// Returns the status for the findings in the store's files.
    pub(super) fn end(self) -> Status {
        self.inspection.end()
    }
}

/// Counts the unknown keys in a warning that begins with `consequence`, and says what may reveal them.
pub(super) fn warn_of_unknown(
    totals: &RewindTotals,
    consequence: &str,
    copies: &[PathBuf],
    out: &mut Output,
) {
    let RewindTotals { seq, seq_max, .. } = *totals;
    let keys = plural(totals.unknown, "key");
    let ranges = plural(totals.unknown_ranges, "range");
    let unknown = match (totals.unknown, totals.unknown_ranges) {
        (_, 0) => keys,
        (0, _) => format!("any number of keys in {ranges}"),
        _ => format!("{keys}, and any number of others in {ranges}"),
    };
    out.warn(format_args!(
        "{consequence}: the earlier state is unknown for {unknown}; --json lists them all"
    ));

    if seq_max > seq {
        out.hint(format_args!(
            "the given time falls between seqno {seq} and {seq_max}; use --to-seq to choose an exact point"
        ));
    } else if copies.is_empty() {
        out.hint("a checkpoint or backup may have the missing values; add --with DIR");
    }
}
