//! Prints the cycles and the result of `beach-crash run -- PROGRAM`.

use std::path::Path;

use serde::Serialize;

use super::DEFAULT_WAIT;
use crate::cli::crash::evidence::dump_commands;
use crate::cli::crash::run::NOTHING_LOST;
use crate::cli::crash::{BLIND_CHECK, campaign};
use crate::cli::{CliResult, CommandError, Output, Status, fields, plural};
use crate::lab::evidence::Evidence;
use crate::lab::program::criterion::Criterion;
use crate::lab::program::kill::execution::ProgramExecution;
use crate::lab::program::kill::first_start::ProgramKind;
use crate::lab::program::kill::history::{PastExecution, Round};
use crate::lab::program::kill::judge::{HOW_TO_PRINT, ProgramFailure, Violation};
use crate::lab::program::kill::kill_point::{KillPoint, KillSite};
use crate::lab::program::kill::{Judge, KillOptions, KillTest, ProgramCounts};
use crate::lab::program::transcript::WrongKey;
use crate::shell_command::{ShellCommand, quote, with_suffix};

/// The maximum number of wrong keys in the text output.
const LISTED_MAX: usize = 10;

/// The most executions that a report describes one by one.
const DESCRIBED_MAX: usize = 3;

const HOW_TO_VARY: &str = "let the program put $BEACH_SEED into its values";

/// Returns the JSON fields of a cycle that are known before its check.
pub(super) fn cycle_fields(
    cycle: u64,
    execution: &ProgramExecution,
    checked: bool,
) -> impl Serialize + use<> {
    let site = execution.site.as_ref();
    let acknowledged = execution.confirmed();
    fields!(cycle, killed: site.is_some(), acknowledged, checked, ..site: site.map(site_fields))
}

/// Prints the JSON object of a cycle.
pub(super) fn cycle(known: impl Serialize, evidence: &Evidence, out: &mut Output) -> CliResult<()> {
    let Evidence { pid, in_flight, replay, verdict, .. } = evidence;
    out.report(fields!("cycle", ..known, pid, in_flight, ..replay, verdict))?;
    out.flush_stdout()
}

impl KillTest<'_> {
    /// Ends a run that found no violation. Fails if the run could not have detected a lost write,
    /// or if it had to be complete and is not.
    pub(super) fn conclude(&mut self, must_be_complete: bool, out: &mut Output) -> CliResult {
        if let Some(why) = self.why_vacuous() {
            return Err(CommandError::Vacuous(format!("the run proves nothing: {why}")));
        }
        if !self.unreached_points.is_empty() {
            out.warn(self.describe_unreached_points());
        }
        let (changed, unchanged) = self.key_changes();
        if unchanged > changed {
            out.warn(format_args!("most writes set a key to its existing value, so losing them could not be detected; {HOW_TO_VARY}"));
        }
        if self.may_have_given_up() {
            out.warn("after a kill, the program exited without doing any work, so the later cycles tested nothing");
        }
        if self.is_check_blind()? {
            out.warn(if self.restores() {
                BLIND_CHECK
            } else {
                "the check does not read BEACH_PRINTED, so it probably cannot notice a lost write"
            });
        }

        self.summarize(0, out)?;
        if !self.history.has_exited() && !self.is_tested_as_service() {
            out.sentence("", "the program never exited: if it is a job, its final result was not checked, so give it a smaller input")?;
        }
        if self.kind == ProgramKind::OneTimeJob {
            out.sentence("", "the job runs only once, so there were no cycles: a second run fails even without a kill, and each killed run that was tried again was complete or could be finished")?;
        }
        if must_be_complete && !self.is_complete() {
            let advice = if self.planner.has_untried_steps() && self.chooses_steps() {
                "; the cycles have left kinds of step untried, so raise --cycles or --duration"
            } else {
                ""
            };
            return Err(CommandError::Vacuous(format!(
                "no verdict: the test is incomplete{advice}"
            )));
        }
        out.line(match self.judge {
            Judge::Keys(_) => NOTHING_LOST,
            Judge::Command(_) => "no damage was found: the check passed each time after the kills",
        })?;
        Ok(Status::Done)
    }

    pub(super) fn report_failure(
        &mut self,
        failure: ProgramFailure,
        out: &mut Output,
    ) -> CliResult {
        let endings = describe_all(self.history.suspects());
        let Violation { what, keys, notes } = match failure {
            ProgramFailure::Violation(violation) => violation,
            ProgramFailure::Undecided(why) => {
                return Err(CommandError::Vacuous(format!("no verdict: {endings}: {why}")));
            }
        };

        list(&keys, out)?;
        let mut lines = [vec![what], notes].concat();
        let what = lines.join("; ");
        let kept = self.keep_data()?;
        let cycle = self.counts.cycles;
        let suspects = self.history.suspects();
        // The repeated executions get consecutive seeds, and the last must get its own again.
        let last_seed = suspects.last().map_or(self.options.seed, |last| last.seed);
        let seed = last_seed.saturating_sub(suspects.len().saturating_sub(1) as u64);
        let before = kept.as_ref().map(|[before, _]| &**before);
        let needs_repair = keys.is_empty() && kept.is_none();
        let again = self.repeat_command(seed, before, needs_repair);
        let mut sites = suspects.iter().filter_map(|kill| kill.site.as_ref());
        let site = sites.clone().next_back();
        out.report(
            fields!("violation", cycle, seed, what, ..site: site.map(site_fields), again: &again),
        )?;
        self.summarize(1, out)?;

        if let Some([before, after]) = &kept {
            let [before, after] = [before.display(), after.display()];
            lines.push(format!(
                "the data is kept in {after}, and the data from before the kill in {before}"
            ));
        } else if !needs_repair {
            lines.push("the failure may need the data from before the kill, which only a test with --dir keeps".to_owned());
        }
        if let (Some([_, after]), Criterion::Db(db)) = (&kept, self.options.criterion) {
            lines.extend(
                dump_commands(&after.join(db)).iter().map(|command| format!("  {command}")),
            );
        }
        let first = if !needs_repair {
            ""
        } else if self.options.setup.is_some() {
            "remove the files that the setup and the program created, and "
        } else {
            "restore or remove the corrupt files, and "
        };
        let doubt = sites.find_map(KillSite::why_unrepeatable);
        let caveat =
            doubt.map(|why| format!(" ({why}, so the result may differ)")).unwrap_or_default();
        let lines = lines.join("\n  ");
        let message = format!("{endings}: {lines}\n  to reproduce, {first}run{caveat}:\n  {again}");
        campaign::verdict(Some(message), out)
    }

    /// Returns the reason why a run without a violation has tested nothing, if there is a reason.
    fn why_vacuous(&self) -> Option<String> {
        let is_idle =
            self.runner.supervisor.is_tracing && !self.history.any(|it| it.has_changed_file);
        let is_start_covered = self.restores() && self.counts.first_start_kills > 0;
        let kill_at = self.options.kill_at;
        let kills_before_ok = !kill_at.is_empty() && kill_at.iter().all(|point| point.oks == 0);
        Some(match &self.judge {
            _ if self.has_missed_work() => {
                "the time ended before any kill had interrupted the program's work; raise --duration".to_owned()
            }
            Judge::Keys(judge) if self.kind.is_job() && is_start_covered && judge.has_changed_key => return None,
            Judge::Keys(_) if self.counts.operations == 0 && kills_before_ok && self.counts.kills > 0 => {
                "--kill-at ended each start before its first `ok`; a failure at that point needs earlier data, which a test with --dir keeps".to_owned()
            }
            Judge::Keys(_) if self.counts.operations == 0 => {
                format!("no operation was acknowledged; {HOW_TO_PRINT}")
            }
            _ if !kill_at.is_empty() && self.unreached_points == kill_at => self.describe_unreached_points(),
            _ if self.counts.kills == 0 && !is_start_covered => {
                "the program always ended before it was killed; let it write for longer, or test a job with --dir".to_owned()
            }
            Judge::Keys(judge) if judge.changed == 0 => format!(
                "the writes acknowledged before a kill changed no value, so a lost write could not be detected; {HOW_TO_VARY}"
            ),
            Judge::Command(_) if is_idle => {
                "the program changed no file; if it needs longer to start, raise --wait".to_owned()
            }
            _ if self.lacks_confirmations() => "the program acknowledged nothing in any cycle, although it did in a normal run".to_owned(),
            _ => return None,
        })
    }

    /// Names the points of `--kill-at` that no cycle reached, and says what the program did instead.
    fn describe_unreached_points(&self) -> String {
        let points: Vec<String> = self.unreached_points.iter().map(KillPoint::to_string).collect();
        let unit = match self.judge {
            Judge::Keys(_) => "`ok` line",
            Judge::Command(_) => "line",
        };
        let mut text = format!(
            "no cycle reached --kill-at {}; the program printed at most {}",
            points.join(","),
            plural(self.history.most_oks(), unit)
        );

        if !self.call_names.is_empty() {
            let names: Vec<&str> = self.call_names.iter().copied().collect();
            text += &format!(", and made these system calls: {}", names.join(", "));
        }
        text
    }

    /// Returns the command line that repeats the suspected kills. `before` holds the data from before
    /// them, if the test has kept it. If the data needs a repair, the user's setup creates it again.
    fn repeat_command(&self, seed: u64, before: Option<&Path>, needs_repair: bool) -> String {
        let KillOptions { wants_tracing, wait, program, criterion, dir, ref server, .. } =
            self.options;
        let mut command = ShellCommand::new("beach-crash run");
        if let (Some(dir), Some(before)) = (dir, before) {
            // A test in the same directory would first remove the kept data.
            let setup = format!("cd \"$BEACH_START_DIR\" && cp -a {}/. \"$OLDPWD\"", quote(before));
            command = command.option("--dir", with_suffix(dir, ".again")).option("--setup", setup);
        } else {
            if let Some(dir) = dir {
                command = command.option("--dir", dir);
            }
            if let Some(setup) = self.options.setup
                && (needs_repair || dir.is_some())
            {
                command = command.option("--setup", setup);
            }
        }
        command = match criterion {
            Criterion::Check(text) => command.option("--check", text),
            Criterion::Dump(text, _) => command.option("--dump", text),
            Criterion::Db(db) => command.option("--db", db),
        };
        if let Some(server) = server {
            command = command.option("--server", &server.start).option("--ready", &server.ready);
        }

        let points = self.history.suspects().iter().map(|it| it.repeat_point.to_string());
        let points = points.collect::<Vec<_>>().join(",");
        command = command.words(format_args!("--seed {seed} --kill-at {points}"));
        if !wants_tracing {
            command = command.words("--no-trace");
        }
        if wait != DEFAULT_WAIT {
            command = command.words(format_args!("--wait {}", wait.as_secs_f64()));
        }
        command = command.words("--");
        for word in program {
            command = command.arg(word);
        }
        command.to_string()
    }

    fn summarize(&self, violations: u64, out: &mut Output) -> CliResult<()> {
        let ProgramCounts { cycles, first_start_kills, states, .. } = self.counts;
        let operations = self.counts.operations + self.counts.first_start_operations;
        let kills = self.counts.kills + first_start_kills;
        let kills_at_calls = self.counts.kills_at_calls + self.counts.first_start_kills_at_calls;
        let seed = self.options.seed;
        let traced = self.runner.supervisor.is_tracing;
        let (changed, unchanged) = self.key_changes();
        let coverage = &self.planner.coverage;
        let kinds = coverage.kinds.len() as u64;
        let killed = coverage.killed_count();
        out.summary(fields!(
            seed,
            ..counts: &self.counts,
            changed,
            unchanged,
            step_kinds: traced.then_some(kinds),
            step_kinds_killed: traced.then_some(killed),
            traced,
            runs_once: (self.kind == ProgramKind::OneTimeJob).then_some(true),
            exited: self.history.has_exited(),
            tested_as_service: self.is_tested_as_service(),
            search_complete: violations == 0 && self.is_complete(),
            power_loss_tested: false,
            violations,
        ))?;

        let work = match self.judge {
            Judge::Keys(_) => plural(operations, "acknowledged operation"),
            Judge::Command(_) => plural(states, "check"),
        };
        out.sentence(
            "",
            &format!(
                "{}, {} ({kills_at_calls} at system calls), {work}, {}, seed {seed}",
                plural(cycles, "cycle"),
                plural(kills, "kill"),
                plural(violations, "violation"),
            ),
        )?;
        if kinds > 0 {
            out.line(format_args!(
                "killed at {killed} of {} of step in the cycles (a step is a pair of consecutive system calls)",
                plural(kinds, "kind")
            ))?;
        }
        if self.first_start.has_every_kind() && violations == 0 {
            out.sentence("", &self.describe_first_start())?;
        }
        if self.is_tested_as_service() {
            out.sentence("", &self.describe_service())?;
        }
        out.line("power loss was not tested: use `beach-crash power` to find a missing fsync")
    }

    fn describe_first_start(&self) -> String {
        let extent = match self.skipped_first_steps() {
            _ if !self.restores() => "too; only --dir can cover all its steps".to_owned(),
            0 => "at each kind of step".to_owned(),
            skipped => format!(
                "too, except at {} of step that did not occur again",
                plural(skipped, "kind")
            ),
        };
        format!("before the cycles, the first start was killed {extent}")
    }

    /// Says why the program was tested as a service, and what a job loses by that.
    fn describe_service(&self) -> String {
        let why = if self.kind == ProgramKind::CutShort {
            "--duration ended its first run before --wait did".to_owned()
        } else if self.awaits_exit() {
            let seconds = self.options.wait.as_secs_f64();
            format!("its first run did not finish within --wait ({seconds} s)")
        } else {
            "its first run did not finish, and --wait applies to an exit only with --check and without --server".to_owned()
        };
        format!(
            "the program was tested as a service, because {why}; if it is a job, its last steps were not tested"
        )
    }
}

fn describe_all(suspects: &[PastExecution]) -> String {
    let (earlier, latest) = suspects.split_at(suspects.len().saturating_sub(DESCRIBED_MAX));
    let mut parts: Vec<String> = latest.iter().map(describe).collect();
    if !earlier.is_empty() {
        let starts = plural(earlier.len() as u64, "earlier start");
        parts.insert(0, format!("{starts}, in which a kill may have done the harm too"));
    }
    parts.join(";\n  then ")
}

fn describe(kill: &PastExecution) -> String {
    let round = match kill.round {
        Round::Learning => "a normal run".to_owned(),
        Round::FirstStart => "the first start".to_owned(),
        Round::Restart => "the next start".to_owned(),
        Round::Cycle(cycle) => format!("cycle {cycle}"),
        Round::LastStart => "one more start".to_owned(),
    };
    match &kill.site {
        Some(site) => format!("{round}, killed {site}"),
        None if kill.is_server_kill => {
            format!("{round}, in which the program finished and its server was killed")
        }
        None => format!("{round}, in which the program exited by itself"),
    }
}

fn site_fields(site: &KillSite) -> impl Serialize + use<> {
    let call = site.call.as_ref().map(|call| call.name);
    let file = site.call.as_ref().and_then(|call| call.file.clone());
    fields!(kill_at: site.point.to_string(), call, file)
}

fn list(keys: &[WrongKey], out: &mut Output) -> CliResult<()> {
    for key in keys {
        out.report(key.fields())?;
    }
    for key in keys.iter().take(LISTED_MAX) {
        out.line(key)?;
    }
    match keys.len().saturating_sub(LISTED_MAX) {
        0 => Ok(()),
        more => out.line(format_args!("and {more} more, which --json lists")),
    }
}
