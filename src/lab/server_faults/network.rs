//! Gives each server its own network namespace, so that the kernel can drop the packets between two
//! servers, in one or both directions.
//!
//! This needs root and the program `ip`. Open connections get no error, as when a cable is pulled.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::process::{Command, id};

/// The servers' network namespaces, and a bridge between them. Dropping this removes them.
#[derive(Debug)]
pub(super) struct ServerNetworks {
    count: u64,
    /// The (sender, receiver) pairs whose packets are being dropped.
    cut: Vec<(u64, u64)>,
}

fn ip(words: &[&str]) -> io::Result<()> {
    let run = Command::new("ip").args(words).output()?;
    if run.status.success() {
        return Ok(());
    }
    let why = String::from_utf8_lossy(&run.stderr);
    Err(io::Error::other(format!("ip {}: {}", words.join(" "), why.trim())))
}

/// Returns a name for an interface or namespace, derived from the process id. It is short, because
/// interface names have at most 15 bytes.
fn name(what: &str, number: u64) -> String {
    format!("bc{}{what}{number}", id() % 100_000)
}

/// The IP address of a server. Number 253 is the host's address on the bridge.
fn address(number: u64) -> Ipv4Addr {
    Ipv4Addr::new(10, 231, (id() % 250) as u8, number as u8 + 1)
}

impl ServerNetworks {
    /// Creates the networks.
    ///
    /// # Errors
    /// When an `ip` command fails, or `ip` is not installed.
    pub(super) fn create(count: u64) -> io::Result<ServerNetworks> {
        let networks = ServerNetworks { count, cut: Vec::new() };
        let bridge = name("b", 0);
        ip(&["link", "add", &bridge, "type", "bridge"])?;
        ip(&["addr", "add", &format!("{}/24", address(253)), "dev", &bridge])?;
        ip(&["link", "set", &bridge, "up"])?;

        for number in 0..count {
            let space = name("n", number);
            let out = name("o", number);
            let inner = name("i", number);
            ip(&["netns", "add", &space])?;
            ip(&["link", "add", &out, "type", "veth", "peer", "name", &inner])?;
            ip(&["link", "set", &out, "master", &bridge, "up"])?;
            ip(&["link", "set", &inner, "netns", &space])?;

            let own = format!("{}/24", address(number));
            ip(&["-n", &space, "addr", "add", &own, "dev", &inner])?;
            ip(&["-n", &space, "link", "set", &inner, "up"])?;
            ip(&["-n", &space, "link", "set", "lo", "up"])?;
        }
        Ok(networks)
    }

    pub(super) fn address(&self, number: u64) -> IpAddr {
        address(number).into()
    }

    /// Returns a command that runs a program in a server's network namespace.
    pub(super) fn command(number: u64, program: &std::path::Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &name("n", number)]).arg(program);
        command
    }

    /// Drops everything that one server sends to another.
    pub(super) fn partition(&mut self, from: u64, to: u64) -> io::Result<()> {
        self.cut.push((from, to));
        ip(&["-n", &name("n", from), "route", "add", "blackhole", &address(to).to_string()])
    }

    /// Removes all partitions.
    pub(super) fn heal(&mut self) -> io::Result<()> {
        for (from, to) in std::mem::take(&mut self.cut) {
            ip(&["-n", &name("n", from), "route", "del", "blackhole", &address(to).to_string()])?;
        }
        Ok(())
    }
}

impl Drop for ServerNetworks {
    fn drop(&mut self) {
        // Some namespaces may not exist. Deleting a namespace also deletes its interfaces.
        for number in 0..self.count {
            let _ = ip(&["netns", "del", &name("n", number)]);
        }
        let _ = ip(&["link", "del", &name("b", 0)]);
    }
}
