//! `changes`: prints the change feed from a position, and optionally follows it.

use std::time::Duration;

use crate::cli::{CliResult, Output, Status, fields};
use crate::session::Session;
use crate::text::changes::ChangeLines;

/// The interval between polls of the WAL.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) fn changes(
    since: Option<&str>,
    follow: bool,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    // The feed's present is its last durable write, which must include all acknowledged ones.
    if since == Some("now") {
        session.native().request_sync()?;
    }

    // Drop the store handle immediately. Otherwise its open SSTables would keep using disk space
    // after they are deleted.
    let mut feed = session.native().read(out, |db| ChangeLines::since(db, since))?;
    feed.kind = out.is_json().then_some("op");
    let mut has_synced = false;
    #[cfg(all(feature = "server", unix))]
    let mut monitor = crate::session::staleness::FeedMonitor::default();

    loop {
        let change = feed.changes.next().transpose()?;
        let mut lines = Vec::new();
        match &change {
            Some(change) => feed.add(change, &mut lines),
            None if feed.changes.awaits_sync && !has_synced => {
                has_synced = true;
                session.native().request_sync()?;
                continue;
            }
            None => feed.add_position(&mut lines),
        }
        out.bytes(&lines)?;

        if change.is_none() {
            out.flush_stdout()?;
            #[cfg(all(feature = "server", unix))]
            monitor.check(session, out)?;
            if !follow {
                break;
            }
            out.pause(POLL_INTERVAL * if has_synced { 5 } else { 1 })?;
            has_synced = false;
        }
    }

    if feed.changes.awaits_sync {
        out.hint("later writes are not durable yet; they appear in the change feed after the next fsync or flush");
    }
    out.end(Status::Done, fields!(position: feed.last_emitted.map(|it| it.to_string())))
}
