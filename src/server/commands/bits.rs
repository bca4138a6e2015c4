//! Strings as bit arrays; bit 0 is the highest bit of the first byte.

use super::strings::{clamp_range, is_backwards};
use super::*;
use crate::server::limits::LARGE_SIZE;
use crate::server::request_error::check_memory;

const BITS: Family = Family { group: "bitmap", flags: 0, keys: ONE_KEY };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    BITS.command(WRITE | GROWS, "setbit", "key offset value", set_bit, "Sets a bit and returns the old one"),
    BITS.command(READ | FAST, "getbit", "key offset", get_bit, "Returns a bit"),
    BITS.command(READ, "bitcount", "key [start end [BYTE | BIT]]", count_bits, "Counts the bits that are 1"),
    BITS.command(READ, "bitpos", "key bit [start [end [BYTE | BIT]]]", find_bit, "Finds the first bit that is 1, or 0"),
    BITS.with_keys(KeyArguments { first: 2, ..ALL_KEYS }).command(WRITE | GROWS, "bitop", "operation destkey key [key ...]", combine, "Stores what AND, OR, XOR or NOT make of strings, and returns its length"),
    BITS.command(WRITE | GROWS, "bitfield", "key [GET encoding offset | SET encoding offset value | INCRBY encoding offset increment | OVERFLOW behaviour ...]", bitfield, "Reads and changes whole numbers of any width within a string"),
    BITS.command(READ | FAST, "bitfield_ro", "key [GET encoding offset ...]", bitfield, "Reads whole numbers of any width within a string"),
];

const BAD_OFFSET: &str = "ERR bit offset is not an integer or out of range";

fn offset(text: &[u8]) -> Result<usize, RequestError> {
    checked_offset(parse_integer(text).and_then(|offset| usize::try_from(offset).ok()))
}

/// An offset of more than 32 bits is invalid, as in Redis.
fn checked_offset(offset: Option<usize>) -> Result<usize, RequestError> {
    match offset {
        Some(offset) if u32::try_from(offset).is_ok() => Ok(offset),
        _ => refuse(BAD_OFFSET),
    }
}

/// Refuses a write at an offset beyond the size limit of a value. A read there returns zeros.
fn check_writable(offset: usize) -> Result<(), RequestError> {
    if offset / 8 < STRING_SIZE_MAX { Ok(()) } else { over_limit(BAD_OFFSET) }
}

fn bit(bytes: &[u8], offset: usize) -> bool {
    bytes.get(offset / 8).is_some_and(|byte| byte >> (7 - offset % 8) & 1 == 1)
}

fn put_bit(bytes: &mut [u8], offset: usize, is_one: bool) {
    let mask = 0x80 >> (offset % 8);
    if is_one {
        bytes[offset / 8] |= mask;
    } else {
        bytes[offset / 8] &= !mask;
    }
}

fn set_bit(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let offset = offset(call.arg(2))?;
    check_writable(offset)?;
    let is_one = match call.arg(3) {
        b"0" => false,
        b"1" => true,
        _ => return refuse("ERR bit is not an integer or out of range"),
    };

    let value = call.string(1)?;
    let mut new = value.as_deref().unwrap_or_default().to_vec();
    let old = bit(&new, offset);
    if old != is_one || new.len() <= offset / 8 {
        check_memory(2 * (offset / 8))?;
        new.resize(new.len().max(offset / 8 + 1), 0);
        put_bit(&mut new, offset, is_one);
        call.put(1, &new, attributes_of(value.as_ref()))?;
    }
    call.reply.flag(old).finish()
}

fn get_bit(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let offset = offset(call.arg(2))?;
    let value = call.string(1)?;
    call.reply.flag(bit(value.as_deref().unwrap_or_default(), offset)).finish()
}

/// Parses the optional `BYTE` or `BIT` argument at `index`, and returns whether the range is given
/// in bits.
fn in_bits(call: &CommandContext<'_, '_>, index: usize) -> Result<bool, RequestError> {
    if index >= call.args.count() {
        return Ok(false);
    }
    call.choice(index, [("BYTE", false), ("BIT", true)])
}

/// Converts an inclusive range of byte or bit positions, in a string of `size` bytes, to a range of
/// bit offsets.
fn covered(start: i64, end: i64, size: usize, in_bits: bool) -> std::ops::Range<usize> {
    let scale = if in_bits { 1 } else { 8 };
    let range = clamp_range(start, end, size * 8 / scale);
    range.start * scale..range.end * scale
}

fn count_bits(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let Some(value) = call.string(1)? else {
        return call.reply.integer(0).finish();
    };
    let range = match call.args.count() {
        2 => 0..value.len() * 8,
        4 | 5 => {
            let start = call.integer(2)?;
            let end = call.integer(3)?;
            if is_backwards(start, end) {
                0..0
            } else {
                covered(start, end, value.len(), in_bits(call, 4)?)
            }
        }
        _ => return refuse(SYNTAX_ERROR),
    };

    // Count the whole bytes at once, and the bits around them one by one.
    let whole = range.start.div_ceil(8)..range.end / 8;
    let count = if whole.start < whole.end {
        let bytes = &value[whole.clone()];
        let edges = (range.start..whole.start * 8).chain(whole.end * 8..range.end);
        bytes.iter().map(|byte| byte.count_ones() as usize).sum::<usize>()
            + edges.filter(|at| bit(&value, *at)).count()
    } else {
        range.filter(|at| bit(&value, *at)).count()
    };
    call.reply.count(count).finish()
}

fn find_bit(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let wanted = match call.integer(2)? {
        0 => false,
        1 => true,
        _ => return refuse("ERR The bit argument must be 1 or 0."),
    };
    let Some(value) = call.string(1)? else {
        return call.reply.integer(if wanted { -1 } else { 0 }).finish();
    };

    let has_end = call.args.count() > 4;
    let start = if call.args.count() > 3 { call.integer(3)? } else { 0 };
    let in_bits = in_bits(call, 5)?;
    let end = if has_end { call.integer(4)? } else { i64::MAX };
    if call.args.count() > 6 {
        return refuse(SYNTAX_ERROR);
    }

    // Skip a whole byte at a time if none of its bits is the wanted one.
    let range = covered(start, end, value.len(), in_bits);
    let other = if wanted { 0 } else { 0xff };
    let mut at = range.start;
    while at < range.end && bit(&value, at) != wanted {
        let is_whole = at.is_multiple_of(8) && value[at / 8] == other;
        at += if is_whole { 8 } else { 1 };
    }

    // Without an explicit end, the string is treated as padded with zeros.
    let is_found = at < range.end || (!wanted && !has_end && !range.is_empty());
    let position = if at < range.end { at } else { range.end };
    call.reply.integer(if is_found { position as i64 } else { -1 }).finish()
}

/// Combines two bytes.
type BitOperation = fn(u8, u8) -> u8;

fn combine(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let operations: [(&str, BitOperation); 4] =
        [("AND", |a, b| a & b), ("OR", |a, b| a | b), ("XOR", |a, b| a ^ b), ("NOT", |a, _| !a)];
    let operation = call.choice(1, operations)?;
    let is_not = call.args.is(1, "NOT");
    if is_not && call.args.count() != 4 {
        return refuse("ERR BITOP NOT must be called with a single source key.");
    }

    let mut sources = Vec::new();
    let mut total_size = 0;
    for index in 3..call.args.count() {
        let source = call.string(index)?;
        total_size += source.as_ref().map_or(0, |value| value.len());
        check_memory(total_size.min(LARGE_SIZE))?;
        sources.push(source);
    }
    let sources: Vec<&[u8]> = sources.iter().map(|it| it.as_deref().unwrap_or_default()).collect();
    let size = sources.iter().map(|source| source.len()).max().unwrap_or(0);

    check_memory(size)?;
    let mut result = sources[0].to_vec();
    result.resize(size, 0);
    if is_not {
        for byte in &mut result {
            *byte = operation(*byte, 0);
        }
    }
    for source in &sources[1..] {
        let padded = source.iter().chain(std::iter::repeat(&0));
        for (byte, other) in result.iter_mut().zip(padded) {
            *byte = operation(*byte, *other);
        }
    }

    if size > 0 {
        call.put(2, &result, Attributes::default())?;
    } else if call.lookup(2)?.is_some() {
        call.delete(2);
    }
    call.reply.count(size).finish()
}

/// An integer within a string.
#[derive(Clone, Copy, Debug)]
struct BitField {
    is_signed: bool,
    width: u32,
    offset: usize,
}

/// How to handle a number that does not fit.
#[derive(Clone, Copy, Debug)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

/// One operation of a `BITFIELD`.
#[derive(Clone, Copy, Debug)]
struct FieldOperation {
    field: BitField,
    change: FieldChange,
    overflow: Overflow,
}

#[derive(Clone, Copy, Debug)]
enum FieldChange {
    Get,
    Set(i64),
    Add(i64),
}

impl BitField {
    fn parse(kind: &[u8], offset_text: &[u8]) -> Result<BitField, RequestError> {
        let bad = "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.";
        let (is_signed, width) = match kind {
            [b'i', width @ ..] => (true, parse_integer(width)),
            [b'u', width @ ..] => (false, parse_integer(width)),
            _ => return refuse(bad),
        };
        let most = if is_signed { 64 } else { 63 };
        let width =
            width.filter(|it| (1..=most).contains(it)).and_then(|it| u32::try_from(it).ok());
        let Some(width) = width else { return refuse(bad) };

        let (digits, step) = match offset_text {
            [b'#', digits @ ..] => (digits, width as usize),
            digits => (digits, 1),
        };
        let offset = checked_offset(offset(digits)?.checked_mul(step))?;
        Ok(BitField { is_signed, width, offset })
    }

    /// The minimum length in bytes of a string that contains this field.
    fn size(self) -> usize {
        (self.offset + self.width as usize).div_ceil(8)
    }

    fn get(self, bytes: &[u8]) -> i64 {
        let mut number = 0;
        for at in 0..self.width as usize {
            number = number << 1 | i128::from(bit(bytes, self.offset.saturating_add(at)));
        }
        self.wrap(number)
    }

    fn set(self, bytes: &mut [u8], number: i64) {
        for at in 0..self.width {
            let is_one = number >> (self.width - 1 - at) & 1 == 1;
            put_bit(bytes, self.offset + at as usize, is_one);
        }
    }

    /// Truncates a number to the field's width, and sign-extends it if the field is signed.
    fn wrap(self, number: i128) -> i64 {
        let low = number & ((1 << self.width) - 1);
        let is_negative = self.is_signed && low >> (self.width - 1) == 1;
        (if is_negative { low - (1 << self.width) } else { low }) as i64
    }

    /// Returns the sum after overflow handling, or `None` if the operation must fail.
    ///
    /// As in Redis, the distance from `number` to each limit of the field is computed in 64 bits.
    /// If `number` is far below the field's range, the distance wraps around, and the number is
    /// treated as too large instead of too small.
    fn sum(self, number: i64, by: i64, overflow: Overflow) -> Option<i64> {
        let half = 1i128 << (self.width - 1);
        let least = if self.is_signed { -half as i64 } else { 0 };
        let most = if self.is_signed { (half - 1) as i64 } else { (2 * half - 1) as i64 };
        let up = most.wrapping_sub(number);
        let down = least.wrapping_sub(number);

        let is_narrow = self.is_signed && self.width < 64;
        let is_beyond = if self.is_signed { number > most } else { number as u64 > most as u64 };
        let can_overflow = is_narrow || (by > 0 && (number >= 0 || !self.is_signed));
        let can_underflow = is_narrow || (by < 0 && (number < 0 || !self.is_signed));
        let is_above = is_beyond || (can_overflow && by > up);
        let is_below = (self.is_signed && number < least) || (can_underflow && by < down);

        match overflow {
            _ if !is_above && !is_below => Some(number.wrapping_add(by)),
            Overflow::Wrap => Some(self.wrap(i128::from(number) + i128::from(by))),
            Overflow::Saturate => Some(if is_above { most } else { least }),
            Overflow::Fail => None,
        }
    }
}

fn bitfield(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let operations = parse_field_operations(call)?;

    // Pad the string so that it contains every field that may be written.
    let writes = |operation: &&FieldOperation| !matches!(operation.change, FieldChange::Get);
    let value = call.string(1)?;
    let mut bytes = value.as_deref().unwrap_or_default().to_vec();
    let old_size = bytes.len();
    let size = operations.iter().filter(writes).map(|it| it.field.size()).max().unwrap_or(0);
    check_memory(2 * size)?;
    bytes.resize(old_size.max(size), 0);

    let mut answers = Vec::new();
    let mut has_changed = false;
    for FieldOperation { field, change, overflow } in operations {
        let old = field.get(&bytes);
        let new = match change {
            FieldChange::Get => {
                answers.push(Some(old));
                continue;
            }
            FieldChange::Set(number) => field.sum(number, 0, overflow),
            FieldChange::Add(by) => field.sum(old, by, overflow),
        };
        let Some(new) = new else {
            answers.push(None);
            continue;
        };
        field.set(&mut bytes, new);
        has_changed |= new != old || bytes.len() > old_size;
        answers.push(Some(if matches!(change, FieldChange::Add(_)) { new } else { old }));
    }

    let attributes = attributes_of(value.as_ref());
    if has_changed {
        call.put(1, &bytes, attributes)?;
    } else if bytes.len() > old_size {
        call.data.put_silently(call.session.database, call.arg(1), &bytes, attributes)?;
    }

    call.reply.array(answers.len());
    for answer in answers {
        match answer {
            Some(number) => call.reply.integer(number),
            None => call.reply.null(),
        };
    }
    Ok(())
}

/// Parses the operations of a `BITFIELD`, each with its overflow handling.
fn parse_field_operations(
    call: &CommandContext<'_, '_>,
) -> Result<Vec<FieldOperation>, RequestError> {
    let mut operations = Vec::new();
    let mut overflow = Overflow::Wrap;
    let mut index = 2;
    while index < call.args.count() {
        let left = call.args.count() - index - 1;
        let is = |word| call.args.is(index, word);
        if is("OVERFLOW") && left >= 1 {
            let choices =
                [("WRAP", Overflow::Wrap), ("SAT", Overflow::Saturate), ("FAIL", Overflow::Fail)];
            let Some(chosen) = call.args.choice(index + 1, choices) else {
                return refuse("ERR Invalid OVERFLOW type specified");
            };
            overflow = chosen;
            index += 2;
            continue;
        }

        let words = if is("GET") && left >= 2 {
            3
        } else if (is("SET") || is("INCRBY")) && left >= 3 {
            4
        } else {
            return refuse(SYNTAX_ERROR);
        };
        let field = BitField::parse(call.arg(index + 1), call.arg(index + 2))?;
        let change = if words == 3 {
            FieldChange::Get
        } else if call.command.is(READ) {
            return refuse("ERR BITFIELD_RO only supports the GET subcommand");
        } else if is("SET") {
            FieldChange::Set(call.integer(index + 3)?)
        } else {
            FieldChange::Add(call.integer(index + 3)?)
        };
        if !matches!(change, FieldChange::Get) {
            check_writable(field.offset)?;
        }
        operations.push(FieldOperation { field, change, overflow });
        index += words;
    }
    Ok(operations)
}
