//! The text of `repair`: a summary first, and then the details under headings.
//!
//! On a terminal, each list is cut short. In a pipe, nothing is cut, and the uncertain keys come first,
//! one on each line, because there may be millions of them.

use std::collections::BTreeSet;
use std::path::Path;

use textwrap::core::display_width;

use super::RepairView;
use crate::Db;
use crate::cli::output::{BOLD, DIM, PLAIN, RED, Style, YELLOW};
use crate::cli::terminal_table::{print_labelled, print_wrapped};
use crate::cli::{CliResult, Output, finding, plural, size};
use crate::commands::args::RepairArgs;
use crate::commands::data::keyspaces;
use crate::inspect::repair::{
    Filled, Loss, RepairAction, RepairPlan, RepairStep, Repaired, UncertainKey,
};
use crate::shell_command::{ShellCommand, with_suffix};
use crate::text::encode::printable;

/// The warning for a loss whose keys are unknown.
const MAY_REAPPEAR: &str =
    "deleted keys and outdated values may reappear in the copy, and they cannot all be listed";

/// The most keys in a list. A longer list would push the summary off the screen.
const KEYS_MAX: usize = 40;

/// The most findings, steps or losses under a heading.
const LINES_MAX: usize = 8;

/// The width of the labels of the summary.
const LABEL_WIDTH: usize = 7;

/// The number of keys of one kind, and the first few of them, unless each has had its line.
#[derive(Default)]
struct KeyList {
    count: u64,
    first: Vec<String>,
}

impl KeyList {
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

pub(super) struct TextView<'a> {
    options: &'a RepairArgs,
    missing: KeyList,
    older: KeyList,
}

impl RepairView for TextView<'_> {
    fn uncertain_key(&mut self, uncertain: UncertainKey<'_>, out: &mut Output) -> CliResult<()> {
        let UncertainKey { key, seqno, has_value, dir } = uncertain;
        let key = out.data.key(key);
        let list = if has_value { &mut self.older } else { &mut self.missing };
        list.count += 1;
        if !out.is_unabridged() {
            if list.first.len() < KEYS_MAX {
                list.first.push(printable(&key).into_owned());
            }
            return Ok(());
        }

        if !has_value {
            let dir = dir.display();
            return out.line(format_args!(
                "missing   {key}#{seqno}: its last value may be lost; {dir} mentions the key"
            ));
        }
        let end = if self.options.leave_out_older { ", so it is left out" } else { "" };
        out.line(format_args!(
            "older     {key}#{seqno}: it may have been changed or deleted later{end}"
        ))
    }

    fn end(
        &self,
        plan: &RepairPlan,
        copy: Option<&Path>,
        filled: &Filled,
        out: &mut Output,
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
            self.print_summary(out, plan, copy, filled)?;
            print_next_step(out, self.options, plan, copy)?;
        }

        let is_whole = [
            print_plan(out, plan, &filled.recovered)?,
            self.missing.print(out, "Missing keys")?,
            self.older.print(out, "Keys with an older value")?,
        ];
        if is_whole.contains(&false) {
            out.hint("some lists are shortened; for all of them, run repair --physical without -o");
        }
        if let Some(new) = copy {
            hint_nameless_keyspaces(new, out);
            out.hint(format_args!(
                "the history of earlier writes stays in {dir}, so keep that directory; to undo one of them in the copy, run:"
            ));
            let rewind = ShellCommand::beach(&plan.dir).words("rewind KEY --to-seq N");
            out.hint(format_args!("  {rewind} | {}", ShellCommand::beach(new).words("apply")));
        }
        Ok(())
    }
}

impl<'a> TextView<'a> {
    pub(super) fn new(options: &'a RepairArgs, out: &mut Output) -> TextView<'a> {
        if !options.view.is_pretty(out) {
            out.make_unabridged();
        }
        TextView { options, missing: KeyList::default(), older: KeyList::default() }
    }

    fn print_summary(
        &self,
        out: &mut Output,
        plan: &RepairPlan,
        copy: Option<&Path>,
        filled: &Filled,
    ) -> CliResult<()> {
        let mut print = |label: &str, text: String| print_labelled(out, label, LABEL_WIDTH, &text);

        let corrupt = || plan.findings.iter().filter(|found| found.is_corruption());
        let paths: BTreeSet<_> = corrupt().map(|found| &found.path).collect();
        let files = match paths.first() {
            Some(path) if paths.len() == 1 => path.display().to_string(),
            _ => plural(paths.len() as u64, "file"),
        };
        print("corrupt", format!("{} in {files}", plural(corrupt().count() as u64, "place")))?;
        print("data", losses_text(plan))?;
        if copy.is_none() && !plan.losses.is_empty() && self.options.with.is_empty() {
            print(
                "backups",
                "a backup or a checkpoint could reduce the losses; add --with DIR".to_owned(),
            )?;
        }
        if plan.may_revive_unlisted_keys() {
            print("warning", MAY_REAPPEAR.to_owned())?;
        }
        if let Some(text) = fill_text(filled) {
            print("filled", text)?;
        }

        if self.missing.count > 0 {
            print("keys", format!("{} missing: the last value may be lost", self.missing.count))?;
        }
        if self.older.count > 0 {
            let count = self.older.count;
            let end = if self.options.leave_out_older { " (left out of the copy)" } else { "" };
            print("keys", format!("{count} older: may have been changed or deleted later{end}"))?;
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
    findings.sort_by_key(|found| !found.is_corruption());
    let color = |is_certain: bool| if is_certain { RED } else { YELLOW };
    let lines =
        findings.iter().map(|it| (color(it.is_corruption()), finding::line(out, it))).collect();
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
    let shown = if out.is_unabridged() { lines.len() } else { LINES_MAX };
    let omitted = lines.len().saturating_sub(shown);
    for (color, line) in lines.into_iter().take(shown) {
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

/// Continues the sentence that calls a store intact.
fn verdict_of_intact(plan: &RepairPlan, copy: Option<&Path>) -> String {
    let doubt =
        if plan.losses.is_empty() { "" } else { ", but it may lack the writes of a backup" };
    match copy {
        Some(copy) => format!("{doubt}; {} is a copy of it", copy.display()),
        None if plan.losses.is_empty() => "; there is nothing to do".to_owned(),
        None => doubt.to_owned(),
    }
}

/// Returns the command that carries out a plan.
fn repair_command(options: &RepairArgs, plan: &RepairPlan) -> ShellCommand {
    let target = options.out.clone().unwrap_or_else(|| with_suffix(&plan.dir, "-repaired"));
    let mut command = ShellCommand::beach(&plan.dir).words("repair").option("-o", target);
    if options.leave_out_older {
        command = command.words("--leave-out-older");
    }
    for backup in &options.with {
        command = command.option("--with", backup);
    }
    command
}

/// Describes the changes that came from backups and retained WALs, if there are any.
fn fill_text(filled: &Filled) -> Option<String> {
    let restored = format!("{} restored", plural(filled.restored, "key"));
    match (filled.restored, filled.deleted) {
        (0, 0) => None,
        (_, 0) => Some(restored),
        (_, deleted) => Some(format!("{restored}, {} repeated", plural(deleted, "lost delete"))),
    }
}

fn losses_text(plan: &RepairPlan) -> String {
    let certain = plan.losses.iter().filter(|loss| loss.is_certain).count();
    match (certain, plan.losses.len()) {
        (0, 0) => "nothing is lost".to_owned(),
        (0, _) => "something may be lost".to_owned(),
        (1, _) => "1 loss".to_owned(),
        (count, _) => format!("{count} losses"),
    }
}

fn hint_nameless_keyspaces(store: &Path, out: &mut Output) {
    let found = Db::open_read_only(store).and_then(|db| db.keyspaces());
    keyspaces::hint_nameless(store, &found.unwrap_or_default(), out);
}

fn step_line(step: &RepairStep) -> String {
    let action = step.action.to_string();
    let level = step.level.map_or_else(|| "- ".to_owned(), |level| level.to_string());
    let why = if step.why.is_empty() { String::new() } else { format!(": {}", step.why) };
    format!("{action:<9} {level} {}{why}", step.path.display())
}

/// Formats a loss: `lost db/000007.sst@0x1271+4096: a data block …; keys after "a" up to "b"`.
fn loss_line(out: &Output, loss: &Loss) -> String {
    describe_loss(out, if loss.is_certain { "lost" } else { "unknown" }, loss)
}

fn describe_loss(out: &Output, word: &str, loss: &Loss) -> String {
    let encode = |bytes: &[u8]| out.data.key(bytes);
    let place = finding::place(&loss.path, loss.offset, loss.size);
    let mut line = format!("{word} {place}: {}", loss.what);
    match &loss.keys {
        Some((Some(first), last)) if loss.offset.is_some() => {
            line += &format!("; keys after \"{}\" up to \"{}\"", encode(first), encode(last));
        }
        Some((Some(first), last)) => {
            line += &format!("; keys \"{}\" .. \"{}\"", encode(first), encode(last));
        }
        Some((None, last)) => line += &format!("; keys up to \"{}\"", encode(last)),
        None => {}
    }
    line += &finding::missing(loss.seqnos, loss.ops);
    line
}
