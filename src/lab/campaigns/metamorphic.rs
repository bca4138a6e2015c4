//! Runs one history under many sets of options. Read results must not depend on how the store lays
//! out its data.
//!
//! A variant changes the thresholds, strategy and compression, and inserts reopens, flushes,
//! compactions and background work between the steps. After each step, all variants must have the
//! same sequence number and the same content, read by forward scan, reverse scan and gets.

use super::artifact::{Artifact, FaultScenario};
use crate::SeqNo;
use crate::lab::model::history::{HistoryStep, TestCase, Thresholds};
use crate::lab::model::oracle::{Pairs, Violation, content_of};
use crate::lab::model::rng::SeededRng;
use crate::lab::model::runner::HistoryRunner;

/// The number of variants per history.
pub const VARIANTS: u64 = 32;

/// Returns variant `number` of a test case. Variant 0 is the original.
#[must_use]
pub fn variant(setup: &TestCase, number: u64) -> TestCase {
    if number == 0 {
        return setup.clone();
    }
    let mut rng = SeededRng::new(setup.seed, number);
    let shape = Thresholds {
        strategy: (number % 3) as u8,
        memtable_size: rng.one_of(&[1, 1000, 1500, 8000, 64 << 20]),
        table_size: rng.one_of(&[1, 600, 4000, 32 << 20]),
        manifest_size: rng.one_of(&[1, 500, 4000, 1 << 20]),
        log_size: rng.one_of(&[4096, 16 << 10, 256 << 10]),
        compressed: number.is_multiple_of(2),
    };
    TestCase { seed: setup.seed ^ number, shape, steps: setup.steps.clone() }
}

/// Runs one variant, and returns the store's last sequence number and content after each step.
///
/// # Errors
/// A violation within this variant, before any comparison with other variants.
pub fn run(setup: &TestCase, number: u64) -> Result<Vec<(SeqNo, Pairs)>, Violation> {
    let varied = variant(setup, number);
    let mut rng = SeededRng::new(setup.seed ^ number, 0xa11);
    let mut runner = HistoryRunner::opened(&varied)?;
    let mut answers = Vec::new();
    for step in &varied.steps {
        runner.step(step)?;
        if number > 0 {
            for extra in extra_steps(&mut rng) {
                runner.step(&extra)?;
            }
        }
        let db = runner.db()?;
        answers.push((db.stats().last_seqno, content_of(&db.snapshot())?));
    }
    runner.finish()?;
    Ok(answers)
}

/// Returns random extra steps, which must not change any read result.
fn extra_steps(rng: &mut SeededRng) -> Vec<HistoryStep> {
    let mut steps = vec![
        HistoryStep::Flush,
        HistoryStep::COMPACT_ALL,
        HistoryStep::Reopen,
        HistoryStep::Background,
        HistoryStep::BackgroundStep { worker: 1 },
    ];
    steps.retain(|_| rng.below(6) == 0);
    steps
}

/// Runs all variants and compares them with the first. Returns the number of results compared.
///
/// # Errors
/// The variant that differs, and how.
pub fn compare(setup: &TestCase) -> Result<u64, Box<Artifact>> {
    let failed = |variant, broken| FaultScenario::Metamorphic { variant }.failed(setup, broken);
    let first = run(setup, 0).map_err(|broken| failed(0, broken))?;
    let mut compared = 0;
    for number in 1..VARIANTS {
        let other = run(setup, number).map_err(|broken| failed(number, broken))?;
        compared += other.len() as u64;
        if let Some(step) = (0..first.len()).find(|&step| other.get(step) != Some(&first[step])) {
            let expected = format!("the same results as variant 0 after step {}", step + 1);
            return Err(failed(number, Violation::new(expected, "different results")));
        }
    }
    Ok(compared)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::by_tier;

    /// Runs seeded histories in all variants, and checks that the variants really have different
    /// thresholds.
    #[test]
    fn read_results_do_not_depend_on_the_options() {
        let seeds = by_tier(1, 6);
        let mut compared = 0;
        for setup in
            (0..seeds).map(TestCase::seeded).chain((0..by_tier(0, 6)).map(TestCase::layered))
        {
            match compare(&setup) {
                Ok(count) => compared += count,
                Err(found) => panic!("{found:?}\n{}", found.to_json()),
            }
        }
        assert!(compared > seeds * by_tier(1, 6) * 31, "{compared} answers");

        let shapes: std::collections::HashSet<String> = (0..VARIANTS)
            .map(|number| format!("{:?}", variant(&TestCase::seeded(1), number).shape))
            .collect();
        assert!(shapes.len() > 28, "{} shapes", shapes.len());
    }
}
