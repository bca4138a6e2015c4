//! Decides whether a start of the program, or the state that it has left, is a violation.
//!
//! [`decide`] starts no process, reads no clock and touches no file. If its [`Facts`] do not settle the
//! matter, it names the [`Control`] that it needs, and `judging` then asks again with that result. The
//! numbers of the rules are those of the table in `docs/crash-testing.md`.
//!
//! Invariant: a failure is a violation only if a kill explains it. The exception is a wrong key or a
//! corrupt store, which no mistake in the use of the test can cause.

/// What is known about a start, and about the states before and after it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) past: Past,
    /// Whether the files before the start are those that a job has left when it succeeded.
    pub(super) was_finished: bool,
    /// Whether the judge has accepted an earlier state of this history.
    pub(super) was_accepted: bool,
    pub(super) start: Outcome,

    pub(super) is_declared_service: bool,
    /// Whether `--kill-at` names the kills.
    pub(super) has_named_kills: bool,
    pub(super) compares_keys: bool,
    pub(super) answers: Answers,
}

/// The starts before the one that is judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Past {
    Nothing,
    OnlyExits,
    Kill,
}

/// What one start has done.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outcome {
    pub(super) end: End,
    pub(super) is_server_down: bool,
    pub(super) has_changed_file: bool,
    /// Whether it has printed an `ok`, or with `--check`, any line.
    pub(super) has_acknowledged: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The test has cut the start short.
    Killed,
    Succeeded,
    /// The program has succeeded, and the test has then killed its server.
    ServerKilled,
    Failed,
    /// The program has changed no file for `--wait`.
    Idle,
    /// The program has used up its time, or its steps.
    Late,
}

/// The judge's finding on the state after the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Data {
    Acceptable,
    /// The dump fails as it does on the starting contents, and nothing has been acknowledged.
    NotCreated,
    Rejected,
    ServerDown,
    Corrupt,
    WrongKeys,
    /// A key has a value that was never printed, and the program has never shown that it flushes its lines.
    UnannouncedKeys,
}

/// A question whose answer may need a process. The field of [`Answers`] with the same name explains it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Control {
    Data,
    IsStable,
    HasCheckPassed,
    IsJob,
    Undisturbed,
    IsUndisturbedAcceptable,
    AlwaysAcknowledges,
    FallsIdle,
    HasAllLines,
    PassesWithAllLines,
    AreLinesConstant,
    DoOwnLinesFit,
    NextStart,
}

/// The results of the controls that have been made.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Answers {
    pub(super) data: Option<Data>,
    /// Whether the judge rejects the state a second time too.
    pub(super) is_stable: Option<bool>,
    /// Whether the check or the dump has ever succeeded.
    pub(super) has_check_passed: Option<bool>,

    /// Whether an undisturbed first run exits.
    pub(super) is_job: Option<bool>,
    /// The last of as many undisturbed runs as the history has starts.
    pub(super) undisturbed: Option<Outcome>,
    /// Whether the judge accepts the state after those runs.
    pub(super) is_undisturbed_acceptable: Option<bool>,
    /// Whether each of those runs succeeds, and acknowledges something.
    pub(super) always_acknowledges: Option<bool>,
    /// Whether an undisturbed service stops changing files.
    pub(super) falls_idle: Option<bool>,

    /// Whether the history has printed every line of an undisturbed first run.
    pub(super) has_all_lines: Option<bool>,
    /// Whether the judge accepts the files after the start with the lines of that first run.
    pub(super) passes_with_all_lines: Option<bool>,
    /// Whether it accepts those lines after a run with another seed, and after a second run.
    pub(super) are_lines_constant: Option<bool>,
    /// Whether the files of that first run have everything that the history has acknowledged.
    pub(super) do_own_lines_fit: Option<bool>,
    pub(super) next_start: Option<NextStart>,
}

/// The result of one more undisturbed start, on the state after the start that is judged.
#[derive(Clone, Copy, Debug)]
pub(super) struct NextStart {
    pub(super) has_acknowledged: bool,
    pub(super) passes_with_all_lines: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Pass,
    /// The judge has rejected the state, but the program may not have created its files yet.
    Early,
    /// The job has failed on its own final files, as it does without a kill.
    RunsOnce,
    Violation(Harm),
    Inconclusive(Doubt),
    Needs(Control),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Harm {
    ServerDown,
    Fails,
    ServiceExits,
    Hangs,
    RejectedAfterKill,
    RejectedAfterRestart,
    /// The judge has accepted no state of the history, although a restart has had its time.
    NeverAccepted,
    Corrupt,
    WrongKeys,
    ChangesNoFile,
    AcknowledgesNothing,
    LeavesWorkUndone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    ServerDown,
    FirstRunFails,
    LaterRunFails,
    CannotResume,
    JobUnfinished,
    ControlUnfinished,
    RejectedInControl,
    RejectedWithoutKill,
    CheckNeverPassed,
    UnannouncedKeys,
    UnstableCheck,
}

/// The result of a group of rules. `Ok` leaves the matter to the next group.
type Ruling<T = ()> = Result<T, Verdict>;

/// Applies the rules in order. The first one that has an objection wins.
pub(super) fn decide(facts: &Facts) -> Verdict {
    let ruling = judge_end(facts).and_then(|()| judge_data(facts)).and_then(|()| judge_work(facts));
    ruling.err().unwrap_or(Verdict::Pass)
}

fn need<T>(answer: Option<T>, control: Control) -> Ruling<T> {
    answer.ok_or(Verdict::Needs(control))
}

fn judge_end(facts: &Facts) -> Ruling {
    let Facts { start, answers, .. } = facts;
    if start.end == End::Killed {
        return Ok(());
    }
    let follows_kill = facts.past == Past::Kill;
    let is_job = || need(answers.is_job, Control::IsJob);
    let undisturbed = || need(answers.undisturbed, Control::Undisturbed);

    // Rule 1: the server must come up.
    if start.is_server_down {
        return Err(server_down(follows_kill));
    }

    // Rule 2: the program must not fail. A service can end only by a kill, so it needs no control.
    if start.end == End::Failed {
        if facts.past == Past::Nothing {
            return Err(Verdict::Inconclusive(Doubt::FirstRunFails));
        }
        let fails_without_kill = is_job()? && !undisturbed()?.has_succeeded();
        return Err(match (fails_without_kill, facts.was_finished) {
            (true, true) => Verdict::RunsOnce,
            (true, false) => Verdict::Inconclusive(Doubt::CannotResume),
            (false, _) if follows_kill => Verdict::Violation(Harm::Fails),
            (false, _) => Verdict::Inconclusive(Doubt::LaterRunFails),
        });
    }

    // Rule 3: a service must not exit at all.
    if start.has_exited() && facts.is_declared_service && follows_kill && !is_job()? {
        return Err(Verdict::Violation(Harm::ServiceExits));
    }

    // Rule 4: the program must not hang. It may fall idle, if it does so without a kill too.
    if start.end == End::Idle && follows_kill {
        let is_usual = if is_job()? {
            undisturbed()?.end == End::Idle
        } else {
            need(answers.falls_idle, Control::FallsIdle)?
        };
        if !is_usual {
            return Err(Verdict::Violation(Harm::Hangs));
        }
    }

    // Rule 5: a job must finish. A point of `--kill-at` that it has not reached is reported later.
    if !start.has_exited() && !facts.has_named_kills && is_job()? {
        return Err(Verdict::Inconclusive(Doubt::JobUnfinished));
    }
    Ok(())
}

fn judge_data(facts: &Facts) -> Ruling {
    let Facts { start, answers, .. } = facts;
    let is_cut_short =
        start.end == End::Killed || (facts.past == Past::Nothing && !start.has_exited());
    let may_be_early = is_cut_short && !facts.was_accepted;

    let verdict = match need(answers.data, Control::Data)? {
        Data::Acceptable => return Ok(()),
        // Rule 1 holds for the check's server too.
        Data::ServerDown => server_down(facts.past == Past::Kill || start.end != End::Succeeded),

        // Rule 6: the check may fail until the program has created its files.
        Data::NotCreated if may_be_early => Verdict::Early,
        Data::Rejected if may_be_early && !facts.compares_keys => Verdict::Early,
        Data::Rejected | Data::NotCreated => judge_rejection(facts)?,

        // Rule 9: a corrupt store or a wrong key needs no control.
        Data::Corrupt => Verdict::Violation(Harm::Corrupt),
        Data::WrongKeys => Verdict::Violation(Harm::WrongKeys),
        Data::UnannouncedKeys => Verdict::Inconclusive(Doubt::UnannouncedKeys),
    };

    // Rule 10: the judge must repeat its answer.
    if matches!(verdict, Verdict::Violation(_)) && !need(answers.is_stable, Control::IsStable)? {
        return Err(Verdict::Inconclusive(Doubt::UnstableCheck));
    }
    Err(verdict)
}

fn judge_rejection(facts: &Facts) -> Ruling<Verdict> {
    let answers = &facts.answers;
    let has_exited = facts.start.end == End::Succeeded;

    // Rule 7: after an exit, the earlier kills are to blame only if the data is right without them.
    if has_exited && facts.past == Past::Kill {
        if !need(answers.undisturbed, Control::Undisturbed)?.has_exited() {
            return Ok(Verdict::Inconclusive(Doubt::ControlUnfinished));
        }
        if !need(answers.is_undisturbed_acceptable, Control::IsUndisturbedAcceptable)? {
            return Ok(Verdict::Inconclusive(Doubt::RejectedInControl));
        }
        return Ok(Verdict::Violation(Harm::RejectedAfterRestart));
    }

    // Rule 8: directly after a kill, a rejection counts if the check can pass at all.
    Ok(if !need(answers.has_check_passed, Control::HasCheckPassed)? {
        Verdict::Inconclusive(Doubt::CheckNeverPassed)
    } else if has_exited {
        Verdict::Inconclusive(Doubt::RejectedWithoutKill)
    } else if !facts.was_accepted && facts.past != Past::Nothing {
        Verdict::Violation(Harm::NeverAccepted)
    } else {
        Verdict::Violation(Harm::RejectedAfterKill)
    })
}

/// Judges whether a restart has done the work that a kill has left unfinished.
fn judge_work(facts: &Facts) -> Ruling {
    let Facts { start, answers, .. } = facts;
    if start.end == End::Killed || facts.past != Past::Kill || facts.was_finished {
        return Ok(());
    }
    let next_start = || need(answers.next_start, Control::NextStart);

    // Rule 11: the restart must change a file, if an undisturbed start does.
    if !start.has_changed_file {
        let control = need(answers.undisturbed, Control::Undisturbed)?;
        if control.has_changed_file && control.end != End::Failed {
            return Err(Verdict::Violation(Harm::ChangesNoFile));
        }
    }
    if !start.has_succeeded() {
        return Ok(());
    }

    // Rule 12: a job must acknowledge something, if every undisturbed start does. A restart may only
    // clean up, so this rule and the next give the job one more start.
    if !start.has_acknowledged
        && need(answers.always_acknowledges, Control::AlwaysAcknowledges)?
        && !next_start()?.has_acknowledged
    {
        return Err(Verdict::Violation(Harm::AcknowledgesNothing));
    }

    // Rule 13: an exit with 0 claims everything that an undisturbed run acknowledges. That is fair only
    // if those lines depend neither on the seed nor on the history, as the number of a new row can.
    let is_work_undone = answers.are_lines_constant != Some(false)
        && !need(answers.has_all_lines, Control::HasAllLines)?
        && !need(answers.passes_with_all_lines, Control::PassesWithAllLines)?
        && need(answers.are_lines_constant, Control::AreLinesConstant)?
        && need(answers.do_own_lines_fit, Control::DoOwnLinesFit)?
        && !next_start()?.passes_with_all_lines;
    if is_work_undone {
        return Err(Verdict::Violation(Harm::LeavesWorkUndone));
    }
    Ok(())
}

fn server_down(follows_kill: bool) -> Verdict {
    if follows_kill {
        return Verdict::Violation(Harm::ServerDown);
    }
    Verdict::Inconclusive(Doubt::ServerDown)
}

impl Outcome {
    fn has_succeeded(self) -> bool {
        matches!(self.end, End::Succeeded | End::ServerKilled)
    }

    fn has_exited(self) -> bool {
        self.has_succeeded() || self.end == End::Failed
    }
}

#[cfg(test)]
mod tests;
