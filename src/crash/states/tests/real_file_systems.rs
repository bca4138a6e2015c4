//! Compares the models with real file systems.
//!
//! A random script runs on a loop image. The image is copied while it is mounted, which leaves what a
//! power cut would, and the kernel recovers the copy. The test then searches all states of the model
//! for the recovered one. Commits and writebacks that the record does not show stand in for the
//! kernel's own timers.
#![allow(clippy::disallowed_methods, reason = "these tests use real file systems")]

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use rustix::fs::{CWD, FallocateFlags, RenameFlags, fallocate, renameat_with, syncfs};
use tempfile::TempDir;

use super::builder::{OLD, RecordBuilder};
use super::rules_of;
use crate::crash::states::image::{CrashState, ImageBuilder, Tear};
use crate::crash::states::model::{PAGE_SIZE, Rules};
use crate::crash::states::{DiskModel, DiskState, Effect, EntryKind, Record};
use crate::lab::SeededRng;
use crate::support::process::Command;
use crate::support::skips::{Need, require};

const START: &str = "a:6000 b:10 d/";
const FILES: [&str; 4] = ["a", "b", "c", "d/e"];

/// Scripts whose outcomes programs most often get wrong. Random scripts follow them.
const KNOWN_SCRIPTS: [&str; 8] = [
    "write b 10 100; fsync .",
    "create c; write c 0 9000; rename c a; fsync .",
    "create c; fallocate c 5000; write c 0 5000; rename c a; fsync .",
    "create c; write c 0 5000; exchange c a; fsync .",
    "create c; write c 0 5000; fsync c; rename c a; fsync a",
    "create c; write c 0 5000; writeback c; create d/e; fsync d/e; rename c a; fsync .",
    "truncate a 100; write a 100 50; hidden-writeback a",
    "chmod a 448; hidden-commit; create c; fsync a",
];

/// The mode and the bytes of each file. The mode is 0 unless the script has changed it.
type Files = BTreeMap<PathBuf, (u32, Vec<u8>)>;

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

/// Writes a file's dirty pages to the device, and waits for them.
#[expect(unsafe_code, reason = "rustix lacks this call")]
fn write_back(file: &File) -> io::Result<()> {
    // SAFETY: the call takes no pointer.
    match unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, 7) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// A mounted loop image, which is unmounted on drop.
struct LoopDisk {
    home: TempDir,
    options: &'static str,
}

impl LoopDisk {
    /// `make` is the command that creates the file system. Returns `None` if it cannot be mounted.
    fn create(make: &str, size_mib: u64, options: &'static str) -> Option<LoopDisk> {
        let disk = LoopDisk { home: tempfile::tempdir().unwrap(), options };
        fs::create_dir(disk.top()).unwrap();
        File::create(disk.image()).unwrap().set_len(size_mib << 20).unwrap();
        let is_made =
            succeeds(Command::new("sh").args(["-c", &format!("{make} \"$0\"")]).arg(disk.image()));
        require(Need::DiskImages, is_made && disk.mount()).then_some(disk)
    }

    fn image(&self) -> PathBuf {
        self.home.path().join("image")
    }

    fn top(&self) -> PathBuf {
        self.home.path().join("top")
    }

    fn mount(&self) -> bool {
        succeeds(Command::new("mount").args(["-o", self.options]).args([self.image(), self.top()]))
    }

    /// Retries for ten seconds. A child process of another test inherits this test's open files, and
    /// keeps the file system busy until it has started its program.
    fn unmount(&self) {
        let deadline = Instant::now() + Duration::from_secs(10);
        loop {
            let output = Command::new("umount").arg(self.top()).output().unwrap();
            if output.status.success() {
                return;
            }
            assert!(Instant::now() < deadline, "{}", String::from_utf8_lossy(&output.stderr));
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Replaces the mounted image with the recovery of a copy.
    fn cut_power(&self) {
        let copy = self.home.path().join("copy");
        let version = || fs::metadata(self.image()).unwrap().modified().unwrap();
        // A copy is only a possible state of the disk if nothing was written meanwhile.
        let is_copied = |_| {
            let before = version();
            succeeds(Command::new("cp").arg("--sparse=always").args([&self.image(), &copy]))
                && version() == before
        };
        assert!((0..20).any(is_copied), "the image could not be copied");

        self.unmount();
        fs::rename(copy, self.image()).unwrap();
        assert!(self.mount(), "the kernel could not recover the image");
    }
}

impl Drop for LoopDisk {
    fn drop(&mut self) {
        succeeds(Command::new("umount").arg("-l").arg(self.top()));
    }
}

/// Returns a script with few enough writes that all its states can be listed.
fn random_script(seed: u64) -> String {
    let mut rng = SeededRng::new(seed, 0);
    let mut builder = RecordBuilder::new(START);
    let mut lines = Vec::new();
    let mut write_count = 0;
    for _ in 0..4 + rng.below(6) {
        let path = rng.one_of(&FILES);
        let to = rng.one_of(&FILES);
        let size =
            super::file(&builder.record.final_state(), path).map_or(0, |bytes| bytes.len() as u64);
        let offset = if rng.below(2) == 0 { size } else { rng.below(size + 2000) };
        let length = if rng.below(2) == 0 { 1 + rng.below(100) } else { 1 + rng.below(4500) };

        let line = match rng.below(20) {
            _ if !builder.exists(path) => format!("create {path}"),
            0..=5 if write_count < 3 => format!("write {path} {offset} {length}"),
            6 if write_count < 3 => format!("dsync {path} {offset} {length}"),
            7 => format!("truncate {path} {}", rng.below(2) * rng.below(size + 2000)),
            8 => format!("fallocate {path} {}", size + length),
            9 | 10 if path != to => format!("rename {path} {to}"),
            11 if path != to && builder.exists(to) => format!("exchange {path} {to}"),
            12 => format!("unlink {path}"),
            13 => format!("chmod {path} {}", 0o700 + rng.below(8)),
            14 | 15 => format!("{} {path}", rng.one_of(&["fsync", "fdatasync", "writeback"])),
            16 | 17 => format!("fsync {}", rng.one_of(&[".", "d"])),
            18 => format!("hidden-writeback {path}"),
            _ => "hidden-commit".to_owned(),
        };

        if line.starts_with("write ") || line.starts_with("dsync ") {
            write_count += 1;
        }
        if !line.starts_with("hidden") {
            builder.add(&line);
        }
        lines.push(line);
    }
    lines.join("; ")
}

/// Creates the starting contents in `dir`, runs a script there, and returns its record.
fn run(script: &str, dir: &Path) -> Record {
    fs::create_dir_all(dir.join("d")).unwrap();
    fs::write(dir.join("a"), [OLD; 6000]).unwrap();
    fs::write(dir.join("b"), [OLD; 10]).unwrap();
    syncfs(File::open(dir).unwrap()).unwrap();

    let mut builder = RecordBuilder::new(START);
    // Closing a truncated file starts its writeback, which would hide some states.
    let mut open_files = Vec::new();
    for line in script.split("; ") {
        let words: Vec<&str> = line.split(' ').collect();
        let path = dir.join(words.get(1).unwrap_or(&".."));
        let number = |index: usize| words[index].parse::<u64>().unwrap();
        let mut open = |flags: i32| {
            let file = File::options()
                .read(true)
                .write(!path.is_dir())
                .custom_flags(flags)
                .open(&path)
                .unwrap();
            open_files.push(file.try_clone().unwrap());
            file
        };

        if !line.starts_with("hidden") {
            builder.add(line);
        }
        let done = match (words[0], builder.record.calls.last().map(|call| &call.effect)) {
            ("write", Some(Effect::Write { offset, bytes, .. })) => {
                open(0).write_all_at(bytes, *offset)
            }
            ("dsync", Some(Effect::Write { offset, bytes, .. })) => {
                open(libc::O_DSYNC).write_all_at(bytes, *offset)
            }
            ("create", _) => File::create_new(&path).map(drop),
            ("truncate", _) => open(0).set_len(number(2)),
            ("fallocate", _) => {
                fallocate(open(0), FallocateFlags::empty(), 0, number(2)).map_err(Into::into)
            }
            ("rename", _) => fs::rename(&path, dir.join(words[2])),
            ("exchange", _) => {
                renameat_with(CWD, &path, CWD, dir.join(words[2]), RenameFlags::EXCHANGE)
                    .map_err(Into::into)
            }
            ("unlink", _) => fs::remove_file(&path),
            ("chmod", _) => fs::set_permissions(&path, Permissions::from_mode(number(2) as u32)),
            ("fsync" | "hidden-commit", _) => open(0).sync_all(),
            ("fdatasync", _) => open(0).sync_data(),
            ("writeback" | "hidden-writeback", _) => write_back(&open(0)),
            _ => panic!("unknown call: {line}"),
        };
        done.unwrap();
    }
    builder.record
}

fn real_files(dir: &Path) -> Files {
    let read = |name: &str| {
        let mode = fs::metadata(dir.join(name)).ok()?.mode() & 0o777;
        // Only `chmod` makes a file executable.
        let mode = if mode & 0o100 == 0 { 0 } else { mode };
        Some((name.into(), (mode, fs::read(dir.join(name)).unwrap())))
    };
    FILES.into_iter().filter_map(read).collect()
}

fn model_files(disk: DiskState) -> Files {
    let files = disk.entries.into_iter().filter_map(|entry| match entry.kind {
        EntryKind::File(content) => Some((entry.path, (entry.attributes.mode, content.to_vec()))),
        _ => None,
    });
    files.collect()
}

/// Lists the states that a model allows at the end of a record.
struct States<'a> {
    record: &'a Record,
    rules: &'a Rules,
}

impl States<'_> {
    /// Whether `is_wanted` holds for a state that continues `state` from the call `index` on.
    fn any(
        &self,
        index: usize,
        state: &CrashState,
        is_wanted: &dyn Fn(&CrashState) -> bool,
    ) -> bool {
        if index == state.cut {
            return is_wanted(state);
        }

        let has_needs = self.rules.needs[index].iter().all(|needed| !state.lost.contains(needed));
        if has_needs && self.any(index + 1, state, is_wanted) {
            return true;
        }
        if !self.rules.is_pending(index, state.cut) {
            return false;
        }

        // The call is lost, either in part or wholly.
        let tears = self.tears(index, state, has_needs);
        for tear in tears.into_iter().map(Some).chain([None]) {
            let mut next = state.clone();
            next.lost.push(index);
            next.tears.extend(tear);
            if self.any(index + 1, &next, is_wanted) {
                return true;
            }
        }
        false
    }

    /// Returns every combination of a call's pages with a size. If the changes that the call needs
    /// are lost, it has no size, and only pages that no lost truncation has freed.
    fn tears(&self, call: usize, state: &CrashState, has_needs: bool) -> Vec<Tear> {
        let written = &self.rules.written[call];
        if written.is_empty() {
            return Vec::new();
        }

        let target = self.record.calls[call].effect.sync_target();
        let mut end = written.end;
        if !has_needs {
            for index in &state.lost {
                if let Effect::Resize { node, size } = self.record.calls[*index].effect
                    && Some(node) == target
                {
                    end = end.min(size);
                }
            }
        }
        let pages: Vec<u64> = (written.start / PAGE_SIZE..end.div_ceil(PAGE_SIZE)).collect();

        let mut sizes = vec![None];
        if self.rules.is_append[call] && has_needs {
            sizes.extend(
                (PAGE_SIZE..written.end).step_by(PAGE_SIZE as usize).chain([written.end]).map(Some),
            );
        }

        let mut tears = Vec::new();
        for subset in 0..1 << pages.len() {
            let chosen = pages.iter().enumerate().filter(|(bit, _)| subset >> bit & 1 == 1);
            let kept: Vec<_> =
                chosen.map(|(_, page)| page * PAGE_SIZE..(page + 1) * PAGE_SIZE).collect();
            tears.extend(sizes.iter().map(|size| Tear { call, kept: kept.clone(), size: *size }));
        }
        tears
    }
}

/// Runs the known scripts and `count` random ones. `BEACH_SCRIPTS` sets a larger count.
fn assert_model_allows_recoveries(disk: &LoopDisk, model: DiskModel, count: u64) {
    let count = std::env::var("BEACH_SCRIPTS").map_or(count, |text| text.parse().unwrap());
    let scripts = KNOWN_SCRIPTS.map(str::to_owned).into_iter().chain((0..count).map(random_script));
    let mut unexplained = Vec::new();
    let mut loss_count = 0;
    for (number, script) in scripts.enumerate() {
        let dir = disk.top().join(number.to_string());
        let record = run(&script, &dir);
        disk.cut_power();
        let recovered = real_files(&dir);
        fs::remove_dir_all(&dir).unwrap();

        let rules = rules_of(&record, model);
        let images = ImageBuilder::new(&record);
        let is_recovered =
            |state: &CrashState| model_files(images.build(state, &rules)) == recovered;
        let intact = CrashState::intact(record.calls.len());
        if !is_recovered(&intact) {
            loss_count += 1;
        }
        let states = States { record: &record, rules: &rules };
        if !states.any(0, &intact, &is_recovered) {
            let runs = |bytes: &[u8]| {
                Vec::from_iter(bytes.chunk_by(u8::eq).map(|run| (run[0], run.len())))
            };
            let files = Vec::from_iter(
                recovered.iter().map(|(path, (mode, bytes))| (path, mode, runs(bytes))),
            );
            unexplained.push(format!("{script}\n    left {files:?}"));
        }
    }

    assert!(unexplained.is_empty(), "the model lacks these states:\n{}", unexplained.join("\n"));
    assert!(loss_count > count / 4, "only {loss_count} power cuts lost anything");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_ext4_model_allows_every_state_that_ext4_recovers() {
    let make = "mkfs.ext4 -q -b 4096 -E lazy_itable_init=0,lazy_journal_init=0";
    if let Some(disk) = LoopDisk::create(make, 16, "loop") {
        assert_model_allows_recoveries(&disk, DiskModel::Ext4, 60);
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_posix_model_allows_every_state_that_xfs_recovers() {
    if let Some(disk) = LoopDisk::create("mkfs.xfs -q", 300, "loop") {
        assert_model_allows_recoveries(&disk, DiskModel::Posix, 15);
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_posix_model_allows_every_state_that_btrfs_recovers() {
    if let Some(disk) = LoopDisk::create("mkfs.btrfs -q", 120, "loop") {
        assert_model_allows_recoveries(&disk, DiskModel::Posix, 15);
    }
}
