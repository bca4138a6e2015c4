//! Fuzz tests with malformed files. Every decoder, every report and whole stores process the inputs
//! in `fuzz/corpus` and mutations of them, and must not panic or hang.
//!
//! `BEACH_HOSTILE_CASES=100000` sets the number of mutations for each target. A failing input is
//! saved beside the test program, so that it can be added to the corpus.

#![allow(clippy::disallowed_methods, reason = "tests read examples and note failures")]

#[path = "../../../tests/support/allocator.rs"]
mod allocator;
mod mutate;
mod seeds;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::{FuzzTarget, TARGETS};
use crate::support::by_tier;

/// The limit for one allocation, in bytes. It is far more than any corpus input needs, and far less
/// than a malicious length field requests.
const ALLOCATION_MAX: usize = 64 << 20;

/// A case that takes longer counts as hanging.
const CASE_MAX: Duration = Duration::from_secs(20);

/// The default number of mutations for a fast target (a decoder) and for a slow one (a whole file
/// or store).
const CASES: (usize, usize) = by_tier((60, 1), (3000, 60));

/// The limit for the total size of the corpus, in bytes.
const CORPUS_SIZE_MAX: u64 = 160 << 10;

fn corpus() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus")
}

/// Returns the corpus inputs for a target, sorted by name.
fn examples(target: &str) -> Vec<Vec<u8>> {
    let listed = fs::read_dir(corpus().join(target)).into_iter().flatten().flatten();
    let mut paths: Vec<_> = listed.map(|entry| entry.path()).collect();
    paths.sort();
    paths.iter().map(|path| fs::read(path).expect("an example")).collect()
}

fn cases_of(target: &str) -> usize {
    let slow = ["log", "manifest", "table", "store", "archive", "foreign_file", "foreign_store"]
        .contains(&target);
    let requested = std::env::var("BEACH_HOSTILE_CASES").ok().and_then(|cases| cases.parse().ok());
    requested.unwrap_or(if slow { CASES.1 } else { CASES.0 })
}

/// Runs one case. The error describes the failure and has the path of the saved input.
fn run((name, target): FuzzTarget, bytes: &[u8]) -> Result<(), String> {
    let begin = Instant::now();
    let (largest, outcome) =
        allocator::largest_in(|| catch_unwind(AssertUnwindSafe(|| target(bytes))));
    let why = if outcome.is_err() {
        "panicked".to_owned()
    } else if largest > ALLOCATION_MAX {
        format!("allocated {largest} bytes at once")
    } else if begin.elapsed() > CASE_MAX {
        format!("took {:?}", begin.elapsed())
    } else {
        return Ok(());
    };
    let program = std::env::current_exe().expect("the path of this program");
    let kept = program.with_file_name(format!("hostile-{name}"));
    let _ = fs::write(&kept, bytes);
    Err(format!("{name} {why}; the bytes are in {}", kept.display()))
}

fn campaign(target: FuzzTarget) -> Result<(), String> {
    let examples = examples(target.0);
    if examples.is_empty() {
        return Err(format!("{}: no examples", target.0));
    }
    for bytes in examples.iter().take(by_tier(4, usize::MAX)) {
        run(target, bytes)?;
    }
    let mut mutator = mutate::Mutator::new(target.0, &examples);
    for _ in 0..cases_of(target.0) {
        run(target, &mutator.next())?;
    }
    Ok(())
}

/// Each decoder gets thousands of mutations of valid input, some with correct checksums. Corrupt
/// stores are inspected, read, repaired, opened and written to. Nothing may panic, hang or make a
/// large allocation. Accepted input must survive a round trip through the encoder. An inspection or
/// a failed open must change no file.
#[test]
fn no_input_makes_a_reader_panic_hang_or_overallocate() {
    let failed: Vec<String> = TARGETS.iter().filter_map(|target| campaign(*target).err()).collect();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// The allocator records large allocations, both plain and zeroed, and starts afresh for each case.
/// Otherwise `ALLOCATION_MAX` would prove nothing.
#[test]
fn a_large_allocation_is_noticed() {
    let large = 3 * ALLOCATION_MAX;
    let (seen, _) = allocator::largest_in(|| std::hint::black_box(Vec::<u8>::with_capacity(large)));
    assert_eq!(seen, large);
    let (seen, _) = allocator::largest_in(|| std::hint::black_box(vec![0_u8; large]));
    assert_eq!(seen, large);
    let (seen, _) = allocator::largest_in(|| std::hint::black_box(vec![0_u8; 10]));
    assert_eq!(seen, 10);
}

/// A case fails if its target panics or makes a huge allocation, and passes otherwise.
#[test]
fn a_target_that_breaks_is_reported() {
    let large: fn(&[u8]) = |_| drop(std::hint::black_box(vec![0_u8; 2 * ALLOCATION_MAX]));
    assert!(
        run(("panics", |_| panic!("as it should")), b"x")
            .is_err_and(|why| why.contains("panicked"))
    );
    assert!(run(("large", large), b"x").is_err_and(|why| why.contains("allocated")));
    assert_eq!(run(("sound", |_| {}), b"x"), Ok(()));
}

/// `TARGETS` and `fuzz/fuzz_targets` have the same names, and the corpus is within its size limit.
#[test]
#[cfg_attr(not(all(feature = "server", unix)), ignore = "two targets need the server")]
fn every_target_is_fuzzed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz");
    let manifest =
        fs::read_to_string(root.join(".package/Cargo.toml")).expect("the manifest of the targets");
    let files = fs::read_dir(root.join("fuzz_targets")).expect("the targets").flatten();
    let mut files: Vec<String> =
        files.map(|file| file.file_name().to_string_lossy().replace(".rs", "")).collect();
    let mut names: Vec<String> = TARGETS.iter().map(|(name, _)| (*name).to_owned()).collect();
    files.sort();
    names.sort();
    assert_eq!(files, names);
    for name in &names {
        assert!(
            manifest.contains(&format!("name = \"{name}\"\n")),
            "{name} is not in the manifest"
        );
        let path = root.join(format!("fuzz_targets/{name}.rs"));
        let text = fs::read_to_string(path).expect("a target");
        assert!(text.contains(&format!("(\"{name}\", bytes)")), "{name} calls another");
    }
    let sizes = names.iter().flat_map(|name| examples(name)).map(|bytes| bytes.len() as u64);
    let size: u64 = sizes.sum();
    assert!(size <= CORPUS_SIZE_MAX, "the examples have {size} bytes");
}

/// Regenerates the corpus from `fixtures`: `cargo test --lib write_the_examples -- --ignored`.
#[test]
#[ignore = "changes the repository"]
fn write_the_examples() {
    for (target, name, bytes) in seeds::all() {
        let dir = corpus().join(target);
        fs::create_dir_all(&dir).expect("a directory");
        fs::write(dir.join(name), bytes).expect("an example");
    }
}
