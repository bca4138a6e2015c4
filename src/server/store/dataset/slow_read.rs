//! Stops a slow read whose client has left, so that it delays no other client.
//!
//! A Unix socket reports that its client has gone. TCP reports only that the client has stopped sending,
//! and such a client may still wait for its reply, as `nc` does. Its read therefore starts again, on a
//! thread that serves only such clients.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::server::request_error::{RequestError, refuse};
use crate::server::state::ClientInfo;

/// How many keys a read passes between two looks at its client.
const KEYS_PER_CHECK: u64 = 1024;

/// The client of a slow read, and the read's progress.
#[derive(Clone, Debug)]
pub(crate) struct SlowRead {
    client: Arc<Mutex<ClientInfo>>,
    /// Whether the read runs on a thread that other clients may be waiting for.
    is_on_shared_thread: bool,
    keys: u64,
}

impl SlowRead {
    pub(crate) fn new(client: &Arc<Mutex<ClientInfo>>, is_on_shared_thread: bool) -> SlowRead {
        SlowRead { client: Arc::clone(client), is_on_shared_thread, keys: 0 }
    }

    /// Whether the read must move to the thread for half-closed connections.
    pub(crate) fn must_move(&self) -> bool {
        self.is_on_shared_thread && self.client.lock().is_read_closed
    }

    /// Counts one key, and fails if the read must stop.
    pub(super) fn count_key(&mut self) -> Result<(), RequestError> {
        self.keys += 1;
        if !self.keys.is_multiple_of(KEYS_PER_CHECK) {
            return Ok(());
        }
        if self.client.lock().is_gone {
            return refuse("ERR the client has disconnected");
        }
        if self.must_move() {
            return Err(RequestError::TooExpensive);
        }
        Ok(())
    }
}
