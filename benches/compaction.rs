//! Benchmarks the merge step of a compaction: `cargo bench --bench compaction [ROUNDS]`.
//!
//! The input is 400,000 entries with 16-byte keys and 100-byte values, and half of each value is
//! compressible. The entries are spread over several SSTables and merged into SSTables of 16 MiB.
//! Throughput is in megabytes of keys and values read per second of this thread's CPU time,
//! including system calls. Each result is the median of the rounds.
//!
//! With "shuffled" inputs, adjacent keys come from random SSTables, so every block is decoded. With
//! "stretches", a thousand consecutive keys come from the same SSTable, so most blocks are copied.

#![allow(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

mod harness;

use std::path::Path;
use std::sync::Arc;

use beachdb::Result;
use beachdb::engine::compaction::run::{MergePlan, Merged, OlderTables, run};
use beachdb::format::filename;
use beachdb::format::key::Trailer;
use beachdb::format::table::Origin;
use beachdb::table::{Compression, Table, TableMeta, TableOrigin, TableWriter, WriterOptions};
use beachdb::types::{FileId, FileNumber, Level, SeqNo, StoreId, ValueKind};
use beachdb::vfs::Vfs;
use beachdb::vfs::os::OsVfs;
use harness::{Key, binary, cpu_ns, decimal, median, scatter};

/// Returns the index of the input SSTable that gets the `n`th key.
type Spread = fn(n: u64, tables: u64) -> u64;

struct Dir<'a> {
    vfs: OsVfs,
    path: &'a Path,
    next: u64,
}

impl Dir<'_> {
    fn writer(&mut self, compression: Compression) -> Result<TableWriter> {
        self.next += 1;
        let origin = TableOrigin {
            store: StoreId(1),
            number: FileNumber(self.next),
            id: FileId(scatter(self.next)),
            level: Level(1),
            origin: Origin::Compaction,
            job: 1,
            inputs: Vec::new(),
            created_ms: 0,
        };
        let file = self.vfs.create(&self.path.join(filename::table(FileNumber(self.next))))?;
        let options = WriterOptions { compression, ..WriterOptions::default() };
        Ok(TableWriter::new(file, options, origin))
    }

    fn open(&self, meta: &TableMeta) -> Result<Arc<Table>> {
        let path = self.path.join(filename::table(meta.number));
        Table::open(&self.vfs, &path, meta, None).map(Arc::new)
    }

    fn remove(&self, meta: &TableMeta) -> Result<()> {
        self.vfs.remove(&self.path.join(filename::table(meta.number)))
    }

    /// Distributes the keys over `count` new SSTables, and opens them.
    fn inputs(
        &mut self,
        keys: &[Key],
        count: u64,
        spread: Spread,
        form: Compression,
    ) -> Result<Vec<Arc<Table>>> {
        let mut writers: Vec<_> = (0..count).map(|_| self.writer(form)).collect::<Result<_>>()?;
        let mut value = [b'v'; 100];
        for (n, key) in (0..).zip(keys) {
            for (i, chunk) in (0..).zip(value[..50].chunks_mut(8)) {
                chunk.copy_from_slice(&scatter(n * 7 + i).to_le_bytes()[..chunk.len()]);
            }
            let trailer = Trailer::new(SeqNo(n + 1), ValueKind::Put);
            writers[spread(n, count) as usize].add(key, trailer, &value)?;
        }
        writers.into_iter().map(|writer| self.open(&writer.finish()?)).collect()
    }

    fn merge(&mut self, inputs: &[Arc<Table>], form: Compression) -> Result<(Merged, f64)> {
        let plan = MergePlan {
            runs: inputs.iter().map(|table| vec![Arc::clone(table)]).collect(),
            snapshots: &[],
            now_ms: 0,
            older: OlderTables::default(),
            ranges: None,
            applied_upto: SeqNo::ZERO,
            is_needed: &|_| true,
            below: &[],
            table_size: 16 << 20,
        };
        let start = cpu_ns();
        let merged = run(plan, &mut || self.writer(form), &mut |_, _| Ok(()))?;
        Ok((merged, (cpu_ns() - start) as f64))
    }
}

fn shuffled(n: u64, tables: u64) -> u64 {
    scatter(scatter(n)) % tables
}

fn stretches(n: u64, tables: u64) -> u64 {
    n / 1000 % tables
}

fn main() -> Result<()> {
    let (count, rounds) = harness::entries_and_rounds(400_000, 5);

    let temporary = tempfile::tempdir().expect("a directory for the tables");
    let mut dir = Dir { vfs: OsVfs, path: temporary.path(), next: 0 };
    let mut scattered: Vec<Key> = (0..count).map(binary).collect();
    scattered.sort_unstable();
    let keys = [("binary", scattered), ("decimal", (0..count).map(|n| decimal(n * 10)).collect())];
    let spreads: [(&str, Spread); 2] = [("shuffled", shuffled), ("stretches", stretches)];
    let raw = (count * 116) as f64;
    println!("keys     inputs     form  ways   MB/s  ns a pair  blocks copied");
    for (keys_name, keys) in &keys {
        for (spread_name, spread) in spreads {
            for form in [Compression::None, Compression::Lz4] {
                for ways in [1, 2, 4, 8] {
                    let inputs = dir.inputs(keys, ways, spread, form)?;
                    let mut times = Vec::new();
                    let mut copied = 0;
                    for _ in 0..rounds {
                        let (merged, ns) = dir.merge(&inputs, form)?;
                        times.push(ns);
                        copied = merged.blocks_copied * 100 / merged.blocks_in;
                        merged.tables.iter().try_for_each(|table| dir.remove(table))?;
                    }
                    inputs.iter().try_for_each(|table| dir.remove(table.meta()))?;
                    let ns = median(times);
                    let (rate, pair) = (raw * 1e3 / ns, ns / count as f64);
                    println!(
                        "{keys_name:<8} {spread_name:<10} {form:<5} {ways:>4} {rate:>6.0} {pair:>10.0} {copied:>13}%"
                    );
                }
            }
        }
    }
    Ok(())
}
