//! Traces a get in the running server by parsing its reply to `EXPLAIN`.

use std::path::Path;

use serde_json::Value;

use crate::cli::store::remote::RemoteStore;
use crate::cli::{Args, CliResult, Output};
use crate::{
    FileNumber, Level, SeqNo, Trace, TraceBlock, TraceOutcome, TracePlace, TraceStep, ValueKind,
};

/// Returns the trace and the size of the value. Returns `None` if there is no server or the get
/// fails there. The caller then repeats the get in this process, which shows where it fails.
pub(super) fn trace(
    args: &Args,
    key: &[u8],
    out: &mut Output,
) -> CliResult<Option<(Trace, Option<usize>)>> {
    let Some(mut server) = RemoteStore::for_read(args, out)? else { return Ok(None) };
    let dir = args.store.dir()?;
    let traced = server.explain(key)?.and_then(|json| parse(dir, &json));
    match traced {
        Some(_) => server.check_keyspace(args, out)?,
        None => {
            out.hint("the server could not trace the get; tracing it in this process instead, with an empty cache")
        }
    }
    Ok(traced)
}

fn parse(dir: &Path, json: &[u8]) -> Option<(Trace, Option<usize>)> {
    let get: Value = serde_json::from_slice(json).ok()?;
    let steps = get["steps"].as_array()?;
    let last = steps.last().filter(|last| last["deleted"] == false && get["expired"] != true);
    let trace = Trace {
        seqno: SeqNo(get["seq"].as_u64()?),
        steps: steps.iter().map(|it| step(dir, it)).collect::<Option<_>>()?,
        deleted_by: get["deleted_by"].as_u64().map(SeqNo),
        ns: ns(&get)?,
    };
    Some((trace, last.and_then(|last| last["size"].as_u64()).map(|size| size as usize)))
}

fn step(dir: &Path, step: &Value) -> Option<TraceStep> {
    let number = |name: &str| step[name].as_u64();
    let level = || Some(Level(number("level")? as u8));
    let place = match step["place"].as_str()? {
        "memtable" => TracePlace::Memtable,
        "immutable" => TracePlace::Immutable(number("immutable")? as usize),
        "level" => TracePlace::Level(level()?, number("tables")? as usize),
        _ => {
            let number = FileNumber(number("n")?);
            TracePlace::Table { level: level()?, number, path: dir.join(format!("{number}.sst")) }
        }
    };

    let outcome = match step["outcome"].as_str()? {
        "range" => TraceOutcome::OutOfRange,
        "new" => TraceOutcome::TooNew,
        "filter" => TraceOutcome::FilterNegative,
        "maybe" => TraceOutcome::FalsePositive,
        "absent" => TraceOutcome::Absent,
        "found" => {
            let kinds =
                [ValueKind::Put, ValueKind::PutWith, ValueKind::Delete, ValueKind::DeleteRange];
            let kind = kinds.into_iter().find(|kind| serde_json::json!(kind) == step["kind"]);
            TraceOutcome::Found { seqno: SeqNo(number("seq")?), kind, value_size: number("size")? }
        }
        _ => TraceOutcome::Failed,
    };

    let block = number("block").and_then(|position| {
        Some(TraceBlock {
            position: position as usize,
            offset: number("block_offset")?,
            size: number("block_size")?,
            cached: step["from"] == "cache",
        })
    });
    let bytes_read = number("bytes_read")?;
    let was_opened = step["opened"] == true;
    Some(TraceStep { place, outcome, block, bytes_read, was_opened, ns: ns(step)? })
}

fn ns(timed: &Value) -> Option<u64> {
    Some((timed["us"].as_f64()? * 1000.0).round() as u64)
}
