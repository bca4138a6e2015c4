//! `beach-manifest html`: writes a self-contained HTML page that animates the manifest history.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, IsTerminal, Read};
use std::path::Path;

use serde::Serialize;

use super::{gap_text, read_history};
use crate::cli::terminal_table::store_of;
use crate::cli::{CliResult, CommandError, fields, plural};
use crate::dump::Dump;
use crate::dump::keyspace_legend::keyspace_names;
use crate::inspect::manifest::history::{AppliedEdit, HistoryEvent, MissingEdits};
use crate::inspect::{Edit, State, TableMeta};
use crate::text::json;
use crate::vfs::Vfs as _;
use crate::vfs::os::OsVfs;
use crate::web_ui::live::KeyAxis;
use crate::web_ui::page;
use crate::{Keyspace, Level};

/// The first bytes of every generated page.
const DOCTYPE: &str = "<!doctype html>";

/// Keys are truncated to this many bytes, so that long keys do not increase memory use.
const KEY_KEPT_MAX: usize = 256;

/// The most SSTables of the history from which the key axis is built.
const AXIS_TABLES_MAX: usize = 1000;

/// Runs `beach-manifest html`.
pub(super) fn html(dump: &mut Dump<'_>, target: &Path, out: Option<&Path>) -> CliResult {
    if out.is_none() && (dump.out.is_json() || std::io::stdout().is_terminal()) {
        return Err(CommandError::Usage("specify the HTML output file with -o FILE".to_owned()));
    }

    let mut film = Animation::default();
    let end = read_history(dump, target, &mut |event| film.add_event(event))?;
    let name = target.display().to_string();
    let keyspaces = keyspace_names(store_of(target));
    let page = page::film(&film.events(&name, &keyspaces, &end.state));
    match out {
        Some(path) => {
            write(path, &page, target)?;
            let edits = plural(film.edits.len() as u64, "edit");
            dump.out.hint(format!("{}: {edits}; open it in a browser", path.display()));
        }
        None => dump.out.bytes(page.as_bytes())?,
    }

    let tables: BTreeSet<_> =
        film.edits.iter().flat_map(|edit| &edit.added).map(|(_, table)| table.number).collect();
    dump.out
        .end(dump.status, fields!(edits: film.edits.len(), tables: tables.len(), bytes: page.len()))
}

/// Writes the page. It may replace an earlier page, but no other file. Because the page shows keys,
/// a new page gets the permissions of the store or manifest at `source`.
#[allow(clippy::disallowed_methods, reason = "the user's HTML page is not part of a store")]
fn write(path: &Path, page: &str, source: &Path) -> CliResult<()> {
    let could_not = CommandError::file("write", path);
    // Opening a named pipe to check its content would wait forever.
    #[cfg(unix)]
    if path.metadata().is_ok_and(|it| std::os::unix::fs::FileTypeExt::is_fifo(&it.file_type())) {
        return Err(could_not(std::io::Error::other("it is a pipe, not a regular file")));
    }

    match std::fs::File::open(path) {
        Ok(file) => {
            let mut start = Vec::new();
            file.take(DOCTYPE.len() as u64).read_to_end(&mut start).map_err(&could_not)?;
            if !start.is_empty() && start != DOCTYPE.as_bytes() {
                let path = path.display();
                return Err(CommandError::Usage(format!(
                    "{path} exists and is not a generated HTML page, so it was not replaced"
                )));
            }
        }
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let source = if source.is_dir() { source.join("CURRENT") } else { source.to_owned() };
            // Create the file with the permissions of `source`. If that fails, the write below
            // fails too, and reports a clearer error.
            if let Some(vfs) = OsVfs.with_permissions_of(&source) {
                let _ = vfs.create(path);
            }
        }
        Err(error) => return Err(could_not(error)),
    }
    std::fs::write(path, page).map_err(could_not)
}

/// The history that the page animates.
#[derive(Default)]
struct Animation {
    edits: Vec<AnimatedEdit>,
    /// The edits that are missing before the next recorded edit.
    gap: Option<MissingEdits>,
}

struct AnimatedEdit {
    number: u64,
    time_ms: u64,
    reason: String,
    job: u64,
    /// The edits that are missing before this one.
    gap: Option<MissingEdits>,
    removed: Vec<u64>,
    added: Vec<(Level, TableMeta)>,
}

impl Animation {
    fn add_event(&mut self, event: &HistoryEvent<'_>) {
        match event {
            HistoryEvent::Edit(applied) => self.edit(applied),
            HistoryEvent::MissingEdits(gap) => self.gap = Some(*gap),
            HistoryEvent::Finding(_) => {}
        }
    }

    fn edit(&mut self, applied: &AppliedEdit<'_>) {
        let Edit { time_ms, reason, job, .. } = *applied.edit;
        let with_short_keys = |(level, table): &(Level, TableMeta)| {
            let mut table = table.clone();
            table.smallest.user.truncate(KEY_KEPT_MAX);
            table.largest.user.truncate(KEY_KEPT_MAX);
            (*level, table)
        };

        self.edits.push(AnimatedEdit {
            number: applied.number,
            time_ms,
            reason: reason.to_string(),
            job,
            gap: self.gap.take(),
            removed: applied.change.removed.iter().map(|(_, table)| table.number.0).collect(),
            added: applied.change.added.iter().map(with_short_keys).collect(),
        });
    }

    /// Serializes the edits as a JSON array of events for the page. Each event lists, by level, the
    /// SSTables that the edit added. Edits that change no SSTable are left out.
    fn events(&self, name: &str, keyspaces: &BTreeMap<Keyspace, String>, end: &State) -> String {
        // The axis covers the final tree and the earlier SSTables. A long history contributes only a sample.
        let added: Vec<_> = self.edits.iter().flat_map(|edit| &edit.added).collect();
        let sample = added.iter().step_by(added.len().div_ceil(AXIS_TABLES_MAX).max(1));
        let mut tables: Vec<_> = sample.map(|(_, table)| table).collect();
        tables.extend(end.tables().map(|(_, table)| table));
        let axis = KeyAxis::of(&tables);

        let named = keyspaces.iter().filter(|(keyspace, _)| **keyspace != Keyspace::DEFAULT);
        let keyspaces: Vec<_> =
            named.map(|(keyspace, name)| fields!(keyspace: keyspace.to_string(), name)).collect();

        let mut events = Vec::new();
        // A gap is mentioned with the next edit that is shown.
        let mut gaps = Vec::new();
        for edit in &self.edits {
            let AnimatedEdit { number, time_ms, reason, job, gap, removed, added } = edit;
            gaps.extend(gap.map(gap_text));
            if removed.is_empty() && added.is_empty() {
                continue;
            }

            let note = std::mem::take(&mut gaps).join("; ");
            let on = |level| added.iter().filter(move |(it, _)| *it == level);
            let levels: Vec<Vec<_>> = (0..=Level::MAX.0)
                .map(|level| on(Level(level)).map(|(_, it)| axis.table(it)).collect())
                .collect();
            events.push(line(&fields!(
                "changed",
                name: events.is_empty().then_some(name),
                keyspaces: events.is_empty().then_some(&keyspaces),
                axis: events.is_empty().then(|| axis.samples()),
                number,
                ms: time_ms,
                kind: reason,
                job,
                note,
                gone: removed,
                levels,
            )));
        }

        if events.is_empty() {
            events.push(line(&fields!("named", name)));
        }
        gaps.extend(self.gap.map(gap_text));
        if !gaps.is_empty() {
            events.push(line(&fields!("note", say: gaps.join("; "))));
        }
        format!("[{}]", events.join(","))
    }
}

fn line(fields: &impl Serialize) -> String {
    String::from_utf8_lossy(&json::object(fields)).into_owned()
}
