//! Receives a snapshot from the leader, and installs it. The snapshot is staged in a separate
//! store, so that a partial transfer changes nothing.
//!
//! Only one transfer uses the staging directory at a time. Raft reads the staged store until the
//! installation ends, even if the leader has lost the connection and has begun another transfer.
//! The new transfer waits for that installation. It cancels a transfer that is still receiving,
//! because the sender of that transfer may be dead.

use std::io;
use std::path::Path;

use openraft::raft::SnapshotResponse;
use openraft::type_config::alias::{SnapshotMetaOf, SnapshotOf, VoteOf};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, MutexGuard, watch};
use tokio::task::spawn_blocking;

use super::entry::RaftTypes;
use super::io_error;
use super::messages::PeerRequest;
use super::raft_error::fatal_text;
use super::shared::NodeShared;
use super::state_machine::StoreSnapshot;
use super::transport::PeerConnection;
use crate::backup::remove;
use crate::{Attributes, Clock, Db, Options, StoredKey, WriteBatch};

/// Raft's reply to a snapshot, or the reason why Raft has stopped.
type InstallResult = io::Result<SnapshotResponse<RaftTypes>>;

/// Gives the staging directory to one transfer at a time.
#[derive(Debug, Default)]
pub(super) struct SnapshotReceiver {
    /// The number of the newest transfer.
    newest: watch::Sender<u64>,
    staging_dir: Mutex<()>,
}

/// One attempt to send a snapshot to this server.
#[derive(Debug)]
struct Transfer {
    number: u64,
    newest: watch::Receiver<u64>,
}

impl Transfer {
    /// Runs `work`, but fails as soon as a newer transfer has begun.
    async fn unless_superseded<T>(&mut self, work: impl Future<Output = T>) -> io::Result<T> {
        let number = self.number;
        let superseded = async {
            let _ = self.newest.wait_for(|newest| *newest != number).await;
        };
        tokio::select! {
            biased;
            () = superseded => Err(io_error("a newer snapshot transfer has begun")),
            done = work => Ok(done),
        }
    }
}

impl SnapshotReceiver {
    /// Receives and installs a snapshot. Returns the connection, and the reply for the sender.
    pub(super) async fn receive(
        &self,
        node: &NodeShared,
        connection: PeerConnection,
        vote: VoteOf<RaftTypes>,
        meta: SnapshotMetaOf<RaftTypes>,
    ) -> io::Result<(PeerConnection, InstallResult)> {
        let raft = node.raft()?;
        let (transfer, _staging_dir) = self.begin().await?;

        let dir = node.incoming_dir.clone();
        let handle = Handle::current();
        let staged = spawn_blocking(move || stage(&dir, connection, transfer, &handle));
        let (db, received) = match staged.await.map_err(io_error)? {
            Ok((db, connection)) => {
                let snapshot = StoreSnapshot(db.snapshot());
                let snapshot = SnapshotOf::<RaftTypes, _> { meta, snapshot };
                let answer = raft
                    .install_full_snapshot(vote, snapshot)
                    .await
                    .map_err(fatal_text)
                    .map_err(io_error);
                (Some(db), Ok((connection, answer)))
            }
            Err(error) => (None, Err(error)),
        };

        let dir = node.incoming_dir.clone();
        let clear = move || {
            drop(db);
            remove(&dir)
        };
        // The leader must get its reply even if this fails. The next transfer or the next start of
        // the server removes the directory again.
        let _ = spawn_blocking(clear).await;
        received
    }

    /// Supersedes all earlier transfers, and waits until the staging directory is free.
    async fn begin(&self) -> io::Result<(Transfer, MutexGuard<'_, ()>)> {
        let mut number = 0;
        self.newest.send_modify(|newest| {
            *newest += 1;
            number = *newest;
        });
        let mut transfer = Transfer { number, newest: self.newest.subscribe() };
        let guard = transfer.unless_superseded(self.staging_dir.lock()).await?;
        Ok((transfer, guard))
    }
}

/// Writes the snapshot's pairs to a new store in `dir`. This function blocks its thread.
fn stage(
    dir: &Path,
    mut connection: PeerConnection,
    mut transfer: Transfer,
    handle: &Handle,
) -> io::Result<(Db, PeerConnection)> {
    remove(dir).map_err(io_error)?;
    let options = Options::new().create(true).clock(Clock::Written);
    let options = options.permissions_of(dir.parent().unwrap_or(dir));
    let db = options.open(dir).map_err(io_error)?;

    let mut incoming = db.ingest_writer().map_err(io_error)?.allow_system_keyspace();
    loop {
        let next = transfer.unless_superseded(connection.receive::<PeerRequest>());
        let (request, bytes) = handle.block_on(next)??;
        if !matches!(request, PeerRequest::Pairs) {
            return Err(io_error("received another request before the end of the snapshot"));
        }
        let pairs = WriteBatch::from_bytes(&bytes).map_err(io_error)?;
        if pairs.is_empty() {
            break;
        }
        for pair in pairs.ops() {
            let (attributes, value) = Attributes::of(pair.kind(), pair.value());
            let key = StoredKey::from_stored(pair.key());
            incoming.put_with(key, value, attributes).map_err(io_error)?;
        }
    }

    incoming.commit().map_err(io_error)?;
    Ok((db, connection))
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    /// The first transfer holds the directory, as it does while Raft installs its snapshot.
    #[test]
    fn a_transfer_waits_until_the_previous_snapshot_is_installed() {
        let receiver = SnapshotReceiver::default();
        let installing = receiver.begin().now_or_never().unwrap().unwrap();
        let mut second = pin!(receiver.begin());
        assert!(second.as_mut().now_or_never().is_none());
        drop(installing);
        assert!(second.now_or_never().unwrap().is_ok());
    }

    /// The first transfer's sender never sends another message.
    #[test]
    fn a_new_transfer_cancels_transfers_that_are_receiving_or_waiting() {
        let receiver = SnapshotReceiver::default();
        let (mut first, staging_dir) = receiver.begin().now_or_never().unwrap().unwrap();
        let mut receiving = pin!(first.unless_superseded(pending::<()>()));
        assert!(receiving.as_mut().now_or_never().is_none());

        let mut second = pin!(receiver.begin());
        let mut third = pin!(receiver.begin());
        assert!(second.as_mut().now_or_never().is_none());
        assert!(third.as_mut().now_or_never().is_none());
        assert!(receiving.now_or_never().unwrap().is_err());
        assert!(second.now_or_never().unwrap().is_err());
        drop(staging_dir);
        assert!(third.now_or_never().unwrap().is_ok());
    }
}
