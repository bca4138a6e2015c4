//! Parses the dates and times that users type, and formats those of the terminal views.
//!
//! Invariant: [`parse`] reads a formatted time as the second that it was formatted from.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::LazyLock;

use chrono::{
    DateTime, FixedOffset, Local, NaiveDate, NaiveDateTime, NaiveTime, Offset, TimeDelta, TimeZone,
};

use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::types::utc;

/// The accepted formats, for error messages and help.
pub(crate) const FORMS: &str = "5m or 2h (ago), 14:30 (the latest, local time), '2026-03-01 14:30:05' (local time), \
    13:30Z, 2026-03-01T13:30:05Z, or @1772371805";

/// The formats that need no local time zone. The WebAssembly build has no time zone and accepts
/// only these.
const ZONED_FORMS: &str = "5m or 2h (ago), 2026-03-01T14:30:05+01:00, or @1772371805";

/// A point in time that a user has typed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GivenTime {
    /// The time in milliseconds since 1970. A clock time means its latest occurrence up to now.
    pub(crate) ms: u64,
    /// For a clock time without a date, its occurrence on the following day.
    pub(crate) next_day_ms: Option<u64>,
    /// Whether this is a clock time that has not come yet today.
    pub(crate) is_yesterday: bool,
}

pub(crate) fn parse(text: &str) -> Result<GivenTime, String> {
    // `find` marks the start of a longer period with a `+`.
    let text = text.trim().trim_end_matches('+');
    let now = DateTime::from_timestamp_millis(ThreadRuntime::default().now_ms().cast_signed());
    parse_at(text, now.unwrap_or_default().with_timezone(&Local))
}

fn parse_at<Z: TimeZone>(text: &str, now: DateTime<Z>) -> Result<GivenTime, String> {
    let ms = |text| i64::try_from(super::parse_duration(text).ok()?.as_millis()).ok();
    if let Some(seconds) = text.strip_prefix('@') {
        return instant(ms(seconds).ok_or_else(malformed)?);
    }
    // Require a unit, because a bare number is ambiguous.
    if text.ends_with(char::is_alphabetic)
        && let Some(ago) = ms(text)
    {
        return instant(now.timestamp_millis() - ago);
    }
    if let Ok(time) = text.parse::<DateTime<FixedOffset>>() {
        return instant(time.timestamp_millis());
    }
    if let Some((rest, offset)) = split_zone(text) {
        return parse_in_zone(rest.trim_end(), now.with_timezone(&offset));
    }
    if cfg!(target_family = "wasm") {
        return Err(malformed());
    }
    parse_in_zone(text, now)
}

fn instant(ms: i64) -> Result<GivenTime, String> {
    let ms = u64::try_from(ms).map_err(|_| malformed())?;
    Ok(GivenTime { ms, next_day_ms: None, is_yesterday: false })
}

fn malformed() -> String {
    let forms = if cfg!(target_family = "wasm") { ZONED_FORMS } else { FORMS };
    format!("expected a time in 1970 or later, such as {forms}")
}

/// Parses a date, a clock time, or both, in the time zone of `now`.
fn parse_in_zone<Z: TimeZone>(text: &str, now: DateTime<Z>) -> Result<GivenTime, String> {
    if let Ok(time) = text.parse::<NaiveTime>() {
        return latest_occurrence(time, now);
    }
    let (day, time) = text.split_once(['T', ' ']).unwrap_or((text, "00:00"));
    let (Ok(day), Ok(time)) = (day.parse::<NaiveDate>(), time.parse()) else {
        return Err(malformed());
    };
    let local = day.and_time(time);
    match occurrences(local, &now.timezone())[..] {
        [ms] => instant(ms),
        _ => Err(ambiguous(local, &now.timezone())),
    }
}

/// Returns the last moment up to `now` at which the clock showed this time.
fn latest_occurrence<Z: TimeZone>(time: NaiveTime, now: DateTime<Z>) -> Result<GivenTime, String> {
    let zone = now.timezone();
    let has_passed = |ms: &i64| *ms <= now.timestamp_millis();
    let today = now.date_naive().and_time(time);
    let is_yesterday = time > now.time() && !occurrences(today, &zone).iter().any(has_passed);
    let local = today - TimeDelta::days(is_yesterday.into());

    let ms = occurrences(local, &zone).into_iter().rfind(has_passed);
    let ms = ms.ok_or_else(|| ambiguous(local, &zone))?;
    let next_day_ms = occurrences(local + TimeDelta::days(1), &zone).pop().map(i64::cast_unsigned);
    Ok(GivenTime { next_day_ms, is_yesterday, ..instant(ms)? })
}

/// Returns the moments at which the clocks of a zone show this time, in order. Daylight saving time
/// repeats one hour in a year, and skips another.
fn occurrences(local: NaiveDateTime, zone: &impl TimeZone) -> Vec<i64> {
    let found = zone.from_local_datetime(&local);
    let both = [found.clone().earliest(), found.latest()].into_iter().flatten();
    let moments: BTreeSet<i64> = both.map(|time| time.timestamp_millis()).collect();
    moments.into_iter().collect()
}

/// Returns the message for a time that occurs twice or never.
fn ambiguous(local: NaiveDateTime, zone: &impl TimeZone) -> String {
    let offset_after = |days| {
        let time = local.checked_add_signed(TimeDelta::days(days)).unwrap_or(local);
        zone.offset_from_utc_datetime(&time).fix()
    };
    let what = if occurrences(local, zone).is_empty() { "skips" } else { "repeats" };
    let [before, after] = [-1, 1].map(offset_after);
    format!("the change of the clocks {what} this time; give '{local}{before}' or '{local}{after}'")
}

/// Splits `Z`, `UTC` or an offset such as `+09:00` from the end of a time.
fn split_zone(text: &str) -> Option<(&str, FixedOffset)> {
    if let Some(rest) = ["Z", "z", "UTC", "utc"].iter().find_map(|zone| text.strip_suffix(zone)) {
        return Some((rest, FixedOffset::east_opt(0)?));
    }
    let (rest, offset) = text.split_at(text.rfind(['+', '-'])?);
    // A hyphen before the time of day belongs to the date.
    if !rest.contains(':') || offset.len() > "+09:00".len() {
        return None;
    }
    // No zone has another offset, so `14:00-15:00` is a mistaken range.
    let offset: FixedOffset = offset.parse().ok()?;
    (-12 * 3600..=14 * 3600).contains(&offset.local_minus_utc()).then_some((rest, offset))
}

/// Formats a local time to the second, as in `2026-03-01 14:30:05`. A time that occurs twice,
/// because daylight saving time ends, also gets its offset.
pub(crate) fn date_and_time(time_ms: u64) -> String {
    thread_local! {
        /// The last second and its text. Most rows of a dump repeat it, and zone rules are slow.
        static LAST: RefCell<Option<(u64, String)>> = const { RefCell::new(None) };
    }
    let second = time_ms / 1000;
    LAST.with_borrow_mut(|last| match last {
        Some((last_second, text)) if *last_second == second => text.clone(),
        _ => {
            let text = format_local(time_ms);
            *last = Some((second, text.clone()));
            text
        }
    })
}

fn format_local(time_ms: u64) -> String {
    let Some(time) = local_time(time_ms) else { return clock_reading(time_ms, 0) };
    let text = clock_reading(time_ms, time.offset().local_minus_utc());
    if time.naive_local().and_local_timezone(Local).single() == Some(time) {
        return text;
    }
    format!("{text}{}", time.offset())
}

/// Like [`date_and_time`], but always ends with the offset or with `UTC`.
pub(crate) fn format_with_zone(time_ms: u64) -> String {
    match local_time(time_ms).map(|time| *time.offset()) {
        Some(offset) => format!("{}{offset}", clock_reading(time_ms, offset.local_minus_utc())),
        None => format!("{} UTC", clock_reading(time_ms, 0)),
    }
}

/// Whether local time is UTC all year, so that a heading can say so.
pub(crate) fn is_utc() -> bool {
    static IS_UTC: LazyLock<bool> = LazyLock::new(|| {
        let now = DateTime::from_timestamp_millis(ThreadRuntime::default().now_ms().cast_signed());
        let mut months = (0..12).map(|ago| now.unwrap_or_default() - TimeDelta::days(30 * ago));
        months.all(|time| time.with_timezone(&Local).offset().local_minus_utc() == 0)
    });
    cfg!(target_family = "wasm") || *IS_UTC
}

/// Converts a time to the local zone. Returns `None` in UTC, and for a time after the year 9999.
fn local_time(time_ms: u64) -> Option<DateTime<Local>> {
    const YEAR_10000_MS: u64 = 253_402_300_800_000;
    if is_utc() || time_ms >= YEAR_10000_MS {
        return None;
    }
    Some(DateTime::from_timestamp_millis(time_ms.cast_signed())?.with_timezone(&Local))
}

/// Formats a time as a clock shows it that is `offset_seconds` ahead of UTC.
fn clock_reading(time_ms: u64, offset_seconds: i32) -> String {
    let text = utc(time_ms.saturating_add_signed(i64::from(offset_seconds) * 1000));
    text[..text.len() - ".000Z".len()].replace('T', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_local_and_zoned_times_are_parsed() {
        let now = Local.with_ymd_and_hms(2026, 1, 14, 12, 0, 0).unwrap();
        let ago = |text| {
            parse_at(text, now)
                .ok()
                .map(|it| (now.timestamp_millis() - it.ms.cast_signed()) / 60_000)
        };
        let texts = [
            "5m",
            "1.5h",
            "11:58",
            "12:01:00",
            "2026-01-14",
            "2026-01-13 11:00",
            "2026-01-14T11:00:00.000",
        ];
        assert_eq!(texts.map(ago), [5, 90, 2, 1439, 720, 1500, 60].map(Some));

        for text in ["2026-03-01T13:30:05Z", "2026-03-01 14:30:05+01:00", "@1772371805"] {
            assert_eq!(parse(text).map(|it| it.ms), Ok(1_772_371_805_000), "{text}");
        }

        let noon = "2026-03-01T12:00:00Z".parse::<DateTime<Local>>().unwrap();
        for text in ["16:00Z", "16:00 UTC", "2026-02-28 16:00Z", "01:00+09:00", "11:00:00-05:00"] {
            let expected = noon - TimeDelta::hours(20);
            assert_eq!(
                parse_at(text, noon).ok().map(|it| it.ms.cast_signed()),
                Some(expected.timestamp_millis()),
                "{text}"
            );
        }

        for wrong in
            ["", "5", "-5m", "yesterday", "25:00", "2026-02-30", "1969-01-01", "99999d", "@x"]
        {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
