//! A client's connection: non-blocking input and output.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::sync::Arc;

use mio::event::{Event, Source};
use parking_lot::Mutex;

use super::client::{Client, SpareMemory};
use crate::server::execution::dispatch::BlockReason;
use crate::server::state::ClientInfo;

/// A socket of any kind.
pub(crate) trait Socket: Read + Write + Source + AsFd + Send + std::fmt::Debug {}

impl<T: Read + Write + Source + AsFd + Send + std::fmt::Debug> Socket for T {}

/// A client and its socket.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) socket: Box<dyn Socket>,
    /// `None` while the client is with a worker thread or in a commit group.
    pub(crate) client: Option<Box<Client>>,
    info: Arc<Mutex<ClientInfo>>,
    /// Whether the socket was last reported readable. Events are edge-triggered, so the kernel does
    /// not report it again.
    is_readable: bool,
    is_writable: bool,
    /// Whether the client has closed its sending side. Requests already received are still
    /// answered.
    is_read_closed: bool,
    /// Whether the stopping server has shut the input; see [`Connection::shut_input`].
    pub(crate) is_input_shut: bool,
    pub(crate) is_closed: bool,
    /// How many bytes of the client's output have been sent.
    sent: usize,
    pub(crate) block_reason: BlockReason,
    /// Whether the connection is scheduled for the next iteration of the event loop.
    pub(crate) is_scheduled: bool,
    /// Whether a disk prefetch was started for the client's request, and the request has not yet
    /// moved to a worker thread to wait for the data.
    pub(crate) has_prefetched: bool,
    /// When the client stopped reading its output.
    pub(crate) stalled_ms: Option<u64>,
    /// In a cluster: when the client began to wait for a leader.
    pub(crate) leaderless_ms: Option<u64>,
    /// The client's memory use when the event loop last accounted for it.
    pub(crate) memory_size: usize,
}

impl Connection {
    /// Wraps a newly accepted socket.
    pub(crate) fn new(socket: Box<dyn Socket>, client: Box<Client>) -> Connection {
        Connection {
            info: Arc::clone(&client.session.info),
            socket,
            client: Some(client),
            is_readable: true,
            is_writable: true,
            is_read_closed: false,
            is_input_shut: false,
            is_closed: false,
            sent: 0,
            block_reason: BlockReason::Input,
            is_scheduled: false,
            has_prefetched: false,
            stalled_ms: None,
            leaderless_ms: None,
            memory_size: 0,
        }
    }

    /// Records a readiness event.
    pub(crate) fn on_event(&mut self, event: &Event) {
        self.is_readable |= event.is_readable() || event.is_read_closed();
        self.is_writable |= event.is_writable();
        if event.is_read_closed() && !std::mem::replace(&mut self.is_read_closed, true) {
            self.info.lock().is_read_closed = true;
        }
        if event.is_write_closed() {
            self.info.lock().is_gone = true;
        }
    }

    /// Whether the client has come through the Unix socket in the store's directory.
    pub(crate) fn is_local(&self) -> bool {
        self.info.lock().is_owner
    }

    /// Makes the client's further sends fail. The requests that have arrived are still answered.
    pub(crate) fn shut_input(&mut self) {
        crate::sys::sockets::shut_input(self.socket.as_fd());
        self.is_input_shut = true;
        self.is_read_closed = true;
        self.is_readable = true;
    }

    /// Whether the socket may have data to read.
    pub(crate) fn may_read(&self) -> bool {
        self.is_readable && !self.is_closed && self.client.is_some()
    }

    /// Reads the available input, and returns the number of bytes read. Stops once `room` bytes are
    /// buffered, unless a single request is larger.
    pub(crate) fn read(&mut self, spare: &mut SpareMemory, room: usize) -> usize {
        let room = if self.block_reason == BlockReason::Memory { 0 } else { room };
        let mut waiting = 0;
        if let Some(client) = &mut self.client {
            client.borrow_memory(spare);
            waiting = if self.block_reason == BlockReason::Input { 0 } else { client.input.size() };
        }

        let mut size = 0;
        while waiting + size < room && self.may_read() {
            let Some(client) = &mut self.client else { break };
            let space = client.input.space();
            match self.socket.read(space) {
                Ok(0) => {
                    self.is_read_closed = true;
                    self.is_readable = false;
                    client.session.close_after_reply |= client.input.size() == 0;
                }
                Ok(read) => {
                    // A short read means that the socket is drained, unless EOF is still to be
                    // read.
                    self.is_readable = self.is_read_closed || read == space.len();
                    client.input.filled(read);
                    size += read;
                    if self.block_reason != BlockReason::Output && client.input.begins_large() {
                        break;
                    }
                }
                Err(error) => self.is_readable = self.should_retry(&error),
            }
        }

        if let Some(client) = &mut self.client {
            client.is_active |= size > 0;
        }
        size
    }

    /// Sends as much pending output as the socket accepts, and returns the number of bytes sent.
    pub(crate) fn write(&mut self) -> usize {
        let begin = self.sent;
        while let Some(client) = &mut self.client
            && self.sent < client.output.len()
            && self.is_writable
            && !self.is_closed
        {
            match self.socket.write(&client.output[self.sent..]) {
                Ok(0) => self.is_closed = true,
                Ok(size) => self.sent += size,
                Err(error) => self.is_writable = self.should_retry(&error),
            }
        }

        let size = self.sent - begin;
        if size > 0 {
            self.stalled_ms = None;
        }
        let Some(client) = &mut self.client else { return size };
        client.is_active |= size > 0;

        if self.sent == client.output.len() {
            self.sent = 0;
            client.output.clear();
            client.answered_size = 0;
            let has_answered_all =
                self.is_read_closed && !self.is_readable && self.block_reason == BlockReason::Input;
            self.is_closed |= client.session.close_after_reply || has_answered_all;
        }
        size
    }

    /// The output that has not been sent yet.
    pub(crate) fn unsent(&self) -> &[u8] {
        self.client.as_ref().map_or(&[], |client| &client.output[self.sent..])
    }

    /// Whether there is unsent output.
    pub(crate) fn has_output(&self) -> bool {
        self.client.as_ref().is_some_and(|client| client.output.len() > self.sent)
    }

    /// Whether to retry at once after this error. Otherwise a readiness event will follow, or the
    /// connection is broken.
    fn should_retry(&mut self, error: &io::Error) -> bool {
        match error.kind() {
            ErrorKind::Interrupted => true,
            ErrorKind::WouldBlock => false,
            _ => {
                self.is_closed = true;
                false
            }
        }
    }
}
