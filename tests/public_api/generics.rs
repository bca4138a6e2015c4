//! Pins the generic methods and the traits that `paths::additions` cannot name.

use std::ops::{Bound, Range};
use std::path::Path;
use std::sync::Arc;

use beachdb::engine::WriteFuture;
use beachdb::inspect::follow::Follower;
use beachdb::vfs::Vfs;
use beachdb::{
    CodecError, Db, Durability, EncodeKey, Error, FromPair, HandleKey, Key, KeyPrefix, KeyRange,
    KeyReader, KeyWriter, Keyspace, KeyspaceHandle, Readable, Result, SeqNo, Transaction, TypedKey,
    TypedValue, UserKey, Value,
};

signatures! { Db:
    fn compare_and_swap[V: AsRef<[u8]>](
        this: &Db, key: impl Key, old: Option<V>, new: Option<V>
    ) -> Result<bool>;
    fn delete_buffered(this: &Db, key: impl Key) -> Result<SeqNo>;
    fn name_keyspace(this: &Db, keyspace: Keyspace, name: &str) -> Result<SeqNo>;
    fn open_keyspace(this: &Db, name: &str) -> Result<KeyspaceHandle>;
    fn put_async(this: &Db, key: impl Key, value: impl AsRef<[u8]>) -> WriteFuture;
    fn put_buffered(this: &Db, key: impl Key, value: impl AsRef<[u8]>) -> Result<SeqNo>;
    fn transaction[T, E: From<Error>](
        this: &Db, work: impl FnOnce(&mut Transaction) -> Result<T, E>
    ) -> Result<T, E>;
    fn transaction_with[T, E: From<Error>](
        this: &Db, durability: Durability, work: impl FnOnce(&mut Transaction) -> Result<T, E>
    ) -> Result<T, E>;
}

// A user implements these traits with only their required methods.
implement! { UserKey: [] required { fn user_key(&self) -> &[u8]; } provided {} }

struct Custom;

impl EncodeKey<Custom> for Custom {
    fn encode_key(&self, _: &mut KeyWriter) {}
}

impl TypedKey for Custom {
    fn decode_key(_: &mut KeyReader<'_>) -> Option<Custom> {
        None
    }
}

impl KeyPrefix<Custom> for Custom {
    fn to_prefix_bytes(&self) -> Vec<u8> {
        Vec::new()
    }
}

impl TypedValue for Custom {
    fn encode(&self) -> Result<Vec<u8>, CodecError> {
        Ok(Vec::new())
    }

    fn decode(_: &[u8]) -> Result<Custom, CodecError> {
        Ok(Custom)
    }
}

impl FromPair<false> for Custom {
    fn from_pair(_: HandleKey, _: Value) -> Result<Custom> {
        Ok(Custom)
    }
}

fn provided_methods(custom: &Custom, vfs: &dyn Vfs) {
    let _: Vec<u8> = custom.to_key_bytes();
    let _: Option<Custom> = Custom::from_key_bytes(&[]);
    let _: Range<Vec<u8>> = custom.to_prefix_range();
    let _: (Bound<&u64>, Bound<&u64>) = (1..2).ends();
    let _: Option<Arc<dyn Vfs>> = vfs.with_permissions_of(Path::new("file"));
    let _ = Follower::poll::<Error>;
}

fn readable(view: &impl Readable) -> Result<()> {
    let _: (Option<Value>, bool) = (view.get("a")?, view.contains_key("a")?);
    let _: [beachdb::Iter; 3] = [view.iter(), view.range("a".."b"), view.prefix("a")];
    let _: Option<Result<Vec<u8>>> = view.keys().next_back();
    let _: [Option<(Vec<u8>, Value)>; 2] = [view.first()?, view.last()?];
    let _: (usize, bool) = (view.len()?, view.is_empty()?);
    Ok(())
}

#[cfg(feature = "lab")]
fn lab(runner: &mut beachdb::lab::model::runner::HistoryRunner, vfs: impl Vfs + 'static) {
    use beachdb::lab::model::history::{KeyChange, Thresholds};

    let _: u8 = beachdb::lab::SeededRng::new(1, 2).one_of(&[1]);
    let _ = Thresholds::default().on(vfs, &beachdb::runtime::inline::InlineRuntime::new(1));
    let _ = [KeyChange::new("a", None), KeyChange::expiring("a", 1, 2)];
    let _ = KeyChange::delete_range("a", "b");
    let _ = beachdb::lab::model::oracle::Violation::new("expected", "found");
    runner.watch(|_, _| ());
}

#[cfg(feature = "cli")]
fn foreign(journal: &beachdb::inspect::foreign::journal::ForeignJournal) {
    let _ = journal.decode(|_| Ok(()));
}

#[cfg(feature = "server")]
fn client() -> std::io::Result<()> {
    let mut client = beachdb::server::RespClient::connect("localhost:7379")?;
    client.add(&["PING"]);
    let _: [beachdb::server::RespValue; 2] = [client.call(&["PING"])?, client.ask(&["PING"])?];
    Ok(())
}

/// Code that is generic over a cached item needs no bound.
fn cached_item<T>(cached: &beachdb::table::Cached<T>) -> &T {
    cached
}
