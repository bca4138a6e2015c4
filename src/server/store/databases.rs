//! The table that maps the database numbers of client sessions to keyspaces.
//!
//! Invariants:
//! - Only the server's own table assigns numbers. A transaction works on a copy, which is merged
//!   into the server's table after the commit.
//! - A number keeps its name while the keyspace exists in the store, or while a client holds the
//!   number. Afterwards the number can be reused for another name.
//! - A client releases numbers only between transactions, so a number is never reused while a
//!   transaction creates its keyspace.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use crate::SERVER_KEYSPACE as OWN_KEYSPACE;
use crate::server::number::parse_integer;
use crate::server::request_error::{RequestError, over_limit};
use crate::{Db, Keyspace, Result};

/// The databases 0 to 15 have these places in the table. A higher number is the name of a keyspace, and gets
/// its place like any other name.
pub(crate) const DATABASES: usize = 16;

/// The number of never-written keyspaces that one client may always hold.
const UNUSED_PER_CLIENT: usize = 16;

/// The number of never-written keyspaces that all clients may hold before each client is limited to
/// `UNUSED_PER_CLIENT`. The names of these keyspaces exist only in memory.
const UNUSED_MAX: usize = 10_000;

/// The key that lists the keyspace names of the databases 0 to 15, one per line. Only a store in which
/// an earlier release has run `SWAPDB` has it.
const DATABASES_KEY: &str = "databases";

/// The numbers of the named databases that a client uses, each with the token that reserves it.
pub(crate) type HeldDatabases = BTreeMap<usize, Arc<()>>;

/// Maps each database to its keyspace. The databases 0 to 15 come first, followed by all other keyspaces.
#[derive(Clone, Debug)]
pub(crate) struct Databases {
    /// The name of each database's keyspace.
    pub(crate) names: Arc<Vec<String>>,
    /// Each database's keyspace, or `None` if it does not exist in the store yet.
    pub(crate) known: Arc<Vec<Option<Keyspace>>>,
    /// The token that the clients of each database share. This list can be shorter than `names`.
    tokens: Arc<Vec<Weak<()>>>,
}

impl Databases {
    pub(crate) fn load(db: &Db) -> Result<Databases> {
        let own = |index: usize| match index {
            0 => "default".to_owned(),
            _ => index.to_string(),
        };
        let mut names: Vec<String> = (0..DATABASES).map(own).collect();
        let snapshot = db.snapshot();
        if let Some(swapped) = snapshot.get(snapshot.keyspace(OWN_KEYSPACE)?.key(DATABASES_KEY))? {
            let swapped = String::from_utf8_lossy(&swapped).into_owned();
            let swapped = swapped.lines().filter(|line| Keyspace::check_name(line).is_ok());
            for (name, line) in names.iter_mut().zip(swapped) {
                *name = line.to_owned();
            }
        }

        // In a cluster, `keyspace_names` also makes the store load the keyspace numbers that
        // earlier leaders assigned.
        let mut known = vec![None; DATABASES];
        let mut stored = snapshot.keyspace_names()?;
        // Corruption in the users' keys must not keep the server from starting.
        let nameless = snapshot.nameless_keyspaces(&stored).unwrap_or_default();
        stored.extend(nameless.into_iter().map(|keyspace| (keyspace, keyspace.to_string())));
        for (keyspace, name) in stored {
            if name == OWN_KEYSPACE {
                continue; // Clients cannot reach it, by name or by number.
            }
            if let Some(index) = names[..DATABASES].iter().position(|other| *other == name) {
                known[index] = Some(keyspace);
            } else {
                names.push(name);
                known.push(Some(keyspace));
            }
        }
        Ok(Databases { names: Arc::new(names), known: Arc::new(known), tokens: Arc::default() })
    }

    /// Merges in the databases newly loaded from the store, preserving the database numbers that
    /// clients already hold.
    pub(crate) fn replaced_by(&self, found: &Databases) -> Databases {
        let mut there: BTreeMap<_, _> =
            found.names.iter().zip(found.known.iter().copied()).collect();
        let mut names = [&found.names[..DATABASES], &self.names[DATABASES..]].concat();
        let mut known: Vec<_> = names.iter().map(|name| there.remove(name).flatten()).collect();
        for (name, keyspace) in there {
            names.push(name.clone());
            known.push(keyspace);
        }
        let tokens = Arc::clone(&self.tokens);
        Databases { names: Arc::new(names), known: Arc::new(known), tokens }
    }

    /// Takes over the keyspaces that a committed transaction has created in its copy.
    pub(crate) fn merge(&mut self, committed: &Databases) {
        if Arc::ptr_eq(&self.known, &committed.known) {
            return;
        }

        let known = Arc::make_mut(&mut self.known);
        for (index, (ours, theirs)) in known.iter_mut().zip(committed.known.iter()).enumerate() {
            if ours.is_none() && self.names[index] == committed.names[index] {
                *ours = *theirs;
            }
        }
    }

    /// Returns the database for a keyspace's name, and reserves the database in `held`. `self` is a copy
    /// of `shared`, the server's table. An unknown name is added to both tables.
    ///
    /// # Errors
    /// If the name is invalid, or the client holds too many never-written keyspaces.
    pub(crate) fn select(
        &mut self,
        shared: &mut Databases,
        name: &str,
        held: &mut HeldDatabases,
    ) -> std::result::Result<usize, RequestError> {
        let found = shared.find(name).map_err(RequestError::plain)?;
        if let Some(index @ ..DATABASES) = found {
            return Ok(index);
        }

        let is_unused = |index: &&usize| self.known.get(**index).is_none_or(Option::is_none);
        if found.is_none_or(|index| shared.is_free(index))
            && held.keys().filter(is_unused).count() >= UNUSED_PER_CLIENT
            && shared.held_unused_count() >= UNUSED_MAX
        {
            return over_limit(format!(
                "ERR too many keyspaces that never had a key are in use: select or watch at most {UNUSED_PER_CLIENT} of them at a time"
            ));
        }

        let index = found.unwrap_or_else(|| shared.add(name));
        held.insert(index, shared.token(index));
        for missing in self.names.len()..index {
            self.set(missing, &shared.names[missing], shared.known[missing]);
        }
        if self.names.get(index).is_none_or(|own| own != name) {
            self.set(index, name, shared.known[index]);
        }
        Ok(index)
    }

    /// Returns the number with which `SELECT` reaches a database, or -1 if only its name does.
    pub(crate) fn number_of(&self, index: usize) -> i64 {
        if index < DATABASES {
            return index as i64;
        }
        let number = self.names.get(index).and_then(|name| parse_integer(name.as_bytes()));
        number.filter(|number| *number >= 0).unwrap_or(-1)
    }

    /// Looks up a keyspace. Returns `None` for a valid name that is not in the table.
    pub(crate) fn find(&self, name: &str) -> std::result::Result<Option<usize>, String> {
        Keyspace::check_name(name)?;
        if name == OWN_KEYSPACE {
            return Err(format!("keyspace {name:?} is reserved for the server"));
        }
        if let Some(index) = self.names.iter().position(|other| other == name) {
            return Ok(Some(index));
        }
        if name.starts_with('#') { Err(Keyspace::number_refusal(name)) } else { Ok(None) }
    }

    /// Gives a name the first free database, or a new database.
    fn add(&mut self, name: &str) -> usize {
        let end = self.names.len();
        let index = (DATABASES..end).find(|index| self.is_free(*index)).unwrap_or(end);
        self.set(index, name, None);
        index
    }

    /// Replaces a database, or appends it if `index` is the length of the table.
    fn set(&mut self, index: usize, name: &str, keyspace: Option<Keyspace>) {
        let names = Arc::make_mut(&mut self.names);
        let known = Arc::make_mut(&mut self.known);
        if index == names.len() {
            names.push(name.to_owned());
            known.push(keyspace);
        } else {
            names[index] = name.to_owned();
            known[index] = keyspace;
        }
    }

    /// Returns the token that keeps a database from being reused.
    fn token(&mut self, index: usize) -> Arc<()> {
        if let Some(token) = self.tokens.get(index).and_then(Weak::upgrade) {
            return token;
        }
        let token = Arc::new(());
        let tokens = Arc::make_mut(&mut self.tokens);
        tokens.resize(self.names.len(), Weak::new());
        tokens[index] = Arc::downgrade(&token);
        token
    }

    /// Whether a named database has no keyspace in the store, and no client holds it.
    fn is_free(&self, index: usize) -> bool {
        self.known[index].is_none()
            && self.tokens.get(index).is_none_or(|token| token.strong_count() == 0)
    }

    /// The number of never-written keyspaces that clients hold.
    fn held_unused_count(&self) -> usize {
        let all = self.known.iter().zip(self.tokens.iter());
        all.filter(|(known, token)| known.is_none() && token.strong_count() > 0).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::inline::InlineRuntime;
    use crate::vfs::sim::SimVfs;
    use crate::{Durability, Options, StoredKey, WriteBatch};

    fn open() -> Result<Db> {
        let runtime = Arc::new(InlineRuntime::new(1));
        Options::new().vfs(Arc::new(SimVfs::new())).runtime(runtime).open("sand")
    }

    fn select(
        shared: &mut Databases,
        name: &str,
        held: &mut HeldDatabases,
    ) -> std::result::Result<usize, String> {
        shared.clone().select(shared, name, held).map_err(|error| format!("{error:?}"))
    }

    /// Creates more keyspaces than `UNUSED_MAX`, the limit on never-written keyspaces. The server
    /// must find all of them, and still accept new keyspaces.
    #[test]
    fn existing_keyspaces_do_not_count_as_unused() -> Result<()> {
        let db = open()?;
        let mut batch = WriteBatch::new();
        for number in 2..12_000 {
            let key = [b"\xff\xff\x01keyspace ", format!("tenant {number}").as_bytes()].concat();
            batch.put(StoredKey::from_stored(key), number.to_string());
        }
        db.write(batch, Durability::Buffered)?;

        let mut shared = Databases::load(&db)?;
        let mut held = HeldDatabases::new();
        let known = select(&mut shared, "tenant 11999", &mut held).expect("it is there");
        assert_eq!(shared.known[known], db.keyspace("tenant 11999").ok());
        assert!(select(&mut shared, "#11999", &mut held).is_err());
        for number in 0..=UNUSED_PER_CLIENT {
            select(&mut shared, &format!("new {number}"), &mut held).expect("there is room");
        }
        Ok(())
    }

    #[test]
    fn one_client_cannot_use_up_the_keyspace_names() -> Result<()> {
        let mut shared = Databases::load(&open()?)?;
        let mut greedy = HeldDatabases::new();
        let mut other = HeldDatabases::new();
        for index in DATABASES..DATABASES + UNUSED_MAX {
            shared.set(index, &format!("tenant {index}"), None);
            greedy.insert(index, shared.token(index));
        }

        let refused = select(&mut shared, "more", &mut greedy).expect_err("it holds too many");
        assert!(refused.contains("never had a key"), "{refused}");
        assert_eq!(select(&mut shared, "fresh", &mut other), Ok(DATABASES + UNUSED_MAX));

        drop(greedy);
        assert_eq!(select(&mut shared, "more", &mut other), Ok(DATABASES));
        Ok(())
    }

    /// A forwarded client can select a keyspace while a transaction runs on another thread.
    #[test]
    fn a_commit_keeps_the_names_that_were_selected_meanwhile() -> Result<()> {
        let db = open()?;
        let mut shared = Databases::load(&db)?;
        let mut held = HeldDatabases::new();

        let mut copy = shared.clone();
        let early = select(&mut shared, "early", &mut held).expect("there is room");
        let written = copy.select(&mut shared, "written", &mut held).expect("there is room");
        let keyspace = Some(db.keyspace("written")?);
        Arc::make_mut(&mut copy.known)[written] = keyspace;
        let late = select(&mut shared, "late", &mut held).expect("there is room");
        shared.merge(&copy);

        let found = [early, written, late].map(|at| (shared.names[at].as_str(), shared.known[at]));
        assert_eq!(found, [("early", None), ("written", keyspace), ("late", None)]);
        Ok(())
    }
}
