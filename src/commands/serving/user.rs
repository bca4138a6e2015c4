//! `user`: adds, changes and removes users in a server's users file.
#![allow(clippy::disallowed_methods, reason = "the users file is not part of the store")]

use std::fs::File;
use std::io::{Cursor, ErrorKind, Write};
use std::path::Path;

use crate::cli::{CliResult, CommandError, Output, Status, fields};
use crate::commands::args::{Args, UserArgs};
use crate::commands::atomic_file::{AtomicFile, NewPermissions};
use crate::commands::input;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::server::{Role, User, secret_files};
use crate::session::Session;
use crate::text::{self, charset};

/// Adds a user to the file, changes a user, or removes one.
pub(crate) fn user(
    args: &Args,
    options: &UserArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let before = match File::open(&options.file).and_then(charset::read) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        read => read.map_err(CommandError::file("read", &options.file))?,
    };
    let is_other = |line: &&str| line.split_ascii_whitespace().next() != Some(&options.name);
    let old_line = text::lines(&before).find(|line| !is_other(line));
    let others: String =
        text::lines(&before).filter(is_other).flat_map(|line| [line, "\n"]).collect();

    if options.remove {
        if old_line.is_none() {
            return out.end(Status::Negative, fields!(user: &options.name));
        }
        write_secret(&options.file, &others)?;
        return out.end(Status::Done, fields!(user: &options.name));
    }

    let old = old_line.map(User::parse).transpose().map_err(|why| {
        let file = options.file.display();
        CommandError::Usage(format!("{file}: {why}; correct that line, or --remove the user first"))
    })?;
    let ChangedUser { user, generated_password } = change(args, options, old, session)?;
    write_secret(&options.file, &format!("{others}{}\n", user.line()))?;

    if let Some(password) = &generated_password {
        out.line(password)?;
    }
    out.end(Status::Done, fields!(user: &options.name, password: generated_password))
}

struct ChangedUser {
    user: User,
    generated_password: Option<String>,
}

/// Applies the options to a user. An existing user keeps everything that they do not name.
fn change(
    args: &Args,
    options: &UserArgs,
    old: Option<User>,
    session: &Session,
) -> CliResult<ChangedUser> {
    let decode = |prefix| args.common.decode("--prefix", prefix);
    let given = options.prefixes.iter().map(|it| decode(it)).collect::<CliResult<Vec<_>>>()?;
    if given.iter().any(Vec::is_empty) {
        let what = "--prefix is empty; is a variable unset? To allow all keys, write --all-keys";
        return Err(CommandError::Usage(what.to_owned()));
    }

    let changes_prefixes = options.all_keys || !given.is_empty();
    let role = options.role.or(old.as_ref().map(|old| old.role)).unwrap_or(Role::Write);
    let prefixes = match &old {
        Some(old) if !changes_prefixes => old.prefixes.clone(),
        _ => given,
    };
    if let Some(old) = old
        && options.password_file.is_none()
        && (changes_prefixes || options.role.is_some())
    {
        return Ok(ChangedUser { user: User { role, prefixes, ..old }, generated_password: None });
    }

    let password = match &options.password_file {
        Some(file) => read_password(file, session)?,
        None => {
            let runtime = ThreadRuntime::default();
            format!("{:016x}{:016x}", runtime.random_u64(), runtime.random_u64())
        }
    };
    let user = User::new(&options.name, role, prefixes, password.as_bytes());
    let generated_password = options.password_file.is_none().then_some(password);
    Ok(ChangedUser { user: user.map_err(CommandError::Usage)?, generated_password })
}

/// The password in the first line of a file.
pub(super) fn read_password(file: &Path, session: &Session) -> CliResult<String> {
    let bytes = input::read(file, secret_files::PASSWORD_FILE_SIZE_MAX, session)?;
    Ok(secret_files::parse_password(Cursor::new(bytes), file)?)
}

/// Atomically writes or replaces a file that contains secrets. An existing file keeps its owner and
/// permissions; a new file is readable only by its owner.
pub(super) fn write_secret(file: &Path, text: &str) -> CliResult<()> {
    let write = || {
        let mut new = AtomicFile::create(file, NewPermissions::Secret)?;
        new.write_all(text.as_bytes())?;
        new.commit()
    };
    write().map_err(CommandError::file("write", file))
}
