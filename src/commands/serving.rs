//! The commands that run and manage a server: `serve`, `cluster`, `user` and `cert`. Only `beach-server`
//! contains them.

pub(super) mod cert;
pub(super) mod cluster;
pub(super) mod demo_server;
pub(super) mod serve;
pub(super) mod user;
