//! The JSON view of `repair`.

use std::path::Path;

use super::RepairView;
use crate::cli::{ByteString, CliResult, Output, fields, finding};
use crate::inspect::repair::{Filled, Loss, RepairAction, RepairPlan, UncertainKey};

#[derive(Default)]
pub(super) struct JsonView {
    older_count: u64,
}

impl RepairView for JsonView {
    fn plan(&mut self, plan: &RepairPlan, out: &mut Output) -> CliResult<()> {
        for found in &plan.findings {
            finding::report(out, found)?;
        }
        if plan.is_needed() {
            for step in &plan.steps {
                out.report(fields!("step", ..step))?;
            }
        }
        Ok(())
    }

    fn uncertain_key(&mut self, uncertain: UncertainKey<'_>, out: &mut Output) -> CliResult<()> {
        let UncertainKey { key, seqno, has_value, dir } = uncertain;
        let key = out.data.key_fields(key);
        if !has_value {
            return out.report(fields!("missing", ..key, seqno, path: ByteString::of(dir)));
        }
        self.older_count += 1;
        out.report(fields!("older", ..key, seqno))
    }

    fn end(
        &self,
        plan: &RepairPlan,
        copy: Option<&Path>,
        filled: &Filled,
        out: &mut Output,
    ) -> CliResult<()> {
        for loss in &filled.recovered {
            report_loss("recovered", loss, out)?;
        }
        for loss in &plan.losses {
            report_loss("loss", loss, out)?;
        }

        let count = |action| {
            if !plan.is_needed() {
                return 0;
            }
            plan.steps.iter().filter(|step| step.action == action).count()
        };
        let fill = plan.is_needed().then_some(filled);

        out.summary(fields!(
            damaged: plan.findings.iter().filter(|found| found.is_corruption()).count(),
            copied: count(RepairAction::Copy),
            rewritten: count(RepairAction::Rewrite),
            merged: count(RepairAction::Merge),
            replayed: count(RepairAction::Replay),
            left_out: count(RepairAction::LeaveOut),
            losses: plan.losses.len(),
            may_reappear: plan.may_revive_unlisted_keys().then_some(true),
            older: fill.map(|_| self.older_count),
            restored: fill.map(|it| it.restored),
            deleted: fill.map(|it| it.deleted),
            recovered: fill.map(|it| it.recovered.len()),
            out: copy.map(ByteString::of),
            ..made: copy.map(|_| &filled.made),
        ))
    }
}

fn report_loss(kind: &str, loss: &Loss, out: &mut Output) -> CliResult<()> {
    let (first, last) = match &loss.keys {
        Some((first, last)) => (first.as_deref(), Some(last.as_slice())),
        None => (None, None),
    };
    out.report(fields!(
        t: kind,
        path: ByteString::of(&loss.path),
        offset: loss.offset,
        size: loss.size,
        what: &loss.what,
        certain: loss.is_certain,
        first: first.map(ByteString),
        last: last.map(ByteString),
        seqno_before: loss.seqnos.0,
        seqno_after: loss.seqnos.1,
        ops: loss.ops,
    ))
}
