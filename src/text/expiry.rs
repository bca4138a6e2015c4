//! Converts expiry times between the store's clock and the system clock, which users and other
//! programs refer to.
//!
//! The store's clock never moves backward, so it may be ahead of the system clock for a while after
//! the system clock is set back.

use crate::Attributes;

/// Converts the expiry time from the system clock to the clock of a store that is ahead by
/// `ahead_ms`.
pub(crate) fn to_store_clock(system: Attributes, ahead_ms: u64) -> Attributes {
    Attributes { expires_ms: system.expires_ms.map(|at| at.saturating_add(ahead_ms)), ..system }
}

/// Converts the expiry time from the clock of a store that is ahead by `ahead_ms` to the system
/// clock.
pub(crate) fn to_system_clock(stored: Attributes, ahead_ms: u64) -> Attributes {
    Attributes { expires_ms: stored.expires_ms.map(|at| at.saturating_sub(ahead_ms)), ..stored }
}
