//! RESP, the wire protocol of Redis: the request parser, the reply encoder and two clients.

pub(super) mod async_client;
pub(super) mod client;
pub(crate) mod parser;
pub(super) mod reply;
