//! `beach-crash power`, `faults`, `variants` and `mixed`: campaigns on the simulated disk.

use std::ops::AddAssign;
use std::sync::Arc;

use super::campaign::{self, CampaignArgs};
use crate::cli::{Outcome, Output, TextTable, fields, plural, waiting};
use crate::lab::artifact::Trial;
use crate::lab::faults::{self, FaultCounts};
use crate::lab::history::Setup;
use crate::lab::metamorphic;
use crate::lab::mixed::{self, MixedCounts};
use crate::lab::power::{self, CheckedImages, PowerCounts};

/// The short histories, synced and not, then the seeded ones.
struct Tasks {
    length: u32,
    /// How many short ones there are.
    short: u64,
    cycles: u64,
    seed: u64,
}

impl Tasks {
    fn new(campaign: &CampaignArgs, wanted: Option<u32>) -> Tasks {
        let (length, cycles) = campaign.profile.pick((2, 30), (4, 400));
        let length = wanted.unwrap_or(length);
        let short = 2 * (0..=length).map(Setup::exhaustive_count).sum::<u64>();
        let cycles = campaign.cycles.unwrap_or(cycles);
        Tasks { length, short, cycles, seed: campaign.seed }
    }

    fn count(&self) -> u64 {
        self.short + self.cycles
    }

    /// The history with this number, and the step from which it is crashed: earlier steps were covered
    /// by a shorter history.
    fn get(&self, number: u64) -> (Setup, usize) {
        if number >= self.short {
            return (Setup::seeded(self.seed + number - self.short), 0);
        }
        let (mut index, sync) = (number / 2, number % 2 == 1);
        let mut length = 0;
        while length < self.length && index >= Setup::exhaustive_count(length) {
            index -= Setup::exhaustive_count(length);
            length += 1;
        }
        (Setup::exhaustive(length, index, sync), length as usize)
    }
}

/// Cuts the power at every operation of many histories.
pub(super) fn power(wanted: &CampaignArgs, length: Option<u32>, out: &mut Output) -> Outcome {
    let tasks = Tasks::new(wanted, length);
    let checked = Arc::new(CheckedImages::default());
    let began = waiting::now();
    let ended = campaign::run(wanted, out, "histories", tasks.count(), |number| {
        let (setup, from) = tasks.get(number);
        campaign::attempt(&setup, Trial::Power { crashes: Vec::new() }, |setup| {
            power::crash_everywhere(setup, from, &checked)
        })
    })?;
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
        plural(ended.violations(), "violation"),
    ))?;
    let sums = fields!(
        exhaustive_length: if ended.is_complete { tasks.length } else { 0 },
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
    let met = [
        ("flush", happened.flushes),
        ("compaction", happened.compactions),
        ("manifest rollover", happened.rollovers),
        ("torn tail", torn_tails),
        ("refusal", refused),
        ("batch of unknown outcome", unknown_kept),
        ("lost buffered batch", lost_batches),
        ("crash while opening", recoveries_crashed),
    ];
    campaign::conclude(wanted, histories, ended, sums, &met, out)
}

/// The counts for each of [`faults::PLACES`].
#[derive(Clone, Copy, Default)]
struct ByPlace([FaultCounts; faults::PLACES.len()]);

impl AddAssign for ByPlace {
    fn add_assign(&mut self, other: ByPlace) {
        self.0.iter_mut().zip(other.0).for_each(|(sum, part)| *sum += part);
    }
}

/// Fails every call of many histories.
pub(super) fn faults(wanted: &CampaignArgs, out: &mut Output) -> Outcome {
    let cycles = wanted.cycles(4, 100);
    // A task for each place, so that the threads share the work of one history.
    let places = faults::PLACES.len() as u64;
    let ended = campaign::run(wanted, out, "places", cycles * places, |number| {
        let setup = Setup::seeded(wanted.seed + number / places);
        let place = (number % places) as usize;
        campaign::attempt(&setup, Trial::Power { crashes: Vec::new() }, |setup| {
            let mut all = ByPlace::default();
            for way in faults::WAYS {
                all.0[place] += faults::sweep(setup, faults::PLACES[place], way)?;
            }
            Ok(all)
        })
    })?;
    let mut sum = FaultCounts::default();
    ended.sum.0.iter().for_each(|counts| sum += *counts);
    fault_rows(&ended.sum, out)?;
    let FaultCounts { runs, injected, told, unknown, poisoned, silent, .. } = sum;
    out.line(format_args!(
        "{runs} runs with {injected} failed calls in {}: {told} errors reported, {poisoned} handles \
         poisoned, {unknown} batches of unknown outcome, {silent} runs without an error, {}",
        plural(cycles, "history"),
        plural(ended.violations(), "violation"),
    ))?;
    // After each run, what a kill and what a power failure leave behind.
    let sums = fields!(states: 2 * runs, kills: runs, ..sum);
    let met = [
        ("error", told),
        ("poisoned handle", poisoned),
        ("batch of unknown outcome", unknown),
        ("call of some kind", ended.sum.0.iter().all(|tally| tally.runs > 0).into()),
    ];
    campaign::conclude(wanted, cycles, ended, sums, &met, out)
}

/// Prints the counts for each place.
fn fault_rows(places: &ByPlace, out: &mut Output) -> Outcome<()> {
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

/// Plays histories under many sets of options.
pub(super) fn variants(wanted: &CampaignArgs, out: &mut Output) -> Outcome {
    let cycles = wanted.cycles(20, 2_000);
    let ended = campaign::run(wanted, out, "histories", cycles, |number| {
        // Alternates between everything a store can do and what merges may drop.
        let setup = match number % 2 {
            0 => Setup::seeded(wanted.seed + number),
            _ => Setup::layered(wanted.seed + number),
        };
        campaign::attempt(&setup, Trial::Metamorphic { variant: 0 }, metamorphic::compare)
    })?;
    let (answers, variants) = (ended.sum, metamorphic::VARIANTS);
    out.line(format_args!(
        "{answers} answers compared in {}, each under {variants} sets of options, {}",
        plural(cycles, "history"),
        plural(ended.violations(), "violation"),
    ))?;
    campaign::conclude(wanted, cycles, ended, fields!(variants, answers), &[], out)
}

/// Plays histories with everything in them.
pub(super) fn mixed(wanted: &CampaignArgs, out: &mut Output) -> Outcome {
    // With a duration, only that ends it.
    let cycles = if wanted.duration.is_some() { [u64::MAX; 2] } else { [200, 20_000] };
    let cycles = wanted.cycles(cycles[0], cycles[1]);
    let ended = campaign::run(wanted, out, "histories", cycles, |number| {
        let setup = Setup::mixed(wanted.seed + number);
        campaign::attempt(&setup, Trial::Mixed {}, mixed::run)
    })?;
    let MixedCounts { histories, steps, happened } = ended.sum;
    out.line(format_args!(
        "{} with {steps} steps: {} flushes, {} compactions, {} checkpoints, {}",
        plural(histories, "history"),
        happened.flushes,
        happened.compactions,
        happened.checkpoints,
        plural(ended.violations(), "violation"),
    ))?;
    if let Some((number, _)) = ended.failure {
        let seed = wanted.seed + number;
        out.line(format_args!("to try again: beach-crash mixed --seed {seed} --cycles 1"))?;
    }
    let met = [
        ("flush", happened.flushes),
        ("compaction", happened.merges),
        ("checkpoint", happened.checkpoints),
        ("iterator older than a compaction", happened.late_iterators),
    ];
    campaign::conclude(wanted, histories, ended, fields!(steps, ..happened), &met, out)
}
