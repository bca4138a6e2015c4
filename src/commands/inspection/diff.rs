//! `diff`: compares two stores, SSTables or files of records.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::cli::output::{GREEN, RED, YELLOW};
use crate::cli::{ByteString, CliResult, CommandError, Output, Status, fields, range, waiting};
use crate::commands::args::{Args, DiffArgs};
use crate::commands::import_export::loaded_file::{self, LoadedFile};
use crate::commands::inspection::progress::Inspection;
use crate::foreign::store::settings::ReadSettings;
use crate::foreign::store::{ForeignStore, dialect_of};
use crate::inspect::diff::{DiffItem, DiffTotals, diff as compare, side};
use crate::inspect::versions::{VersionQuery, Versions};
use crate::operation::stored_name;
use crate::session::{Catalog, Session, foreign};
use crate::text::expiry;
use crate::vfs::os::OsVfs;
use crate::{KeyInterval, Keyspace};

pub(crate) fn diff(
    args: &Args,
    options: &DiffArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    if options.as_ops && out.is_json() {
        return Err(CommandError::Usage("--as-ops cannot be used with --json".to_owned()));
    }
    let range = range::of(&args.common, &options.range, options.prefix.as_ref())?;
    range::hint_if_empty(&range, out);
    let paths = [&options.a, &options.b];
    let has_records = paths.map(|path| loaded_file::has_records(path));
    if has_records == [false; 2]
        && (options.input.format.is_some() || options.input.table.is_given())
    {
        let what = "an option describes a file of records, but neither A nor B is such a file";
        return Err(CommandError::Usage(what.to_owned()));
    }
    let is_foreign = [0, 1].map(|at| !has_records[at] && dialect_of(&OsVfs, paths[at]).is_some());
    if options.a.is_dir() && options.b.is_dir() && is_foreign == [false; 2] {
        session.warn_of_merge_options(out);
    }

    let mut catalogs = [Catalog::default(), Catalog::default()];
    for at in (0..2).filter(|at| !has_records[*at]) {
        session.catch_up(paths[at], out)?;
        catalogs[at] = Catalog::load(paths[at])?;
    }
    let mut file_status = Status::Done;
    let mut file_views = [None, None];
    for at in (0..2).filter(|at| has_records[*at]) {
        let ahead_ms = catalogs[1 - at].ahead_ms;
        let file = LoadedFile::of(paths[at], &options.input, ahead_ms, args, session, out)?;
        catalogs[at] = file.catalog;
        file_views[at] = Some(file.view);
        file_status = file_status.combine(file.status);
    }

    Catalog::check_keyspace(session, &catalogs.each_ref(), out)?;
    let mut selected = args.store.keyspace.clone();
    if is_foreign[0] != is_foreign[1] {
        // The numbers of a migrated store say nothing about its source, so use the names of `load`.
        for keyspaces in catalogs.iter_mut().filter_map(|it| it.keyspaces.as_mut()) {
            *keyspaces = keyspaces.iter().map(|(name, it)| (loaded_name(name), *it)).collect();
        }
        selected = selected.map(|name| loaded_name(&name));
    }
    let now_ms = catalogs.iter().map(|it| it.now_ms).max().unwrap_or_default();

    let mut inspection = Inspection::begin("diff", /* streams */ true, out);
    // An expired key cannot be migrated, so it is no difference.
    let settings = ReadSettings { hides_expired: true, ..foreign::read_settings(session)? };
    let mut totals = DiffTotals::default();
    let passes = match &selected {
        Some(name) => vec![Pass::of_keyspace(name, &catalogs)?],
        None if range == KeyInterval::default() => passes_for_all_keys(&catalogs)?,
        None => passes_for_range([&options.a, &options.b], &catalogs)?,
    };
    let open = |at: usize, path| {
        is_foreign[at]
            .then(|| open_foreign(path, &settings, /* is_reused */ passes.len() > 1))
            .transpose()
    };
    let opened = [open(0, &options.a)?, open(1, &options.b)?];

    for Pass { keyspaces, names } in passes {
        out.data.keyspaces = names;
        let side = |at: usize, path: &Path| {
            let range = match keyspaces {
                Some(keyspaces) => range::in_keyspace(keyspaces[at], range.clone()),
                None => range.clone(),
            };
            let query = VersionQuery { range, values: true, dead_files: false, now_ms };
            match (&opened[at], &file_views[at]) {
                (Some(store), _) => store.versions(query),
                (_, Some(view)) => Versions::of_store(&OsVfs, view, query),
                _ => waiting::retry_while_moved(|| side(&OsVfs, path, &query.range, now_ms)),
            }
        };
        let sides = (side(0, &options.a)?, side(1, &options.b)?);
        compare(sides, keyspaces.is_some(), &mut totals, &mut |item| {
            let item = with_system_clock_expiry(item, &catalogs);
            show_difference(item, options.as_ops, &mut inspection, out)
        })?;
    }

    foreign::warn_of_values(&settings, out);
    out.summary(totals)?;
    let answer = if totals.is_equal() { Status::Done } else { Status::Negative };
    let status = inspection.end().combine(answer).combine(file_status);
    Ok(status.combine(foreign::warn_left_out(totals.left_out, out)?))
}

fn loaded_name(name: &str) -> String {
    stored_name(name).unwrap_or_else(|_| name.to_owned())
}

/// Opens another engine's store, and reads its WALs once for all passes.
fn open_foreign(path: &Path, settings: &ReadSettings, is_reused: bool) -> CliResult<ForeignStore> {
    let mut store = waiting::retry_while_moved(|| ForeignStore::open(&OsVfs, path))?;
    store.settings.clone_from(settings);
    if is_reused {
        store.read_wals_once(|_| true)?;
    }
    Ok(store)
}

/// Converts the expiry times in a difference to the system clock, which `apply` expects.
fn with_system_clock_expiry<'a>(item: DiffItem<'a>, [a, b]: &[Catalog; 2]) -> DiffItem<'a> {
    let DiffItem::Key { key, old, new } = item else { return item };
    let old = old.map(|(value, it)| (value, expiry::to_system_clock(it, a.ahead_ms)));
    let new = new.map(|(value, it)| (value, expiry::to_system_clock(it, b.ahead_ms)));
    DiffItem::Key { key, old, new }
}

/// One comparison pass: a keyspace on each side, or everything.
struct Pass {
    keyspaces: Option<[Keyspace; 2]>,
    names: BTreeMap<Keyspace, String>,
}

impl Pass {
    fn of_keyspace(name: &str, [a, b]: &[Catalog; 2]) -> CliResult<Pass> {
        // A single SSTable, or an unreadable store, is assumed to use the keyspace numbers of the
        // other side.
        let sides =
            [if a.keyspaces.is_some() { a } else { b }, if b.keyspaces.is_some() { b } else { a }];
        let keyspaces = [sides[0].keyspace(name)?, sides[1].keyspace(name)?];
        let names = keyspaces.into_iter().map(|it| (it, name.to_owned())).collect();
        Ok(Pass { keyspaces: Some(keyspaces), names })
    }
}

/// Plans one pass for each keyspace, because a range of user keys lies in all of them.
fn passes_for_range(paths: [&Path; 2], catalogs: &[Catalog; 2]) -> CliResult<Vec<Pass>> {
    let known: BTreeMap<_, _> = catalogs.iter().flat_map(Catalog::names).collect();
    let mut names = BTreeSet::new();
    for (path, catalog) in paths.into_iter().zip(catalogs) {
        if let Some(keyspaces) = &catalog.keyspaces {
            names.extend(keyspaces.keys().cloned());
            continue;
        }
        for keyspace in keyspaces_with_versions(path)? {
            names.insert(known.get(&keyspace).cloned().unwrap_or_else(|| keyspace.to_string()));
        }
    }
    names.iter().map(|name| Pass::of_keyspace(name, catalogs)).collect()
}

/// Finds the keyspaces of a side whose names cannot be read, with one seek for each.
fn keyspaces_with_versions(path: &Path) -> CliResult<Vec<Keyspace>> {
    let mut found = Vec::new();
    let mut rest = KeyInterval::default();
    while let Some(version) = side(&OsVfs, path, &rest, /* now_ms */ 0)?.next()? {
        let (keyspace, _) = Keyspace::split(version.key);
        if found.last() == Some(&keyspace) {
            break;
        }
        found.push(keyspace);
        rest.from = Some(keyspace.end());
    }
    found.retain(|keyspace| *keyspace != Keyspace::SYSTEM);
    Ok(found)
}

/// Plans the passes over all keys. Keyspaces are matched by name. Usually their numbers match too, and
/// a single pass covers everything.
fn passes_for_all_keys(catalogs: &[Catalog; 2]) -> CliResult<Vec<Pass>> {
    let all = || catalogs.iter().flat_map(|it| it.keyspaces.iter().flatten());

    // Check whether the two sides give the same number to each name. A keyspace without a name is
    // matched by its number.
    let mut names = BTreeMap::new();
    let mut numbers = BTreeMap::new();
    let mut agree = true;
    for (name, number) in all().filter(|(name, _)| !name.starts_with('#')) {
        let known_name = *names.entry(*number).or_insert(name);
        let known_number = *numbers.entry(name).or_insert(number);
        if known_name != name || known_number != number {
            agree = false;
            break;
        }
    }
    if agree || catalogs.iter().any(|it| it.keyspaces.is_none()) {
        let names = names.into_iter().map(|(number, name)| (number, name.clone())).collect();
        return Ok(vec![Pass { keyspaces: None, names }]);
    }

    let names: BTreeSet<&String> = all().map(|(name, _)| name).collect();
    names.into_iter().map(|name| Pass::of_keyspace(name, catalogs)).collect()
}

fn show_difference(
    item: DiffItem<'_>,
    as_ops: bool,
    inspection: &mut Inspection,
    out: &mut Output,
) -> CliResult<()> {
    match item {
        DiffItem::Progress(progress) => inspection.progress(progress),
        DiffItem::Finding(finding) => inspection.finding(finding, out),
        DiffItem::Key { key, new, .. } if as_ops => {
            // The operation that turns the first side into the second, as `apply` reads it.
            let op = if new.is_some() { "put" } else { "del" };
            let (value, attributes) = new.unzip();
            let key = out.data.key_fields(key);
            out.ndjson(fields!(op, ..key, value: value.map(ByteString), ..attributes))
        }
        DiffItem::Key { key, old: Some((old, before)), new: Some((new, after)) } => {
            let changed = fields!(..key: out.data.key_fields(key), old: ByteString(old), new: ByteString(new));
            let old_expires_ms = before.expires_ms;
            let old_tag = (before.tag > 0).then_some(before.tag);
            out.report(fields!("changed", ..changed, ..after, old_expires_ms, old_tag))?;

            let values = [old, new].map(|value| out.data.value_of(Keyspace::split(key).1, value));
            let line = format!("~ {}\t{}", out.data.key(key), values.join(" -> "));
            let more = if old == new { ", other attributes" } else { "" };
            out.colored_line(YELLOW, &(line + more), "")
        }
        DiffItem::Key { key, old, new } => {
            let (kind, sign, color) =
                if new.is_some() { ("added", '+', GREEN) } else { ("removed", '-', RED) };
            let (value, attributes) = new.or(old).unwrap_or_default();
            let pair =
                fields!(..key: out.data.key_fields(key), value: ByteString(value), ..attributes);
            out.report(fields!(t: kind, ..pair))?;

            let value = out.data.value_of(Keyspace::split(key).1, value);
            let line = format!("{sign} {}\t{value}", out.data.key(key));
            out.colored_line(color, &line, "")
        }
    }
}
