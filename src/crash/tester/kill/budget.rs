//! The fixed counts that limit a kill test. They grow with `--cycles`, and never depend on a clock.

/// The default number of cycles of a test with a record. Two thirds of them are restarts after two kills.
pub(super) const DEFAULT_CYCLES: u64 = 90;

/// Fewer cycles do not lower the other limits further, so a small run is always covered.
const SCALED_CYCLES_MIN: u64 = 9;

/// By default, the restarts after one kill end when they have passed through this many states.
const PASSED_STATES: u64 = 50_000;

/// A restart counts as at least this many states, because starting and checking a program has its own cost.
const RESTART_COST_MIN: u64 = 50;

/// With the default cycles or more, each state of a run up to this size gets its restart, whatever that costs.
const COVERED_RUN_STATES: u64 = 300;

/// By default, the test judges this many states of the restarts.
const JUDGED_STATES: u64 = 1000;

/// The work that the restarts after one kill may do, and have done.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    cycles: u64,
    spent: u64,
    restart_count: u64,
    largest_cost: u64,
}

impl Budget {
    /// `cycles` is the user's choice.
    pub(super) fn new(cycles: Option<u64>) -> Budget {
        let cycles = cycles.unwrap_or(DEFAULT_CYCLES).max(SCALED_CYCLES_MIN);
        Budget { cycles, spent: 0, restart_count: 0, largest_cost: RESTART_COST_MIN }
    }

    /// Counts a restart that has passed through this many states.
    pub(super) fn charge(&mut self, state_count: u64) {
        let cost = state_count.max(RESTART_COST_MIN);
        self.spent += cost;
        self.restart_count += 1;
        self.largest_cost = self.largest_cost.max(cost);
    }

    /// Estimates how many more restarts a first run with this many states can get. The result is 0 exactly
    /// if the budget is used up.
    pub(super) fn restarts_left(&self, run_state_count: u64) -> u64 {
        if run_state_count <= COVERED_RUN_STATES && self.cycles >= DEFAULT_CYCLES {
            return u64::MAX;
        }
        let average_cost = self.spent.checked_div(self.restart_count).unwrap_or(RESTART_COST_MIN);
        self.scaled(PASSED_STATES).saturating_sub(self.spent).div_ceil(average_cost)
    }

    /// Returns the cycles that allow this many more restarts, if none is longer than the longest so far.
    pub(super) fn cycles_for(&self, restart_count: u64) -> u64 {
        let needed = self.spent + restart_count * self.largest_cost;
        (needed * DEFAULT_CYCLES).div_ceil(PASSED_STATES).next_multiple_of(10)
    }

    /// The number of states of the restarts that the test judges.
    pub(super) fn judged_states(&self) -> usize {
        usize::try_from(self.scaled(JUDGED_STATES)).unwrap_or(usize::MAX)
    }

    /// The number of those states that the cycles restart the program on.
    pub(super) fn later_restarts(&self) -> usize {
        usize::try_from(self.cycles - self.cycles / 3).unwrap_or(usize::MAX)
    }

    fn scaled(&self, default: u64) -> u64 {
        default.saturating_mul(self.cycles) / DEFAULT_CYCLES
    }
}

#[cfg(test)]
mod tests {
    use super::Budget;

    /// Returns the budget after the restarts on a run of `size` states, each of which passes through `cost` states.
    fn spend(cycles: Option<u64>, size: u64, cost: u64) -> Budget {
        let mut budget = Budget::new(cycles);
        while budget.restart_count < size && budget.restarts_left(size) > 0 {
            budget.charge(cost);
        }
        budget
    }

    #[test]
    fn the_restarts_end_at_a_fixed_count_and_the_named_cycles_complete_them() {
        for (cycles, size, cost, expected) in [
            (None, 300, 300, 300),
            (None, 301, 301, 167),
            (None, 3000, 300, 167),
            (None, 10_000, 8, 1000),
            (Some(180), 3000, 300, 334),
            (Some(9), 300, 300, 17),
            (Some(0), 100, 10, 100),
            (Some(u64::MAX), 3000, 3000, 3000),
        ] {
            let budget = spend(cycles, size, cost);
            assert_eq!(budget.restart_count, expected, "{cycles:?}, {size}, {cost}");

            let enough = budget.cycles_for(size - expected);
            assert_eq!(spend(Some(enough), size, cost).restart_count, size, "{enough} cycles");
        }
    }

    #[test]
    fn by_default_two_kills_get_a_thousand_judgements_and_sixty_restarts() {
        let budget = Budget::new(None);
        assert_eq!((budget.judged_states(), budget.later_restarts()), (1000, 60));
    }
}
