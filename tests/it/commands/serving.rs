//! The commands that start a server. The tests of a running server are in `server`.

mod ports;
