//! The keyspaces that have handles, but no stored name yet.
//!
//! Opening a keyspace writes nothing. The keyspace gets its number when the first write is added to a
//! batch, or when its name arrives from a change feed or through a refresh. Its handles share that
//! number, so a read looks nothing up.
//!
//! Invariants:
//! - A keyspace's number never changes once it is set.
//! - A keyspace has its number before any of its keys is visible.
//! - A number stays in `unstored` until its name is in the WAL. Meanwhile every transaction writes that
//!   name before its own writes, so no key is ever stored without the name of its keyspace.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::format::keyspace::Keyspace;

/// A keyspace whose name was not in the store when it was opened.
#[derive(Debug)]
pub(crate) struct NewKeyspace {
    pub(in crate::engine) name: String,
    number: AtomicU32,
    /// The table that assigns the number. A read-only store assigns none.
    table: Weak<NewKeyspaces>,
}

impl NewKeyspace {
    /// Returns the number, which is [`Keyspace::NONEXISTENT`] until it is assigned.
    #[inline]
    pub(crate) fn number(&self) -> Keyspace {
        Keyspace(self.number.load(Ordering::Acquire))
    }

    /// Returns the number for a write, and assigns it if this is the first write.
    #[inline]
    pub(crate) fn number_for_write(self: &Arc<Self>) -> Keyspace {
        if !self.has_number()
            && let Some(table) = self.table.upgrade()
        {
            table.assign(self);
        }
        self.number()
    }

    #[inline]
    pub(crate) fn has_number(&self) -> bool {
        self.number() != Keyspace::NONEXISTENT
    }
}

/// The new keyspaces of one open store.
#[derive(Debug, Default)]
pub(crate) struct NewKeyspaces {
    /// The highest keyspace number so far. It is 0 until a transaction has read all names.
    pub(in crate::engine) last_number: AtomicU32,
    /// The highest ticket in `State::unstored`, or 0 if that is empty. Writers read it without the lock.
    last_ticket: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    by_name: HashMap<String, Entry>,
    /// The keyspaces that have a number but no stored name. Their tickets give their order, so a
    /// transaction needs to remember only the last ticket whose name it has written.
    unstored: BTreeMap<u64, Arc<NewKeyspace>>,
    ticket_count: u64,
    /// The numbers that have keys, but have lost their names. They are never assigned.
    nameless: BTreeSet<Keyspace>,
}

#[derive(Debug)]
struct Entry {
    keyspace: Arc<NewKeyspace>,
    ticket: Option<u64>,
}

impl NewKeyspaces {
    /// Returns the keyspace that all handles of this name share.
    pub(in crate::engine) fn open(
        self: &Arc<Self>,
        name: &str,
        is_writable: bool,
    ) -> Arc<NewKeyspace> {
        let by_name = &mut self.state.lock().by_name;
        if by_name.len() == by_name.capacity() {
            // Forget the keyspaces whose handles are gone before the map grows.
            by_name.retain(|_, entry| Arc::strong_count(&entry.keyspace) > 1);
            by_name.reserve(by_name.len());
        }

        let entry = by_name.entry(name.to_owned()).or_insert_with(|| {
            let number = AtomicU32::new(Keyspace::NONEXISTENT.0);
            let table = if is_writable { Arc::downgrade(self) } else { Weak::new() };
            let keyspace = Arc::new(NewKeyspace { name: name.to_owned(), number, table });
            Entry { keyspace, ticket: None }
        });
        Arc::clone(&entry.keyspace)
    }

    pub(in crate::engine) fn find(&self, name: &str) -> Option<Arc<NewKeyspace>> {
        self.state.lock().by_name.get(name).map(|entry| Arc::clone(&entry.keyspace))
    }

    /// Returns the names of the keyspaces that have handles, but no number.
    pub(in crate::engine) fn awaited_names(&self) -> Vec<String> {
        let state = self.state.lock();
        let all = state.by_name.values().map(|entry| &entry.keyspace);
        let awaited = all.filter(|it| !it.has_number() && Arc::strong_count(it) > 1);
        let mut names: Vec<_> = awaited.map(|it| it.name.clone()).collect();
        names.sort_unstable();
        names
    }

    /// Keeps these numbers from being assigned.
    pub(in crate::engine) fn exclude(&self, nameless: Vec<Keyspace>) {
        self.state.lock().nameless.extend(nameless);
    }

    /// Gives a keyspace the next free number, unless it has a number or all are in use.
    #[cold]
    fn assign(&self, keyspace: &NewKeyspace) {
        let mut state = self.state.lock();
        while !keyspace.has_number() {
            let next = |last| (last + 1 < Keyspace::NONEXISTENT.0).then_some(last + 1);
            let taken = self.last_number.try_update(Ordering::AcqRel, Ordering::Acquire, next);
            let Ok(last) = taken else { return };

            let number = Keyspace(last + 1);
            if !state.nameless.contains(&number) {
                self.set_number(&mut state, &keyspace.name, number);
                return;
            }
        }
    }

    /// Reserves `number` for `name`, which a transaction is about to store.
    ///
    /// # Errors
    /// The new keyspace that has this number with another name, or this name with another number.
    pub(in crate::engine) fn reserve(
        &self,
        name: &str,
        number: Keyspace,
    ) -> Result<(), Arc<NewKeyspace>> {
        let mut state = self.state.lock();
        let conflicts = |it: &&Arc<NewKeyspace>| (it.name == name) != (it.number() == number);
        if let Some(other) = state.unstored.values().find(conflicts) {
            return Err(Arc::clone(other));
        }

        self.last_number.fetch_max(number.0, Ordering::AcqRel);
        self.set_number(&mut state, name, number);
        Ok(())
    }

    fn set_number(&self, state: &mut State, name: &str, number: Keyspace) {
        let Some(entry) = state.by_name.get_mut(name) else { return };
        if entry.keyspace.has_number() {
            return;
        }

        state.ticket_count += 1;
        entry.ticket = Some(state.ticket_count);
        state.unstored.insert(state.ticket_count, Arc::clone(&entry.keyspace));
        // The ticket comes first, so that a writer that sees the number also writes the name.
        self.last_ticket.store(state.ticket_count, Ordering::Release);
        entry.keyspace.number.store(number.0, Ordering::Release);
    }

    /// Whether a name must still be stored whose ticket is higher than `ticket`.
    #[inline]
    pub(in crate::engine) fn has_unstored_after(&self, ticket: u64) -> bool {
        self.last_ticket.load(Ordering::Acquire) > ticket
    }

    /// Returns those keyspaces by their tickets.
    pub(in crate::engine) fn unstored_after(&self, ticket: u64) -> BTreeMap<u64, Arc<NewKeyspace>> {
        let state = self.state.lock();
        let later = state.unstored.range(ticket + 1..);
        later.map(|(ticket, keyspace)| (*ticket, Arc::clone(keyspace))).collect()
    }

    /// Records that the store has this name now.
    pub(in crate::engine) fn found(&self, name: &str, number: Keyspace) {
        let mut state = self.state.lock();
        let Some(entry) = state.by_name.remove(name) else { return };

        if !entry.keyspace.has_number() {
            self.last_number.fetch_max(number.0, Ordering::AcqRel);
            entry.keyspace.number.store(number.0, Ordering::Release);
        }
        if let Some(ticket) = entry.ticket {
            state.unstored.remove(&ticket);
            let last = state.unstored.last_key_value().map_or(0, |(ticket, _)| *ticket);
            self.last_ticket.store(last, Ordering::Release);
        }
    }
}
