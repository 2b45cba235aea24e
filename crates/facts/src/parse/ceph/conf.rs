//! Parses the networks and monitors in ceph.conf. Everything else is ignored, because it can
//! contain secret keys.

use ipnet::IpNet;

use crate::proxmox::ceph::CephNetworks;
use crate::proxmox::storage::without_port;
use crate::text::{BadLine, BadLines, Parsed, lines};

/// The maximum number of networks of each kind.
const MAX_NETWORKS: usize = 64;
const MAX_MONITORS: usize = 64;

/// Parses lines like `public_network = 10.30.0.0/24, 10.31.0.0/24`. Ceph treats blanks and `-` in a
/// key as `_`. A daemon's section can name other networks than `[global]`; all are collected.
pub fn parse(text: &str) -> Parsed<CephNetworks> {
    let mut bad_lines = BadLines::default();
    let mut networks = CephNetworks::default();
    for line in lines(text) {
        let Some((key, value)) = parse_setting(line.text) else {
            continue;
        };
        let named = match key.as_str() {
            "public_network" => &mut networks.public,
            "cluster_network" => &mut networks.cluster,
            _ => continue,
        };

        for word in value
            .split([',', ' ', '\t'])
            .filter(|word| !word.is_empty())
        {
            match word.trim_matches('"').parse::<IpNet>() {
                Ok(network) if named.contains(&network.trunc()) => {}
                Ok(network) if named.len() < MAX_NETWORKS => named.push(network.trunc()),
                Ok(_) => bad_lines.push(BadLine::new(line, "there are too many networks")),
                Err(_) => bad_lines.push(BadLine::new(line, format!("{word:?} is not a network"))),
            }
        }
    }
    bad_lines.with(networks)
}

/// Returns the addresses or host names in `mon_host`. An entry is `HOST`, `HOST:PORT` or
/// `[v2:HOST:3300/0,v1:HOST:6789/0]`.
pub fn monitor_hosts(text: &str) -> Vec<String> {
    let settings = lines(text).filter_map(|line| parse_setting(line.text));
    let lists = settings.filter_map(|(key, value)| (key == "mon_host").then_some(value));

    let mut hosts: Vec<String> = Vec::new();
    for word in lists.flat_map(|list| list.split([',', ' ', '\t', '"'])) {
        let host = host_of(word);
        if !host.is_empty()
            && hosts.len() < MAX_MONITORS
            && !hosts.iter().any(|known| known == host)
        {
            hosts.push(host.to_owned());
        }
    }
    hosts
}

/// Returns the host in one word of `mon_host`, such as `[v2:HOST:3300/0`.
fn host_of(word: &str) -> &str {
    let inner = word.strip_prefix('[').unwrap_or(word);
    let mut protocols = ["v1:", "v2:", "any:"].into_iter();
    let address = protocols.find_map(|protocol| inner.strip_prefix(protocol));
    let without_nonce = address.unwrap_or(word).split('/').next();
    without_port(without_nonce.unwrap_or_default()).trim_end_matches(']')
}

/// Splits a line into its normalised key and its value.
fn parse_setting(line: &str) -> Option<(String, &str)> {
    let (key, value) = line.split(['#', ';']).next()?.split_once('=')?;
    Some((key.trim().replace([' ', '-'], "_"), value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_every_spelling_of_network_keys() {
        let text = "[global]\n\tpublic_network = 10.30.0.11/24\n\tcluster network = 10.31.0.0/24,fd00:31::/64 ; fast\n\
                    \t# public_network = 10.99.0.0/24\n[osd.3]\n\tcluster-network = 10.32.0.0/24\n[client]\n\tkey = secret\n";
        let parsed = parse(text);
        let networks = |all: &[IpNet]| all.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(networks(&parsed.value.public), ["10.30.0.0/24"]);
        assert_eq!(
            networks(&parsed.value.cluster),
            ["10.31.0.0/24", "fd00:31::/64", "10.32.0.0/24"]
        );
        assert!(parsed.bad_lines.is_empty());
        let parsed = parse("public_network = ten\n");
        assert_eq!(parsed.value, CephNetworks::default());
        assert_eq!(parsed.bad_lines.len(), 1);
    }

    #[test]
    fn accepts_every_form_of_monitor_address() {
        let text = "[global]\n\tmon host = 10.0.0.1 fd00::2,mon3:6789 [fd00::4]:6789 # 10.0.0.9\n\
                    \tmon_host = [v2:10.0.0.5:3300/0,v1:10.0.0.5:6789/0] [v2:[fd00::6]:3300,v1:[fd00::6]]\n";
        assert_eq!(
            monitor_hosts(text).join(" "),
            "10.0.0.1 fd00::2 mon3 fd00::4 10.0.0.5 fd00::6"
        );
    }
}
