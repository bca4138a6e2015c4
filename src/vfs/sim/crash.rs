//! Simulates power loss: a crash plan describes which unsynced changes survive, and this module
//! builds the resulting disk image.
//!
//! A real disk could legally leave each of these images, so every guarantee of the store must hold
//! on them. Synced bytes and names survive, and the plan decides the outcome of all later changes.
//! A plan's choices depend only on its seed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strum::VariantArray;

use super::content::{FileContent, mix};
use super::disk::{DataOp, Dir, DirEntry, Disk, FileState, Inode, NameChange, NameOp, Names};

/// What happens to the writes since each file's last sync.
///
/// A change of size also counts as a write. If a file's new size survives but the new bytes do not,
/// those bytes read as zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray, Serialize, Deserialize)]
pub enum DataPlan {
    /// No write survives: each file is as it was at its last sync.
    LoseAll,
    /// All writes survive.
    KeepAll,
    /// A prefix of the writes survives, in the order in which they were made across all files.
    Prefix,
    /// All writes but one survive.
    DropOne,
    /// One write is torn at a random byte. Earlier writes survive, and later writes are lost. Half
    /// of the time the torn write is the last write.
    TearLast,
    /// As [`DataPlan::TearLast`], but the write is torn at a 512-byte sector boundary.
    TearSector,
    /// The last write of each file is lost, but the file keeps its size. Appended bytes read as
    /// zeros.
    ZeroTail,
    /// The last write of each file is replaced by garbage, either entirely or from a sector
    /// boundary on.
    GarbageTail,
    /// Each 512-byte sector independently keeps only its first few writes, possibly none.
    Subset512,
    /// As [`DataPlan::Subset512`], with pages of 4096 bytes.
    Subset4096,
    /// Only the last write of each file survives.
    LastOnly,
}

impl DataPlan {
    /// Every plan.
    pub const ALL: &[DataPlan] = <DataPlan as strum::VariantArray>::VARIANTS;
}

/// What happens to the directory entries created, renamed and removed since each directory's last
/// sync.
///
/// A rename is atomic, except under [`DirPlan::RenameBoth`], and replaces its target entirely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, VariantArray, Serialize, Deserialize)]
pub enum DirPlan {
    /// No operation survives.
    LoseAll,
    /// All operations survive.
    KeepAll,
    /// A prefix of the operations survives, in their order across all directories.
    Prefix,
    /// Each operation survives or is lost, independently.
    Subset,
    /// All operations survive except removals.
    UndoRemoves,
    /// All operations survive, but renamed files keep their old name too.
    RenameBoth,
}

impl DirPlan {
    /// Every plan.
    pub const ALL: &[DirPlan] = <DirPlan as strum::VariantArray>::VARIANTS;
}

/// One way to lose power.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CrashPlan {
    /// What happens to unsynced writes.
    pub data: DataPlan,
    /// What happens to unsynced directory entries.
    #[serde(rename = "names")]
    pub dir: DirPlan,
    /// Determines every choice that the plans leave open.
    pub seed: u64,
}

impl CrashPlan {
    /// Exactly what was synced survives.
    pub const LOSE_ALL: CrashPlan =
        CrashPlan { data: DataPlan::LoseAll, dir: DirPlan::LoseAll, seed: 0 };

    /// Everything survives, and is durable afterwards.
    pub const KEEP_ALL: CrashPlan =
        CrashPlan { data: DataPlan::KeepAll, dir: DirPlan::KeepAll, seed: 0 };

    /// Every data plan with every directory plan.
    pub fn all(seed: u64) -> impl Iterator<Item = CrashPlan> {
        DataPlan::ALL.iter().flat_map(move |&data| {
            DirPlan::ALL.iter().map(move |&dir| CrashPlan { data, dir, seed })
        })
    }
}

/// Returns the disk after the power loss, with no pending changes.
pub(super) fn image(disk: &Disk, plan: &CrashPlan) -> Disk {
    let names = NamePlan::new(disk, plan.dir, CrashRng::new(plan.seed, 1));
    let mut image = disk.blank();
    let mut inodes = BTreeSet::new();
    // A directory sorts after its parent, so whether the parent survives is already known.
    for (path, dir) in &disk.dirs {
        if !is_named(&image, path) {
            continue;
        }
        let names = names.image(dir);
        inodes.extend(names.values().filter_map(DirEntry::inode));
        image.dirs.insert(path.clone(), Arc::new(Dir::durable(names)));
    }

    let data = ContentPlan::new(disk, &inodes, plan.data, CrashRng::new(plan.seed, 2));
    for inode in inodes {
        if let Some(file) = disk.files.get(&inode) {
            let content = data.image(inode, file);
            image.files.insert(inode, Arc::new(FileState::durable(content)));
        }
    }
    image
}

/// Whether the disk image under construction has a directory entry for this path.
fn is_named(image: &Disk, path: &str) -> bool {
    let (parent, name) = match path.rsplit_once('/') {
        Some(parts) => parts,
        None if path.is_empty() => return true,
        None => ("", path),
    };
    image.dirs.get(parent).is_some_and(|dir| dir.live.get(name) == Some(&DirEntry::Dir))
}

/// Decides which unsynced changes of directory entries survive.
struct NamePlan {
    plan: DirPlan,
    /// The sequence numbers of the surviving operations, for the plans that choose among them.
    kept: BTreeSet<u64>,
}

impl NamePlan {
    fn new(disk: &Disk, plan: DirPlan, mut rng: CrashRng) -> NamePlan {
        let changes = disk.dirs.values().flat_map(|dir| &dir.pending);
        let mut kept: BTreeSet<u64> = changes.map(|change| change.seq).collect();
        match plan {
            DirPlan::Prefix => {
                let count = rng.index(kept.len() + 1);
                kept = kept.into_iter().take(count).collect();
            }
            DirPlan::Subset => kept.retain(|_| rng.coin()),
            _ => {}
        }
        NamePlan { plan, kept }
    }

    fn image(&self, dir: &Dir) -> Names {
        let mut names = dir.durable.clone();
        for change in dir.pending.iter().filter(|change| self.keeps(change)) {
            change.apply(&mut names);
        }
        names
    }

    fn keeps(&self, change: &NameChange) -> bool {
        match self.plan {
            DirPlan::LoseAll => false,
            DirPlan::KeepAll => true,
            DirPlan::Prefix | DirPlan::Subset => self.kept.contains(&change.seq),
            DirPlan::UndoRemoves => change.cause != NameOp::Remove,
            DirPlan::RenameBoth => change.cause != NameOp::Rename || change.link,
        }
    }
}

/// What happens to one write.
#[derive(Clone, Copy, Debug)]
enum WriteOutcome {
    Kept,
    Lost,
    /// Only this many leading bytes of the write are kept.
    Torn(usize),
    SizeOnly,
    /// The write is garbage, starting with the sector that contains its byte at index `from`.
    Garbage {
        from: usize,
        seed: u64,
    },
}

/// What happens to every pending write to the files of an image.
struct ContentPlan {
    /// The outcomes by sequence number. Writes without an entry are kept.
    outcomes: BTreeMap<u64, WriteOutcome>,
    /// For `Subset512` and `Subset4096`: the size of a sector or page, in bytes.
    unit: Option<u64>,
    rng: CrashRng,
}

/// A change of a file's content that has not been synced.
#[derive(Clone, Copy)]
struct PendingWrite<'a> {
    seq: u64,
    inode: Inode,
    op: &'a DataOp,
}

impl ContentPlan {
    fn new(
        disk: &Disk,
        inodes: &BTreeSet<Inode>,
        plan: DataPlan,
        mut rng: CrashRng,
    ) -> ContentPlan {
        let mut ops: Vec<PendingWrite<'_>> = Vec::new();
        for inode in inodes {
            let Some(file) = disk.files.get(inode) else { continue };
            for change in &file.pending {
                ops.push(PendingWrite { seq: change.seq, inode: *inode, op: &change.op });
            }
        }
        ops.sort_unstable_by_key(|write| write.seq);

        let unit = match plan {
            DataPlan::Subset512 => Some(512),
            DataPlan::Subset4096 => Some(4096),
            _ => None,
        };
        ContentPlan { outcomes: outcomes(&ops, plan, &mut rng), unit, rng }
    }

    fn image(&self, inode: Inode, file: &FileState) -> Arc<FileContent> {
        if let Some(unit) = self.unit {
            return Arc::new(subset_image(file, unit, self.rng.for_inode(inode)));
        }
        if self.outcomes.is_empty() && !file.lost {
            return Arc::clone(&file.live);
        }
        let mut content = Arc::clone(&file.durable);
        for change in &file.pending {
            let outcome = self.outcomes.get(&change.seq).copied().unwrap_or(WriteOutcome::Kept);
            apply_outcome(outcome, &change.op, &mut content);
        }
        content
    }
}

/// The outcomes that are not [`WriteOutcome::Kept`], by sequence number.
fn outcomes(
    ops: &[PendingWrite<'_>],
    plan: DataPlan,
    rng: &mut CrashRng,
) -> BTreeMap<u64, WriteOutcome> {
    match plan {
        DataPlan::LoseAll => lost_from(ops, 0),
        DataPlan::KeepAll | DataPlan::Subset512 | DataPlan::Subset4096 => BTreeMap::new(),
        DataPlan::Prefix => lost_from(ops, rng.index(ops.len() + 1)),
        DataPlan::DropOne if ops.is_empty() => BTreeMap::new(),
        DataPlan::DropOne => BTreeMap::from([(ops[rng.index(ops.len())].seq, WriteOutcome::Lost)]),
        DataPlan::TearLast => torn(ops, 1, rng),
        DataPlan::TearSector => torn(ops, 512, rng),
        DataPlan::ZeroTail => {
            last_writes(ops).map(|(seq, _)| (seq, WriteOutcome::SizeOnly)).collect()
        }
        DataPlan::GarbageTail => {
            let mut outcomes = BTreeMap::new();
            for (seq, size) in last_writes(ops) {
                let from = if rng.coin() { 0 } else { rng.index(size.max(1)) };
                outcomes.insert(seq, WriteOutcome::Garbage { from, seed: rng.next_u64() });
            }
            outcomes
        }
        DataPlan::LastOnly => {
            let last: BTreeSet<u64> = last_writes(ops).map(|(seq, _)| seq).collect();
            lost_from(ops, 0).into_iter().filter(|(seq, _)| !last.contains(seq)).collect()
        }
    }
}

/// Marks the write at `index` and all later writes as lost.
fn lost_from(ops: &[PendingWrite<'_>], index: usize) -> BTreeMap<u64, WriteOutcome> {
    ops[index..].iter().map(|write| (write.seq, WriteOutcome::Lost)).collect()
}

/// Tears one write at a file offset that is a multiple of `unit`, and marks all later writes as
/// lost.
fn torn(ops: &[PendingWrite<'_>], unit: u64, rng: &mut CrashRng) -> BTreeMap<u64, WriteOutcome> {
    let writes: Vec<usize> =
        (0..ops.len()).filter(|&index| matches!(ops[index].op, DataOp::Write { .. })).collect();
    let Some(&last) = writes.last() else { return BTreeMap::new() };
    let index = if rng.coin() { last } else { writes[rng.index(writes.len())] };
    let mut outcomes = lost_from(ops, index);
    if let PendingWrite { seq, op: DataOp::Write { offset, bytes }, .. } = ops[index] {
        // Pick a random byte of the write, and round down to a multiple of `unit`. If that is
        // before the start of the write, none of the write is kept.
        let end = offset + rng.index(bytes.len() + 1) as u64;
        let cut = (end / unit * unit).saturating_sub(*offset);
        outcomes.insert(seq, WriteOutcome::Torn(cut as usize));
    }
    outcomes
}

/// The last write of each file: sequence number and size in bytes.
fn last_writes<'a>(ops: &[PendingWrite<'a>]) -> impl Iterator<Item = (u64, usize)> + use<'a> {
    let mut last = BTreeMap::new();
    for PendingWrite { seq, inode, op } in ops {
        if let DataOp::Write { bytes, .. } = op {
            last.insert(*inode, (*seq, bytes.len()));
        }
    }
    last.into_values()
}

/// Applies the part of a write that survives.
fn apply_outcome(outcome: WriteOutcome, op: &DataOp, content: &mut Arc<FileContent>) {
    match (outcome, op) {
        (WriteOutcome::Lost, _) => {}
        (WriteOutcome::Torn(size), DataOp::Write { offset, bytes }) => {
            Arc::make_mut(content).write_at(&bytes[..size.min(bytes.len())], *offset);
        }
        (WriteOutcome::SizeOnly, DataOp::Write { offset, bytes }) => {
            let size = content.size().max(offset + bytes.len() as u64);
            Arc::make_mut(content).set_size(size);
        }
        (WriteOutcome::Garbage { from, seed }, DataOp::Write { offset, bytes }) => {
            // Garbage fills whole sectors, so round down to a sector boundary.
            let from = ((offset + from as u64) / 512 * 512).saturating_sub(*offset) as usize;
            let mut bytes = bytes.to_vec();
            CrashRng::new(seed, 0).fill(&mut bytes[from..]);
            Arc::make_mut(content).write_at(&bytes, *offset);
        }
        (_, op) => op.apply(Arc::make_mut(content)),
    }
}

/// Returns the file's content after a crash in which each sector of `unit` bytes keeps only a
/// random prefix of the writes to it. The file either ends at the last surviving byte or has its
/// full size.
fn subset_image(file: &FileState, unit: u64, mut rng: CrashRng) -> FileContent {
    let writes = || file.pending.iter().flat_map(|change| split_by_unit(&change.op, unit));
    let mut left: BTreeMap<u64, usize> = BTreeMap::new();
    for (offset, _) in writes() {
        *left.entry(offset / unit).or_default() += 1;
    }
    // For each sector, choose how many of its writes survive.
    for count in left.values_mut() {
        *count = rng.index(*count + 1);
    }

    let mut content = FileContent::clone(&file.durable);
    let mut full_size = content.size();
    for change in &file.pending {
        match &change.op {
            DataOp::Write { offset, bytes } => {
                full_size = full_size.max(offset + bytes.len() as u64);
            }
            DataOp::SetSize(size) => full_size = *size,
        }
    }

    for (offset, bytes) in writes() {
        if let Some(count) = left.get_mut(&(offset / unit))
            && *count > 0
        {
            *count -= 1;
            content.write_at(bytes, offset);
        }
    }
    if rng.coin() {
        content.set_size(full_size);
    }
    content
}

/// Splits a write at file offsets that are multiples of `unit`.
fn split_by_unit(op: &DataOp, unit: u64) -> impl Iterator<Item = (u64, &[u8])> {
    let (mut offset, mut bytes): (u64, &[u8]) = match op {
        DataOp::Write { offset, bytes } => (*offset, bytes),
        DataOp::SetSize(_) => (0, &[]),
    };
    std::iter::from_fn(move || {
        let size = (unit - offset % unit).min(bytes.len() as u64);
        let (piece, rest) = bytes.split_at(size as usize);
        let start = offset;
        offset += size;
        bytes = rest;
        (size > 0).then_some((start, piece))
    })
}

/// A deterministic random generator: hashes a counter with the seed.
#[derive(Clone, Copy, Debug)]
struct CrashRng {
    seed: u64,
    count: u64,
}

impl CrashRng {
    /// Creates an independent stream for each `purpose`, so that the choices of one plan do not
    /// shift those of another.
    fn new(seed: u64, purpose: u64) -> CrashRng {
        CrashRng { seed: mix(seed, purpose), count: 0 }
    }

    fn for_inode(self, inode: Inode) -> CrashRng {
        CrashRng::new(self.seed, inode.0)
    }

    fn next_u64(&mut self) -> u64 {
        self.count += 1;
        mix(self.seed, self.count)
    }

    fn coin(&mut self) -> bool {
        self.next_u64() & 1 == 0
    }

    /// A number below `count`, which must not be 0.
    fn index(&mut self, count: usize) -> usize {
        (self.next_u64() % count as u64) as usize
    }

    fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            let random = self.next_u64().to_le_bytes();
            chunk.copy_from_slice(&random[..chunk.len()]);
        }
    }
}
