//! `beach-manifest lsm` and `diff`: show the LSM tree after an edit, and the changes between two
//! edits.

use std::path::Path;

use super::native_parts::version_rows;
use super::read_history;
use super::terminal::TerminalView;
use super::view::ManifestView;
use crate::cli::{CliResult, CommandError, Status, fields, plural, size};
use crate::dump::Dump;
use crate::dump::range_reach::table_fields;
use crate::dump::view::{FrameView, JsonView};
use crate::inspect::manifest::history::{HistoryEvent, between};
use crate::inspect::{State, TableMeta, utc};
use crate::{Level, LevelStats};

/// The store's state after a manifest edit.
pub(super) struct StoreVersion {
    pub(super) state: State,
    /// The offset at which the edit ends in its manifest.
    pub(super) end: u64,
    /// Whether later edits could not be applied.
    pub(super) is_partial: bool,
}

/// A version, with the time and the reason of the edit that created it.
struct DatedVersion {
    version: StoreVersion,
    time_ms: u64,
    origin: String,
}

/// Runs `beach-manifest lsm`.
pub(super) fn lsm(
    dump: &mut Dump<'_>,
    target: &Path,
    at: Option<u64>,
    is_pretty: bool,
) -> CliResult {
    let [Some(DatedVersion { version, time_ms, origin })] = read(dump, target, [at])? else {
        return Err(no_such_edit(at));
    };
    let state = &version.state;
    let edit = state.edits;
    let all = sums(state);
    if dump.out.is_json() {
        JsonView.version(dump, &version)?;
    }

    let time = utc(time_ms);
    let tables = plural(all.tables, "table");
    let bytes = size(all.bytes);
    dump.out.line(format!("version after edit {edit}, {time}, {origin}: {tables}, {bytes}"))?;
    if all.tables > 0 {
        let levels = (0..=Level::MAX.0).map(Level);
        dump.out.levels("size", levels.map(|it| (it, state.tree.level(it).sum())))?;
    }
    if is_pretty {
        let mut view = TerminalView::of_whole_tree();
        view.begin_path(dump, target);
        view.version(dump, &version)?;
    } else if !dump.out.is_json() {
        version_rows(dump, state)?;
    }
    dump.out.end(dump.status, fields!(edit, tables: all.tables))
}

/// Runs `beach-manifest diff`.
pub(super) fn diff(dump: &mut Dump<'_>, target: &Path, from: u64, to: u64) -> CliResult {
    let [before, after] = read(dump, target, [Some(from), Some(to)])?;
    let before = before.ok_or_else(|| no_such_edit(Some(from)))?.version.state;
    let after = after.ok_or_else(|| no_such_edit(Some(to)))?.version.state;
    let change = between(&before, &after);

    let mut count = 0;
    for (level, table) in &change.removed {
        let moved = change.added.iter().find(|(_, other)| other.number == table.number);
        let (kind, to) = match moved {
            Some((to, _)) => ("moved", Some(*to)),
            None => ("removed", None),
        };
        count += 1;
        table_change(dump, kind, *level, to, table)?;
    }
    let is_new = |table: &TableMeta| before.tree.table(table.number).is_none();
    for (level, table) in change.added.iter().filter(|(_, table)| is_new(table)) {
        count += 1;
        table_change(dump, "added", *level, None, table)?;
    }
    count += wal_changes(dump, &before, &after)?;

    let was = sums(&before);
    let is = sums(&after);
    dump.out.line(format!(
        "edit {from} to {to}: {}, tables {} to {}, {} to {}",
        plural(count, "change"),
        was.tables,
        is.tables,
        size(was.bytes),
        size(is.bytes)
    ))?;
    let status = if count > 0 { Status::Negative } else { Status::Done };
    dump.out.end(
        dump.status.combine(status),
        fields!(from, to, changes: count, bytes_before: was.bytes, bytes: is.bytes),
    )
}

/// Returns the version after each requested edit, if that edit exists. `None` requests the last
/// edit.
fn read<const N: usize>(
    dump: &mut Dump<'_>,
    target: &Path,
    requested: [Option<u64>; N],
) -> CliResult<[Option<DatedVersion>; N]> {
    let mut found = [const { None }; N];
    let mut last = None;
    let totals = read_history(dump, target, &mut |event| {
        let HistoryEvent::Edit(applied) = event else { return };
        let dated = |state| {
            let origin = match applied.edit.job {
                0 => applied.edit.reason.to_string(),
                job => format!("{}, job {job}", applied.edit.reason),
            };
            let version =
                StoreVersion { state, end: applied.offset + applied.size, is_partial: false };
            DatedVersion { version, time_ms: applied.edit.time_ms, origin }
        };
        for (slot, at) in found.iter_mut().zip(requested) {
            if at == Some(applied.number) {
                *slot = Some(dated(applied.state.clone()));
            }
        }
        // The last state is filled in below, so that it is not cloned for every edit.
        last = Some(dated(State::default()));
    })?;

    if let Some(mut last) = last
        && let Some(index) = requested.iter().position(Option::is_none)
    {
        last.version.state = totals.state;
        last.version.is_partial = totals.is_truncated;
        found[index] = Some(last);
    }
    Ok(found)
}

/// Returns the error for a history that lacks edit `at`. If `at` is `None`, the history has no
/// readable edit at all.
pub(super) fn no_such_edit(at: Option<u64>) -> CommandError {
    match at {
        Some(at) => CommandError::Usage(format!("the history has no readable edit {at}")),
        None => CommandError::Corrupt("the history has no readable edit".to_owned()),
    }
}

fn table_change(
    dump: &mut Dump<'_>,
    kind: &str,
    level: Level,
    to: Option<Level>,
    table: &TableMeta,
) -> CliResult<()> {
    let change = fields!(what: kind, to_level: to, level, ..table: table_fields(table));
    dump.out.report(fields!("change", ..change))?;
    let sign = match kind {
        "removed" => "-",
        "added" => "+",
        _ => "~",
    };
    let keys = dump.key_range(table);
    let to = to.map(|to| format!(" to {to}")).unwrap_or_default();
    let number = table.number;
    let bytes = size(table.size);
    dump.out.line(format!("{sign} {level}{to} table {number}, {bytes}, {keys}"))
}

/// Prints the WAL files that were removed or added, and returns how many there are.
fn wal_changes(dump: &mut Dump<'_>, before: &State, after: &State) -> CliResult<u64> {
    let mut count = 0;
    let gone = before.logs.keys().filter(|wal| !after.logs.contains_key(wal));
    let new = after.logs.keys().filter(|wal| !before.logs.contains_key(wal));
    let gone = gone.map(|wal| ("log_removed", "-", wal));
    for (kind, sign, wal) in gone.chain(new.map(|wal| ("log_added", "+", wal))) {
        count += 1;
        dump.out.report(fields!("change", what: kind, number: wal))?;
        dump.out.line(format!("{sign} log {wal}"))?;
    }
    Ok(count)
}

fn sums(state: &State) -> LevelStats {
    state.tables().map(|(_, table)| table).sum()
}
