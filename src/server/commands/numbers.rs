//! Numbers stored as strings.

use super::*;
use crate::server::number::LongDouble;

const NUMBER: Family = Family { group: "string", flags: WRITE | GROWS | FAST, keys: ONE_KEY };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    NUMBER.command(0, "incr", "key", |call| add(call, 1), "Adds 1 to a whole number and returns the sum"),
    NUMBER.command(0, "decr", "key", |call| add(call, -1), "Subtracts 1 from a whole number and returns the difference"),
    NUMBER.command(0, "incrby", "key increment", |call| { let by = call.integer(2)?; add(call, by) }, "Adds to a whole number and returns the sum"),
    NUMBER.command(0, "decrby", "key decrement", subtract, "Subtracts from a whole number and returns the difference"),
    NUMBER.command(0, "incrbyfloat", "key increment", add_float, "Adds to a number with a fraction and returns the sum"),
];

fn add(call: &mut CommandContext<'_, '_>, by: i64) -> Result<(), RequestError> {
    let old = call.string(1)?;
    let number = old.as_deref().map_or(Some(0), parse_integer);
    let Some(number) = number else { return refuse(NO_INTEGER) };
    let Some(sum) = number.checked_add(by) else {
        return refuse("ERR increment or decrement would overflow");
    };
    call.put(1, sum.to_string().as_bytes(), attributes_of(old.as_ref()))?;
    call.reply.integer(sum).finish()
}

fn subtract(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    match call.integer(2)?.checked_neg() {
        Some(by) => add(call, by),
        None => refuse("ERR decrement would overflow"),
    }
}

fn add_float(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let old = call.string(1)?;
    let parse = |text| {
        LongDouble::parse(text).ok_or(RequestError::Error("ERR value is not a valid float".into()))
    };
    let number = parse(old.as_deref().unwrap_or(b"0"))?;
    let by = parse(call.arg(2))?;

    let sum = number + by;
    if !sum.is_finite() {
        return refuse("ERR increment would produce NaN or Infinity");
    }
    let sum = sum.to_string();
    call.put(1, sum.as_bytes(), attributes_of(old.as_ref()))?;
    call.reply.bulk(sum).finish()
}
