//! TTL commands, and the expiry options of `SET` and `GETEX`.

use super::*;

const EXPIRY: Family = Family { group: "generic", flags: FAST, keys: ONE_KEY };

pub(super) const S: TimeUnit = TimeUnit { is_seconds: true, is_absolute: false };
pub(super) const MS: TimeUnit = TimeUnit { is_seconds: false, is_absolute: false };
const AT_S: TimeUnit = TimeUnit { is_seconds: true, is_absolute: true };
const AT_MS: TimeUnit = TimeUnit { is_seconds: false, is_absolute: true };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    EXPIRY.command(WRITE, "expire", "key seconds [NX | XX | GT | LT]", |call| expire(call, S), "Makes a key expire after a time in seconds"),
    EXPIRY.command(WRITE, "pexpire", "key milliseconds [NX | XX | GT | LT]", |call| expire(call, MS), "Makes a key expire after a time in milliseconds"),
    EXPIRY.command(WRITE, "expireat", "key unix-time-seconds [NX | XX | GT | LT]", |call| expire(call, AT_S), "Makes a key expire at a time, in seconds since 1970"),
    EXPIRY.command(WRITE, "pexpireat", "key unix-time-milliseconds [NX | XX | GT | LT]", |call| expire(call, AT_MS), "Makes a key expire at a time, in milliseconds since 1970"),
    EXPIRY.command(WRITE, "persist", "key", persist, "Removes the expiry of a key"),
    EXPIRY.command(READ, "ttl", "key", |call| ttl(call, S), "Returns the time until a key expires, in seconds; -1 if it never does, -2 if it is absent"),
    EXPIRY.command(READ, "pttl", "key", |call| ttl(call, MS), "Returns the time until a key expires, in milliseconds; -1 if it never does, -2 if it is absent"),
    EXPIRY.command(READ, "expiretime", "key", |call| ttl(call, AT_S), "Returns when a key expires, in seconds since 1970"),
    EXPIRY.command(READ, "pexpiretime", "key", |call| ttl(call, AT_MS), "Returns when a key expires, in milliseconds since 1970"),
];

/// The unit of a time argument, and whether the time is absolute or relative.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct TimeUnit {
    is_seconds: bool,
    /// Whether the time is counted since 1970, rather than from now.
    is_absolute: bool,
}

/// The expiry option of `SET` or `GETEX`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum ExpiryOption {
    #[default]
    Unspecified,
    /// The option that takes no time argument: `KEEPTTL` for `SET`, `PERSIST` for `GETEX`.
    WithoutTime,
    /// An expiry option with its unit and the index of its time argument.
    Until(TimeUnit, usize),
}

impl ExpiryOption {
    /// Parses the expiry option at `index`, and returns how many further arguments it consumes.
    /// `keyword` is the keyword that takes no time: `KEEPTTL` or `PERSIST`.
    pub(super) fn parse(
        &mut self,
        args: Arguments<'_>,
        index: usize,
        keyword: &str,
    ) -> Result<usize, RequestError> {
        // Repeating an option is allowed, and the last one wins. Mixing different options is an
        // error.
        if args.is(index, keyword) {
            if matches!(self, ExpiryOption::Until(..)) {
                return refuse(SYNTAX_ERROR);
            }
            *self = ExpiryOption::WithoutTime;
            return Ok(0);
        }

        let units = [("EX", S), ("PX", MS), ("EXAT", AT_S), ("PXAT", AT_MS)];
        let Some(unit) = args.choice(index, units) else { return refuse(SYNTAX_ERROR) };
        let is_mixed = match *self {
            ExpiryOption::Unspecified => false,
            ExpiryOption::WithoutTime => true,
            ExpiryOption::Until(earlier_unit, _) => earlier_unit != unit,
        };
        let has_time = index + 1 < args.count();
        if is_mixed || !has_time {
            return refuse(SYNTAX_ERROR);
        }
        *self = ExpiryOption::Until(unit, index + 1);
        Ok(1)
    }

    /// The resulting expiry time, in milliseconds since 1970.
    pub(super) fn expires_ms(
        self,
        call: &CommandContext<'_, '_>,
    ) -> Result<Option<u64>, RequestError> {
        let ExpiryOption::Until(unit, index) = self else { return Ok(None) };
        let time = call.integer(index)?;
        if time <= 0 {
            return refuse(invalid_time(call));
        }
        let deadline = unit.to_expires_ms(call, time);
        match deadline.and_then(|at| u64::try_from(at).ok()) {
            Some(at) => Ok(Some(at)),
            None => refuse(invalid_time(call)),
        }
    }
}

impl TimeUnit {
    /// Converts a time argument to milliseconds since 1970. Returns `None` if it is out of range.
    fn to_expires_ms(self, call: &CommandContext<'_, '_>, time: i64) -> Option<i64> {
        let ms = if self.is_seconds { time.checked_mul(1000)? } else { time };
        let is_ttl = !self.is_absolute && ms > 0;
        let origin_ms = if is_ttl { call.data.ttl_start_ms() } else { self.origin_ms(call) };
        ms.checked_add(i64::try_from(origin_ms).ok()?)
    }

    /// Returns the milliseconds to add to a time argument to get an expiry time on the store's
    /// clock. For a relative time, that is the current time. An absolute time refers to the system
    /// clock, so it is shifted by how far the store's clock is ahead.
    fn origin_ms(self, call: &CommandContext<'_, '_>) -> u64 {
        if self.is_absolute { call.data.ahead_ms() } else { call.data.now_ms() }
    }
}

fn invalid_time(call: &CommandContext<'_, '_>) -> String {
    format!("ERR invalid expire time in '{}' command", call.command.name)
}

fn expire(call: &mut CommandContext<'_, '_>, unit: TimeUnit) -> Result<(), RequestError> {
    let mut if_none = false;
    let mut if_some = false;
    let mut if_later = false;
    let mut if_earlier = false;
    for index in 3..call.args.count() {
        let options = [
            ("NX", &mut if_none),
            ("XX", &mut if_some),
            ("GT", &mut if_later),
            ("LT", &mut if_earlier),
        ];
        match call.args.choice(index, options) {
            Some(option) => *option = true,
            None => return refuse(format!("ERR Unsupported option {}", call.text(index))),
        }
    }
    if if_none && (if_some || if_later || if_earlier) {
        return refuse("ERR NX and XX, GT or LT options at the same time are not compatible");
    }
    if if_later && if_earlier {
        return refuse("ERR GT and LT options at the same time are not compatible");
    }

    let time = call.integer(2)?;
    let Some(deadline) = unit.to_expires_ms(call, time) else { return refuse(invalid_time(call)) };
    let Some(value) = call.lookup(1)? else {
        return call.reply.flag(false).finish();
    };

    let new = u64::try_from(deadline).unwrap_or(0);
    let old = value.attributes().expires_ms;
    // A key without a TTL is treated as having an infinite one.
    let is_later = old.is_some_and(|old| new > old);
    let is_earlier = old.is_none_or(|old| new < old);
    let conditions_hold = (!if_none || old.is_none())
        && (!if_some || old.is_some())
        && (!if_later || is_later)
        && (!if_earlier || is_earlier);

    if conditions_hold && new <= call.data.now_ms() {
        call.delete(1);
    } else if conditions_hold {
        call.put(1, &value, Attributes { expires_ms: Some(new), ..value.attributes() })?;
    }
    call.reply.flag(conditions_hold).finish()
}

fn persist(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let found = call.lookup(1)?.filter(|value| value.attributes().expires_ms.is_some());
    if let Some(value) = &found {
        call.put(1, value, Attributes { expires_ms: None, ..value.attributes() })?;
    }
    call.reply.flag(found.is_some()).finish()
}

fn ttl(call: &mut CommandContext<'_, '_>, unit: TimeUnit) -> Result<(), RequestError> {
    let Some(value) = call.lookup(1)? else {
        return call.reply.integer(-2).finish();
    };
    let Some(deadline) = value.attributes().expires_ms else {
        return call.reply.integer(-1).finish();
    };
    let left_ms = deadline.saturating_sub(unit.origin_ms(call));
    let ms = i64::try_from(left_ms).unwrap_or(i64::MAX);
    call.reply.integer(if unit.is_seconds { ms.saturating_add(500) / 1000 } else { ms }).finish()
}
