//! A command runs whole or not at all.
//!
//! Its writes can be undone, and what else it does is only noted until it is answered. So at any point it may find that it needs
//! the disk, or another thread, and begin again later.

use std::borrow::Cow;
use std::sync::Arc;

use super::{Dataset, Refusal};
use crate::server::client::ClientSession;
use crate::server::protocol::Arguments;
use crate::server::state::count;
use crate::{Transaction, UndoMark};

/// A request's commands are shown to monitors until their lines have this many bytes.
const MONITORED_SIZE_MAX: usize = 16 << 20;

/// What the running request has done besides writing.
#[derive(Debug, Default)]
pub(super) struct Effects {
    list: Vec<Effect>,
    /// How many reads found nothing, and how many something.
    reads: [u64; 2],
    monitored: Vec<u8>,
}

#[derive(Debug)]
enum Effect {
    /// A key has changed while somebody watches keys.
    Changed(usize, Vec<u8>),
    /// A database got its keyspace.
    Made(usize),
    Swapped(usize, usize),
    Refused(Cow<'static, str>),
    /// A script's line for the log.
    Logged(String),
}

impl Effects {
    pub(super) fn made(&mut self, database: usize) {
        self.list.push(Effect::Made(database));
    }

    pub(super) fn swapped(&mut self, a: usize, b: usize) {
        self.list.push(Effect::Swapped(a, b));
    }
}

/// The state before a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandMark {
    writes: Option<UndoMark>,
    written_size: usize,
    effects: usize,
    reads: [u64; 2],
    monitored: usize,
}

impl Dataset<'_> {
    /// A request begins: nothing before it will be undone.
    #[inline]
    pub(crate) fn begin_request(&mut self) {
        self.transaction.as_deref_mut().map(Transaction::mark);
        self.scripts_began_us = None;
    }

    #[inline]
    pub(crate) fn mark(&self) -> CommandMark {
        CommandMark {
            writes: self.transaction.as_deref().map(Transaction::inner_mark),
            written_size: self.written_size,
            effects: self.effects.list.len(),
            reads: self.effects.reads,
            monitored: self.effects.monitored.len(),
        }
    }

    /// Forgets all that happened since a mark.
    pub(crate) fn undo_to(&mut self, mark: CommandMark) {
        mark.writes.map(|writes| self.writer().undo_to(writes));
        (self.written_size, self.effects.reads) = (mark.written_size, mark.reads);
        self.effects.monitored.truncate(mark.monitored);
        for effect in self.effects.list.drain(mark.effects..).rev() {
            match effect {
                Effect::Made(database) => Arc::make_mut(&mut self.databases.known)[database] = None,
                Effect::Swapped(a, b) => self.databases.exchange(a, b),
                Effect::Changed(..) | Effect::Refused(_) | Effect::Logged(_) => {}
            }
        }
    }

    /// The request is answered: others learn what it has done.
    #[inline]
    pub(crate) fn end_request(&mut self) {
        let (server, effects) = (self.server, &mut self.effects);
        let figures = [&server.figures.misses, &server.figures.hits];
        for (figure, reads) in figures.into_iter().zip(&mut effects.reads) {
            if *reads > 0 {
                count(figure, std::mem::take(reads));
            }
        }
        if effects.list.is_empty() && effects.monitored.is_empty() {
            return;
        }
        for effect in effects.list.drain(..) {
            match effect {
                Effect::Changed(database, key) => server.watches.touch(database, &key),
                Effect::Swapped(..) => count(&server.swaps, 1),
                Effect::Refused(why) => server.note_refusal(&why),
                Effect::Logged(text) => tracing::info!(text, "a script says"),
                Effect::Made(_) => {}
            }
        }
        if !effects.monitored.is_empty() {
            server.monitored.lock().append(&mut effects.monitored);
        }
    }

    /// For what cannot be undone: from here on the request never has to begin again, and waits for the disk if it must.
    ///
    /// # Errors
    /// If it has to be rehearsed first, or to run where the event loop does not wait.
    pub(crate) fn insist(&mut self) -> Result<(), Refusal> {
        if !self.is_patient && !self.is_rehearsed {
            return Err(Refusal::Cold);
        }
        if self.is_hurried {
            return Err(Refusal::Large);
        }
        self.is_patient = true;
        Ok(())
    }

    /// Counts whether a read found something.
    pub(crate) fn count_read(&mut self, is_found: bool) {
        self.effects.reads[usize::from(is_found)] += 1;
    }

    /// Counts an error that the client gets.
    pub(crate) fn count_refusal(&mut self, why: Cow<'static, str>) {
        self.effects.list.push(Effect::Refused(why));
    }

    /// Writes a script's line to the log.
    pub(crate) fn log(&mut self, text: String) {
        self.effects.list.push(Effect::Logged(text));
    }

    pub(super) fn tell_watchers(&mut self, database: usize, key: &[u8]) {
        if self.server.watches.any() {
            self.effects.list.push(Effect::Changed(database, key.to_vec()));
        }
    }

    /// Shows a client's request to monitors, before the commands of its scripts.
    pub(crate) fn monitor_request(&mut self, args: Arguments<'_>, session: &ClientSession) {
        let mut later = std::mem::take(&mut self.effects.monitored);
        self.monitor(args, session.database, &session.facts.lock().address);
        self.effects.monitored.append(&mut later);
    }

    /// Shows a command to monitors.
    pub(crate) fn monitor(&mut self, args: Arguments<'_>, database: usize, address: &str) {
        if self.effects.monitored.len() > MONITORED_SIZE_MAX {
            return;
        }
        let now_us = self.server.now_us();
        let mut line =
            format!("+{}.{:06} [{database} {address}]", now_us / 1_000_000, now_us % 1_000_000);
        for argument in args.from(0) {
            line += &format!(" \"{}\"", argument.escape_ascii()).replace("\\'", "'");
        }
        line += "\r\n";
        self.effects.monitored.extend_from_slice(line.as_bytes());
    }
}
