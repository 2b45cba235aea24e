//! The output of `iptables-save -c`.

use ipnet::{IpNet, Ipv4Net};

use super::{Action, Hook, InterfaceTest, Rule, Ruleset};

/// The chain that pve-firewall 6.0.9 appends to FORWARD (`compile_iptables_filter` in
/// PVE/Firewall.pm).
const PROXMOX_CHAIN: &str = "PVEFW-FORWARD";
/// The targets after which a packet goes on to the next rule.
const PASSIVE_TARGETS: [&str; 6] = ["LOG", "NFLOG", "MARK", "CONNMARK", "TCPMSS", PROXMOX_CHAIN];

pub fn parse(text: &str) -> Ruleset {
    let (mut ruleset, mut table) = (Ruleset::default(), "");
    for line in text.lines() {
        let words = Vec::from_iter(line.split_ascii_whitespace());
        match (table, words.as_slice()) {
            (_, [name]) if name.starts_with('*') => table = name,
            ("*filter", [":FORWARD", policy, counters]) => {
                ruleset.chains.entry("FORWARD".to_owned()).or_default();
                ruleset.hooks.push(Hook {
                    chain: "FORWARD".to_owned(),
                    is_for_ip: true,
                    policy: parse_rule(counters, &["-j", policy]).unwrap_or_default(),
                });
            }
            ("*filter", [chain, "-", _]) => {
                let chain = chain.trim_start_matches(':');
                ruleset.chains.entry(chain.to_owned()).or_default();
            }
            ("*filter", [counters, "-A", chain, words @ ..]) => {
                let rules = ruleset.chains.entry((*chain).to_owned()).or_default();
                rules.extend(parse_rule(counters, words));
            }
            ("*nat", [_, "-A", "POSTROUTING", words @ ..]) => {
                ruleset.translated.extend(translated_network(words));
            }
            _ => {}
        }
    }
    ruleset
}

/// Returns `None` for a rule that cannot apply to the packet, or that does not change its way.
fn parse_rule(counters: &str, mut words: &[&str]) -> Option<Rule> {
    let packets = counters.trim_start_matches('[').split(':').next()?;
    let mut rule = Rule {
        packets: packets.parse().unwrap_or(0),
        text: words.join(" "),
        ..Rule::default()
    };

    loop {
        let is_negated = words.first() == Some(&"!");
        let (option, rest) = words.get(usize::from(is_negated)..)?.split_first()?;
        let value = rest.first().copied().unwrap_or_default();
        words = rest.get(value_length(rest)..)?;

        let holds = match *option {
            "-i" | "-o" => {
                let patterns = vec![value.replace('+', "*")];
                rule.interfaces.push(InterfaceTest {
                    patterns,
                    is_negated,
                });
                continue;
            }
            "-j" | "-g" => {
                rule.action = match value {
                    "ACCEPT" => Action::Accept,
                    "DROP" | "REJECT" => Action::Drop,
                    "RETURN" => Action::Return,
                    _ if PASSIVE_TARGETS.contains(&value) => return None,
                    _ if *option == "-g" => Action::Goto(value.to_owned()),
                    _ => Action::Jump(value.to_owned()),
                };
                return Some(rule);
            }
            "-p" => value == "tcp",
            "--ctstate" | "--state" => value.split(',').any(|state| state == "NEW"),
            "--physdev-is-bridged" | "--comment" => true,
            "-m" if ["tcp", "conntrack", "state", "physdev", "comment"].contains(&value) => true,
            _ => {
                rule.is_uncertain = true;
                continue;
            }
        };
        if holds == is_negated {
            return None;
        }
    }
}

/// Returns how many of these words belong to the option before them. A quoted comment can have any.
fn value_length(words: &[&str]) -> usize {
    let is_end = |word: &&str| word.ends_with('"') && !word.ends_with("\\\"");
    let end = match words.first() {
        Some(first) if first.starts_with('"') => words.iter().position(is_end).map(|last| last + 1),
        _ => words.iter().position(|word| word.starts_with(['-', '!'])),
    };
    end.unwrap_or(words.len())
}

fn translated_network(words: &[&str]) -> Option<IpNet> {
    if !words.contains(&"MASQUERADE") && !words.contains(&"SNAT") {
        return None;
    }
    match words {
        ["-s", network, ..] => network.parse().ok(),
        ["-o", _, "-j", ..] => Some(Ipv4Net::default().into()),
        _ => None,
    }
}
