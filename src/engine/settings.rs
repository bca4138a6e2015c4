//! The settings that a store can save, and their names and values as text.

pub(super) mod file;

use std::ops::RangeInclusive;

use strum::VariantArray as _;

use super::compaction::Strategy;
use crate::format::BottomCompression;
use crate::table::Compression;
use crate::types::parse_size;

/// The sizes of memtables and SSTables that can be saved, in bytes.
const SIZES: RangeInclusive<u64> = 1..=4 << 30;

/// The sizes of data blocks that can be chosen, in bytes.
pub(super) const BLOCK_SIZES: RangeInclusive<u64> = 1..=1 << 20;

/// With more bits for each key, a Bloom filter only grows.
const BLOOM_BITS_MAX: u32 = 32;

/// The strategies that can be saved, by name. FIFO is missing, because it deletes data.
const STRATEGIES: [(&str, Strategy); 3] = [
    ("hybrid", Strategy::Hybrid),
    ("leveled", Strategy::Leveled),
    ("tiered", Strategy::SizeTiered),
];

/// The value that removes a saved setting.
const DEFAULT: &str = "default";

/// The value that turns compression off in every level.
const NONE: &str = "none";

/// The settings that are saved in a store. A field is `None` if that setting is not saved.
///
/// Every program that opens the store uses them, unless its [`Options`](crate::Options) choose that
/// very setting. See [`Db::save_settings`](crate::Db::save_settings).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Settings {
    /// See [`Options::strategy`](crate::Options::strategy). [`Strategy::Fifo`] cannot be saved.
    pub strategy: Option<Strategy>,
    /// See [`Options::memtable_size`](crate::Options::memtable_size). At most 4 GiB. Unlike that
    /// option, it does not change the default of `old_logs_size`.
    pub memtable_size: Option<u64>,
    /// See [`Options::table_size`](crate::Options::table_size). At most 4 GiB.
    pub table_size: Option<u64>,
    /// The bits for each key in the Bloom filters of new SSTables. Default 10; at most 32. With 0, no
    /// Bloom filters are written.
    pub bloom_bits: Option<u32>,
    /// See [`Options::bottom_compression`](crate::Options::bottom_compression).
    pub bottom_compression: Option<BottomCompression>,
    /// See [`Options::old_logs_size`](crate::Options::old_logs_size).
    pub old_logs_size: Option<u64>,
    /// See [`Options::auto_compact`](crate::Options::auto_compact).
    pub auto_compact: Option<bool>,
    /// See [`Options::block_size`](crate::Options::block_size). At most 1 MiB.
    pub block_size: Option<u64>,
    /// See [`Options::compression`](crate::Options::compression).
    pub compression: Option<Compression>,
}

/// One setting, which is displayed as its name on the command line. `Compression` covers both fields for
/// compression in [`Settings`].
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::EnumString, strum::VariantArray,
)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Setting {
    Strategy,
    AutoCompact,
    Memtable,
    TableSize,
    BlockSize,
    BloomBits,
    Compression,
    OldLogs,
}

impl Setting {
    fn valid_values(self) -> &'static str {
        match self {
            Setting::Strategy => "hybrid, leveled or tiered",
            Setting::Memtable | Setting::TableSize => "a size from 1 byte to 4G, like 4K or 64M",
            Setting::AutoCompact => "on or off",
            Setting::BlockSize => "a size from 1 byte to 1M, like 64 or 16K",
            Setting::BloomBits => "a number from 0 to 32",
            Setting::Compression => "none, lz4 or zstd",
            Setting::OldLogs => "a size, like 0, 64M or 1G",
        }
    }
}

impl Settings {
    /// Returns these settings, completed with those of `other`.
    pub(crate) fn or(self, other: Settings) -> Settings {
        Settings {
            strategy: self.strategy.or(other.strategy),
            memtable_size: self.memtable_size.or(other.memtable_size),
            table_size: self.table_size.or(other.table_size),
            bloom_bits: self.bloom_bits.or(other.bloom_bits),
            bottom_compression: self.bottom_compression.or(other.bottom_compression),
            old_logs_size: self.old_logs_size.or(other.old_logs_size),
            auto_compact: self.auto_compact.or(other.auto_compact),
            block_size: self.block_size.or(other.block_size),
            compression: self.compression.or(other.compression),
        }
    }

    /// Returns a setting's value as text. Sizes are numbers of bytes.
    pub(crate) fn get(&self, setting: Setting) -> Option<String> {
        Some(match setting {
            Setting::Strategy => strategy_name(self.strategy?).to_owned(),
            Setting::Memtable => self.memtable_size?.to_string(),
            Setting::TableSize => self.table_size?.to_string(),
            Setting::BloomBits => self.bloom_bits?.to_string(),
            Setting::AutoCompact => if self.auto_compact? { "on" } else { "off" }.to_owned(),
            Setting::BlockSize => self.block_size?.to_string(),
            Setting::Compression => self.compression_name()?.to_owned(),
            Setting::OldLogs => self.old_logs_size?.to_string(),
        })
    }

    /// Returns the name of the compression that most of the data gets.
    pub(crate) fn compression_name(&self) -> Option<&'static str> {
        match (self.bottom_compression, self.compression) {
            (None | Some(BottomCompression::Inherit), Some(Compression::None)) => Some(NONE),
            (None, None) => None,
            (bottom, _) => Some(bottom.unwrap_or_default().name()),
        }
    }

    /// Applies a change of the form `NAME=VALUE`. The error lists the valid names or values.
    #[cfg(feature = "cli")]
    pub(crate) fn apply(&mut self, change: &str) -> Result<(), String> {
        let (name, value) = change.split_once('=').unwrap_or((change, ""));
        let Ok(setting) = name.parse() else {
            let names: Vec<_> = Setting::VARIANTS.iter().map(Setting::to_string).collect();
            return Err(format!("unknown setting {name:?}: the settings are {}", names.join(", ")));
        };
        if !change.contains('=') {
            return Err(format!("{name} has no value: write {name}=VALUE, without spaces"));
        }
        self.set(setting, value)
    }

    /// Applies changes that [`Settings::apply`] has already accepted.
    #[cfg(feature = "cli")]
    pub(crate) fn apply_all(&mut self, changes: &[String]) {
        for change in changes {
            self.apply(change).expect("the change was checked");
        }
    }

    /// Sets a setting from text, or removes it if the text is `default`.
    fn set(&mut self, setting: Setting, text: &str) -> Result<(), String> {
        let size = |text: &str| parse_size(text).ok().filter(|size| SIZES.contains(size));
        let bits = |text: &str| text.parse().ok().filter(|bits| *bits <= BLOOM_BITS_MAX);
        let any_size = |text: &str| parse_size(text).ok();
        let block = |text: &str| parse_size(text).ok().filter(|size| BLOCK_SIZES.contains(size));

        match setting {
            Setting::Strategy => self.strategy = parse(setting, text, parse_strategy)?,
            Setting::Memtable => self.memtable_size = parse(setting, text, size)?,
            Setting::TableSize => self.table_size = parse(setting, text, size)?,
            Setting::BloomBits => self.bloom_bits = parse(setting, text, bits)?,
            Setting::AutoCompact => self.auto_compact = parse(setting, text, parse_switch)?,
            Setting::BlockSize => self.block_size = parse(setting, text, block)?,
            Setting::Compression if text == NONE => {
                self.bottom_compression = None;
                self.compression = Some(Compression::None);
            }
            Setting::Compression => {
                self.bottom_compression = parse(setting, text, parse_compression)?;
                self.compression = None;
            }
            Setting::OldLogs => self.old_logs_size = parse(setting, text, any_size)?,
        }
        Ok(())
    }

    /// Checks that every value could be read back after saving it.
    pub(super) fn check(&self) -> Result<(), String> {
        for &setting in Setting::VARIANTS {
            if let Some(text) = self.get(setting) {
                Settings::default().set(setting, &text)?;
            }
        }
        Ok(())
    }
}

/// Parses a setting's value with `parser`. Returns `None` for the text `default`.
fn parse<T>(
    setting: Setting,
    text: &str,
    parser: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, String> {
    if text == DEFAULT {
        return Ok(None);
    }
    match parser(text) {
        Some(value) => Ok(Some(value)),
        None => Err(format!(
            "invalid {setting} {text:?}: give {}; {setting}={DEFAULT} removes the setting",
            setting.valid_values()
        )),
    }
}

fn strategy_name(strategy: Strategy) -> &'static str {
    STRATEGIES.iter().find(|(_, it)| *it == strategy).map_or("fifo", |(name, _)| name)
}

fn parse_strategy(text: &str) -> Option<Strategy> {
    STRATEGIES.iter().find(|(name, _)| *name == text).map(|(_, strategy)| *strategy)
}

fn parse_switch(text: &str) -> Option<bool> {
    match text {
        "on" => Some(true),
        "off" => Some(false),
        _ => None,
    }
}

fn parse_compression(text: &str) -> Option<BottomCompression> {
    [BottomCompression::Inherit, BottomCompression::Zstd].into_iter().find(|it| it.name() == text)
}
