//! The server's interface for operators: parameters, metrics, log lines, notifications for systemd,
//! and the transfer of leadership.

pub(super) mod handover;
pub(super) mod log;
pub(super) mod metrics;
pub(super) mod parameters;
pub(super) mod service_manager;
