//! A node's corosync: its file, links and membership, and pmxcfs's view of that.

use anyhow::Result;
use facts::cmap::{Cmap, CmapValue, RECENT_LATENCY};
use facts::corosync::{Corosync, LinkPeer, LinkStatus, Member};
use facts::corosync_conf::{ConfNode, CorosyncConf, CorosyncConfFiles, NextStart};
use facts::members::{MemberNode, Members, MembersCluster};
use facts::name::NodeId;
use facts::report::NodeReport;

use super::network::{LINKS, MANAGEMENT, Port};
use super::{NAME, NODES, Node, known};

const CONFIG_VERSION: u32 = 8;
const NEEDED: u32 = NODES / 2 + 1;
/// Corosync's defaults for eight nodes.
const TOKEN_MS: u32 = 6_900;
const CONSENSUS_MS: u32 = 8_280;
const LATENCY_US: u32 = 200;

impl Node<'_> {
    fn peers(self) -> impl Iterator<Item = Self> {
        self.all().filter(move |peer| peer.id != self.id)
    }

    fn reaches(self, peer: Self, port: Port) -> bool {
        port.has_carrier(self) && port.has_carrier(peer)
    }

    /// Whether `other` is in this node's membership.
    pub(super) fn is_with(self, other: Self) -> bool {
        self.id == other.id || LINKS.iter().any(|(_, port)| self.reaches(other, *port))
    }
}

pub(super) fn fill(node: Node<'_>, report: &mut NodeReport) -> Result<()> {
    let state = state(node)?;
    report.members = known(pmxcfs(node, state.quorate)?);
    report.corosync = known(state);
    report.cmap = known(cmap(node));
    let conf = conf(node)?;
    report.corosync_conf = known(Box::new(CorosyncConfFiles {
        cluster: Some(conf.clone()),
        local: Some(conf),
        start: Some(NextStart::default()),
    }));
    Ok(())
}

fn conf(node: Node<'_>) -> Result<CorosyncConf> {
    let mut conf = CorosyncConf::default();
    conf.totem.cluster_name = Some(NAME.to_owned());
    conf.totem.config_version = Some(CONFIG_VERSION.into());
    conf.quorum.provider = Some("corosync_votequorum".to_owned());
    for one in node.all() {
        let addresses = LINKS.map(|(network, _)| one.address(network));
        conf.nodes.push(ConfNode {
            name: Some(one.name()?.to_string()),
            node_id: Some(one.id),
            votes: Some(1),
            addresses: (0..).zip(addresses).collect(),
        });
    }
    Ok(conf)
}

fn state(node: Node<'_>) -> Result<Corosync> {
    let (mut members, mut not_members) = (Vec::new(), Vec::new());
    for one in node.all() {
        let member = Member {
            node_id: one.id,
            votes: Some(1),
            name: Some(one.name()?.to_string()),
            local: Some(one.id == node.id),
            ..Member::default()
        };
        match node.is_with(one) {
            true => members.push(member),
            false => not_members.push(member),
        }
    }
    let votes = u32::try_from(members.len())?;
    let lowest = members.first().map_or(node.id, |member| member.node_id);
    let links = (0..).zip(LINKS).map(|(link, (network, port))| {
        let peers = node.peers().map(|peer| LinkPeer {
            node_id: peer.id,
            connected: Some(node.reaches(peer, port)),
            address: Some(peer.address(network)),
            ..LinkPeer::default()
        });
        LinkStatus {
            link,
            address: Some(node.address(network)),
            peers: Some(peers.collect()),
        }
    });
    let is_quorate = votes >= NEEDED;
    Ok(Corosync {
        cluster_name: Some(NAME.to_owned()),
        config_version: Some(CONFIG_VERSION.into()),
        quorate: Some(is_quorate),
        node_id: Some(node.id),
        ring_id: Some(format!("{lowest}.{votes}0")),
        expected_votes: Some(NODES),
        highest_expected: Some(NODES),
        total_votes: Some(votes),
        quorum: Some(NEEDED),
        flags: Some(Vec::from_iter(is_quorate.then(|| "Quorate".to_owned()))),
        members: Some(members),
        not_members: Some(not_members),
        qdevice: None,
        links: Some(links.collect()),
    })
}

fn cmap(node: Node<'_>) -> Cmap {
    let mut entries = vec![
        ("runtime.config.totem.token".to_owned(), TOKEN_MS),
        ("runtime.config.totem.consensus".to_owned(), CONSENSUS_MS),
        ("stats.srp.mcast_retx".to_owned(), 0),
    ];
    for peer in node.peers() {
        for (link, (_, port)) in LINKS.into_iter().enumerate() {
            let key = |field: &str| format!("stats.knet.node{}.link{link}.{field}", peer.id);
            let is_connected = node.reaches(peer, port);
            entries.push((key("connected"), is_connected.into()));
            entries.extend(is_connected.then(|| (key(RECENT_LATENCY), LATENCY_US)));
        }
    }
    let entries = entries.into_iter();
    entries
        .map(|(key, value)| (key, CmapValue::U32(value)))
        .collect()
}

fn pmxcfs(node: Node<'_>, quorate: Option<bool>) -> Result<Members> {
    let mut nodes = Vec::new();
    for one in node.all() {
        nodes.push(MemberNode {
            name: one.name()?,
            id: NodeId::new(one.id).ok(),
            online: Some(node.is_with(one)),
            ip: Some(one.address(MANAGEMENT).parse()?),
        });
    }
    Ok(Members {
        node_name: Some(node.name()?),
        version: None,
        cluster: Some(MembersCluster {
            name: Some(NAME.to_owned()),
            config_version: Some(CONFIG_VERSION.into()),
            nodes: Some(NODES),
            quorate,
        }),
        nodes,
    })
}
