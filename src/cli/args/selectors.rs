//! The options that select keys and times. They mean the same in every command that has them.

use std::ffi::OsString;

use crate::text::datetime;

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

/// A period, in milliseconds since 1970. Both bounds are inclusive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct TimeArgs {
    /// Show only changes since this time: 5m (ago), 14:30, '2026-03-01 14:30' (local time),
    /// 2026-03-01T13:30:00Z
    ///
    /// If the files do not go back far enough, a warning shows where they begin.
    #[arg(long, value_name = "TIME", value_parser = datetime::parse)]
    pub since: Option<u64>,
    /// Show only changes up to this time, including the whole of that second
    #[arg(long, value_name = "TIME", value_parser = parse_end_of_second)]
    pub until: Option<u64>,
}

impl TimeArgs {
    pub(crate) fn is_given(self) -> bool {
        self != TimeArgs::default()
    }

    pub(crate) fn contains(self, time_ms: u64) -> bool {
        self.since.is_none_or(|since| since <= time_ms)
            && self.until.is_none_or(|until| time_ms <= until)
    }
}

fn parse_end_of_second(text: &str) -> Result<u64, String> {
    Ok(datetime::parse(text)? / 1000 * 1000 + 999)
}
