//! Parsers for values specific to the collector's configuration. Their errors say what is allowed.

use std::net::SocketAddr;

use config_file::value::{invalid_value, text, texts};
use config_file::{Parsed, Value};
use facts::name::NodeName;

use crate::addresses::HostAddress;

pub(super) fn parse_socket_address(value: &Value<'_>) -> Parsed<SocketAddr> {
    const ALLOWED: &str = "IP:PORT in quotes, such as \"[::]:7460\" or \"192.0.2.1:7460\"";
    let address = text(value, ALLOWED)?;
    address
        .parse()
        .map_err(|_| invalid_value(ALLOWED, format_args!("{address:?}")))
}

pub(super) fn parse_host_addresses(value: &Value<'_>) -> Parsed<Vec<String>> {
    const ALLOWED: &str = "a list of addresses in quotes, such as [\"quorate.example\"]";
    let mut addresses = Vec::new();
    for address in texts(value, ALLOWED)? {
        HostAddress::parse(address).map_err(|bad| format!("must be {ALLOWED}: {bad}"))?;
        addresses.push(address.to_owned());
    }
    Ok(addresses)
}

pub(super) fn parse_node_name(value: &Value<'_>) -> Parsed<NodeName> {
    const ALLOWED: &str = "the name of a node in quotes";
    NodeName::new(text(value, ALLOWED)?).map_err(|bad| format!("must be {ALLOWED}: {bad}"))
}
