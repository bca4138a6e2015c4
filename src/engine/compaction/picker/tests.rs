//! Tests of all pickers: rules that every job must follow, termination, and statistics from a
//! simulated tree.

mod amplification;
mod model;
mod properties;
mod rules;
mod simulator;
