//! `find`: lists every version of a key that is still on the disk.

mod merged_values;
#[cfg(all(feature = "server", unix))]
mod raft_log;
mod view;

use serde_json::json;

use crate::Keyspace;
use crate::cli::terminal_table::long_place;
use crate::cli::{ByteString, CliResult, Output, Status, fields, plural};
use crate::commands::args::{Args, FindArgs};
use crate::commands::data::records::RecordView;
use crate::commands::inspection::progress::Inspection;
use crate::inspect::find::{
    FindItem, KeyQuery, Removal, TableProducer, VersionFate, find_first, past_versions,
};
use crate::inspect::versions::{DeadReason, KeyVersion, VersionDetail, VersionPlace};
use crate::inspect::wal_history::WalHistory;
use crate::inspect::{Period, Timeline, utc};
use crate::session::{self, Session, Store, foreign, listed_keys};
use crate::text::glob;
use crate::vfs::os::OsVfs;
use merged_values::MergedValues;
use view::FindView;

/// A build without the server cannot decode a Raft log.
#[cfg(not(all(feature = "server", unix)))]
mod raft_log {
    pub(super) fn count_entries(
        _: &std::path::Path,
        _: impl Fn(&[u8]) -> bool,
    ) -> super::CliResult<u64> {
        Ok(0)
    }
}

/// The inputs, besides the version itself, that determine how a version is printed.
#[derive(Clone, Copy)]
struct PrintContext<'a> {
    timeline: &'a Timeline,
    removal: Option<Removal>,
    /// Whether values are shown instead of their sizes.
    values: bool,
}

pub(crate) fn find(
    args: &Args,
    options: &FindArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let mut given = if options.is_pattern {
        crate::cli::range::decode_pattern(&args.common, "KEY", &options.key)?
    } else {
        args.common.decode("KEY", &options.key)?
    };
    let dir = args.store.dir()?;
    let (foreign, keyspace, now_ms) = match session.store() {
        Store::Native(store) => {
            RecordView::refuse(args, store, options.records, out)?;
            let (keyspace, now_ms) = store.catalog(out)?;
            (None, keyspace, now_ms)
        }
        Store::Foreign(files) => {
            let needs_rows = options.view.physical;
            if let Some(view) = RecordView::open(args, files, options.records, needs_rows, out)? {
                return view.find(&given, options, out);
            }
            let reader = files.open(out)?;
            (Some(reader.store), reader.keyspace, reader.now_ms)
        }
    };

    let archive = foreign.as_ref().and_then(|store| store.archive(&OsVfs));
    let is_one = !options.prefix && !options.is_pattern;
    let mut is_listed = args.common.takes_listed_keys();
    if let Some(store) = &foreign
        && is_one
        && out.data.decodes_browser_storage()
    {
        listed_keys::resolve_among_all_versions(store, keyspace, &mut given, out)?;
        is_listed = false;
    }

    // Read the keys with the pattern's literal prefix. A decoded key can match any stored key.
    let decoder = out.data.key_decoder();
    let pattern = if options.is_pattern {
        Some(given.clone())
    } else {
        is_listed.then(|| glob::literal(&given, options.prefix))
    };
    let head = match (&pattern, decoder) {
        (None, _) => given.clone(),
        (Some(pattern), None) => glob::literal_prefix(pattern),
        (Some(_), Some(_)) => Vec::new(),
    };
    let key = keyspace.key(head).into_stored();
    let key_query = if is_one && !is_listed { KeyQuery::Key(&key) } else { KeyQuery::Prefix(&key) };
    let fits = |key: &[u8]| {
        pattern.as_ref().is_none_or(|it| glob::matches_key(it, Keyspace::split(key).1, decoder))
    };

    out.select_view(options.view);
    let mut table =
        options.view.is_pretty(out).then(|| FindView::new(out, options, foreign.is_some()));
    let mut inspection = Inspection::begin("find", /* streams */ true, out);
    let mut merged = MergedValues::new(foreign.clone(), options.values);
    let mut show = |item: FindItem<'_>, removal, timeline: &Timeline, out: &mut Output| {
        merged.observe(&item, table.as_mut(), out)?;
        match item {
            FindItem::Progress(progress) => inspection.progress(progress),
            FindItem::Finding(finding) => {
                if let Some(table) = &mut table {
                    table.flush(out)?;
                }
                inspection.finding(finding, out)
            }
            FindItem::Version(version, state, maker) => {
                out.data.begin_version(version, state);
                let context = PrintContext { timeline, removal, values: options.values };
                match &mut table {
                    Some(table) => table.print(out, version, state, context),
                    None if out.is_json() => report_version(version, state, maker, context, out),
                    None => out.line(version_line(out, version, state, maker, context)),
                }
            }
        }
    };

    let found = if let Some(store) = &foreign {
        let versions = store.versions(key_query.query(now_ms, options.values))?;
        find_first(options.limit, versions, key_query, fits, &mut |item, removal| {
            show(item, removal, &Timeline::default(), out)
        })
    } else {
        let view = session::view(dir)?;
        let history = WalHistory::of(&OsVfs, &view)?;
        let versions =
            past_versions(&OsVfs, (&view, &history), key_query.query(now_ms, options.values))?;
        find_first(options.limit, versions, key_query, fits, &mut |item, removal| {
            show(item, removal, &history.timeline, out)
        })
    };

    // A search that stopped early may have seen only some operands of its last key.
    if found.as_ref().is_ok_and(|totals| options.limit != Some(totals.versions)) {
        merged.end_key(table.as_mut(), out)?;
    }
    // Print the rows that were held back, even if the search failed.
    if let Some(table) = &mut table {
        table.flush(out)?;
    }

    let mut totals = found?;
    totals.returned = totals.returned.map(|count| count + merged.count);
    // A member must not seem to have erased a key that its Raft log still has.
    let mut raft_entries = 0;
    if totals.versions == 0 && foreign.is_none() {
        let range = key_query.query(now_ms, options.values).range;
        raft_entries = raft_log::count_entries(dir, |key| range.contains(key) && fits(key))?;
    }
    let undecoded = out.data.undecoded_count();
    out.summary(
        fields!(..totals, raft_entries: (raft_entries > 0).then_some(raft_entries), undecoded),
    )?;
    if raft_entries > 0 {
        out.line(format_args!(
            "the store has no version, but its Raft log has the key in {}; compact --erase-history erases that too",
            plural(raft_entries, "entry")
        ))?;
        return Ok(inspection.end().combine(Status::Done));
    }
    if let Some(table) = &table {
        table.end(out, totals)?;
    }
    if totals.versions == 0 && !out.is_json() && keyspace != Keyspace::NONEXISTENT {
        let key_text = out.data.key(&keyspace.key(given).into_stored()).to_string();
        let part = if is_one { "--match '*PART*' finds keys by a substring, " } else { "" };
        let files = if archive.is_some() { "the files that were read" } else { "any file" };
        out.hint(format_args!(
            "no version of {key_text} in {files}; {part}other keyspaces need --in, and compaction drops deleted keys"
        ));
    }
    if let Some(archive) = &archive {
        foreign::hint_at_archive(archive, out);
    }
    let answer = if totals.versions == 0 { Status::Negative } else { Status::Done };
    Ok(inspection.end().combine(answer))
}

/// Formats a version: `apple #14 PUT 3 bytes returned sand/000013.sst L1 block 7 at 0x1271 entry 3
/// compaction, job 5, … written …`. With `values`, shows the value instead of its size.
fn version_line(
    out: &Output,
    version: &KeyVersion<'_>,
    state: VersionFate,
    maker: Option<&TableProducer>,
    PrintContext { timeline, removal, values }: PrintContext<'_>,
) -> String {
    let key = out.data.key(version.key);
    let seqno = version.seqno;
    let kind = version.kind;
    let value = if values && !kind.is_tombstone() {
        out.data.value_of(Keyspace::split(version.key).1, version.value)
    } else {
        format!("{} bytes", version.value_size)
    };
    let place = long_place(&version.place);
    let by = range_delete(version, state, timeline).map_or(String::new(), |by| {
        let hidden = if state == VersionFate::Shadowed { "" } else { ", shadowed" };
        format!("{hidden} {by}")
    });
    let kind = if version.detail.is_operand { "MERGE".to_owned() } else { kind.to_string() };

    let mut line = format!("{key}\t#{seqno}\t{kind}\t{value}\t{state}{by}\t{place}");
    line.extend(details(out, version, values).iter().map(|detail| format!("\t{detail}")));
    if let Some(TableProducer { origin, job, created_ms }) = maker {
        line += &format!("\t{origin}, job {job}, {}", utc(*created_ms));
    }
    if let Some(period) = written(version, timeline) {
        line += &format!("\twritten {period}");
    }
    if let Some(Removal { seqno, is_range_delete: true }) = removal
        && version.deleted_by.is_some_and(|newest| newest != seqno)
    {
        line += &format!("\tfirst deleted by range delete #{seqno}");
    }
    line
}

/// Names the newest range delete that hides a version, as in `by range delete #7 at …`.
fn range_delete(
    version: &KeyVersion<'_>,
    state: VersionFate,
    timeline: &Timeline,
) -> Option<String> {
    let is_gone = matches!(
        state,
        VersionFate::Shadowed | VersionFate::Unknown | VersionFate::Dead(DeadReason::OldWal)
    );
    if !is_gone {
        return None;
    }
    let seqno = version.deleted_by?;
    let time = timeline.period_of(seqno).map(|period| format!(" at {period}"));
    Some(format!("by range delete #{seqno}{}", time.unwrap_or_default()))
}

/// Describes the timestamp, the blob file and the wide columns of another engine's version.
fn details(out: &Output, version: &KeyVersion<'_>, values: bool) -> Vec<String> {
    let VersionDetail { timestamp, columns, blob, .. } = version.detail;
    let mut details = Vec::new();
    if let Some(time) = timestamp {
        details.push(format!("timestamp {time}"));
    }
    if let Some((path, offset)) = blob {
        details.push(format!("value in {} at {offset:#x}", path.display()));
    }
    for (name, value) in columns {
        let value = if values { out.data.value(value) } else { format!("{} bytes", value.len()) };
        details.push(format!("column {}: {value}", out.data.encode(name)));
    }
    details
}

/// Returns when a version was written. Returns `None` for a version that was never live, because
/// its sequence number may have been reused.
fn written(version: &KeyVersion<'_>, timeline: &Timeline) -> Option<Period> {
    let was_live = matches!(
        version.dead,
        None | Some(DeadReason::OldWal | DeadReason::Flushed | DeadReason::NoManifest)
    );
    if was_live { timeline.period_of(version.seqno) } else { None }
}

fn report_version(
    version: &KeyVersion<'_>,
    state: VersionFate,
    maker: Option<&TableProducer>,
    PrintContext { timeline, removal, values }: PrintContext<'_>,
    out: &mut Output,
) -> CliResult<()> {
    let value = (values && !version.kind.is_tombstone()).then_some(version.value);
    let VersionPlace { offset, size, position, table, .. } = version.place;
    let op = table.is_none().then_some(position);
    let in_table = table.map(|(_, block)| fields!(block, entry: position));
    let VersionDetail { is_operand, timestamp, columns, blob, .. } = version.detail;
    let columns = columns.iter().map(|(name, value)| {
        fields!(name: ByteString(name), value_size: value.len(), value: values.then_some(ByteString(value)))
    });

    out.report(fields!(
        "found",
        ..key: out.data.key_fields(version.key),
        seqno: version.seqno,
        kind: if is_operand { json!("merge") } else { json!(version.kind) },
        value_size: version.value_size,
        value: value.map(ByteString),
        decoded_key: out.data.decoded_key(Keyspace::split(version.key).1),
        decoded: value.and_then(|value| out.data.decoded_of(Keyspace::split(version.key).1, value)),
        ..attributes: version.attributes,
        ..state,
        written: written(version, timeline),
        deleted_by: version.deleted_by,
        removed_by: removal.map(|removal| removal.seqno),
        path: ByteString::of(version.place.path),
        level: version.place.level(),
        offset,
        size,
        op,
        ..in_table,
        ..maker,
        timestamp,
        columns: Some(columns.collect::<Vec<_>>()).filter(|it| !it.is_empty()),
        blob: blob.map(|(path, offset)| fields!(path: ByteString::of(path), offset)),
    ))
}
