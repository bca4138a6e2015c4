//! The command `beach-crash server`, whose test is in `lab::server_kill`.

use std::net::SocketAddr;
use std::path::Path;

use super::{INTERRUPT, campaign};
use crate::cli::args::crash::ServerKillArgs;
use crate::cli::{CliResult, Output, ShutdownGuard, Status, counted, fields};
use crate::lab::server_kill::{self, ServerReport, ServerTest};
use crate::lab::tiny_options;
use crate::server::{Server, ServerOptions};

/// Runs the server that is killed; prints its address.
pub(super) fn serve(dir: &Path) -> CliResult {
    let options = ServerOptions::new(SocketAddr::from(([127, 0, 0, 1], 0)));
    let server = Server::bind(tiny_options().open(dir)?, dir, &options)?;
    println!("{}", server.address());
    server.run()?;
    Ok(Status::Done)
}

/// Repeatedly kills and restarts a server, and checks its data each time.
pub(super) fn kill_servers(args: &ServerKillArgs, out: &mut Output) -> CliResult {
    campaign::expect_empty(&args.dir)?;
    let seed = campaign::seed_or_random(args.seed);
    let _shutdown = ShutdownGuard::begin();
    let ServerKillArgs { ref dir, cycles, duration, .. } = *args;
    let test = ServerTest { dir, cycles, duration_secs: duration, seed, interrupt: INTERRUPT };
    let mut progress = out.count_bar("servers", Some(cycles));
    let report = server_kill::run(&test, move |kills| progress.set(kills))?;

    let ServerReport { kills, answered, violation: wrong } = report;
    let killed = counted(kills, "time");
    let requests = counted(answered, "request");
    out.line(format_args!(
        "the server answered {requests} and was killed {killed}, with seed {seed}"
    ))?;
    out.summary(fields!(seed, kills, answered, violations: u64::from(wrong.is_some())))?;
    let dir = args.dir.display();
    let violation = wrong.map(|what| format!("{what}; the store is kept in {dir}"));
    let held = "nothing was lost: after each kill, every acknowledged write was there";
    campaign::finish(violation, kills, held, out)
}
