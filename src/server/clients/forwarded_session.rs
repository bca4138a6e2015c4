//! The session state sent to the cluster's leader with a forwarded client, so that the session
//! continues there.
//!
//! The session carries the rights that the client got with its login. The leader grants only those of them
//! that its own user of that name has too.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::auth::{OWNER, Role, User};
use super::client::{ClientSession, ReplyMode};
use crate::cluster::Handback;
use crate::server::request_error::{RequestError, refuse};
use crate::server::state::ServerState;
use crate::server::store::databases::{DATABASES, HeldDatabases};

/// The transferable part of a client's session.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ForwardedSession {
    pub(crate) address: String,
    /// The user's name. It is `None` for a client with all permissions, and empty for a client that
    /// has not authenticated.
    user: Option<String>,
    /// The rights of a user from the users file.
    rights: Option<Rights>,
    name: String,
    database: usize,
    /// The keyspace's name, unless it is one of the databases 0 to 15.
    keyspace: Option<String>,
    is_resp3: bool,
    answers: ReplyMode,
    /// The marker with which the leader may hand the client back.
    pub(crate) handback_marker: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct Rights {
    role: Role,
    prefixes: Vec<Vec<u8>>,
}

impl Rights {
    fn of(user: &User) -> Rights {
        Rights { role: user.role, prefixes: user.prefixes.clone() }
    }
}

impl ForwardedSession {
    /// Captures the session of a client. Returns `None` if the session has state that cannot
    /// be transferred.
    pub(crate) fn capture(
        session: &ClientSession,
        server: &ServerState,
    ) -> Option<ForwardedSession> {
        if session.is_pinned() {
            return None;
        }

        let (user, rights) = match &session.user {
            None => (Some(String::new()), None),
            Some(user) if user.is_built_in() => (None, None),
            Some(user) => (Some(user.name.clone()), Some(Rights::of(user))),
        };
        let keyspace = (session.database >= DATABASES)
            .then(|| server.databases.read().names[session.database].clone());
        let info = session.info.lock();
        Some(ForwardedSession {
            address: info.address.clone(),
            user,
            rights,
            name: info.name.clone(),
            database: session.database,
            keyspace,
            is_resp3: session.is_resp3,
            answers: session.reply_mode,
            handback_marker: session.handback_marker.clone().unwrap_or_else(Handback::new_marker),
        })
    }

    /// Continues this session in that of a newly forwarded client.
    ///
    /// # Errors
    /// If the client cannot get its keyspace or its rights. It must then be disconnected.
    pub(crate) fn apply(
        self,
        session: &mut ClientSession,
        server: &ServerState,
    ) -> Result<(), RequestError> {
        session.database = self.database(server, &mut session.held_databases)?;

        // Lock first, so that a reload of the users file cannot miss this client.
        let mut info = session.info.lock();
        session.user = self.user(server)?;
        info.user = session.user.clone();
        info.name = self.name;
        drop(info);

        session.is_resp3 = self.is_resp3;
        session.reply_mode = self.answers;
        session.handback_marker = Some(self.handback_marker);
        Ok(())
    }

    /// Returns the place that the client's database has on this server, and reserves it in `held`.
    fn database(
        &self,
        server: &ServerState,
        held: &mut HeldDatabases,
    ) -> Result<usize, RequestError> {
        let Some(name) = &self.keyspace else { return Ok(self.database.min(DATABASES - 1)) };
        let mut shared = server.databases.write();
        shared.clone().select(&mut shared, name, held)
    }

    fn user(&self, server: &ServerState) -> Result<Option<Arc<User>>, RequestError> {
        let Some(name) = &self.user else { return Ok(Some(Arc::clone(&OWNER))) };
        let Some(own) = server.users.named(name) else { return Ok(None) };
        let Some(Rights { role, prefixes }) = &self.rights else {
            return refuse("CLUSTERDOWN this server is too old to pass on a user's rights");
        };

        let granted = User { role: *role, prefixes: prefixes.clone(), ..User::clone(&own) };
        if granted == *own {
            return Ok(Some(own));
        }
        match own.limited_to(&granted) {
            Some(limited) => Ok(Some(Arc::new(limited))),
            None => refuse("NOPERM this server and its leader allow this user no common keys"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alice(role: Role, prefixes: &[&str]) -> User {
        let prefixes = prefixes.iter().map(|it| it.as_bytes().to_vec()).collect();
        User { name: "alice".to_owned(), role, prefixes, hash: "hash".to_owned() }
    }

    #[test]
    fn a_user_keeps_only_the_rights_that_both_servers_give() {
        type Prefixes = &'static [&'static str];
        let cases: [(Prefixes, Prefixes, Option<Prefixes>); 5] = [
            (&[], &[], Some(&[])),
            (&[], &["shop:"], Some(&["shop:"])),
            (&["shop:"], &["shop:"], Some(&["shop:"])),
            (&["shop:", "blog:"], &["shop:eu:", "mail:"], Some(&["shop:eu:"])),
            (&["shop:"], &["blog:"], None),
        ];
        for (one, other, shared) in cases {
            let one = alice(Role::Admin, one);
            let other = alice(Role::Read, other);
            let expected = shared.map(|prefixes| alice(Role::Read, prefixes));
            assert_eq!(one.limited_to(&other), expected);
            assert_eq!(other.limited_to(&one), expected);
        }
    }
}
