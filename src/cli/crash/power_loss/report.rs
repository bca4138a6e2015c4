//! Prints the calls, the causes and the verdict of a power-loss test, as text and as JSON.

use std::path::Path;
use std::time::Duration;

use crate::cli::{ByteString, CliResult, Output, Status, fields, plural};
use crate::lab::power_loss::{Cause, CauseKind, DiskModel, Effect, Record, SearchReport};
use crate::text::excerpt;

/// The number of lines that are shown from the end of a complaint.
const COMPLAINT_LINES_MAX: usize = 10;

const POWER_CUT: &str = "         -- power cut --";

/// The report on one record.
pub(super) struct Report<'a> {
    pub(super) record: &'a Record,
    /// The model that decides the exit status.
    pub(super) model: DiskModel,
    /// The directory of the test, as the user named it.
    pub(super) dir: &'a Path,
    /// Whether the complaints come from `--check`, and not from `--db` or `--dump`.
    pub(super) has_own_check: bool,
}

impl Report<'_> {
    /// Whether the chosen model allows this cause, so that it makes the test fail.
    pub(super) fn is_violation(&self, cause: &Cause) -> bool {
        self.model == DiskModel::Posix || cause.model == DiskModel::Ext4
    }

    /// Lists the whole record, for `--calls`.
    pub(super) fn print_calls(&self, out: &mut Output) -> CliResult<()> {
        for (index, call) in self.record.calls.iter().enumerate() {
            let (offset, size, line) = match &call.effect {
                Effect::Write { offset, bytes, .. } => {
                    (Some(*offset), Some(bytes.len() as u64), None)
                }
                Effect::Resize { size, .. } => (None, Some(*size), None),
                Effect::Print(_) => (None, None, self.printed_line(index).map(ByteString)),
                Effect::Names(_) | Effect::Sync { .. } => (None, None, None),
            };
            let path = Some(&call.path).filter(|path| !path.is_empty());
            let (number, verb, to) = (index + 1, call.verb, &call.to);
            out.report(fields!("call", number, verb, path, to, offset, size, line))?;
            out.line(self.call_line(index, ""))?;
        }
        out.line("")?;
        out.flush_stdout()
    }

    /// Prints a cause that makes the test fail. Its state is kept in the directory `kept`.
    pub(super) fn print_violation(
        &self,
        number: usize,
        cause: &Cause,
        kept: &Path,
        out: &mut Output,
    ) -> CliResult<()> {
        let place = match cause.model {
            DiskModel::Ext4 => "on ext4 too",
            DiskModel::Posix => "but not on ext4",
        };
        out.line(format_args!("{number}. {}, {place}.", self.headline(cause.kind)))?;
        self.timeline(cause.kind).iter().try_for_each(|line| out.line(line))?;
        let label = if self.has_own_check { "Your check said" } else { "The check found" };
        let lines: Vec<&str> = cause.complaint.trim().lines().collect();
        let mut shown = lines[lines.len().saturating_sub(COMPLAINT_LINES_MAX)..].iter();
        out.line(format_args!("   {label}: {}", shown.next().copied().unwrap_or_default()))?;
        shown.try_for_each(|line| out.line(format_args!("      {line}")))?;
        out.line(format_args!("   Fix: {}.", self.fix(cause.kind)))?;
        let repeats = match (cause.places, cause.kind) {
            (0 | 1, _) => String::new(),
            (places, CauseKind::MissingSync { .. }) => format!("This happens {places} times. "),
            (places, _) => format!("The program makes {places} similar calls. "),
        };
        out.line(format_args!("   {repeats}The state is kept in {}.", kept.display()))?;
        out.line("")?;
        self.print_object(cause, Some(kept), out)
    }

    /// Prints the JSON object of a cause, and flushes the output.
    pub(super) fn print_object(
        &self,
        cause: &Cause,
        kept: Option<&Path>,
        out: &mut Output,
    ) -> CliResult<()> {
        let (kind, calls, sync) = match cause.kind {
            CauseKind::MissingSync { lost, harm } => (
                "missing_sync",
                vec![lost + 1, harm + 1],
                Some(self.record.calls[lost].sync_path()),
            ),
            CauseKind::TornWrite { call } => ("torn_write", vec![call + 1], None),
            CauseKind::Gap { after, before } => ("gap", vec![after + 1, before + 1], None),
        };
        out.report(fields!(
            "cause",
            kind,
            model: cause.model,
            violation: self.is_violation(cause),
            calls,
            sync,
            what: self.headline(cause.kind),
            fix: self.fix(cause.kind),
            complaint: &cause.complaint,
            places: cause.places,
            kept: kept.map(ByteString::of),
        ))?;
        out.flush_stdout()
    }

    /// Prints everything that follows the violations, and returns the exit status.
    pub(super) fn conclude(
        &self,
        search: &SearchReport,
        elapsed: Duration,
        out: &mut Output,
    ) -> CliResult {
        let (violations, others): (Vec<&Cause>, Vec<&Cause>) =
            search.causes.iter().partition(|cause| self.is_violation(cause));
        if !others.is_empty() {
            out.line("Not on ext4, but not promised elsewhere:")?;
            others.iter().try_for_each(|cause| out.line(self.brief_line(cause.kind)))?;
            out.line("")?;
        }
        let (unchecked, unchecked_other) = match self.model {
            DiskModel::Ext4 => (search.unchecked_ext4, search.unchecked_posix),
            DiskModel::Posix => (search.unchecked_ext4 + search.unchecked_posix, 0),
        };
        let is_sync = |cause: &&Cause| matches!(cause.kind, CauseKind::MissingSync { .. });
        let syncs_suffice =
            !violations.is_empty() && violations.iter().all(is_sync) && unchecked == 0;
        out.summary(fields!(
            model: self.model,
            calls: self.record.calls.len(),
            states: search.checked,
            elapsed_ms: elapsed.as_millis() as u64,
            unchecked,
            unchecked_other,
            blind_check: search.is_check_blind,
            syncs_suffice,
            other_causes: others.len(),
            violations: violations.len(),
        ))?;
        let seconds = elapsed.as_secs_f64();
        out.line(format_args!(
            "recorded {} in {}; checked {} in {seconds:.precision$} s",
            plural(self.record.calls.len() as u64, "call"),
            self.dir.display(),
            plural(search.checked, "state"),
            precision = usize::from(seconds < 1.0),
        ))?;
        print_limits(unchecked, unchecked_other, out)?;
        if search.is_check_blind {
            out.flush_stdout()?;
            out.warn("the check accepts the starting contents together with everything that the program printed, so it cannot notice a lost write");
        }
        // Without this qualification, the sentences would be false for the other causes.
        let scope = if others.is_empty() { "" } else { " on ext4" };
        if violations.is_empty() {
            out.line(format_args!("No failure was found: every state checked passes{scope}."))?;
            return Ok(Status::Done);
        }
        if syncs_suffice {
            let syncs = if violations.len() == 1 { "this sync" } else { "these syncs" };
            out.line(format_args!("With {syncs} added, every state checked passes{scope}."))?;
        }
        out.flush_stdout()?;
        out.error(count_by_kind(&violations));
        Ok(Status::Violated)
    }

    fn headline(&self, kind: CauseKind) -> &'static str {
        match kind {
            CauseKind::MissingSync { harm, .. } if self.printed_line(harm).is_some() => {
                "A confirmed change can be lost"
            }
            CauseKind::MissingSync { .. } => "Two changes can reach the disk in the wrong order",
            CauseKind::TornWrite { .. } => "A write can be torn",
            CauseKind::Gap { .. } => "A crash between two calls leaves a bad state",
        }
    }

    /// Returns the lines that show the calls of a cause and the power cut.
    fn timeline(&self, kind: CauseKind) -> Vec<String> {
        let cut = POWER_CUT.to_owned();
        match kind {
            CauseKind::MissingSync { lost, harm } => {
                vec![self.call_line(lost, "not yet on the disk"), self.call_line(harm, ""), cut]
            }
            CauseKind::TornWrite { call } => {
                vec![self.call_line(call, "only partly on the disk"), cut]
            }
            CauseKind::Gap { after, before } => {
                vec![self.call_line(after, ""), cut, self.call_line(before, "not yet made")]
            }
        }
    }

    fn fix(&self, kind: CauseKind) -> String {
        match kind {
            CauseKind::MissingSync { lost, harm } => {
                let target = self.sync_target(lost);
                format!("fsync {target} after call {} and before call {}", lost + 1, harm + 1)
            }
            CauseKind::TornWrite { .. } => {
                "no sync helps. Recovery must detect the torn write, for example with a checksum"
                    .to_owned()
            }
            CauseKind::Gap { after, before } => {
                let (first, last) = (after + 1, before + 1);
                let advice = match self.printed_line(after) {
                    Some(_) => format!("Print this line only after call {last} is on the disk"),
                    None => format!(
                        "Make calls {first} to {last} one atomic step, such as a rename, or let recovery handle this state"
                    ),
                };
                format!("no sync helps, and kill -9 shows this too. {advice}")
            }
        }
    }

    /// Describes in one line a cause that does not make the test fail.
    fn brief_line(&self, kind: CauseKind) -> String {
        let call = |index: usize| format!("call {} ({})", index + 1, self.describe(index));
        let detail = match kind {
            CauseKind::MissingSync { lost, harm } => {
                let target = self.sync_target(lost);
                format!("fsync {target} after {} and before {}", call(lost), call(harm))
            }
            CauseKind::TornWrite { call: torn } => {
                format!("recovery must detect an incomplete {}", call(torn))
            }
            CauseKind::Gap { after, before } => format!("{} and {}", call(after), call(before)),
        };
        format!("   {}: {detail}.", self.headline(kind))
    }

    /// Names the file or directory whose sync makes this call durable.
    fn sync_target(&self, index: usize) -> String {
        let call = &self.record.calls[index];
        let noun = if matches!(call.effect, Effect::Names(_)) { "directory" } else { "file" };
        format!("the {noun} {}", call.sync_path())
    }

    fn call_line(&self, index: usize, remark: &str) -> String {
        let separator = if remark.is_empty() { "" } else { "    " };
        format!("{:>7}  {}{separator}{remark}", index + 1, self.describe(index))
    }

    fn describe(&self, index: usize) -> String {
        let call = &self.record.calls[index];
        let mut text = call.verb.to_owned();
        text.extend((!call.path.is_empty()).then(|| format!(" {}", call.path)));
        text.extend(call.to.as_ref().map(|to| format!(" -> {to}")));
        text.extend(match &call.effect {
            Effect::Write { offset, bytes, .. } => {
                Some(format!(", {} at offset {offset}", plural(bytes.len() as u64, "byte")))
            }
            Effect::Resize { size, .. } => Some(format!(" to {}", plural(*size, "byte"))),
            _ => self.printed_line(index).map(|line| format!(" \"{}\"", excerpt(line))),
        });
        text
    }

    /// Returns the line that this call printed, without its line feed.
    fn printed_line(&self, index: usize) -> Option<&[u8]> {
        let Effect::Print(range) = &self.record.calls[index].effect else { return None };
        let line = &self.record.printed[range.clone()];
        Some(line.strip_suffix(b"\n").unwrap_or(line))
    }
}

/// States what the search did not cover.
fn print_limits(unchecked: u64, unchecked_other: u64, out: &mut Output) -> CliResult<()> {
    let left = match (unchecked, unchecked_other) {
        (0, 0) => None,
        (0, count) => Some((count, " of the posix model")),
        (count, _) => Some((count, "")),
    };
    if let Some((count, model)) = left {
        let states = plural(count, "selected state");
        out.line(format_args!("Time ran out with {states}{model} not checked; raise --duration."))?;
    }
    out.line("The search is bounded: it covers one run, and can miss a bug that needs two separate losses.")
}

/// Returns a text such as `2 missing syncs, 1 torn write`.
fn count_by_kind(causes: &[&Cause]) -> String {
    let mut counts = [(0_u64, "missing sync"), (0, "torn write"), (0, "gap")];
    for cause in causes {
        let index: usize = match cause.kind {
            CauseKind::MissingSync { .. } => 0,
            CauseKind::TornWrite { .. } => 1,
            CauseKind::Gap { .. } => 2,
        };
        counts[index].0 += 1;
    }
    let found = counts.into_iter().filter(|(count, _)| *count > 0);
    found.map(|(count, noun)| plural(count, noun)).collect::<Vec<_>>().join(", ")
}
