//! The terminal view of `repair`: a summary first, and then the details under headings.

use std::collections::BTreeSet;
use std::path::Path;

use textwrap::core::display_width;

use super::{
    MAY_REAPPEAR, describe_loss, fill_text, hint_nameless_keyspaces, loss_line, losses_text,
    repair_command, step_line, verdict_of_intact,
};
use crate::cli::args::RepairArgs;
use crate::cli::output::{BOLD, DIM, PLAIN, RED, Style, YELLOW};
use crate::cli::view::{print_labelled, print_wrapped};
use crate::cli::{CliResult, Output, finding, plural, size};
use crate::inspect::repair::{Filled, Loss, RepairAction, RepairPlan, Repaired};
use crate::shell_command::ShellCommand;
use crate::text::encode::printable;

/// The most keys in a list. A longer list would push the summary off the screen.
const KEYS_MAX: usize = 40;

/// The most findings, steps or losses under a heading.
const LINES_MAX: usize = 8;

/// The width of the labels of the summary.
const LABEL_WIDTH: usize = 7;

/// The number of keys of one kind, and the first few of them.
#[derive(Default)]
pub(super) struct KeyList {
    count: u64,
    first: Vec<String>,
}

impl KeyList {
    pub(super) fn add(&mut self, out: &Output, key: &[u8]) {
        self.count += 1;
        if self.first.len() < KEYS_MAX {
            self.first.push(printable(&out.data.key(key)).into_owned());
        }
    }

    /// Prints the keys in columns, each in full. Returns whether it showed every key.
    fn print(&self, out: &mut Output, heading: &str) -> CliResult<bool> {
        let Some(widest) = self.first.iter().map(|key| display_width(key)).max() else {
            return Ok(true);
        };
        print_heading(out, heading)?;
        for keys in self.first.chunks((out.view_width() / (widest + 2)).max(1)) {
            let mut line = String::new();
            let mut padding = 0;
            for key in keys {
                line += &format!("{:padding$}  {key}", "");
                padding = widest - display_width(key);
            }
            out.line(line)?;
        }
        print_omitted(out, self.count - self.first.len() as u64)
    }
}

/// The keys that the view collects before it prints anything.
#[derive(Default)]
pub(super) struct RepairView {
    pub(super) missing: KeyList,
    pub(super) older: KeyList,
}

impl RepairView {
    /// Prints the whole view. `copy` is the repaired copy, if one was written.
    pub(super) fn print(
        &self,
        out: &mut Output,
        options: &RepairArgs,
        plan: &RepairPlan,
        copy: Option<&Path>,
        filled: &Filled,
    ) -> CliResult<()> {
        let dir = plan.dir.display();
        let title = match copy {
            _ if !plan.is_needed() => {
                format!("{dir} is not corrupt{}.", verdict_of_intact(plan, copy))
            }
            Some(new) => format!("{dir} is corrupt. {} is a repaired copy.", new.display()),
            None => format!("{dir} is corrupt. This is a plan; nothing was written."),
        };
        print_wrapped(out, BOLD, &title)?;
        if plan.is_needed() {
            out.line("")?;
            self.print_summary(out, options, plan, copy, filled)?;
            print_next_step(out, options, plan, copy)?;
        }

        let is_whole = [
            print_plan(out, plan, &filled.recovered)?,
            self.missing.print(out, "Missing keys")?,
            self.older.print(out, "Keys with an older value")?,
        ];
        if is_whole.contains(&false) {
            out.hint(format_args!(
                "some lists are shortened; for all of them, run repair --physical without -o"
            ));
        }
        if let Some(new) = copy {
            hint_nameless_keyspaces(new, out);
        }
        Ok(())
    }

    fn print_summary(
        &self,
        out: &mut Output,
        options: &RepairArgs,
        plan: &RepairPlan,
        copy: Option<&Path>,
        filled: &Filled,
    ) -> CliResult<()> {
        let mut print = |label: &str, text: String| print_labelled(out, label, LABEL_WIDTH, &text);

        let corrupt = || plan.findings.iter().filter(|found| found.is_damage());
        let paths: BTreeSet<_> = corrupt().map(|found| &found.path).collect();
        let files = match paths.first() {
            Some(path) if paths.len() == 1 => path.display().to_string(),
            _ => plural(paths.len() as u64, "file"),
        };
        print("corrupt", format!("{} in {files}", plural(corrupt().count() as u64, "place")))?;
        print("data", losses_text(plan))?;
        if plan.may_revive_unlisted_keys() {
            print("warning", MAY_REAPPEAR.to_owned())?;
        }
        if let Some(text) = fill_text(filled) {
            print("filled", text)?;
        }

        if self.missing.count > 0 {
            let keys = plural(self.missing.count, "key");
            print("missing", format!("{keys} whose last value may be lost"))?;
        }
        if self.older.count > 0 {
            let keys = plural(self.older.count, "key");
            let end = if options.leave_out_older { " (left out of the copy)" } else { "" };
            print("older", format!("{keys} that may have been changed or deleted later{end}"))?;
        }
        if copy.is_some() {
            let Repaired { tables, table_bytes, entries, .. } = &filled.made;
            let tables = plural(*tables, "SSTable");
            let entries = plural(*entries, "entry");
            print("copy", format!("{tables}, {entries}, {}", size(*table_bytes)))?;
        }
        Ok(())
    }
}

/// Prints the command to run next. A command is never wrapped, so that it can be pasted.
fn print_next_step(
    out: &mut Output,
    options: &RepairArgs,
    plan: &RepairPlan,
    copy: Option<&Path>,
) -> CliResult<()> {
    let (text, command) = match copy {
        None => ("Write a repaired copy:", repair_command(options, plan)),
        Some(copy) => ("Verify the copy:", ShellCommand::beach(copy).words("check")),
    };
    print_labelled(out, "next", LABEL_WIDTH, text)?;
    out.line(format_args!("{:LABEL_WIDTH$}  {command}", ""))
}

/// Prints the findings, the losses and the steps. Returns whether it showed all of them.
fn print_plan(out: &mut Output, plan: &RepairPlan, recovered: &[Loss]) -> CliResult<bool> {
    let mut findings: Vec<_> = plan.findings.iter().collect();
    findings.sort_by_key(|found| !found.is_damage());
    let color = |is_certain: bool| if is_certain { RED } else { YELLOW };
    let lines =
        findings.iter().map(|it| (color(it.is_damage()), finding::message(out, it))).collect();
    let has_all_findings = print_section(out, "Findings", lines)?;
    if !plan.is_needed() {
        return Ok(has_all_findings);
    }

    let lines = plan.losses.iter().map(|loss| (PLAIN, loss_line(out, loss))).collect();
    let has_all_losses = print_section(out, "Losses", lines)?;
    let lines = recovered.iter().map(|it| (PLAIN, describe_loss(out, "recovered", it))).collect();
    let has_all_recovered = print_section(out, "Recovered", lines)?;

    // Files that are copied unchanged are the least interesting, so they come last.
    let mut steps: Vec<_> = plan.steps.iter().collect();
    steps.sort_by_key(|step| step.action == RepairAction::Copy);
    let lines = steps.into_iter().map(|step| (PLAIN, step_line(step))).collect();
    let has_all_steps = print_section(out, "Steps", lines)?;

    Ok(has_all_findings && has_all_losses && has_all_recovered && has_all_steps)
}

/// Prints the first lines of a section, each in its color. Returns whether it showed all of them.
fn print_section(out: &mut Output, heading: &str, lines: Vec<(Style, String)>) -> CliResult<bool> {
    if !lines.is_empty() {
        print_heading(out, heading)?;
    }
    let omitted = lines.len().saturating_sub(LINES_MAX);
    for (color, line) in lines.into_iter().take(LINES_MAX) {
        print_wrapped(out, color, &line)?;
    }
    print_omitted(out, omitted as u64)
}

fn print_heading(out: &mut Output, heading: &str) -> CliResult<()> {
    out.line("")?;
    print_wrapped(out, BOLD, heading)
}

/// Says how many items of a list were omitted. Returns true if there are none.
fn print_omitted(out: &mut Output, count: u64) -> CliResult<bool> {
    if count > 0 {
        print_wrapped(out, DIM, &format!("  and {count} more"))?;
    }
    Ok(count == 0)
}
