//! Mutates corpus inputs. The sequence of mutations is seeded by the target's name.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::runtime::random::SplitMix64;

/// Boundary values to write over a length or an offset.
const BOUNDARY_VALUES: [u64; 12] = [
    0,
    1,
    0x7f,
    0x80,
    0xff,
    0xffff,
    0x7fff_ffff,
    0x8000_0000,
    0xffff_ffff,
    0x7fff_ffff_ffff_ffff,
    0xffff_ffff_ffff_fff0,
    u64::MAX,
];

/// The maximum size of a mutated input, in bytes.
const SIZE_MAX: usize = 1 << 16;

pub(super) struct Mutator<'e> {
    examples: &'e [Vec<u8>],
    random: SplitMix64,
}

impl<'e> Mutator<'e> {
    pub(super) fn new(target: &str, examples: &'e [Vec<u8>]) -> Mutator<'e> {
        let mut hasher = DefaultHasher::new();
        target.hash(&mut hasher);
        if let Ok(seed) = std::env::var("BEACH_SEED") {
            seed.hash(&mut hasher);
        }
        Mutator { examples, random: SplitMix64::new(hasher.finish()) }
    }

    fn below(&mut self, limit: usize) -> usize {
        self.random.below(limit.max(1) as u64) as usize
    }

    fn example(&mut self) -> &'e [u8] {
        let index = self.below(self.examples.len());
        &self.examples[index]
    }

    /// Returns a random corpus input with one to four mutations.
    pub(super) fn next(&mut self) -> Vec<u8> {
        let mut bytes = self.example().to_vec();
        for _ in 0..=self.below(4) {
            self.mutate(&mut bytes);
        }
        bytes.truncate(SIZE_MAX);
        bytes
    }

    fn mutate(&mut self, bytes: &mut Vec<u8>) {
        let at = self.below(bytes.len() + 1);
        let rest = &mut bytes[at..];

        match self.below(8) {
            0 => {
                if let Some(byte) = rest.first_mut() {
                    *byte ^= 1 << self.below(8);
                }
            }
            1 => {
                if let Some(byte) = rest.first_mut() {
                    *byte = self.below(256) as u8;
                }
            }
            2 => {
                let number = BOUNDARY_VALUES[self.below(BOUNDARY_VALUES.len())].to_le_bytes();
                let width = 1 << self.below(4);
                for (byte, new) in rest.iter_mut().zip(&number[..width]) {
                    *byte = *new;
                }
            }
            3 => bytes.truncate(at),
            4 => {
                let size = self.below(16);
                for byte in rest.iter_mut().take(size) {
                    *byte = 0xff;
                }
            }
            5 => {
                let other = self.example();
                let from = self.below(other.len() + 1);
                let size = self.below(256);
                let piece = other[from..].iter().take(size).copied();
                bytes.splice(at..at, piece);
            }
            6 => {
                let size = self.below(64).min(rest.len());
                bytes.drain(at..at + size);
            }
            _ => {
                let other = self.example();
                bytes.truncate(at);
                bytes.extend_from_slice(other.get(at..).unwrap_or_default());
            }
        }
    }
}
