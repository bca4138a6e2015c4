//! The engines, each with LZ4 and filters of 10 bits a key if it has such things, and the same memory.

use std::path::Path;

use beachdb::{BottomCompression, Db, Durability, Options, WriteBatch};
use fjall::PersistMode;
use heed::types::Bytes;

use crate::rocksdb::RocksDb;
use crate::{Engine, Key, Seen};

const ROCKSDB_ZSTD: &str = "bottommost_compression=kZSTD;";
const ROCKSDB_DICTIONARY: &str =
    "bottommost_compression_opts={enabled=true;max_dict_bytes=16384;zstd_max_train_bytes=1048576};";
const ROCKSDB_BLOBS: &str = "enable_blob_files=true;enable_blob_garbage_collection=true;blob_compression_type=kLZ4Compression;";

pub fn open(name: &str, dir: &Path, cache: u64, memtable: u64) -> Box<dyn Engine> {
    match name {
        "beachdb" | "beachdb-zstd" => {
            let mut options = Options::new().cache_size(cache).memtable_size(memtable);
            if name == "beachdb-zstd" {
                options = options.bottom_compression(BottomCompression::Zstd);
            }
            Box::new(options.memory_size(cache + 3 * memtable + (48 << 20)).open(dir).unwrap())
        }
        "rocksdb" => Box::new(RocksDb::open(dir, cache, memtable, "")),
        "rocksdb-zstd" => Box::new(RocksDb::open(dir, cache, memtable, ROCKSDB_ZSTD)),
        "rocksdb-dictionary" => {
            let options = format!("{ROCKSDB_ZSTD}{ROCKSDB_DICTIONARY}");
            Box::new(RocksDb::open(dir, cache, memtable, &options))
        }
        "rocksdb-blobs" => Box::new(RocksDb::open(dir, cache, memtable, ROCKSDB_BLOBS)),
        "fjall" => {
            let db = fjall::Database::builder(dir).cache_size(cache).open().unwrap();
            let options = || fjall::KeyspaceCreateOptions::default().max_memtable_size(memtable);
            Box::new(Fjall(db.keyspace("default", options).unwrap(), db))
        }
        "lmdb" => {
            std::fs::create_dir_all(dir).unwrap();
            // SAFETY: nobody else has the files. Durable puts sync by themselves.
            let env = unsafe {
                let mut options = heed::EnvOpenOptions::new();
                let flags = heed::EnvFlags::NO_SYNC | heed::EnvFlags::WRITE_MAP;
                options.map_size(2 << 30).flags(flags).open(dir).unwrap()
            };
            // The database borrows its environment, which stays open until the process ends.
            let env: &'static heed::Env = Box::leak(Box::new(env));
            let created =
                env.create_databases_and_commit(env.write_txn().unwrap(), |opener, writing| {
                    opener
                        .create_database::<Bytes, Bytes>(writing, None)
                        .map(heed::CommitOrAbort::<_, ()>::Commit)
                });
            Box::new(Lmdb(created.unwrap().unwrap_commit(), env))
        }
        _ => panic!("no engine {name}"),
    }
}

impl Engine for Db {
    fn put(&self, key: &Key, value: &[u8], is_durable: bool) {
        let mut batch = WriteBatch::new();
        batch.put(&key[..], value);
        let durability = if is_durable { Durability::Sync } else { Durability::Buffered };
        self.write(batch, durability).unwrap();
    }

    fn delete(&self, key: &Key) {
        let mut batch = WriteBatch::new();
        batch.delete(&key[..]);
        self.write(batch, Durability::Buffered).unwrap();
    }

    fn scan(&self, is_forward: bool, seen: &mut Seen) -> u64 {
        let (mut cursor, mut count) = (self.cursor(), 0);
        if is_forward { cursor.first() } else { cursor.last() }.unwrap();
        while cursor.valid() {
            seen.add(cursor.value());
            if is_forward { cursor.next() } else { cursor.prev() }.unwrap();
            count += 1;
        }
        count
    }

    fn settle(&self) {
        self.flush().and_then(|()| self.wait_for_compactions()).unwrap();
    }

    fn sorted_runs(&self) -> Option<u64> {
        Some(self.stats().read_amplification)
    }

    fn get(&self, key: &Key, seen: &mut Seen) {
        self.get_with(&key[..], |value| seen.add(value)).unwrap();
    }

    fn get_many(&self, keys: &[Key], seen: &mut Seen) {
        let values = self.multi_get(keys.iter().map(|key| &key[..])).unwrap();
        for value in values.iter().flatten() {
            seen.add(value);
        }
    }

    fn seek(&self, keys: &mut dyn Iterator<Item = Key>, count: usize, seen: &mut Seen) {
        let mut cursor = self.cursor();
        for key in keys {
            cursor.seek(&key[..]).unwrap();
            for _ in 0..count {
                if cursor.valid() {
                    seen.add(cursor.value());
                    cursor.next().unwrap();
                }
            }
        }
    }
}

struct Fjall(fjall::Keyspace, fjall::Database);

impl Engine for Fjall {
    fn put(&self, key: &Key, value: &[u8], is_durable: bool) {
        self.0.insert(&key[..], value).unwrap();
        if is_durable {
            self.1.persist(PersistMode::SyncData).unwrap();
        }
    }

    fn delete(&self, key: &Key) {
        self.0.remove(&key[..]).unwrap();
    }

    fn scan(&self, is_forward: bool, seen: &mut Seen) -> u64 {
        let values = self.0.iter().map(|pair| pair.value().unwrap());
        if is_forward { seen.add_all(values) } else { seen.add_all(values.rev()) }
    }

    fn settle(&self) {
        self.0.rotate_memtable_and_wait().unwrap();
        while self.1.active_compactions() > 0 {
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    }

    fn get(&self, key: &Key, seen: &mut Seen) {
        self.0.get(&key[..]).unwrap().inspect(|value| seen.add(value));
    }

    fn seek(&self, keys: &mut dyn Iterator<Item = Key>, count: usize, seen: &mut Seen) {
        for key in keys {
            for pair in self.0.range(&key[..]..).take(count) {
                seen.add(&pair.value().unwrap());
            }
        }
    }
}

struct Lmdb(heed::Database<'static, Bytes, Bytes>, &'static heed::Env);

impl Engine for Lmdb {
    fn put(&self, key: &Key, value: &[u8], is_durable: bool) {
        let mut writing = self.1.write_txn().unwrap();
        self.0.put(&mut writing, key, value).unwrap();
        writing.commit().unwrap();
        if is_durable {
            self.settle();
        }
    }

    fn delete(&self, key: &Key) {
        let mut writing = self.1.write_txn().unwrap();
        self.0.delete(&mut writing, key).unwrap();
        writing.commit().unwrap();
    }

    fn scan(&self, is_forward: bool, seen: &mut Seen) -> u64 {
        let reading = self.1.read_txn().unwrap();
        if is_forward {
            seen.add_all(self.0.iter(&reading).unwrap().map(|pair| pair.unwrap().1))
        } else {
            seen.add_all(self.0.rev_iter(&reading).unwrap().map(|pair| pair.unwrap().1))
        }
    }

    fn settle(&self) {
        self.1.force_sync().unwrap();
    }

    fn get(&self, key: &Key, seen: &mut Seen) {
        self.get_many(std::slice::from_ref(key), seen);
    }

    fn get_many(&self, keys: &[Key], seen: &mut Seen) {
        let reading = self.1.read_txn().unwrap();
        for key in keys {
            if let Some(value) = self.0.get(&reading, key).unwrap() {
                seen.add(value);
            }
        }
    }

    fn seek(&self, keys: &mut dyn Iterator<Item = Key>, count: usize, seen: &mut Seen) {
        let reading = self.1.read_txn().unwrap();
        for key in keys {
            let range = (std::ops::Bound::Included(&key[..]), std::ops::Bound::Unbounded);
            let pairs = self.0.range(&reading, &range).unwrap();
            for pair in pairs.take(count) {
                seen.add(pair.unwrap().1);
            }
        }
    }
}
