//! `diff`, `find`, `du`: commands that read all SSTables.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Serialize;
use serde_json::json;

use super::store::{self, Catalog};
use super::{foreign, range};
use crate::Keyspace;
use crate::cli::args::{DiffArgs, DuArgs, FindArgs};
use crate::cli::output::{GREEN, RED, YELLOW};
use crate::cli::{
    Args, ByteString, CliResult, CommandError, KeyFields, Output, ProgressBar, Status, TextTable,
    fields, finding, plural, size, waiting,
};
use crate::inspect::bytes::ByteUse;
use crate::inspect::diff::{DiffItem, DiffTotals, diff as compare, side};
use crate::inspect::du::{
    Du, DuItem, LargestPrefixes, PrefixCut, PrefixSum, du as count, du_foreign,
};
use crate::inspect::find::{
    FindItem, KeyQuery, TableProducer, VersionFate, find_among, past_versions,
};
use crate::inspect::log_history::LogHistory;
use crate::inspect::versions::{
    self, DeadReason, KeyRange, KeyVersion, VersionDetail, VersionPlace, VersionQuery, Versions,
};
use crate::inspect::{Finding, Period, Timeline, utc};
use crate::text::{expiry, glob};
use crate::vfs::os::OsVfs;

/// How many of the largest prefixes `du` shows by default.
const PREFIXES_SHOWN: usize = 20;

pub(super) fn diff(args: &Args, options: &DiffArgs, out: &mut Output) -> CliResult {
    if options.as_ops && out.is_json() {
        return Err(CommandError::Usage("--as-ops cannot be used with --json".to_owned()));
    }
    let range = range::of(args, &options.range, options.prefix.as_ref())?;
    let catalogs = [Catalog::load(&options.a)?, Catalog::load(&options.b)?];
    catalogs[0].hint_if_unknown_keyspace(args, options.a.display(), out);
    catalogs[1].hint_if_unknown_keyspace(args, options.b.display(), out);
    // A key range applies to one keyspace, even if the two stores number their keyspaces
    // differently.
    let default = (range != KeyRange::default()).then(|| "default".to_owned());
    let keyspace = args.store.keyspace.clone().or(default);
    let now_ms = catalogs.iter().map(|it| it.now_ms).max().unwrap_or_default();
    let mut inspection = Inspection::begin("diff", true, out);
    let mut totals = DiffTotals::default();
    for Pass { keyspaces, names } in passes(keyspace.as_ref(), &catalogs)? {
        out.keyspaces = names;
        let side = |at: usize, path: &Path| {
            let range = match keyspaces {
                Some(keyspaces) => range::in_keyspace(keyspaces[at], range.clone()),
                None => range.clone(),
            };
            waiting::retry_while_moved(|| side(&OsVfs, path, &range, now_ms))
        };
        let sides = (side(0, &options.a)?, side(1, &options.b)?);
        compare(sides, keyspaces.is_some(), &mut totals, &mut |item| {
            let item = with_system_clock_expiry(item, &catalogs);
            show_difference(item, options.as_ops, &mut inspection, out)
        })?;
    }
    out.summary(totals)?;
    let answer = if totals.is_equal() { Status::Done } else { Status::Negative };
    Ok(inspection.end().combine(answer).combine(foreign::warn_left_out(totals.left_out, out)?))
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

/// Keyspaces are matched by name. Usually their numbers match too, and a single pass covers everything.
fn passes(keyspace_name: Option<&String>, catalogs: &[Catalog; 2]) -> CliResult<Vec<Pass>> {
    let [a, b] = catalogs;
    let all = || catalogs.iter().flat_map(|it| it.keyspaces.iter().flatten());
    let one = |name: &String| -> CliResult<Pass> {
        // A single SSTable, or an unreadable store, is assumed to use the keyspace numbers of the
        // other side.
        let sides =
            [if a.keyspaces.is_some() { a } else { b }, if b.keyspaces.is_some() { b } else { a }];
        let keyspaces = [sides[0].keyspace(name)?, sides[1].keyspace(name)?];
        let names = keyspaces.into_iter().map(|it| (it, name.clone())).collect();
        Ok(Pass { keyspaces: Some(keyspaces), names })
    };
    if let Some(name) = keyspace_name {
        return Ok(vec![one(name)?]);
    }
    let (mut names, mut numbers) = (BTreeMap::new(), BTreeMap::new());
    // A keyspace without a name is matched by its number.
    let agree = all().filter(|(name, _)| !name.starts_with('#')).all(|(name, number)| {
        names.entry(*number).or_insert(name) == &name
            && numbers.entry(name).or_insert(number) == &number
    });
    if agree || catalogs.iter().any(|it| it.keyspaces.is_none()) {
        let names = names.into_iter().map(|(number, name)| (number, name.clone())).collect();
        return Ok(vec![Pass { keyspaces: None, names }]);
    }
    let names: BTreeSet<&String> = all().map(|(name, _)| name).collect();
    names.into_iter().map(one).collect()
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
            let key = out.key_fields(key);
            out.ndjson(fields!(op, ..key, value: value.map(ByteString), ..attributes))
        }
        DiffItem::Key { key, old: Some((old, before)), new: Some((new, after)) } => {
            let changed =
                fields!(..key: out.key_fields(key), old: ByteString(old), new: ByteString(new));
            let (old_expires_ms, old_tag) =
                (before.expires_ms, Some(before.tag).filter(|it| *it > 0));
            out.report(fields!("changed", ..changed, ..after, old_expires_ms, old_tag))?;
            let shown = format!("~ {}\t{} -> {}", out.key(key), out.value(old), out.value(new));
            let more = if old == new { ", other attributes" } else { "" };
            out.colored_line(YELLOW, &(shown + more), "")
        }
        DiffItem::Key { key, old, new } => {
            let (kind, sign, color) =
                if new.is_some() { ("added", '+', GREEN) } else { ("removed", '-', RED) };
            let (value, attributes) = new.or(old).unwrap_or_default();
            let pair = fields!(..key: out.key_fields(key), value: ByteString(value), ..attributes);
            out.report(fields!(t: kind, ..pair))?;
            let shown = format!("{sign} {}\t{}", out.key(key), out.value(value));
            out.colored_line(color, &shown, "")
        }
    }
}

/// The progress and the exit status of a command that reads many SSTables.
#[derive(Debug)]
pub(super) struct Inspection {
    bar: ProgressBar,
    status: Status,
}

impl Inspection {
    /// Starts the progress bar. If the command `streams` its output to a terminal, the bar is
    /// hidden.
    pub(super) fn begin(label: &'static str, streams: bool, out: &Output) -> Inspection {
        let bar = if streams { out.reading_bar(label, None) } else { out.bytes_bar(label, None) };
        Inspection { bar, status: Status::Done }
    }

    pub(super) fn progress(&mut self, progress: versions::Progress) -> CliResult<()> {
        self.bar.reach(progress.done, Some(progress.total));
        Ok(())
    }

    /// Removes the progress bar and returns the status.
    pub(super) fn end(self) -> Status {
        self.status
    }

    /// Reports a finding. In text mode it goes to standard error, because it is not part of the
    /// command's output.
    pub(super) fn finding(&mut self, found: &Finding, out: &mut Output) -> CliResult<()> {
        self.status = self.status.combine(finding::status(found));
        if out.is_json() {
            return finding::report(out, found);
        }
        let line = finding::line(out, found);
        if found.is_damage() {
            out.flush_stdout()?;
            out.error(line);
        } else if finding::status(found) != Status::Done {
            out.warn(line);
        } else {
            out.hint(line);
        }
        Ok(())
    }
}

pub(super) fn find(args: &Args, options: &FindArgs, out: &mut Output) -> CliResult {
    let given = args.common.decode("KEY", &options.key)?;
    let dir = args.store.dir()?;
    let (foreign, chosen) = foreign::open(args, out)?.unzip();
    let (keyspace, now_ms) = chosen.map_or_else(|| store::catalog(args, dir, out), Ok)?;
    let decoder = out.key_decoder();
    let head = match (options.is_pattern, decoder) {
        (false, _) => given.clone(),
        (true, None) => glob::literal_prefix(&given),
        (true, Some(_)) => Vec::new(),
    };
    let key = keyspace.key(head).into_stored();
    let is_one = !options.prefix && !options.is_pattern;
    let key_query = if is_one { KeyQuery::Key(&key) } else { KeyQuery::Prefix(&key) };
    let fits = |key: &[u8]| {
        !options.is_pattern || glob::matches_key(&given, Keyspace::split(key).1, decoder)
    };
    let mut inspection = Inspection::begin("find", true, out);
    let mut show = |item: FindItem<'_>, timeline: &Timeline| match item {
        FindItem::Progress(progress) => inspection.progress(progress),
        FindItem::Finding(finding) => inspection.finding(finding, out),
        FindItem::Version(version, state, maker) if out.is_json() => {
            report_version(version, state, maker, (timeline, options.values), out)
        }
        FindItem::Version(version, state, maker) => {
            out.line(version_line(out, version, state, maker, (timeline, options.values)))
        }
    };
    let totals = if let Some(store) = foreign {
        let versions = Versions::of_foreign(&store, key_query.query(now_ms, options.values))?;
        find_among(versions, key_query, fits, &mut |item| show(item, &Timeline::default()))?
    } else {
        let view = store::view(dir)?;
        let history = LogHistory::of(&OsVfs, &view)?;
        let versions =
            past_versions(&OsVfs, (&view, &history), key_query.query(now_ms, options.values))?;
        find_among(versions, key_query, fits, &mut |item| show(item, &history.timeline))?
    };
    out.summary(totals)?;
    if totals.versions == 0 && !out.is_json() && keyspace != Keyspace::NONEXISTENT {
        let shown = out.key(&keyspace.key(given).into_stored()).to_string();
        let part = if is_one { "--match '*PART*' finds keys by a part, " } else { "" };
        out.hint(format_args!(
            "no version of {shown} in any file; {part}other keyspaces need --in, and merges drop deleted keys"
        ));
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
    (timeline, values): (&Timeline, bool),
) -> String {
    let key = out.key(version.key);
    let (seqno, kind) = (version.seqno, version.kind);
    let value = match values && !kind.is_tombstone() {
        true => out.value(version.value),
        false => format!("{} bytes", version.value_size),
    };
    let path = version.place.path.display();
    let VersionPlace { offset, position, table, .. } = version.place;
    let place = match table {
        None => format!("{path} record at {offset:#x} operation {position}"),
        Some((table, block)) => {
            let level = table.level.map_or(String::new(), |level| format!(" {level}"));
            format!("{path}{level} block {block} at {offset:#x} entry {position}")
        }
    };
    let is_gone = matches!(
        state,
        VersionFate::Shadowed | VersionFate::Dead(DeadReason::OldLog | DeadReason::NoManifest)
    );
    let by = version.deleted_by.filter(|_| is_gone);
    let by = by.map_or(String::new(), |seqno| {
        let hidden = if state == VersionFate::Shadowed { "" } else { ", shadowed" };
        let time = timeline.period_of(seqno).map(|period| format!(" at {period}"));
        format!("{hidden} by range delete #{seqno}{}", time.unwrap_or_default())
    });
    let VersionDetail { is_operand, timestamp, columns, blob } = version.detail;
    let kind = if is_operand { "MERGE".to_owned() } else { kind.to_string() };
    let mut line = format!("{key}\t#{seqno}\t{kind}\t{value}\t{state}{by}\t{place}");
    line.extend(timestamp.map(|time| format!("\ttimestamp {time}")));
    line.extend(blob.map(|(path, offset)| format!("\tvalue in {} at {offset:#x}", path.display())));
    for (name, value) in columns {
        let value = if values { out.value(value) } else { format!("{} bytes", value.len()) };
        line += &format!("\tcolumn {}: {value}", out.encode(name));
    }
    if let Some(TableProducer { origin, job, created_ms }) = maker {
        line += &format!("\t{origin}, job {job}, {}", utc(*created_ms));
    }
    if let Some(period) = written(version, timeline) {
        line += &format!("\twritten {period}");
    }
    line
}

/// Returns when a version was written. Returns `None` for a version that was never live, because
/// its sequence number may have been reused.
fn written(version: &KeyVersion<'_>, timeline: &Timeline) -> Option<Period> {
    let was_live = matches!(version.dead, None | Some(DeadReason::OldLog | DeadReason::Flushed));
    timeline.period_of(version.seqno).filter(|_| was_live)
}

fn report_version(
    version: &KeyVersion<'_>,
    state: VersionFate,
    maker: Option<&TableProducer>,
    (timeline, values): (&Timeline, bool),
    out: &mut Output,
) -> CliResult<()> {
    let value = (values && !version.kind.is_tombstone()).then_some(version.value);
    let VersionPlace { offset, size, position, table, .. } = version.place;
    let op = table.is_none().then_some(position);
    let in_table = table.map(|(_, block)| fields!(block, entry: position));
    let VersionDetail { is_operand, timestamp, columns, blob } = version.detail;
    let columns = columns.iter().map(|(name, value)| {
        fields!(name: ByteString(name), value_size: value.len(), value: values.then_some(ByteString(value)))
    });
    out.report(fields!(
        "found",
        ..key: out.key_fields(version.key),
        seqno: version.seqno,
        kind: if is_operand { json!("merge") } else { json!(version.kind) },
        value_size: version.value_size,
        value: value.map(ByteString),
        decoded_key: out.decoded_key(Keyspace::split(version.key).1),
        decoded: value.and_then(|value| out.decoded(value)),
        ..attributes: version.attributes,
        ..state,
        written: written(version, timeline),
        deleted_by: version.deleted_by,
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

pub(super) fn du(args: &Args, options: &DuArgs, out: &mut Output) -> CliResult {
    let cut = prefix_cut(args, options)?;
    let by_separator = matches!(cut, Some(PrefixCut::Separator(..)));
    let limit = options.limit.or(by_separator.then_some(PREFIXES_SHOWN));
    let mut largest = limit.map(LargestPrefixes::new);
    let streams = cut.is_some() && largest.is_none();
    let dir = args.store.dir()?;
    // Open the store before anything is printed.
    let ((_, now_ms), store) = match foreign::open(args, out)? {
        Some((store, chosen)) => (chosen, Ok(store)),
        None => (store::catalog(args, dir, out)?, Err(store::view(dir)?)),
    };
    let query = VersionQuery { now_ms, ..VersionQuery::default() };
    let mut inspection = Inspection::begin("du", streams, out);
    if streams {
        out.line("live\tbytes\tshadowed\tbytes\ttombstones\tbytes\tprefix")?;
    }
    let mut show = |item: DuItem<'_>| match item {
        DuItem::Progress(progress) => inspection.progress(progress),
        DuItem::Finding(finding) => inspection.finding(finding, out),
        // Skip the store's internal keys, such as the keyspace names.
        DuItem::Prefix(sum) if Keyspace::split(&sum.prefix).0 == Keyspace::SYSTEM => Ok(()),
        DuItem::Prefix(sum) if streams => print_prefix(sum, out),
        DuItem::Prefix(sum) => {
            largest.iter_mut().for_each(|largest| largest.add(sum));
            Ok(())
        }
    };
    let total = match store {
        Ok(store) => du_foreign(&store, cut, &mut show)?,
        Err(view) => count(&OsVfs, &view, cut, query, &mut show)?,
    };
    let status = inspection.end();
    if let Some(largest) = largest {
        print_largest(largest, by_separator, out)?;
    }
    for &reason in ByteUse::ALL {
        out.report(fields!("use", reason, ..sum: total.sums.of(reason)))?;
    }
    out.summary(fields!(
        bytes: total.sums.total(),
        files: total.files,
        compaction_frees: total.sums.compaction_frees(),
        damaged: total.damaged,
    ))?;
    // The lines for prefixes are meant for `sort` and similar tools, so nothing else is printed.
    if !streams && limit.is_none() {
        print_uses(&total, out)?;
    }
    Ok(status)
}

/// Parses `--by-prefix`. A number is a prefix length in bytes, and anything else is a separator.
fn prefix_cut(args: &Args, options: &DuArgs) -> CliResult<Option<PrefixCut>> {
    let Some(argument) = &options.by_prefix else { return Ok(None) };
    let usage_error = |what: &str| Err(CommandError::Usage(what.to_owned()));
    match (argument.to_str().and_then(|argument| argument.parse().ok()), options.depth) {
        _ if argument.is_empty() => {
            usage_error("--by-prefix takes a separator, like :, or a number")
        }
        (Some(_), Some(_)) => {
            usage_error("--depth needs a separator, not a number, in --by-prefix")
        }
        (Some(size), None) => Ok(Some(PrefixCut::Bytes(size))),
        (None, depth) => {
            let separator = args.common.decode("--by-prefix", argument)?;
            Ok(Some(PrefixCut::Separator(separator, depth.map_or(1, usize::from))))
        }
    }
}

fn print_largest(largest: LargestPrefixes, by_separator: bool, out: &mut Output) -> CliResult<()> {
    let (largest, (prefixes, others)) = largest.finish();
    let mut table = TextTable::new("size\tkeys\tlive\tdead\t% dead\tprefix");
    let mut row = |sum: &PrefixSum, name: String| {
        let (all, live) = (sum.bytes(), sum.live.bytes);
        let percent = (all - live) as f64 * 100.0 / all.max(1) as f64;
        let [all, live, dead] = [all, live, all - live].map(size);
        table.row(format_args!("{all}\t{}\t{live}\t{dead}\t{percent:.0}\t{name}", sum.live.count));
    };
    for sum in &largest {
        let is_whole = by_separator && Keyspace::split(&sum.prefix).1.is_empty();
        row(sum, out.key(&sum.prefix) + if is_whole { "(no separator)" } else { "" });
        if out.is_json() {
            print_prefix(sum, out)?;
        }
    }
    if prefixes > 0 {
        row(&others, format!("({}; --limit shows more)", plural(prefixes, "other")));
        out.report(fields!("others", prefixes, ..sums: prefix_sums(&others)))?;
    }
    out.table(&table)
}

fn print_uses(total: &Du, out: &mut Output) -> CliResult<()> {
    let mut table = TextTable::new("what\tsize\tcount\tpercent");
    let all = total.sums.total();
    let mut row = |what: &str, bytes: u64, count: u64| {
        let count = if count == 0 { "-".to_owned() } else { count.to_string() };
        let percent = bytes as f64 * 100.0 / all.max(1) as f64;
        table.row(format_args!("{what}\t{}\t{count}\t{percent:.1}", size(bytes)));
    };
    for &reason in ByteUse::ALL {
        let sum = total.sums.of(reason);
        if sum.bytes > 0 || sum.count > 0 {
            row(&reason.to_string(), sum.bytes, sum.count);
        }
    }
    row("all files", all, total.files);
    out.table(&table)?;
    let frees = total.sums.compaction_frees();
    if frees < all / 10 || out.engine.is_some() {
        return Ok(());
    }
    let percent = (frees * 100).div_ceil(all.max(1));
    out.lines(format_args!("\n`beach compact` would free about {}, {percent} %", size(frees)))
}

fn print_prefix(sum: &PrefixSum, out: &mut Output) -> CliResult<()> {
    let PrefixSum { prefix, live, shadowed, tombstones } = sum;
    if !out.is_json() {
        let counts = [live, shadowed, tombstones].map(|it| format!("{}\t{}", it.count, it.bytes));
        return out.line(format_args!("{}\t{}", counts.join("\t"), out.key(prefix)));
    }
    let KeyFields { keyspace, key: prefix } = out.key_fields(prefix);
    out.report(fields!("prefix", keyspace, prefix, ..sums: prefix_sums(sum)))
}

fn prefix_sums(PrefixSum { live, shadowed, tombstones, .. }: &PrefixSum) -> impl Serialize {
    fields!(
        live: live.count,
        live_bytes: live.bytes,
        shadowed: shadowed.count,
        shadowed_bytes: shadowed.bytes,
        tombstones: tombstones.count,
        tombstone_bytes: tombstones.bytes,
    )
}
