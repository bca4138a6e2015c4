//! `lsm`: shows the levels and SSTables of the LSM tree.

mod range_tombstones;

use textwrap::core::display_width;

use crate::cli::args::{RangeArgs, ViewArgs};
use crate::cli::terminal_table::{SstableRow, print_sstables};
use crate::cli::{
    ByteString, CliResult, CommandError, Output, Status, TextTable, fields, plural, range, size,
};
use crate::commands::args::Args;
use crate::commands::inspection::rules;
use crate::commands::inspection::stats::amplification;
use crate::dump::range_reach::tombstone_list;
use crate::foreign::store::ForeignStore;
use crate::inspect::TableMeta;
use crate::session::{self, Session, Store, foreign};
use crate::{BottomCompression, Db, KeyInterval, Keyspace, Level, LevelStats, Result, Rule, Stats};

/// Width of the longest bar, in terminal cells.
const BAR_MAX: usize = 24;
const BAR_MIN: usize = 4;

/// The SSTables that overlap a key range, and the estimated size of the keys in that range.
struct RangeTables {
    range: KeyInterval,
    tables: Vec<(Level, TableMeta)>,
    bytes: u64,
}

/// Shows every non-empty level, and the SSTables: either all, or only those that overlap a key
/// range.
pub(crate) fn lsm(
    args: &Args,
    options: &RangeArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let range = range::of(&args.common, options, None)?;
    let has_keyspace = args.store.keyspace.is_some();
    let store = match session.store() {
        Store::Native(store) => store,
        Store::Foreign(files) => {
            let reader = files.open(out)?;
            let range = range::within(has_keyspace, reader.keyspace, range);
            return foreign_lsm(&reader.store, &range, out);
        }
    };

    let (db, within, names) = store.read(out, |db| {
        let range = range::within(has_keyspace, session::keyspace(&args.store, db)?, range.clone());
        // The keyspace names may be unreadable in a corrupt store, but the tree can still be shown.
        let within = tables_in_range(db, range)?;
        let names = db.snapshot().keyspace_names().unwrap_or_default();
        Ok((db.clone(), within, names))
    })?;
    out.data.keyspaces = names;

    let tree = TreeReport::of(&db, store.compaction_rules(&db));
    if out.is_json() {
        tree.report(&within, out)?;
    } else {
        tree.print(&within, out)?;
    }
    Ok(Status::Done)
}

/// Shows the tree of another engine's store. Its manifest has no entry counts, so all SSTables are
/// read.
fn foreign_lsm(store: &ForeignStore, range: &KeyInterval, out: &mut Output) -> CliResult {
    let survey = foreign::survey(store, out)?;
    let status = foreign::report_corruption(&survey.findings, out)?;
    if !store.has_manifest() {
        let what = "cannot determine the SSTables' levels without a manifest; scan, find and stats work without one";
        return Err(CommandError::Corrupt(what.to_owned()));
    }

    let tables = survey.tables.into_iter().filter_map(|(level, table)| Some((level?, table)));
    let mut tables: Vec<_> = tables.collect();
    // L0 keeps its order, with the newest SSTable first.
    tables.sort_by_cached_key(|(level, it)| {
        (*level, (level.0 > 0).then(|| it.smallest.user.clone()))
    });

    let mut levels = levels_of(&tables);
    for row in &mut levels {
        row.runs = if row.level == Level(0) {
            row.runs.max(l0_runs_in_custom_order(store, &tables))
        } else {
            1
        };
    }
    let all = total(&tables);
    let runs: u64 = levels.iter().map(|it| it.runs).sum();

    let shown: Vec<_> = tables.iter().filter(|(_, table)| affects(table, range)).cloned().collect();
    if tables.is_empty() {
        out.line("no SSTables; everything is in the WAL")?;
    } else {
        report_levels(&levels, out)?;
        print_level_rows(&levels, &tables, &[], out)?;
        out.line("")?;
        print_tables(&shown, out)?;
        out.line("")?;
        print_raw_ratio_legend(&all, out)?;
    }

    let LevelStats { tables, bytes, raw_bytes, entries, tombstones, .. } = all;
    out.end(
        status,
        fields!(tables, bytes, raw_bytes, entries, tombstones, read_amplification: runs),
    )
}

/// Returns the largest number of L0 SSTables in one keyspace that has a custom comparator. Comparing
/// bytes does not show which of those SSTables overlap, so they are all assumed to overlap.
fn l0_runs_in_custom_order(store: &ForeignStore, tables: &[(Level, TableMeta)]) -> u64 {
    let l0_tables = tables.iter().filter(|(level, _)| *level == Level(0));
    let keyspaces = l0_tables.map(|(_, table)| Keyspace::split(&table.smallest.user).0);
    let custom: Vec<_> = keyspaces.filter(|it| store.other_order(*it).is_some()).collect();
    let counts = custom.iter().map(|it| custom.iter().filter(|other| *other == it).count());
    counts.max().unwrap_or(0) as u64
}

/// Whether an SSTable may hold a key of the range, or deletes one.
fn affects(table: &TableMeta, range: &KeyInterval) -> bool {
    range::overlaps(range, table) || range::is_reached_by(range, table)
}

/// Explains the column `of raw`, whose value is surprisingly large for an SSTable with few entries.
fn print_raw_ratio_legend(all: &LevelStats, out: &mut Output) -> CliResult<()> {
    let operands = format!("{} / {} in all", size(all.bytes), size(all.raw_bytes));
    let meaning = "file bytes per byte of keys and values";
    out.sentence("", &format!("of raw: {meaning} ({operands}; a tiny file is mostly metadata)"))
}

fn tables_in_range(db: &Db, range: KeyInterval) -> Result<RangeTables> {
    let tables = db.tables().into_iter();
    let tables: Vec<_> = tables.filter(|(_, table)| affects(table, &range)).collect();
    let is_empty = range::is_empty(&range);
    let bytes = if is_empty { 0 } else { db.approximate_size(range::bounds(&range))? };
    Ok(RangeTables { range, tables, bytes })
}

/// Prints a JSON object for each SSTable of an open store.
pub(crate) fn report_tables(db: &Db, out: &mut Output) -> CliResult<()> {
    print_tables(&db.tables(), out)
}

/// The data for a report about a store's tree.
struct TreeReport {
    tables: Vec<(Level, TableMeta)>,
    levels: Vec<LevelRow>,
    stats: Stats,
    rules: Vec<Rule>,
    compression: &'static str,
    auto_compacts: bool,
}

impl TreeReport {
    fn of(db: &Db, rules: Vec<Rule>) -> TreeReport {
        let tables = db.tables();
        TreeReport {
            levels: levels_of(&tables),
            tables,
            stats: db.stats(),
            rules,
            compression: db.compression_name(),
            auto_compacts: db.auto_compacts(),
        }
    }

    fn print(&self, within: &RangeTables, out: &mut Output) -> CliResult<()> {
        if self.tables.is_empty() {
            out.line("no SSTables; everything is in the WAL")?;
            return self.print_auto_compact(out);
        }
        print_level_rows(&self.levels, &self.tables, &self.rules, out)?;
        // The levels' own targets have a column.
        for rule in self.rules.iter().filter(|rule| !matches!(rule, Rule::LevelSize { .. })) {
            out.sentence("", &rules::describe(*rule))?;
        }
        out.line("")?;
        if !within.tables.is_empty() {
            print_tables(&within.tables, out)?;
            out.line("")?;
        }

        if within.range != KeyInterval::default() {
            let tables = plural(within.tables.len() as u64, "SSTable");
            out.line(format_args!("the range: about {} in {tables}", size(within.bytes)))?;
        }
        if self.compression != BottomCompression::default().name() {
            out.line(format_args!("compression of the bottom level: {}", self.compression))?;
        }
        print_raw_ratio_legend(&total(&self.tables), out)?;
        self.print_amplification(out)?;
        self.print_work(out)?;
        self.print_auto_compact(out)
    }

    fn print_auto_compact(&self, out: &mut Output) -> CliResult<()> {
        if !self.auto_compacts {
            out.line("auto-compact is off; `beach compact --step` runs the next job that is due")?;
        }
        Ok(())
    }

    fn print_amplification(&self, out: &mut Output) -> CliResult<()> {
        let tables = plural(self.stats.read_amplification, "SSTable");
        out.line(format_args!("read amplification: at most {tables} per get"))?;

        let write = ratio(self.stats.write_amplification());
        let written = size(self.written_bytes());
        let flushed = size(self.stats.lifetime.user_bytes);
        let operands = format!("{written} of SSTables written / {flushed} of data flushed");
        out.sentence("", &format!("write amplification: {write} ({operands})"))?;

        let space = ratio(self.stats.space_amplification);
        let stored = size(total(&self.tables).bytes);
        let needed = size(self.stats.needed_bytes_estimate);
        let operands = format!("{stored} stored / about {needed} needed; `beach du` measures it");
        out.sentence("", &format!("space amplification: about {space} ({operands})"))
    }

    /// Returns the size of all SSTables that the store has ever written.
    fn written_bytes(&self) -> u64 {
        let life = &self.stats.lifetime;
        life.flushed_bytes.saturating_add(life.compacted_bytes_out)
    }

    /// Prints the flushes and compactions over the store's lifetime, and the compaction debt.
    fn print_work(&self, out: &mut Output) -> CliResult<()> {
        let life = &self.stats.lifetime;
        // In a tiny store, the two units would suggest that a compaction enlarges the data.
        let [blocks, files] =
            if out.is_terminal() { [" of data blocks", " of SSTables"] } else { ["", ""] };
        out.sentence(
            "",
            &format!(
                "so far {} wrote {}, {} read {}{blocks} and wrote {}{files}",
                plural(life.flushes, "flush"),
                size(life.flushed_bytes),
                plural(life.compactions, "compaction"),
                size(life.compacted_bytes_in),
                size(life.compacted_bytes_out),
            ),
        )?;
        match self.stats.debt_bytes {
            0 => Ok(()),
            debt => out.line(format_args!("compaction debt: about {} to read", size(debt))),
        }
    }

    fn report(&self, within: &RangeTables, out: &mut Output) -> CliResult<()> {
        report_levels(&self.levels, out)?;
        print_tables(&within.tables, out)?;
        let all = total(&self.tables);
        let of_range = |number| (within.range != KeyInterval::default()).then_some(number);
        out.summary(fields!(
            tables: all.tables,
            bytes: all.bytes,
            raw_bytes: all.raw_bytes,
            entries: all.entries,
            tombstones: all.tombstones,
            debt_bytes: self.stats.debt_bytes,
            ..costs: amplification(&self.stats),
            written_table_bytes: self.written_bytes(),
            flushed_user_bytes: self.stats.lifetime.user_bytes,
            rules: &self.rules,
            compression: self.compression,
            auto_compact: self.auto_compacts,
            range_tables: of_range(within.tables.len() as u64),
            range_bytes: of_range(within.bytes),
        ))
    }
}

/// Prints a row for each level, with a bar for its size.
fn print_level_rows(
    levels: &[LevelRow],
    tables: &[(Level, TableMeta)],
    rules: &[Rule],
    out: &mut Output,
) -> CliResult<()> {
    // Only the leveled strategy gives each level a target.
    let has_targets = rules.iter().any(|rule| matches!(rule, Rule::LevelSize { .. }));
    let target_cell = |text: &str| if has_targets { format!("\t{text}") } else { String::new() };
    let header = format!(
        "level\tSSTables\truns\tbytes{}\tof raw\tentries\ttombstones",
        target_cell("target")
    );

    let mut rows = Vec::new();
    for LevelRow { level, sums, runs, .. } in levels {
        let target = target_of(*level, rules).map_or("-".to_owned(), size);
        rows.push(level_row_text(&level.to_string(), *sums, *runs, &target_cell(&target)));
    }
    if rows.len() > 1 {
        let runs = levels.iter().map(|level| level.runs).sum();
        rows.push(level_row_text("all", total(tables), runs, &target_cell("-")));
    }

    let room = out.width().map(|width| width.saturating_sub(numbers_width(&header, &rows) + 2));
    // The bar and the keys share the room. Keys that do not fit are left out, because the list of
    // SSTables has them too.
    let width = room.map_or(BAR_MAX, |room| (room / 2).clamp(BAR_MIN, BAR_MAX));
    let ranges: Vec<_> = levels.iter().map(|it| keys(out, &it.smallest, &it.largest)).collect();
    let has_keys =
        room.is_none_or(|room| ranges.iter().all(|it| width + display_width(it) <= room));

    let largest = levels.iter().map(|level| level.sums.bytes).max().unwrap_or(0);
    let mut table = TextTable::new(&format!("{header}\t{}", if has_keys { "\tkeys" } else { "" }));
    for (index, row) in rows.iter().enumerate() {
        let bar = levels.get(index).map(|it| bar(it.sums.bytes, largest, width));
        let keys = ranges.get(index).map_or("", String::as_str);
        table.row(format_args!("{row}\t{}\t{keys}", bar.unwrap_or_default()));
    }
    out.table(&table)
}

fn report_levels(levels: &[LevelRow], out: &mut Output) -> CliResult<()> {
    for LevelRow { level, sums, runs, smallest, largest } in levels {
        let LevelStats { tables, bytes, raw_bytes, entries, tombstones, .. } = sums;
        let sums = fields!(tables, runs, bytes, raw_bytes, entries, tombstones);
        let smallest = ByteString(smallest);
        let largest = ByteString(largest);
        out.report(fields!("level", level, ..sums, smallest, largest))?;
    }
    Ok(())
}

fn target_of(wanted: Level, rules: &[Rule]) -> Option<u64> {
    rules.iter().find_map(|rule| match *rule {
        Rule::LevelSize { level, target, .. } if level == wanted => Some(target),
        _ => None,
    })
}

fn level_row_text(name: &str, level: LevelStats, runs: u64, target_cell: &str) -> String {
    let LevelStats { tables, entries, tombstones, .. } = level;
    let bytes = size(level.bytes);
    let density = density(level.bytes, level.raw_bytes);
    format!("{name}\t{tables}\t{runs}\t{bytes}{target_cell}\t{density}\t{entries}\t{tombstones}")
}

fn keys(out: &Output, first: &[u8], last: &[u8]) -> String {
    format!("{} .. {}", out.data.key(first), out.data.key(last))
}

/// Returns the width of the columns of numbers, each with the gap that follows it.
fn numbers_width(header: &str, rows: &[String]) -> usize {
    let mut widths = vec![0; header.split('\t').count()];
    for row in rows.iter().map(String::as_str).chain([header]) {
        for (width, cell) in widths.iter_mut().zip(row.split('\t')) {
            *width = cell.len().max(*width);
        }
    }
    widths.iter().map(|width| width + 2).sum()
}

fn print_tables(tables: &[(Level, TableMeta)], out: &mut Output) -> CliResult<()> {
    let mut table =
        TextTable::new("SSTable\tlevel\tbytes\tof raw\tentries\ttombstones\tseqnos\tkeys");
    let is_pretty = ViewArgs::default().is_pretty(out);
    let mut rows = Vec::new();

    for (level, meta) in tables {
        out.report(fields!(
            "table",
            level,
            number: meta.number,
            bytes: meta.size,
            entries: meta.entries,
            tombstones: meta.tombstones,
            raw_bytes: meta.raw_bytes,
            min_seq: meta.min_seqno,
            max_seq: meta.max_seqno,
            smallest: &meta.smallest,
            largest: &meta.largest,
            range_tombstones: tombstone_list(&meta.ranges.tombstones),
        ))?;

        let TableMeta { entries, tombstones, min_seqno, max_seqno, .. } = meta;
        let bytes = size(meta.size);
        let density = density(meta.size, meta.raw_bytes);
        let name = file_name(meta, out);
        let seqnos = format!("{min_seqno}..{max_seqno}");
        if is_pretty {
            rows.push(SstableRow {
                level: Some(level.0),
                name,
                size: meta.size,
                counts: Some([*entries, *tombstones]),
                seqnos: Some((*min_seqno, *max_seqno)),
                keys: [&meta.smallest, &meta.largest].map(|key| out.data.compact_key(&key.user)),
                ..SstableRow::default()
            });
        } else {
            let keys = keys(out, &meta.smallest.user, &meta.largest.user);
            table.row(format_args!(
                "{name}\t{level}\t{bytes}\t{density}\t{entries}\t{tombstones}\t{seqnos}\t{keys}"
            ));
        }
    }

    if is_pretty {
        print_sstables(out, &rows)?;
    } else {
        out.table(&table)?;
    }
    range_tombstones::print(tables, out)
}

/// LevelDB uses two file extensions for SSTables, so the name of a foreign one has none.
fn file_name(table: &TableMeta, out: &Output) -> String {
    format!("{}{}", table.number, if out.source.engine.is_some() { "" } else { ".sst" })
}

/// A summary of the SSTables in one level.
#[derive(Clone, Debug)]
pub(super) struct LevelRow {
    pub(super) level: Level,
    pub(super) sums: LevelStats,
    /// The number of sorted runs: the maximum number of SSTables in this level that overlap at any
    /// one key.
    pub(super) runs: u64,
    smallest: Vec<u8>,
    largest: Vec<u8>,
}

/// Summarizes each non-empty level, L0 first.
pub(super) fn levels_of(tables: &[(Level, TableMeta)]) -> Vec<LevelRow> {
    let row = |group: &[(Level, TableMeta)]| {
        let tables = || group.iter().map(|(_, table)| table);
        LevelRow {
            level: group[0].0,
            sums: tables().sum(),
            runs: runs(tables().collect()),
            smallest: tables().map(|it| &it.smallest.user).min().cloned().unwrap_or_default(),
            largest: tables().map(|it| &it.largest.user).max().cloned().unwrap_or_default(),
        }
    };
    tables.chunk_by(|(one, _), (other, _)| one == other).map(row).collect()
}

/// Sums the statistics of all levels.
pub(crate) fn total(tables: &[(Level, TableMeta)]) -> LevelStats {
    tables.iter().map(|(_, table)| table).sum()
}

/// Returns the number of sorted runs: the minimum number of groups such that no two SSTables in a
/// group overlap.
fn runs(mut tables: Vec<&TableMeta>) -> u64 {
    tables.sort_by(|a, b| a.smallest.user.cmp(&b.smallest.user));
    let mut ends: Vec<&[u8]> = Vec::new();
    for table in tables {
        match ends.iter_mut().find(|end| **end < table.smallest.user.as_slice()) {
            Some(end) => *end = &table.largest.user,
            None => ends.push(&table.largest.user),
        }
    }
    ends.len() as u64
}

/// Formats the compression ratio: the file size divided by the size of the keys and values. Returns
/// a dash if `raw_bytes` is 0.
pub(super) fn density(bytes: u64, raw_bytes: u64) -> String {
    ratio((raw_bytes > 0).then(|| bytes as f64 / raw_bytes as f64))
}

/// A ratio with two decimals, or a dash.
pub(super) fn ratio(ratio: Option<f64>) -> String {
    // Estimates are capped at 1000, so show that value as a lower bound.
    let format_ratio = |it: f64| if it < 1000.0 { format!("{it:.2}") } else { "1000+".to_owned() };
    ratio.map_or("-".to_owned(), format_ratio)
}

/// A bar of at most `width` cells, proportional to `bytes`, at least an eighth of a cell long.
pub(super) fn bar(bytes: u64, largest: u64, width: usize) -> String {
    const PARTS: [char; 8] = ['▏', '▎', '▍', '▌', '▋', '▊', '▉', '█'];
    let full = width * PARTS.len();
    let eighths = (bytes as f64 / largest.max(1) as f64 * full as f64).round() as usize;
    let eighths = eighths.clamp(1, full.max(1));
    let mut bar = "█".repeat(eighths / PARTS.len());
    if let Some(rest) = (eighths % PARTS.len()).checked_sub(1) {
        bar.push(PARTS[rest]);
    }
    bar
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Options, Result};

    /// Three overlapping SSTables and two after them form three sorted runs. After a compaction
    /// there is one run.
    #[test]
    fn runs_are_the_most_tables_that_may_hold_one_key() -> Result<()> {
        let dir = tempfile::tempdir().unwrap();
        let db = Options::new().strategy(crate::Strategy::Fifo { size_max: u64::MAX });
        let db = db.open(dir.path())?;
        for keys in [["a", "d"], ["b", "c"], ["c", "e"], ["f", "g"], ["h", "i"]] {
            for key in keys {
                db.put(key, "v")?;
            }
            db.flush()?;
        }

        let levels = levels_of(&db.tables());
        assert_eq!((levels.len(), levels[0].sums.tables, levels[0].runs), (1, 5, 3));
        assert_eq!((&*levels[0].smallest, &*levels[0].largest), (&b"a"[..], &b"i"[..]));
        assert_eq!(levels[0].sums.entries, 10);

        drop(db);
        let db = crate::Db::open(dir.path())?;
        db.compact::<&[u8], _>(..)?;
        let levels = levels_of(&db.tables());
        assert_eq!((levels[0].runs, levels[0].sums.tables, levels[0].sums.entries), (1, 1, 9));
        Ok(())
    }

    /// The longest bar fills the width, the shortest is still visible, the rest are proportional.
    #[test]
    fn bars_are_in_proportion() {
        assert_eq!(bar(80, 80, 10), "█".repeat(10));
        assert_eq!(bar(40, 80, 10), "█████");
        assert_eq!(bar(43, 80, 10), "█████▍");
        assert_eq!((bar(1, 1 << 40, 10), bar(0, 0, 10)), ("▏".to_owned(), "▏".to_owned()));
    }
}
