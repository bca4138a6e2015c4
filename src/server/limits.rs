//! The limits that several parts of the server share.

use std::time::Duration;

use crate::runtime::limits::open_files_max;
use crate::{KEY_SIZE_MAX, VALUE_SIZE_MAX};

/// The maximum size of a string: the store's limit, minus some overhead.
pub(crate) const STRING_SIZE_MAX: usize = VALUE_SIZE_MAX - (1 << 20);

/// The maximum size of a request. It leaves room for a compare-and-swap of the largest strings.
pub(crate) const REQUEST_SIZE_MAX: usize = 512 << 20;

/// The maximum size of the requests queued for `EXEC`, in bytes.
pub(crate) const QUEUE_SIZE_MAX: usize = 256 << 20;

/// The maximum size of the reply to one request, in bytes.
pub(crate) const REPLY_SIZE_MAX: usize = 256 << 20;

/// The maximum size of a key.
pub(crate) const NAME_SIZE_MAX: usize = KEY_SIZE_MAX - 16;

/// The size in bytes above which a value counts as large. Writing such a value takes longer than
/// handing the work to another thread.
pub(crate) const LARGE_SIZE: usize = 1 << 20;

/// The overhead charged for each key-value pair in a reply, in bytes.
pub(crate) const PAIR_SIZE: usize = 32;

/// File descriptors reserved for uses other than clients, mostly SSTables.
const OTHER_FILES: u64 = 1200;

/// How many client sockets the system allows.
pub(crate) fn sockets_max() -> u64 {
    let files_max = open_files_max();
    files_max - OTHER_FILES.min(files_max / 2)
}

/// A client that is silent for this long has to reconnect.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of file descriptors budgeted per client: one for its socket, two for its socket pair
/// to the event loop, and three for other uses.
const FDS_PER_CLIENT: usize = 6;

/// The maximum number of clients on the HTTP and TLS listeners.
pub(crate) fn connections_max() -> u64 {
    (sockets_max() / FDS_PER_CLIENT as u64).max(1)
}
