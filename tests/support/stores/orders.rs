//! Orders whose values compress well with a dictionary.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::inspect::table::{TableItem, read_table};
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, Vfs};
use beachdb::{BottomCompression, Db, Durability, Error, Options, WriteBatch};

use crate::stores::history::DIR;

pub(crate) fn order(number: u64) -> (String, String) {
    let status = ["open", "paid", "shipped"][number as usize % 3];
    let customer = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 30;
    let value = format!(
        r#"{{"customer":{customer},"status":"{status}","currency":"EUR","address":{{"city":"Sandton","zip":{}}}}}"#,
        customer % 99_991
    );
    (format!("order:{number:05}"), value)
}

pub(crate) fn put_orders(db: &Db, numbers: Range<u64>) {
    let mut batch = WriteBatch::new();
    for (key, value) in numbers.map(order) {
        batch.put(key, value);
    }
    db.write(batch, Durability::Buffered).expect("write");
}
