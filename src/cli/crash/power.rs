//! `beach-crash power`, `faults`, `variants` and `mixed`: campaigns on the simulated disk.

use std::ops::AddAssign;
use std::sync::Arc;

use super::campaign::{self, CampaignArgs, violations};
use crate::cli::{CliResult, Output, TextTable, fields, plural, waiting};
use crate::lab::model::history::TestCase;
use crate::lab::sim::artifact::FaultScenario;
use crate::lab::sim::faults::{self, FaultCounts};
use crate::lab::sim::metamorphic;
use crate::lab::sim::mixed::{self, MixedCounts};
use crate::lab::sim::power::{self, CheckedImages, PowerCounts};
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
    let (mut index, mut length) = (number / 2, 0);
    while index >= TestCase::exhaustive_count(length) {
        index -= TestCase::exhaustive_count(length);
        length += 1;
    }
    TestCase::exhaustive(length, index, number % 2 == 1)
}

/// Simulates a power failure at every disk operation of many histories.
pub(super) fn power(args: &CampaignArgs, length: Option<u32>, out: &mut Output) -> CliResult {
    let length = length.unwrap_or(args.extent.profile.pick(2, 4));
    let (short, checked) = (short_history_count(length), Arc::new(CheckedImages::default()));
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
    let (tasks, began) = (("histories", short + args.extent.cycles(30, 400)), waiting::now());
    let ended = campaign::run_histories(args, out, tasks, &NO_CRASH, setup, crash)?;
    let PowerCounts { histories, states, distinct, kills, recoveries_crashed, unclean, .. } =
        ended.sum;
    let PowerCounts { torn_tails, lost_batches, unknown_kept, refused, happened, .. } = ended.sum;
    let seconds = began.elapsed().as_secs_f64().max(0.001);
    let states_per_minute = (states as f64 * 60.0 / seconds) as u64;
    out.line(format_args!(
        "{states} states, {distinct} of them distinct, in {}: {states_per_minute} per minute",
        plural(histories, "history"),
    ))?;
    out.line(format_args!(
        "{unclean} not closed cleanly, {torn_tails} with a torn tail, {lost_batches} with buffered batches \
         lost, {unknown_kept} with a batch whose write had not returned, {recoveries_crashed} left by a \
         crash while opening, {}",
        plural(kills, "kill"),
    ))?;
    out.line(format_args!(
        "{refused} damaged stores refused; the histories had {} flushes, {} compactions, {} manifest rollovers, \
         {} checkpoints; {}",
        happened.flushes,
        happened.compactions,
        happened.rollovers,
        happened.checkpoints,
        violations(&ended.failure),
    ))?;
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
    campaign::conclude(args, histories, &ended, sums, &coverage, out)
}

/// The counts for each fault location in [`faults::PLACES`].
#[derive(Clone, Copy, Default)]
struct ByPlace([FaultCounts; faults::PLACES.len()]);

impl AddAssign for ByPlace {
    fn add_assign(&mut self, other: ByPlace) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, part)| *sum += part);
    }
}

/// Injects a fault into every file system call of many histories.
pub(super) fn faults(args: &CampaignArgs, out: &mut Output) -> CliResult {
    let cycles = args.extent.cycles(4, 100);
    // Each fault location is a separate task, so that the threads share the work of one history.
    let places = faults::PLACES.len() as u64;
    let sweep = |number: u64| {
        let setup = &TestCase::seeded(args.extent.seed + number / places);
        let (mut all, place) = (ByPlace::default(), (number % places) as usize);
        for way in faults::WAYS {
            all.0[place] += faults::sweep(setup, faults::PLACES[place], way)?;
        }
        Ok(all)
    };
    let ended = campaign::run(&args.extent, out, ("places", cycles * places), processors(), sweep)?;
    let cycles = ended.played.div_ceil(places);
    let mut sum = FaultCounts::default();
    ended.sum.0.iter().for_each(|counts| sum += *counts);
    print_fault_rows(&ended.sum, out)?;
    let FaultCounts { runs, injected, told, unknown, poisoned, silent, .. } = sum;
    out.line(format_args!(
        "{runs} runs with {injected} failed calls in {}: {told} errors reported, {poisoned} handles \
         poisoned, {unknown} batches of unknown outcome, {silent} runs without an error, {}",
        plural(cycles, "history"),
        violations(&ended.failure),
    ))?;
    // Each run checks two disk states: one after a kill, and one after a power failure.
    let sums = fields!(states: 2 * runs, kills: runs, ..sum);
    let coverage = [
        ("error", told),
        ("poisoned handle", poisoned),
        ("batch of unknown outcome", unknown),
        ("fault at one or more call sites", ended.sum.0.iter().all(|tally| tally.runs > 0).into()),
    ];
    campaign::conclude(args, cycles, &ended, sums, &coverage, out)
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
pub(super) fn variants(args: &CampaignArgs, out: &mut Output) -> CliResult {
    let (cycles, seed) = (args.extent.cycles(20, 2_000), args.extent.seed);
    // Alternate between general histories and histories that test which versions a compaction may
    // drop.
    let setup = |number| match number % 2 {
        0 => TestCase::seeded(seed + number),
        _ => TestCase::layered(seed + number),
    };
    let compare = |setup: &TestCase, _| metamorphic::compare(setup);
    let unknown = &FaultScenario::Metamorphic { variant: 0 };
    let ended = campaign::run_histories(args, out, ("histories", cycles), unknown, setup, compare)?;
    let (cycles, answers, variants) = (ended.played, ended.sum, metamorphic::VARIANTS);
    out.line(format_args!(
        "{answers} answers compared in {}, each under {variants} sets of options, {}",
        plural(cycles, "history"),
        violations(&ended.failure),
    ))?;
    campaign::conclude(args, cycles, &ended, fields!(variants, answers), &[], out)
}

/// Runs histories that mix all kinds of steps.
pub(super) fn mixed(args: &CampaignArgs, out: &mut Output) -> CliResult {
    // With `--duration`, the default number of histories is unlimited.
    let (ci, full) = args.extent.duration.map_or((200, 20_000), |_| (u64::MAX, u64::MAX));
    let (tasks, seed) = (("histories", args.extent.cycles(ci, full)), args.extent.seed);
    let setup = |number| TestCase::mixed(seed + number);
    let ended =
        campaign::run_histories(args, out, tasks, &FaultScenario::Mixed {}, setup, |it, _| {
            mixed::run(it)
        })?;
    let MixedCounts { histories, steps, happened } = ended.sum;
    out.line(format_args!(
        "{} with {steps} steps: {} flushes, {} compactions, {} checkpoints, {}",
        plural(histories, "history"),
        happened.flushes,
        happened.compactions,
        happened.checkpoints,
        violations(&ended.failure),
    ))?;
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
    campaign::conclude(args, histories, &ended, fields!(steps, ..happened), &coverage, out)
}
