//! Reads the settings that affect reads from the OPTIONS file of RocksDB or Pebble.

use std::collections::HashMap;
use std::mem::{replace, take};
use std::path::Path;

use super::files::ForeignName;
use super::merge::{MergeKind, MergeSettings};
use super::ttl::Lifetime;
use crate::error::Result;
use crate::foreign::format::edit::printable_name;
use crate::format::keyspace::DEFAULT_NAME;
use crate::vfs::{self, Vfs, open_if_exists};

/// The number of bytes that are read. Each column family takes about 6 KiB.
const SIZE_MAX: u64 = 64 << 20;

/// The options that name other directories.
const DIR_OPTIONS: [&str; 5] = ["wal_dir", "secondary_dir", "db_paths", "cf_paths", "blob_dir"];

/// The settings in a store's newest OPTIONS file.
#[derive(Debug, Default)]
pub(super) struct StoreOptions {
    /// The number of the file, or 0 if the store has no OPTIONS file.
    pub(super) number: u64,
    /// Whether the store is known not to use RocksDB's `TransactionDB`.
    pub(super) lacks_transactions: bool,
    /// Whether a column family keeps timestamps out of its SSTables, and so may switch them on.
    pub(super) may_switch_timestamps: bool,
    /// Whether a clean close records the number after that of the last WAL, although no WAL has it.
    pub(super) marks_clean_close: bool,
    /// The column families that have a merge operator or a TTL, by name.
    pub(super) families: HashMap<String, FamilyOptions>,
    dirs: HashMap<&'static str, String>,
}

#[derive(Debug, Default)]
pub(super) struct FamilyOptions {
    pub(super) merge: MergeSettings,
    /// This is `None` unless the store is a TTL database.
    pub(super) lifetime: Option<Lifetime>,
}

impl StoreOptions {
    /// Reads the newest OPTIONS file among `names`.
    pub(super) fn read(vfs: &dyn Vfs, dir: &Path, names: &[String]) -> Result<StoreOptions> {
        let files = names.iter().filter(|name| ForeignName::of(name) == ForeignName::Options);
        let mut files: Vec<_> = files.map(|name| (number_in(name), name)).collect();
        files.sort_unstable();
        for (number, name) in files.into_iter().rev() {
            if let Some(file) = open_if_exists(vfs, &dir.join(name))? {
                let text = vfs::read_all(&*file, SIZE_MAX)?;
                return Ok(StoreOptions { number, ..StoreOptions::parse(&text) });
            }
        }
        Ok(StoreOptions::default())
    }

    /// Returns the directory that an option names.
    pub(super) fn dir(&self, option: &str) -> Option<&str> {
        self.dirs.get(option).map(String::as_str)
    }

    /// Returns a `name=value` line for each option that names a directory.
    pub(super) fn dir_lines(&self) -> impl Iterator<Item = String> {
        DIR_OPTIONS.iter().filter_map(|it| Some(format!("{it}={}", self.dir(it)?.escape_debug())))
    }

    fn parse(text: &[u8]) -> StoreOptions {
        let mut options = StoreOptions::default();
        let mut family = DEFAULT_NAME.to_owned();
        let mut current = FamilyOptions::default();
        let unescaped = |bytes| String::from_utf8_lossy(&unescape(bytes)).into_owned();

        for line in text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii) {
            if let Some(name) = between(line, "[CFOptions \"", "\"]") {
                let name = printable_name(&unescape(name));
                options.add_family(replace(&mut family, name), take(&mut current));
                continue;
            }
            let Some(equals) = line.iter().position(|byte| *byte == b'=') else { continue };
            match (&line[..equals], &line[equals + 1..]) {
                (_, []) => {}
                (b"allow_2pc", value) => options.lacks_transactions = value == b"false",
                (b"optimize_manifest_for_recovery", b"true") => options.marks_clean_close = true,
                (b"persist_user_defined_timestamps", b"false") => {
                    options.may_switch_timestamps = true
                }
                (b"merge_operator" | b"merger", value) => {
                    let wrapped = between(value, "{id=TtlMergeOperator;user_operator=", ";}");
                    current.merge = merge_settings(wrapped.unwrap_or(value));
                }
                (b"compaction_filter" | b"compaction_filter_factory", value) => {
                    current.lifetime = lifetime(value).or(current.lifetime);
                }
                (name, value) => {
                    if let Some(option) = DIR_OPTIONS.into_iter().find(|it| it.as_bytes() == name) {
                        options.dirs.insert(option, unescaped(value));
                    }
                }
            }
        }

        options.add_family(family, current);
        options
    }

    fn add_family(&mut self, name: String, family: FamilyOptions) {
        if family.merge.kind.is_some() || family.lifetime.is_some() {
            self.families.insert(name, family);
        }
    }
}

/// Returns the TTL in a compaction filter, if that is the filter of a TTL database. It has a bare
/// name, or the form `{id=NAME;…;ttl=SECONDS;}`.
fn lifetime(filter: &[u8]) -> Option<Lifetime> {
    let fields = str::from_utf8(between(filter, "{id=", ";}").unwrap_or(filter)).ok()?;
    let name = fields.split(';').next()?;
    if !["TtlCompactionFilterFactory", "TtlCompactionFilter", "Delete By TTL"].contains(&name) {
        return None;
    }

    let seconds =
        fields.rsplit(';').find_map(|field| field.strip_prefix("ttl=")?.parse::<i32>().ok());
    Some(match seconds {
        Some(seconds @ 1..) => Lifetime::Seconds(seconds.unsigned_abs().into()),
        Some(_) => Lifetime::Unlimited,
        None => Lifetime::Unknown,
    })
}

/// Returns the number in a name such as `OPTIONS-000007` or `MANIFEST-000005`, or else 0.
pub(super) fn number_in(name: &str) -> u64 {
    name.rsplit('-').next().and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

/// Parses an operator's bare name, or the form `{id=NAME;delimiter=TEXT;}`.
fn merge_settings(value: &[u8]) -> MergeSettings {
    // The delimiter may itself be a semicolon, so only the first semicolon separates fields.
    let fields = between(value, "{id=", "}").unwrap_or(value);
    let name_end = fields.iter().position(|byte| *byte == b';').unwrap_or(fields.len());
    let (name, rest) = fields.split_at(name_end);
    let kind = match name {
        b"StringAppendOperator" | b"StringAppendTESTOperator" => MergeKind::StringAppend,
        b"UInt64AddOperator" => MergeKind::Uint64Add,
        b"pebble.concatenate" => MergeKind::Concatenate,
        _ => return MergeSettings::default(),
    };
    MergeSettings { kind: Some(kind), delimiter: between(rest, ";delimiter=", ";").map(unescape) }
}

fn between<'a>(text: &'a [u8], start: &str, end: &str) -> Option<&'a [u8]> {
    text.strip_prefix(start.as_bytes())?.strip_suffix(end.as_bytes())
}

/// Removes RocksDB's backslash escapes.
fn unescape(text: &[u8]) -> Vec<u8> {
    let mut bytes = text.iter().copied();
    let next = || match bytes.next()? {
        b'\\' => bytes.next().map(|escaped| match escaped {
            b'n' => b'\n',
            b'r' => b'\r',
            other => other,
        }),
        byte => Some(byte),
    };
    std::iter::from_fn(next).collect()
}
