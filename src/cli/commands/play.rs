//! `play`: a practice store with a web UI. This process serves the web UI. The store runs in a
//! second process, so that the user can kill it from the web UI.

mod proxy;
mod store;

use std::path::PathBuf;
use std::sync::Arc;

use crate::cli::demo_server;
use crate::cli::demo_server::DemoServerArgs;
use crate::cli::scratch::ScratchDir;
use crate::cli::{CliResult, Output};
use crate::web_ui::page::PageMode;
use proxy::Practice;

/// `play`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PlayArgs {
    #[command(flatten)]
    pub stage: DemoServerArgs,
    /// Run as the child process that serves the store in this directory
    #[arg(long, hide = true, value_name = "DIR")]
    pub store: Option<PathBuf>,
}

/// Serves the web UI for a practice store until a signal arrives.
pub(super) fn play(options: &PlayArgs, out: &mut Output) -> CliResult {
    if let Some(dir) = &options.store {
        return store::serve(dir, out);
    }
    demo_server::run_until_signal(&options.stage, "a practice store", out, |listener| {
        let practice = Practice::begin(ScratchDir::create("play")?)?;
        let mode = PageMode::Practice(crate::web_ui::live::practice::ENTRIES);
        demo_server::open(listener, mode, move |request| {
            Arc::clone(&practice).handle_request(request)
        })
    })
}
