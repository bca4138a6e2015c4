//! Reads the files that decide who may use the server.
#![allow(clippy::disallowed_methods, reason = "these files are no files of the store")]

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::shell_command::ShellCommand;
use crate::text::{self, charset};
use crate::vfs::os::OsVfs;
use crate::{Error, Result};

/// The maximum size of a password file, in bytes.
pub(crate) const PASSWORD_FILE_SIZE_MAX: usize = 4096;

/// Fails if every user of the machine can change a file, and could so give themselves access. A file that
/// is merely readable is allowed, because containers mount their secrets in that way. So is a file
/// on a read-only mount, whatever its mode says.
pub(crate) fn check_not_world_writable(path: &Path) -> Result<()> {
    let has_open_mode = path.metadata().is_ok_and(|it| it.is_file() && it.mode() & 0o002 != 0);
    if !has_open_mode || OsVfs::is_mounted_read_only(path) {
        return Ok(());
    }
    Err(Error::InvalidArgument(format!(
        "every user of this machine can change {}; check its content, and run: {}",
        path.display(),
        ShellCommand::new("chmod o-w").path(path)
    )))
}

/// Reads the password file of a running server.
pub(crate) fn read_password(path: &Path) -> Result<String> {
    check_not_world_writable(path)?;
    let file = File::open(path).map_err(|error| Error::io("read", path, error))?;
    parse_password(file.take(PASSWORD_FILE_SIZE_MAX as u64), path)
}

/// Returns the first line of the content of the file `path`.
pub(crate) fn parse_password(content: impl Read + 'static, path: &Path) -> Result<String> {
    let text = charset::read(content).map_err(|error| Error::io("read", path, error))?;
    let line = text::lines(&text).next().unwrap_or_default();
    let why = match line {
        "" => "has no password",
        _ if line.contains('\0') => {
            "contains NUL bytes, like UTF-16 without a byte order mark: save it as UTF-8"
        }
        _ => return Ok(line.to_owned()),
    };
    Err(Error::InvalidArgument(format!("{} {why}", path.display())))
}
