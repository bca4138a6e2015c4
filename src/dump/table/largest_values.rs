//! Finds and prints the keys of the largest values, for `beach-sstDump histogram`.

use std::path::{Path, PathBuf};

use crate::SeqNo;
use crate::cli::{ByteString, CliResult, Output, TextTable, fields};

/// The number of values that are listed.
const VALUES_SHOWN: usize = 10;

/// The entry of a large value.
pub(super) struct LargeValue {
    /// The label of the keyspace or column family, unless that is the default one.
    pub(super) keyspace: Option<String>,
    pub(super) key: Vec<u8>,
    pub(super) seqno: SeqNo,
}

/// The largest values so far, with their sizes and SSTables, largest first.
#[derive(Default)]
pub(super) struct LargestValues(Vec<(usize, PathBuf, LargeValue)>);

impl LargestValues {
    /// Keeps a value if it is among the largest. `entry` is called only in that case.
    pub(super) fn offer(&mut self, size: usize, path: &Path, entry: impl FnOnce() -> LargeValue) {
        let rank = self.0.partition_point(|(other_size, ..)| *other_size >= size);
        if rank < VALUES_SHOWN {
            self.0.insert(rank, (size, path.to_owned(), entry()));
            self.0.truncate(VALUES_SHOWN);
        }
    }

    pub(super) fn print(&self, out: &mut Output) -> CliResult<()> {
        if self.0.is_empty() {
            return Ok(());
        }

        let mut table = TextTable::new("bytes\tseqno\tSSTable\tkey");
        for (size, path, LargeValue { keyspace, key, seqno }) in &self.0 {
            out.report(fields!(
                "largest_value",
                keyspace,
                key: ByteString(key),
                seqno,
                size,
                path: ByteString::of(path),
            ))?;
            let name = path.file_name().unwrap_or_default().display();
            let label = keyspace.as_ref().map_or(String::new(), |name| format!("[{name}] "));
            table.row(format_args!("{size}\t{seqno}\t{name}\t{label}{}", out.data.user_key(key)));
        }

        out.line("largest values:")?;
        out.table(&table)?;
        out.line("")
    }
}
