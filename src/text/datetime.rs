//! Parses the dates and times that users type.

use chrono::{DateTime, Local, NaiveDate, NaiveDateTime, NaiveTime, TimeDelta};

use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;

/// The accepted formats, for error messages and help.
pub(crate) const FORMS: &str = "5m or 2h (ago), 14:30 (the latest, local time), '2026-03-01 14:30:05' (local time), \
    2026-03-01T13:30:05Z, or @1772371805";

/// The formats that need no local time zone. The WebAssembly build has no time zone and accepts
/// only these.
const ZONED_FORMS: &str = "5m or 2h (ago), 2026-03-01T14:30:05+01:00, or @1772371805";

/// Parses a point in time, and returns it in milliseconds since 1970.
pub(crate) fn parse(text: &str) -> Result<u64, String> {
    let now = DateTime::from_timestamp_millis(ThreadRuntime::default().now_ms().cast_signed());
    let time_ms = parse_at(text.trim(), now.unwrap_or_default().with_timezone(&Local));
    let time_ms = time_ms.and_then(|ms| u64::try_from(ms).ok());
    let forms = if cfg!(target_family = "wasm") { ZONED_FORMS } else { FORMS };
    time_ms.ok_or_else(|| format!("expected a time in 1970 or later, such as {forms}"))
}

fn parse_at(text: &str, now: DateTime<Local>) -> Option<i64> {
    let ms = |text| i64::try_from(super::parse_duration(text).ok()?.as_millis()).ok();
    if let Some(seconds) = text.strip_prefix('@') {
        return ms(seconds);
    }
    // Require a unit, because a bare number is ambiguous.
    if text.ends_with(char::is_alphabetic)
        && let Some(ago) = ms(text)
    {
        return Some(now.timestamp_millis() - ago);
    }
    if let Ok(time) = text.parse::<DateTime<chrono::FixedOffset>>() {
        return Some(time.timestamp_millis());
    }
    if cfg!(target_family = "wasm") {
        return None;
    }

    let (day, time) = text.split_once(['T', ' ']).unwrap_or((text, "00:00"));
    let local = match text.parse::<NaiveTime>() {
        Ok(time) => now.date_naive().and_time(time) - TimeDelta::days((time > now.time()).into()),
        Err(_) => NaiveDateTime::new(day.parse::<NaiveDate>().ok()?, time.parse().ok()?),
    };
    // If a local time occurs twice because daylight saving time ends, use the first occurrence.
    Some(local.and_local_timezone(Local).earliest()?.timestamp_millis())
}

#[cfg(test)]
mod tests {
    use chrono::TimeZone;

    use super::*;

    #[test]
    fn relative_local_and_zoned_times_are_parsed() {
        let now = Local.with_ymd_and_hms(2026, 1, 14, 12, 0, 0).unwrap();
        let ago = |text| parse_at(text, now).map(|ms| (now.timestamp_millis() - ms) / 60_000);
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
            assert_eq!(parse(text), Ok(1_772_371_805_000), "{text}");
        }
        for wrong in
            ["", "5", "-5m", "yesterday", "25:00", "2026-02-30", "1969-01-01", "99999d", "@x"]
        {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
