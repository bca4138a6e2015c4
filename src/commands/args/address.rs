//! Parses the network addresses in arguments.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use crate::cluster::split_address;

/// Completes a bare port with the loopback address, and returns any other text unchanged.
pub(super) fn with_host(text: &str) -> String {
    text.parse::<u16>().map_or_else(|_| text.to_owned(), |port| format!("127.0.0.1:{port}"))
}

/// Parses a host name or IP address with a port, or a bare port.
pub(crate) fn parse_address(text: &str) -> Result<SocketAddr, String> {
    let text = with_host(text);
    let found = text.to_socket_addrs().ok().and_then(|found| found.min_by_key(SocketAddr::is_ipv6));
    found.ok_or_else(|| "expected an address and a port, like 127.0.0.1:7379, or a port".to_owned())
}

/// Like [`parse_address`], but also returns the host name, unless the host is an IP address.
pub(super) fn parse_address_and_host(text: &str) -> Result<(SocketAddr, Option<String>), String> {
    let text = with_host(text);
    let text = text.as_str();
    let host = text.rsplit_once(':').map_or(text, |(host, _)| host);
    let is_name = host.trim_matches(['[', ']']).parse::<IpAddr>().is_err();
    Ok((parse_address(text)?, is_name.then(|| host.to_owned())))
}

/// Parses an address without resolving it, because its name may be known only to the other servers.
pub(super) fn parse_advertised(text: &str) -> Result<String, String> {
    let address = with_host(text);
    let is_reachable = |(host, port): (&str, u16)| {
        let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
        !host.is_empty() && !ip.is_ok_and(|ip| ip.is_unspecified()) && port > 0
    };
    if !split_address(&address).is_some_and(is_reachable) {
        return Err("expected a host and a port that others can reach, like db1:7381".to_owned());
    }
    Ok(address)
}
