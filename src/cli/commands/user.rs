//! `user`: adds, changes and removes users in a server's users file.
#![allow(clippy::disallowed_methods, reason = "the users file is not part of the store")]

use std::fs::File;
use std::io::{Cursor, ErrorKind, Write};
use std::path::Path;

use crate::cli::args::UserArgs;
use crate::cli::atomic_file::{AtomicFile, NewPermissions};
use crate::cli::input;
use crate::cli::{Args, CliResult, CommandError, Output, Status, fields};
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::server::{Role, User};
use crate::text::{self, charset};

/// Adds a user to the file, replacing one with the same name, or removes it.
pub(super) fn user(args: &Args, options: &UserArgs, out: &mut Output) -> CliResult {
    let decode = |prefix| args.common.decode("--prefix", prefix);
    let prefixes = options.prefixes.iter().map(|it| decode(it)).collect::<CliResult<Vec<_>>>()?;
    let own = options.password_file.as_deref().map(read_password).transpose()?;
    let new = || {
        let runtime = ThreadRuntime::default();
        format!("{:016x}{:016x}", runtime.random_u64(), runtime.random_u64())
    };
    let password = own.clone().unwrap_or_else(new);

    // Unless the options replace them, an existing user keeps the role and the prefixes.
    let before = match File::open(&options.file).and_then(charset::read) {
        Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
        read => read.map_err(CommandError::file("read", &options.file))?,
    };
    let is_other = |line: &&str| line.split_ascii_whitespace().next() != Some(&options.name);
    let old =
        text::lines(&before).find(|line| !is_other(line)).and_then(|line| User::parse(line).ok());
    let role = options.role.or(old.as_ref().map(|old| old.role)).unwrap_or(Role::Write);
    let prefixes = match old {
        Some(old) if prefixes.is_empty() => old.prefixes,
        _ => prefixes.into_iter().filter(|prefix| !prefix.is_empty()).collect(),
    };
    let user = User::new(&options.name, role, prefixes, password.as_bytes());
    let line = user.map_err(CommandError::Usage)?.line() + "\n";

    let others: String =
        text::lines(&before).filter(is_other).flat_map(|line| [line, "\n"]).collect();
    if options.remove && text::lines(&before).all(|line| is_other(&line)) {
        return out.end(Status::Negative, fields!(user: &options.name));
    }
    write_secret(&options.file, &(others + if options.remove { "" } else { &line }))?;

    let is_generated = own.is_none() && !options.remove;
    let generated_password = is_generated.then_some(password);
    if let Some(password) = &generated_password {
        out.line(password)?;
    }
    out.end(Status::Done, fields!(user: &options.name, password: generated_password))
}

/// The password in the first line of a file.
pub(super) fn read_password(file: &Path) -> CliResult<String> {
    let bytes = input::read(file, 4096)?;
    let text = charset::read(Cursor::new(bytes)).map_err(CommandError::file("read", file))?;
    let text = text::lines(&text).next().unwrap_or_default().to_owned();
    let why = match &*text {
        "" => "has no password",
        _ if text.contains('\0') => {
            "contains NUL bytes, like UTF-16 without a byte order mark: save it as UTF-8"
        }
        _ => return Ok(text),
    };
    Err(CommandError::Usage(format!("{} {why}", file.display())))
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
