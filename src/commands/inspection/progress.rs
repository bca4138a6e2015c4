//! The progress bar and the findings of a command that reads many SSTables.

use crate::cli::{CliResult, Output, ProgressBar, Status, finding};
use crate::inspect::{Finding, versions};

/// The progress and the exit status of a command that reads many SSTables.
#[derive(Debug)]
pub(crate) struct Inspection {
    bar: ProgressBar,
    status: Status,
}

impl Inspection {
    /// Starts the progress bar. If the command `streams` its output to a terminal, the bar is
    /// hidden.
    pub(crate) fn begin(label: &'static str, streams: bool, out: &Output) -> Inspection {
        let bar = if streams { out.reading_bar(label, None) } else { out.bytes_bar(label, None) };
        Inspection { bar, status: Status::Done }
    }

    pub(crate) fn progress(&mut self, progress: versions::Progress) -> CliResult<()> {
        self.bar.reach(progress.done, Some(progress.total));
        Ok(())
    }

    /// Removes the progress bar and returns the status.
    pub(crate) fn end(self) -> Status {
        self.status
    }

    /// Reports a finding. In text mode it goes to standard error, because it is not part of the
    /// command's output.
    pub(crate) fn finding(&mut self, found: &Finding, out: &mut Output) -> CliResult<()> {
        self.status = self.status.combine(finding::status(found));
        if out.is_json() {
            return finding::report(out, found);
        }
        let line = finding::line(out, found);
        if found.is_corruption() {
            out.error(line);
        } else if finding::status(found) != Status::Done {
            out.warn(line);
        } else {
            out.hint(line);
        }
        Ok(())
    }
}
