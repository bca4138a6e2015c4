//! Traces a get in the running server by parsing its reply to `EXPLAIN`.

use serde::Deserialize;

use crate::cli::{CliResult, Output};
use crate::commands::args::Args;
use crate::session::{self, Session};
use crate::{Trace, TracePlace};

#[derive(Deserialize)]
struct Reply {
    #[serde(flatten)]
    trace: Trace,
    value_size: Option<usize>,
}

/// Returns the trace and the size of the value. Returns `None` if there is no server or the get
/// fails there. The caller then repeats the get in this process, which shows where it fails.
pub(super) fn trace(
    args: &Args,
    key: &[u8],
    session: &Session,
    out: &mut Output,
) -> CliResult<Option<(Trace, Option<usize>)>> {
    session.native().ask_server(out, |server, out| {
    let reply = server.explain(key)?.and_then(|json| serde_json::from_slice(&json).ok());
    let Some(Reply { mut trace, value_size }) = reply else {
        out.hint("the server could not trace the get; tracing it in this process instead, with an empty cache");
        return Ok(None);
    };
    session::check_served_keyspace(session, server, out)?;

    for step in &mut trace.steps {
        if let TracePlace::Table { path, .. } = &mut step.place {
            *path = args.store.dir()?.join(&path);
        }
    }
    Ok(Some((trace, value_size)))
})
}
