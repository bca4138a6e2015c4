//! Builds the seccomp filter that stops a traced thread only at the calls that the tracer can decode.
//!
//! Without the filter, a thread stops twice at every system call, and most calls only read.

use libc::{
    BPF_ABS, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_JSET, BPF_K, BPF_LD, BPF_RET, BPF_W, sock_filter,
};

use super::calls::{self, Condition, NATIVE_ARCHITECTURE, X32_BIT};

/// The offsets of the fields of `struct seccomp_data`. An argument begins with its lower half on both
/// supported processors.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const ARGUMENTS: u32 = 16;

const STOP: sock_filter = instruction(BPF_RET | BPF_K, libc::SECCOMP_RET_TRACE, 0);
const RUN: sock_filter = instruction(BPF_RET | BPF_K, libc::SECCOMP_RET_ALLOW, 0);

/// Returns the filter, or `None` if BeachDB does not know this processor's architecture number.
pub(super) fn filter() -> Option<Vec<sock_filter>> {
    // Every call of another architecture stops, because its numbers have other meanings.
    let is_native = sock_filter { jt: 1, ..only_if(BPF_JEQ, NATIVE_ARCHITECTURE?, 0) };
    let mut filter = vec![load(ARCHITECTURE), is_native, STOP];
    filter.extend([load(NUMBER), only_if(BPF_JGE, X32_BIT as u32, 1), STOP]);

    for (number, condition) in calls::native_calls() {
        let mut rule = Vec::new();
        match condition {
            Condition::Always => rule.push(STOP),
            Condition::AnyBit { index, bits } => {
                rule.push(load(ARGUMENTS + 8 * index));
                rule.extend([only_if(BPF_JSET, bits.cast_unsigned(), 1), STOP, RUN]);
            }
            Condition::OneOf { index, values } => {
                rule.push(load(ARGUMENTS + 8 * index));
                for value in values {
                    rule.extend([only_if(BPF_JEQ, value.cast_unsigned(), 1), STOP]);
                }
                rule.push(RUN);
            }
        }
        filter.push(only_if(BPF_JEQ, number as u32, rule.len() as u8));
        filter.append(&mut rule);
    }
    filter.push(RUN);
    Some(filter)
}

fn load(offset: u32) -> sock_filter {
    instruction(BPF_LD | BPF_W | BPF_ABS, offset, 0)
}

/// Skips the next `count` instructions unless the loaded word passes this test against `value`.
fn only_if(test: u32, value: u32, count: u8) -> sock_filter {
    instruction(BPF_JMP | test | BPF_K, value, count)
}

const fn instruction(code: u32, operand: u32, skipped_count: u8) -> sock_filter {
    sock_filter { code: code as u16, jt: 0, jf: skipped_count, k: operand }
}
