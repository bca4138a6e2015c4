//! Keeps the server's table of databases in step with the store.
//!
//! A transaction that creates a keyspace changes a copy of the table, which is merged
//! when the event loop learns of the commit. But the store changes earlier than that, and Raft may apply
//! an entry long after its clients got a timeout. While such a change is *pending*, the table is
//! therefore read from the store again whenever the store has changed.

use super::databases::Databases;
use crate::server::state::ServerState;
use crate::{Result, SeqNo};

impl ServerState {
    /// Returns the table as the store has it now.
    pub(crate) fn current_databases(&self) -> Result<Databases> {
        if let Some(loaded_at) = &mut *self.pending_databases.lock() {
            let seqno = self.db.snapshot().seqno();
            if seqno > *loaded_at {
                self.reload_databases()?;
                *loaded_at = seqno;
            }
        }
        Ok(self.databases.read().clone())
    }

    pub(crate) fn reload_databases(&self) -> Result<()> {
        let found = Databases::load(&self.db)?;
        let mut databases = self.databases.write();
        *databases = databases.replaced_by(&found);
        Ok(())
    }

    /// Records that a transaction has changed its copy of the table. It read the store at `seqno`.
    pub(crate) fn expect_new_databases(&self, seqno: SeqNo) {
        *self.pending_databases.lock() = Some(seqno);
    }

    /// Takes over the table of a transaction that the store has applied. No earlier transaction can be
    /// applied after it, so no change is pending any more.
    pub(crate) fn settle_databases(&self, applied: &Databases) {
        let mut pending = self.pending_databases.lock();
        self.databases.write().merge(applied);
        *pending = None;
    }
}
