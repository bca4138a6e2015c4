//! Names the public paths in `beachdb::cli`.

use beachdb::cli::run;

mod crash {
    use beachdb::cli::crash::run;
}

mod dump {
    use beachdb::cli::dump::{manifest, table, wal};
}
