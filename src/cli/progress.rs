//! Progress bars for long work: on standard error, after one second, and only on a terminal.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use indicatif::{ProgressDrawTarget, ProgressStyle};

use crate::cli::{Output, waiting};

/// How long work runs before its bar appears.
const SHOW_DELAY: Duration = Duration::from_secs(1);

/// Two templates for a bar: the first for a known total, the second for an unknown total.
type Templates = [&'static str; 2];

const BYTES: Templates =
    ["{prefix} {wide_bar} {bytes}/{total_bytes} {eta}", "{prefix} {bytes} {bytes_per_sec}"];
const ITEMS: Templates = [
    "{prefix} {wide_bar} {human_pos}/{human_len} {eta} {msg}",
    "{prefix} {human_pos} {per_sec} {msg}",
];

/// Shows how many bytes or items are done; disappears when dropped.
#[derive(Debug)]
pub(crate) struct ProgressBar {
    bar: indicatif::ProgressBar,
    templates: Templates,
    is_delayed: bool,
    began: Instant,
    /// The position is updated only when it has moved this far, because an update reads the clock.
    step: u64,
    position: u64,
}

impl Output {
    /// Starts a bar that counts bytes; without a total, only the count is shown.
    pub(crate) fn bytes_bar(&self, label: &'static str, total: Option<u64>) -> ProgressBar {
        ProgressBar::begin(label, BYTES, total, !self.is_quiet())
    }

    /// Starts a bar that counts records, files, …
    pub(crate) fn count_bar(&self, label: &'static str, total: Option<u64>) -> ProgressBar {
        ProgressBar::begin(label, ITEMS, total, !self.is_quiet())
    }

    /// Shows at once what the command is waiting for, until the result is dropped.
    pub(crate) fn waiting_notice(&self, text: String) -> ProgressBar {
        let mut notice = ProgressBar::begin("", ["{msg}"; 2], None, !self.is_quiet());
        if notice.is_delayed {
            notice.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        notice.note(text);
        notice
    }

    /// Starts a bar that counts the bytes read from a file being dumped. The bar is hidden if
    /// standard output is a terminal.
    pub(crate) fn reading_bar(&self, label: &'static str, total: Option<u64>) -> ProgressBar {
        let mut bar =
            ProgressBar::begin(label, BYTES, total, !self.is_quiet() && !self.is_terminal());
        bar.step = 64 << 10;
        bar
    }
}

impl ProgressBar {
    /// Starts a bar that counts bytes, for work that does not belong to one command's output.
    pub(crate) fn of_bytes(label: &'static str, is_enabled: bool) -> ProgressBar {
        ProgressBar::begin(label, BYTES, None, is_enabled)
    }

    fn begin(
        label: &'static str,
        templates: Templates,
        total: Option<u64>,
        is_enabled: bool,
    ) -> ProgressBar {
        let bar = indicatif::ProgressBar::with_draw_target(None, ProgressDrawTarget::hidden());
        bar.set_style(style(templates[1]));
        bar.set_prefix(label);
        let is_delayed = is_enabled && std::io::stderr().is_terminal();
        let mut progress =
            ProgressBar { bar, templates, is_delayed, began: waiting::now(), step: 0, position: 0 };
        progress.reach(0, total);
        progress
    }

    /// Updates the position, and the total if it is known.
    pub(crate) fn reach(&mut self, position: u64, total: Option<u64>) {
        if let Some(total) = total.filter(|total| self.bar.length() != Some(*total)) {
            self.bar.set_length(total);
            self.bar.set_style(style(self.templates[0]));
        }
        self.set(position);
    }

    /// Updates the position.
    pub(crate) fn set(&mut self, position: u64) {
        if position.abs_diff(self.position) < self.step {
            return;
        }
        self.position = position;
        if self.is_delayed && self.began.elapsed() >= SHOW_DELAY {
            self.is_delayed = false;
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        self.bar.set_position(position);
    }

    /// Shows a note after the count.
    pub(crate) fn note(&mut self, text: impl Into<String>) {
        self.bar.set_message(text.into());
    }
}

impl Drop for ProgressBar {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An invalid template is silently replaced by a default, so each is checked here.
    #[test]
    fn templates_are_valid_and_the_bar_is_hidden_until_the_delay_ends() {
        for templates in [BYTES, ITEMS] {
            assert!(templates.map(ProgressStyle::with_template).iter().all(Result::is_ok));
            for total in [None, Some(10)] {
                let mut progress = ProgressBar::begin("load", templates, total, true);
                progress.is_delayed = true;
                progress.set(5);
                assert!(progress.bar.is_hidden() && progress.is_delayed);
                progress.began -= SHOW_DELAY;
                progress.set(6);
                assert!(!progress.is_delayed);
            }
        }
    }
}
