//! The Raft state machine: a node's store, to which committed entries are applied in order.
//!
//! The last applied log id is written in the same batch as each entry, so that a crash cannot
//! separate them. A Raft snapshot is a snapshot of the store, so taking one copies nothing.
//! Installing a snapshot atomically writes only the differences: a crash leaves either the old or
//! the new contents.
//!
//! Blocking disk I/O runs inside `blocking`, so that Raft continues on another thread.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{Stream, StreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf,
};
use openraft::{EntryPayload, OptionalSend};
use serde::{Deserialize, Serialize};

use super::entry::{Members, ProposalEnd, RaftTypes, StoredLogId, from_json, to_json};
use super::log::{READ_SIZE, RaftLog};
use super::{blocking, invalid_argument, io_error};
use crate::format::batch::{TIME_KEY, read_time};
use crate::{
    Db, Durability, Keyspace, Result, Snapshot, StoredKey, Transaction, Value, WriteBatch,
};

/// The key in the system keyspace that stores the last applied log id.
const APPLIED: &str = "raft applied";
/// The key in the system keyspace that stores the cluster's membership.
const MEMBERS: &str = "raft members";

/// How far the Raft log has been applied to a store.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct AppliedUpto {
    #[serde(flatten)]
    last: StoredLogId,
    /// The index of the last applied proposal, 0 if there is none.
    proposal: u64,
}

/// A snapshot of a store.
#[derive(Debug)]
pub(crate) struct StoreSnapshot(pub Snapshot);

impl StoreSnapshot {
    fn applied(&self) -> io::Result<Option<AppliedUpto>> {
        let found = self.0.get(Keyspace::SYSTEM.key(APPLIED)).map_err(io_error)?;
        found.map(|it| from_json(&it)).transpose()
    }

    /// Returns the id of the last entry that was applied before the snapshot.
    pub(super) fn last_applied(&self) -> io::Result<Option<StoredLogId>> {
        Ok(self.applied()?.map(|applied| applied.last))
    }

    pub(super) fn members(&self) -> io::Result<Members> {
        let found = self.0.get(Keyspace::SYSTEM.key(MEMBERS)).map_err(io_error)?;
        Ok(found.map(|it| from_json(&it)).transpose()?.unwrap_or_default())
    }
}

/// Returns the index of the last applied proposal as seen by a transaction, or 0 if there is none.
/// It identifies the state that the transaction reads.
///
/// # Errors
/// When the index cannot be read.
pub(crate) fn last_proposal(tx: &mut Transaction) -> Result<u64> {
    let Some(stored) = tx.get(Keyspace::SYSTEM.key(APPLIED))? else { return Ok(0) };
    let applied: AppliedUpto = from_json(&stored).map_err(invalid_argument)?;
    Ok(applied.proposal)
}

/// Applies committed entries. Clones share the store.
#[derive(Clone, Debug)]
pub(crate) struct StateMachine {
    db: Arc<Db>,
    applied: Option<AppliedUpto>,
    /// The index of the last applied entry, shared with the Raft log.
    applied_index: Arc<AtomicU64>,
    /// The log from which a running member reads its entries: see [`RaftLog::without_streamed_batches`].
    log: Option<RaftLog>,
}

impl StateMachine {
    /// Creates a state machine for a store that has no other writer.
    ///
    /// # Errors
    /// When the store's progress cannot be read.
    pub(crate) fn new(db: Arc<Db>) -> io::Result<StateMachine> {
        let applied = StoreSnapshot(db.snapshot()).applied()?;
        Ok(StateMachine { db, applied, applied_index: Arc::default(), log: None })
    }

    /// Creates the state machine of a restarting server, and reconciles the Raft log with the
    /// store.
    pub(super) fn recover(db: Arc<Db>, log: &RaftLog) -> io::Result<StateMachine> {
        let machine = StateMachine {
            applied_index: log.applied(),
            log: Some(log.clone()),
            ..StateMachine::new(db)?
        };
        if let Some(applied) = machine.applied {
            log.reconcile_with_applied(applied.last.id())?;
            machine.applied_index.store(applied.last.index, Ordering::Release);
        }
        Ok(machine)
    }

    /// Makes a store the first of a new cluster. Its existing contents are the cluster's initial
    /// state, which servers that join later receive in full.
    ///
    /// # Errors
    /// As [`Db::write`].
    pub(super) fn bootstrap(db: &Db, members: &Members, first: StoredLogId) -> Result<()> {
        let mut batch = WriteBatch::new();
        let applied = AppliedUpto { last: first, proposal: 0 };
        batch.put(Keyspace::SYSTEM.key(APPLIED), to_json(&applied).map_err(invalid_argument)?);
        batch.put(Keyspace::SYSTEM.key(MEMBERS), to_json(members).map_err(invalid_argument)?);
        db.write(batch, Durability::Sync).map(drop)
    }

    /// The store, with everything applied so far.
    #[cfg(test)]
    pub(super) fn store(&self) -> &Db {
        &self.db
    }

    fn apply_entry(&mut self, entry: EntryOf<RaftTypes>) -> io::Result<ProposalEnd> {
        let last = StoredLogId::of(&entry.log_id);
        let mut proposal = self.applied.map_or(0, |applied| applied.proposal);
        let mut batch = WriteBatch::new();
        let mut outcome = ProposalEnd::Applied;
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(it) if it.after.is_none_or(|after| after == proposal) => {
                batch = Arc::unwrap_or_clone(it.batch);
                proposal = last.index;
            }
            EntryPayload::Normal(_) => outcome = ProposalEnd::Overtaken,
            EntryPayload::Membership(members) => {
                let before = StoreSnapshot(self.db.snapshot()).members()?;
                let members = Members::of(Some(&entry.log_id), &members).with_former(before);
                batch.put(Keyspace::SYSTEM.key(MEMBERS), to_json(&members)?);
            }
        }

        let applied = AppliedUpto { last, proposal };
        batch.put(Keyspace::SYSTEM.key(APPLIED), to_json(&applied)?);
        self.write(batch)?;

        self.applied = Some(applied);
        self.applied_index.store(last.index, Ordering::Release);
        Ok(outcome)
    }

    /// Writes a batch without an fsync. If it is lost, its entry is applied again from the Raft log.
    fn write(&self, batch: WriteBatch) -> io::Result<()> {
        let written = match self.db.try_write(batch.size_bytes()) {
            Some(ready) => ready.write(batch),
            None => blocking(|| self.db.write_replicated(batch).map(drop)),
        };
        written.map_err(io_error)
    }

    /// Applies all entries in a log, committed or not, and returns how many there were.
    pub(super) fn apply_all(&mut self, log: &RaftLog) -> io::Result<u64> {
        let mut applied = 0;
        loop {
            let next = self.applied.map_or(0, |applied| applied.last.index + 1);
            let entries = log.read(next, u64::MAX, READ_SIZE)?;
            if entries.is_empty() {
                return Ok(applied);
            }
            for (index, entry) in (next..).zip(entries) {
                if entry.log_id.index != index {
                    return Err(io_error(format!(
                        "entry {index} is in neither the store nor its Raft log"
                    )));
                }
                self.apply_entry(entry)?;
                applied += 1;
            }
        }
    }

    /// Replaces the store's contents with those of a snapshot, writing only the differences.
    fn replace_contents(&self, other: &Snapshot) -> Result<()> {
        let mut changes = self.db.ingest_writer()?.allow_system_keyspace();
        let mut ours = self.db.everything().peekable();
        // An error sorts first, so that the loop below consumes it and returns it.
        let is_before = |pair: &Result<(Vec<u8>, Value)>, key: &Vec<u8>| {
            pair.as_ref().map_or(true, |(old, _)| old < key)
        };

        for pair in other.everything() {
            let (key, value) = pair?;
            while let Some(gone) = ours.next_if(|old| is_before(old, &key)) {
                changes.delete(StoredKey::from_stored(gone?.0))?;
            }
            let old = ours.next_if(|old| old.as_ref().is_ok_and(|(old, _)| *old == key));
            if !old.transpose()?.is_some_and(|(_, old)| is_same(&old, &value)) {
                changes.put_with(StoredKey::from_stored(key), &value, value.attributes())?;
            }
        }

        for gone in ours {
            changes.delete(StoredKey::from_stored(gone?.0))?;
        }
        changes.commit().map(drop)
    }
}

fn is_same(a: &Value, b: &Value) -> bool {
    a[..] == b[..] && a.attributes() == b.attributes()
}

impl RaftSnapshotBuilder<RaftTypes> for StateMachine {
    type SnapshotData = StoreSnapshot;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<RaftTypes, StoreSnapshot>> {
        let store_snapshot = StoreSnapshot(self.db.snapshot());
        // The Raft log is purged up to a snapshot, so the snapshot has to be durable.
        blocking(|| self.db.sync()).map_err(io_error)?;
        let last_log_id = store_snapshot.applied()?.map(|applied| applied.last.id());
        let meta = SnapshotMetaOf::<RaftTypes> {
            last_log_id,
            last_membership: store_snapshot.members()?.stored_membership()?,
        };
        Ok(SnapshotOf::<RaftTypes, StoreSnapshot> { meta, snapshot: store_snapshot })
    }
}

impl RaftStateMachine<RaftTypes> for StateMachine {
    type SnapshotData = StoreSnapshot;
    type SnapshotBuilder = StateMachine;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<RaftTypes>>, StoredMembershipOf<RaftTypes>)> {
        let store_snapshot = StoreSnapshot(self.db.snapshot());
        Ok((
            store_snapshot.applied()?.map(|applied| applied.last.id()),
            store_snapshot.members()?.stored_membership()?,
        ))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<RaftTypes>>> + Unpin + OptionalSend,
    {
        while let Some(next) = entries.next().await {
            let (mut entry, responder) = next?;
            if let Some(log) = &self.log {
                entry = log.entry(entry.log_id)?;
            }
            let end = self.apply_entry(entry)?;
            if let Some(responder) = responder {
                responder.send(end);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> StateMachine {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        _meta: &SnapshotMetaOf<RaftTypes>,
        store_snapshot: StoreSnapshot,
    ) -> io::Result<()> {
        blocking(|| self.replace_contents(&store_snapshot.0)).map_err(io_error)?;
        // The store loads its persisted time only when it opens. While it is open, only a batch can
        // set the time.
        let time = store_snapshot.0.get(StoredKey::from_stored(TIME_KEY)).map_err(io_error)?;
        if let Some(time_ms) = time.and_then(|it| read_time(&it)) {
            let mut batch = WriteBatch::new();
            batch.set_time(time_ms);
            self.write(batch)?;
        }
        self.applied = store_snapshot.applied()?;
        self.applied_index.store(self.applied.map_or(0, |it| it.last.index), Ordering::Release);
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<RaftTypes, StoreSnapshot>>> {
        let snapshot = self.build_snapshot().await?;
        Ok(snapshot.meta.last_log_id.is_some().then_some(snapshot))
    }
}
