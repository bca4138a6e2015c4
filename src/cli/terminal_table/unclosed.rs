//! Says in a terminal view that the newest WAL of a store is not closed.

use super::store_of;
use crate::inspect::unclosed::{WalEnd, Writer};

/// Returns the sentences about a WAL, or `None` if it is closed or is not the newest of a store.
pub(crate) fn unclosed_notice(end: &WalEnd) -> Option<String> {
    let writer = end.writer(store_of(&end.path)).ok()??;
    let path = end.path.display();
    let tail = if end.is_torn { ", drop the torn tail," } else { "," };
    let next = format!("next open for writing will replay the live WALs{tail} and start a new WAL");
    Some(match writer {
        Writer::Running { pid } => {
            format!("{path} is still open, because process {pid} is using the store.")
        }
        Writer::Gone => format!(
            "{path} was not closed, and no writer is visible, so the last writer probably crashed or was killed, or runs in another container. The {next}."
        ),
        Writer::Unknown => {
            format!("{path} is not closed. Unless its writer is still running, the {next}.")
        }
    })
}
