//! `stats`: shows the figures of a store.

mod watch;

use serde::Serialize;
use serde_json::json;

use super::lsm;
use crate::cli::{CliResult, CommandError, Nullable, Output, Status, TextTable, fields, size};
use crate::commands::args::{Args, StatsArgs};
use crate::foreign::store::ForeignStore;
use crate::session::{Session, Store, foreign};
use crate::{Db, Level, LevelStats, Stats};

/// Shows statistics.
///
/// Per-process counters (syncs, stalls, cache hits) are omitted, because they are zero in a process
/// that has just opened the store.
pub(crate) fn stats(
    args: &Args,
    options: &StatsArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    match options.watch {
        Some(every) if cfg!(not(target_family = "wasm")) => {
            return watch::watch(args, session.native(), every, options.count, out);
        }
        Some(_) => return Err(CommandError::needs_the_program()),
        None => {}
    }
    let store = match session.store() {
        Store::Native(store) => store,
        Store::Foreign(files) => return foreign_stats(&files.open(out)?.store, out),
    };

    // The compaction debt depends on the memtable size, so the store needs a writer's default options.
    let db = store.read(out, |db| Ok(db.clone()))?;
    let figures = stats_fields(&db);
    let stats = db.stats();
    let mut table = table_of(&figures);
    let write = stats.write_amplification();
    let space = stats.space_amplification;
    table.row(format_args!("read amplification\t{}", stats.read_amplification));
    table.row(format_args!("write amplification\t{}", lsm::ratio(write)));
    table.row(format_args!("needed bytes estimate\t{}", size(stats.needed_bytes_estimate)));
    table.row(format_args!("space amplification estimate\t{}", lsm::ratio(space)));
    let compression = db.compression_name();
    table.row(format_args!("compression\t{compression}"));
    let auto_compact = db.auto_compacts();
    if !auto_compact {
        table.row(format_args!("auto-compact\toff"));
    }
    out.table(&table)?;
    out.line("The debt and the needed bytes are estimates; `beach du` measures the space.")?;

    let costs = amplification(&stats);
    out.end(Status::Done, fields!(..figures, ..costs, compression, auto_compact))
}

/// Shows statistics computed from the files of another engine's store.
fn foreign_stats(store: &ForeignStore, out: &mut Output) -> CliResult {
    let survey = foreign::survey(store, out)?;
    let status = foreign::report_corruption(&survey.findings, out)?;
    let total: LevelStats = survey.tables.iter().map(|(_, table)| table).sum();
    let values = fields!(
        last_seq: survey.last_seqno,
        memtable_entries: survey.wal_ops,
        logs: survey.wals,
        log_replayed_bytes: survey.wal_bytes,
        tables: total.tables,
        table_bytes: total.bytes,
        table_raw_bytes: total.raw_bytes,
        entries: total.entries,
        tombstones: total.tombstones,
    );
    out.table(&table_of(&values))?;
    out.end(status, values)
}

fn table_of(values: &impl Serialize) -> TextTable {
    let mut table = TextTable::new("figure\tvalue");
    for (name, number) in json!(values).as_object().into_iter().flatten() {
        let value_text = match number.as_u64() {
            Some(bytes) if name.ends_with("bytes") => size(bytes),
            _ => number.to_string(),
        };
        table.row(format_args!("{}\t{value_text}", figure_label(name)));
    }
    table
}

/// Read, write and space amplification for a summary; null if nothing has been flushed yet.
pub(crate) fn amplification(stats: &Stats) -> impl Serialize + use<> {
    // Digits beyond two decimals are noise.
    let rounded = |ratio: Option<f64>| Nullable(ratio.map(|it| (it * 100.0).round() / 100.0));
    fields!(
        read_amplification: stats.read_amplification,
        write_amplification: rounded(stats.write_amplification()),
        space_amplification_estimate: rounded(stats.space_amplification),
        needed_bytes_estimate: stats.needed_bytes_estimate,
    )
}

fn stats_fields(db: &Db) -> impl Serialize + use<> {
    let stats = db.stats();
    let recovery = db.recovery();
    let tables = db.tables();
    let levels = lsm::levels_of(&tables);
    let total = lsm::total(&tables);
    let life = stats.lifetime;
    let top = levels.iter().find(|level| level.level == Level(0));

    fields!(
        last_seq: stats.last_seqno,
        memtable_entries: stats.memtable_entries,
        memtable_bytes: stats.memtable_bytes,
        logs: recovery.logs,
        log_replayed_bytes: recovery.replayed_bytes,
        levels: levels.len(),
        l0_tables: top.map_or(0, |level| level.sums.tables),
        l0_runs: top.map_or(0, |level| level.runs),
        tables: total.tables,
        table_bytes: total.bytes,
        table_raw_bytes: total.raw_bytes,
        entries: total.entries,
        tombstones: total.tombstones,
        debt_bytes: stats.debt_bytes,
        flushes: life.flushes,
        compactions: life.compactions,
        flushed_user_bytes: life.user_bytes,
        flushed_table_bytes: life.flushed_bytes,
        compacted_input_bytes: life.compacted_bytes_in,
        compacted_table_bytes: life.compacted_bytes_out,
    )
}

/// Turns the name of a JSON field into words, with the terms of the manual.
fn figure_label(name: &str) -> String {
    let term = |word| match word {
        "table" => "SSTable",
        "tables" => "SSTables",
        "log" => "WAL",
        "logs" => "WALs",
        "old" => "retained",
        word => word,
    };
    name.split('_').map(term).collect::<Vec<_>>().join(" ")
}
