//! Checks the selected states, and reduces the failures to a few causes.
//!
//! The search does not collect failures and group them afterwards. It bisects the first failure to
//! the two calls that a sync must separate. It then adds that sync to the record, at every similar
//! place, and searches again. Earlier answers of the check are reused.
//!
//! The selected states of both models come first, and the *further states* of every other call get
//! the spare time. A failure under `posix` is explained only after the further states of `ext4`, so
//! that a cause which ext4 allows is not reported under the other model.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;

use super::image::{CrashState, DiskState, ImageBuilder};
use super::model::{AdvisedSyncs, DiskModel, Rules};
use super::record::{Effect, NodeId, Record};
use super::selection::{self, Candidate, Loss, Signature};

/// Judges states, and receives the progress of the search.
pub(crate) trait Checker {
    type Error;

    /// Returns `None` if the state is acceptable after the program has printed `printed`. Otherwise
    /// returns the rejection of the check.
    fn check(&mut self, disk: &DiskState, printed: &[u8]) -> Result<Option<String>, Self::Error>;

    /// Whether the check passes at the end of a run against a server that has not been killed yet.
    /// If so, a rejected last state is the fault of the server, and not of the check.
    fn passes_before_last_kill(&mut self) -> Result<bool, Self::Error> {
        Ok(false)
    }

    /// Called before each selected state. `checked` counts the states checked so far, and `left`
    /// the selected states that remain in this model.
    fn progress(&mut self, _checked: u64, _left: u64) {}

    /// Whether the time is over. The search then starts no further check.
    fn is_late(&self) -> bool;

    /// Called before the further states of a model are searched.
    fn begin_further_search(&mut self, _model: DiskModel) {}

    /// Whether that search may go on.
    fn has_spare_time(&self) -> bool {
        false
    }

    /// Receives each cause as soon as it is found, with a state that fails because of it.
    fn found(&mut self, cause: &Cause, disk: &DiskState, printed: &[u8])
    -> Result<(), Self::Error>;
}

/// Why some states fail. The calls are indexes into [`Record::calls`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cause {
    pub(crate) kind: CauseKind,
    /// `Ext4` if both models allow the failure, and `Posix` if it was found only under that model.
    pub(crate) model: DiskModel,
    /// Whether the states of `ext4` after every call had been checked when the cause was found.
    pub(crate) is_ext4_searched: bool,
    /// The output of the check for the failing state.
    pub(crate) rejection: String,
    /// Whether a part of the lost call is on the disk in the failing state.
    pub(crate) is_partial: bool,
    /// The number of similar places in the record, including this one. They are not all checked.
    pub(crate) places: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CauseKind {
    /// The change `lost` may still be missing from the disk after the call `harm`. A sync of
    /// [`Call::sync_path`](super::Call::sync_path) between the two calls prevents that.
    MissingSync { lost: usize, harm: usize },
    /// The program made two writes to mapped memory, and `kept` can reach the disk without `lost`.
    /// The program must write `lost`, call `msync`, and only then write `kept`.
    UnorderedStores { lost: usize, kept: usize },
    /// Only a part of the write `call` reached the disk. No sync prevents that.
    TornWrite { call: usize, is_append: bool },
    /// Every state after the call `after` and before the call `before` fails, even if nothing is
    /// lost.
    Gap { after: usize, before: usize },
    /// A gap that begins after the call `after`, and lasts until the server is killed at the end of
    /// the run. The check passes against the running server.
    FinalGap { after: usize },
    /// A state after the call `last` fails, but the time ran out before its cause was found. `lost`
    /// is the first change that the state lacks.
    Unexplained { lost: Option<usize>, last: usize },
}

/// Why the check cannot judge this record. Each variant holds the rejection of the check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum NoVerdict {
    RejectsFirstState(String),
    RejectsLastState(String),
    /// The check rejected a state, and accepted the same state when it was repeated.
    Unstable(String),
}

#[derive(Clone, Debug, Default)]
pub(crate) struct SearchReport {
    pub(crate) causes: Vec<Cause>,
    /// The number of different states that were checked.
    pub(crate) checked: u64,
    /// The numbers of selected states that were left when the search was ended early.
    pub(crate) unchecked_ext4: u64,
    pub(crate) unchecked_posix: u64,
    /// The numbers of calls after which every state was checked, counted from the start of the run.
    pub(crate) searched_calls_ext4: usize,
    pub(crate) searched_calls_posix: usize,
    /// Whether there was time for any of the selected states.
    pub(crate) has_begun: bool,
}

/// Searches both models for states that the checker rejects.
pub(crate) fn search<C: Checker>(
    record: &Record,
    checker: &mut C,
) -> Result<Result<SearchReport, NoVerdict>, C::Error> {
    let mut search = Search::new(record, checker);
    match search.run() {
        Ok(()) | Err(Stop::OutOfTime) => {
            Ok(Ok(SearchReport { checked: search.answers.len() as u64, ..search.report }))
        }
        Err(Stop::NoVerdict(reason)) => Ok(Err(reason)),
        Err(Stop::Checker(error)) => Err(error),
    }
}

enum Stop<E> {
    NoVerdict(NoVerdict),
    Checker(E),
    OutOfTime,
}

type Step<T, C> = Result<T, Stop<<C as Checker>::Error>>;

struct Search<'s, C> {
    record: &'s Record,
    checker: &'s mut C,
    signatures: Vec<Signature>,
    images: ImageBuilder<'s>,
    /// The number of bytes that the program had printed at each cut.
    printed_sizes: Vec<usize>,
    /// The answers of the check, by the hash of the disk and the number of printed bytes.
    answers: HashMap<(u128, usize), Option<String>>,
    /// The rules of the model that is being searched, with the advised syncs.
    rules: Rules,
    advised: AdvisedSyncs,
    /// Whether the checks so far were those that every search needs, however long they take.
    is_preparing: bool,
    /// The cuts at which even the intact state fails, so that losses there explain nothing more.
    gaps: Vec<Range<usize>>,
    /// The last cut whose intact state passes. No search for the end of a gap goes beyond it.
    last_passing_cut: usize,
    /// The signatures of the writes whose tearing has been reported.
    torn: BTreeSet<Signature>,
    /// The files whose unordered stores have been reported.
    unordered: BTreeSet<Option<NodeId>>,
    report: SearchReport,
}

impl<'s, C: Checker> Search<'s, C> {
    fn new(record: &'s Record, checker: &'s mut C) -> Search<'s, C> {
        let mut printed_sizes = vec![0];
        for (index, call) in record.calls.iter().enumerate() {
            printed_sizes.push(match &call.effect {
                Effect::Print(line) => line.end,
                _ => printed_sizes[index],
            });
        }
        Search {
            record,
            checker,
            signatures: selection::signatures(record),
            images: ImageBuilder::new(record),
            printed_sizes,
            answers: HashMap::new(),
            rules: Rules::new(record, DiskModel::Ext4, &AdvisedSyncs::new()),
            is_preparing: true,
            unordered: BTreeSet::new(),
            advised: AdvisedSyncs::new(),
            gaps: Vec::new(),
            last_passing_cut: record.calls.len(),
            torn: BTreeSet::new(),
            report: SearchReport::default(),
        }
    }

    fn run(&mut self) -> Step<(), C> {
        let end = self.record.calls.len();
        if let Some(rejection) = self.rejection(&CrashState::intact(0))? {
            return Err(Stop::NoVerdict(NoVerdict::RejectsFirstState(rejection)));
        }
        if let Some(rejection) = self.rejection(&CrashState::intact(end))?
            && !self.checker.passes_before_last_kill().map_err(Stop::Checker)?
        {
            return Err(Stop::NoVerdict(NoVerdict::RejectsLastState(rejection)));
        }

        self.is_preparing = false;
        if self.fails(&CrashState::intact(end))? {
            self.explain_final_gap()?;
        }
        self.report.unchecked_ext4 = self.search_model(DiskModel::Ext4)?;
        let unchecked_posix = self.look_for_posix_failure()?;
        self.report.searched_calls_ext4 = self.search_further(DiskModel::Ext4)?;
        self.report.unchecked_posix = match unchecked_posix {
            Some(unchecked) => unchecked,
            None => self.search_model(DiskModel::Posix)?,
        };
        self.report.searched_calls_posix = self.search_further(DiskModel::Posix)?;
        Ok(())
    }

    /// Checks the selected states of the `posix` model, but explains nothing. Returns `None` if one
    /// fails, and otherwise the number of states that were left unchecked.
    fn look_for_posix_failure(&mut self) -> Step<Option<u64>, C> {
        self.rules = Rules::new(self.record, DiskModel::Posix, &self.advised);
        let candidates = selection::select(self.record, &self.signatures, &self.rules);
        for (number, candidate) in candidates.iter().enumerate() {
            let left = (candidates.len() - number) as u64;
            self.checker.progress(self.answers.len() as u64, left);
            match self.new_failure(candidate) {
                Ok(None) => {}
                Ok(Some(_)) => return Ok(None),
                Err(Stop::OutOfTime) => return Ok(Some(left)),
                Err(stop) => return Err(stop),
            }
        }
        Ok(Some(0))
    }

    /// Checks the states after each call in turn, while there is spare time. Returns the number of
    /// calls that it got through.
    fn search_further(&mut self, model: DiskModel) -> Step<usize, C> {
        self.checker.begin_further_search(model);
        self.rules = Rules::new(self.record, model, &self.advised);
        let mut searched_calls = 0;
        'calls: while searched_calls < self.record.calls.len() {
            let advised = self.advised.len();
            for candidate in selection::all_at(self.record, &self.rules, searched_calls + 1) {
                if !self.checker.has_spare_time() {
                    break 'calls;
                }
                self.checker.progress(self.answers.len() as u64, 0);
                match self.try_candidate(&candidate) {
                    Err(Stop::OutOfTime) => break 'calls,
                    tried => tried?,
                }
                // A sync only removes states, so the earlier calls need no second search.
                if self.advised.len() > advised {
                    self.rules = Rules::new(self.record, model, &self.advised);
                    continue 'calls;
                }
            }
            searched_calls += 1;
        }
        Ok(searched_calls)
    }

    /// Returns the number of selected states that were left unchecked.
    fn search_model(&mut self, model: DiskModel) -> Step<u64, C> {
        'again: loop {
            self.rules = Rules::new(self.record, model, &self.advised);
            let candidates = selection::select(self.record, &self.signatures, &self.rules);
            let advised = self.advised.len();
            for (number, candidate) in candidates.iter().enumerate() {
                let left = (candidates.len() - number) as u64;
                self.checker.progress(self.answers.len() as u64, left);
                match self.try_candidate(candidate) {
                    Err(Stop::OutOfTime) => return Ok(left),
                    tried => tried?,
                }
                if self.advised.len() > advised {
                    continue 'again;
                }
            }
            return Ok(0);
        }
    }

    /// Returns the state of a candidate if it fails, and no known cause explains that.
    fn new_failure(&mut self, candidate: &Candidate) -> Step<Option<CrashState>, C> {
        if self.checker.is_late() {
            return Err(Stop::OutOfTime);
        }
        self.report.has_begun = true;
        if self.is_explained(candidate) {
            return Ok(None);
        }

        let state = candidate.state(self.record, &self.rules);
        Ok(self.fails(&state)?.then_some(state))
    }

    /// Checks a state, and reports its cause if it fails.
    fn try_candidate(&mut self, candidate: &Candidate) -> Step<(), C> {
        let Some(state) = self.new_failure(candidate)? else { return Ok(()) };
        let explained = self.explain(&state);
        if let Err(Stop::OutOfTime) = explained {
            let kind =
                CauseKind::Unexplained { lost: state.lost.first().copied(), last: state.cut - 1 };
            self.add_cause(kind, 1, &state)?;
        }
        explained
    }

    /// Whether a cause that was already reported would make this state fail.
    fn is_explained(&self, candidate: &Candidate) -> bool {
        if self.gaps.iter().any(|gap| gap.contains(&candidate.cut)) {
            return true;
        }

        let is_unordered = |call: usize| {
            self.unordered.contains(&self.record.calls[call].effect.sync_target())
                && self.record.group(call).len() > 1
        };
        match &candidate.loss {
            Loss::Torn(tear) => {
                self.torn.contains(&self.signatures[tear.call]) || is_unordered(tear.call)
            }
            Loss::Change(call) => is_unordered(*call),
            Loss::Everything | Loss::Nothing | Loss::Node(_) => false,
        }
    }

    /// Finds and reports the cause of a failing state.
    fn explain(&mut self, state: &CrashState) -> Step<(), C> {
        if self.fails(&CrashState::intact(state.cut))? {
            return self.explain_gap(state.cut);
        }

        let record = self.record;
        let losing = |from: usize, cut: usize| state.narrowed(from, record.whole_cut(cut));
        // Find the last change that must be lost for the state to fail.
        let from = self.bisect(0, state.lost.len(), |from| losing(from, state.cut))?;
        let lost = state.lost[from];
        if self.fails(&losing(from, lost + 1))? {
            self.explain_last_call(&losing(from, lost + 1))?;
            return self.explain_lost_gap(state, lost);
        }

        // Find the first call after which that loss does harm.
        let harmful_cut = self.bisect(state.cut, lost + 1, |cut| losing(from, cut))?;
        let cut = record.whole_cut(harmful_cut);
        if self.fails(&CrashState::intact(cut))? {
            return self.explain_gap(cut);
        }

        // At this earlier cut, a later loss may be the real cause.
        let fewer = losing(from + 1, cut);
        if self.fails(&fewer)? {
            return self.explain(&fewer);
        }

        let harm = record.group(cut - 1).start;
        let places = self.advise(lost, harm);
        self.add_cause(CauseKind::MissingSync { lost, harm }, places, &losing(from, cut))
    }

    /// If the call `lost` is a part of a gap, looks for the syncs that the gap hides. They are missing
    /// if the state still fails once all calls of the gap are lost, as if they were one atomic step.
    fn explain_lost_gap(&mut self, state: &CrashState, lost: usize) -> Step<(), C> {
        let record = self.record;
        let Some(gap) = self.gaps.iter().find(|gap| gap.contains(&lost)).cloned() else {
            return Ok(());
        };
        let Ok(from) = state.lost.binary_search(&(gap.start - 1)) else { return Ok(()) };
        let losing = |cut: usize| state.narrowed(from, record.whole_cut(cut));
        if state.cut <= gap.end
            || !self.fails(&losing(state.cut))?
            || self.fails(&losing(gap.end))?
        {
            return Ok(());
        }

        let cut = record.whole_cut(self.bisect(state.cut, gap.end, losing)?);
        if self.fails(&CrashState::intact(cut))? {
            return self.explain_gap(cut);
        }

        // Each file or directory needs one sync, after its last change in the gap.
        let harm = record.group(cut - 1).start;
        let mut last_changes = BTreeMap::new();
        for &change in state.lost[from..].iter().take_while(|index| **index < gap.end) {
            last_changes.insert(record.calls[change].effect.sync_target(), change);
        }
        for lost in last_changes.into_values() {
            let places = self.advise(lost, harm);
            if places > 0 {
                self.add_cause(CauseKind::MissingSync { lost, harm }, places, &losing(cut))?;
            }
        }
        Ok(())
    }

    /// Explains a failing state that lacks only its last call, or a part of its last group of stores.
    fn explain_last_call(&mut self, state: &CrashState) -> Step<(), C> {
        let lost = state.lost[0];
        let group = self.record.group(lost);
        // Losing the last call is the same as crashing just before it. A torn write may also be the
        // call that begins or ends a gap, and then fails for the same reason.
        for cut in [group.start, group.end] {
            if self.fails(&CrashState::intact(cut))? {
                return self.explain_gap(cut);
            }
        }

        let kept: Vec<usize> = group.filter(|index| !state.lost.contains(index)).collect();
        let without = |count: usize| {
            let lost: BTreeSet<usize> = state.lost.iter().chain(&kept[..count]).copied().collect();
            CrashState { lost: lost.into_iter().collect(), ..state.clone() }
        };
        if self.fails(&without(kept.len()))? {
            self.torn.insert(self.signatures[lost]);
            let kind = CauseKind::TornWrite { call: lost, is_append: self.rules.is_append[lost] };
            return self.add_cause(kind, self.count_like(lost), state);
        }

        let is_reported = self.unordered.contains(&self.record.calls[lost].effect.sync_target());
        if is_reported {
            return Ok(());
        }

        // The state passes if the whole group is lost. Find a kept store that makes it fail.
        let position = self.bisect(0, kept.len(), without)?;
        let kept = kept[position];
        self.unordered.insert(self.record.calls[lost].effect.sync_target());
        self.add_cause(CauseKind::UnorderedStores { lost, kept }, 1, state)
    }

    /// Reports the run of failing intact states around `cut`, unless a similar gap is known.
    fn explain_gap(&mut self, cut: usize) -> Step<(), C> {
        if self.gaps.iter().any(|gap| gap.contains(&cut)) {
            return Ok(());
        }

        let first = self.gap_edge(cut, 0)?;
        let last = self.gap_edge(cut, self.last_passing_cut)?;
        self.gaps.push(first..last + 1);

        let after = first - 1;
        let signatures = &self.signatures;
        let is_like = |cause: &Cause| match cause.kind {
            CauseKind::Gap { after: known, .. } => signatures[known] == signatures[after],
            _ => false,
        };
        if self.report.causes.iter().any(is_like) {
            return Ok(());
        }
        let kind = CauseKind::Gap { after, before: last };
        let state = CrashState::intact(self.record.whole_cut(first));
        self.add_cause(kind, self.count_like(after), &state)
    }

    /// Reports the run of failing intact states at the end of the record.
    fn explain_final_gap(&mut self) -> Step<(), C> {
        let end = self.record.calls.len();
        let first = match self.gap_edge(end, 0) {
            Err(Stop::OutOfTime) => end,
            found => found?,
        };
        self.gaps.push(first..end + 1);
        self.last_passing_cut = first - 1;
        self.report.has_begun = true;
        self.add_cause(CauseKind::FinalGap { after: first - 1 }, 1, &CrashState::intact(end))
    }

    /// Goes from the failing cut `from` towards the passing cut `limit`, and returns the last failing
    /// cut before an intact state passes.
    ///
    /// The search checks only the 1st, 2nd, 4th and so on among the cuts between similar calls. If
    /// it simply doubled its step, it could jump into the gap of the loop's next iteration.
    fn gap_edge(&mut self, mut from: usize, limit: usize) -> Step<usize, C> {
        let record = self.record;
        let intact = |cut: usize| CrashState::intact(record.whole_cut(cut));
        let mut next = from;
        let mut counts = HashMap::<_, usize>::new();
        loop {
            next = if limit < from { next - 1 } else { next + 1 };
            if next != limit {
                let around = (self.signatures[next - 1], self.signatures[next]);
                let count = counts.entry(around).or_default();
                *count += 1;
                if !count.is_power_of_two() {
                    continue;
                }
            }
            if !self.fails(&intact(next))? {
                return self.bisect(from, next, intact);
            }
            from = next;
        }
    }

    /// Returns a number whose state fails, and whose neighbour in the direction of `passing` passes.
    fn bisect(
        &mut self,
        mut failing: usize,
        mut passing: usize,
        state: impl Fn(usize) -> CrashState,
    ) -> Step<usize, C> {
        while failing.abs_diff(passing) > 1 {
            let middle = failing.midpoint(passing);
            if self.fails(&state(middle))? {
                failing = middle;
            } else {
                passing = middle;
            }
        }
        Ok(failing)
    }

    /// Adds a sync between each call like `lost` and the next call like `harm`, wherever one is
    /// missing. Returns the number of added syncs.
    fn advise(&mut self, lost: usize, harm: usize) -> usize {
        let before = self.advised.len();
        let mut next_harm: Option<usize> = None;
        for (index, call) in self.record.calls.iter().enumerate().rev() {
            if self.signatures[index] == self.signatures[lost]
                && let Some(next) = next_harm
                && self.rules.is_pending(index, next + 1)
                && let Some(node) = call.effect.sync_target()
            {
                self.advised.insert((next, node));
            }
            if self.signatures[index] == self.signatures[harm] && !call.joins_previous {
                next_harm = Some(index);
            }
        }
        self.advised.len() - before
    }

    fn count_like(&self, call: usize) -> usize {
        self.signatures.iter().filter(|signature| **signature == self.signatures[call]).count()
    }

    /// Reports a cause. If there is time, first repeats the check on its state, which must fail again.
    fn add_cause(&mut self, kind: CauseKind, places: usize, state: &CrashState) -> Step<(), C> {
        let rejection = self.rejection(state)?.unwrap_or_default();
        let (disk, printed) = self.contents(state);
        if !self.checker.is_late()
            && self.checker.check(&disk, printed).map_err(Stop::Checker)?.is_none()
        {
            return Err(Stop::NoVerdict(NoVerdict::Unstable(rejection)));
        }

        // A gap does not depend on the model, although the search may meet it only in the second.
        let model =
            if matches!(kind, CauseKind::Gap { .. }) { DiskModel::Ext4 } else { self.rules.model };
        let is_ext4_searched = self.report.searched_calls_ext4 == self.record.calls.len();
        let is_partial = !state.tears.is_empty();
        let cause = Cause { kind, model, is_ext4_searched, rejection, is_partial, places };
        self.checker.found(&cause, &disk, printed).map_err(Stop::Checker)?;
        self.report.causes.push(cause);
        Ok(())
    }

    fn fails(&mut self, state: &CrashState) -> Step<bool, C> {
        Ok(self.rejection(state)?.is_some())
    }

    fn rejection(&mut self, state: &CrashState) -> Step<Option<String>, C> {
        let (disk, printed) = self.contents(state);
        if let Some(answer) = self.answers.get(&(disk.hash, printed.len())) {
            return Ok(answer.clone());
        }
        if !self.is_preparing && self.checker.is_late() {
            return Err(Stop::OutOfTime);
        }

        let answer = self.checker.check(&disk, printed).map_err(Stop::Checker)?;
        self.answers.insert((disk.hash, printed.len()), answer.clone());
        Ok(answer)
    }

    fn contents(&self, state: &CrashState) -> (DiskState, &'s [u8]) {
        let printed = &self.record.printed[..self.printed_sizes[state.cut]];
        (self.images.build(state, &self.rules), printed)
    }
}
