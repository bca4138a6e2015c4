//! Names the public paths in `beachdb::error`.

use beachdb::error::{Corruption, Error, Result};

same! { Corruption = beachdb::Corruption }
same! { Error = beachdb::Error }
variants! { Error:
    InvalidArgument Io Corruption Locked Poisoned NoStore NotOurs Unsupported Outdated Moved
    NotInMemory ReadOnly Closed BeginAgain
}
