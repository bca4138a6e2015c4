//! Names the public paths in `beachdb::live`.

use beachdb::live;
#[cfg(feature = "server")]
use beachdb::live::EventFeed;
