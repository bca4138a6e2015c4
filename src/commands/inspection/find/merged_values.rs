//! The merged values that `find` prints for keys with merge operands.

use super::view::FindView;
use crate::cli::{ByteString, CliResult, Output, fields};
use crate::foreign::store::ForeignStore;
use crate::foreign::store::merge::Merger;
use crate::inspect::find::FindItem;
use crate::inspect::versions::DeadReason;
use crate::types::SeqNo;

/// Follows the versions that `find` lists, and prints each merged value after the versions of its
/// key.
pub(super) struct MergedValues {
    store: Option<ForeignStore>,
    prints_values: bool,
    key: Vec<u8>,
    /// The sequence number of the key's newest version that a read reaches.
    newest: Option<SeqNo>,
    merger: Option<Merger>,
    pub(super) count: u64,
}

impl MergedValues {
    pub(super) fn new(store: Option<ForeignStore>, prints_values: bool) -> Self {
        MergedValues { store, prints_values, key: Vec::new(), newest: None, merger: None, count: 0 }
    }

    /// Takes note of an item. Call this before the item is printed.
    pub(super) fn observe(
        &mut self,
        item: &FindItem<'_>,
        view: Option<&mut FindView>,
        out: &mut Output,
    ) -> CliResult<()> {
        let FindItem::Version(version, ..) = item else { return Ok(()) };
        if self.store.is_none() {
            return Ok(());
        }

        if self.key != version.key {
            self.end_key(view, out)?;
            version.key.clone_into(&mut self.key);
        }
        if self.newest.is_none() && version.dead.is_none_or(DeadReason::is_read_if_foreign) {
            self.newest = Some(version.seqno);
            if version.detail.is_operand && version.is_value() {
                self.merger = self.store.as_ref().and_then(|store| store.merger(version.key));
            }
        }
        if let Some(merger) = &mut self.merger {
            merger.add(version);
        }
        Ok(())
    }

    /// Prints the merged value of the current key, whose versions have all been observed.
    pub(super) fn end_key(
        &mut self,
        view: Option<&mut FindView>,
        out: &mut Output,
    ) -> CliResult<()> {
        let newest = self.newest.take();
        let merged = self.merger.take().and_then(Merger::finish);
        let (Some(seqno), Some(value)) = (newest, merged) else { return Ok(()) };
        self.count += 1;
        if !self.prints_values {
            return Ok(());
        }

        if out.is_json() {
            let key = out.data.key_fields(&self.key);
            let decoded = out.data.decoded(&value);
            return out.report(fields!("merged", ..key, seqno, value: ByteString(&value), decoded));
        }
        let value = out.data.value(&value);
        if let Some(view) = view {
            return view.note(out, format!("result  {value}"));
        }
        out.line(format!("{}\t#{seqno}\tRESULT\t{value}\treturned\t-", out.data.key(&self.key)))
    }
}
