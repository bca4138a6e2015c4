//! Describes the edits and the versions of a manifest of LevelDB, RocksDB or Pebble.

use serde::Serialize;

use super::file_list::FileList;
use super::parts::{
    EditPart, EditRow, EngineCell, KeyKind, Section, TreeRow, VersionPart, non_empty, version_title,
};
use crate::cli::output::{DIM, YELLOW};
use crate::cli::{ByteString, CliResult, TextTable, fields, plural, size};
use crate::dump::Dump;
use crate::dump::foreign_log::{print_record_json, print_record_text};
use crate::dump::part::Part;
use crate::foreign::store::KeyOrder;
use crate::foreign::store::journal::{BlobAmount, ForeignEdit, ForeignState, NamedTable};
use crate::foreign::store::records::ForeignRecord;
use crate::inspect::Finding;

/// A record in a manifest of LevelDB, RocksDB or Pebble.
pub(super) struct ForeignEditReport<'a> {
    pub(super) record: &'a ForeignRecord<'a>,
    /// The edit's number, unless an earlier edit was lost.
    pub(super) number: Option<u64>,
    /// The edit, unless the record cannot be decoded.
    pub(super) edit: Option<&'a ForeignEdit>,
    /// The name that its column family had before the edit.
    pub(super) family: Option<String>,
    pub(super) corruption: Option<&'a Finding>,
    /// Whether the dump lists edits. Otherwise it has this one only because it is corrupt.
    pub(super) is_listed: bool,
}

/// The state of another engine's store after an edit.
#[derive(Default)]
pub(super) struct ForeignVersion {
    pub(super) state: ForeignState,
    /// The number of the last applied edit, and the offset at which it ends.
    pub(super) edits: u64,
    pub(super) end: u64,
    /// Whether an edit was lost. No later edit is applied.
    pub(super) is_partial: bool,
}

impl Part for ForeignEditReport<'_> {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let unreadable = ForeignEdit::default();
        let content = foreign_content(self.number, self.edit.unwrap_or(&unreadable));
        print_record_json(dump, "edit", self.record, content, self.corruption)
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let unreadable = ForeignEdit::default();
        let edit = self.edit.unwrap_or(&unreadable);
        let number = self.number.map_or(String::new(), |number| format!(" {number}"));
        let family =
            if edit.family > 0 { format!("  family {}", edit.family) } else { String::new() };
        let group =
            edit.group_rest.map_or(String::new(), |rest| format!("  in a group, {rest} to come"));
        print_record_text(
            dump,
            self.record,
            format_args!("edit{number}  ok{family}{group}"),
            self.corruption,
        )?;

        for change in foreign_changes(dump, edit) {
            dump.out.line(format_args!("    {change}"))?;
        }
        Ok(())
    }
}

impl EditPart for ForeignEditReport<'_> {
    fn row(&self) -> Option<EditRow> {
        let edit = self.edit.filter(|_| self.is_listed)?;
        let family = edit.family_added.as_ref().or(self.family.as_ref());
        let text = family.map_or_else(|| format!("#{}", edit.family), String::clone);
        let family = EngineCell { heading: "column family", width: 16, text };
        let text = likely_cause(edit).to_owned();
        let cause = EngineCell { heading: "likely cause", width: 12, text };
        let files = FileList::of_foreign(edit);
        Some(EditRow { number: self.number, cells: [family, cause], files })
    }

    fn corruption(&self) -> Option<&Finding> {
        self.corruption
    }
}

impl Part for ForeignVersion {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let state = &self.state;
        dump.out.report(fields!(
            "version",
            edits: self.edits,
            offset: self.end,
            partial: self.is_partial,
            waiting: state.waiting(),
            next_file: state.next_file,
            last_seqno: state.last_seqno,
            log_to_keep: state.wal_to_keep,
            tables: state.families.values().map(|it| it.tables.len()).sum::<usize>(),
            logs: state.tracked_wals.len(),
        ))?;

        for (family, content) in &state.families {
            let comparator = &content.comparator;
            dump.out.report(
                fields!("family", family, name: &content.name, comparator, log: content.wal),
            )?;
            for (place, table) in &content.tables {
                dump.out.report(fields!("table", family, ..table: table_fields(*place, table)))?;
            }
            for (number, all, garbage) in content.blobs() {
                dump.out.report(fields!(
                    "blobs",
                    family,
                    ..all: blob_fields(number, all),
                    garbage_values: garbage.count,
                    garbage_size: garbage.size,
                ))?;
            }
        }

        for (number, upto) in &state.tracked_wals {
            dump.out.report(fields!("log", number, upto))?;
        }
        Ok(())
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let state = &self.state;
        let title = version_title(self.edits, self.end, self.is_partial);
        let known = |number: Option<u64>| number.map_or("unknown".to_owned(), |it| it.to_string());
        let next_file = known(state.next_file);
        let last_seqno = known(state.last_seqno);
        dump.out.line(format!("{title}: next file {next_file}, last seqno {last_seqno}"))?;
        if state.waiting() > 0 {
            let edits = plural(state.waiting() as u64, "edit");
            dump.out.line(format!("without {edits} of a group that is not whole"))?;
        }

        for (number, family) in &state.families {
            let name = &family.name;
            let order = family.comparator.as_deref().unwrap_or("unknown");
            let wal = family.wal.unwrap_or(0);
            dump.out
                .line(format!("family {number}, {name}: order {order}, logs count from {wal}"))?;

            let mut rows = TextTable::new("level\ttable\tsize\tkeys");
            for ((level, number), table) in &family.tables {
                let keys = keys(dump, table);
                rows.row(format_args!("L{level}\t{number}\t{}\t{keys}", size(table.size)));
            }
            if family.tables.is_empty() {
                dump.out.line("no tables")?;
            } else {
                dump.out.table(&rows)?;
            }

            for (number, all, garbage) in family.blobs() {
                let garbage = amount(garbage);
                dump.out
                    .line(format!("blob file {number}: {}; garbage: {garbage}", amount(all)))?;
            }
        }

        for (number, upto) in &state.tracked_wals {
            dump.out.line(tracked(*number, *upto))?;
        }
        Ok(())
    }
}

impl VersionPart for ForeignVersion {
    fn outline(&self) -> Vec<Section<'_>> {
        let ForeignVersion { ref state, edits: edit, is_partial, .. } = *self;
        let mut outline = Vec::new();
        for family in state.families.values() {
            let tables = family.tables.iter().map(|((level, number), table)| TreeRow {
                level: *level,
                name: format!("{number:06}"),
                size: table.size,
                counts: None,
                seqnos: None,
                first_key: &table.keys.0,
                last_key: &table.keys.1,
                reach: None,
            });
            let title = match state.families.len() {
                1 => format!("Tree after edit {edit}"),
                _ => format!("Column family {} after edit {edit}", family.name),
            };
            let is_bytewise = KeyOrder::is_plain(family.comparator.as_deref());
            let keys = if is_bytewise { KeyKind::Bytewise } else { KeyKind::Custom };
            outline.push(Section::Tree { title, tables: tables.collect(), keys });

            let blobs = family.blobs().count() as u64;
            if blobs > 0 {
                let text = format!("Large values are in {}.", plural(blobs, "blob file"));
                outline.push(Section::Note(DIM, text));
            }
        }

        if state.waiting() > 0 {
            let edits = plural(state.waiting() as u64, "edit");
            let text = format!("The tree leaves out {edits} of an incomplete atomic group.");
            outline.push(Section::Note(YELLOW, text));
        }
        if is_partial {
            outline.push(Section::partial());
        }
        outline
    }
}

/// Infers the cause of another engine's edit from its content.
fn likely_cause(edit: &ForeignEdit) -> &'static str {
    let is_move = match (&edit.tables_added[..], &edit.tables_removed[..]) {
        ([((_, added), _)], [(_, removed)]) => added == removed,
        _ => false,
    };
    match edit {
        _ if edit.family_added.is_some() => "add family",
        _ if edit.is_family_dropped => "drop family",
        _ if is_move => "move",
        _ if !edit.tables_removed.is_empty() => "compaction",
        _ if edit.tables_added.is_empty() => "metadata",
        // A new manifest begins by listing the files that already exist.
        _ if edit.comparator.is_some() || edit.next_file.is_none() => "rollover",
        _ if edit.wal.is_some() => "flush",
        _ => "ingest",
    }
}

fn foreign_content(number: Option<u64>, edit: &ForeignEdit) -> impl Serialize {
    let blobs = |files: &[(u64, BlobAmount)]| {
        non_empty(files.iter().map(|&(number, amount)| blob_fields(number, amount)))
    };
    fields!(
        edit: number,
        family: edit.family,
        family_added: &edit.family_added,
        family_dropped: edit.is_family_dropped.then_some(true),
        group_rest: edit.group_rest,
        id: &edit.id,
        comparator: &edit.comparator,
        log: edit.wal,
        previous_log: edit.previous_wal,
        log_to_keep: edit.wal_to_keep,
        next_file: edit.next_file,
        last_seqno: edit.last_seqno,
        tables_removed: non_empty(edit.tables_removed.iter().map(|(level, number)| fields!(number, level))),
        tables_added: non_empty(edit.tables_added.iter().map(|(place, table)| table_fields(*place, table))),
        blobs_added: blobs(&edit.blobs_added),
        garbage: blobs(&edit.garbage),
        logs_tracked: non_empty(edit.wals_tracked.iter().map(|(number, upto)| fields!(number, upto))),
        logs_tracked_from: edit.wals_tracked_from,
        other_tags: non_empty(edit.other_tags.iter()),
    )
}

fn table_fields(place: (u8, u64), table: &NamedTable) -> impl Serialize {
    let (level, number) = place;
    fields!(
        level,
        number,
        size: table.size,
        smallest: ByteString(&table.keys.0),
        largest: ByteString(&table.keys.1),
        min_seqno: table.seqnos.map(|it| it.0),
        max_seqno: table.seqnos.map(|it| it.1),
    )
}

fn blob_fields(number: u64, amount: BlobAmount) -> impl Serialize {
    fields!(number, values: amount.count, size: amount.size)
}

fn foreign_changes(dump: &Dump<'_>, edit: &ForeignEdit) -> Vec<String> {
    let numbers = [
        ("logs count from", edit.wal),
        ("so does log", edit.previous_wal.filter(|it| *it > 0)),
        ("logs are kept from", edit.wal_to_keep),
        ("logs are tracked from", edit.wals_tracked_from),
        ("next file", edit.next_file),
        ("last seqno", edit.last_seqno),
    ];
    let names =
        [("+ family", &edit.family_added), ("store", &edit.id), ("order", &edit.comparator)];

    let mut lines = Vec::new();
    for (what, name) in names {
        if let Some(name) = name {
            lines.push(format!("{what} {name}"));
        }
    }
    if edit.is_family_dropped {
        lines.push(format!("- family {}", edit.family));
    }
    for (what, number) in numbers {
        if let Some(number) = number {
            lines.push(format!("{what} {number}"));
        }
    }

    for (number, upto) in &edit.wals_tracked {
        lines.push(tracked(*number, *upto));
    }
    for (level, number) in &edit.tables_removed {
        lines.push(format!("- L{level} table {number}"));
    }
    for ((level, number), table) in &edit.tables_added {
        let seqnos =
            table.seqnos.map_or(String::new(), |(min, max)| format!("seqno {min}..{max}, "));
        let keys = keys(dump, table);
        lines.push(format!("+ L{level} table {number}: {} bytes, {seqnos}{keys}", table.size));
    }
    for (number, added) in &edit.blobs_added {
        lines.push(format!("+ blob file {number}: {}", amount(*added)));
    }
    for (number, garbage) in &edit.garbage {
        lines.push(format!("garbage in blob file {number}: {}", amount(*garbage)));
    }
    if !edit.other_tags.is_empty() {
        lines.push(format!("other tags: {:?}", edit.other_tags.iter().collect::<Vec<_>>()));
    }
    lines
}

fn keys(dump: &Dump<'_>, table: &NamedTable) -> String {
    format!("{} .. {}", dump.quoted(&table.keys.0), dump.quoted(&table.keys.1))
}

fn amount(amount: BlobAmount) -> String {
    format!("{}, {} bytes", plural(amount.count, "value"), amount.size)
}

fn tracked(number: u64, upto: Option<u64>) -> String {
    let synced = upto.map_or("tracked".to_owned(), |upto| format!("synced up to {upto:#x}"));
    format!("log {number} is {synced}")
}
