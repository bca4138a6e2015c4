//! Keyspace names. They are ordinary key-value pairs in the system keyspace, so WALs, snapshots and
//! checkpoints include them like any other data.
//!
//! A name keeps its number, and a keyspace exists as long as it has a key. So a handle to a keyspace
//! that was emptied still refers to the same keyspace as its name. Only [`Db::name_keyspace`] moves
//! a name.
//!
//! A new name gets the number after the highest assigned number. The writing handle reads all names
//! when it first assigns one, and caches the highest number from then on. That is safe because only
//! transactions assign numbers, and they run one at a time. If such a transaction fails, its number
//! is skipped. The exception is a cluster, where names that another server assigned arrive as plain
//! pairs: a new leader reads all names ([`Snapshot::keyspace_names`]) before it assigns any.
//!
//! A copy of a store receives names in the batches of a change feed. Such a batch is rejected if it
//! contradicts a name in the copy.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use super::Db;
use crate::engine::read::iter::Iter;
use crate::engine::read::snapshot::Snapshot;
use crate::engine::write::request::Durability;
use crate::engine::write::transaction::Transaction;
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::format::keyspace::{DEFAULT_NAME, KeyBounds, Keyspace, StoredKey};
use crate::types::SeqNo;

/// The prefix of the keys that hold names; the values are the numbers, in decimal.
const NAME: &str = "keyspace ";

/// # Listing and naming keyspaces
impl Db {
    /// Returns the keyspace with this name: 1 to 255 bytes, no control characters. An unknown name
    /// is assigned a number now, and is listed once it has a key. On a read-only handle, an unknown
    /// name returns a keyspace that stays empty: call this again after a [`Db::refresh`].
    ///
    /// **Use [`Db::open_keyspace`] instead.** A scan by this number yields plain bytes, and a write
    /// with such a key acts on the default keyspace.
    ///
    /// `default` is the keyspace of plain keys. `#7` is the keyspace with the number 7, whatever
    /// its name.
    ///
    /// # Errors
    /// [`Error::InvalidArgument`] for an invalid name, and for a number that no keyspace has; otherwise as [`Db::get`]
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

    /// Gives a name to a keyspace that has lost its name, and is therefore listed by number.
    ///
    /// The name may belong to an empty keyspace. That happens when a program opens the name after
    /// it was lost. Handles that were opened with the name before this call still refer to the
    /// empty keyspace, so open them again.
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
            tx.reader.last_keyspace.fetch_max(last.0, Ordering::Relaxed);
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
            Ok(keyspace) => Ok(keyspace),
            Err(_) => get_or_assign(self, name),
        }
    }

    /// Writes a batch that contains keyspace names from another store. Fails if this store uses
    /// those names or their numbers differently.
    pub(super) fn write_with_names(&mut self, batch: &WriteBatch) -> Result<SeqNo> {
        batch.check().map_err(Error::InvalidArgument)?;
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
            // An unused number may later be assigned to a new keyspace.
            let is_taken = keyspace == Keyspace::DEFAULT
                || has_any(self.prefix(keyspace))?
                || self.keyspace_names()?.contains_key(&keyspace);
            if !is_taken {
                return Err(Error::InvalidArgument(format!("no keyspace has the number {name}")));
            }
            return Ok(keyspace);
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
        if self.reader.last_keyspace.load(Ordering::Relaxed) > 0 {
            self.reader.last_keyspace.fetch_max(last, Ordering::Relaxed);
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

/// Returns the keyspace with this name, and assigns a number if the name is new.
fn get_or_assign(tx: &mut Transaction, name: &str) -> Result<Keyspace> {
    if let Some(number) = tx.get(name_key(name))? {
        return read_number(name, &number);
    }

    let mut next = Keyspace(last_number(tx)?.0 + 1);
    // Skip numbers that already have keys. Such a keyspace has lost its name to corruption.
    while next < Keyspace::NONEXISTENT && has_any(tx.prefix(next))? {
        next.0 += 1;
    }
    if next >= Keyspace::NONEXISTENT {
        return Err(Error::InvalidArgument(
            "cannot create a keyspace: all keyspace numbers are in use".to_owned(),
        ));
    }

    if !tx.is_dry_run {
        tx.reader.last_keyspace.fetch_max(next.0, Ordering::Relaxed);
    }
    tx.put(name_key(name), next.0.to_string());
    Ok(next)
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
    let cached = Keyspace(tx.reader.last_keyspace.load(Ordering::Relaxed));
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
            "keyspace conflict: the batch assigns {name:?} to {keyspace}, but in this store {own_name:?} is {own}; a copy must not create keyspaces of its own"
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
    tx.reader.last_keyspace.fetch_max(last.max(keyspace).0, Ordering::Relaxed);
    Ok(())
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
