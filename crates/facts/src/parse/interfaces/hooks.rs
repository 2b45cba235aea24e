//! Extracts routes, addresses and interface names from hook commands. Commands can contain secrets,
//! so a word is kept only from a position that has one of these meanings.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;

use super::addressing::{parse_address, parse_prefix_len};
use super::details::apply_ovs_stp;
use crate::name::IfaceName;
use crate::network::interfaces::{ConfAddress, ConfOption, ConfRoute, Details, Hooks};

pub(super) const UP: [&str; 3] = ConfOption::UP_HOOKS;
pub(super) const DOWN: [&str; 3] = ["pre-down", "down", "post-down"];

/// Programs that change no link, address or route.
const HARMLESS: &str = "[ : arptables conntrack ebtables ethtool exit ip6tables ip6tables-restore \
    ipset iptables iptables-restore logger modprobe nft sleep sysctl systemctl tc test true";

pub(super) fn is_known_program(word: &str) -> bool {
    matches!(word, "ip" | "route" | "bridge" | "echo" | "ovs-vsctl") || is_harmless(word)
}

fn is_harmless(word: &str) -> bool {
    HARMLESS.split(' ').any(|program| program == word)
}

/// Records the routes, addresses and links that the commands of one hook change. `own` is the
/// hook's interface.
pub(super) fn record_effects(details: &mut Details, own: &str, text: &str) {
    let text = text.split_once(" #").map_or(text, |(text, _)| text);
    for command in text.split([';', '&', '|']) {
        let words = command_words(command, own);
        let Some((program, arguments)) = words.split_first() else {
            continue;
        };

        let hooks = &mut details.hooks;
        let is_known = match program.rsplit('/').next().unwrap_or_default() {
            "ip" => record_ip_command(hooks, arguments),
            "route" => record_route_command(hooks, arguments),
            "bridge" => record_bridge_command(hooks, arguments),
            "echo" if command.contains("/sys/class/") || command.contains("/sys/devices/") => None,
            "echo" => Some(()),
            "ovs-vsctl" => {
                for option in arguments {
                    apply_ovs_stp(details, option);
                }
                None
            }
            // The rest of `2>&1`.
            "1" | "2" => Some(()),
            program => record_other_command(hooks, program, arguments),
        };
        details.hooks.has_unknown |= is_known.is_none();
    }
}

/// Returns a command's words up to its first redirection, without quotes and with `own` in place of
/// `$IFACE`.
fn command_words<'a>(command: &'a str, own: &'a str) -> Vec<&'a str> {
    command
        .split_whitespace()
        .map(|word| match word.trim_matches(['"', '\'']) {
            "$IFACE" | "${IFACE}" => own,
            word => word,
        })
        .take_while(|word| !word.starts_with('>') && !word.starts_with("2>"))
        .collect()
}

fn word_after<'a>(words: &[&'a str], key: &str) -> Option<&'a str> {
    let mut rest = words.iter().skip_while(|word| **word != key);
    rest.nth(1).copied()
}

/// Returns the word if it is a literal interface name, and not an option or a shell expression.
fn interface_name(word: &str) -> Option<String> {
    let is_plain = |sign: char| sign.is_ascii_alphanumeric() || "-_.:".contains(sign);
    let is_name = word.chars().all(is_plain) && !word.starts_with('-');
    (is_name && IfaceName::new(word).is_ok()).then(|| word.to_owned())
}

/// Records the effects of an `ip` command with these arguments. Returns `None` if it has effects
/// that cannot be recorded.
fn record_ip_command(hooks: &mut Hooks, words: &[&str]) -> Option<()> {
    let is_v6 = words.contains(&"-6");
    let words = words.iter().copied();
    let words: Vec<&str> = words.skip_while(|word| word.starts_with('-')).collect();
    let [object, verb, rest @ ..] = words.as_slice() else {
        return None;
    };

    let adds = ["add", "replace", "append"]
        .iter()
        .any(|full| full.starts_with(verb));
    // iproute2 accepts any prefix of a keyword.
    let object_is = |full: &str| full.starts_with(object);

    if object_is("address") && adds {
        hooks.addresses.push(parse_ip_address(rest)?);
    } else if object_is("route") && adds {
        // Other tables are for policy routing, which leaves the main table alone.
        let is_main = word_after(rest, "table").is_none_or(|table| table == "main");
        if is_main && !rest.contains(&"vrf") {
            hooks.routes.push(parse_ip_route(rest, is_v6)?);
        }
    } else if object_is("link") || object_is("tunnel") || object_is("tuntap") {
        record_ip_link_command(hooks, rest)?;
    } else if !object_is("rule") && !object_is("neighbour") {
        return None;
    }
    Some(())
}

/// Records the interface, master and MTU that an `ip link` command names. Returns `None` if it has
/// other effects.
fn record_ip_link_command(hooks: &mut Hooks, words: &[&str]) -> Option<()> {
    let own = interface_name(link_operand(words)?)?;

    if let Some(mtu) = word_after(words, "mtu") {
        hooks.mtus.push((own.clone(), mtu.parse().ok()?));
    }
    hooks.links.push(own);
    hooks
        .links
        .extend(word_after(words, "master").and_then(interface_name));
    // Settings such as `type bond mode 1` are not recorded.
    (!words.contains(&"type")).then_some(())
}

/// Returns the word that names the interface in the arguments of an `ip link` command.
fn link_operand<'a>(words: &[&'a str]) -> Option<&'a str> {
    let before_type = words.split(|word| *word == "type").next()?;
    if let Some(name) = word_after(before_type, "name") {
        return Some(name);
    }

    // When a device or tunnel is created, `dev` can be the interface below it.
    let creates = words.contains(&"type") || words.contains(&"remote");
    if !creates && let Some(name) = word_after(words, "dev") {
        return Some(name);
    }

    let positional = match words {
        ["link", _, own, ..] | ["up" | "down", own, ..] | [own, ..] => *own,
        [] => return None,
    };
    if positional == "dev" {
        return word_after(before_type, "dev");
    }
    Some(positional)
}

/// Parses the arguments of `ip address add` into the interface and its address.
fn parse_ip_address(words: &[&str]) -> Option<(String, ConfAddress)> {
    let interface = interface_name(word_after(words, "dev")?)?;
    let mut address = words.iter().find_map(|word| parse_address(word))?;
    let peer = word_after(words, "peer").and_then(parse_address);
    address.peer = peer.map(|peer| peer.address);
    Some((interface, address))
}

/// Parses the arguments of `ip route add`. Returns `None` for a multipath route.
fn parse_ip_route(words: &[&str], is_v6: bool) -> Option<ConfRoute> {
    if words.contains(&"nexthop") {
        return None;
    }

    let gateway = match word_after(words, "via") {
        Some(gateway) => Some(gateway.parse().ok()?),
        None => None,
    };
    let destination = words.iter().find(|word| **word != "to")?;
    build_route(words, destination, gateway, is_v6)
}

/// Reads a command of net-tools: `route add -net 10.0.0.0 netmask 255.0.0.0 gw 10.1.0.1`.
fn record_route_command(hooks: &mut Hooks, words: &[&str]) -> Option<()> {
    let is_v6 = words.contains(&"-6") || words.contains(&"inet6");
    let mut rest = words.iter().skip_while(|word| **word != "add").skip(1);
    let destination = rest.find(|word| !word.starts_with('-'))?;
    let gateway = word_after(words, "gw").and_then(|gateway| gateway.parse().ok());
    let route = build_route(words, destination, gateway, is_v6)?;
    hooks.routes.push(route);
    Some(())
}

/// Builds a route from its destination and gateway, and from the netmask, device and metric in the
/// command's `words`.
fn build_route(
    words: &[&str],
    destination: &str,
    gateway: Option<IpAddr>,
    is_v6: bool,
) -> Option<ConfRoute> {
    let destination = if destination != "default" {
        let network = parse_address(destination)?;
        let netmask = word_after(words, "netmask").and_then(parse_prefix_len);
        match network.prefix_len.or(netmask) {
            Some(length) => IpNet::new(network.address, length).ok()?.trunc(),
            None => network.address.into(),
        }
    } else if is_v6 || gateway.is_some_and(|gateway| gateway.is_ipv6()) {
        IpNet::new(Ipv6Addr::UNSPECIFIED.into(), 0).ok()?
    } else {
        IpNet::new(Ipv4Addr::UNSPECIFIED.into(), 0).ok()?
    };

    let interface = match word_after(words, "dev") {
        Some(word) => Some(interface_name(word)?),
        None => None,
    };
    if gateway.is_none() && interface.is_none() {
        return None;
    }

    Some(ConfRoute {
        destination,
        gateway,
        interface,
        metric: word_after(words, "metric").and_then(|metric| metric.parse().ok()),
        is_onlink: words.contains(&"onlink"),
    })
}

/// Records the interface whose VLAN table a `bridge vlan` command changes. Returns `None` if it
/// names none.
fn record_bridge_command(hooks: &mut Hooks, words: &[&str]) -> Option<()> {
    if words.contains(&"vlan") {
        hooks
            .vlan_tables
            .push(interface_name(word_after(words, "dev")?)?);
    }
    Some(())
}

/// Records the interfaces that `ifup`, `ifconfig` and similar programs name. Returns `None` unless
/// the program is harmless, because its full effect is unknown.
fn record_other_command(hooks: &mut Hooks, program: &str, words: &[&str]) -> Option<()> {
    let named = match (program, words) {
        ("ifup" | "ifenslave", names) | ("brctl", ["addbr" | "addif", names @ ..]) => names,
        ("ifconfig", [own, ..]) => {
            if let Some(name) = interface_name(own)
                && let Some(mtu) = word_after(words, "mtu")
                && let Ok(mtu) = mtu.parse::<u32>()
            {
                hooks.mtus.push((name, mtu));
            }
            std::slice::from_ref(own)
        }
        ("vconfig", ["add", parent, id]) => {
            hooks
                .links
                .extend(interface_name(&format!("{parent}.{id}")));
            &[]
        }
        _ => return is_harmless(program).then_some(()),
    };
    hooks
        .links
        .extend(named.iter().filter_map(|word| interface_name(word)));
    None
}
