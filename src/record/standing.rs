//! Which logs of a store count, and why. Pure; opening, `check`, `repair` and `find` all go by it.
//!
//! A log may break off only if no later log promises that something was synced, because a promise covers all earlier logs.
//! What follows such a break never counted.

/// How a log ends.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogEnding {
    /// Its end, if a recovery has recorded it in the manifest.
    pub(crate) recorded_end: Option<u64>,
    /// Where its frames end, up to the first bad place.
    pub(crate) valid_end: u64,
    /// The last of them marks the end of the log.
    pub(crate) is_ended: bool,
    /// There is a bad place.
    pub(crate) is_broken: bool,
    /// The largest promise that any of its frames carries.
    pub(crate) promised: u64,
}

/// A log among the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogStanding {
    /// The next log continues it.
    Whole,
    /// It is the last that counts, as far as it is valid.
    Last,
    /// It breaks off, although the log at this index promises that it was synced to its end: damage.
    Contradicted(usize),
}

impl LogEnding {
    /// Whether every record that it ever held is there, so that the next log may continue it.
    pub(crate) fn is_whole(&self) -> bool {
        !self.is_broken && self.recorded_end.map_or(self.is_ended, |end| self.valid_end == end)
    }
}

/// The standing of one of these logs, which are in the order of their age.
pub(crate) fn standing(logs: &[LogEnding], index: usize) -> LogStanding {
    if logs[index].is_whole() {
        return LogStanding::Whole;
    }
    // Rule 4: a log is strict once a later one promises that it was synced.
    let next = (index + 1..logs.len()).find(|next| logs[*next].promised > 0);
    next.map_or(LogStanding::Last, LogStanding::Contradicted)
}
