//! Closes a store after a command has written to it.

use std::cell::RefCell;
use std::ops::ControlFlow;
use std::rc::Rc;

use crate::Db;
use crate::cli::{CliResult, CommandError, Common, Output, ProgressBar, signals};

/// A store is closed with an fsync and a flush, despite `--no-sync`, if opening it replayed at
/// least this many bytes of WAL. Without this limit, a shell loop of `--no-sync` commands would
/// replay a longer WAL on each iteration.
const UNSYNCED_MAX: u64 = 1 << 20;

/// Closes the store after writing. Closing would sync buffered writes, so `--no-sync` drops the handle instead.
///
/// If a script still has the store open, the writes are only synced, unless `no_sync` is set.
pub(super) fn close(db: Rc<Db>, no_sync: bool, is_quiet: bool) -> CliResult<()> {
    close_with(db, no_sync, |db| close_with_progress(db, is_quiet))
}

/// Like [`close`], for a command whose work was its writes. Once they are durable, a failure of the
/// flush or compaction is only a warning, because a script would otherwise repeat them.
pub(super) fn close_after_writes(db: Rc<Db>, no_sync: bool, is_quiet: bool) -> CliResult<()> {
    close_with(db, no_sync, |db| match close_with_progress(db, is_quiet) {
        Err(error) if db.is_durable() => {
            let error = CommandError::from(error);
            Output::standard(&Common::default()).warn(format_args!(
                "the completed writes are durable, but a flush or compaction after them failed: {error}"
            ));
            Ok(())
        }
        closed => closed,
    })
}

fn close_with(
    db: Rc<Db>,
    no_sync: bool,
    close: impl Fn(&Db) -> crate::Result<()>,
) -> CliResult<()> {
    match Rc::try_unwrap(db) {
        Ok(db) if no_sync && db.recovery().replayed_bytes < UNSYNCED_MAX => drop(db),
        Ok(db) => close(&db)?,
        Err(kept) if !no_sync => kept.sync()?,
        Err(_) => {}
    }
    Ok(())
}

/// Closes the store, and shows a progress bar if its compactions take long. A signal cancels them.
fn close_with_progress(db: &Db, is_quiet: bool) -> crate::Result<()> {
    let bar = RefCell::new(None);
    db.close_with_progress(&|bytes| {
        let begin = || ProgressBar::of_bytes("compact", !is_quiet);
        bar.borrow_mut().get_or_insert_with(begin).set(bytes);
        match signals::caught() {
            Some(_) => ControlFlow::Break(()),
            None => ControlFlow::Continue(()),
        }
    })
}
