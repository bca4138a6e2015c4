//! The campaigns on the simulated disk: power loss, I/O faults, corruption and repair, and the
//! tools that replay and minimize a failure.

pub mod artifact;
pub mod crowd;
pub mod damage;
pub mod faults;
pub mod metamorphic;
pub mod minimize;
pub mod mixed;
pub mod power;
pub mod repair;
pub(crate) mod replay;
