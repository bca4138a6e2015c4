//! Maps sequence numbers to write times, and times back to sequence numbers.
//!
//! The times come from the system clock and are informational; nothing in the engine depends on
//! them. The clock may have moved backward, so times need not ascend with sequence numbers.

use serde::ser::{Serialize, SerializeMap, Serializer};

use super::coding::{numbers, put_varint};
use crate::types::{SeqNo, utc};

/// The duration, in milliseconds, that a time mark covers. A time mark is a timestamp that is
/// recorded for a sequence number.
pub const MARK_MS: u64 = 1000;

/// The maximum number of runs (`TimedRun`) that remain after a timeline merges neighbouring runs.
/// It merges them when it reaches twice this number.
const RUNS_KEPT: usize = 1024;

/// Each pass of [`Timeline::thin`] allows runs that are this many times as long. A larger factor would
/// need fewer passes, but the last pass would merge more runs than necessary.
const THINNING_GROWTH: f64 = 1.4;

/// An inclusive time interval, in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Period {
    /// The start of the interval.
    pub from_ms: u64,
    /// The end of the interval, inclusive.
    pub to_ms: u64,
}

impl Period {
    /// The one-second period that a time mark at `time_ms` covers.
    #[must_use]
    pub fn of_mark(time_ms: u64) -> Period {
        Period { from_ms: time_ms, to_ms: time_ms.saturating_add(MARK_MS - 1) }
    }

    /// The shortest period that contains both periods.
    #[must_use]
    pub fn with(self, other: Period) -> Period {
        Period { from_ms: self.from_ms.min(other.from_ms), to_ms: self.to_ms.max(other.to_ms) }
    }
}

/// Formats the period with a precision of one second. A period of at most one second is shown as
/// its start alone, and a longer period as `start..end`.
impl std::fmt::Display for Period {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let [from, to] = [self.from_ms, self.to_ms].map(utc);
        let [from, to] = [&from, &to].map(|time| &time[..time.len() - ".000Z".len()]);
        if self.to_ms.saturating_sub(self.from_ms) < MARK_MS {
            write!(f, "{from}Z")
        } else {
            write!(f, "{from}Z..{to}Z")
        }
    }
}

impl Serialize for Period {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(4))?;
        map.serialize_entry("from_ms", &self.from_ms)?;
        map.serialize_entry("from", &utc(self.from_ms))?;
        map.serialize_entry("to_ms", &self.to_ms)?;
        map.serialize_entry("to", &utc(self.to_ms))?;
        map.end()
    }
}

/// A range of consecutive sequence numbers, and the period in which their operations were written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedRun {
    /// The first sequence number of the run.
    pub first: SeqNo,
    /// The last sequence number of the run.
    pub last: SeqNo,
    /// The period in which the operations were written.
    pub period: Period,
}

/// The known write times of operations, as runs of sequence numbers that ascend and do not overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Timeline(Vec<TimedRun>);

impl Timeline {
    /// The runs, ordered by sequence number.
    #[must_use]
    pub fn stretches(&self) -> &[TimedRun] {
        &self.0
    }

    /// When an operation was written.
    #[must_use]
    pub fn period_of(&self, seqno: SeqNo) -> Option<Period> {
        self.period_over(seqno, seqno)
    }

    /// When the operations from `first` to `last` were written. Returns `None` unless the times of
    /// both `first` and `last` are known.
    #[must_use]
    pub fn period_over(&self, first: SeqNo, last: SeqNo) -> Option<Period> {
        let found = &self.0[self.overlapping(first, last)];
        let is_known = found.first()?.first <= first && last <= found.last()?.last;
        if !is_known {
            return None;
        }
        found.iter().map(|it| it.period).reduce(Period::with)
    }

    /// Returns a lower and an upper bound for the last sequence number written by `time_ms`. Every
    /// operation up to the lower bound was certainly written by then, and every operation after the
    /// upper bound was certainly written later. An unknown bound is 0 or [`SeqNo::MAX`].
    #[must_use]
    pub fn last_at(&self, time_ms: u64) -> (SeqNo, SeqNo) {
        let earlier = self.0.iter().take_while(|it| it.period.to_ms <= time_ms).last();
        let later = self.0.iter().rev().take_while(|it| it.period.from_ms > time_ms).last();
        (
            earlier.map_or(SeqNo::ZERO, |it| it.last),
            later.map_or(SeqNo::MAX, |it| SeqNo(it.first.0.saturating_sub(1))),
        )
    }

    /// Records a run, replacing any earlier times for its operations.
    pub fn set(&mut self, new: TimedRun) {
        let touched = self.overlapping(new.first, new.last);
        let old = &self.0[touched.clone()];
        let before = old.first().filter(|it| it.first < new.first);
        let before = before.map(|it| TimedRun { last: SeqNo(new.first.0 - 1), ..*it });
        let after = old.last().filter(|it| it.last > new.last);
        let after = after.map(|it| TimedRun { first: new.last.plus(1), ..*it });
        self.0.splice(touched, [before, Some(new), after].into_iter().flatten());
    }

    /// Records a time mark: the operations from `first` up to the next mark were written in the
    /// second that begins at `time_ms`.
    pub fn mark(&mut self, first: SeqNo, time_ms: u64) {
        self.add(&[TimedRun { first, last: SeqNo::MAX, period: Period::of_mark(time_ms) }]);
    }

    /// Adds runs to the timeline. If it grows too large, neighbouring runs are merged. Older runs
    /// lose more precision than newer runs.
    pub fn add(&mut self, runs: &[TimedRun]) {
        for run in runs {
            self.set(*run);
        }
        if self.0.len() >= 2 * RUNS_KEPT {
            self.thin(RUNS_KEPT);
        }
    }

    /// Discards the times of operations after `last`.
    pub fn end_at(&mut self, last: SeqNo) {
        self.0.retain(|it| it.first <= last);
        if let Some(run) = self.0.last_mut() {
            run.last = run.last.min(last);
        }
    }

    /// Merges neighbouring runs until at most `count` are left. The duration of a merged run is
    /// limited to a fraction of its age, and the fraction is the same for all runs.
    pub fn thin(&mut self, count: usize) {
        let now_ms = self.0.last().map_or(0, |it| it.period.to_ms);
        let mut fraction = 1.0 / count as f64;
        while self.0.len() > count && fraction < u64::MAX as f64 {
            self.merge_short_runs(now_ms, fraction);
            fraction *= THINNING_GROWTH;
        }
        // Runs with gaps between them cannot be merged, so drop the oldest if too many remain.
        self.0.drain(..self.0.len().saturating_sub(count));
    }

    /// Merges neighbouring runs that together last at most `fraction` of their age.
    fn merge_short_runs(&mut self, now_ms: u64, fraction: f64) {
        let is_short = |period: Period| {
            let age_ms = now_ms.abs_diff(period.to_ms).max(1);
            (period.to_ms - period.from_ms) as f64 <= fraction * age_ms as f64
        };
        for run in std::mem::take(&mut self.0) {
            if let Some(previous) = self.0.last_mut()
                && previous.last.plus(1) == run.first
                && is_short(previous.period.with(run.period))
            {
                previous.last = run.last;
                previous.period = previous.period.with(run.period);
            } else {
                self.0.push(run);
            }
        }
    }

    /// The indexes of the runs that contain any operation from `first` to `last`.
    fn overlapping(&self, first: SeqNo, last: SeqNo) -> std::ops::Range<usize> {
        let start = self.0.partition_point(|it| it.last < first);
        start..self.0.partition_point(|it| it.first <= last).max(start)
    }

    /// Appends four varints for each run, each as a delta from an earlier value.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let mut seqno = 0;
        let mut time_ms = 0_u64;
        for TimedRun { first, last, period: Period { from_ms, to_ms } } in &self.0 {
            let later_ms = from_ms.wrapping_sub(time_ms);
            for number in [first.0 - seqno, last.0 - first.0, later_ms, to_ms - from_ms] {
                put_varint(out, number);
            }
            seqno = last.0;
            time_ms = *from_ms;
        }
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Timeline> {
        let numbers = numbers(bytes)?;
        let (runs, []) = numbers.as_chunks::<4>() else { return None };

        let mut decoded = Vec::with_capacity(runs.len());
        let mut seqno = 0_u64;
        let mut from_ms = 0_u64;
        for &[gap, more, later_ms, length_ms] in runs {
            if gap == 0 {
                return None;
            }
            let first = seqno.checked_add(gap)?;
            seqno = first.checked_add(more).filter(|last| *last <= SeqNo::MAX.0)?;
            from_ms = from_ms.wrapping_add(later_ms);
            let period = Period { from_ms, to_ms: from_ms.checked_add(length_ms)? };
            decoded.push(TimedRun { first: SeqNo(first), last: SeqNo(seqno), period });
        }
        Some(Timeline(decoded))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// However the clock moves and however many runs are merged, each operation's period
        /// contains its write time, and `last_at` returns correct bounds.
        #[test]
        fn a_thinned_timeline_is_still_true(
            steps in prop::collection::vec((1..50_u64, prop_oneof![9 => 1000..90_000_i64, 1 => -90_000..0_i64]), 1..200),
            count in 1..40_usize,
            moment in 0..200_usize,
        ) {
            let mut line = Timeline::default();
            let mut writes = Vec::new();
            let mut first = 1;
            let mut time_ms = 1 << 40;
            for (operations, later_ms) in steps {
                time_ms = u64::saturating_add_signed(time_ms, later_ms);
                line.mark(SeqNo(first), time_ms);
                writes.extend([(SeqNo(first), time_ms), (SeqNo(first + operations), time_ms + 999)]);
                first += operations + 1;
            }

            line.end_at(SeqNo(first - 1));
            line.thin(count);
            prop_assert!(line.stretches().len() <= count && line.period_of(SeqNo(first)).is_none());
            let mut bytes = Vec::new();
            line.encode(&mut bytes);
            prop_assert_eq!(Timeline::decode(&bytes), Some(line.clone()));

            let moment = writes[moment % writes.len()].1;
            let (certainly, possibly) = line.last_at(moment);
            for (seqno, time_ms) in writes {
                let Period { from_ms, to_ms } = line.period_of(seqno).unwrap();
                prop_assert!((from_ms..=to_ms).contains(&time_ms));
                let is_right = if time_ms <= moment { seqno <= possibly } else { seqno > certainly };
                prop_assert!(is_right);
            }
        }
    }

    proptest! {
        /// Decodes extreme numbers. Every timeline that decodes can be added, thinned and printed,
        /// and re-encodes to the same bytes.
        #[test]
        fn no_numbers_are_too_odd(
            all in prop::collection::vec(prop::collection::vec(prop_oneof![4 => 0..3_u64, 1 => Just(SeqNo::MAX.0 - 1), 1 => any::<u64>()], 0..13), 1..20),
        ) {
            let mut sum = Timeline::default();
            for numbers in all {
                let mut bytes = Vec::new();
                for number in numbers {
                    put_varint(&mut bytes, number);
                }
                let Some(line) = Timeline::decode(&bytes) else { continue };
                let mut again = Vec::new();
                line.encode(&mut again);
                prop_assert_eq!(again, bytes);
                sum.add(line.stretches());
                sum.thin(2);
                prop_assert!(sum.0.windows(2).all(|pair| pair[0].last < pair[1].first));
                prop_assert!(sum.0.iter().all(|it| !it.period.to_string().is_empty()));
            }
        }
    }

    /// Simulates one write per second for ten days. The uncertainty of each write time must stay
    /// below 3% of its age, plus one second.
    #[test]
    #[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
    fn a_time_is_known_to_a_few_hundredths_of_its_age() {
        let seconds = 10 * 86_400;
        let mut line = Timeline::default();
        for second in 1..=seconds {
            line.mark(SeqNo(second), second * 1000);
        }

        assert!(line.stretches().len() < 2 * RUNS_KEPT);
        for age in [1, 60, 3600, 86_400, seconds - 1] {
            let Period { from_ms, to_ms } = line.period_of(SeqNo(seconds - age)).unwrap();
            assert!(to_ms - from_ms < 1000 + age * 30, "{age} s ago: {} ms", to_ms - from_ms);
        }
    }

    #[test]
    fn a_new_run_replaces_the_parts_it_overlaps() {
        let run = |first, last, time_ms| TimedRun {
            first: SeqNo(first),
            last: SeqNo(last),
            period: Period::of_mark(time_ms),
        };
        let mut line = Timeline::default();
        line.add(&[run(1, 9, 0), run(10, 20, 5000), run(8, 12, 3000)]);
        assert_eq!(line.0, [run(1, 7, 0), run(8, 12, 3000), run(13, 20, 5000)]);
        assert_eq!(line.last_at(3500), (SeqNo(7), SeqNo(12)));
        assert_eq!(line.period_over(SeqNo(7), SeqNo(21)), None);
    }
}
