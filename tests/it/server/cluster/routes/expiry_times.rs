//! Compares the expiry times and TTLs in the output of the routes, which run one after another.

/// The routes may differ by this much. The shortest TTL of the generator is an hour.
const TOLERANCE_MS: f64 = 300_000.0;

/// The texts before a number of milliseconds, in escaped JSON and in a TSV dump.
const LABELS: [&str; 4] = [r#"expires_ms\":"#, r#"left_ms\":"#, r#"ttl_ms\":"#, "expires_ms="];

/// Replaces each expiry time and TTL in escaped output with `#`. Also returns them, in milliseconds.
pub(super) fn take(text: &str) -> (String, Vec<f64>) {
    let is_separator = |c: char| !c.is_ascii_digit() && !"-:.TZs".contains(c);
    let mut kept = String::new();
    let mut times_ms = Vec::new();
    let mut rest = text;

    while let Some(start) = rest.find(|c: char| c.is_ascii_digit()) {
        kept += &rest[..start];
        let end = rest[start..].find(is_separator).map_or(rest.len(), |size| start + size);
        let word = &rest[start..end];
        rest = &rest[end..];

        let is_labelled = LABELS.iter().any(|label| kept.ends_with(label));
        let time_ms = if is_labelled { word.parse().ok() } else { seconds(word).or(date(word)) };
        times_ms.extend(time_ms);
        kept += if time_ms.is_some() { "#" } else { word };
    }
    (kept + rest, times_ms)
}

pub(super) fn agree(first: &[f64], second: &[f64]) -> bool {
    let is_close = |(a, b): (&f64, &f64)| (a - b).abs() <= TOLERANCE_MS;
    first.len() == second.len() && first.iter().zip(second).all(is_close)
}

/// Reads a TTL such as `3599.974s`.
fn seconds(word: &str) -> Option<f64> {
    Some(word.strip_suffix('s')?.parse::<f64>().ok()? * 1000.0)
}

/// Reads a time such as `2027-01-04T20:29:04.316Z`, and counts from the year 0.
fn date(word: &str) -> Option<f64> {
    let parts = word.strip_suffix('Z')?.split(['-', 'T', ':']).map(|part| part.parse().ok());
    let parts: Vec<f64> = parts.collect::<Option<_>>()?;
    let [year, month, day, hour, minute, second] = parts[..] else { return None };

    // A year that begins in March has its leap day at the end.
    let year = if month < 3.0 { year - 1.0 } else { year };
    let month = (month + 9.0) % 12.0;
    let leap_days = (year / 4.0).floor() - (year / 100.0).floor() + (year / 400.0).floor();
    let days = year * 365.0 + leap_days + ((153.0 * month + 2.0) / 5.0).floor() + day;
    Some((((days * 24.0 + hour) * 60.0 + minute) * 60.0 + second) * 1000.0)
}

#[test]
fn an_hour_differs_from_a_day_and_keys_keep_their_digits() {
    let is_same = |first: &str, second: &str| {
        let first = take(first);
        let second = take(second);
        first.0 == second.0 && agree(&first.1, &second.1)
    };
    assert!(is_same("3599.974s", "3598s"));
    assert!(!is_same("3599.974s", "86399.974s"));
    assert!(is_same(r"a:1\t2028-02-29T23:59:59.9Z", r"a:1\t2028-03-01T00:00:01Z"));
    assert!(!is_same(r"a:1\t2027-01-04T20:29:04Z", r"a:1\t2027-01-05T20:29:04Z"));
    assert!(!is_same(r"a:1\t2027-01-04T20:29:04Z", r"a:2\t2027-01-04T20:29:04Z"));
    assert!(is_same("expires_ms=1799094544316", "expires_ms=1799094545000"));
    assert!(!is_same(r#"\"expires_ms\":1799094544316"#, r#"\"expires_ms\":1799180944316"#));
}
