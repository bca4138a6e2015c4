//! Puts states into the order in which the test takes them. Any beginning of such an order is a fair sample.
//!
//! The *kind* of a state is only a likeness of its system calls. It moves a state forward, and never
//! excludes one.

use std::collections::{HashMap, HashSet};

/// The fractions of the golden ratio and of the square root of 2. Their multiples are spread evenly, and do
/// not fall into step with each other, or with a loop of the program.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
const ROOT_OF_TWO: u64 = 0x6a09_e667_f3bc_c909;

/// A state of a restart, which is where a second kill falls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct LaterState {
    /// The restarts are numbered in the order in which they were made.
    pub(super) restart: usize,
    /// The state's index in the record of that restart.
    pub(super) index: usize,
}

/// Returns the numbers below `count` in such an order that each beginning is spread evenly over all of them.
pub(super) fn evenly(count: usize) -> impl Iterator<Item = usize> {
    let mut numbers: Vec<usize> = (0..count).collect();
    numbers.sort_by_key(|number| (*number as u64).wrapping_mul(GOLDEN_RATIO));
    numbers.into_iter()
}

/// Orders the states of the restarts. Each has the number of its kind, if the first run lacks that kind.
///
/// The states of such new kinds take every other place, one kind after the other. A recovery can also make
/// the same calls as any other work, so the remaining places go to [early](lateness) states of any kind.
pub(super) fn of_later_states(mut states: Vec<(LaterState, Option<usize>)>) -> Vec<LaterState> {
    states.sort_by_key(|(state, _)| lateness(*state));

    let mut counts: HashMap<usize, usize> = HashMap::new();
    let mut of_new_kinds = Vec::new();
    for (state, new_kind) in &states {
        if let Some(kind) = new_kind {
            let count = counts.entry(*kind).or_default();
            *count += 1;
            of_new_kinds.push((*count, *state));
        }
    }
    of_new_kinds.sort_by_key(|(count, _)| *count);

    let mut of_new_kinds = of_new_kinds.into_iter().map(|(_, state)| state);
    let mut early = states.iter().map(|(state, _)| *state);
    let mut taken = HashSet::new();
    let mut order = Vec::new();
    while order.len() < states.len() {
        order.extend(of_new_kinds.find(|state| taken.insert(*state)));
        order.extend(early.find(|state| taken.insert(*state)));
    }
    order
}

/// Returns the state's index times a fraction that is spread evenly over the restarts.
///
/// A sample in this order has the first few states of every restart, and later ones with a chance that falls
/// with their index. The states 10 to 20 thus get as many places as the states 100 to 200, so the test
/// needs no guess about the length of the recovery.
fn lateness(state: LaterState) -> u128 {
    let of_restart = (state.restart as u64 + 1).wrapping_mul(GOLDEN_RATIO);
    let fraction = of_restart.wrapping_add((state.index as u64).wrapping_mul(ROOT_OF_TWO));
    u128::from(fraction) * state.index as u128
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The run is a loop of eight states.
    #[test]
    fn the_beginning_of_a_sample_covers_each_part_of_a_run_and_of_its_loop() {
        let mut sample: Vec<usize> = evenly(8000).take(40).collect();
        sample.sort_unstable();
        assert!(sample[0] < 400 && sample[39] > 7600, "{sample:?}");
        assert!(sample.array_windows().all(|[one, next]| next - one < 400), "{sample:?}");
        assert!((0..8).all(|step| sample.iter().any(|it| it % 8 == step)), "{sample:?}");
    }

    /// Orders the states of 100 restarts with 100 states each.
    fn order_with(new_kind: impl Fn(LaterState) -> Option<usize>) -> Vec<LaterState> {
        let of_restart = |restart| (1..=100).map(move |index| LaterState { restart, index });
        let order =
            of_later_states((0..100).flat_map(of_restart).map(|it| (it, new_kind(it))).collect());
        assert_eq!(order.iter().collect::<HashSet<_>>().len(), 10_000);
        assert_eq!(order.len(), 10_000);
        order
    }

    #[test]
    fn a_thousand_states_reach_a_short_and_a_long_recovery_of_every_restart() {
        let order = order_with(|_| None);
        for restart in 0..100 {
            let has = |from, to| {
                order[..1000]
                    .iter()
                    .any(|it| it.restart == restart && (from..=to).contains(&it.index))
            };
            assert!(has(1, 1) && has(2, 2) && has(8, 24), "restart {restart}");
        }
    }

    #[test]
    fn sixty_states_are_mostly_early_and_spread_over_the_first_kills() {
        let sample = &order_with(|_| None)[..60];
        assert!(sample.iter().filter(|it| it.index <= 10).count() > 30, "{sample:?}");
        assert!(sample.iter().any(|it| it.index > 50), "{sample:?}");
        assert!((0..10).all(|tenth| sample.iter().any(|it| it.restart / 10 == tenth)));
    }

    /// Random file names make every late state a kind of its own.
    #[test]
    fn new_kinds_go_first_but_leave_half_of_the_places() {
        let plain = order_with(|_| None);
        let noisy = order_with(|it| (it.index > 50).then_some(it.restart * 1000 + it.index));
        for size in [60, 1000] {
            assert!(plain[..size / 2].iter().all(|it| noisy[..size].contains(it)), "{size}");
        }

        let rare = LaterState { restart: 77, index: 99 };
        let order =
            order_with(|it| if it == rare { Some(0) } else { (it.index == 3).then_some(1) });
        assert!(order[..4].contains(&rare), "{:?}", &order[..4]);
    }
}
