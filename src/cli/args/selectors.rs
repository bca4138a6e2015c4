//! The options that select keys and times. They mean the same in every command that has them.

use std::ffi::OsString;

use crate::cli::{CliResult, CommandError, Output};
use crate::text::datetime::{self, GivenTime};

/// A range of keys.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct RangeArgs {
    /// Start at this key
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub from: Option<OsString>,
    /// Stop before this key
    #[arg(long, visible_alias = "to-key", value_name = "KEY", allow_hyphen_values = true)]
    pub to: Option<OsString>,
}

/// The keys of a listing. A key must meet every condition.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct KeyFilterArgs {
    #[command(flatten)]
    pub range: RangeArgs,
    /// Select the keys with this prefix
    #[arg(long, allow_hyphen_values = true)]
    pub prefix: Option<OsString>,
    /// Select the keys that match a pattern like 'a*'
    ///
    /// `*` matches any bytes, `?` one byte, and `[a-z]` one byte in a set.
    #[arg(long = "match", value_name = "PATTERN", allow_hyphen_values = true)]
    pub pattern: Option<OsString>,
}

impl KeyFilterArgs {
    pub(crate) fn is_given(&self) -> bool {
        let options = [&self.range.from, &self.range.to, &self.prefix, &self.pattern];
        options.iter().any(|option| option.is_some())
    }
}

/// A period. Both bounds are inclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct TimeArgs {
    /// Show only changes since this time: 5m (ago), 14:30, '2026-03-01 14:30' (local time),
    /// 2026-03-01T13:30:00Z
    ///
    /// If the files do not go back far enough, a warning shows where they begin.
    #[arg(long, value_name = "TIME", value_parser = datetime::parse)]
    since: Option<GivenTime>,
    /// Show only changes up to this time, including the whole of that second
    ///
    /// A clock time means its latest occurrence, or the following day if that would come before --since.
    #[arg(long, value_name = "TIME", value_parser = datetime::parse)]
    until: Option<GivenTime>,
}

impl TimeArgs {
    pub(crate) fn is_given(self) -> bool {
        self != TimeArgs::default()
    }

    pub(crate) fn since_ms(self) -> Option<u64> {
        self.since.map(|since| since.ms)
    }

    pub(crate) fn until_ms(self) -> Option<u64> {
        self.end().map(|until| end_of_second(until.ms))
    }

    /// Returns `--until`. A clock time that would come before `--since` means the following day.
    fn end(self) -> Option<GivenTime> {
        let until = self.until?;
        let is_early = self.since_ms().is_some_and(|since| end_of_second(until.ms) < since);
        match until.next_day_ms {
            Some(ms) if is_early => Some(GivenTime { ms, next_day_ms: None, is_yesterday: false }),
            _ => Some(until),
        }
    }

    pub(crate) fn contains(self, time_ms: u64) -> bool {
        self.since_ms().is_none_or(|since| since <= time_ms)
            && self.until_ms().is_none_or(|until| time_ms <= until)
    }

    /// Gives the date of a clock time that means yesterday, and refuses an empty period.
    pub(crate) fn check(self, out: &mut Output) -> CliResult<()> {
        for (option, time) in [("--since", self.since), ("--until", self.end())] {
            if let Some(time) = time
                && time.is_yesterday
            {
                let date = datetime::format_with_zone(time.ms);
                out.hint(format_args!("{option} means yesterday, {date}"));
            }
        }
        if let Some(since) = self.since_ms()
            && let Some(until) = self.until_ms()
            && until < since
        {
            let [since, until] = [since, until].map(datetime::format_with_zone);
            return Err(CommandError::Usage(format!(
                "the period is empty, because it ends at {until} and starts at {since}"
            )));
        }
        Ok(())
    }
}

fn end_of_second(time_ms: u64) -> u64 {
    time_ms / 1000 * 1000 + 999
}
