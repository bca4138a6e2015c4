//! The `struct` library: packs numbers and strings into the bytes of a C struct, by a format such
//! as `>I2c0`.

use mlua::{MultiValue, Value};

use super::pattern::before_nul;
use super::{LuaLibrary, NativeCall, NativeError, RESULTS_MAX};

const INTEGER_SIZE_MAX: usize = 32;

pub(super) fn install(library: &LuaLibrary<'_>) -> mlua::Result<()> {
    library.add("pack", pack)?;
    library.add("unpack", unpack)?;
    library.add("size", |call| {
        let format = call.string(1)?.as_bytes();
        let mut format = RecordFormat::new(&format);
        let mut total = 0;
        while let Some(RecordField { letter, size, padding }) = format.next(call, total)? {
            if let (b's', _) | (b'c', 0) = (letter, size) {
                let name = if letter == b's' { "s" } else { "c0" };
                return Err(NativeError::Argument(1, format!("option '{name}' has no fixed size")));
            }
            total += padding + size;
        }
        Ok(total)
    })
}

/// The unparsed rest of a format string, and the byte order and alignment selected so far.
struct RecordFormat<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

/// One option of a format string.
struct RecordField {
    letter: u8,
    size: usize,
    /// The number of bytes that must precede the field to align it.
    padding: usize,
}

impl RecordFormat<'_> {
    fn new(format: &[u8]) -> RecordFormat<'_> {
        RecordFormat { rest: before_nul(format), is_big_endian: false, alignment: 1 }
    }

    /// Parses the next option, which describes the field at `offset` in the record.
    fn next(
        &mut self,
        call: &NativeCall<'_>,
        offset: usize,
    ) -> Result<Option<RecordField>, NativeError> {
        call.budget.spend(4)?;
        let Some(&letter) = self.rest.split_off_first() else { return Ok(None) };
        let size = match letter {
            b'b' | b'B' | b'x' => 1,
            b'h' | b'H' => 2,
            b'f' => 4,
            b'l' | b'L' | b'T' | b'd' => 8,
            b'i' | b'I' => match self.number_or(4)? {
                size @ ..=INTEGER_SIZE_MAX => size,
                size => {
                    return Err(format!("integral size {size} is larger than limit of 32").into());
                }
            },
            b'c' => self.number_or(1)?,
            b's' | b' ' => 0,
            b'<' | b'>' => {
                self.is_big_endian = letter == b'>';
                0
            }
            b'!' => {
                self.alignment = self.number_or(8)?;
                if !self.alignment.is_power_of_two() {
                    return Err(format!("alignment {} is not a power of 2", self.alignment).into());
                }
                0
            }
            _ => {
                let why = format!("invalid format option '{}'", letter as char);
                return Err(NativeError::Argument(1, why));
            }
        };

        let unit = if letter == b'c' { 1 } else { size.clamp(1, self.alignment) };
        let padding = (unit - (offset & (unit - 1))) & (unit - 1);
        Ok(Some(RecordField { letter, size, padding }))
    }

    fn number_or(&mut self, default: usize) -> Result<usize, NativeError> {
        let count = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let digits = String::from_utf8_lossy(self.rest.split_off(..count).unwrap_or_default());
        let number = if count == 0 { Ok(default as i32) } else { digits.parse() };
        Ok(number.map_err(|_| "integral size overflow")? as usize)
    }

    /// Turns a number's bytes from little-endian to the chosen order, or back.
    fn order(&self, bytes: &mut [u8]) {
        if self.is_big_endian {
            bytes.reverse();
        }
    }
}

fn pack(call: &NativeCall<'_>) -> Result<Value, NativeError> {
    let format = call.string(1)?.as_bytes();
    let mut format = RecordFormat::new(&format);
    let mut record = call.buffer();
    let mut argument = 2;
    while let Some(RecordField { letter, size, padding }) = format.next(call, record.len())? {
        let mut bytes = [0; INTEGER_SIZE_MAX];
        record.push(&bytes[..padding + usize::from(letter == b'x')])?;
        if b"x <>!".contains(&letter) {
            continue;
        }

        if argument > call.arguments.len() {
            let wanted = if b"cs".contains(&letter) { "string" } else { "number" };
            return Err(NativeError::Argument(argument, format!("{wanted} expected, got nil")));
        }
        if let b'c' | b's' = letter {
            let text = call.string(argument)?.as_bytes();
            let part = if size == 0 { Some(&text[..]) } else { text.get(..size) };
            record.push(
                part.ok_or(NativeError::Argument(argument + 1, "string too short".into()))?,
            )?;
            record.push(&bytes[..usize::from(letter == b's')])?;
        } else {
            let bits = match (letter, call.number(argument)?) {
                (b'f', number) => (number as f32).to_bits().into(),
                (b'd', number) => number.to_bits(),
                (_, number) if number < 0.0 => number as i64 as u64,
                (_, number) => number as u64,
            };
            bytes[..8].copy_from_slice(&bits.to_le_bytes());
            format.order(&mut bytes[..size]);
            record.push(&bytes[..size])?;
        }
        argument += 1;
    }
    call.text(&record)
}

fn unpack(call: &NativeCall<'_>) -> Result<MultiValue, NativeError> {
    let format = call.string(1)?.as_bytes();
    let mut format = RecordFormat::new(&format);
    let record = call.string(2)?.as_bytes();
    let offset = (call.integer_or(3, 1)? as usize).checked_sub(1);
    let mut offset =
        offset.ok_or(NativeError::Argument(3, "offset must be 1 or greater".into()))?;

    let mut results = MultiValue::new();
    let too_short = || NativeError::Argument(2, "data string too short".into());
    while let Some(RecordField { letter, mut size, padding }) = format.next(call, offset)? {
        offset = offset.saturating_add(padding);
        let rest = record.get(offset..).filter(|rest| rest.len() >= size).ok_or_else(too_short)?;
        match letter {
            b'x' | b' ' | b'<' | b'>' | b'!' => {}
            b'c' => {
                if size == 0 {
                    let before = call.lua.coerce_number(results.pop_back().unwrap_or_default())?;
                    let before = before.ok_or("format 'c0' needs a previous size")?;
                    size = if before > -1.0 { before as usize } else { usize::MAX };
                }
                results.push_back(call.text(rest.get(..size).ok_or_else(too_short)?)?);
            }
            b's' => {
                size = memchr::memchr(0, rest).ok_or("unfinished string in data")? + 1;
                results.push_back(call.text(&rest[..size - 1])?);
            }
            _ => {
                let mut bytes = [0; INTEGER_SIZE_MAX];
                bytes[..size].copy_from_slice(&rest[..size]);
                format.order(&mut bytes[..size]);
                let bits = u64::from_le_bytes(std::array::from_fn(|index| bytes[index]));
                let unused = 64 - 8 * size.clamp(1, 8);
                results.push_back(Value::Number(match letter {
                    b'f' => f32::from_bits(bits as u32).into(),
                    b'd' => f64::from_bits(bits),
                    b'a'..=b'z' => ((bits << unused) as i64 >> unused) as f64,
                    _ => bits as f64,
                }));
            }
        }
        if results.len() > RESULTS_MAX {
            return Err("stack overflow (too many results)".into());
        }
        offset += size;
    }

    results.push_back(Value::Integer(offset as i64 + 1));
    Ok(results)
}
