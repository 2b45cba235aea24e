//! Remembers which servers fell silent while a port had no link. If the port's whole switch was
//! down, they depend on it.

use core::net::IpAddr;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{NodeFacts, NodePast, Now};
use facts::name::is_guest_interface;
use facts::network::active_tests::{Delivery, Echo};
use facts::report::{Facts as _, Family};

/// The maximum number of servers that are remembered for one port.
const MAX_SERVERS: usize = 64;

/// The latest time in which a port had no link.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PortOutage {
    pub from_ms: u64,
    /// `None` while it lasts.
    pub until_ms: Option<u64>,
    /// The storage servers and gateways that answered echo tests when it began.
    pub servers: BTreeMap<IpAddr, ServerReply>,
}

/// What a node has heard from a server during an outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerReply {
    Awaited,
    /// It answered after the outage had settled.
    Answered,
    /// It was still silent at this time.
    Silent(u64),
    /// It was still silent at this time, but answered again before the outage ended.
    Recovered(u64),
}

impl PortOutage {
    /// The time after which failovers are over, and no test result dates from before the outage.
    pub const SETTLED_MS: u64 = 120_000;

    pub fn covers(&self, at_ms: u64) -> bool {
        self.from_ms <= at_ms && self.until_ms.is_none_or(|until_ms| at_ms < until_ms)
    }

    /// Whether the outage lasts, and can be the reason if this server is silent now.
    pub fn can_explain_silence_of(&self, server: IpAddr) -> bool {
        let reply = self.servers.get(&server);
        self.until_ms.is_none()
            && matches!(reply, Some(ServerReply::Awaited | ServerReply::Silent(_)))
    }

    /// Starts an outage, and notes the servers that still answer echo tests.
    fn begin(facts: &NodeFacts, from_ms: u64) -> Self {
        let servers = server_echoes(facts)
            .filter(|echo| echo.is_answered())
            .take(MAX_SERVERS)
            .map(|echo| (echo.destination, ServerReply::Awaited));
        Self {
            from_ms,
            until_ms: None,
            servers: servers.collect(),
        }
    }

    /// Records which servers answer and which are silent, once the outage has settled.
    fn record_server_replies(&mut self, facts: &NodeFacts) {
        let Some(tests) = facts.facts.get(&Family::Tests) else {
            return;
        };
        let at_ms = u64::try_from(tests.read_at_ms).unwrap_or_default();
        if at_ms < self.from_ms.saturating_add(Self::SETTLED_MS) {
            return;
        }

        for echo in server_echoes(facts) {
            let Some(reply) = self.servers.get_mut(&echo.destination) else {
                continue;
            };

            let is_silent = echo.delivery == Some(Delivery::Lost) || echo.is_unresolved;
            *reply = match *reply {
                ServerReply::Awaited if echo.is_answered() => ServerReply::Answered,
                ServerReply::Awaited if is_silent => ServerReply::Silent(at_ms),
                ServerReply::Silent(ms) if echo.is_answered() => ServerReply::Recovered(ms),
                unchanged => unchanged,
            };
        }
    }
}

impl NodePast {
    /// Starts, updates or ends each port's outage according to its carrier.
    pub(super) fn learn_outages(&mut self, facts: &NodeFacts, now: Now) {
        for (name, port) in &self.ports {
            let lasting = self
                .outages
                .get_mut(name)
                .filter(|outage| outage.until_ms.is_none());

            match (port.lost_carrier_ms, lasting) {
                (Some(_), Some(outage)) => outage.record_server_replies(facts),
                (None, Some(outage)) => outage.until_ms = Some(now.mono_ms),
                (Some(from_ms), None) if !is_guest_interface(name.as_str()) => {
                    let outage = PortOutage::begin(facts, from_ms);
                    self.outages.insert(name.clone(), outage);
                }
                (_, None) => {}
            }
        }
    }
}

/// Returns the echo tests whose target is a server or a gateway, not another node.
fn server_echoes(facts: &NodeFacts) -> impl Iterator<Item = &Echo> {
    facts.known_echoes().filter(|echo| echo.peer.is_none())
}
