//! Walks a manifest of LevelDB, RocksDB or Pebble, applies its edits, and reports them to the view.

use super::foreign_parts::{ForeignEditReport, ForeignVersion};
use super::{EditCounts, EditDump, tree};
use crate::cli::{CliResult, CommandError};
use crate::dump::Dump;
use crate::dump::header::ForeignHeader;
use crate::foreign::store::journal::{ForeignEdit, ForeignJournal};
use crate::foreign::store::records::{ForeignPart, ForeignRecord};
use crate::inspect::frames::HoleClass;
use crate::inspect::wal::WalTotals;
use crate::inspect::{Code, Finding};

/// The dump of one foreign manifest.
struct ForeignManifestDump<'a, 's> {
    journal: &'a ForeignJournal,
    edits: &'a mut EditDump<'s>,
    with_edits: bool,
    version: ForeignVersion,
    totals: WalTotals,
}

/// Dumps the version after the requested edit, or else after the last edit. If `with_edits` is set,
/// also dumps the edits that lead to that version. Returns whether the manifest is intact.
pub(super) fn dump(
    dump: &mut Dump<'_>,
    journal: &ForeignJournal,
    with_edits: bool,
    edits: &mut EditDump<'_>,
) -> CliResult<bool> {
    let at = edits.at;
    let file = &*journal.file;
    let size = file.size()?;
    edits.filter.begin_file();
    edits.view.header(dump, &ForeignHeader { journal, size })?;

    let version = ForeignVersion::default();
    let totals = WalTotals::default();
    let mut manifest = ForeignManifestDump { journal, edits, with_edits, version, totals };
    journal.source.walk::<CommandError>(file, size, &mut |part| {
        if at == Some(manifest.version.edits) {
            return Ok(());
        }
        match &part {
            ForeignPart::Record(record) => return manifest.record(dump, record),
            ForeignPart::Hole(hole) => manifest.version.is_partial |= hole.class == HoleClass::Hole,
            _ => {}
        }
        dump.non_record(&mut *manifest.edits.view, &part, &mut manifest.totals)
    })?;
    let ForeignManifestDump { version, mut totals, .. } = manifest;

    if at.is_some_and(|at| at != version.edits || at == 0) {
        return Err(tree::no_such_edit(at));
    }
    let is_complete = journal.engines.iter().any(|it| version.state.is_complete(*it));
    if at.is_none() && !version.is_partial && !is_complete {
        let what = "the manifest ends before its list of live files is complete";
        let cut = Finding::new(Code::ManifestCut, file.path(), what);
        totals.corrupt += 1;
        edits.view.cut(dump, &cut, size)?;
        dump.finding(Some(&Finding { is_foreign: true, ..cut }))?;
    }

    if edits.shows_tree() {
        edits.view.version(dump, &version)?;
    }
    let WalTotals { frames, torn, corrupt, .. } = totals;
    edits.end_of_file(dump, file.path(), EditCounts { edits: frames, torn, corrupt })
}

impl ForeignManifestDump<'_, '_> {
    fn record(&mut self, dump: &mut Dump<'_>, record: &ForeignRecord<'_>) -> CliResult<()> {
        let ForeignManifestDump { journal, version, .. } = self;
        let edit = journal.decode(|engine| ForeignEdit::decode(engine, record.bytes))?;
        let edit = edit.as_ref();
        // The edit may drop its column family, so the name is looked up before the edit is applied.
        let family =
            edit.and_then(|edit| Some(version.state.families.get(&edit.family)?.name.clone()));

        let is_intact = match edit {
            None => false,
            Some(_) if version.is_partial => true,
            Some(edit) => version.state.apply(edit.clone()).is_ok(),
        };
        self.totals.frames += 1;
        if !is_intact {
            self.totals.corrupt += 1;
            version.is_partial = true;
        }
        if !version.is_partial {
            version.edits += 1;
            version.end = record.offset + record.size;
        }

        let is_selected = match edit {
            Some(edit) => self.edits.filter.takes_foreign(edit, &version.state),
            None => false,
        };
        if is_intact && !(is_selected && self.with_edits) {
            return Ok(());
        }
        let found = (!is_intact).then(|| journal.source.unreadable(&*journal.file, record));
        let corruption = found.as_ref();
        let number = (!version.is_partial).then_some(version.edits);
        let is_listed = self.with_edits;
        self.edits.view.edit(
            dump,
            &ForeignEditReport { record, number, edit, family, corruption, is_listed },
        )?;
        dump.finding(corruption)
    }
}
