//! RocksDB, through the few functions of its C library that are needed: building it takes an hour.

use std::ffi::{CStr, CString, c_char, c_void};
use std::path::Path;
use std::ptr::null_mut;

use crate::{Engine, Key, Seen};

type Handle = *mut c_void;
type Error = *mut *mut c_char;

#[link(name = "rocksdb")]
unsafe extern "C" {
    fn rocksdb_options_create() -> Handle;
    fn rocksdb_get_options_from_string(base: Handle, text: *const c_char, new: Handle, _: Error);
    fn rocksdb_open(options: Handle, dir: *const c_char, _: Error) -> Handle;
    fn rocksdb_close(db: Handle);
    fn rocksdb_property_value(db: Handle, name: *const c_char) -> *mut c_char;
    fn rocksdb_free(pointer: *mut c_void);
    fn rocksdb_readoptions_create() -> Handle;
    fn rocksdb_writeoptions_create() -> Handle;
    fn rocksdb_writeoptions_set_sync(options: Handle, sync: u8);
    fn rocksdb_wait_for_compact_options_create() -> Handle;
    fn rocksdb_wait_for_compact_options_set_flush(options: Handle, flush: u8);
    fn rocksdb_wait_for_compact(db: Handle, options: Handle, _: Error);
    fn rocksdb_put(
        db: Handle,
        _: Handle,
        key: *const u8,
        _: usize,
        value: *const u8,
        _: usize,
        _: Error,
    );
    fn rocksdb_delete(db: Handle, _: Handle, key: *const u8, _: usize, _: Error);
    fn rocksdb_get_pinned(db: Handle, _: Handle, key: *const u8, _: usize, _: Error) -> Handle;
    fn rocksdb_pinnableslice_value(value: Handle, size: &mut usize) -> *const u8;
    fn rocksdb_pinnableslice_destroy(value: Handle);
    fn rocksdb_get_default_column_family_handle(db: Handle) -> Handle;
    #[rustfmt::skip]
    fn rocksdb_batched_multi_get_cf(
        db: Handle,
        _: Handle,
        family: Handle,
        count: usize,
        keys: *const *const u8,
        sizes: *const usize,
        values: *mut Handle,
        _: Error,
        is_sorted: bool,
    );
    fn rocksdb_create_iterator(db: Handle, options: Handle) -> Handle;
    fn rocksdb_iter_seek(iter: Handle, key: *const u8, size: usize);
    fn rocksdb_iter_valid(iter: Handle) -> u8;
    fn rocksdb_iter_value(iter: Handle, size: &mut usize) -> *const u8;
    fn rocksdb_iter_seek_to_first(iter: Handle);
    fn rocksdb_iter_seek_to_last(iter: Handle);
    fn rocksdb_iter_prev(iter: Handle);
    fn rocksdb_iter_next(iter: Handle);
    fn rocksdb_iter_destroy(iter: Handle);
}

pub struct RocksDb {
    db: Handle,
    family: Handle,
    read: Handle,
    /// Buffered, and durable.
    write: [Handle; 2],
}

fn checked<T>(call: impl FnOnce(Error) -> T) -> T {
    let mut error = null_mut();
    let done = call(&raw mut error);
    assert!(error.is_null(), "{:?}", unsafe { CStr::from_ptr(error) });
    done
}

unsafe fn take(value: Handle, seen: &mut Seen) {
    let mut size = 0;
    if !value.is_null() {
        unsafe {
            let bytes = rocksdb_pinnableslice_value(value, &mut size);
            seen.add(std::slice::from_raw_parts(bytes, size));
            rocksdb_pinnableslice_destroy(value);
        }
    }
}

impl RocksDb {
    pub fn open(dir: &Path, cache: u64, memtable: u64, more_options: &str) -> RocksDb {
        let text = format!(
            "{more_options}create_if_missing=true;compression=kLZ4Compression;write_buffer_size={memtable};max_write_buffer_number=3;\
             max_background_jobs=2;block_based_table_factory={{block_cache={cache};filter_policy=bloomfilter:10:false}}"
        );
        let [text, dir] = [&*text, dir.to_str().unwrap()].map(|it| CString::new(it).unwrap());
        unsafe {
            let (base, options) = (rocksdb_options_create(), rocksdb_options_create());
            checked(|error| rocksdb_get_options_from_string(base, text.as_ptr(), options, error));
            let db = checked(|error| rocksdb_open(options, dir.as_ptr(), error));
            let write = [rocksdb_writeoptions_create(), rocksdb_writeoptions_create()];
            rocksdb_writeoptions_set_sync(write[1], 1);
            let family = rocksdb_get_default_column_family_handle(db);
            RocksDb { db, family, read: rocksdb_readoptions_create(), write }
        }
    }

    fn file_count(&self, level: u32) -> u64 {
        let name = CString::new(format!("rocksdb.num-files-at-level{level}")).unwrap();
        unsafe {
            let text = rocksdb_property_value(self.db, name.as_ptr());
            assert!(!text.is_null(), "RocksDB has no property {name:?}");
            let count = CStr::from_ptr(text).to_str().unwrap().parse().unwrap();
            rocksdb_free(text.cast());
            count
        }
    }
}

impl Drop for RocksDb {
    fn drop(&mut self) {
        unsafe { rocksdb_close(self.db) }
    }
}

impl Engine for RocksDb {
    fn put(&self, key: &Key, value: &[u8], is_durable: bool) {
        let (options, bytes) = (self.write[usize::from(is_durable)], value.as_ptr());
        checked(|error| unsafe {
            rocksdb_put(self.db, options, key.as_ptr(), key.len(), bytes, value.len(), error)
        });
    }

    fn delete(&self, key: &Key) {
        checked(|it| unsafe {
            rocksdb_delete(self.db, self.write[0], key.as_ptr(), key.len(), it)
        });
    }

    fn scan(&self, is_forward: bool, seen: &mut Seen) -> u64 {
        let [start, step]: [unsafe extern "C" fn(Handle); 2] = if is_forward {
            [rocksdb_iter_seek_to_first, rocksdb_iter_next]
        } else {
            [rocksdb_iter_seek_to_last, rocksdb_iter_prev]
        };
        let (mut count, mut size) = (0, 0);
        unsafe {
            let iter = rocksdb_create_iterator(self.db, self.read);
            start(iter);
            while rocksdb_iter_valid(iter) != 0 {
                let bytes = rocksdb_iter_value(iter, &mut size);
                seen.add(std::slice::from_raw_parts(bytes, size));
                step(iter);
                count += 1;
            }
            rocksdb_iter_destroy(iter);
        }
        count
    }

    fn settle(&self) {
        checked(|error| unsafe {
            let options = rocksdb_wait_for_compact_options_create();
            rocksdb_wait_for_compact_options_set_flush(options, 1);
            rocksdb_wait_for_compact(self.db, options, error);
        });
    }

    /// With random keys, each file of L0 is a sorted run. So is each deeper level that has files.
    fn sorted_runs(&self) -> Option<u64> {
        let deeper_runs = (1..7).filter(|&level| self.file_count(level) > 0).count();
        Some(self.file_count(0) + deeper_runs as u64)
    }

    fn get(&self, key: &Key, seen: &mut Seen) {
        unsafe {
            take(
                checked(|it| rocksdb_get_pinned(self.db, self.read, key.as_ptr(), key.len(), it)),
                seen,
            )
        }
    }

    fn get_many(&self, keys: &[Key], seen: &mut Seen) {
        let (count, RocksDb { db, family, read, .. }) = (keys.len(), self);
        let (keys, sizes): (Vec<_>, Vec<_>) =
            keys.iter().map(|key| (key.as_ptr(), key.len())).unzip();
        let (mut values, mut errors) = (vec![null_mut(); count], vec![null_mut(); count]);
        let (keys, sizes, into) = (keys.as_ptr(), sizes.as_ptr(), values.as_mut_ptr());
        unsafe {
            let errors = errors.as_mut_ptr();
            rocksdb_batched_multi_get_cf(
                *db, *read, *family, count, keys, sizes, into, errors, false,
            );
            for value in values {
                take(value, seen);
            }
        }
    }

    fn seek(&self, keys: &mut dyn Iterator<Item = Key>, count: usize, seen: &mut Seen) {
        unsafe {
            let (iter, mut size) = (rocksdb_create_iterator(self.db, self.read), 0);
            for key in keys {
                rocksdb_iter_seek(iter, key.as_ptr(), key.len());
                for _ in 0..count {
                    if rocksdb_iter_valid(iter) != 0 {
                        let bytes = rocksdb_iter_value(iter, &mut size);
                        seen.add(std::slice::from_raw_parts(bytes, size));
                        rocksdb_iter_next(iter);
                    }
                }
            }
            rocksdb_iter_destroy(iter);
        }
    }
}
