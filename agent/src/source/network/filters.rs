//! Reads the node's packet filters, and reports what they do to each bridge.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use facts::name::IfaceName;
use facts::network::filters::{BridgeFilter, FIREWALL_BRIDGE, FilterTool, Filters, future_twin};
use facts::network::link::Link;
use facts::parse::ruleset::{BridgeFiltering, Ruleset, iptables, nftables};
use facts::report::reading::Reading;
use ipnet::IpNet;

use super::{interfaces, links};
use crate::host::{Host, HostError};
use crate::source::known_now;
use crate::source::reading_builder::ReadingBuilder;

/// iptables-legacy needs a raw socket, which the agent's unit forbids. So systemd runs it for each
/// connection to this socket.
const LEGACY_SOCKET: &str = "/run/quorate/iptables.sock";
const LEGACY_TIMEOUT: Duration = Duration::from_secs(10);
/// Proxmox VE's firewall has about 2 kB of rules for each guest.
const MAX_LEGACY_BYTES: u64 = 8 << 20;

/// What is known of a ruleset that could not be read. It can drop anything.
const UNREAD: BridgeFiltering = BridgeFiltering {
    drops_all: false,
    is_for_ip: true,
    dropped: 0,
    fingerprint: 0,
};

pub(crate) fn collect(host: &Host) -> Reading<Filters> {
    if host.is_captured() {
        return Reading::Absent;
    }
    let mut builder = ReadingBuilder::default();
    let Some(links) = links::list_without_sysfs(host, &mut builder) else {
        return builder.fail();
    };

    let rulesets = read_rulesets(host);
    let spares_tagged = !is_set(host, "proc/sys/net/bridge/bridge-nf-filter-vlan-tagged");
    let mut filters = Filters::default();
    for (bridge, calls_ip) in bridges(host, &links) {
        for (tool, ruleset) in &rulesets {
            let found = match ruleset {
                Some(ruleset) => ruleset.filtering_of(&bridge, calls_ip),
                None if calls_ip || *tool == FilterTool::Nftables => vec![UNREAD],
                None => Vec::new(),
            };
            filters
                .bridges
                .extend(found.iter().map(|found| BridgeFilter {
                    bridge: bridge.clone(),
                    tool: *tool,
                    drops_all: found.drops_all,
                    spares_tagged: spares_tagged && found.is_for_ip,
                    dropped: found.dropped,
                    fingerprint: found.fingerprint,
                }));
        }
    }

    let rulesets = rulesets.into_iter().filter_map(|(_, ruleset)| ruleset);
    let translated = Vec::from_iter(rulesets.flat_map(|ruleset| ruleset.translated));
    filters.routed = routed_bridges(host, &links, &translated);
    known_now(filters)
}

/// The repair of a filter that drops everything should show soon.
pub(crate) fn due_in(filters: &Filters) -> Option<Duration> {
    let drops_all = filters.bridges.iter().any(|filter| filter.drops_all);
    drops_all.then_some(Duration::from_secs(60))
}

/// Returns each tool's rules, or `None` for those that could not be read.
fn read_rulesets(host: &Host) -> [(FilterTool, Option<Ruleset>); 3] {
    let of_iptables = output(host.run_tool("/usr/sbin/iptables-nft-save", &["-c"]));
    let has_table = of_iptables
        .as_ref()
        .is_some_and(|text| text.contains("*filter"));

    let arguments = ["--json", "--terse", "list", "ruleset"];
    let native = match output(host.run_tool("/usr/sbin/nft", &arguments)) {
        Some(text) if text.is_empty() => Some(Ruleset::default()),
        text => text.and_then(|text| nftables::parse(&text, has_table)),
    };

    let parse = |text: Option<String>| text.as_deref().map(iptables::parse);
    [
        (FilterTool::IptablesLegacy, parse(read_legacy(host))),
        (FilterTool::IptablesNft, parse(of_iptables)),
        (FilterTool::Nftables, native),
    ]
}

fn read_legacy(host: &Host) -> Option<String> {
    // The tool would load the kernel's modules for nothing.
    let tables = host.read("proc/net/ip_tables_names").ok()?;
    let tables = tables.map_or(0, |tables| tables.text.lines().count());
    if tables == 0 {
        return Some(String::new());
    }

    let socket = match UnixStream::connect(LEGACY_SOCKET) {
        // Without systemd, the tool is a child with the agent's privileges.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return output(host.run_tool("/usr/sbin/iptables-legacy-save", &["-c"]));
        }
        socket => socket.ok()?,
    };
    socket.set_read_timeout(Some(LEGACY_TIMEOUT)).ok()?;

    let mut text = Vec::new();
    socket.take(MAX_LEGACY_BYTES).read_to_end(&mut text).ok()?;
    let text = String::from_utf8_lossy(&text);
    // The socket does not pass the exit code on. Each table ends with such a line.
    let is_whole = text.matches("\n# Completed").count() >= tables;
    is_whole.then(|| text.into_owned())
}

/// Returns a tool's output, which is empty if the tool is not installed. `None` if it has failed.
fn output(result: Result<Option<crate::host::ToolOutput>, HostError>) -> Option<String> {
    match result.ok()? {
        None => Some(String::new()),
        Some(output) => output.is_success.then(|| output.text()),
    }
}

/// Returns the names of the bridges that a guest can get, each with whether br_netfilter passes its
/// frames to the rules for IP.
fn bridges(host: &Host, links: &[Link]) -> Vec<(String, bool)> {
    // The file exists only while the module is loaded, and a bridge's own flag counts only then.
    const FLAG: &str = "proc/sys/net/bridge/bridge-nf-call-iptables";
    let (is_loaded, is_for_all) = (host.exists(FLAG), is_set(host, FLAG));

    let mut all = vec![(FIREWALL_BRIDGE.to_owned(), is_for_all)];
    for link in links.iter().filter(|link| link.is_bridge()) {
        let own_flag = format!("sys/class/net/{}/bridge/nf_call_iptables", link.name);
        let calls_ip = is_for_all || (is_loaded && is_set(host, &own_flag));
        all.push((link.name.to_string(), calls_ip));
        if link.vlan_filtering != Some(true) {
            all.push((future_twin(&link.name), is_for_all));
        }
    }
    all
}

fn is_set(host: &Host, path: &str) -> bool {
    matches!(host.read(path), Ok(Some(flag)) if flag.text.trim() == "1")
}

/// Returns the bridges whose guests are meant to leave by the node's routing. A bridge with an address
/// and no uplink can as well be a network for the node and its guests alone.
fn routed_bridges(host: &Host, links: &[Link], translated: &[IpNet]) -> BTreeSet<IfaceName> {
    let mut files = String::new();
    for path in interfaces::files(host) {
        if let Ok(Some(file)) = host.read(&path) {
            files += &(file.text + "\n");
        }
    }

    let mut routed = BTreeSet::new();
    for bridge in links.iter().filter(|link| link.is_bridge()) {
        let mut masters = links.iter().flat_map(|link| &link.master);
        let mut addresses = bridge.global_addresses().map(|own| own.address);
        if !masters.any(|master| *master == bridge.name)
            && (addresses.any(|own| translated.iter().any(|network| network.contains(&own)))
                || asks_for_forwarding(&files, bridge.name.as_str()))
        {
            routed.insert(bridge.name.clone());
        }
    }
    routed
}

/// Whether the network files turn forwarding on for this bridge, or by a hook for all interfaces.
fn asks_for_forwarding(files: &str, bridge: &str) -> bool {
    let mut is_own_stanza = false;
    for line in files.lines() {
        match Vec::from_iter(line.split_ascii_whitespace())[..] {
            ["iface", name, ..] => is_own_stanza = name == bridge,
            ["ip-forward", "on" | "yes" | "1"] if is_own_stanza => return true,
            ["post-up" | "up", "echo", "1", ..] if line.contains("ip_forward") => return true,
            ["post-up" | "up", ..] if line.contains("ip_forward=1") => return true,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarding_is_asked_for_by_a_hook_or_in_the_own_stanza() {
        for (text, expected) in [
            (
                "iface eno1\n post-up echo 1 > /proc/sys/net/ipv4/ip_forward",
                true,
            ),
            ("iface eno1\n up sysctl -w net.ipv4.ip_forward=1", true),
            (
                "iface eno1\n #post-up echo 1 > /proc/sys/net/ipv4/ip_forward",
                false,
            ),
            ("iface vnet1\n ip-forward on", true),
            ("iface vnet1\niface eno1\n ip-forward on", false),
        ] {
            assert_eq!(asks_for_forwarding(text, "vnet1"), expected, "{text}");
        }
    }
}
