//! Appends calls to the record, with the bytes read back from the real files, and enforces the
//! limits on its size.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::handle::{Handle, PAGE_SIZE};
use super::outside::SyncedOutside;
use super::tree::Tree;
use super::{CALL_COUNT_MAX, IgnoreRule, RECORD_SIZE_MAX};
use crate::crash::states::{Call, Effect, NodeId, NodeKind, Record, SyncScope};
use crate::crash::tester::output_pattern::OutputPattern;
use crate::crash::tester::tree::attributes;
use crate::lab::error::{TestError, TestResult};

/// This many bytes of a hole count as one byte towards [`RECORD_SIZE_MAX`]. A hole takes a pointer
/// for each page, in each of the snapshots that the search keeps.
const HOLE_DISCOUNT: u64 = 8;

pub(super) struct RecordBuilder<'a> {
    pub(super) tree: Tree,
    pub(super) is_ignored: IgnoreRule<'a>,
    pub(super) synced_outside: SyncedOutside,
    dir: &'a Path,
    /// The record so far. Its output may end with an unfinished line.
    pub(super) record: Record,
    /// The number of printed bytes that belong to whole lines.
    lines_size: usize,
    /// The bytes that have been counted towards [`RECORD_SIZE_MAX`].
    pub(super) size: u64,
    /// The largest size that each file has had.
    peak_sizes: HashMap<NodeId, u64>,
    pub(super) output_pattern: OutputPattern,
    /// The file of the program's latest write.
    pub(super) last_written: Option<NodeId>,
    /// Whether the starting contents are still being read. They change the tree, but add no calls.
    is_scanning: bool,
}

impl<'a> RecordBuilder<'a> {
    /// Begins a record with the present contents of `dir`.
    pub(super) fn scan(dir: &'a Path, is_ignored: IgnoreRule<'a>) -> TestResult<RecordBuilder<'a>> {
        let mut builder = RecordBuilder {
            tree: Tree::default(),
            is_ignored,
            synced_outside: SyncedOutside::default(),
            dir,
            record: Record::default(),
            lines_size: 0,
            output_pattern: OutputPattern::default(),
            last_written: None,
            size: 0,
            peak_sizes: HashMap::new(),
            is_scanning: true,
        };

        let root = Handle::open(dir).and_then(|root| root.ok_or(io::ErrorKind::NotFound.into()));
        builder.import(root.map_err(TestError::file("read", dir))?, PathBuf::new())?;
        for (id, node) in builder.record.nodes.iter_mut().enumerate() {
            node.kind = builder.tree.contents(id).clone();
        }
        builder.is_scanning = false;
        Ok(builder)
    }

    /// Returns the output after the last newline.
    pub(super) fn unfinished_line(&self) -> &[u8] {
        &self.record.printed[self.lines_size..]
    }

    /// Returns the record, and closes all its files.
    pub(super) fn finish(mut self) -> Record {
        self.record.printed.truncate(self.lines_size);
        self.record
    }

    pub(super) fn call_count(&self) -> usize {
        self.record.calls.len()
    }

    /// Adds an empty node without a name. `path` is where it is going to be.
    pub(super) fn add_node(&mut self, handle: Handle, path: PathBuf) -> TestResult<NodeId> {
        let handle = handle.into_readable().map_err(|error| self.read_error(&path, error))?;
        self.record.nodes.push(handle.node.clone());
        Ok(self.tree.add(handle, path))
    }

    /// Records that the program wrote this range of a file.
    pub(super) fn write(
        &mut self,
        verb: &'static str,
        node: NodeId,
        range: Range<u64>,
        is_durable: bool,
    ) -> TestResult {
        if range.is_empty() {
            return Ok(());
        }
        self.count_range(node, &range)?;
        let bytes = self.inspect(node, |handle| handle.read(&range))?;
        self.push_for(verb, node, Effect::Write { node, offset: range.start, bytes, is_durable })
    }

    /// Records the real size of a file, if it differs from the recorded size.
    pub(super) fn update_size(&mut self, verb: &'static str, node: NodeId) -> TestResult {
        let size = self.inspect(node, Handle::metadata)?.len();
        if !matches!(self.tree.contents(node), NodeKind::File(content) if content.size() != size) {
            return Ok(());
        }
        self.count_range(node, &(size..size))?;
        self.push_for(verb, node, Effect::Resize { node, size })
    }

    /// Records the real permissions, owner and modification time of a node.
    pub(super) fn update_attributes(&mut self, verb: &'static str, node: NodeId) -> TestResult {
        let attributes = attributes::of(&self.inspect(node, Handle::metadata)?);
        self.push_for(verb, node, Effect::SetAttributes { node, attributes })
    }

    /// Marks the calls from `first` on as stores whose order is unknown.
    pub(super) fn join_stores(&mut self, first: usize) {
        for call in self.record.calls.iter_mut().skip(first + 1) {
            call.joins_previous = true;
        }
    }

    /// Records one write for each page of a real file that differs from the record. Returns the
    /// number of bytes that were compared.
    pub(super) fn update_pages(&mut self, verb: &'static str, node: NodeId) -> TestResult<u64> {
        let mut compared_size = 0;
        for chunk in self.inspect(node, |handle| handle.data_chunks(0..u64::MAX))? {
            let real = self.inspect(node, |handle| handle.read(&chunk))?;
            let mut recorded = vec![0; real.len()];
            if let NodeKind::File(content) = self.tree.contents(node) {
                content.read_at(&mut recorded, chunk.start);
            }
            compared_size += real.len() as u64;

            let pages = real.chunks(PAGE_SIZE as usize).zip(recorded.chunks(PAGE_SIZE as usize));
            for (index, (real, recorded)) in pages.enumerate() {
                let Some(changed) = changed_range(real, recorded) else { continue };
                let offset = chunk.start + index as u64 * PAGE_SIZE + changed.start as u64;
                let bytes = real[changed].to_vec();
                self.count_range(node, &(offset..offset + bytes.len() as u64))?;
                let effect = Effect::Write { node, offset, bytes, is_durable: false };
                self.push_for(verb, node, effect)?;
            }
        }
        Ok(compared_size)
    }

    /// Records a sync that has returned, and that started after `began` calls.
    pub(super) fn sync(
        &mut self,
        verb: &'static str,
        scope: SyncScope,
        began: usize,
    ) -> TestResult {
        let path = match &scope {
            SyncScope::Node(node) | SyncScope::Data(node) | SyncScope::Range(node, _) => {
                shown(&self.tree.path(*node))
            }
            SyncScope::Everything => String::new(),
        };
        self.push(Call::new(verb, path, Effect::Sync { scope, began }))
    }

    /// Appends a range of the output file to the printed bytes, and records each line that this
    /// completes. Where the bytes are in the file does not matter, so the output behaves like a pipe
    /// even if the program truncates or overwrites the file through `/dev/stdout`.
    pub(super) fn print(&mut self, output: &Handle, range: Range<u64>) -> TestResult {
        self.count(range.end - range.start)?;
        let bytes = output.read(&range).map_err(TestError::trying("read the program's output"))?;
        self.output_pattern.add_write(&bytes);

        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.record.printed.extend_from_slice(part);
            if part.ends_with(b"\n") {
                let line = self.lines_size..self.record.printed.len();
                self.lines_size = line.end;
                let effect = Effect::Print(line);
                self.push(Call::new("print", String::new(), effect))?;
            }
        }
        Ok(())
    }

    pub(super) fn push(&mut self, mut call: Call) -> TestResult {
        self.tree.apply(&call.effect);
        if self.is_scanning {
            return Ok(());
        }
        if self.record.calls.len() == CALL_COUNT_MAX {
            let reason =
                "the program made more than 1,000,000 calls, which is the limit of a record";
            return Err(TestError::Unrecordable {
                reason: reason.to_owned(),
                advice: "test a shorter run",
            });
        }

        if let Effect::Write { node, .. } = call.effect {
            self.last_written = Some(node);
        }
        if let Some(node) = call.effect.sync_target() {
            self.output_pattern.add_change();
            let metadata = self.inspect(node, Handle::metadata)?;
            call.modified_ns = Some(attributes::of(&metadata).modified_ns);
        }
        self.record.calls.push(call);
        Ok(())
    }

    /// Reads something from the real file or directory of a node.
    pub(super) fn inspect<T>(
        &self,
        node: NodeId,
        read: impl FnOnce(&Handle) -> io::Result<T>,
    ) -> TestResult<T> {
        read(self.tree.handle(node)).map_err(|error| self.read_error(&self.tree.path(node), error))
    }

    fn read_error(&self, path: &Path, error: io::Error) -> TestError {
        TestError::file("read", &self.dir.join(path))(error)
    }

    pub(super) fn push_for(
        &mut self,
        verb: &'static str,
        node: NodeId,
        effect: Effect,
    ) -> TestResult {
        self.push(Call::new(verb, shown(&self.tree.path(node)), effect))
    }

    /// Counts a range that is written to a file, and any new hole before it.
    fn count_range(&mut self, node: NodeId, range: &Range<u64>) -> TestResult {
        let peak_size = self.peak_sizes.entry(node).or_default();
        let hole_size = range.start.saturating_sub(*peak_size);
        *peak_size = range.end.max(*peak_size);
        self.count(range.end - range.start + hole_size / HOLE_DISCOUNT)
    }

    /// Counts bytes towards the limit. This must happen before memory is allocated for them.
    fn count(&mut self, size: u64) -> TestResult {
        self.size = self.size.saturating_add(size);
        if self.size <= RECORD_SIZE_MAX {
            return Ok(());
        }
        let reason = format!(
            "the starting contents, the written bytes and the output exceed {} GiB, which is the \
             limit of a record",
            RECORD_SIZE_MAX >> 30
        );
        let advice = "test with less data, or leave files out with --ignore";
        Err(TestError::Unrecordable { reason, advice })
    }
}

/// Formats a relative path for [`Call::path`].
pub(super) fn shown(path: &Path) -> String {
    if path.as_os_str().is_empty() {
        return ".".to_owned();
    }
    path.to_string_lossy().into_owned()
}

/// Returns the range from the first to the last byte that differs between two pages.
fn changed_range(real: &[u8], recorded: &[u8]) -> Option<Range<usize>> {
    // Most pages are unchanged, and this comparison is much faster than the search below.
    if real == recorded {
        return None;
    }
    let differs = |index: &usize| real[*index] != recorded[*index];
    let first = (0..real.len()).find(differs)?;
    let last = (0..real.len()).rfind(differs)?;
    Some(first..last + 1)
}
