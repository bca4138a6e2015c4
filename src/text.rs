//! Text formats for bytes, times and reports, shared by the tools and the server.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

pub(crate) mod changes;
pub(crate) mod charset;
pub(crate) mod datetime;
pub mod decoded;
pub mod encode;
pub(crate) mod expiry;
pub(crate) mod glob;
pub(crate) mod json;
mod typed_key;
pub(crate) mod units;

use std::time::Duration;

pub(crate) use decoded::{Decoder, ValueDecoder};
pub(crate) use encode::{Encoding, excerpt};
pub(crate) use json::{ByteString, fields};

/// Parses a duration: a number of seconds, or numbers with units, like `90s` or `1h30m`.
pub(crate) fn parse_duration(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok().or_else(|| seconds_with_units(text));
    seconds.and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()).ok_or_else(|| {
        let text = excerpt(text);
        format!("invalid duration \"{text}\": use the units ms, s, m, h and d, as in 90s or 1h30m")
    })
}

/// Adds up one or more numbers that each have a unit, as in `1h30m`.
fn seconds_with_units(text: &str) -> Option<f64> {
    const UNITS: [(&str, f64); 6] =
        [("ms", 0.001), ("s", 1.0), ("m", 60.0), ("min", 60.0), ("h", 3600.0), ("d", 86_400.0)];
    // `e` is not a unit letter, because it is the exponent in a number like 1e3.
    let is_unit = |c: char| c.is_ascii_alphabetic() && !matches!(c, 'e' | 'E');
    if text.is_empty() {
        return None;
    }

    let mut rest = text;
    let mut seconds = 0.0;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(is_unit)?);
        let unit_size = after.find(|c| !is_unit(c)).unwrap_or(after.len());
        let (_, factor) = UNITS.iter().find(|(name, _)| *name == &after[..unit_size])?;
        let number = number.parse::<f64>().ok().filter(|number| *number >= 0.0)?;
        seconds += number * factor;
        rest = &after[unit_size..];
    }
    Some(seconds)
}

/// Parses a size with an optional unit: `4096`, `64k`, `64KiB`, `1g`.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    if unit.starts_with('.') {
        return Err("the size must be a whole number, like 1536M".to_owned());
    }
    let shift = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kib" => 10,
        "m" | "mib" => 20,
        "g" | "gib" => 30,
        _ => return Err("unknown unit: use KiB, MiB or GiB".to_owned()),
    };
    let number: u64 = number.parse().map_err(|_| "not a number of bytes".to_owned())?;
    number.checked_mul(1 << shift).ok_or_else(|| "the size is too large".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses sizes with long and short unit names, and rejects invalid sizes.
    #[test]
    fn sizes_have_units() {
        for (text, bytes) in [
            ("0", 0),
            ("4096", 4096),
            ("4096B", 4096),
            ("64k", 64 << 10),
            ("64KiB", 64 << 10),
            ("256M", 256 << 20),
            ("1gib", 1 << 30),
        ] {
            assert_eq!(parse_size(text), Ok(bytes));
        }
        for text in ["", "k", "-1", "1.5M", "64 MB", "1T", "99999999999G"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_have_units() {
        let ms = |text: &str| parse_duration(text).map(|length| length.as_millis());
        for (text, expected) in
            [("90s", 90_000), ("1.5", 1500), ("250ms", 250), ("2m", 120_000), ("1d", 86_400_000)]
        {
            assert_eq!(ms(text), Ok(expected));
        }
        assert_eq!(ms("1h30m"), Ok(5_400_000));
        let invalid = ["", "s", "-1s", "1w", "1e99d", "x", "1h30", "1h-5m", "nan", "inf"];
        assert!(invalid.into_iter().all(|text| ms(text).is_err()));
    }
}
