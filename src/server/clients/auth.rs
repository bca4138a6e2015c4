//! Users and their permissions. Every command of every client, however it connected, goes through
//! [`User::check`].
//!
//! A users file has one line per user: name, role, password hash, and optionally the key prefixes
//! that the user may access.
#![allow(clippy::disallowed_methods, reason = "a file of users is no file of the store")]

use std::collections::BTreeMap;
use std::fs::File;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use blake2::{Blake2s256, Digest as _};
use parking_lot::{Mutex, RwLock};
use tokio::sync::oneshot;

use super::secret_files::check_not_world_writable;
use crate::format::range_tombstone;
use crate::runtime::Runtime as _;
use crate::runtime::threads::ThreadRuntime;
use crate::server::commands::{
    ADMIN, ANY, Command, DEL_MATCH, DEL_RANGE, NO_AUTH, READ, SCAN, SCRIPTED, WRITE, range_bounds,
};
use crate::server::resp::parser::Arguments;
use crate::text::{Encoding, charset, glob};
use crate::{Error, Result};

/// A user's permissions. Each role includes the permissions of the roles before it.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    strum::EnumString,
    strum::IntoStaticStr,
    clap::ValueEnum,
    serde::Serialize,
    serde::Deserialize,
)]
#[strum(serialize_all = "lowercase")]
pub enum Role {
    /// Read keys
    Read,
    /// Read and write keys
    Write,
    /// Do everything, including configuration, backups, client management and shutdown
    Admin,
}

/// A user who is identified by a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The user's name.
    pub name: String,
    /// The user's role.
    pub role: Role,
    /// The key prefixes that the user may access. If there are none, all keys are allowed.
    pub prefixes: Vec<Vec<u8>>,
    /// The password hash, in the form `$argon2id$…`.
    pub hash: String,
}

/// The built-in admin user, which is assigned to clients that need no password.
pub(crate) static OWNER: LazyLock<Arc<User>> = LazyLock::new(|| {
    Arc::new(User {
        name: DEFAULT_USER.to_owned(),
        role: Role::Admin,
        prefixes: Vec::new(),
        hash: String::new(),
    })
});

/// The user name that is assumed when a client authenticates with only a password.
pub(crate) const DEFAULT_USER: &str = "default";

impl User {
    /// Creates a user, and hashes the password.
    ///
    /// # Errors
    /// If the name, password or prefixes are not allowed.
    pub fn new(
        name: &str,
        role: Role,
        prefixes: Vec<Vec<u8>>,
        password: &[u8],
    ) -> std::result::Result<User, String> {
        if name.is_empty()
            || name.starts_with('#')
            || !name.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(format!(
                "{name:?} is not a valid user name: use ASCII letters, digits and punctuation, with no spaces and no leading #"
            ));
        }

        let hash = Argon2::default().hash_password(password);
        let hash = hash.map_err(|error| format!("the password cannot be hashed: {error}"))?;
        Ok(User { name: name.to_owned(), role, prefixes, hash: hash.to_string() })
    }

    /// The user's line in the file.
    #[must_use]
    pub fn line(&self) -> String {
        let role: &str = self.role.into();
        let prefixes =
            self.prefixes.iter().map(|it| Encoding::Escape.encode(it).replace(' ', "\\x20"));
        let words =
            [self.name.clone(), role.to_owned(), self.hash.clone()].into_iter().chain(prefixes);
        words.collect::<Vec<_>>().join(" ")
    }

    /// Parses a line of the file.
    ///
    /// # Errors
    /// If the line is malformed.
    pub fn parse(line: &str) -> std::result::Result<User, String> {
        let mut words = line.split_ascii_whitespace();
        let (Some(name), Some(role), Some(hash)) = (words.next(), words.next(), words.next())
        else {
            return Err("a user needs a name, a role and a hash".to_owned());
        };

        let role = role
            .parse()
            .map_err(|_| format!("{role:?} is not a role; use read, write or admin"))?;
        PasswordHash::new(hash)
            .map_err(|error| format!("invalid password hash for user {name}: {error}"))?;
        let prefixes = words
            .map(|it| Encoding::Escape.decode(it.as_bytes()))
            .collect::<std::result::Result<_, _>>()?;
        Ok(User { name: name.to_owned(), role, prefixes, hash: hash.to_owned() })
    }

    fn is_password(&self, password: &[u8]) -> bool {
        Argon2::default().verify_password(password, &*self.hash).is_ok()
    }

    /// Whether this is the owner or the user of the server's password, and not a user from the file.
    pub(crate) fn is_built_in(&self) -> bool {
        self.hash.is_empty()
    }

    /// Returns this user with only the rights that `other` has too, or `None` if they share no key.
    pub(crate) fn limited_to(&self, other: &User) -> Option<User> {
        let mut prefixes = Vec::new();
        for (one, another) in [(self, other), (other, self)] {
            for prefix in &one.prefixes {
                let is_shared = another.prefixes.is_empty() || another.allows_key(prefix);
                if is_shared && !prefixes.contains(prefix) {
                    prefixes.push(prefix.clone());
                }
            }
        }

        let has_all_keys = self.prefixes.is_empty() && other.prefixes.is_empty();
        let role = self.role.min(other.role);
        (has_all_keys || !prefixes.is_empty()).then(|| User { role, prefixes, ..self.clone() })
    }

    /// Whether the user is an admin that is not limited to prefixes.
    #[inline]
    pub(crate) fn is_unrestricted(&self) -> bool {
        self.role == Role::Admin && self.prefixes.is_empty()
    }

    /// Checks that this user may run a command with these arguments.
    ///
    /// # Errors
    /// The error for the client.
    #[inline]
    pub(crate) fn check(
        &self,
        command: &Command,
        args: Arguments<'_>,
    ) -> std::result::Result<(), String> {
        if self.is_unrestricted() || command.is(NO_AUTH) {
            return Ok(());
        }

        let needed = if command.is(ADMIN) {
            Role::Admin
        } else if command.is(WRITE) {
            Role::Write
        } else {
            Role::Read
        };
        if self.role < needed {
            return Err(format!(
                "NOPERM this user has no permissions to run the '{}' command",
                command.name
            ));
        }

        if !self.prefixes.is_empty() && !self.allows_keys_of(command, args) {
            return Err(
                "NOPERM this user has no permissions to access one of the keys used as arguments"
                    .to_owned(),
            );
        }
        Ok(())
    }

    /// Whether a command touches only this user's keys.
    fn allows_keys_of(&self, command: &Command, args: Arguments<'_>) -> bool {
        let arg = |index| args.get(index).unwrap_or_default();
        match command.name {
            // Each command that the script calls is checked separately.
            _ if command.is(SCRIPTED) => true,
            "range" | "delrange" => {
                let (from, to) = range_bounds(args);
                self.allows_range(from, &to)
            }
            DEL_MATCH => self.allows_pattern(arg(2)),
            DEL_RANGE | ANY => self.allows_range(arg(2), arg(3)),
            SCAN => self.allows_range(arg(3), arg(4)),
            "keys" => self.allows_pattern(arg(1)),
            "scan" => {
                // `SCAN` uses only its last `MATCH` pattern, but this check requires every pattern
                // to be allowed. It may therefore reject a harmless request that has several
                // patterns.
                let patterns = (2..args.count()).step_by(2).filter(|at| args.is(*at, "MATCH"));
                let mut patterns = patterns.map(|at| self.allows_pattern(arg(at + 1))).peekable();
                patterns.peek().is_some() && patterns.all(|is_own| is_own)
            }
            _ => {
                let mut keys = command.key_positions(args.count()).peekable();
                // A read, write or admin command without key arguments may affect any key, so it is
                // denied.
                (keys.peek().is_some() || !command.is(READ | WRITE | ADMIN))
                    && keys.all(|at| self.allows_key(arg(at)))
            }
        }
    }

    fn allows_key(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Whether every key that matches the pattern starts with an allowed prefix.
    fn allows_pattern(&self, pattern: &[u8]) -> bool {
        self.allows_key(&glob::literal_prefix(pattern))
    }

    /// Whether all keys from `from` up to `to` share one allowed prefix.
    fn allows_range(&self, from: &[u8], to: &[u8]) -> bool {
        let ends_within = |prefix: &Vec<u8>| match range_tombstone::after_prefix(prefix) {
            Some(end) => !to.is_empty() && to <= end.as_slice(),
            None => true,
        };
        self.prefixes.iter().any(|prefix| from.starts_with(prefix) && ends_within(prefix))
    }
}

/// Users by name.
type Users = BTreeMap<String, Arc<User>>;

fn parse(text: &str) -> std::result::Result<Users, String> {
    let mut users = Users::new();
    for (number, line) in (1..).zip(crate::text::lines(text)) {
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        let user = User::parse(line).map_err(|why| format!("line {number}: {why}"))?;
        if let Some(twice) = users.insert(user.name.clone(), Arc::new(user)) {
            return Err(format!("line {number}: {} is listed twice", twice.name));
        }
    }
    Ok(users)
}

/// The users of a running server, and the file they come from.
#[derive(Debug, Default)]
pub(crate) struct UserFile {
    path: Option<PathBuf>,
    users: RwLock<Users>,
    /// A copy of [`OWNER`] whose address identifies the server's present password.
    password_user: Mutex<Option<Arc<User>>>,
    /// The users who have already logged in, each with a fast hash of the verified password. An
    /// Argon2 hash takes as long as thousands of commands. This cache avoids repeating it for every
    /// connection when a client's whole connection pool logs in after a restart.
    login_cache: RwLock<BTreeMap<String, (Arc<User>, FastHash)>>,
    /// The users of the clients that this server proxies to its cluster's leader, each with the
    /// signal that disconnects the client.
    proxied: Mutex<Vec<(Arc<User>, oneshot::Sender<()>)>>,
    /// Mixed into every fast hash, so that the hash is useless outside this process.
    secret: [u64; 4],
}

/// A fast hash of a password.
type FastHash = Vec<u8>;

impl UserFile {
    /// Reads the file, if there is one.
    ///
    /// # Errors
    /// As [`UserFile::reload`].
    pub(crate) fn open(path: Option<PathBuf>) -> Result<UserFile> {
        let runtime = ThreadRuntime::default();
        let secret = std::array::from_fn(|_| runtime.random_u64());
        let file = UserFile { path, secret, ..UserFile::default() };
        file.reload()?;
        Ok(file)
    }

    /// Reads the users file again.
    ///
    /// # Errors
    /// [`Error::Io`], or [`Error::InvalidArgument`] if the file is malformed. The previous users
    /// then remain in effect.
    pub(crate) fn reload(&self) -> Result<()> {
        let Some(path) = &self.path else { return Ok(()) };
        check_not_world_writable(path)?;
        let text = File::open(path)
            .and_then(charset::read)
            .map_err(|error| Error::io("read", path, error))?;
        let wrong = |why| Error::InvalidArgument(format!("{}: {why}", path.display()));
        *self.users.write() = parse(&text).map_err(wrong)?;
        self.revoke_proxied();
        Ok(())
    }

    /// Returns the user of the clients that log in with the server's present password.
    pub(crate) fn password_user(&self) -> Arc<User> {
        Arc::clone(self.password_user.lock().get_or_insert_with(|| Arc::new(User::clone(&OWNER))))
    }

    /// Makes the clients that have logged in with the server's password count as changed.
    pub(crate) fn revoke_password_logins(&self) {
        *self.password_user.lock() = None;
        self.revoke_proxied();
    }

    fn revoke_proxied(&self) {
        let mut proxied = self.proxied.lock();
        for (_, revoke) in proxied.extract_if(.., |(user, _)| !self.is_current(user)) {
            // An error means that the client has already disconnected.
            let _ = revoke.send(());
        }
    }

    /// Returns a future that completes when a reload changes or removes a proxied client's user.
    pub(crate) fn revocation(&self, user: Option<&Arc<User>>) -> impl Future<Output = ()> + use<> {
        let (revoke, revoked) = oneshot::channel();
        let mut proxied = self.proxied.lock();
        match user.filter(|user| !Arc::ptr_eq(user, &OWNER)) {
            Some(user) if self.is_current(user) => {
                if proxied.len() == proxied.capacity() {
                    // Forget the clients that have left before the list grows.
                    proxied.retain(|(_, revoke)| !revoke.is_closed());
                }
                proxied.push((Arc::clone(user), revoke));
            }
            Some(_) => {
                // The receiver is still alive, so this cannot fail.
                let _ = revoke.send(());
            }
            None => {}
        }

        async move {
            if revoked.await.is_err() {
                // The client has no user from the file, so no reload can affect it.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Whether there is a users file.
    pub(crate) fn is_used(&self) -> bool {
        self.path.is_some()
    }

    fn fast_hash(&self, name: &str, password: &[u8]) -> FastHash {
        let mut hash = Blake2s256::new();
        for part in self.secret {
            hash.update(part.to_le_bytes());
        }
        hash.update((name.len() as u64).to_le_bytes());
        hash.update(name);
        hash.update(password);
        hash.finalize().to_vec()
    }

    /// Returns the user if this password was verified before and the user is unchanged in the file.
    /// Does not compute the slow hash.
    pub(crate) fn authenticate_cached(&self, name: &str, password: &[u8]) -> Option<Arc<User>> {
        let (user, hash) = self.login_cache.read().get(name).cloned()?;
        (hash == self.fast_hash(name, password) && self.is_current(&user)).then_some(user)
    }

    /// Returns the user with this name, if the password is correct. An unknown name takes as long
    /// to reject as a wrong password.
    pub(crate) fn authenticate(&self, name: &str, password: &[u8]) -> Option<Arc<User>> {
        if let Some(user) = self.authenticate_cached(name, password) {
            return Some(user);
        }
        let found = self.verified(name, password)?;
        let proven = (Arc::clone(&found), self.fast_hash(name, password));
        self.login_cache.write().insert(name.to_owned(), proven);
        Some(found)
    }

    fn verified(&self, name: &str, password: &[u8]) -> Option<Arc<User>> {
        let users = self.users.read();
        let named = users.get(name).cloned();
        // For an unknown name, check another user's hash, so that the rejection takes as long.
        let checked = named.clone().or_else(|| users.values().next().cloned());
        drop(users);

        if checked?.is_password(password) { named } else { None }
    }

    /// The user with this name.
    pub(crate) fn named(&self, name: &str) -> Option<Arc<User>> {
        self.users.read().get(name).cloned()
    }

    /// Whether a user's login is unchanged. The built-in owner is always considered unchanged.
    pub(crate) fn is_current(&self, user: &Arc<User>) -> bool {
        if user.is_built_in() {
            return Arc::ptr_eq(user, &OWNER) || Arc::ptr_eq(user, &self.password_user());
        }
        self.users.read().get(&user.name).is_some_and(|it| it == user)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    fn is_done(future: impl Future<Output = ()>) -> bool {
        pin!(future).poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn a_reload_revokes_only_the_proxied_clients_of_changed_users() -> Result<()> {
        let home = tempfile::tempdir().expect("a directory");
        let path = home.path().join("users.txt");
        let hash = "$argon2id$v=19$m=8,t=1,p=1$c29tZXNhbHQ$c29tZWhhc2hzb21laGFzaA";
        let write = |text: String| std::fs::write(&path, text).expect("a file");
        write(format!("kept read {hash}\nchanged write {hash}\nremoved read {hash}"));
        let file = UserFile::open(Some(path.clone()))?;

        let users = ["kept", "changed", "removed"].map(|name| file.named(name));
        let revocations = users.each_ref().map(|user| file.revocation(user.as_ref()));
        let owner = file.revocation(Some(&*OWNER));

        write(format!("kept read {hash}\nchanged read {hash}"));
        file.reload()?;

        assert_eq!(revocations.map(is_done), [false, true, true]);
        assert!(!is_done(owner));
        assert!(is_done(file.revocation(users[2].as_ref())));
        Ok(())
    }
}
