//! `beach-crash power`, `faults`, `variants` and `mixed`: campaigns on the simulated disk.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;

use indicatif::HumanCount;

use super::campaign;
use crate::cli::{CliResult, Output, TextTable, counted, fields, waiting};
use crate::crash::args::CampaignArgs;
use crate::lab::campaigns::artifact::FaultScenario;
use crate::lab::campaigns::faults::{self, FaultCounts};
use crate::lab::campaigns::metamorphic;
use crate::lab::campaigns::mixed::{MixedCounts, ProbedCounts};
use crate::lab::campaigns::power::{self, CheckedImages, PowerCounts};
use crate::lab::model::history::TestCase;
use crate::runtime::limits::processors;

/// The placeholder scenario that is recorded for a panic, because the crash point of a panic is
/// unknown.
const NO_CRASH: FaultScenario = FaultScenario::Power { crashes: Vec::new() };

/// The number of histories with up to `length` steps. Each is counted twice: with synced and with
/// buffered writes.
fn short_history_count(length: u32) -> u64 {
    2 * (0..=length).map(TestCase::exhaustive_count).sum::<u64>()
}

/// Returns the short history with this number. The histories are numbered in order of length.
fn short_history(number: u64) -> TestCase {
    let mut index = number / 2;
    let mut length = 0;
    while index >= TestCase::exhaustive_count(length) {
        index -= TestCase::exhaustive_count(length);
        length += 1;
    }
    TestCase::exhaustive(length, index, number % 2 == 1)
}

/// Simulates a power failure at every disk operation of many histories.
pub(crate) fn power(args: &CampaignArgs, length: Option<u32>, out: &mut Output) -> CliResult {
    let length = length.unwrap_or(args.extent.profile.pick(2, 4));
    let short = short_history_count(length);
    let checked = Arc::new(CheckedImages::default());
    let setup = |number: u64| match number.checked_sub(short) {
        None => short_history(number),
        Some(seeded) => TestCase::seeded(args.extent.seed + seeded),
    };
    let crash = |setup: &TestCase, number| {
        // For a short history, crash only in the last step, because shorter histories have covered
        // the earlier steps.
        let from = if number < short { setup.steps.len() } else { 0 };
        power::crash_everywhere(setup, from, &checked)
    };

    // A random history takes far longer than a short one, so each kind has its own progress bar.
    let stages = [("short histories", short), ("random histories", args.extent.cycles(30, 400))];
    let began = waiting::now();
    let ended = campaign::run_histories(args, out, &stages, &NO_CRASH, setup, crash)?;

    let PowerCounts { histories, states, distinct, kills, recoveries_crashed, unclean, .. } =
        ended.sum;
    let PowerCounts { torn_tails, lost_batches, unknown_kept, refused, happened, .. } = ended.sum;
    let seconds = began.elapsed().as_secs_f64().max(0.001);
    let states_per_minute = (states as f64 * 60.0 / seconds) as u64;
    print_power_counts(&ended.sum, states_per_minute, out)?;
    let sums = fields!(
        exhaustive_length: if ended.is_complete { length } else { 0 },
        states,
        distinct,
        states_per_minute,
        kills,
        recoveries_crashed,
        unclean,
        torn_tails,
        lost_batches,
        unknown_kept,
        refused,
        ..happened,
    );

    let coverage = [
        ("flush", happened.flushes),
        ("compaction", happened.compactions),
        ("manifest rollover", happened.rollovers),
        ("torn tail", torn_tails),
        ("rejected store", refused),
        ("batch of unknown outcome", unknown_kept),
        ("lost buffered batch", lost_batches),
        ("crash while opening", recoveries_crashed),
    ];
    let held = "nothing was lost: after each simulated power cut, every durable write was there";
    campaign::conclude(args, histories, &ended, sums, &coverage, held, out)
}

fn print_power_counts(
    counts: &PowerCounts,
    states_per_minute: u64,
    out: &mut Output,
) -> CliResult<()> {
    out.line(format_args!(
        "ran {} with {}, {}, {} and {}",
        counted(counts.histories, "history"),
        counted(counts.happened.flushes, "flush"),
        counted(counts.happened.compactions, "compaction"),
        counted(counts.happened.rollovers, "manifest rollover"),
        counted(counts.happened.checkpoints, "checkpoint"),
    ))?;
    out.line(format_args!(
        "checked {} ({} distinct), at {} per minute",
        counted(counts.states, "disk state"),
        HumanCount(counts.distinct),
        HumanCount(states_per_minute),
    ))?;
    out.line(format_args!(
        "the test covered {}, {} while opening, and {} without a clean close",
        counted(counts.kills, "kill"),
        counted(counts.recoveries_crashed, "crash"),
        counted(counts.unclean, "state"),
    ))?;
    out.line(format_args!(
        "as expected, {} had a torn tail, {} lacked a write that was only buffered, and {} held a \
         write that had not returned yet",
        counted(counts.torn_tails, "state"),
        HumanCount(counts.lost_batches),
        HumanCount(counts.unknown_kept),
    ))?;
    out.line(format_args!(
        "the engine correctly refused to open {} that the test had corrupted on purpose",
        counted(counts.refused, "store"),
    ))
}

/// The counts for each fault location in [`faults::PLACES`].
#[derive(Clone, Copy, Default)]
struct ByPlace([FaultCounts; faults::PLACES.len()]);

impl AddAssign for ByPlace {
    fn add_assign(&mut self, other: ByPlace) {
        for (sum, part) in self.0.iter_mut().zip(other.0) {
            *sum += part;
        }
    }
}

/// Injects a fault into every file system call of many histories.
pub(crate) fn faults(args: &CampaignArgs, out: &mut Output) -> CliResult {
    let cycles = args.extent.cycles(4, 100);
    // Each fault location is a separate task, so that the threads share the work of one history.
    let places = faults::PLACES.len() as u64;
    let sweep = |number: u64| {
        let setup = &TestCase::seeded(args.extent.seed + number / places);
        let place = (number % places) as usize;
        let mut all = ByPlace::default();
        for way in faults::WAYS {
            all.0[place] += faults::sweep(setup, faults::PLACES[place], way)?;
        }
        Ok(all)
    };
    let stages = [("places", cycles * places)];
    let ended = campaign::run(&args.extent, out, &stages, processors(), sweep)?;

    let cycles = ended.played.div_ceil(places);
    let mut sum = FaultCounts::default();
    for counts in ended.sum.0 {
        sum += counts;
    }
    print_fault_rows(&ended.sum, out)?;
    let FaultCounts { runs, injected, told, unknown, poisoned, silent, .. } = sum;
    out.line(format_args!(
        "made {} fail on purpose, in {} of {}",
        counted(injected, "file system call"),
        counted(runs, "run"),
        counted(cycles, "history"),
    ))?;
    out.line(format_args!(
        "as expected, the store reported {}, and rejected further writes in {}",
        counted(told, "error"),
        counted(poisoned, "run"),
    ))?;
    out.line(format_args!(
        "the fault left the outcome of one batch open in {}, and was harmless in {}",
        counted(unknown, "run"),
        counted(silent, "run"),
    ))?;

    // Each run checks two disk states: one after a kill, and one after a power failure.
    let sums = fields!(states: 2 * runs, kills: runs, ..sum);
    let coverage = [
        ("error", told),
        ("poisoned handle", poisoned),
        ("batch of unknown outcome", unknown),
        ("fault at one or more call sites", ended.sum.0.iter().all(|tally| tally.runs > 0).into()),
    ];
    let held =
        "nothing was lost: no failed write was acknowledged, and every durable write survived";
    campaign::conclude(args, cycles, &ended, sums, &coverage, held, out)
}

/// Prints the counts for each fault location.
fn print_fault_rows(places: &ByPlace, out: &mut Output) -> CliResult<()> {
    let mut table = TextTable::new("call\tpath\truns\tfailed\treported\tpoisoned\tunknown\tsilent");
    for ((op, path), tally) in faults::PLACES.iter().zip(&places.0) {
        let op = format!("{op:?}").to_lowercase();
        out.report(fields!("place", op: &op, path, ..tally))?;
        let FaultCounts { runs, injected, told, unknown, poisoned, silent, .. } = *tally;
        table.row(format_args!(
            "{op}\t{path}\t{runs}\t{injected}\t{told}\t{poisoned}\t{unknown}\t{silent}"
        ));
    }
    out.table(&table)
}

/// Runs histories under many sets of options, and compares the results.
pub(crate) fn variants(args: &CampaignArgs, out: &mut Output) -> CliResult {
    let cycles = args.extent.cycles(20, 2_000);
    let seed = args.extent.seed;
    // Alternate between general histories and histories that test which versions a compaction may
    // drop.
    let setup = |number| match number % 2 {
        0 => TestCase::seeded(seed + number),
        _ => TestCase::layered(seed + number),
    };
    let compare = |setup: &TestCase, _| metamorphic::compare(setup);
    let unknown = &FaultScenario::Metamorphic { variant: 0 };
    let stages = [("histories", cycles)];
    let ended = campaign::run_histories(args, out, &stages, unknown, setup, compare)?;

    let cycles = ended.played;
    let answers = ended.sum;
    let variants = metamorphic::VARIANTS;
    out.line(format_args!(
        "ran {} under {variants} sets of options, and compared {}",
        counted(cycles, "history"),
        counted(answers, "result"),
    ))?;
    let held = "nothing differed: every read gave the same result under every set of options";
    campaign::conclude(args, cycles, &ended, fields!(variants, answers), &[], held, out)
}

/// A campaign with at least this many mixed histories must use every shortcut of the engine.
const SHORTCUT_HISTORIES_MIN: u64 = 100;

/// Runs histories that mix all kinds of steps.
pub(crate) fn mixed(args: &CampaignArgs, out: &mut Output) -> CliResult {
    // With `--duration`, the default number of histories is unlimited.
    let (ci, full) =
        if args.extent.duration.is_some() { (u64::MAX, u64::MAX) } else { (200, 20_000) };
    let stages = [("histories", args.extent.cycles(ci, full))];
    let seed = args.extent.seed;
    let setup = |number| TestCase::mixed(seed + number);
    let ended =
        campaign::run_histories(args, out, &stages, &FaultScenario::Mixed {}, setup, |case, _| {
            ProbedCounts::run(case)
        })?;

    let MixedCounts { histories, steps, happened } = ended.sum.counts;
    out.line(format_args!(
        "ran {} with {}, {}, {} and {}",
        counted(histories, "history"),
        counted(steps, "step"),
        counted(happened.flushes, "flush"),
        counted(happened.compactions, "compaction"),
        counted(happened.checkpoints, "checkpoint"),
    ))?;
    let shortcuts: Vec<_> = ended.sum.uses().collect();
    let uses = shortcuts.iter().map(|(name, uses)| format!("{} {uses}", name.replace('_', " ")));
    out.line(format_args!("shortcuts used: {}", Vec::from_iter(uses).join(", ")))?;
    if let Some((number, _)) = ended.failure {
        let seed = seed + number;
        out.line(format_args!("to try again: beach-crash mixed --seed {seed} --cycles 1"))?;
    }

    let coverage = [
        ("flush", happened.flushes),
        ("compaction", happened.merges),
        ("checkpoint", happened.checkpoints),
        ("iterator older than a compaction", happened.late_iterators),
    ];
    let held =
        "nothing differed: every operation gave the same result as a simple model of the store";
    let unused = campaign::uncovered(&shortcuts);
    let sums = fields!(steps, ..happened, shortcuts: BTreeMap::from_iter(shortcuts));
    // Unlike the events above, the shortcuts must also occur in a campaign that ends by its duration.
    if ended.failure.is_none() && histories >= SHORTCUT_HISTORIES_MIN && !unused.is_empty() {
        out.summary(fields!(seed, cycles: histories, ..sums, violations: 0))?;
        return campaign::fail_uncovered(&unused);
    }
    campaign::conclude(args, histories, &ended, sums, &coverage, held, out)
}
