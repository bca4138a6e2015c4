//! Numbers as Redis reads and writes them.
//!
//! `INCRBYFLOAT` uses the 80-bit floats of x86 processors, and its replies show that: 5000000.1
//! becomes 5000000.09999999999990905. Clients get the same digits here, whatever the processor.

use std::ops::Add;

use rustc_apfloat::ieee::X87DoubleExtended;
use rustc_apfloat::{Float, Status};

/// Parses an integer in canonical form: no plus sign, no spaces, no leading zeros.
pub(crate) fn parse_integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    match digits {
        [b'0'] if digits.len() == text.len() => Some(0),
        [b'1'..=b'9', ..] if digits.len() <= 19 => {
            let mut number = 0i64;
            for digit in digits {
                let digit = digit.wrapping_sub(b'0');
                if digit > 9 {
                    return None;
                }
                // Accumulate as a negative number, so that `i64::MIN` does not overflow.
                number = number.checked_mul(10)?.checked_sub(i64::from(digit))?;
            }
            if digits.len() == text.len() { number.checked_neg() } else { Some(number) }
        }
        _ => None,
    }
}

/// An 80-bit floating-point number, with 64 bits of precision.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct LongDouble(X87DoubleExtended);

/// The most digits written after the decimal point.
const DECIMALS: usize = 17;

impl LongDouble {
    /// Parses a number as C does, without spaces around it.
    pub(crate) fn parse(text: &[u8]) -> Option<LongDouble> {
        let text = str::from_utf8(text).ok()?.to_ascii_lowercase();
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(&text);
        let is_negative = text.starts_with('-');

        let number = match unsigned {
            "inf" | "infinity" => X87DoubleExtended::INFINITY,
            _ if unsigned.starts_with("0x") => {
                let exponent = if unsigned.contains('p') { "" } else { "p0" };
                format!("{unsigned}{exponent}").parse().ok()?
            }
            _ if is_decimal(unsigned) => {
                let read = X87DoubleExtended::from_str_r(
                    unsigned,
                    rustc_apfloat::Round::NearestTiesToEven,
                );
                let read = read.ok()?;
                let is_lost = read.status.intersects(Status::OVERFLOW)
                    || (read.status.intersects(Status::UNDERFLOW) && read.value.is_zero());
                if is_lost {
                    return None;
                }
                read.value
            }
            _ => return None,
        };
        Some(LongDouble(if is_negative { -number } else { number }))
    }

    /// Whether the number is neither infinite nor NaN.
    pub(crate) fn is_finite(self) -> bool {
        self.0.is_finite()
    }
}

impl Add for LongDouble {
    type Output = LongDouble;

    fn add(self, other: LongDouble) -> LongDouble {
        LongDouble((self.0 + other.0).value)
    }
}

/// Formats the number with at most 17 decimal places and no trailing zeros.
impl std::fmt::Display for LongDouble {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let bits = self.0.to_bits();
        let exponent = (bits >> 64 & 0x7fff) as i32 - 16_383 - 63;
        let mantissa = u128::from(bits as u64);
        let digits = match u32::try_from(exponent) {
            Ok(exponent) => shifted(mantissa, exponent),
            Err(_) => {
                let scaled = mantissa * 10u128.pow(DECIMALS as u32);
                let shift = -exponent as u32;
                let rounded = if shift < 128 { rounded_shift(scaled, shift) } else { 0 };
                let digits = format!("{rounded:0width$}", width = DECIMALS + 1);
                let (whole, decimals) = digits.split_at(digits.len() - DECIMALS);
                format!("{whole}.{decimals}").trim_end_matches('0').trim_end_matches('.').to_owned()
            }
        };
        let sign = if self.0.is_negative() && digits != "0" { "-" } else { "" };
        write!(f, "{sign}{digits}")
    }
}

/// Whether `text` consists of digits, with an optional decimal point and exponent.
fn is_decimal(text: &str) -> bool {
    let all_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let (number, exponent) = text.split_once('e').unwrap_or((text, "0"));
    let (whole, decimals) = number.split_once('.').unwrap_or((number, ""));
    let exponent = exponent.strip_prefix(['-', '+']).unwrap_or(exponent);
    let has_digits = whole.len() + decimals.len() > 0 && !exponent.is_empty();
    has_digits && [whole, decimals, exponent].into_iter().all(all_digits)
}

/// Shifts right, rounding to nearest, ties to even.
fn rounded_shift(number: u128, shift: u32) -> u128 {
    let truncated = number >> shift;
    let half = 1 << (shift - 1);
    let rest = number & (2 * half - 1);
    truncated + u128::from(rest > half || (rest == half && truncated % 2 == 1))
}

/// Returns `number * 2^shift` in decimal, even if it does not fit in a `u128`.
fn shifted(number: u128, mut shift: u32) -> String {
    const LIMB: u64 = 1_000_000_000;

    // Each limb holds nine decimal digits. The lowest limb comes first.
    let mut limbs = Vec::new();
    let mut left = number;
    while left > 0 || limbs.is_empty() {
        limbs.push((left % u128::from(LIMB)) as u64);
        left /= u128::from(LIMB);
    }

    while shift > 0 {
        let step = shift.min(32);
        let mut carry = 0;
        for limb in &mut limbs {
            carry += *limb << step;
            *limb = carry % LIMB;
            carry /= LIMB;
        }
        while carry > 0 {
            limbs.push(carry % LIMB);
            carry /= LIMB;
        }
        shift -= step;
    }

    let (first, rest) = limbs.split_last().unwrap_or((&0, &[]));
    let mut digits = first.to_string();
    for limb in rest.iter().rev() {
        digits += &format!("{limb:09}");
    }
    digits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_numbers_have_one_spelling() {
        for number in [0, 7, -7, i64::MAX, i64::MIN, 1_234_567_890_123_456_789] {
            assert_eq!(parse_integer(number.to_string().as_bytes()), Some(number));
        }
        for text in ["", "-", "-0", "+1", "01", " 1", "1 ", "1.0", "1a", "9223372036854775808"] {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text}");
        }
        assert_eq!(parse_integer(b"-9223372036854775809"), None);
    }

    /// Results of `INCRBYFLOAT` in Redis 7 on an x86 processor.
    #[test]
    fn sums_have_the_digits_of_80_bits() {
        for (old, by, sum) in [
            ("0", "0.1", "0.1"),
            ("0", "3.0e3", "3000"),
            ("0", "5000000.1", "5000000.09999999999990905"),
            ("0", "1e30", "1000000000000000000024696061952"),
            ("0", "1e-20", "0"),
            ("0", "0x1p3", "8"),
            ("0", "+.5", "0.5"),
            ("0", "5.", "5"),
            ("0", "-0.0", "0"),
            ("10.5", "0.1", "10.6"),
            ("10.6", "1e17", "100000000000000010.6015625"),
            ("100000000000000010.6015625", "-1e17", "10.6015625"),
            ("0", "123456789012345678901234567890.5", "123456789012345678899921813504"),
        ] {
            let [old, by] = [old, by].map(|text| LongDouble::parse(text.as_bytes()).unwrap());
            assert_eq!((old + by).to_string(), sum);
        }

        for text in ["", ".", "nan", " 1", "1 ", "1e", "e1", "1e5000", "1e-5000", "1.2.3", "--1"] {
            assert_eq!(LongDouble::parse(text.as_bytes()), None, "{text}");
        }
        assert!(!LongDouble::parse(b"-inf").unwrap().is_finite());
    }
}
