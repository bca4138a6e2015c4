//! Text formats for bytes, times and reports, shared by the tools and the server.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

pub(crate) mod changes;
pub(crate) mod charset;
pub(crate) mod datetime;
pub(crate) mod decoded;
pub mod encode;
pub(crate) mod expiry;
pub(crate) mod glob;
pub(crate) mod history;
pub(crate) mod json;
mod typed_key;
pub(crate) mod units;
pub(crate) mod words;

use std::time::Duration;

pub(crate) use decoded::{Decoder, ValueDecoder};
pub(crate) use encode::{Encoding, excerpt};
pub(crate) use json::{ByteString, fields};

pub(crate) use crate::types::parse_size;

/// Splits a text into its lines, which end with LF, CR LF or CR. Each of several joined
/// files may have a byte order mark.
#[cfg(all(feature = "server", unix))]
pub(crate) fn lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().flat_map(|line| line.trim_end_matches('\r').split('\r'));
    lines.map(|line| line.trim_start_matches(charset::BOM))
}

/// Parses a duration: a number of seconds, or numbers with units, like `90s` or `1h30m`.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let duration = match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        // humantime reads `10M` as ten months, although minutes were probably meant.
        Err(_) if text.contains('M') => None,
        Err(_) => humantime::parse_duration(text).ok(),
    };
    duration.ok_or_else(|| {
        let text = excerpt(text);
        format!("invalid duration \"{text}\": use the units ms, s, m, h and d, as in 90s or 1h30m")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_units() {
        let ms = |text: &str| parse_duration(text).map(|length| length.as_millis());
        for (text, expected) in
            [("90s", 90_000), ("1.5", 1500), ("250ms", 250), ("2m", 120_000), ("1d", 86_400_000)]
        {
            assert_eq!(ms(text), Ok(expected));
        }
        assert_eq!([ms("1h30m"), ms("1.5h"), ms("90min")], [const { Ok(5_400_000) }; 3]);
        let invalid = ["", "s", "-1s", "10M", "1e99d", "x", "1h30", "1h-5m", "nan", "inf"];
        assert!(invalid.into_iter().all(|text| ms(text).is_err()));
    }
}
