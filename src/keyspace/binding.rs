//! [`Binding`], which ties a handle or a key to a keyspace that may get its number later.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use super::key::{HandleKey, Scope};
use crate::engine::{NewKeyspace, OpenedKeyspace};
use crate::format::keyspace::Keyspace;
use crate::format::origin::Origin;

/// The keyspace and the store of a handle or a key.
#[derive(Debug)]
pub(super) struct Binding {
    fixed: Scope,
    /// The source of the number, if the keyspace had none when it was opened. A panic cannot leave it
    /// half changed, because the number is set once.
    new: Option<AssertUnwindSafe<Arc<NewKeyspace>>>,
}

impl Binding {
    pub(super) fn of(opened: OpenedKeyspace, origin: Origin) -> Binding {
        match opened {
            OpenedKeyspace::Stored(keyspace) => Binding::fixed(Scope { keyspace, origin }),
            OpenedKeyspace::New(new) => {
                let fixed = Scope { keyspace: Keyspace::NONEXISTENT, origin };
                Binding { fixed, new: Some(AssertUnwindSafe(new)) }
            }
        }
    }

    #[inline]
    pub(super) fn fixed(scope: Scope) -> Binding {
        Binding { fixed: scope, new: None }
    }

    /// Returns the scope for a read. A keyspace without a number reads as empty.
    #[inline]
    pub(super) fn scope(&self) -> Scope {
        let Some(new) = &self.new else { return self.fixed };
        Scope { keyspace: new.number(), ..self.fixed }
    }

    /// Returns the scope for a write, which gives a new keyspace its number.
    #[inline]
    pub(super) fn scope_for_write(&self) -> Scope {
        let Some(new) = &self.new else { return self.fixed };
        Scope { keyspace: new.number_for_write(), ..self.fixed }
    }

    pub(super) fn key(&self, bytes: Vec<u8>) -> HandleKey {
        HandleKey { binding: self.clone(), bytes }
    }
}

/// A clone takes over the number if there is one, so that threads do not contend for a reference count.
impl Clone for Binding {
    #[inline]
    fn clone(&self) -> Binding {
        match &self.new {
            Some(new) if !new.has_number() => {
                Binding { fixed: self.fixed, new: Some(AssertUnwindSafe(Arc::clone(new))) }
            }
            _ => Binding::fixed(self.scope()),
        }
    }
}
