//! Prints the calls, the causes and the verdict of a power-loss test, as text and as JSON.

use std::path::Path;
use std::time::Duration;

use super::call_line::{call_line, crash_line};
use super::remarks;
use super::replay::where_kept;
use super::shared::{IGNORES_LINES, MORE_CAUSES, MORE_TIME, end_violated};
use crate::cli::{ByteString, CliResult, Output, Status, fields, plural};
use crate::crash::args::TrialArgs;
use crate::crash::states::{Cause, CauseKind, DiskModel, Effect, NodeKind, Record, SearchReport};
use crate::crash::tester::kept_states::KeptState;
use crate::crash::tracer::guard::Remarks;
use crate::lab::error::TestError;

/// The result of a search.
pub(super) enum Ending {
    Passed {
        ignores_lines: bool,
    },
    /// No state has failed, but `--duration` has left selected states unchecked.
    Incomplete,
    /// `again` is the command that repeats the test.
    Violated {
        again: String,
    },
}

/// The report on one record.
pub(super) struct Report<'a> {
    pub(super) record: &'a Record,
    /// The model that decides the exit status.
    pub(super) model: DiskModel,
    /// The directory of the test, as the user named it.
    pub(super) dir: &'a Path,
    pub(super) args: &'a TrialArgs,
}

impl Report<'_> {
    /// Whether the chosen model allows this cause, so that it makes the test fail.
    pub(super) fn is_violation(&self, cause: &Cause) -> bool {
        self.model == DiskModel::Posix || cause.model == DiskModel::Ext4
    }

    /// Prints a cause that makes the test fail. Its state is kept in the directory `kept`.
    pub(super) fn print_violation(
        &self,
        number: usize,
        cause: &Cause,
        kept: &KeptState,
        out: &mut Output,
    ) -> CliResult<()> {
        let place = match cause.model {
            DiskModel::Ext4 => "on ext4 too",
            DiskModel::Posix if cause.is_ext4_searched => "but not on ext4",
            DiskModel::Posix => "but not in the states of ext4 that were searched",
        };
        out.line(format_args!("{number}. {}, {place}.", self.headline(cause.kind)))?;
        for line in self.timeline(cause) {
            out.line(line)?;
        }
        self.args.print_rejection("", &cause.rejection, out)?;
        out.line(format_args!("   Fix: {}.", self.fix(cause.kind)))?;

        let repeats = match (cause.places, cause.kind) {
            (0 | 1, _) => String::new(),
            (places, CauseKind::MissingSync { .. }) => format!("This happens {places} times. "),
            (places, _) => format!("The program makes {places} similar calls. "),
        };
        out.line(format_args!("   {repeats}The state is kept in {}.", where_kept(kept)))?;
        out.line("")?;
        self.print_object(cause, Some(&kept.path), out)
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
            CauseKind::UnorderedStores { lost, kept } => (
                "missing_sync",
                vec![lost + 1, kept + 1],
                Some(self.record.calls[lost].sync_path()),
            ),
            CauseKind::Unexplained { lost, last } => {
                ("unexplained", lost.into_iter().chain([last]).map(|it| it + 1).collect(), None)
            }
            CauseKind::TornWrite { call, .. } => ("torn_write", vec![call + 1], None),
            CauseKind::Gap { after, before } => ("gap", vec![after + 1, before + 1], None),
            CauseKind::FinalGap { after } => ("gap", vec![after + 1], None),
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
            complaint: &cause.rejection,
            places: cause.places,
            kept: kept.map(ByteString::of),
        ))?;
        out.flush_stdout()
    }

    /// The number of selected states that decide the verdict, and were not checked.
    pub(super) fn unchecked(&self, search: &SearchReport) -> u64 {
        match self.model {
            DiskModel::Ext4 => search.unchecked_ext4,
            DiskModel::Posix => search.unchecked_ext4 + search.unchecked_posix,
        }
    }

    /// Prints everything that follows the violations, and returns the exit status.
    pub(super) fn conclude(
        &self,
        search: &SearchReport,
        ending: &Ending,
        unjudged_count: u64,
        remarks: &Remarks,
        elapsed: Duration,
        out: &mut Output,
    ) -> CliResult {
        let (violations, others): (Vec<&Cause>, Vec<&Cause>) =
            search.causes.iter().partition(|cause| self.is_violation(cause));
        if let Some(first) = others.first() {
            out.line(if first.is_ext4_searched {
                "Not on ext4, but not promised elsewhere:"
            } else {
                "Not found in the states of ext4 that were searched, but possible elsewhere:"
            })?;
            for cause in &others {
                out.line(self.brief_line(cause.kind))?;
            }
            out.line("")?;
        }

        let unchecked = self.unchecked(search);
        let unchecked_other = search.unchecked_ext4 + search.unchecked_posix - unchecked;
        let ignores_lines = matches!(ending, Ending::Passed { ignores_lines: true });
        let again = if let Ending::Violated { again } = ending { Some(again) } else { None };
        let searched_calls = match self.model {
            DiskModel::Ext4 => search.searched_calls_ext4,
            DiskModel::Posix => search.searched_calls_ext4.min(search.searched_calls_posix),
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
            search_complete: unchecked == 0,
            searched_calls,
            forgiven: unjudged_count,
            blind_check: ignores_lines,
            syncs_suffice,
            other_causes: others.len(),
            violations: violations.len(),
            again,
            ..remarks,
        ))?;

        let seconds = elapsed.as_secs_f64();
        out.line(format_args!(
            "recorded {} in {}; checked {} in {seconds:.precision$} s",
            plural(self.record.calls.len() as u64, "call"),
            self.dir.display(),
            plural(search.checked, "state"),
            precision = usize::from(seconds < 1.0),
        ))?;
        if unchecked == 0 && searched_calls < self.record.calls.len() {
            let covered = plural(searched_calls as u64, "call");
            out.line(format_args!("Beyond the selected states, there was time for those of the first {covered}; raise --duration for more."))?;
        }
        print_limits(unchecked, unchecked_other, out)?;
        if ignores_lines {
            out.line(IGNORES_LINES)?;
        }
        if !matches!(ending, Ending::Incomplete) {
            remarks::print(remarks, out)?;
        }

        // Without this qualification, the sentences would be false for the other causes.
        let scope = if others.is_empty() && unchecked_other == 0 { "" } else { " on ext4" };
        let again = match ending {
            Ending::Violated { again } => again,
            Ending::Incomplete => return Err(TestError::NoVerdict(MORE_TIME.to_owned()).into()),
            Ending::Passed { .. } => {
                out.line(format_args!("No failure was found: every state checked passes{scope}."))?;
                return Ok(Status::Done);
            }
        };

        if syncs_suffice {
            let syncs = if violations.len() == 1 { "this sync" } else { "these syncs" };
            out.line(format_args!("With {syncs} added, every state checked passes{scope}."))?;
        } else if unchecked > 0 {
            out.line(MORE_CAUSES)?;
        }
        end_violated(&count_by_kind(&violations), again, out)
    }

    fn headline(&self, kind: CauseKind) -> &'static str {
        match kind {
            CauseKind::MissingSync { harm, .. } if self.record.printed_line(harm).is_some() => {
                "An acknowledged change can be lost"
            }
            CauseKind::MissingSync { .. } | CauseKind::UnorderedStores { .. } => {
                "Two changes can reach the disk in the wrong order"
            }
            CauseKind::TornWrite { .. } => "A write can be torn",
            CauseKind::Gap { .. } => "A crash between two calls leaves a bad state",
            CauseKind::FinalGap { .. } => "The check passes only until the server is killed",
            CauseKind::Unexplained { .. } => "A state fails for a reason that is not known yet",
        }
    }

    /// Returns the lines that show the calls of a cause and the power cut.
    fn timeline(&self, cause: &Cause) -> Vec<String> {
        let cut = crash_line("power loss");
        let line =
            |index: usize, remark: &str| call_line(index, &self.record.describe(index), remark);
        let lacking = |index: usize| {
            line(
                index,
                if cause.is_partial { "only partly on the disk" } else { "not yet on the disk" },
            )
        };
        match cause.kind {
            CauseKind::MissingSync { lost, harm }
            | CauseKind::UnorderedStores { lost, kept: harm } => {
                vec![lacking(lost), line(harm, ""), cut]
            }
            CauseKind::TornWrite { call, .. } => vec![lacking(call), cut],
            CauseKind::Gap { after, before } => {
                vec![line(after, ""), cut, line(before, "not yet made")]
            }
            CauseKind::FinalGap { after } => {
                vec![line(after, "a crash fails the check from here to the end"), cut]
            }
            CauseKind::Unexplained { lost, last } => {
                let mut lines = Vec::new();
                if let Some(lost) = lost {
                    lines.push(lacking(lost));
                }
                if lost != Some(last) {
                    lines.push(line(last, ""));
                }
                lines.push(cut);
                lines
            }
        }
    }

    fn fix(&self, kind: CauseKind) -> String {
        match kind {
            CauseKind::MissingSync { lost, harm } => {
                format!(
                    "{} after call {} and before call {}",
                    self.sync_of(lost),
                    lost + 1,
                    harm + 1
                )
            }
            CauseKind::UnorderedStores { lost, kept } => format!(
                "store the bytes of call {}, then {}, and only then store those of call {}",
                lost + 1,
                self.sync_of(lost),
                kept + 1
            ),
            CauseKind::TornWrite { call, is_append } => {
                let advice = match self.record.calls[call].effect {
                    Effect::Resize { .. } => {
                        "Recovery must accept the old size, with zeros after the new end"
                    }
                    _ if is_append => {
                        "Recovery must detect an incomplete end, for example with a checksum, and discard it"
                    }
                    _ => {
                        "Do not overwrite the only copy: write a new file and rename it, or first sync the change to a log"
                    }
                };
                format!("no sync helps. {advice}")
            }
            CauseKind::Unexplained { .. } => {
                "the time ran out before the cause was found; raise --duration".to_owned()
            }
            CauseKind::Gap { after, before } => {
                let first = after + 1;
                let last = before + 1;
                let advice = match self.record.printed_line(after) {
                    Some(_) => format!("Print this line only after call {last} is on the disk"),
                    None if self.can_removal_wait(after, before) => format!(
                        "Swap the steps, so that call {first} comes only after call {last} is on the disk. Otherwise make them one atomic step, such as a rename, or let recovery handle this state"
                    ),
                    None => format!(
                        "Make calls {first} to {last} one atomic step, such as a rename, or let recovery handle this state"
                    ),
                };
                format!("no sync helps. {advice}")
            }
            CauseKind::FinalGap { .. } => {
                "a sync alone does not help. The server must write and sync each change before it replies, and must recover from the files that a kill leaves".to_owned()
            }
        }
    }

    /// Whether a call removes a file, and the calls after it, up to `last`, leave that name alone.
    fn can_removal_wait(&self, index: usize, last: usize) -> bool {
        let removal = &self.record.calls[index];
        let removed = Path::new(&removal.path);
        let changes = self.record.calls[index + 1..=last].iter();
        let changes = changes.filter(|call| call.effect.sync_target().is_some());
        let mut paths = changes.flat_map(|call| call.to.iter().chain([&call.path])).map(Path::new);
        removal.verb == "unlink"
            && !paths.any(|path| path.starts_with(removed) || removed.starts_with(path))
    }

    /// Describes in one line a cause that does not make the test fail.
    fn brief_line(&self, kind: CauseKind) -> String {
        let call = |index: usize| format!("call {} ({})", index + 1, self.record.describe(index));
        let detail = match kind {
            CauseKind::MissingSync { lost, harm }
            | CauseKind::UnorderedStores { lost, kept: harm } => {
                format!("{} after {} and before {}", self.sync_of(lost), call(lost), call(harm))
            }
            CauseKind::TornWrite { call: torn, .. } => {
                format!("recovery must handle an incomplete {}", call(torn))
            }
            CauseKind::Gap { after, before } => format!("{} and {}", call(after), call(before)),
            CauseKind::FinalGap { after: last } | CauseKind::Unexplained { last, .. } => {
                format!("the power fails after {}", call(last))
            }
        };
        format!("   {}: {detail}.", self.headline(kind))
    }

    /// Names the sync that makes this call durable, as in "fsync the file log".
    fn sync_of(&self, index: usize) -> String {
        let call = &self.record.calls[index];
        let target = call.effect.sync_target().map(|node| &self.record.nodes[node].kind);
        let noun =
            if matches!(target, Some(NodeKind::Directory(_))) { "directory" } else { "file" };
        let verb = if call.verb == "store" { "msync" } else { "fsync" };
        format!("{verb} the {noun} {}", call.sync_path())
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
    let mut counts =
        [(0_u64, "missing sync"), (0, "torn write"), (0, "gap"), (0, "unexplained failure")];
    for cause in causes {
        let index: usize = match cause.kind {
            CauseKind::MissingSync { .. } | CauseKind::UnorderedStores { .. } => 0,
            CauseKind::TornWrite { .. } => 1,
            CauseKind::Gap { .. } | CauseKind::FinalGap { .. } => 2,
            CauseKind::Unexplained { .. } => 3,
        };
        counts[index].0 += 1;
    }
    let found = counts.into_iter().filter(|(count, _)| *count > 0);
    found.map(|(count, noun)| plural(count, noun)).collect::<Vec<_>>().join(", ")
}
