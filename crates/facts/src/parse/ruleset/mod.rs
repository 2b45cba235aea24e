//! Works out what a packet filter does to the guests on a bridge.
//!
//! Rules can test anything, so this follows one packet only: the first of a TCP connection that enters
//! and leaves by the same bridge. Its addresses and ports are open. A rule that tests those, or
//! anything else that is not understood, may or may not apply, and both ways are followed. The
//! filter certainly drops the guests' traffic only if every way ends in a drop.
//!
//! Proxmox VE's own firewall is left out. Its rules belong to a guest, and move with it.

pub mod iptables;
pub mod nftables;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use ipnet::IpNet;

use crate::network::bridge::fnv1a;

/// The rules that are followed for one bridge. A ruleset that needs more is not understood.
const MAX_STEPS: usize = 2_000;
/// The kernel allows no deeper jumps in nftables (`NFT_JUMP_STACK_SIZE` in nf_tables.h, Linux
/// 6.12).
const MAX_DEPTH: usize = 16;

#[derive(Debug, Default)]
pub struct Ruleset {
    chains: BTreeMap<String, Vec<Rule>>,
    hooks: Vec<Hook>,
    /// The source networks of the NAT rules.
    pub translated: Vec<IpNet>,
}

/// A chain at which the kernel starts.
#[derive(Debug)]
struct Hook {
    chain: String,
    /// Whether it is for routed packets, and gets bridged ones only through br_netfilter.
    is_for_ip: bool,
    policy: Rule,
}

/// A rule that can apply to the packet, and that changes its way.
#[derive(Debug, Clone, Default)]
struct Rule {
    /// The bridge must pass each of these.
    interfaces: Vec<InterfaceTest>,
    /// Whether it also tests something that is open or not understood.
    is_uncertain: bool,
    action: Action,
    packets: u64,
    /// The rule without its counters.
    text: String,
}

#[derive(Debug, Clone)]
struct InterfaceTest {
    /// A `*` at the end stands for any text.
    patterns: Vec<String>,
    is_negated: bool,
}

#[derive(Debug, Clone, Default)]
enum Action {
    #[default]
    Accept,
    Drop,
    Return,
    Jump(String),
    /// A jump that does not come back.
    Goto(String),
}

/// The result for a bridge whose traffic does not certainly pass.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BridgeFiltering {
    pub drops_all: bool,
    pub is_for_ip: bool,
    pub dropped: u64,
    pub fingerprint: u32,
}

/// The ends that the packet can meet after one hook.
#[derive(Default)]
struct Walk {
    can_pass: bool,
    can_drop: bool,
    dropped: u64,
    texts: String,
    steps: usize,
}

impl InterfaceTest {
    fn accepts(&self, name: &str) -> bool {
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == pattern,
        };
        self.patterns.iter().any(matches) != self.is_negated
    }
}

impl Ruleset {
    /// Returns each hook that can drop the traffic of `bridge`. `calls_ip` says whether br_netfilter
    /// passes its frames to the rules for IP.
    pub fn filtering_of(&self, bridge: &str, calls_ip: bool) -> Vec<BridgeFiltering> {
        let mut found = Vec::new();
        for hook in self.hooks.iter().filter(|hook| calls_ip || !hook.is_for_ip) {
            let mut walk = Walk::default();
            if self.follow_chain(&hook.chain, bridge, 0, &mut walk) {
                self.follow(std::slice::from_ref(&hook.policy), bridge, 0, &mut walk);
            }

            if walk.can_drop {
                found.push(BridgeFiltering {
                    drops_all: !walk.can_pass,
                    is_for_ip: hook.is_for_ip,
                    dropped: walk.dropped,
                    fingerprint: fnv1a(walk.texts.as_bytes()),
                });
            }
        }
        found
    }

    /// Follows the packet through a chain, and returns whether it can come back.
    fn follow_chain(&self, name: &str, bridge: &str, depth: usize, walk: &mut Walk) -> bool {
        match self.chains.get(name) {
            Some(rules) if depth < MAX_DEPTH && walk.steps < MAX_STEPS => {
                self.follow(rules, bridge, depth + 1, walk)
            }
            // This can be a target such as NFQUEUE, which leaves the decision to a program.
            _ => {
                (walk.can_pass, walk.can_drop) = (true, true);
                true
            }
        }
    }

    fn follow(&self, rules: &[Rule], bridge: &str, depth: usize, walk: &mut Walk) -> bool {
        let mut can_return = false;
        for rule in rules {
            walk.steps += 1;
            if !rule.interfaces.iter().all(|test| test.accepts(bridge)) {
                continue;
            }

            walk.texts += &rule.text;
            match &rule.action {
                Action::Accept => walk.can_pass = true,
                Action::Drop => {
                    walk.can_drop = true;
                    walk.dropped = walk.dropped.saturating_add(rule.packets);
                }
                Action::Return => can_return = true,
                Action::Goto(chain) => can_return |= self.follow_chain(chain, bridge, depth, walk),
                Action::Jump(chain) => {
                    if self.follow_chain(chain, bridge, depth, walk) {
                        continue;
                    }
                }
            }
            if !rule.is_uncertain {
                return can_return;
            }
        }
        true
    }
}
