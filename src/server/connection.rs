//! A client's connection: non-blocking input and output.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::sync::Arc;

use mio::event::{Event, Source};
use parking_lot::Mutex;

use super::client::{Client, SpareMemory};
use super::dispatch::Pause;
use super::state::ClientFacts;

/// A socket of any kind.
pub(crate) trait Socket: Read + Write + Source + AsFd + Send + std::fmt::Debug {}

impl<T: Read + Write + Source + AsFd + Send + std::fmt::Debug> Socket for T {}

/// A client and its socket.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) socket: Box<dyn Socket>,
    /// None while a helper has it.
    pub(crate) client: Option<Box<Client>>,
    facts: Arc<Mutex<ClientFacts>>,
    /// The last readiness event; the system does not repeat it.
    is_readable: bool,
    is_writable: bool,
    /// The client sends nothing more; what has arrived is still answered.
    is_ending: bool,
    pub(crate) is_gone: bool,
    /// How many bytes of the client's output have been sent.
    sent: usize,
    pub(crate) pause: Pause,
    /// Whether the loop will serve it in its next pass.
    pub(crate) is_listed: bool,
    /// Whether the disk was asked for what the client needs, and nobody has waited for it yet.
    pub(crate) has_asked: bool,
    /// Since when the client has not read its output.
    pub(crate) stalled_ms: Option<u64>,
    /// In a cluster: since when its client has waited for a leader.
    pub(crate) leaderless_ms: Option<u64>,
    /// The memory its client used when it was last here.
    pub(crate) memory_size: usize,
}

impl Connection {
    /// A connection that was just made.
    pub(crate) fn new(socket: Box<dyn Socket>, client: Box<Client>) -> Connection {
        Connection {
            facts: Arc::clone(&client.session.facts),
            socket,
            client: Some(client),
            is_readable: true,
            is_writable: true,
            is_ending: false,
            is_gone: false,
            sent: 0,
            pause: Pause::Input,
            is_listed: false,
            has_asked: false,
            stalled_ms: None,
            leaderless_ms: None,
            memory_size: 0,
        }
    }

    /// Records a readiness event.
    pub(crate) fn notice(&mut self, event: &Event) {
        self.is_readable |= event.is_readable() || event.is_read_closed();
        self.is_writable |= event.is_writable();
        if event.is_read_closed() && !std::mem::replace(&mut self.is_ending, true) {
            self.facts.lock().sends_no_more = true;
        }
    }

    /// Whether there may be something to read.
    pub(crate) fn may_read(&self) -> bool {
        self.is_readable && !self.is_gone && self.client.is_some()
    }

    /// Reads what has arrived, and returns how much. At most `room` is buffered then, unless a single request is larger.
    pub(crate) fn read(&mut self, spare: &mut SpareMemory, room: usize) -> usize {
        let room = if self.pause == Pause::Crowded { 0 } else { room };
        let (mut size, mut waiting) = (0, 0);
        if let Some(client) = &mut self.client {
            client.borrow_memory(spare);
            waiting = if self.pause == Pause::Input { 0 } else { client.input.size() };
        }
        while waiting + size < room && self.may_read() {
            let Some(client) = &mut self.client else { break };
            let space = client.input.space();
            match self.socket.read(space) {
                Ok(0) => {
                    (self.is_ending, self.is_readable) = (true, false);
                    client.session.is_leaving |= client.input.size() == 0;
                }
                Ok(read) => {
                    // A short read means that there is no more, unless the end of the stream follows.
                    self.is_readable = self.is_ending || read == space.len();
                    client.input.filled(read);
                    size += read;
                    if self.pause != Pause::Output && client.input.begins_large() {
                        break;
                    }
                }
                Err(error) => self.is_readable = self.goes_on(&error),
            }
        }
        if let Some(client) = &mut self.client {
            client.is_active |= size > 0;
        }
        size
    }

    /// Sends as much pending output as the client takes, and returns how much.
    pub(crate) fn write(&mut self) -> usize {
        let begin = self.sent;
        while let Some(client) = &mut self.client
            && self.sent < client.output.len()
            && self.is_writable
            && !self.is_gone
        {
            match self.socket.write(&client.output[self.sent..]) {
                Ok(0) => self.is_gone = true,
                Ok(size) => self.sent += size,
                Err(error) => self.is_writable = self.goes_on(&error),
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
            self.is_gone |= client.session.is_leaving
                || self.is_ending && !self.is_readable && self.pause == Pause::Input;
        }
        size
    }

    /// Output that the client has not read.
    pub(crate) fn unread(&self) -> &[u8] {
        self.client.as_ref().map_or(&[], |client| &client.output[self.sent..])
    }

    /// Whether there is output that the client has not read.
    pub(crate) fn has_output(&self) -> bool {
        self.client.as_ref().is_some_and(|client| client.output.len() > self.sent)
    }

    /// Whether to retry at once; if not, an event will come, or the connection is broken.
    fn goes_on(&mut self, error: &io::Error) -> bool {
        match error.kind() {
            ErrorKind::Interrupted => true,
            ErrorKind::WouldBlock => false,
            _ => {
                self.is_gone = true;
                false
            }
        }
    }
}
