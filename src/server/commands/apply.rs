//! `APPLY`: the operations of `beach apply`, `beach load` and `POST /v1/batch`, one per command.

use super::*;
use crate::Error;
use crate::operation::{BatchTransaction, Executed, execute};

const OPERATION: Family = Family { group: "generic", flags: 0, keys: (2, 2, 1) };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::group_of("generic", "apply", "The operations of beach apply", &[
        OPERATION.command(WRITE | GROWS, ("apply|put", "key value [TAG tag] [PX milliseconds | PXAT unix-time-milliseconds]"), apply, "Runs the operation put"),
        OPERATION.command(WRITE | GROWS, ("apply|append", "prefix value [TAG tag] [PX milliseconds | PXAT unix-time-milliseconds]"), apply, "Runs the operation append"),
        OPERATION.command(WRITE | GROWS, ("apply|incr", "key increment"), apply, "Runs the operation incr"),
        OPERATION.command(READ, ("apply|expect", "key [value]"), apply, "Runs the operation expect"),
        OPERATION.command(WRITE, ("apply|del", "key"), apply, "Runs the operation del"),
        OPERATION.with_keys((2, 3, 1)).command(WRITE, (DEL_RANGE, "from [to]"), apply, "Runs the operation del_range"),
        OPERATION.command(WRITE | GROWS, ("apply|reserve", "prefix number"), apply, "Makes an append log continue after this number, or a higher one"),
        OPERATION.with_keys(NO_KEY).command(LOADING | STALE, ("apply|help", ""), help, "Lists these commands"),
    ]),
];

/// The command whose arguments are a range of keys.
pub(crate) const DEL_RANGE: &str = "apply|del_range";

fn apply(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let name = call.command.name.trim_start_matches("apply|");
    let arguments: Vec<&[u8]> = call.args.from(2).collect();
    match execute(call, name.as_bytes(), &arguments) {
        Ok(Executed::Done) => call.reply.ok().finish(),
        Ok(Executed::Unmet) => refuse(UNMET),
        Ok(Executed::Key(key)) => call.reply.bulk(key).finish(),
        Ok(Executed::Sum(sum)) => call.reply.integer(sum).finish(),
        Err(RequestError::Store(Error::InvalidArgument(why))) => Err(RequestError::plain(why)),
        Err(other) => Err(other),
    }
}

impl BatchTransaction for CommandContext<'_, '_> {
    type Error = RequestError;

    fn get(&mut self, key: &[u8]) -> Result<Option<Value>, RequestError> {
        self.data.get(self.session.database, key)
    }

    fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
        attributes: Attributes,
    ) -> Result<(), RequestError> {
        check_size(value.len())?;
        self.data.put(self.session.database, key, value, attributes)
    }

    fn delete(&mut self, key: &[u8]) -> Result<(), RequestError> {
        self.data.delete(self.session.database, key);
        Ok(())
    }

    fn delete_range(&mut self, from: &[u8], to: Option<&[u8]>) -> Result<(), RequestError> {
        self.data.delete_range(self.session.database, from, to.unwrap_or_default())
    }

    fn append(
        &mut self,
        prefix: &[u8],
        value: &[u8],
        attributes: Attributes,
    ) -> Result<Vec<u8>, RequestError> {
        check_size(value.len())?;
        self.data.append(self.session.database, prefix, value, attributes)
    }

    fn raise_append_counter(&mut self, prefix: &[u8], last: u64) -> Result<(), RequestError> {
        self.data.raise_append_counter(self.session.database, prefix, last)
    }

    fn now_ms(&self) -> u64 {
        self.data.now_ms()
    }

    fn ahead_ms(&self) -> u64 {
        self.data.ahead_ms()
    }
}
