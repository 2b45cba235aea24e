//! The facts from corosync, its file and pmxcfs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::Result;
use facts::corosync::cmap::{Cmap, CmapValue, RECENT_LATENCY, RECENT_LOSS};
use facts::corosync::conf::{CorosyncConfFiles, HostName, KeyFile, KeyState, NextStart};
use facts::corosync::members::{MemberNode, Members, MembersCluster};
use facts::corosync::{Corosync, LinkPeer, LinkStatus, Member, Qdevice};

use super::{Sources, node_name};
use crate::description::Node;
use crate::simulator::corosync::{Direction, Knet, node_id};

/// The bytes of a packet that IP, UDP, knet and its encryption take.
const KNET_HEADER_BYTES: u32 = 103;
const LATENCY_US: u32 = 200;
const FIRST_PORT: u16 = 5_405;

impl Sources<'_> {
    fn membership(&self) -> BTreeSet<Node> {
        match self.simulator.ring.members.get(&self.node) {
            Some(members) if self.machine.runs_corosync() => members.clone(),
            // A corosync that has just started is alone.
            _ => BTreeSet::from([self.node]),
        }
    }

    pub(super) fn corosync(&self) -> Result<Corosync> {
        let ring = &self.simulator.ring;
        let voter = ring.voter(self.node);
        let membership = self.membership();
        let is_quorate = self.simulator.is_quorate(self.node);
        let has_qdevice = self.site.qnetd.is_some();
        let qdevice_votes = voter.is_some_and(|voter| voter.has_qdevice_votes());

        let (mut members, mut not_members) = (Vec::new(), Vec::new());
        for node in self.site.nodes() {
            let mut member = self.member(node)?;
            if !membership.contains(&node) {
                not_members.push(member);
                continue;
            }
            let flags = if qdevice_votes { "A,V,NMW" } else { "A,NV,NMW" };
            member.qdevice_flags = has_qdevice.then(|| flags.to_owned());
            members.push(member);
        }

        let all_votes = u32::try_from(self.site.nodes)? + u32::from(has_qdevice);
        let expected_votes = voter.map_or(all_votes, |voter| voter.expected_votes());
        let lowest = membership.first().unwrap_or(&self.node).0;
        let mut flags = Vec::from_iter(is_quorate.then(|| "Quorate".to_owned()));
        flags.extend(has_qdevice.then(|| "Qdevice".to_owned()));
        Ok(Corosync {
            cluster_name: Some(self.simulator.files.cluster_name.clone()),
            config_version: Some(self.machine.running_version),
            quorate: Some(is_quorate),
            node_id: Some(u32::try_from(self.node.0)?),
            ring_id: Some(format!("{lowest:x}.{:x}", ring.sequence)),
            expected_votes: Some(expected_votes),
            highest_expected: Some(expected_votes),
            total_votes: Some(voter.map_or(1, |voter| voter.total_votes())),
            quorum: Some(voter.map_or(all_votes / 2 + 1, |voter| voter.needed_votes())),
            flags: Some(flags),
            members: Some(members),
            not_members: Some(not_members).filter(|nodes| !nodes.is_empty()),
            qdevice: has_qdevice.then(|| Qdevice {
                votes: Some(qdevice_votes.into()),
                votes_if_cast: Some(1),
                flags: None,
            }),
            links: Some(self.knet_links()?),
            pid: None,
        })
    }

    fn member(&self, node: Node) -> Result<Member> {
        let mut addresses = Vec::new();
        for ring in &self.site.rings {
            addresses.push(self.address(ring, node)?.to_string());
        }
        Ok(Member {
            node_id: u32::try_from(node.0)?,
            votes: Some(1),
            name: Some(node.to_string()),
            addresses: Some(addresses),
            local: Some(node == self.node),
            qdevice_flags: None,
            config_version: Some(self.simulator.machine(node)?.running_version),
        })
    }

    fn knet(&self, to: Node, link: usize) -> Option<&Knet> {
        let from = self.node;
        self.simulator.ring.links.get(&Direction { from, to, link })
    }

    /// Returns the size that knet has found for a link. While a link is down, it keeps the last one.
    fn knet_mtu(&self, knet: &Knet) -> u32 {
        let bytes = match self.simulator.paths.bytes(self.node, knet.address) {
            0 => self.machine.network.mtu_towards(knet.address),
            bytes => bytes,
        };
        bytes.saturating_sub(KNET_HEADER_BYTES)
    }

    fn knet_links(&self) -> Result<Vec<LinkStatus>> {
        let mut links = Vec::new();
        for (link, ring) in self.site.rings.iter().enumerate() {
            let mut peers = Vec::new();
            for peer in self.site.nodes() {
                let knet = self.knet(peer, link);
                peers.push(LinkPeer {
                    node_id: u32::try_from(peer.0)?,
                    connected: knet.map(|knet| knet.is_up.value),
                    address: Some(self.address(ring, peer)?.to_string()),
                    mtu_bytes: knet.map(|knet| self.knet_mtu(knet)),
                    local: Some(peer == self.node),
                });
            }
            links.push(LinkStatus {
                link: u8::try_from(link)?,
                address: Some(self.address(ring, self.node)?.to_string()),
                peers: Some(peers),
            });
        }
        Ok(links)
    }

    /// `corosync-quorumtool` knows the votes, and names each member by its first address.
    pub(super) fn quorumtool(&self) -> Result<Corosync> {
        let mut corosync = self.corosync()?;
        for member in corosync.members.iter_mut().flatten() {
            member.name = member.addresses.iter().flatten().next().cloned();
            member.addresses = member.name.clone().map(|first| vec![first]);
            member.config_version = None;
        }
        Ok(Corosync {
            cluster_name: None,
            config_version: None,
            not_members: None,
            links: None,
            ..corosync
        })
    }

    pub(super) fn cmap(&self) -> Cmap {
        let (ring, machine) = (&self.simulator.ring, self.machine);
        let mut keys = Keys::default();
        keys.text("quorum.provider", "corosync_votequorum");
        keys.text("totem.cluster_name", &self.simulator.files.cluster_name);
        keys.text("totem.ip_version", "ipv4-6");
        keys.text("totem.link_mode", "passive");
        keys.text("totem.secauth", "on");
        keys.count("totem.version", 2);
        keys.count("totem.config_version", machine.running_version);
        keys.count("runtime.config.totem.token", ring.token_ms);
        keys.count("runtime.config.totem.consensus", ring.consensus_ms());
        keys.count("runtime.config.totem.knet_mtu", 0);
        keys.count("stats.srp.mcast_retx", machine.retransmits);

        for node in self.site.nodes() {
            let entry = format!("nodelist.node.{}", node.0 - 1);
            keys.text(&format!("{entry}.name"), &node.to_string());
            keys.count(&format!("{entry}.nodeid"), node.0 as u64);
            keys.count(&format!("{entry}.quorum_votes"), 1);
            for (link, address) in self.site.ring_addresses(node).iter().enumerate() {
                keys.text(&format!("{entry}.ring{link}_addr"), address);
                if let Some(knet) = self.knet(node, link) {
                    let prefix = format!("stats.knet.node{}.link{link}", node.0);
                    self.add_knet_statistics(&mut keys, &prefix, knet);
                    if let Some(probes) = &self.simulator.probes
                        && let Some(permille) = probes.knet_loss_permille(self.node, node, link)
                    {
                        keys.count(&format!("{prefix}.{RECENT_LOSS}"), permille);
                    }
                }
            }
        }
        Cmap::from(keys.0)
    }

    fn add_knet_statistics(&self, keys: &mut Keys, prefix: &str, knet: &Knet) {
        // About one ping a second. The count is rounded, so that not every reading differs.
        let packets = self.simulator.uptime_ms(self.node) / 600_000 * 600;
        for (name, value) in [
            ("connected", knet.is_up.value.into()),
            ("mtu", self.knet_mtu(knet).into()),
            ("down_count", knet.downs.into()),
            ("rx_pong_packets", packets),
            ("tx_ping_packets", packets),
            ("tx_total_errors", 0),
        ] {
            keys.count(&format!("{prefix}.{name}"), value);
        }
        if knet.is_up.value {
            keys.count(&format!("{prefix}.{RECENT_LATENCY}"), LATENCY_US.into());
        }
    }

    pub(super) fn corosync_conf(&self) -> Result<Box<CorosyncConfFiles>> {
        let mut conf = self.simulator.files.corosync_conf.clone();
        conf.totem.config_version = Some(self.machine.config_version);

        let mut start = NextStart {
            key: Some(KeyFile {
                path: "/etc/corosync/authkey".to_owned(),
                state: KeyState::Present,
            }),
            host: Some(HostName {
                name: self.node.to_string(),
                address: Some(self.address(&self.site.address, self.node)?),
            }),
            ..NextStart::default()
        };
        for (name, address) in self.ring_names()? {
            start.ring_names.insert(name, Some(address));
        }
        if self.machine.runs_corosync() {
            let links = 0..u8::try_from(self.site.rings.len())?;
            start.running_ports = links.zip(FIRST_PORT..).collect();
        }
        Ok(Box::new(CorosyncConfFiles {
            cluster: Some(conf.clone()),
            local: Some(conf),
            start: Some(start),
            draft: None,
        }))
    }

    pub(super) fn members(&self) -> Result<Members> {
        let membership = self.membership();
        let mut nodes = Vec::new();
        for node in self.site.nodes() {
            nodes.push(MemberNode {
                name: node_name(node)?,
                id: Some(node_id(node)?),
                online: Some(membership.contains(&node)),
                ip: Some(self.address(&self.site.address, node)?),
            });
        }
        Ok(Members {
            node_name: Some(node_name(self.node)?),
            version: Some(1),
            cluster: Some(MembersCluster {
                name: Some(self.simulator.files.cluster_name.clone()),
                config_version: Some(self.machine.config_version.cast_signed()),
                nodes: Some(u32::try_from(self.site.nodes)?),
                quorate: Some(self.simulator.is_quorate(self.node)),
            }),
            nodes,
        })
    }
}

#[derive(Default)]
struct Keys(BTreeMap<Box<str>, CmapValue>);

impl Keys {
    fn text(&mut self, key: &str, text: &str) {
        let value = CmapValue::Str(Arc::new(text.to_owned()));
        self.0.insert(key.into(), value);
    }

    fn count(&mut self, key: &str, count: u64) {
        self.0.insert(key.into(), CmapValue::U64(count));
    }
}
