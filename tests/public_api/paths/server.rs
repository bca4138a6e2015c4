//! Names the public paths in `beachdb::server`.

use std::io;
use std::net::ToSocketAddrs;

use beachdb::server::{
    Answer, Caller, Role, Server, ServerControl, ServerOptions, ServiceManager, TlsFiles, User,
    address_noted,
};

variants! { Answer: Word { 0 } Refusal { 0 } Number { 0 } Bytes { 0 } List { 0 } }
members! { Caller: answer beside connect_with_patience send }
signatures! { Caller:
    fn add[W: AsRef<[u8]>](this: &mut Caller, words: &[W]);
    fn ask[W: AsRef<[u8]>](this: &mut Caller, words: &[W]) -> io::Result<Answer>;
    fn connect(address: impl ToSocketAddrs) -> io::Result<Caller>;
}
variants! { Role: Read Write Admin }
members! { Server: address bind control http_address run socket_error }
members! { ServerControl: reload stop }
fields! { ServerOptions:
    listen backup_dir appendfsync password users http page_writes tls feed memtable_entries store
    cluster peer_ca service_manager
}
members! { ServerOptions: check new }
members! { ServiceManager: from_env }
fields! { TlsFiles: certificate key }
members! { TlsFiles: for_peers }
fields! { User: name role prefixes hash }
members! { User: line new parse }
