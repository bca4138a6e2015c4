//! Measures the peak of a store's resident memory, for the table in docs/reference/benchmarks.md.
//!
//! Usage, on Linux: `cargo bench -q --no-default-features --bench memory`
//!
//! The store holds twice its budget. Each figure comes from a new process, which makes random gets in
//! ten rounds. In the mixture, it also overwrites a third of the keys after each round.
#![allow(clippy::disallowed_methods, reason = "the benchmark starts processes and reads /proc")]

mod harness;

use std::path::Path;
use std::process::Command;

use beachdb::{Db, Options};

const VALUE_SIZES: [u64; 6] = [100, 100, 500, 3000, 3000, 12_000];
const ROUNDS: u64 = 10;

fn main() -> beachdb::Result<()> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    if let [dir, work, budget_mib, readers] = &words[..] {
        let number = |word: &str| word.parse().expect("a number");
        let peak = measure(dir.as_ref(), work == "mixture", number(budget_mib), number(readers))?;
        print!(" {} MiB |", peak >> 20);
        return Ok(());
    }

    println!(
        "| Budget | Read-only, 1 reader | Read-only, 8 readers | Mixture, 1 reader | Mixture, 8 readers |"
    );
    println!("|---:|---:|---:|---:|---:|");
    let budgets_mib: &[u64] = if harness::is_measuring() { &[32, 64, 256] } else { &[4] };
    for &budget_mib in budgets_mib {
        let dir = tempfile::tempdir().expect("a directory");
        let db = Options::new().memory_size(budget_mib << 20).open(dir.path())?;
        let mut seed = 1;
        for key in 0..key_count(budget_mib) {
            put(&db, key, &mut seed)?;
        }
        db.close()?;

        print!("| {budget_mib} MiB |");
        for work in ["read-only", "mixture"] {
            for readers in ["1", "8"] {
                let mut command = Command::new(std::env::current_exe().expect("this program"));
                command.arg(dir.path()).args([work, &budget_mib.to_string(), readers]);
                let output = command.output().expect("a process");
                assert!(output.status.success(), "{output:?}");
                print!("{}", String::from_utf8_lossy(&output.stdout));
            }
        }
        println!();
    }
    Ok(())
}

/// Returns the peak of the resident memory, in bytes.
fn measure(dir: &Path, writes: bool, budget_mib: u64, readers: u64) -> beachdb::Result<u64> {
    let keys = key_count(budget_mib);
    let options = Options::new().memory_size(budget_mib << 20);
    let db = &if writes { options.open(dir)? } else { options.open_read_only(dir)? };
    let overwrites = if writes { keys / 3 } else { 0 };

    let mut seed = 2;
    let mut peak = 0;
    for _ in 0..ROUNDS {
        std::thread::scope(|scope| {
            for _ in 0..readers {
                let mut seed = random(&mut seed).rotate_left(32);
                scope.spawn(move || {
                    for _ in 0..4 * keys / readers {
                        db.get((random(&mut seed) % keys).to_be_bytes()).expect("a get");
                    }
                });
            }
        });
        peak = peak.max(resident_bytes());

        for count in 0..overwrites {
            put(db, random(&mut seed) % keys, &mut seed)?;
            if count % 256 == 0 {
                peak = peak.max(resident_bytes());
            }
        }
    }
    Ok(peak)
}

fn key_count(budget_mib: u64) -> u64 {
    (budget_mib << 20) / 1500
}

fn put(db: &Db, key: u64, seed: &mut u64) -> beachdb::Result<()> {
    let size = VALUE_SIZES[random(seed) as usize % VALUE_SIZES.len()] + random(seed) % 100;
    let value: Vec<u8> = (0..size / 8).flat_map(|_| random(seed).to_le_bytes()).collect();
    db.put_buffered(key.to_be_bytes(), value).map(drop)
}

/// Returns the resident heap and stacks, without the program's code.
fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find(|line| line.starts_with("RssAnon")).expect("RssAnon");
    line.split_whitespace().nth(1).and_then(|it| it.parse::<u64>().ok()).expect("a size") << 10
}

fn random(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}
