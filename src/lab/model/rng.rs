//! Reproducible random choices.

use crate::runtime::random::SplitMix64;

/// A deterministic random number generator.
#[derive(Clone, Debug)]
pub struct SeededRng(pub(crate) SplitMix64);

impl SeededRng {
    /// Creates the generator for a seed. Different `stream` numbers give independent sequences.
    #[must_use]
    pub fn new(seed: u64, stream: u64) -> SeededRng {
        let mut numbers = SplitMix64::new(seed ^ stream.wrapping_mul(0xd134_2543_de82_ef95));
        numbers.next_u64();
        SeededRng(numbers)
    }

    /// A number below `bound`, which must not be 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }

    /// A random element.
    pub fn one_of<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len() as u64) as usize].clone()
    }
}
