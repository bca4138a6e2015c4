//! Sizes in bytes, as people read and type them.

/// A human-readable size: `512 B`, `3.9 KiB`, `64.0 MiB`.
pub(crate) fn size(bytes: u64) -> String {
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut value = bytes as f64 / 1024.0;
    let mut unit = 0;
    while value >= 1023.95 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    format!("{value:.1} {}", UNITS[unit])
}

/// Parses a size with an optional unit: `4096`, `64k`, `64KiB`, `1.5 GiB`.
///
/// The crate bytesize would read `4K` as 4,000, whereas the manual means 4,096.
pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    let digits = text.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').count();
    let (number, unit) = text.split_at(digits);
    let unit: u64 = match unit.trim_start().to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" | "kib" => 1 << 10,
        "m" | "mib" => 1 << 20,
        "g" | "gib" => 1 << 30,
        "t" | "tib" => 1 << 40,
        _ => return Err("unknown unit: use KiB, MiB or GiB".to_owned()),
    };

    let invalid = || "not a number of bytes".to_owned();
    let (whole, fraction) = number.split_at(number.find('.').unwrap_or(number.len()));
    let whole: u64 = whole.parse().map_err(|_| invalid())?;
    let fraction: f64 = match fraction {
        "" => 0.0,
        _ if unit == 1 => return Err("a size with a fraction needs a unit, like 1.5G".to_owned()),
        _ => fraction.parse().map_err(|_| invalid())?,
    };
    let size = whole.checked_mul(unit).ok_or("the size is too large")?;
    Ok(size.saturating_add((fraction * unit as f64).round() as u64))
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
            ("4 KiB", 4096),
            ("1.5 MiB", 1536 << 10),
        ] {
            assert_eq!(parse_size(text), Ok(bytes));
        }
        for text in ["", "k", "-1", "1.5", "1.2.3M", "64 MB", "99999999999G"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }
}
