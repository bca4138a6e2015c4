//! The type that describes every problem found in a store's files.
//!
//! A finding records what was found and where, why it is or is not a problem, and which command to
//! run next. Its code identifies the kind of problem; `docs/reference/error-codes.md` explains each code.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use serde::{Serialize, Serializer};

use crate::format::filename::{self, CLUSTER_LOG, CURRENT, FileName};
use crate::format::table::Handle;
use crate::shell_command::{ShellCommand, with_suffix};
use crate::types::Level;
use crate::vfs::Vfs as _;
use crate::vfs::os::OsVfs;

/// An anomaly in a file, or an inconsistency between files.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct Finding {
    /// What kind of problem it is.
    #[serde(flatten)]
    pub code: Code,
    /// The affected file, or the directory if the finding is not about a single file.
    #[serde(serialize_with = "crate::types::path")]
    pub path: PathBuf,
    /// The offset of the corrupt frame, block or field; `None` if the whole file is affected.
    pub offset: Option<u64>,
    /// The size of the affected region in bytes.
    pub size: Option<u64>,
    /// The level of the affected SSTable.
    pub level: Option<Level>,
    /// The smallest and the largest affected user key, both inclusive.
    #[serde(flatten, serialize_with = "first_and_last")]
    pub keys: Option<(Vec<u8>, Vec<u8>)>,
    /// What was found and what was expected.
    pub what: String,
    /// The reason why this is corruption, or why it is harmless. Empty if no explanation is needed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// Whether the finding is about another engine's files.
    #[serde(skip)]
    pub is_foreign: bool,
}

impl Finding {
    /// A finding about a file as a whole.
    #[must_use]
    pub fn new(code: Code, path: impl Into<PathBuf>, what: impl Into<String>) -> Finding {
        Finding {
            code,
            path: path.into(),
            offset: None,
            size: None,
            level: None,
            keys: None,
            what: what.into(),
            why: String::new(),
            is_foreign: false,
        }
    }

    /// Sets the position in the file.
    #[must_use]
    pub fn at(mut self, offset: u64, size: u64) -> Finding {
        self.offset = Some(offset);
        self.size = Some(size);
        self
    }

    #[must_use]
    pub(super) fn at_block(self, handle: Handle) -> Finding {
        self.at(handle.offset, u64::from(handle.size))
    }

    /// Sets the reason.
    #[must_use]
    pub fn because(mut self, why: impl Into<String>) -> Finding {
        self.why = why.into();
        self
    }

    /// Sets the level.
    #[must_use]
    pub fn in_level(mut self, level: Option<Level>) -> Finding {
        self.level = level;
        self
    }

    /// Sets the affected keys, first and last.
    #[must_use]
    pub fn of_keys(mut self, first: &[u8], last: &[u8]) -> Finding {
        self.keys = Some((first.to_vec(), last.to_vec()));
        self
    }

    /// Returns the description, followed by the reason if there is one.
    #[must_use]
    pub fn detail(&self) -> String {
        if self.why.is_empty() { self.what.clone() } else { format!("{}; {}", self.what, self.why) }
    }

    /// Returns the severity of the finding's code.
    #[must_use]
    pub fn severity(&self) -> Severity {
        self.code.severity()
    }

    /// Whether data or invariants are broken.
    #[must_use]
    pub fn is_corruption(&self) -> bool {
        self.severity() == Severity::Corruption
    }

    /// Whether the finding reports a corrected bit flip in another engine's block or record. No
    /// other finding about another engine's files has a non-empty `why`.
    pub(crate) fn is_bit_corrected(&self) -> bool {
        self.is_foreign && !self.why.is_empty()
    }

    /// The command to run next; none if nothing needs to be done.
    #[must_use]
    pub fn next_step(&self) -> Option<String> {
        let path = &self.path;
        let command = match self.code.next() {
            NextStep::Nothing => return None,
            next if self.is_foreign && !(self.is_bit_corrected() && next == NextStep::Doctor) => {
                return None;
            }
            _ if self.is_in_cluster_log() => ShellCommand::new("beach cluster remove --help"),
            // A store does not open with a salvaged WAL, so only a loose file is salvaged.
            NextStep::Salvage if !is_store(self.store_dir()) => {
                ShellCommand::new("beach-walDump salvage")
                    .path(path)
                    .option("-o", with_suffix(path, ".salvaged"))
            }
            NextStep::Doctor => ShellCommand::new("beach-sstDump doctor").path(path),
            NextStep::Repair | NextStep::Salvage => {
                ShellCommand::beach(self.store_dir()).words("repair")
            }
            NextStep::Check => ShellCommand::beach(self.store_dir()).words("check"),
        };
        Some(command.to_string())
    }

    /// Whether the finding is about a cluster member's Raft log. Repair is not advised there,
    /// because a repaired Raft log may lack entries that the member has acknowledged to its peers.
    fn is_in_cluster_log(&self) -> bool {
        let wal = self.store_dir();
        if wal.file_name().is_none_or(|name| name != CLUSTER_LOG) {
            return false;
        }
        wal.parent().is_some_and(|store| OsVfs.exists(&store.join(CURRENT)).unwrap_or(false))
    }

    /// Returns the store's directory: the parent of `path` if `path` names a store file, and
    /// otherwise `path` itself.
    fn store_dir(&self) -> &Path {
        let name = self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        match filename::parse(name) {
            FileName::Other => &self.path,
            _ => match self.path.parent() {
                Some(dir) if !dir.as_os_str().is_empty() => dir,
                _ => Path::new("."),
            },
        }
    }
}

/// Formats a finding, as in `db/000013.sst@0x1271: data block 7: checksum mismatch; one flipped bit
/// explains it`.
impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.path.display())?;
        if let Some(offset) = self.offset {
            write!(f, "@{offset:#x}")?;
        }
        write!(f, ": {}", self.detail())
    }
}

fn first_and_last<S: Serializer>(
    keys: &Option<(Vec<u8>, Vec<u8>)>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Fields<'a> {
        #[serde(serialize_with = "crate::types::bytes")]
        first: &'a [u8],
        #[serde(serialize_with = "crate::types::bytes")]
        last: &'a [u8],
    }
    keys.as_ref().map(|(first, last)| Fields { first, last }).serialize(serializer)
}

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, strum::Display, Serialize)]
#[strum(serialize_all = "lowercase")]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Unusual but explained: no data is lost, no invariant is broken.
    Notice,
    /// Data or an invariant is broken.
    #[strum(to_string = "corruption")]
    #[serde(rename = "damage")]
    Corruption,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextStep {
    Nothing,
    Salvage,
    Doctor,
    Repair,
    Check,
}

/// Declares the codes: name in Rust, printed name, severity, next step, title.
macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident = $id:literal, $severity:ident, $next:ident, $title:literal;)*) => {
        /// The kind of a finding. Codes are never reused.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Code {
            $(#[doc = $title] $name,)*
        }

        impl Code {
            /// All codes, in the order of their printed names.
            pub const ALL: &[Code] = &[$(Code::$name),*];

            /// The printed name: `BW002`.
            #[must_use]
            pub fn id(self) -> &'static str {
                match self { $(Code::$name => $id),* }
            }

            /// Returns the severity of findings with this code.
            #[must_use]
            pub fn severity(self) -> Severity {
                match self { $(Code::$name => Severity::$severity),* }
            }

            /// A short title.
            #[must_use]
            pub fn title(self) -> &'static str {
                match self { $(Code::$name => $title),* }
            }

            fn next(self) -> NextStep {
                match self { $(Code::$name => NextStep::$next),* }
            }
        }
    };
}

codes! {
    CurrentMissing = "BC001", Corruption, Repair, "CURRENT is missing";
    CurrentCorrupt = "BC002", Corruption, Repair, "CURRENT is corrupt";

    ManifestHeader = "BM001", Corruption, Repair, "a manifest's header is corrupt";
    ManifestFlip = "BM002", Corruption, Repair, "one flipped bit in a manifest";
    ManifestZeros = "BM003", Corruption, Repair, "zeros in a manifest";
    ManifestHole = "BM004", Corruption, Repair, "invalid bytes in a manifest";
    ManifestForeign = "BM005", Corruption, Repair, "a manifest holds an edit from another file";
    ManifestMisplaced = "BM006", Corruption, Repair, "a manifest holds a misplaced edit";
    ManifestCut = "BM007", Corruption, Repair, "a manifest is truncated";
    EditUnreadable = "BM008", Corruption, Repair, "an edit cannot be read";
    EditContradicts = "BM009", Corruption, Repair, "an edit contradicts earlier edits";
    ManifestStranger = "BM010", Corruption, Repair, "a manifest belongs to another store";
    ManifestTorn = "BM011", Notice, Nothing, "the torn tail of a manifest";
    ManifestMissing = "BM012", Corruption, Repair, "the manifest is missing";
    ManifestEmpty = "BM013", Corruption, Repair, "a manifest without an edit";
    ManifestOlder = "BM014", Corruption, Repair, "the manifest is out of date";

    FooterCorrupt = "BT001", Corruption, Doctor, "an SSTable's footer is corrupt";
    PropertiesCorrupt = "BT002", Corruption, Doctor, "an SSTable's properties are corrupt";
    FilterCorrupt = "BT003", Corruption, Doctor, "an SSTable's Bloom filter is corrupt";
    IndexCorrupt = "BT004", Corruption, Doctor, "an SSTable's index is corrupt";
    BlockCorrupt = "BT005", Corruption, Doctor, "a data block is corrupt";
    BlockMalformed = "BT006", Corruption, Repair, "an intact data block has invalid content";
    KeysDescend = "BT007", Corruption, Repair, "keys are out of order";
    IndexDisagrees = "BT008", Corruption, Repair, "the index does not match the data";
    FilterHides = "BT009", Corruption, Repair, "a Bloom filter excludes a key that exists";
    PropertiesDisagree = "BT010", Corruption, Repair, "the properties do not match the data";
    TableCut = "BT011", Corruption, Repair, "an SSTable has the wrong size";
    TableForeign = "BT012", Corruption, Repair, "an SSTable is not the file that the manifest references";
    TableMissing = "BT013", Corruption, Repair, "an SSTable is missing";
    TableDisagrees = "BT014", Corruption, Repair, "an SSTable does not match the manifest";
    TableUnchecked = "BT015", Notice, Nothing, "an SSTable has no checksums";

    WalHeader = "BW001", Corruption, Salvage, "a WAL's header is corrupt";
    WalFlip = "BW002", Corruption, Repair, "one flipped bit in a WAL";
    WalZeros = "BW003", Corruption, Salvage, "zeros in place of a frame in a WAL";
    WalHole = "BW004", Corruption, Salvage, "invalid bytes in a WAL";
    WalForeign = "BW005", Corruption, Salvage, "a WAL holds a frame from another file";
    WalMisplaced = "BW006", Corruption, Salvage, "a WAL holds a misplaced frame";
    WalCut = "BW007", Corruption, Salvage, "a WAL is truncated";
    RecordUnreadable = "BW008", Corruption, Salvage, "an intact frame has an invalid record";
    RecordOutOfOrder = "BW009", Corruption, Salvage, "sequence numbers are not consecutive";
    WalStranger = "BW010", Corruption, Repair, "a WAL is not the file that the manifest references";
    WalTorn = "BW011", Notice, Nothing, "the torn tail of a WAL";
    WalGap = "BW012", Notice, Nothing, "a gap left by a salvage";
    WalMissing = "BW013", Corruption, Repair, "a WAL is missing";
    WalsGap = "BW014", Corruption, Repair, "operations are missing between two WALs";
    OldWalCorrupt = "BW015", Notice, Nothing, "a retained WAL is corrupt";
    SeqnosSkipped = "BW016", Notice, Nothing, "sequence numbers are skipped before a RocksDB WAL";
    WalUnread = "BW017", Notice, Nothing, "another engine's WAL was not read";

    TablesOverlap = "BS001", Corruption, Repair, "two SSTables in a level overlap";
    SeqnoBeyond = "BS002", Corruption, Repair, "sequence numbers exceed the manifest's last sequence number";
    LevelsInverted = "BS003", Corruption, Repair, "an older version of a key hides a newer one";
    FileOfAnotherStore = "BS004", Corruption, Repair, "a file belongs to another store";
    FileNumberReused = "BS005", Corruption, Repair, "a file has a number that is not assigned yet";
    Orphan = "BS006", Notice, Nothing, "a file that the manifest does not reference";
    UnknownFile = "BS007", Notice, Nothing, "a file that does not belong to BeachDB";
    Leftover = "BS008", Notice, Nothing, "a temporary file was left over";
    Unexplained = "BS009", Corruption, Check, "unexplained bytes";
    Moved = "BS010", Notice, Check, "the store changed while it was read";
    Uncertain = "BS011", Notice, Nothing, "only the store's own application can determine the live data";
    BlobCorrupt = "BS012", Corruption, Nothing, "a value in a blob file is corrupt or missing";
    SettingsCorrupt = "BS013", Corruption, Nothing, "the saved settings are corrupt";
}

const FINDINGS: &str = include_str!("../../docs/reference/error-codes.md");

impl Code {
    /// Returns this code's page from `docs/reference/error-codes.md`, as Markdown without the heading.
    ///
    /// The page consists of the code's own section, the introduction to its group of codes and, for
    /// corruption, the instructions for repairing a store.
    #[must_use]
    pub fn page(self) -> &'static str {
        static PAGES: LazyLock<Vec<String>> =
            LazyLock::new(|| Code::ALL.iter().map(|code| code.compose_page()).collect());
        &PAGES[self as usize]
    }

    fn compose_page(self) -> String {
        let own = FINDINGS.find(&format!("\n### {self} "));
        let family = own.and_then(|own| FINDINGS[..own].rfind("\n## "));
        let repairing = match self.severity() {
            Severity::Corruption => FINDINGS.find("\n## Repairing\n"),
            Severity::Notice => None,
        };
        let sections = [own, family, repairing].into_iter().flatten().map(text_under_heading);
        sections.filter(|text| !text.is_empty()).collect::<Vec<_>>().join("\n\n")
    }
}

/// Returns the body of the section of [`FINDINGS`] whose heading follows the newline at offset
/// `line_break`.
fn text_under_heading(line_break: usize) -> &'static str {
    let rest = FINDINGS[line_break + 1..].split_once('\n').map_or("", |(_, rest)| rest);
    rest.split_once("\n#").map_or(rest, |(text, _)| text).trim()
}

/// Serializes code, severity and title.
impl Serialize for Code {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Fields {
            code: &'static str,
            severity: Severity,
            title: &'static str,
        }
        Fields { code: self.id(), severity: self.severity(), title: self.title() }
            .serialize(serializer)
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.id())
    }
}

impl std::str::FromStr for Code {
    type Err = String;

    fn from_str(text: &str) -> Result<Code, String> {
        let found = Code::ALL.iter().copied().find(|code| code.id().eq_ignore_ascii_case(text));
        found.ok_or_else(|| format!("unknown finding code \"{}\"", text.escape_debug()))
    }
}

/// Whether a directory holds a store, even one that has lost `CURRENT` or its manifest.
pub(crate) fn is_store(dir: &Path) -> bool {
    let names = OsVfs.list(dir).unwrap_or_default();
    names
        .iter()
        .any(|name| name == CURRENT || matches!(filename::parse(name), FileName::Manifest(_)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every code has a page with the three expected parts, and every page belongs to a code.
    #[test]
    fn every_code_has_a_page() {
        for code in Code::ALL {
            let page = code.page();
            for part in ["**Seen:**", "**Means:**", "**Do:**"] {
                assert!(page.contains(part), "{code} has no {part}");
            }
            let mark = if code.severity() == Severity::Notice { " (notice)" } else { "" };
            let heading = format!("### {code} · {}{mark}\n", code.title());
            assert!(FINDINGS.contains(&heading), "{code}");
            assert_eq!(code.id().parse(), Ok(*code));
        }
        assert_eq!(FINDINGS.matches("\n### B").count(), Code::ALL.len());
    }

    /// Each page includes the commands that it recommends, although `docs/reference/error-codes.md` lists
    /// them in one shared section.
    #[test]
    fn a_page_has_the_commands_that_it_advises() {
        let commands = [
            ("repair the store", "beach --db DIR repair"),
            ("salvage", "beach-walDump salvage FILE"),
            ("doctor", "beach-sstDump doctor FILE"),
        ];
        for code in Code::ALL {
            let advice = code.page().lines().find(|line| line.starts_with("**Do:**"));
            let advice = advice.expect("advice").to_lowercase();
            for (words, command) in commands {
                assert!(!advice.contains(words) || code.page().contains(command), "{code}");
            }
            assert_eq!(code.page().matches("**Do:**").count(), 1, "{code}");
        }
        assert!(!Code::WalTorn.page().contains("beach --db DIR repair"));
    }

    /// Tests one code for each kind of next step.
    #[test]
    fn the_next_step_names_the_file_or_its_store() {
        let step = |code, path: &str| Finding::new(code, path, "x").next_step();
        let is = |step: Option<String>, text: &str| assert_eq!(step.as_deref(), Some(text));
        is(step(Code::BlockCorrupt, "db/000007.sst"), "beach-sstDump doctor db/000007.sst");
        is(step(Code::CurrentMissing, "db/CURRENT"), "beach --db db repair");
        is(step(Code::CurrentMissing, "CURRENT"), "beach --db . repair");
        is(step(Code::TablesOverlap, "some/db"), "beach --db some/db repair");
        assert_eq!(step(Code::WalTorn, "db/000002.wal"), None);
    }
}
