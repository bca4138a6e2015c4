//! `cmsgpack`: values as MessagePack, without its binary and extension types.

use mlua::{MultiValue, Table, Value};
use rmp::{Marker, encode};

use super::budget::{LuaBuffer, VALUE_STEPS};
use super::native::number_of;
use super::{LuaLibrary, NativeCall, RESULTS_MAX, Raised};

/// A table within so many others is packed as `nil`: it may be within itself.
const PACKED_DEPTH_MAX: usize = 16;

pub(super) fn install(library: &LuaLibrary<'_>) -> mlua::Result<()> {
    library.table.set("_NAME", "cmsgpack")?;
    library.table.set("_VERSION", "lua-cmsgpack 0.4.0")?;
    library.add("pack", |call| {
        if call.arguments.is_empty() {
            return Err(Raised::Argument(0, "MessagePack pack needs input.".into()));
        }
        let mut packed = call.buffer();
        call.arguments.iter().try_for_each(|value| pack(call, value, 0, &mut packed))?;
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
) -> Result<(), Raised> {
    call.budget.spend(VALUE_STEPS)?;
    // Writing to a `Vec` cannot fail.
    let mut head = Vec::new();
    match (value, number_of(value)) {
        (Value::Table(table), _) if depth < PACKED_DEPTH_MAX => {
            let (count, last) = super::shape_of(call, table)?;
            let is_array = last == Some(count);
            let write = if is_array { encode::write_array_len } else { encode::write_map_len };
            drop(write(&mut head, count as u32));
            packed.push(head)?;
            let mut element = |value: Value| pack(call, &value, depth + 1, packed);
            return if is_array {
                (1..=count).try_for_each(|index| element(table.raw_get(index)?))
            } else {
                table.pairs().try_for_each(|pair| {
                    <[_; 2]>::from(pair?).into_iter().try_for_each(&mut element)
                })
            };
        }
        (Value::String(text), _) => {
            drop(encode::write_str_len(&mut head, text.as_bytes().len() as u32));
            packed.push(head)?;
            return Ok(packed.push(text.as_bytes())?);
        }
        (Value::Boolean(truth), _) => drop(encode::write_bool(&mut head, *truth)),
        (_, Some(number)) if number.fract() == 0.0 && i64::try_from(number as i128).is_ok() => {
            drop(encode::write_sint(&mut head, number as i64));
        }
        (_, Some(number)) if f64::from(number as f32) == number => {
            drop(encode::write_f32(&mut head, number as f32));
        }
        (_, Some(number)) => drop(encode::write_f64(&mut head, number)),
        _ => drop(encode::write_nil(&mut head)),
    }
    Ok(packed.push(head)?)
}

/// Up to `limit` values from `offset` on, after the offset of the next or -1. If both are 0, all values and no offset.
fn unpack(call: &NativeCall<'_>, limit: i64, offset: i64) -> Result<MultiValue, Raised> {
    let (packed, mut values) = (call.string(1)?.as_bytes(), MultiValue::new());
    let (size, is_all) = (packed.len(), limit == 0 && offset == 0);
    if offset < 0 || limit < 0 {
        Err(format!("Invalid request to unpack with offset of {offset} and limit of {size}."))?;
    }
    let too_far = || format!("Start offset {offset} greater than input length {size}.");
    let mut rest = packed.get(offset as usize..).ok_or_else(too_far)?;
    // The tables that are not complete, each with the number of keys and values that it lacks, and the key of the next value.
    let mut open: Vec<(Table, u64, UnpackedKey)> = Vec::new();
    while !open.is_empty() || !rest.is_empty() && (is_all || values.len() < limit as usize) {
        if values.len() + 2 * open.len() > RESULTS_MAX {
            Err(
                "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)",
            )?;
        }
        let (mut value, count, key) = unpack_head(call, &mut rest)?;
        if let (Value::Table(table), 1..) = (&value, count) {
            open.push((table.clone(), count, key));
            continue;
        }
        loop {
            let Some((table, lacking, key)) = open.last_mut() else {
                break values.push_back(value);
            };
            *key = match std::mem::replace(key, UnpackedKey::Next) {
                UnpackedKey::Next => UnpackedKey::Read(value),
                UnpackedKey::Read(Value::Nil) => {
                    Err(Raised::Value(call.text(b"table index is nil")?))?
                }
                UnpackedKey::Read(Value::Number(key)) if key.is_nan() => {
                    Err(Raised::Value(call.text(b"table index is NaN")?))?
                }
                UnpackedKey::Read(key) => table.raw_set(key, value).map(|()| UnpackedKey::Next)?,
                UnpackedKey::Index(index) => {
                    table.raw_set(index, value).map(|()| UnpackedKey::Index(index + 1))?
                }
            };
            *lacking -= 1;
            let Some((table, ..)) = open.pop_if(|(_, lacking, _)| *lacking == 0) else { break };
            value = Value::Table(table);
        }
    }
    if !is_all {
        let next = if rest.is_empty() { -1 } else { (size - rest.len()) as i64 };
        values.push_front(Value::Integer(next));
    }
    Ok(values)
}

/// Where the next value goes in a table that is being unpacked.
enum UnpackedKey {
    Index(u64),
    /// It is a key itself.
    Next,
    Read(Value),
}

/// The next value. A table is still empty, and comes with the number of keys and values that follow.
fn unpack_head(
    call: &NativeCall<'_>,
    rest: &mut &[u8],
) -> Result<(Value, u64, UnpackedKey), Raised> {
    use Marker::*;
    call.budget.spend(VALUE_STEPS)?;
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
    let table = || call.lua.create_table().map(Value::Table);
    let value = match marker {
        FixArray(_) | Array16 | Array32 => return Ok((table()?, number, UnpackedKey::Index(1))),
        FixMap(_) | Map16 | Map32 => return Ok((table()?, 2 * number, UnpackedKey::Next)),
        FixStr(_) | Str8 | Str16 | Str32 => call.text(take(number)?)?,
        FixPos(_) | U8 | U16 | U32 | U64 | I64 => Value::Integer(number as i64),
        I8 | I16 | I32 => Value::Integer((number << (64 - 8 * size)) as i64 >> (64 - 8 * size)),
        FixNeg(small) => Value::Integer(small.into()),
        F32 => Value::Number(f32::from_bits(number as u32).into()),
        F64 => Value::Number(f64::from_bits(number)),
        True | False => Value::Boolean(marker == True),
        Null => Value::Nil,
        _ => return Err("Bad data format in input.".into()),
    };
    Ok((value, 0, UnpackedKey::Next))
}
