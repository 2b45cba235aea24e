//! Parses the networks in ceph.conf. Everything else is ignored, because it can contain secret
//! keys.

use ipnet::IpNet;

use crate::ceph::CephNetworks;
use crate::text::{BadLine, BadLines, Parsed, lines};

/// The maximum number of networks of each kind.
const MAX_NETWORKS: usize = 64;

/// Parses lines like `public_network = 10.30.0.0/24, 10.31.0.0/24`. Ceph treats blanks and `-` in a
/// key as `_`. A daemon's section can name other networks than `[global]`; all are collected.
pub fn parse(text: &str) -> Parsed<CephNetworks> {
    let mut bad_lines = BadLines::default();
    let mut networks = CephNetworks::default();
    for line in lines(text) {
        let setting = line.text.split(['#', ';']).next().unwrap_or_default();
        let Some((key, value)) = setting.split_once('=') else {
            continue;
        };
        let named = match key.trim().replace([' ', '-'], "_").as_str() {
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
}
