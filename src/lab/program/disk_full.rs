//! Runs the user's program again and again while the disk becomes full, and checks what is left.
//!
//! A first run with plenty of space lists the calls that need some. The first call of each kind then
//! gets two runs: in one the disk stays full, and in the other the space comes back.

mod diagnosis;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;

use super::judge::Judge;
use super::recorder::{Allocation, Disk, Fault, Recorded};
use super::trial::Trial;
use crate::lab::error::{TestError, TestResult};
use crate::lab::name_mask::mask_name;
use crate::lab::power_loss::{DiskState, Effect, Record};
use crate::runtime::processes::exit_code;
pub(crate) use diagnosis::Mistake;

/// A run on a full disk counts as a hang after this many calls more than the first run made.
const EXTRA_CALLS_MAX: usize = 100_000;

/// A run in which a full disk did harm.
pub(crate) struct Failure {
    pub(crate) run: Recorded,
    pub(crate) is_temporary: bool,
    /// The first call that the full disk affected.
    pub(crate) first: Allocation,
    /// The output of the check. It is `None` if the program hung.
    pub(crate) complaint: Option<String>,
}

/// The result of one run on a full disk.
pub(crate) enum Outcome {
    Passed,
    /// The program did not make the call again, so the disk never became full.
    Missed,
    Failed(Box<Failure>),
}

pub(crate) struct DiskFullTest<'a> {
    pub(crate) judge: Judge<'a>,
    starting: DiskState,
    time_limit: Duration,
    call_limit: usize,
}

impl Trial<'_> {
    /// Runs the program with plenty of space, and lists the calls that need some.
    pub(crate) fn record_allocations(&self) -> TestResult<Recorded> {
        self.record_on(Disk::Watched)
    }
}

impl<'a> DiskFullTest<'a> {
    /// Tries the check on a first run that took the time `elapsed`, and on the starting contents.
    pub(crate) fn begin(
        trial: Trial<'a>,
        first: &Recorded,
        elapsed: Duration,
    ) -> TestResult<DiskFullTest<'a>> {
        let record = &first.record;
        if first.allocations.is_empty() {
            let why = "the program needed no new space; let it create a file, or write past the next multiple of 4,096 bytes";
            return Err(TestError::NoVerdict(why.to_owned()));
        }

        let time_limit = trial.options.wait.saturating_add(elapsed * 2);
        let mut judge = Judge::new(trial, record)?;
        let starting = record.starting_state();
        if let Some(complaint) = judge.complaint(&starting, &[], Some(1))? {
            let what =
                "rejects the starting contents, which a program that fails at once would leave";
            return Err(judge.trial.faulty_check(what, &complaint));
        }
        if let Some(complaint) = judge.complaint(&record.final_state(), &record.printed, Some(0))? {
            let what = "rejects the final contents, although there was enough space";
            return Err(judge.trial.faulty_check(what, &complaint));
        }

        Ok(DiskFullTest {
            judge,
            starting,
            time_limit,
            call_limit: record.calls.len() + EXTRA_CALLS_MAX,
        })
    }

    /// Runs the program on the starting contents with this fault, and then the check.
    pub(crate) fn try_fault(&mut self, fault: &Fault) -> TestResult<Outcome> {
        self.judge.trial.workspace.build(&self.starting)?;
        let disk = Disk::Full {
            fault: fault.clone(),
            time_limit: self.time_limit,
            call_limit: self.call_limit,
        };
        let run = self.judge.trial.record_on(disk)?;
        let Some(first) = run.allocations.iter().find(|it| it.fitted.is_some()).cloned() else {
            self.judge.trial.expect_success(&run)?;
            return Ok(Outcome::Missed);
        };

        let mut complaint = None;
        if !run.has_hung {
            let state = run.record.final_state();
            let mut check =
                || self.judge.complaint(&state, &run.record.printed, Some(exit_code(run.status)));
            let Some(text) = check()? else { return Ok(Outcome::Passed) };
            if check()?.is_none() {
                let what = "rejected a state, and then accepted the same state";
                return Err(self.judge.trial.faulty_check(what, &text));
            }
            complaint = Some(text);
        }
        let failure = Failure { run, is_temporary: fault.is_temporary, first, complaint };
        Ok(Outcome::Failed(Box::new(failure)))
    }
}

/// Returns the faults to try after this first run. Calls are of one kind if they and their
/// neighbours have the same signatures. Each signature gets a turn before any gets a second one.
pub(crate) fn faults(first: &Recorded) -> Vec<Fault> {
    let record = &first.record;
    let signature = |index: usize| {
        record.calls.get(index).map(|call| record.signature(call, /* has_header */ false))
    };

    let mut kinds = HashSet::new();
    let mut turns = HashMap::<&str, usize>::new();
    let mut ranked = Vec::new();
    for Allocation { index, call, .. } in &first.allocations {
        let previous = index.checked_sub(1).and_then(signature);
        let next = signature(index + 1);
        let is_new_kind = kinds.insert((&call.signature, previous, next));
        if !is_new_kind {
            continue;
        }

        let turn = turns.entry(&call.signature).or_default();
        *turn += 1;
        // Writes do the most harm, and a lasting lack of space is the most common.
        let is_name = !call.signature.starts_with("write ");
        for is_temporary in [false, true] {
            let rank = (*turn, is_temporary, is_name);
            ranked.push((rank, Fault { call: call.clone(), is_temporary }));
        }
    }

    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, fault)| fault).collect()
}

/// Returns the files that grew, but never needed a new block. A full disk could not stop their
/// writes in this run, although it would in a longer one.
pub(crate) fn untested_files(first: &Recorded) -> BTreeSet<&str> {
    let tested: HashSet<&str> =
        first.allocations.iter().map(|it| it.call.signature.as_str()).collect();
    let is_tested = |path: &&str| {
        ["write", "fallocate"]
            .iter()
            .any(|verb| tested.contains(format!("{verb} {}", mask_name(path)).as_str()))
    };
    grown_files(&first.record).into_iter().filter(|path| !is_tested(path)).collect()
}

/// Returns the path of each write that ends beyond its file's starting size, unless the program
/// has resized that file.
fn grown_files(record: &Record) -> Vec<&str> {
    let mut resized = HashSet::new();
    let mut grown = Vec::new();
    for call in &record.calls {
        match &call.effect {
            Effect::Resize { node, .. } => {
                resized.insert(*node);
            }
            Effect::Write { node, offset, bytes, .. } => {
                let end = offset + bytes.len() as u64;
                if !resized.contains(node) && end > record.nodes[*node].size() {
                    grown.push(call.path.as_str());
                }
            }
            _ => {}
        }
    }
    grown
}
