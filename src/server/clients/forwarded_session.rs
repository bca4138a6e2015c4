//! The session state sent to the cluster's leader with a forwarded client, so that the session
//! continues there.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::auth::OWNER;
use super::client::{ClientSession, ReplyMode};
use crate::cluster::Handback;
use crate::server::limits::DATABASES;
use crate::server::state::ServerState;
use crate::server::store::databases::HeldDatabases;

/// The transferable part of a client's session.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ForwardedSession {
    pub(crate) address: String,
    /// The user's name. It is `None` for a client with all permissions, and empty for a client that
    /// has not authenticated.
    user: Option<String>,
    name: String,
    database: usize,
    /// The keyspace's name, if the client has selected it by name.
    keyspace: Option<String>,
    is_resp3: bool,
    answers: ReplyMode,
    /// The marker with which the leader may hand the client back.
    pub(crate) handback_marker: String,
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

        let info = session.info.lock();
        let user = match &session.user {
            None => Some(String::new()),
            Some(user) if Arc::ptr_eq(user, &OWNER) => None,
            Some(user) => Some(user.name.clone()),
        };
        let keyspace = if session.database >= DATABASES {
            Some(server.databases.read().names[session.database].clone())
        } else {
            session.keyspace_name.as_deref().map(str::to_owned)
        };
        Some(ForwardedSession {
            address: info.address.clone(),
            user,
            name: info.name.clone(),
            database: session.database,
            keyspace,
            is_resp3: session.is_resp3,
            answers: session.reply_mode,
            handback_marker: session.handback_marker.clone().unwrap_or_else(Handback::new_marker),
        })
    }

    /// Returns the number that the client's database has on this server, and reserves it in `held`.
    /// Adds the client's keyspace if it is unknown here.
    ///
    /// # Errors
    /// If the keyspace's name is invalid. The client must then be refused, because its writes would
    /// go to another keyspace.
    pub(crate) fn database(
        &self,
        server: &ServerState,
        held: &mut HeldDatabases,
    ) -> Result<usize, String> {
        match &self.keyspace {
            Some(name) => {
                let mut shared = server.databases.write();
                let mut copy = shared.clone();
                let selected = copy.select(&mut shared, name, held);
                selected
                    .map_err(|error| error.into_text().unwrap_or_default().replacen("ERR ", "", 1))
            }
            None => Ok(self.database.min(DATABASES - 1)),
        }
    }

    /// Applies the database, user, client name, protocol version and reply mode to the session of a newly
    /// forwarded client.
    pub(crate) fn apply(self, session: &mut ClientSession, database: usize, server: &ServerState) {
        // Lock first, so that a reload of the users file cannot miss this client.
        let mut info = session.info.lock();
        session.user = match &self.user {
            None => Some(Arc::clone(&OWNER)),
            Some(name) => server.users.named(name),
        };
        info.user = session.user.clone();
        info.name = self.name;
        drop(info);

        session.select(database, self.keyspace.as_deref());
        session.is_resp3 = self.is_resp3;
        session.reply_mode = self.answers;
        session.handback_marker = Some(self.handback_marker);
    }
}
