//! The results of a kill test, which the command prints.

use std::path::PathBuf;
use std::rc::Rc;

use serde::Serialize;

use super::KillTest;
use super::kill_point::SitePlace;
use super::replay::SavedStart;
use super::state::{Start, State};
use crate::crash::tester::kept_states::KeptState;
use crate::crash::tester::server::TestServer;
use crate::crash::tester::transcript::WrongKey;
use crate::crash::tester::trial::Trial;
use crate::lab::error::TestResult;
use crate::lab::evidence::{Evidence, Replay, Verdict};

/// The totals of a test.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Counts {
    pub(crate) cycles: u64,
    /// The number of real kills.
    pub(crate) kills: u64,
    pub(crate) kills_at_calls: u64,
    /// The number of states that a kill of the first run can leave.
    pub(crate) first_start_states: u64,
    /// The number of those states that were judged.
    pub(crate) first_start_kills: u64,
    /// The number of those that came before the first state that was accepted.
    pub(crate) first_start_early: u64,
    /// The number of the early ones in which the program had printed a line.
    pub(crate) first_start_early_with_line: u64,
    /// The number of the first run's states that got a restart.
    pub(crate) first_start_restarts: u64,
    /// The numbers of the states that those restarts have passed through: all, the judged ones, and those
    /// that got a restart.
    pub(crate) two_kill_states: u64,
    pub(crate) two_kill_judged: u64,
    pub(crate) two_kill_restarts: u64,
    /// The number of starting keys, if the program prints no operation, and must only keep them.
    pub(crate) kept_keys: Option<u64>,
    pub(crate) restarts: u64,
    pub(crate) operations: u64,
    /// The numbers of keys that the first run has given a new value, and their old value again.
    pub(crate) changed: u64,
    pub(crate) unchanged: u64,
    /// The number of all states that were judged.
    pub(crate) states: u64,
    /// Whether the program has ever exited by itself.
    pub(crate) exited: bool,
    #[serde(skip)]
    pub(super) starts: u64,
}

/// The kill of one cycle, and its result.
pub(crate) struct Cycle {
    pub(crate) number: u64,
    pub(crate) start: Rc<Start>,
    pub(crate) replay: Option<Replay>,
    pub(crate) verdict: Verdict,
}

/// The harm that a kill has done.
pub(crate) struct Violation {
    /// The states before and after the last start.
    pub(super) before: Rc<State>,
    pub(super) after: Rc<State>,
    pub(crate) what: String,
    pub(crate) keys: Vec<WrongKey>,
    /// The mistakes in the use of the test that could explain the keys.
    pub(crate) notes: Vec<String>,
    /// The whole output of the check or the dump.
    pub(super) check_output: Vec<u8>,
}

/// The files of a violation.
pub(crate) struct KeptData {
    pub(crate) before: KeptState,
    pub(crate) after: KeptState,
    /// The path of the store in `after`, with `--db`.
    pub(crate) store: Option<PathBuf>,
    pub(crate) saved_test: PathBuf,
}

pub(crate) struct KillReport {
    pub(crate) counts: Counts,
    pub(crate) failure: Option<(Violation, KeptData)>,
    pub(crate) compares_keys: bool,
    pub(crate) is_tracing: bool,
    /// Whether the first run was stopped, because the program is a service.
    pub(crate) is_service: bool,
    pub(crate) why_unrecorded: Option<String>,
    pub(crate) runs_once: bool,
    pub(crate) ignores_lines: bool,
    /// Whether the judge has rejected a state that came before the first one that it accepted.
    pub(crate) has_excused: bool,
    /// The `--cycles` with which each state of the first run gets a restart, if some have had none.
    pub(crate) cycles_to_complete: Option<u64>,
}

impl Cycle {
    pub(super) fn of(number: u64, state: &State) -> Cycle {
        let observed = state.observed.get();
        Cycle {
            number,
            start: Rc::clone(state.last_start()),
            replay: observed.and_then(|observed| observed.replay),
            verdict: if observed.is_some() { Verdict::Passed } else { Verdict::Open },
        }
    }

    /// A restart's cycle shows the kill that the restart has followed.
    pub(super) fn of_violation(number: u64, violation: &Violation) -> Cycle {
        let is_recorded = |start: &Rc<Start>| {
            start.site().is_some_and(|site| matches!(site.place, SitePlace::Recorded { .. }))
        };
        let start = violation.starts().iter().rfind(|start| is_recorded(start));
        let start = Rc::clone(start.unwrap_or(violation.after.last_start()));
        Cycle { number, start, replay: None, verdict: Verdict::Failed }
    }
}

impl Start {
    /// Returns the facts for a row of the report.
    pub(crate) fn evidence(
        &self,
        label: String,
        replay: Option<Replay>,
        verdict: Verdict,
    ) -> Evidence {
        let killed_at = match self.site() {
            Some(site) => Some(site.brief()),
            None => (!self.has_exited()).then(|| "at its limit".to_owned()),
        };
        let in_flight = self.lines.in_flight;
        let acknowledged =
            if in_flight.is_some() { self.lines.acknowledged } else { self.lines.oks };
        Evidence {
            label,
            pid: self.pid,
            killed_at,
            background_work: None,
            acknowledged,
            in_flight,
            replay,
            verdict,
        }
    }
}

impl Violation {
    pub(super) fn new(before: &Rc<State>, after: &Rc<State>, what: String) -> Violation {
        Violation {
            before: Rc::clone(before),
            after: Rc::clone(after),
            what,
            keys: Vec::new(),
            notes: Vec::new(),
            check_output: Vec::new(),
        }
    }

    /// Returns the starts that have led from the starting contents to the harm.
    pub(crate) fn starts(&self) -> &[Rc<Start>] {
        &self.after.starts
    }
}

impl KillTest<'_> {
    pub(super) fn into_report(mut self) -> TestResult<KillReport> {
        let mut failure = None;
        if let Some(violation) = self.violation.take() {
            let kept = self.keep(&violation)?;
            failure = Some((*violation, kept));
        }

        // The cycles may have made the restarts that the budget has left out.
        if self.counts.first_start_restarts == self.counts.first_start_states {
            self.cycles_to_complete = None;
        }
        Ok(KillReport {
            counts: Counts { states: self.judge.judged_count(), ..self.counts },
            failure,
            compares_keys: self.judge.compares_keys(),
            is_tracing: self.judge.trial.runner.supervisor.is_tracing,
            is_service: self.options.is_service && !self.counts.exited,
            why_unrecorded: self.why_unrecorded,
            runs_once: self.runs_once,
            ignores_lines: self.ignores_lines,
            has_excused: self.has_excused,
            cycles_to_complete: self.cycles_to_complete,
        })
    }

    /// Keeps the states before and after the last start, and saves the test.
    fn keep(&mut self, violation: &Violation) -> TestResult<KeptData> {
        let store = self.judge.store().map(PathBuf::from);
        let Trial { kept, workspace, runner, .. } = &mut self.judge.trial;
        let mut keep = |name, state: &State| {
            kept.keep(name, &state.printed.text, |dir| state.contents.write_into(dir))
        };
        let before = keep("1", &violation.before)?;
        let mut after = keep("2", &violation.after)?;
        let log = runner.server.as_ref().map(TestServer::log_path);
        kept.keep_messages(&mut after, &violation.check_output, log.as_deref())?;

        let store = store.as_ref().and_then(|store| store.strip_prefix(workspace.path()).ok());
        let store = store.map(|store| after.path.join(store));
        let starts = violation.starts().iter().map(|start| SavedStart::of(start)).collect();
        let saved_test = self.judge.trial.save(Some(self.options.seed), starts)?;
        Ok(KeptData { before, after, store, saved_test })
    }
}
