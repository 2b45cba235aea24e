//! The listen address for health and metrics.

use std::net::SocketAddr;

use config_file::value::invalid_value;
use config_file::{Parsed, Value};

use super::value::parse_socket_address;

/// Parses the listen address; an empty string disables the listener. Only loopback addresses are
/// allowed, because this port has no login and no TLS.
pub(super) fn parse_listen_address(value: &Value<'_>) -> Parsed<Option<SocketAddr>> {
    const ALLOWED: &str = "a loopback address such as \"127.0.0.1:7463\" or \"[::1]:7463\", because this port has no login and no TLS";
    if value.as_str() == Some("") {
        return Ok(None);
    }
    let address = parse_socket_address(value)?;
    if address.ip().to_canonical().is_loopback() {
        return Ok(Some(address));
    }
    Err(invalid_value(ALLOWED, format_args!("\"{address}\"")))
}
