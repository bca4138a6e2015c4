//! Reports the names of keyspaces. All other events identify a keyspace by its number, as in `#2`.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

use serde::Serialize;

use crate::text::json::{fields, object};
use crate::{Db, Keyspace};

/// A keyspace's number, in the form that events use, and its name.
#[derive(Clone, Debug, Serialize)]
pub(super) struct NamedKeyspace {
    keyspace: String,
    name: String,
}

/// The keyspaces whose names an observer has been sent. A keyspace is never renamed, so each name
/// is sent once.
#[derive(Debug, Default)]
pub(super) struct ReportedKeyspaces {
    /// The keyspaces in ascending order.
    reported: Vec<Keyspace>,
}

impl ReportedKeyspaces {
    /// Returns all names, for the full state.
    pub(super) fn all(&mut self, db: &Db) -> Vec<NamedKeyspace> {
        self.reported.clear();
        self.keep_new(names_in(db))
    }

    /// Returns a line with the store's names that have not been reported, if there are any.
    pub(super) fn refresh(&mut self, db: &Db) -> Option<Vec<u8>> {
        self.add(names_in(db))
    }

    /// Returns a line with those of `names` that have not been reported, if there are any.
    pub(super) fn add(&mut self, names: Vec<(Keyspace, String)>) -> Option<Vec<u8>> {
        let keyspaces = self.keep_new(names);
        (!keyspaces.is_empty()).then(|| object(&fields!("keyspaces", keyspaces)))
    }

    fn keep_new(&mut self, names: Vec<(Keyspace, String)>) -> Vec<NamedKeyspace> {
        let mut new = Vec::new();
        for (keyspace, name) in names {
            if let Err(index) = self.reported.binary_search(&keyspace) {
                self.reported.insert(index, keyspace);
                new.push(NamedKeyspace { keyspace: keyspace.to_string(), name });
            }
        }
        new
    }
}

/// Returns the names of all keyspaces except the default keyspace. If the names cannot be read,
/// the result is empty, and the web UI shows numbers instead.
fn names_in(db: &Db) -> Vec<(Keyspace, String)> {
    let mut names = db.snapshot().keyspace_names().unwrap_or_default();
    names.remove(&Keyspace::DEFAULT);
    names.into_iter().collect()
}
