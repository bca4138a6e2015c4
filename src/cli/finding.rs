//! Formats and prints findings for all tools.

use std::path::Path;

use serde::Serialize;

use crate::cli::output::{RED, YELLOW};
use crate::cli::{CliResult, Output, Status, fields, plural};
use crate::foreign::store::unverified;
use crate::inspect::{Code, Finding, Severity};
use crate::shell_command::{BEFORE_COMMAND, ShellCommand};
use crate::{DEFAULT_NAME, SeqNo};

/// The smallest torn tail for which `--unverified` is suggested. Smaller ones are common after a
/// crash, and hold little data.
const RECOVERABLE_TAIL_SIZE_MIN: u64 = 256;

/// Returns the command to run next, if there is a useful one.
pub(crate) fn next_step(found: &Finding) -> Option<String> {
    found.next_step().or_else(|| recovery_command(found))
}

/// Returns the command that prints the readable part of another engine's lost record or block.
pub(crate) fn recovery_command(found: &Finding) -> Option<String> {
    let (_, size) = unverified::region(found)?;
    let tool = if found.code == Code::BlockCorrupt { "beach-sstDump" } else { "beach-walDump" };
    (found.is_corruption() || size >= RECOVERABLE_TAIL_SIZE_MIN)
        .then(|| ShellCommand::new(tool).words("--unverified").path(&found.path).to_string())
}

/// Prints a finding as NDJSON.
pub(crate) fn report(out: &mut Output, found: &Finding) -> CliResult<()> {
    out.note_finding(found);
    let mut shown = found.clone();
    let mut keyspace = None;
    let mut keyspace_name = None;
    let mut last_keyspace = None;
    if let Some((first, last)) = &found.keys {
        let first = out.data.key_fields(first);
        let last = out.data.key_fields(last);
        shown.keys = Some((first.key.0.to_vec(), last.key.0.to_vec()));
        if last.keyspace != first.keyspace {
            last_keyspace = Some(last.keyspace.unwrap_or_else(|| DEFAULT_NAME.to_owned()));
        }
        keyspace = first.keyspace;
        keyspace_name = first.keyspace_name;
    }
    let next = next_step(found);
    out.report(fields!("finding", ..shown, keyspace, keyspace_name, last_keyspace, next))
}

/// Returns the JSON fields that describe corruption in a part of a file, to be included in that
/// part's object.
pub(crate) fn corruption(found: Option<&Finding>) -> Option<impl Serialize + use<>> {
    found.map(|found| fields!(damage: found.detail(), code: found.code.id()))
}

/// Formats a finding as one line, for people and `grep`: `BT005 corruption L1
/// db/000013.sst@0x1271+4096: … ["a" .. "c"]; run: …`.
pub(crate) fn line(out: &Output, found: &Finding) -> String {
    out.note_finding(found);
    let mut line = format!("{} {} ", found.code, found.severity());
    if let Some(level) = found.level {
        line += &format!("{level} ");
    }
    line += &format!("{}: {}", place(&found.path, found.offset, found.size), found.detail());
    if let Some((first, last)) = &found.keys {
        line += &format!(" [\"{}\" .. \"{}\"]", out.data.key(first), out.data.key(last));
    }
    if let Some(next) = next_step(found) {
        line += &format!("{BEFORE_COMMAND}{next}");
    }
    line
}

/// Formats a location in a file, as in `db/000013.sst@0x1271+4096`.
pub(crate) fn place(path: &Path, offset: Option<u64>, size: Option<u64>) -> String {
    let offset = offset.map_or(String::new(), |offset| format!("@{offset:#x}"));
    let size = size.filter(|size| *size > 0).map_or(String::new(), |size| format!("+{size}"));
    format!("{}{offset}{size}", path.display())
}

/// Describes missing operations by the sequence numbers around them:
/// `; between seqno 3 and 7, 3 operations`.
pub(crate) fn missing(sides: (Option<SeqNo>, Option<SeqNo>), ops: Option<u64>) -> String {
    let ops = ops.map_or(String::new(), |count| format!(", {}", plural(count, "operation")));
    match sides {
        (Some(before), Some(after)) => format!("; between seqno {before} and {after}{ops}"),
        (Some(before), None) => format!("; after seqno {before}{ops}"),
        (None, Some(after)) => format!("; before seqno {after}{ops}"),
        (None, None) => ops,
    }
}

/// Prints a finding on standard output.
pub(crate) fn print(out: &mut Output, found: &Finding) -> CliResult<()> {
    report(out, found)?;
    let line = line(out, found);
    // The code and the label are the first two words.
    let head_size = line.match_indices(' ').nth(1).map_or(0, |(index, _)| index);
    let (head, rest) = line.split_at(head_size);
    out.colored_line(if found.is_corruption() { RED } else { YELLOW }, head, rest)
}

/// The exit status that a finding leads to.
pub(crate) fn status(found: &Finding) -> Status {
    match found.severity() {
        Severity::Corruption => Status::Corruption,
        Severity::Notice if matches!(found.code, Code::Uncertain | Code::WalUnread) => {
            Status::Losses
        }
        Severity::Notice => Status::Done,
    }
}
