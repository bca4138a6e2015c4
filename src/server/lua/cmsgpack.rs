//! `cmsgpack`: values as MessagePack, without its binary and extension types.

use mlua::{MultiValue, Value};
use rmp::{Marker, encode};

use super::budget::{LuaBuffer, VALUE_STEPS};
use super::native::number_of;
use super::{LuaLibrary, NativeCall, NativeError, RESULTS_MAX};

/// A table nested this deeply is packed as `nil`, because it may be cyclic.
const PACKED_DEPTH_MAX: usize = 16;

/// The nesting limit for unpacking, which is recursive.
const UNPACKED_DEPTH_MAX: usize = 128;

const OVERFLOW: &str =
    "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)";

pub(super) fn install(library: &LuaLibrary<'_>) -> mlua::Result<()> {
    library.table.set("_NAME", "cmsgpack")?;
    library.table.set("_VERSION", "lua-cmsgpack 0.4.0")?;
    library.add("pack", |call| {
        if call.arguments.is_empty() {
            return Err(NativeError::Argument(0, "MessagePack pack needs input.".into()));
        }
        let mut packed = call.buffer();
        for value in &call.arguments {
            pack(call, value, 0, &mut packed)?;
        }
        call.text(&packed)
    })?;
    library.add("unpack", |call| unpack(call, 0, 0))?;
    library.add("unpack_one", |call| unpack(call, 1, call.integer_or(2, 0)?))?;
    library.add("unpack_limit", |call| unpack(call, call.number(2)? as i64, call.integer_or(3, 0)?))
}

fn pack(
    call: &NativeCall<'_>,
    value: &Value,
    depth: usize,
    packed: &mut LuaBuffer<'_>,
) -> Result<(), NativeError> {
    call.budget.spend(VALUE_STEPS)?;

    // Writing to a `Vec` cannot fail.
    let mut head = Vec::new();
    match (value, number_of(value)) {
        (Value::Table(table), _) if depth < PACKED_DEPTH_MAX => {
            let (count, last) = super::shape_of(call.budget, table)?;
            let is_array = last == Some(count);
            let write = if is_array { encode::write_array_len } else { encode::write_map_len };
            let _ = write(&mut head, count as u32);
            packed.push(head)?;

            if is_array {
                for index in 1..=count {
                    pack(call, &table.raw_get(index)?, depth + 1, packed)?;
                }
            } else {
                for pair in table.pairs() {
                    let (key, value) = pair?;
                    pack(call, &key, depth + 1, packed)?;
                    pack(call, &value, depth + 1, packed)?;
                }
            }
            return Ok(());
        }
        (Value::String(text), _) => {
            let _ = encode::write_str_len(&mut head, text.as_bytes().len() as u32);
            packed.push(head)?;
            return Ok(packed.push(text.as_bytes())?);
        }
        (Value::Boolean(truth), _) => {
            let _ = encode::write_bool(&mut head, *truth);
        }
        (_, Some(number)) if number.fract() == 0.0 && i64::try_from(number as i128).is_ok() => {
            let _ = encode::write_sint(&mut head, number as i64);
        }
        (_, Some(number)) if f64::from(number as f32) == number => {
            let _ = encode::write_f32(&mut head, number as f32);
        }
        (_, Some(number)) => {
            let _ = encode::write_f64(&mut head, number);
        }
        _ => {
            let _ = encode::write_nil(&mut head);
        }
    }
    Ok(packed.push(head)?)
}

/// Returns the offset of the next value (-1 at the end), followed by up to `limit` values from
/// `offset`. If `limit` and `offset` are both 0, returns all values and no offset.
fn unpack(call: &NativeCall<'_>, limit: i64, offset: i64) -> Result<MultiValue, NativeError> {
    let packed = call.string(1)?.as_bytes();
    let size = packed.len();
    if offset < 0 || limit < 0 {
        let why = format!("Invalid request to unpack with offset of {offset} and limit of {size}.");
        return Err(why.into());
    }
    let too_far = || format!("Start offset {offset} greater than input length {size}.");
    let mut rest = packed.get(offset as usize..).ok_or_else(too_far)?;

    let is_all = limit == 0 && offset == 0;
    let mut values = MultiValue::new();
    while !rest.is_empty() && (is_all || values.len() < limit as usize) {
        if values.len() == RESULTS_MAX {
            return Err(OVERFLOW.into());
        }
        values.push_back(unpack_one(call, &mut rest, 0)?);
    }
    if !is_all {
        let next = if rest.is_empty() { -1 } else { (size - rest.len()) as i64 };
        values.push_front(Value::Integer(next));
    }
    Ok(values)
}

fn unpack_one(call: &NativeCall<'_>, rest: &mut &[u8], depth: usize) -> Result<Value, NativeError> {
    use Marker::*;
    call.budget.spend(VALUE_STEPS)?;

    // Read the marker, and the number or length that belongs to it.
    let mut take = |size: u64| rest.split_off(..size as usize).ok_or("Missing bytes in input.");
    let marker = Marker::from_u8(take(1)?[0]);
    let size = match marker {
        U8 | I8 | Str8 => 1,
        U16 | I16 | Str16 | Array16 | Map16 => 2,
        U32 | I32 | F32 | Str32 | Array32 | Map32 => 4,
        U64 | I64 | F64 => 8,
        _ => 0,
    };
    let number = match marker {
        FixPos(small) | FixStr(small) | FixArray(small) | FixMap(small) => small.into(),
        _ => take(size)?.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)),
    };

    Ok(match marker {
        FixArray(_) | Array16 | Array32 | FixMap(_) | Map16 | Map32 => {
            let table = call.lua.create_table()?;
            let is_map = matches!(marker, FixMap(_) | Map16 | Map32);
            let mut next = || match depth {
                UNPACKED_DEPTH_MAX => Err(OVERFLOW.into()),
                _ => unpack_one(call, rest, depth + 1),
            };
            for index in 1..=number as i64 {
                let key = if is_map { next()? } else { Value::Integer(index) };
                let value = next()?;
                if key.is_nil() || key.as_number().is_some_and(f64::is_nan) {
                    let text =
                        format!("table index is {}", if key.is_nil() { "nil" } else { "NaN" });
                    return Err(NativeError::Value(call.text(text.as_bytes())?));
                }
                table.raw_set(key, value)?;
            }
            Value::Table(table)
        }
        FixStr(_) | Str8 | Str16 | Str32 => call.text(take(number)?)?,
        FixPos(_) | U8 | U16 | U32 | U64 | I64 => Value::Integer(number as i64),
        I8 | I16 | I32 => Value::Integer((number << (64 - 8 * size)) as i64 >> (64 - 8 * size)),
        FixNeg(small) => Value::Integer(small.into()),
        F32 => Value::Number(f32::from_bits(number as u32).into()),
        F64 => Value::Number(f64::from_bits(number)),
        True | False => Value::Boolean(marker == True),
        Null => Value::Nil,
        _ => return Err("Bad data format in input.".into()),
    })
}
