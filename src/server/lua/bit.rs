//! The `bit` library: bitwise operations on signed 32-bit integers.

use super::{LuaLibrary, NativeCall, NativeError};

type BitFunction = (&'static str, fn(i32, i32) -> i32);

pub(super) fn install(bit: &LuaLibrary<'_>) -> mlua::Result<()> {
    let of_many: [BitFunction; 3] =
        [("band", |a, b| a & b), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)];
    for (name, operation) in of_many {
        bit.add(name, move |call| {
            let mut result = bits(call, 1)?;
            for number in (2..=call.arguments.len()).rev() {
                result = operation(result, bits(call, number)?);
            }
            Ok(result)
        })?;
    }

    let shifts: [BitFunction; 5] = [
        ("lshift", |a, by| a << by),
        ("rshift", |a, by| (a as u32 >> by) as i32),
        ("arshift", |a, by| a >> by),
        ("rol", |a, by| a.rotate_left(by as u32)),
        ("ror", |a, by| a.rotate_right(by as u32)),
    ];
    for (name, shift) in shifts {
        bit.add(name, move |call| Ok(shift(bits(call, 1)?, bits(call, 2)? & 31)))?;
    }

    bit.add("tobit", |call| bits(call, 1))?;
    bit.add("bnot", |call| Ok(!bits(call, 1)?))?;
    bit.add("bswap", |call| Ok(bits(call, 1)?.swap_bytes()))?;
    bit.add("tohex", |call| {
        let all = format!("{:08x}", bits(call, 1)?);
        let count = if call.arguments.len() < 2 { 8 } else { bits(call, 2)? };
        let digits = &all[8 - count.unsigned_abs().min(8) as usize..];
        Ok(if count < 0 { digits.to_uppercase() } else { digits.to_owned() })
    })
}

/// Converts an argument to a 32-bit integer, with rounding. Adding 2^52 + 2^51 moves the integer
/// part of the float into the low bits of its mantissa.
fn bits(call: &NativeCall<'_>, number: usize) -> Result<i32, NativeError> {
    Ok((call.number(number)? + (3u64 << 51) as f64).to_bits() as i32)
}
