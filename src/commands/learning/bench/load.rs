//! `bench --server`: load-tests a server.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use super::print;
use crate::bench::{LoadSettings, Settings, load};
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, Status, fields};
use crate::runtime::threads::ThreadRuntime;
use crate::server::{RespClient, RespValue};

/// The default duration.
const DURATION: Duration = Duration::from_secs(10);

/// How long the server may take to say whether it has keys.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);

fn has_keys(address: SocketAddr) -> io::Result<bool> {
    match RespClient::connect_with_timeout(address, CHECK_TIMEOUT)?.call(&["RANDOMKEY"])? {
        RespValue::Refusal(why) => {
            Err(io::Error::other(format!("the server refused a request: {why}")))
        }
        reply => Ok(reply != RespValue::Bytes(None)),
    }
}

/// Load-tests a server and prints its throughput and latencies.
pub(super) fn run(
    address: SocketAddr,
    settings: &Settings,
    load_settings: &LoadSettings,
    out: &mut Output,
) -> CliResult {
    let failed = CommandError::trying(format!("load-test {address}"));
    if load_settings.mix.writes() && !settings.use_existing && has_keys(address).map_err(&failed)? {
        return Err(CommandError::Usage(format!(
            "the server at {address} has keys; use an empty server, or --use-existing to overwrite keys like key:000000000001"
        )));
    }

    let shutdown = ShutdownGuard::begin();
    let value_size = settings.value_size.unwrap_or(100);
    let duration = settings.duration.or(settings.ops.is_none().then_some(DURATION));
    let requests = settings.ops.unwrap_or(u64::MAX);

    let mut progress = out.count_bar("answers", settings.ops);
    let mut on_progress = |answers: u64| {
        progress.set(answers);
        shutdown.check().is_ok()
    };
    let what = (address, settings.num, value_size, settings.seed);
    let runtime = ThreadRuntime::default();
    let report = load(load_settings, what, duration, requests, &runtime, &mut on_progress)
        .map_err(failed)?;
    drop(progress);
    shutdown.check()?;

    let Some(latency) = report.latency else {
        return Err(CommandError::Vacuous("the server did not answer".to_owned()));
    };
    let rate = report.answers as f64 / report.seconds.max(1e-9);
    let rate_text = print::rounded(Some(rate));
    out.line(format_args!("{rate_text} replies per second"))?;
    if load_settings.give_up.is_some() {
        out.line(format_args!("{} requests not sent: all clients were busy", report.unsent))?;
    }
    for (name, us) in [
        ("p50", latency.p50_us),
        ("p99", latency.p99_us),
        ("p99.9", latency.p999_us),
        ("p99.99", latency.p9999_us),
        ("max", latency.max_us),
    ] {
        out.line(format_args!("{name:>7} {us:>9.0} us"))?;
    }

    let LoadSettings { clients, pipeline, rate: asked_rate, mix, draw, .. } = load_settings;
    out.end(
        Status::Done,
        fields!(
            server: address.to_string(),
            clients,
            pipeline,
            asked_rate: crate::cli::Nullable(*asked_rate),
            mix: mix.to_string(),
            draw: format!("{draw:?}").to_lowercase(),
            value_size,
            keys: settings.num,
            seconds: report.seconds,
            answers: report.answers,
            refusals: 0,
            unsent: report.unsent,
            rate: rate.round(),
            p50_us: latency.p50_us,
            p99_us: latency.p99_us,
            p999_us: latency.p999_us,
            p9999_us: latency.p9999_us,
            max_us: latency.max_us,
        ),
    )
}
