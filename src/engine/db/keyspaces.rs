//! Keyspace names. They are ordinary key-value pairs in the system keyspace, so WALs, snapshots and
//! checkpoints include them like any other data.
//!
//! A name keeps its number, and a keyspace exists as long as it has a key. So a handle to a keyspace
//! that was emptied still refers to the same keyspace as its name. Only [`Db::name_keyspace`] moves
//! a name.
//!
//! A new name gets the number after the highest assigned number. The writing handle reads all names
//! when it first needs one, and caches the highest number from then on. If the transaction that
//! stores a name fails, its number is skipped. The exception is a cluster, where names that another server assigned arrive as plain
//! pairs: a new leader reads all names ([`Snapshot::keyspace_names`]) before it assigns any.
//!
//! A copy of a store receives names in the batches of a change feed. Such a batch is rejected if it
//! contradicts a name in the copy.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Db;
use crate::engine::read::get::get;
use crate::engine::read::iter::Iter;
use crate::engine::read::new_keyspaces::NewKeyspace;
use crate::engine::read::reader::StoreReader;
use crate::engine::read::snapshot::Snapshot;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::write::request::Durability;
use crate::engine::write::transaction::Transaction;
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::format::keyspace::{DEFAULT_NAME, Key, KeyBounds, Keyspace, StoredKey};
use crate::table::NoObserver;
use crate::types::SeqNo;

/// The prefix of the keys that hold names; the values are the numbers, in decimal.
const NAME: &str = "keyspace ";

/// The result of opening a keyspace.
pub(crate) enum OpenedKeyspace {
    Stored(Keyspace),
    New(Arc<NewKeyspace>),
}

/// # Listing and naming keyspaces
impl Db {
    /// Returns the keyspace with this name: 1 to 255 bytes, no control characters. An unknown name
    /// is assigned a number now, and is listed once it has a key. On a read-only handle, an unknown
    /// name returns a keyspace that stays empty: call this again after a [`Db::refresh`].
    ///
    /// **Use [`Db::open_keyspace`] instead.** A scan by this number yields plain bytes, and a write
    /// with such a key acts on the default keyspace.
    ///
    /// `default` is the keyspace of plain keys. `#7` is the keyspace with the number 7, if it has
    /// lost its name.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for an invalid name, and for the number of any other keyspace; otherwise as [`Db::get`]
    /// and [`Db::write`].
    #[doc(hidden)]
    pub fn keyspace(&self, name: &str) -> Result<Keyspace> {
        let found = self.snapshot().keyspace(name)?;
        if found != Keyspace::NONEXISTENT || self.writer.is_none() {
            return Ok(found);
        }
        let name = name.to_owned();
        // No sync is needed: writes to the keyspace come later in the WAL, so they cannot survive a
        // crash without the name.
        self.transact_with(Durability::Buffered, move |tx| get_or_assign(tx, &name))
    }

    /// Looks up a keyspace for a handle, and writes nothing.
    pub(crate) fn find_or_await_keyspace(&self, name: &str) -> Result<OpenedKeyspace> {
        let found = self.snapshot().keyspace(name)?;
        if found != Keyspace::NONEXISTENT {
            return Ok(OpenedKeyspace::Stored(found));
        }

        let new_keyspaces = Arc::clone(&self.reader.new_keyspaces);
        if self.writer.is_none() {
            // This lock keeps a refresh from coming between the lookup and the registration.
            let _refresh_guard = self.clones.last_loaded.lock();
            return Ok(match self.snapshot().keyspace(name)? {
                Keyspace::NONEXISTENT => OpenedKeyspace::New(new_keyspaces.open(name, false)),
                found => OpenedKeyspace::Stored(found),
            });
        }

        // In a transaction, no other write can store the name between the lookup and the registration.
        let name = name.to_owned();
        self.transact_with(Durability::Buffered, move |tx| {
            if new_keyspaces.find(&name).is_none()
                && let Some(number) = tx.get(name_key(&name))?
            {
                return read_number(&name, &number).map(OpenedKeyspace::Stored);
            }

            let last = last_number(tx)?;
            let pairs = tx.iter_within(KeyBounds::everything());
            new_keyspaces.exclude(find_nameless(pairs, last, &BTreeMap::new())?);
            new_keyspaces.last_number.fetch_max(last.0, Ordering::Relaxed);
            Ok(OpenedKeyspace::New(new_keyspaces.open(&name, true)))
        })
    }

    /// Gives a name to a keyspace that has lost its name, and is therefore listed by number.
    ///
    /// The name may belong to an empty keyspace. That happens when a program writes to the name after
    /// it was lost, and then deletes its keys. The handles of that keyspace still refer to it, so open
    /// them again.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] if the keyspace is empty or has another name, or if the name is
    /// invalid or belongs to a keyspace with keys; otherwise as [`Db::write`].
    pub fn name_keyspace(&self, keyspace: Keyspace, name: &str) -> Result<SeqNo> {
        Keyspace::check_name(name).map_err(Error::InvalidArgument)?;
        self.transaction(|tx| {
            check_new_name(tx, keyspace, name)?;
            if keyspace == Keyspace::DEFAULT {
                return Ok(tx.last_seqno());
            }

            let last = last_number(tx)?.max(keyspace);
            tx.reader.new_keyspaces.last_number.fetch_max(last.0, Ordering::Relaxed);
            // After a conflict, the handles of this name keep their empty keyspace.
            let _ = tx.reader.new_keyspaces.reserve(name, keyspace);
            tx.put(name_key(name), keyspace.0.to_string());
            Ok(tx.last_seqno())
        })
    }

    /// If `op` assigns a keyspace name, returns the keyspace and the name.
    pub(crate) fn keyspace_named(op: crate::Op<'_>) -> Option<(Keyspace, String)> {
        let (Keyspace::SYSTEM, key) = Keyspace::split(op.key()) else { return None };
        let name = String::from_utf8_lossy(key.strip_prefix(NAME.as_bytes())?).into_owned();
        Some((read_number(&name, op.value()).ok()?, name))
    }

    /// The keyspaces that have a key; see [`Snapshot::keyspaces`].
    ///
    /// # Errors
    /// As [`Db::get`].
    pub fn keyspaces(&self) -> Result<Vec<(String, Keyspace)>> {
        self.snapshot().keyspaces()
    }
}

impl Transaction {
    /// Returns the keyspace with this name; see [`Db::keyspace`]. A new name is stored only if the
    /// transaction commits.
    ///
    /// # Errors
    /// As [`Db::keyspace`].
    #[doc(hidden)]
    pub fn keyspace(&mut self, name: &str) -> Result<Keyspace> {
        Keyspace::check_name(name).map_err(Error::InvalidArgument)?;
        match name.parse() {
            Ok(keyspace) => check_number(name, keyspace, |prefix| self.prefix(prefix)),
            Err(_) => get_or_assign(self, name),
        }
    }

    /// Returns the batch, which then has the name of every keyspace that has got its number so far.
    #[inline]
    pub(crate) fn batch_for_write(&mut self) -> &mut WriteBatch {
        if self.reader.new_keyspaces.has_unstored_after(self.named_ticket) {
            self.write_new_names();
        }
        &mut self.batch
    }

    #[cold]
    pub(in crate::engine) fn write_new_names(&mut self) {
        for (ticket, new) in self.reader.new_keyspaces.unstored_after(self.named_ticket) {
            self.batch.put(name_key(&new.name), new.number().0.to_string());
            self.named_ticket = ticket;
        }
    }

    /// Writes a batch after the names of the new keyspaces. If the batch contains names from another
    /// store, fails if this store uses those names or their numbers differently.
    pub(super) fn write_with_names(&mut self, batch: &WriteBatch) -> Result<SeqNo> {
        batch.check().map_err(Error::InvalidArgument)?;
        self.write_new_names();

        let mut known = None;
        for op in batch.ops() {
            if let Some((keyspace, name)) = Db::keyspace_named(op) {
                adopt_name(self, keyspace, name, &mut known)?;
            }
            self.write(op.key(), op.kind(), op.value());
        }
        Ok(self.last_seqno())
    }
}

impl StoreReader {
    /// Passes the names in a batch that is in the WAL to the handles that wait for them.
    pub(in crate::engine) fn record_names(&self, batch: &WriteBatch) {
        for (keyspace, name) in batch.ops().filter_map(Db::keyspace_named) {
            self.new_keyspaces.found(&name, keyspace);
        }
    }

    /// Looks for the names that handles wait for, in a state that no batch of this process has written.
    pub(in crate::engine) fn find_new_keyspaces(
        &self,
        superversion: &SuperVersion,
        seqno: SeqNo,
    ) -> Result<()> {
        for name in self.new_keyspaces.awaited_names() {
            let key = name_key(&name);
            if let Some(number) = get(superversion, &key.stored(), seqno, &mut NoObserver)? {
                self.new_keyspaces.found(&name, read_number(&name, number.bytes())?);
            }
        }
        Ok(())
    }
}

/// # Listing keyspaces
impl Snapshot {
    /// Returns the keyspace with this name; see [`Db::keyspace`]. A keyspace that did not exist at
    /// this snapshot is empty.
    ///
    /// # Errors
    /// As [`Db::keyspace`].
    #[doc(hidden)]
    pub fn keyspace(&self, name: &str) -> Result<Keyspace> {
        Keyspace::check_name(name).map_err(Error::InvalidArgument)?;
        if let Ok(keyspace) = name.parse() {
            return check_number(name, keyspace, |prefix| self.prefix(prefix));
        }

        match self.get(name_key(name))? {
            Some(number) => read_number(name, &number),
            None => Ok(Keyspace::NONEXISTENT),
        }
    }

    /// Returns the non-empty keyspaces with their names, the default keyspace first. A keyspace
    /// whose name was lost is listed by number, like `#7`.
    ///
    /// # Errors
    /// As [`Db::get`].
    pub fn keyspaces(&self) -> Result<Vec<(String, Keyspace)>> {
        let mut found = Vec::new();
        if has_any(self.iter())? {
            found.push((DEFAULT_NAME.to_owned(), Keyspace::DEFAULT));
        }
        if self.reader.has_plain_keys {
            return Ok(found);
        }

        // Read the first key of each keyspace, and skip the rest.
        let mut names = self.keyspace_names()?;
        let mut cursor = self.cursor_of(KeyBounds::everything());
        cursor.seek(Keyspace::SYSTEM.end())?;
        while cursor.valid() {
            let Some((keyspace, _)) = Keyspace::parse(cursor.key()) else {
                // Only a malformed file has such a key.
                cursor.next()?;
                continue;
            };
            let name = names.remove(&keyspace).unwrap_or_else(|| keyspace.to_string());
            found.push((name, keyspace));
            cursor.seek(keyspace.end())?;
        }
        Ok(found)
    }

    /// Returns the keyspaces that have keys, but are not among `names`.
    #[cfg(all(feature = "server", unix))]
    pub(crate) fn nameless_keyspaces(
        &self,
        names: &BTreeMap<Keyspace, String>,
    ) -> Result<Vec<Keyspace>> {
        find_nameless(self.iter_within(KeyBounds::everything()), Keyspace::SYSTEM, names)
    }

    /// The names of all keyspaces, with or without keys.
    ///
    /// # Errors
    /// As [`Db::get`]; [`Error::Outdated`] for an old store with keys that begin with the keyspace marker.
    pub fn keyspace_names(&self) -> Result<BTreeMap<Keyspace, String>> {
        if self.reader.has_plain_keys {
            return Err(Error::Outdated { path: self.reader.files.dir.clone() });
        }
        let mut names = read_names(self.prefix(name_key("")))?;
        names.insert(Keyspace::DEFAULT, DEFAULT_NAME.to_owned());

        let last = names.last_key_value().map_or(0, |(keyspace, _)| keyspace.0);
        // Raise the cached highest keyspace number, but never initialize it from here: this
        // snapshot may be too old to contain the highest number.
        if self.reader.new_keyspaces.last_number.load(Ordering::Relaxed) > 0 {
            self.reader.new_keyspaces.last_number.fetch_max(last, Ordering::Relaxed);
        }
        Ok(names)
    }
}

fn name_key(name: &str) -> StoredKey {
    Keyspace::SYSTEM.key(format!("{NAME}{name}"))
}

/// Whether the iterator yields at least one pair.
fn has_any(mut pairs: Iter) -> Result<bool> {
    Ok(pairs.next().transpose()?.is_some())
}

/// Checks a keyspace that was given as `default` or by its number. A number selects only a keyspace that
/// has lost its name, because a program may take its names from its users.
fn check_number(
    name: &str,
    keyspace: Keyspace,
    mut prefix: impl FnMut(StoredKey) -> Iter,
) -> Result<Keyspace> {
    if name == DEFAULT_NAME {
        return Ok(keyspace);
    }

    let has_name = match read_names(prefix(name_key(""))) {
        Ok(names) => keyspace == Keyspace::DEFAULT || names.contains_key(&keyspace),
        // The number is the only way to the keys then.
        Err(Error::Corruption(_)) => false,
        Err(error) => return Err(error),
    };
    // An unused number may later be assigned to a new keyspace.
    if has_name || !has_any(prefix(keyspace.key("")))? {
        return Err(Error::InvalidArgument(Keyspace::number_refusal(name)));
    }
    Ok(keyspace)
}

/// Returns the keyspaces after `last` that have keys, but are not among `names`. `pairs` iterates over the
/// whole store.
fn find_nameless(
    mut pairs: Iter,
    mut last: Keyspace,
    names: &BTreeMap<Keyspace, String>,
) -> Result<Vec<Keyspace>> {
    let mut nameless = Vec::new();
    loop {
        while names.contains_key(&Keyspace(last.0 + 1)) {
            last.0 += 1;
        }
        pairs.seek(StoredKey::from_stored(last.end()))?;
        let Some((key, _)) = pairs.next().transpose()? else { return Ok(nameless) };

        let (keyspace, _) = Keyspace::split(&key);
        if keyspace <= last || keyspace >= Keyspace::NONEXISTENT {
            // Only a malformed file has such a key.
            return Ok(nameless);
        }
        if !names.contains_key(&keyspace) {
            nameless.push(keyspace);
        }
        last = keyspace;
    }
}

/// Returns the keyspace with this name, and assigns a number if the name is new.
fn get_or_assign(tx: &mut Transaction, name: &str) -> Result<Keyspace> {
    if let Some(number) = tx.get(name_key(name))? {
        return read_number(name, &number);
    }

    let number = match tx.reader.new_keyspaces.find(name) {
        Some(new) => new.number_for_write(),
        None => take_number(tx)?,
    };
    if number >= Keyspace::NONEXISTENT {
        return Err(Error::InvalidArgument(
            "cannot create a keyspace: all keyspace numbers are in use".to_owned(),
        ));
    }
    tx.put(name_key(name), number.0.to_string());
    Ok(number)
}

/// Takes the next free keyspace number.
fn take_number(tx: &mut Transaction) -> Result<Keyspace> {
    loop {
        let mut next = Keyspace(last_number(tx)?.0 + 1);
        // Skip numbers that already have keys. Such a keyspace has lost its name to corruption.
        while next < Keyspace::NONEXISTENT && has_any(tx.prefix(next))? {
            next.0 += 1;
        }
        if tx.is_dry_run || next >= Keyspace::NONEXISTENT {
            return Ok(next);
        }

        // A handle's first write may have taken the number meanwhile.
        if tx.reader.new_keyspaces.last_number.fetch_max(next.0, Ordering::AcqRel) < next.0 {
            return Ok(next);
        }
    }
}

/// Checks that [`Db::name_keyspace`] may give this name to this keyspace.
fn check_new_name(tx: &mut Transaction, keyspace: Keyspace, name: &str) -> Result<()> {
    let refuse = |reason: String| {
        Err(Error::InvalidArgument(format!("cannot name the keyspace {keyspace}: {reason}")))
    };
    let mut names = read_names(tx.prefix(name_key("")))?;
    names.insert(Keyspace::DEFAULT, DEFAULT_NAME.to_owned());

    if let Some(own) = names.get(&keyspace) {
        return if own == name { Ok(()) } else { refuse(format!("it is named {own:?}")) };
    }
    if name.parse::<Keyspace>().is_ok() {
        return refuse(format!("the name {name:?} is reserved"));
    }
    if keyspace <= Keyspace::SYSTEM || !has_any(tx.prefix(keyspace))? {
        return refuse("it has no keys".to_owned());
    }
    match names.iter().find(|(_, known)| *known == name) {
        Some((other, _)) if has_any(tx.prefix(*other))? => refuse(format!(
            "{name:?} is the name of {other}, which has keys; choose another name, or move those keys first"
        )),
        _ => Ok(()),
    }
}

/// Returns the highest keyspace number assigned so far.
fn last_number(tx: &mut Transaction) -> Result<Keyspace> {
    let cached = Keyspace(tx.reader.new_keyspaces.last_number.load(Ordering::Relaxed));
    if cached != Keyspace::DEFAULT {
        return Ok(cached);
    }
    let names = read_names(tx.prefix(name_key("")))?;
    Ok(names.into_keys().max().unwrap_or(Keyspace::SYSTEM))
}

/// Decodes the system keyspace entries that map keyspace names to numbers.
fn read_names(pairs: Iter) -> Result<BTreeMap<Keyspace, String>> {
    let mut names = BTreeMap::new();
    for pair in pairs {
        let (key, number) = pair?;
        let name = String::from_utf8_lossy(&key[NAME.len()..]).into_owned();
        names.insert(read_number(&name, &number)?, name);
    }
    Ok(names)
}

/// Reserves the keyspace number that `name` has in another store. Fails if this store uses the name
/// or the number differently. `known` caches all names for the rest of the transaction.
fn adopt_name(
    tx: &mut Transaction,
    keyspace: Keyspace,
    name: String,
    known: &mut Option<BTreeMap<Keyspace, String>>,
) -> Result<()> {
    let conflict = |own_name: &str, own: Keyspace| {
        Err(Error::InvalidArgument(format!(
            "keyspace conflict: the batch assigns {name:?} to {keyspace}, but in this store {own_name:?} is {own}; a copy must not write to keyspaces of its own"
        )))
    };
    if let Some(number) = tx.get(name_key(&name))? {
        let own = read_number(&name, &number)?;
        return if own == keyspace { Ok(()) } else { conflict(&name, own) };
    }

    let last = last_number(tx)?;
    // Read the names only if a conflict is possible. A number above all assigned numbers cannot
    // conflict.
    if keyspace <= last && known.is_none() {
        *known = Some(read_names(tx.prefix(name_key("")))?);
    }
    if let Some(known) = known
        && let Some(other) = known.insert(keyspace, name.clone())
    {
        return conflict(&other, keyspace);
    }
    tx.reader.new_keyspaces.last_number.fetch_max(last.0, Ordering::Relaxed);
    tx.reader
        .new_keyspaces
        .reserve(&name, keyspace)
        .or_else(|own| conflict(&own.name, own.number()))
}

fn read_number(name: &str, digits: &[u8]) -> Result<Keyspace> {
    let assignable = Keyspace::SYSTEM.0 + 1..Keyspace::NONEXISTENT.0;
    if let Ok(digits) = str::from_utf8(digits)
        && let Ok(number) = digits.parse()
        && assignable.contains(&number)
    {
        return Ok(Keyspace(number));
    }
    Err(Error::InvalidArgument(format!("the number of the keyspace {name:?} is invalid")))
}
