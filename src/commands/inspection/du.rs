//! `du`: shows what takes up the disk space of a store.

use std::path::Path;

use serde::Serialize;

use crate::Keyspace;
use crate::cli::{CliResult, CommandError, KeyFields, Output, TextTable, fields, plural, size};
use crate::commands::args::{Args, DuArgs};
use crate::commands::inspection::progress::Inspection;
use crate::foreign::store::ForeignStore;
use crate::inspect::CLUSTER_LOG;
use crate::inspect::bytes::ByteUse;
use crate::inspect::du::{Du, DuItem, LargestPrefixes, PrefixCut, PrefixSum, du as count};
use crate::inspect::inventory::StoreView;
use crate::inspect::versions::VersionQuery;
use crate::session::{self, Session, Store};
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, Vfs};

/// How many of the largest prefixes `du` shows by default.
const PREFIXES_SHOWN: usize = 20;

/// The store whose disk space is counted.
enum CountedStore {
    Native(Box<StoreView>),
    Foreign(Box<ForeignStore>),
}

pub(crate) fn du(args: &Args, options: &DuArgs, session: &Session, out: &mut Output) -> CliResult {
    let cut = prefix_cut(args, options)?;
    let by_separator = matches!(cut, Some(PrefixCut::Separator(..)));
    let limit = options.limit.or(by_separator.then_some(PREFIXES_SHOWN));
    let mut largest = limit.map(LargestPrefixes::new);
    let streams = cut.is_some() && largest.is_none();
    let dir = args.store.dir()?;

    // Open the store before anything is printed.
    let (store, now_ms) = match session.store() {
        Store::Native(store) => {
            let (_, now_ms) = store.catalog(out)?;
            (CountedStore::Native(Box::new(session::view(dir)?)), now_ms)
        }
        Store::Foreign(files) => {
            let reader = files.open(out)?;
            (CountedStore::Foreign(Box::new(reader.store)), reader.now_ms)
        }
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
            if let Some(largest) = &mut largest {
                largest.add(sum);
            }
            Ok(())
        }
    };
    let can_compact = matches!(store, CountedStore::Native(_));
    let total = match store {
        CountedStore::Foreign(store) => store.du(cut, &mut show)?,
        CountedStore::Native(view) => count(&OsVfs, &view, cut, query, &mut show)?,
    };
    let status = inspection.end();

    if let Some(largest) = largest {
        print_largest(largest, by_separator, out)?;
    }
    for &reason in ByteUse::ALL {
        out.report(fields!("use", reason, ..sum: total.sums.of(reason)))?;
    }
    let raft_log_bytes = raft_log_size(dir);
    out.summary(fields!(
        raft_log_bytes,
        bytes: total.sums.total(),
        files: total.files,
        compaction_frees: total.sums.compaction_frees(),
        damaged: total.corrupt,
    ))?;

    // Omit the overview after a list of prefixes, whose lines are meant for `sort` and similar
    // tools.
    if !streams && limit.is_none() {
        print_uses(&total, raft_log_bytes, can_compact, out)?;
    }
    Ok(status)
}

/// Returns the size of the files in a cluster member's Raft log, or `None` for any other store.
fn raft_log_size(store: &Path) -> Option<u64> {
    let dir = store.join(CLUSTER_LOG);
    // The server may remove a file meanwhile.
    let size_of =
        |name: String| OsVfs.open(&dir.join(name), Access::Read).and_then(|file| file.size()).ok();
    Some(OsVfs.list(&dir).ok()?.into_iter().filter_map(size_of).sum())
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
        let all = sum.bytes();
        let live = sum.live.bytes;
        let percent = (all - live) as f64 * 100.0 / all.max(1) as f64;
        let [all, live, dead] = [all, live, all - live].map(size);
        table.row(format_args!("{all}\t{}\t{live}\t{dead}\t{percent:.0}\t{name}", sum.live.count));
    };

    for sum in &largest {
        let is_whole = by_separator && Keyspace::split(&sum.prefix).1.is_empty();
        row(sum, out.data.key(&sum.prefix) + if is_whole { "(no separator)" } else { "" });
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

fn print_uses(
    total: &Du,
    raft_log_bytes: Option<u64>,
    can_compact: bool,
    out: &mut Output,
) -> CliResult<()> {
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

    if let Some(bytes) = raft_log_bytes {
        out.lines(format_args!("\nthe Raft log in {CLUSTER_LOG}/ takes another {}", size(bytes)))?;
    }
    let frees = total.sums.compaction_frees();
    if frees < all / 10 || !can_compact {
        return Ok(());
    }
    let percent = (frees * 100).div_ceil(all.max(1));
    out.lines(format_args!(
        "\n`beach compact --erase-history` would free about {}, {percent} %",
        size(frees)
    ))
}

fn print_prefix(sum: &PrefixSum, out: &mut Output) -> CliResult<()> {
    let PrefixSum { prefix, live, shadowed, tombstones } = sum;
    if !out.is_json() {
        let counts = [live, shadowed, tombstones].map(|it| format!("{}\t{}", it.count, it.bytes));
        return out.line(format_args!("{}\t{}", counts.join("\t"), out.data.key(prefix)));
    }
    let KeyFields { keyspace, key: prefix, .. } = out.data.key_fields(prefix);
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
