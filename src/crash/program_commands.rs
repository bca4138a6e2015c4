//! The four tests of the user's own program. Only `run` works on other systems than Linux.

mod call_line;
mod remarks;
pub(super) mod replay;
mod run;

use crate::cli::{CliResult, CommandError, Output};
use crate::crash::args::CrashVerb;
use crate::crash::tester::saved_test::{Invocation, Origin};
use crate::crash::tracer::guard::GuardLog;

cfg_select! {
    target_os = "linux" => {
        mod disk_full;
        mod fault_search;
        mod fsync_fails;
        mod power;
        mod power_report;
        mod shared;
        mod time_limit;
    }
    _ => {}
}

/// Runs a test and prints its result. Returns `None` if the command tests no program of the user's.
pub(super) fn test(verb: &CrashVerb, origin: Origin<'_>, out: &mut Output) -> Option<CliResult> {
    let invocation = &Invocation { origin, guard_log: GuardLog::default() };
    let result = match verb {
        CrashVerb::Run(args) if !args.own.program.is_empty() => run::run(args, invocation, out),
        CrashVerb::Power { own, .. } if own.trial.program.is_empty() => return None,
        #[cfg(target_os = "linux")]
        CrashVerb::Power { campaign, own, .. } => {
            power::run(own, campaign.extent.duration, invocation, out)
        }
        #[cfg(target_os = "linux")]
        CrashVerb::DiskFull(args) => disk_full::run(&args.trial, args.duration, invocation, out),
        #[cfg(target_os = "linux")]
        CrashVerb::FsyncFails(args) => {
            fsync_fails::run(&args.trial, args.duration, invocation, out)
        }
        #[cfg(not(target_os = "linux"))]
        CrashVerb::Power { .. } | CrashVerb::DiskFull(_) | CrashVerb::FsyncFails(_) => {
            let why = crate::crash::tester::CANNOT_TRACE.to_owned();
            Err(crate::lab::error::TestError::NoVerdict(why).into())
        }
        _ => return None,
    };
    Some(result.map_err(|error| mention_input(remarks::add_to(error, &invocation.guard_log, out))))
}

/// Explains a missing verdict further, if the user has redirected input that was meant for the program.
fn mention_input(error: CommandError) -> CommandError {
    match error {
        CommandError::Vacuous(message) if has_redirected_input() => CommandError::Vacuous(format!(
            "{message}\n  the program gets no standard input; to give it a file, write: -- sh -c 'PROGRAM < \"$0\"' \"$PWD/FILE\""
        )),
        error => error,
    }
}

#[cfg(unix)]
fn has_redirected_input() -> bool {
    let input = std::io::stdin();
    !std::io::IsTerminal::is_terminal(&input) && crate::sys::streams::has_unread_bytes(&input)
}

#[cfg(not(unix))]
fn has_redirected_input() -> bool {
    false
}
