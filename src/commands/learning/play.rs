//! `play`: a practice store with a web UI. This process serves the web UI. The store runs in a
//! second process, so that the user can kill it from the web UI.

mod proxy;
mod router;
mod store;

use std::sync::Arc;

use crate::cli::{CliResult, Output};
use crate::commands::args::PlayArgs;
use crate::commands::serving::demo_server;
use crate::web_ui::page::PageMode;
use router::Router;

/// Serves the web UI for a practice store until a signal arrives.
pub(crate) fn play(options: &PlayArgs, out: &mut Output) -> CliResult {
    if let Some(dir) = &options.store {
        return store::serve(dir, out);
    }
    demo_server::run_until_signal(&options.stage, "a practice store", out, |listener| {
        let router = Arc::new(Router::new()?);
        let supervisor = Arc::clone(&router).supervise();
        let mode = PageMode::Practice(crate::web_ui::live::practice::ENTRIES);
        let runtime = demo_server::open(listener, mode, move |request| {
            Arc::clone(&router).handle_request(request)
        })?;
        runtime.spawn(supervisor);
        Ok(runtime)
    })
}
