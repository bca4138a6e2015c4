//! `beach-crash damage`, `repair` and `crowd`: damage that no crash leaves, and races that one thread cannot show.

use std::sync::Arc;

use super::campaign::{self, CampaignArgs};
use super::run::Profile;
use crate::cli::{Outcome, Output, Status, TextTable, fields, plural};
use crate::lab::artifact::Trial;
use crate::lab::crowd::{self, CrowdCounts};
use crate::lab::damage::{self, DamageAnswers, DamageCounts};
use crate::lab::history::Setup;
use crate::lab::repair::{self, RepairCounts};
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;

/// `crowd`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CrowdArgs {
    /// How much to do
    #[arg(long, default_value = "ci")]
    pub profile: Profile,
    /// How many crowds of writers to run [default: 100 for ci, 5000 for full]
    #[arg(long, value_name = "N")]
    pub cycles: Option<u64>,
    /// The seed of what they write
    #[arg(long, value_name = "N", default_value = "1")]
    pub seed: u64,
    /// Start no new crowd after SECS seconds
    #[arg(long, value_name = "SECS")]
    pub duration: Option<u64>,
}

/// Damages the files of many histories.
pub(super) fn damage(wanted: &CampaignArgs, every_bit: bool, out: &mut Output) -> Outcome {
    let (ci, full) = if every_bit { (2, 30) } else { (40, 2_000) };
    let cycles = wanted.cycles(ci, full);
    let ended = campaign::run(wanted, out, "histories", cycles, |number| {
        let setup = damage::setup(wanted.seed + number);
        campaign::attempt(&setup, Trial::Damage { case: 0 }, |setup| {
            damage::sweep(setup, every_bit)
        })
    })?;
    rows(&ended.sum, out)?;
    let sum = ended.sum.sum();
    let DamageAnswers { damages, refused, on_read, as_tail, harmless, .. } = sum;
    out.line(format_args!(
        "{damages} damaged files in {}: {refused} refused, {on_read} reported on reading, {as_tail} \
         dropped as a torn tail, {harmless} without effect, {}",
        plural(cycles, "history"),
        plural(ended.violations(), "violation"),
    ))?;
    let promised = |(file, harm, answers): (&str, &str, &DamageAnswers)| {
        if (file, harm) == ("log", "older") { answers.must_refuse } else { 0 }
    };
    let met = [
        ("refusal", refused),
        ("error on reading", on_read),
        ("dropped tail", as_tail),
        ("older log that is promised more", ended.sum.rows().map(promised).sum()),
    ];
    campaign::conclude(wanted, cycles, ended, sum, &met, out)
}

/// Prints the counts for each kind of damage to each kind of file.
fn rows(tally: &DamageCounts, out: &mut Output) -> Outcome<()> {
    let mut table = TextTable::new(
        "file\tdamage\ttimes\tmust refuse\trefused\ton reading\tas tail\tharmless\tearlier",
    );
    for (file, damage, found) in tally.rows() {
        out.report(fields!("damage", file, damage, ..found))?;
        let DamageAnswers { damages, must_refuse, refused, on_read, as_tail, harmless, earlier } =
            *found;
        table.row(format_args!(
            "{file}\t{damage}\t{damages}\t{must_refuse}\t{refused}\t{on_read}\t{as_tail}\t{harmless}\t\
             {earlier}"
        ));
    }
    out.table(&table)
}

/// Damages and repairs the stores that many histories leave.
pub(super) fn repair(wanted: &CampaignArgs, out: &mut Output) -> Outcome {
    let cycles = wanted.cycles(100, 2_000);
    let ended = campaign::run(wanted, out, "histories", cycles, |number| {
        let setup = Setup::churning(wanted.seed + number);
        campaign::attempt(&setup, Trial::Repair { case: 0 }, repair::sweep)
    })?;
    let RepairCounts { rounds, unnoticed, whole, reported, rebuilt, exact } = ended.sum;
    out.line(format_args!(
        "{rounds} damaged stores in {}: {whole} repaired without a loss, {reported} with losses \
         reported, {unnoticed} without a finding; {rebuilt} rebuilt without a manifest, {exact} \
         of them exactly; {}",
        plural(cycles, "history"),
        plural(ended.violations(), "violation"),
    ))?;
    let met = [
        ("repair without a loss", whole),
        ("repair with losses", reported),
        ("store rebuilt exactly without a manifest", exact),
    ];
    let sums = ended.sum;
    campaign::conclude(wanted, cycles, ended, sums, &met, out)
}

/// Runs crowds of writing threads.
pub(super) fn crowd(wanted: &CrowdArgs, out: &mut Output) -> Outcome {
    let cycles = wanted.cycles.unwrap_or(wanted.profile.pick(100, 5_000));
    let runtime: Arc<dyn Runtime> = Arc::new(ThreadRuntime::default());
    // One after the other: each has threads of its own.
    let ended = campaign::watch(wanted.duration, out, ("crowds", cycles), 1, |number| {
        campaign::guarded(|| crowd::run(wanted.seed, number, &runtime), |broken| broken)
    })?;
    let (all, violations) = (ended.sum, ended.violations());
    let CrowdCounts { runs, acknowledged, failed, shared, snapshots } = all;
    out.line(format_args!(
        "{}: {acknowledged} writes acknowledged, {failed} failed, {shared} shared a sync, {snapshots} \
         snapshots read twice, {}",
        plural(runs, "crowd"),
        plural(violations, "violation"),
    ))?;
    out.summary(fields!(seed: wanted.seed, ..all, violations))?;
    let Some((number, broken)) = ended.failure else { return Ok(Status::Done) };
    out.finish()?;
    let seed = wanted.seed;
    out.error(format_args!(
        "crowd {number} of seed {seed}: expected {}, found {}; to try again: beach-crash crowd \
         --seed {seed}",
        broken.expected, broken.found
    ));
    Ok(Status::Violated)
}
