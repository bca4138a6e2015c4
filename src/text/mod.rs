//! Text formats for bytes, times and reports, shared by the tools and the server.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

pub(crate) mod changes;
pub(crate) mod deadlines;
pub mod decoded;
pub mod encode;
pub(crate) mod glob;
pub(crate) mod json;
pub(crate) mod moment;
pub(crate) mod operation;
pub(crate) mod saved;

use std::time::Duration;

pub(crate) use decoded::ValueDecoder;
pub(crate) use encode::Encoding;
pub(crate) use json::{ByteString, fields};

/// Parses a duration: a number, with a unit unless it is in seconds.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = match &text[digits.len()..] {
        "ms" => 0.001,
        "" | "s" => 1.0,
        "m" | "min" => 60.0,
        "h" => 3600.0,
        "d" => 86_400.0,
        other => return Err(format!("unknown unit {other:?}; there are ms, s, m, h, d")),
    };
    let number = digits.parse::<f64>().ok().map(|number| number * unit);
    let length = number.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    length.ok_or_else(|| format!("{digits:?} is no possible number"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_of_time_has_a_unit() {
        let ms = |text: &str| parse_duration(text).map(|length| length.as_millis());
        for (text, wanted) in
            [("90s", 90_000), ("1.5", 1500), ("250ms", 250), ("2m", 120_000), ("1d", 86_400_000)]
        {
            assert_eq!(ms(text), Ok(wanted));
        }
        assert!(["", "s", "-1s", "1w", "1e99d", "x"].into_iter().all(|text| ms(text).is_err()));
    }
}
