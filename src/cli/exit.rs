//! Exit statuses of all binaries, and the errors that lead to them.
//!
//! Invariants:
//!
//! - Only this module maps errors to exit statuses.
//! - Status 0 means that the work was done. Only a listing may end with 0 because its reader has
//!   left; the command table says which commands are listings.
//! - Every failure is reported in one line that states what failed, where, why, and what to run
//!   next.

use std::path::Path;
use std::{fmt, io};

use crate::error::ErrorClass;
use crate::inspect::check;
use crate::inspect::finding::{Code, is_store};
use crate::shell_command::ShellCommand;
use crate::vfs::Vfs as _;
use crate::vfs::os::OsVfs;
use crate::{Corruption, Error};

/// The exit status of a command that a closed pipe stopped. Shells report `SIGPIPE` as this number.
pub(crate) const CLOSED_PIPE: u8 = 141;

/// How a command ended. Scripts rely on the numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(u8)]
pub(crate) enum Status {
    /// Success: the command finished, the key was found, the store is healthy, or the inputs are
    /// equal.
    #[default]
    Done = 0,
    /// A negative answer, not an error: absent, nothing found, different.
    Negative = 1,
    /// Wrong usage.
    Usage = 2,
    /// Corruption or a broken invariant in a file that was read.
    Corruption = 3,
    /// No result: the store stayed locked past `--wait`, or changed while it was being read.
    Undecided = 4,
    /// I/O error, no such store, not a BeachDB file, an unsupported format version.
    Failure = 5,
    /// The command finished, but skipped some data. This can happen in a salvage, a repair or a
    /// lenient load.
    Losses = 6,
    /// A durability or consistency guarantee was violated. Only the crash tester uses this status.
    Violated = 7,
}

impl Status {
    /// The precedence in `combine`, most important first.
    const PRECEDENCE: [Status; 8] = [
        Status::Usage,
        Status::Violated,
        Status::Corruption,
        Status::Failure,
        Status::Undecided,
        Status::Losses,
        Status::Negative,
        Status::Done,
    ];

    /// Lists all statuses with their meanings, for the help and the man page.
    pub(crate) fn table() -> String {
        let lines = [
            (Status::Done, "success"),
            (Status::Negative, "nothing was found, inputs differ, or a condition failed"),
            (Status::Usage, "the command line or a line of input is invalid"),
            (Status::Corruption, "a corrupt file or truncated input was read"),
            (
                Status::Undecided,
                "the store was locked or changing, `changes` must resync,\n     or beach-crash reached no verdict",
            ),
            (Status::Failure, "I/O error, no such store, or unsupported file format"),
            (Status::Losses, "the command finished, but some data was lost or left out"),
            (Status::Violated, "beach-crash found a violated guarantee, such as a lost write"),
        ];
        let lines = lines.map(|(status, meaning)| format!("  {}  {meaning}\n", status.code()));
        format!("{}  {CLOSED_PIPE}  a closed pipe stopped the work", lines.concat())
    }

    /// The number a process exits with.
    pub(crate) fn code(self) -> u8 {
        self as u8
    }

    /// Returns the status that has this number.
    #[cfg(all(feature = "server", unix))]
    pub(crate) fn from_code(code: i32) -> Option<Status> {
        Status::PRECEDENCE.into_iter().find(|status| i32::from(status.code()) == code)
    }

    /// Returns the status with the higher precedence.
    pub(crate) fn combine(self, other: Status) -> Status {
        let winner = Status::PRECEDENCE.into_iter().find(|one| *one == self || *one == other);
        winner.unwrap_or_default()
    }

    /// The status that an error of the engine leads to.
    pub(crate) fn of(error: &Error) -> Status {
        match error.class() {
            ErrorClass::Invalid => Status::Usage,
            ErrorClass::Corruption => Status::Corruption,
            ErrorClass::Conflict => Status::Undecided,
            ErrorClass::Failure => Status::Failure,
        }
    }
}

/// The reason why a command stopped early.
#[derive(Debug)]
pub(crate) enum CommandError {
    /// An error of the engine or of a file of the store.
    Engine(Error),
    /// A server has the store open, and the command needs the lock.
    Served(Error),
    /// The store is locked. The text describes the holder of the lock, and says what to do.
    LockedBy(Error, String),
    /// The server has closed the connection, and the request has had no effect.
    #[cfg_attr(
        not(all(feature = "server", unix)),
        allow(dead_code, reason = "this build cannot reach a server")
    )]
    Disconnected(io::Error),
    /// `beach-server` has run the command, and has reported why it failed.
    #[cfg(all(feature = "server", unix))]
    Passed(Status),
    /// An invalid command line or input. The message describes the mistake and may suggest a fix.
    Usage(String),
    /// An I/O error on a file or stream outside the store. Holds the failed action and the system's
    /// error.
    Stream(String, io::Error),
    /// Corrupt input, such as a dump whose count or checksum does not match.
    Corrupt(String),
    /// The command has no result, for example because a test run checked nothing.
    Vacuous(String),
    /// The reader closed standard output.
    ClosedPipe,
    /// A signal stopped a command that had to clean up first. Holds the signal number.
    Signal(i32),
    /// Another `CommandError` with added context, which changes only the message.
    During(anyhow::Error),
}

/// The result type of commands.
pub(crate) type CliResult<T = Status> = Result<T, CommandError>;

impl CommandError {
    /// Returns the error for a command that the browser build does not support, because the command
    /// writes or waits.
    pub(crate) fn needs_the_program() -> CommandError {
        let what =
            "this command needs the installed program: the browser version can only read files";
        CommandError::Usage(what.to_owned())
    }

    /// Returns a function that converts an I/O error on a file outside the store. `verb` is the
    /// failed action, such as "read".
    pub(crate) fn file(verb: &str, path: &Path) -> impl Fn(io::Error) -> CommandError {
        CommandError::trying(format!("{verb} {}", path.display()))
    }

    /// Returns a function that converts an I/O error into the message "could not `what`".
    pub(crate) fn trying(what: impl fmt::Display) -> impl Fn(io::Error) -> CommandError {
        move |error| CommandError::Stream(format!("could not {what}"), error)
    }

    /// Returns a function that adds the current activity to an error as context.
    pub(crate) fn during<E: Into<CommandError>>(
        what: impl fmt::Display,
    ) -> impl Fn(E) -> CommandError {
        move |failure| {
            CommandError::During(anyhow::Error::new(failure.into()).context(what.to_string()))
        }
    }

    /// Converts an error from writing to standard output, and distinguishes a closed pipe from a
    /// real failure.
    pub(crate) fn output(error: io::Error) -> CommandError {
        match error.kind() {
            io::ErrorKind::BrokenPipe => CommandError::ClosedPipe,
            _ => CommandError::trying("write to standard output")(error),
        }
    }

    /// The process's exit status.
    pub(crate) fn code(&self) -> u8 {
        match self {
            CommandError::ClosedPipe => CLOSED_PIPE,
            CommandError::Signal(signal) => 128 + (*signal as u8 & 0x7f),
            CommandError::During(wrapped) => {
                cause(wrapped).map_or(Status::Failure.code(), CommandError::code)
            }
            other => other.status().code(),
        }
    }

    /// Returns the status. A signal and a closed pipe have no status of their own, and map to `Done`.
    pub(crate) fn status(&self) -> Status {
        match self {
            CommandError::Engine(error)
            | CommandError::Served(error)
            | CommandError::LockedBy(error, _) => Status::of(error),
            #[cfg(all(feature = "server", unix))]
            CommandError::Passed(status) => *status,
            CommandError::Usage(_) => Status::Usage,
            CommandError::Stream(..) | CommandError::Disconnected(_) => Status::Failure,
            CommandError::Corrupt(_) => Status::Corruption,
            CommandError::Vacuous(_) => Status::Undecided,
            CommandError::ClosedPipe | CommandError::Signal(_) => Status::Done,
            CommandError::During(wrapped) => {
                cause(wrapped).map_or(Status::Failure, CommandError::status)
            }
        }
    }

    /// Whether to end without an error message.
    pub(crate) fn is_quiet(&self) -> bool {
        match self {
            CommandError::ClosedPipe | CommandError::Signal(_) => true,
            CommandError::During(wrapped) => cause(wrapped).is_some_and(CommandError::is_quiet),
            _ => false,
        }
    }

    /// Returns the advice that ends the message, if there is any.
    fn advice(&self) -> Option<String> {
        let CommandError::Engine(error) = self else { return None };
        match error {
            Error::Corruption(corruption) => Some(format!("run: {}", next_step_for(corruption))),
            Error::Locked { .. } => {
                Some("run: the same command with a larger --wait SECS".to_owned())
            }
            Error::NoStore { path, .. } if is_vacant(path) => {
                Some(format!("to create one, run: {} put KEY VALUE", ShellCommand::beach(path)))
            }
            Error::Outdated { path } => {
                Some(format!("run: {} dump | beach --db NEW load -", ShellCommand::beach(path)))
            }
            Error::Backup { path } => {
                let restore = ShellCommand::new("beach --db NEW restore").path(path);
                Some(format!("to make a store from it, run: {restore}"))
            }
            Error::ClusterMember { .. } => {
                Some("start the server, or see: beach cluster recover --help".to_owned())
            }
            _ => None,
        }
    }
}

/// Formats one line that states what failed, where, why, and what to run next.
impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CommandError::Engine(error) => write!(f, "{error}")?,
            CommandError::Served(error) => write!(f, "{error}, a server; stop it first")?,
            CommandError::LockedBy(error, holder) => write!(f, "{error}, {holder}")?,
            CommandError::Disconnected(error) => write!(
                f,
                "the server closed the connection before it ran the request: {}",
                os_error_text(error)
            )?,
            CommandError::Usage(text)
            | CommandError::Corrupt(text)
            | CommandError::Vacuous(text) => {
                f.write_str(text)?;
            }
            CommandError::Stream(text, error) => write!(f, "{text}: {}", os_error_text(error))?,
            #[cfg(all(feature = "server", unix))]
            CommandError::Passed(_) => f.write_str("the command failed")?,
            CommandError::ClosedPipe => f.write_str("the output was closed")?,
            CommandError::Signal(signal) => write!(f, "stopped by signal {signal}")?,
            CommandError::During(wrapped) => write!(f, "{wrapped:#}")?,
        }

        if let CommandError::Engine(Error::Corruption(corruption)) = self
            && let Some(code) = open_failure_code(corruption)
        {
            write!(f, " (beach explain {code})")?;
        }
        match self.advice() {
            Some(advice) => write!(f, "; {advice}"),
            None => Ok(()),
        }
    }
}

/// Allows a `CommandError` to be the source of an [`anyhow::Error`].
impl std::error::Error for CommandError {}

/// Returns the original `CommandError` inside an error with added context.
fn cause(wrapped: &anyhow::Error) -> Option<&CommandError> {
    wrapped.downcast_ref()
}

impl From<Error> for CommandError {
    fn from(error: Error) -> CommandError {
        CommandError::Engine(error)
    }
}

/// Returns the command that checks the store of a corrupt file, or that inspects a loose file.
fn next_step_for(corruption: &Corruption) -> ShellCommand {
    let name = corruption.path.file_name().unwrap_or_default().to_string_lossy();
    let dir = corruption.path.parent().filter(|dir| !dir.as_os_str().is_empty());
    let dir = dir.unwrap_or(Path::new("."));
    let is_missing = corruption.offset.is_none() && !OsVfs.exists(&corruption.path).unwrap_or(true);
    if is_store(&corruption.path) {
        ShellCommand::beach(&corruption.path).words("check")
    } else if is_missing || is_store(dir) {
        ShellCommand::beach(dir).words("check")
    } else if name.ends_with(".sst") {
        ShellCommand::new("beach-sstDump doctor").path(&corruption.path)
    } else if name.ends_with(".wal") {
        ShellCommand::new("beach-walDump").path(&corruption.path)
    } else {
        ShellCommand::new("beach-manifest").path(dir)
    }
}

/// Returns the finding code for corruption that keeps a store from opening. Returns `None` for
/// corruption inside an SSTable, because the store still opens.
fn open_failure_code(corruption: &Corruption) -> Option<Code> {
    let is_in_table =
        corruption.offset.is_some() && corruption.path.extension().is_some_and(|it| it == "sst");
    if is_in_table { None } else { check::code_of(&OsVfs, corruption) }
}

/// Whether a store could be created in `dir`: it does not exist, or holds only desktop metadata
/// files.
#[allow(clippy::disallowed_methods, reason = "looks around, to give the right advice")]
pub(crate) fn is_vacant(dir: &Path) -> bool {
    match std::fs::read_dir(dir) {
        Ok(mut entries) => entries.all(|entry| {
            entry.is_ok_and(|it| crate::vfs::is_desktop_metadata(&it.file_name().to_string_lossy()))
        }),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// The operating system's message without the `(os error 28)` that Rust appends.
fn os_error_text(error: &io::Error) -> String {
    let text = error.to_string();
    match text.find(" (os error") {
        Some(end) => text[..end].to_lowercase(),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `combine` follows the documented precedence for every pair, in both orders.
    #[test]
    fn the_status_with_higher_precedence_wins() {
        let order = [2, 7, 3, 5, 4, 6, 1, 0];
        let of = |code| Status::PRECEDENCE.into_iter().find(|one| one.code() == code).unwrap();
        for (rank, high) in order.into_iter().enumerate() {
            for low in order.into_iter().skip(rank) {
                assert_eq!(of(high).combine(of(low)).code(), high);
                assert_eq!(of(low).combine(of(high)).code(), high);
            }
        }
    }

    /// Each variant has the documented status.
    #[test]
    fn every_error_has_its_status() {
        let path = std::path::PathBuf::from("db/000013.sst");
        let cases = [
            (Error::InvalidArgument("key is too long".into()), 2),
            (Error::corruption(&path, 0x1271, "checksum mismatch"), 3),
            (Error::Locked { path: path.clone(), pid: Some(7) }, 4),
            (Error::Moved { path: path.clone() }, 4),
            (Error::io("open", &path, io::Error::from(io::ErrorKind::NotFound)), 5),
            (Error::Poisoned("sync".into()), 5),
            (Error::NoStore { path: path.clone(), detail: "no such directory".into() }, 5),
            (Error::NotOurs { path: path.clone(), expected: "table", detail: "JPEG".into() }, 5),
            (Error::Outdated { path: path.clone() }, 5),
            (Error::Unsupported { path, what: "format version 2".into() }, 5),
            (Error::ReadOnly, 5),
        ];
        for (error, code) in cases {
            assert_eq!(CommandError::from(error.clone()).code(), code, "{error}");
        }

        assert_eq!(CommandError::Signal(2).code(), 130);
        assert_eq!(CommandError::Signal(15).code(), 143);
        assert_eq!(CommandError::output(io::ErrorKind::BrokenPipe.into()).code(), 141);
        assert_eq!(CommandError::output(io::ErrorKind::StorageFull.into()).code(), 5);
    }

    /// An error wrapped in context differs only in its text.
    #[test]
    fn context_changes_only_the_text_of_an_error() {
        let with_context = |failure: CommandError| {
            CommandError::during("tour")(CommandError::during("step 5")(failure))
        };
        for make in [
            || CommandError::ClosedPipe,
            || CommandError::Signal(15),
            || CommandError::Usage("key too long".to_owned()),
            || CommandError::from(Error::corruption("db/000012.wal", 16, "bad")),
        ] {
            let bare = make();
            let wrapped = with_context(make());
            assert_eq!((bare.code(), bare.is_quiet()), (wrapped.code(), wrapped.is_quiet()));
            assert_eq!(wrapped.to_string(), format!("tour: step 5: {bare}"));
        }
    }

    /// The error suggests creating a store only if the directory is empty or absent.
    #[test]
    fn a_store_is_proposed_only_where_one_can_be_made() {
        let dir = tempfile::tempdir().unwrap();
        let shown = |path: &Path| {
            CommandError::from(Error::NoStore { path: path.into(), detail: "no".into() })
                .to_string()
        };
        let absent = dir.path().join("absent");
        for vacant in [dir.path(), &absent] {
            let advice =
                format!("; to create one, run: {} put KEY VALUE", ShellCommand::beach(vacant));
            assert!(shown(vacant).ends_with(&advice));
        }
        // A directory with an unrelated file in it.
        let _file = tempfile::NamedTempFile::new_in(dir.path()).unwrap();
        assert!(!shown(dir.path()).contains("run:"));
    }

    /// The error for each kind of file ends with the command that inspects it.
    #[test]
    fn corruption_names_the_place_and_the_tool() {
        let shown = |path: &str| CommandError::from(Error::corruption(path, 16, "bad")).to_string();
        assert_eq!(
            shown("db/000013.sst"),
            "db/000013.sst@0x10 is corrupt: bad; run: beach-sstDump doctor db/000013.sst"
        );
        assert!(shown("db/000012.wal").ends_with("run: beach-walDump db/000012.wal"));
        assert!(shown("db/MANIFEST-000001").ends_with("run: beach-manifest db"));
        assert!(shown("CURRENT").ends_with("run: beach-manifest ."));
        let missing = Error::corruption("db/000013.sst", None, "the SSTable is missing");
        assert!(CommandError::from(missing).to_string().ends_with("run: beach --db db check"));
    }
}
