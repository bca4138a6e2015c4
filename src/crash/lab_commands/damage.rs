//! `beach-crash damage`, `repair` and `crowd`: tests for corruption that no crash can cause, and
//! for races between writer threads.

use std::sync::Arc;

use indicatif::HumanCount;

use super::campaign::{self, TaskResults};
use crate::cli::{CliResult, Output, TextTable, counted, fields};
use crate::crash::args::{CampaignArgs, ExtentArgs};
use crate::lab::campaigns::artifact::FaultScenario;
use crate::lab::campaigns::crowd::{self, CrowdCounts};
use crate::lab::campaigns::damage::{self, CorruptionAnswers, CorruptionCounts, extents};
use crate::lab::campaigns::repair::{self, RepairCounts};
use crate::lab::model::history::TestCase;
use crate::lab::model::oracle::catch_panic;
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;

/// Runs many histories (sequences of operations), corrupts the resulting files, and checks how the
/// store responds.
pub(crate) fn damage(args: &CampaignArgs, every_bit: bool, out: &mut Output) -> CliResult {
    let (ci, full) = if every_bit { (2, 30) } else { (40, 2_000) };
    let cycles = args.extent.cycles(ci, full);
    let setup = |number| {
        let seed = args.extent.seed + number;
        match extents::history(seed) {
            Some(history) if !every_bit => history,
            _ => damage::setup(seed),
        }
    };
    let sweep = |setup: &TestCase, _| damage::sweep(setup, every_bit);
    let unknown = &FaultScenario::Corruption { case: 0 };
    let stages = [("histories", cycles)];
    let ended = campaign::run_histories(args, out, &stages, unknown, setup, sweep)?;

    print_rows(&ended.sum, out)?;
    let cycles = ended.played;
    let sum = ended.sum.sum();
    let CorruptionAnswers { corruptions, refused, on_read, as_tail, harmless, .. } = sum;
    out.line(format_args!(
        "corrupted {} on purpose, in {}",
        counted(corruptions, "file"),
        counted(cycles, "history"),
    ))?;
    out.line(format_args!(
        "the store detected {} when opening and {} when reading, dropped {} as a torn tail, and was \
         not harmed by {}",
        HumanCount(refused),
        HumanCount(on_read),
        HumanCount(as_tail),
        HumanCount(harmless),
    ))?;

    let promised = |(file, harm, answers): (&str, &str, &CorruptionAnswers)| {
        if file == "log" && harm == "older" { answers.must_refuse } else { 0 }
    };
    let coverage = [
        ("rejected store", refused),
        ("error on reading", on_read),
        ("dropped torn tail", as_tail),
        ("older copy of a WAL that lacks synced data", ended.sum.rows().map(promised).sum()),
    ];
    let held =
        "no corrupt data was returned: each corruption was detected, harmless, or like a crash";
    campaign::conclude(args, cycles, &ended, sum, &coverage, held, out)
}

/// Prints the counts for each kind of corruption in each kind of file.
fn print_rows(tally: &CorruptionCounts, out: &mut Output) -> CliResult<()> {
    let mut table = TextTable::new(
        "file\tcorruption\ttimes\tmust refuse\trefused\ton reading\tas tail\tharmless\tearlier",
    );
    for (file, corruption, found) in tally.rows() {
        out.report(fields!("damage", file, damage: corruption, ..found))?;
        let CorruptionAnswers {
            corruptions,
            must_refuse,
            refused,
            on_read,
            as_tail,
            harmless,
            earlier,
        } = *found;
        table.row(format_args!(
            "{file}\t{corruption}\t{corruptions}\t{must_refuse}\t{refused}\t{on_read}\t{as_tail}\t{harmless}\t\
             {earlier}"
        ));
    }
    out.table(&table)
}

/// Runs many histories (sequences of operations), then corrupts and repairs the resulting stores.
pub(crate) fn repair(args: &CampaignArgs, out: &mut Output) -> CliResult {
    let cycles = args.extent.cycles(100, 2_000);
    let setup = |number| {
        let seed = args.extent.seed + number;
        extents::history(seed).unwrap_or_else(|| TestCase::churning(seed))
    };
    let sweep = |setup: &TestCase, _| repair::sweep_with_fills(setup);
    let unknown = &FaultScenario::Repair { case: 0 };
    let stages = [("histories", cycles)];
    let ended = campaign::run_histories(args, out, &stages, unknown, setup, sweep)?;

    let cycles = ended.played;
    let RepairCounts { rounds, unnoticed, whole, reported, rebuilt, exact } = ended.sum.repairs;
    let fills = ended.sum.fills;
    out.line(format_args!(
        "corrupted {} on purpose, in {}",
        counted(rounds, "store"),
        counted(cycles, "history"),
    ))?;
    out.line(format_args!(
        "repair restored {} completely, listed the destroyed data of {}, and found nothing to fix in {}",
        HumanCount(whole),
        HumanCount(reported),
        HumanCount(unnoticed),
    ))?;
    out.line(format_args!(
        "repair rebuilt {} without a manifest, {} of them with exactly the original data",
        counted(rebuilt, "store"),
        HumanCount(exact),
    ))?;
    out.line(format_args!(
        "backups and retained WALs gave back {}, and completed {}; {} stayed uncertain",
        counted(fills.restored_keys, "key"),
        counted(fills.filled, "store"),
        counted(fills.uncertain_keys, "key"),
    ))?;

    let coverage = [
        ("key restored from a backup or a retained WAL", fills.restored_keys),
        ("repair without a loss", whole),
        ("repair with losses", reported),
        ("store rebuilt exactly without a manifest", exact),
    ];
    let held =
        "every repair was correct: each repaired store opened, and its report listed every loss";
    campaign::conclude(args, cycles, &ended, ended.sum, &coverage, held, out)
}

/// Runs the concurrent-writer test many times.
pub(crate) fn crowd(args: &ExtentArgs, out: &mut Output) -> CliResult {
    let cycles = args.cycles(100, 5_000);
    let seed = args.seed;
    let runtime: Arc<dyn Runtime> = Arc::new(ThreadRuntime::default());
    // Run the tests one at a time, because each starts its own threads.
    let TaskResults { sum, failure, .. } =
        campaign::run(args, out, &[("rounds", cycles)], 1, |number| {
            catch_panic(|| crowd::run(seed, number, &runtime), |broken| broken)
        })?;

    let CrowdCounts { runs, acknowledged, failed, shared, snapshots } = sum;
    out.line(format_args!(
        "ran {} of concurrent writers, and read {} twice",
        counted(runs, "round"),
        counted(snapshots, "snapshot"),
    ))?;
    out.line(format_args!(
        "the store acknowledged {} ({} shared an fsync), and rejected {} because the test made the \
         disk fail",
        counted(acknowledged, "write"),
        HumanCount(shared),
        HumanCount(failed),
    ))?;

    out.summary(fields!(seed, ..sum, violations: u64::from(failure.is_some())))?;
    let again = format!("to try again: beach-crash crowd --seed {seed}");
    let describe = |(number, broken)| format!("crowd {number} of seed {seed}: {broken}; {again}");
    let held = "nothing was lost: every durable write survived, and every snapshot was consistent";
    campaign::finish(failure.map(describe), runs, held, out)
}
