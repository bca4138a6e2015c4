//! A batch of operations as a transaction of the server, for HTTP and for `beach apply`.

use std::time::Duration;

use super::caller::Answer;
use super::commands::{UNDONE, UNMET};
use super::dataset::NAME_SIZE_MAX;
use crate::text::operation::{BatchEnd, Operation, OperationResult, Record};

/// The keyspace that an operation names, and its command.
type NamedCommand = (Option<String>, Vec<Vec<u8>>);

/// The command for an operation, or why there is none.
pub(crate) fn commands_of(operation: Operation) -> Result<NamedCommand, String> {
    let keyed = |name: &str, keyspace, key: Vec<u8>, rest: Vec<Vec<u8>>| {
        if key.len() > NAME_SIZE_MAX {
            return Err(format!("a key has at most {NAME_SIZE_MAX} bytes here"));
        }
        Ok((keyspace, [name.into(), key].into_iter().chain(rest).collect()))
    };
    let store = |name, record: Record, ttl: Option<Duration>| {
        if record.attributes.tag != 0 {
            return Err("only strings can be stored here, and they have no tag".to_owned());
        }
        let lifetime = match (record.attributes.expires_ms, ttl) {
            (Some(ms), _) if ms == 0 || ms > i64::MAX as u64 / 2 => {
                return Err(format!("{ms} is not a valid expiry time"));
            }
            (Some(ms), _) => Some(("PXAT", ms.into())),
            (None, ttl) => ttl.map(|it| ("PX", it.as_millis().clamp(1, i64::MAX as u128 / 2))),
        };
        let mut rest = vec![record.value];
        rest.extend(lifetime.iter().flat_map(|&(unit, ms)| [unit.into(), ms.to_string().into()]));
        keyed(name, record.keyspace, record.key, rest)
    };
    match operation {
        Operation::Put(record, ttl) => store("SET", record, ttl),
        Operation::Append(record, ttl) => store("LOGADD", record, ttl),
        Operation::Increment(keyspace, key, by) => {
            keyed("INCRBY", keyspace, key, vec![by.to_string().into()])
        }
        Operation::Expect(keyspace, key, value) => {
            keyed("EXPECT", keyspace, key, Vec::from_iter(value))
        }
        Operation::Delete(keyspace, key) => keyed("DEL", keyspace, key, Vec::new()),
        Operation::DeleteRange(keyspace, range) => {
            let (from, to) = (range.from.unwrap_or_default(), range.to.unwrap_or_default());
            if from.is_empty() && to.is_empty() {
                return Err("a range without ends is everything; use FLUSHDB for that".to_owned());
            }
            keyed("DELRANGE", keyspace, from, vec![to])
        }
        Operation::Commit => Err("the whole request is one batch: it takes no commit".to_owned()),
    }
}

/// For each command between `MULTI` and `EXEC`: the line of input that it is for, and whether it returns a sum.
#[derive(Debug, Default)]
pub(crate) struct QueuedBatch(Vec<(u64, bool)>);

impl QueuedBatch {
    /// Notes the next command, and returns it.
    pub(crate) fn note<'w, W: AsRef<[u8]>>(&mut self, line: u64, words: &'w [W]) -> &'w [W] {
        self.0.push((line, words[0].as_ref() == b"INCRBY"));
        words
    }

    /// What the reply to `EXEC` means.
    ///
    /// # Errors
    /// The reply, if it is about the transaction as a whole.
    pub(crate) fn end(self, answer: Answer) -> Result<BatchEnd, Answer> {
        let Answer::List(Some(answers)) = answer else { return self.undone(&answer).ok_or(answer) };
        let mut results = Vec::new();
        for ((line, is_sum), answer) in self.0.into_iter().zip(answers) {
            let (key, sum) = match answer {
                Answer::Refusal(_) => return Err(answer),
                Answer::Bytes(Some(key)) => (Some(key), None),
                Answer::Number(sum) if is_sum => (None, Some(sum)),
                _ => continue,
            };
            results.push(OperationResult { line, key, sum });
        }
        Ok(BatchEnd::Written(results))
    }

    fn undone(&self, answer: &Answer) -> Option<BatchEnd> {
        let Answer::Refusal(text) = answer else { return None };
        let (number, why) = text.strip_prefix(UNDONE)?.split_once(": ")?;
        let (line, _) = *self.0.get(number.parse::<usize>().ok()?.checked_sub(1)?)?;
        Some(match why {
            UNMET => BatchEnd::Unmet(line),
            _ => BatchEnd::Refused(line, why.trim_start_matches("ERR ").to_owned()),
        })
    }
}
