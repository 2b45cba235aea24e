//! The answer as JSON: what the collector said, field by field; `null` is what it does not know.

use schemars::JsonSchema;
use serde::Serialize;

use super::{severity, to_line};
use crate::v1;

/// The object as a whole.
#[derive(Debug, Serialize, JsonSchema)]
pub struct StatusJson<'a> {
    collector: CollectorJson<'a>,
    clusters: Vec<ClusterStatusJson<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct CollectorJson<'a> {
    address: &'a str,
    version: Option<&'a str>,
    newest_backup: Option<jiff::Timestamp>,
    /// Only of a collector on PostgreSQL.
    #[serde(skip_serializing_if = "Option::is_none")]
    store: Option<StoreJson<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct StoreJson<'a> {
    /// `null`: the store answers.
    trouble: Option<&'a str>,
    synchronous_standbys: Option<&'a str>,
    members: Vec<StoreMemberJson<'a>>,
    /// Ids of clusters that are missing in this answer, because other members have them.
    unanswered: Vec<&'a str>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct StoreMemberJson<'a> {
    name: &'a str,
    addresses: &'a [String],
    is_alive: bool,
    clusters: u64,
}

#[derive(Debug, Serialize, JsonSchema)]
struct ClusterStatusJson<'a> {
    id: Option<&'a str>,
    name: Option<&'a str>,
    is_authority: bool,
    /// What each partition says, the quorate one first; empty if no node tells.
    votes: Vec<VotesJson<'a>>,
    /// `null` if the collector is too old to tell.
    link_matrix: Option<MatrixJson<'a>>,
    /// Those that are open.
    incidents: Vec<OpenIncidentJson<'a>>,
    /// Decided, and not on the collector's disk yet.
    incident_steps_waiting: u64,
    /// To whom alerts go; `null` if the collector does not tell.
    receivers: Option<&'a [v1::Receiver]>,
    /// Messages that never arrived, to whomever.
    given_up: Option<u64>,
    nodes: Vec<NodeStatusJson<'a>>,
    findings: &'a [String],
}

#[derive(Debug, Serialize, JsonSchema)]
struct VotesJson<'a> {
    sentence: &'a str,
    quorate: bool,
    votes: Option<u32>,
    needed: Option<u32>,
    expected: Option<u32>,
    may_be_lost: Option<u32>,
    nodes: &'a [String],
}

#[derive(Debug, Serialize, JsonSchema)]
struct MatrixJson<'a> {
    nodes: &'a [String],
    links: Vec<MatrixLinkJson>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct MatrixLinkJson {
    link: u32,
    /// `ways[from][to]`, in the order of `nodes`; `null` from a node to itself.
    ways: Vec<Vec<Option<&'static str>>>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct OpenIncidentJson<'a> {
    number: u64,
    rule: &'a str,
    subject: &'a str,
    severity: &'static str,
    #[serde(flatten)]
    text: model::text::Text,
    cause: Option<u64>,
    is_found: bool,
    is_acknowledged: bool,
    is_silenced: bool,
}

/// Either `unknown` says why, or `bonds` holds all that the node has.
#[derive(Debug, Serialize, JsonSchema)]
struct NodeBondsJson<'a> {
    unknown: Option<&'a str>,
    bonds: Vec<BondJson<'a>>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct BondJson<'a> {
    name: &'a str,
    mode: Option<&'a str>,
    ports: u32,
    ports_up: u32,
    ports_unknown: u32,
    wrong: &'a [String],
    sentence: &'a str,
}

#[derive(Debug, Serialize, JsonSchema)]
struct NodeStatusJson<'a> {
    node: &'a str,
    standing: &'static str,
    heard_ago_ms: Option<u64>,
    agent_version: Option<&'a str>,
    skew_ms: Option<i64>,
    /// How old `quorate`, `votes`, `total_votes`, `quorum` and `links` are.
    corosync_age_ms: Option<u64>,
    quorate: Option<bool>,
    votes: Option<u32>,
    total_votes: Option<u32>,
    quorum: Option<u32>,
    links: Vec<NodeLinkJson>,
    bonds: Option<NodeBondsJson<'a>>,
    events_kept: u64,
    dropped: Option<DroppedJson>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct NodeLinkJson {
    link: u32,
    peers_connected: u32,
    peers: u32,
}

#[derive(Debug, Serialize, JsonSchema)]
struct DroppedJson {
    events: u64,
    announcements: u64,
}

/// The object of `quorate status --json`. `address`: where the collector was asked. `receivers`: to whom the alerts of a cluster go, if
/// it was told.
pub fn status<'a>(
    address: &str,
    answer: &'a v1::GetStatusResponse,
    receivers: impl Fn(&v1::ClusterStatus) -> Option<&'a v1::ListReceiversResponse>,
) -> String {
    let software = answer.collector.as_ref();
    let clusters = answer.clusters.iter();
    to_line(&StatusJson {
        collector: CollectorJson {
            address,
            store: answer.store.as_ref().map(store),
            version: software.and_then(|software| stated(&software.version)),
            newest_backup: answer
                .newest_backup_unix_s
                .and_then(|at| jiff::Timestamp::from_second(at).ok()),
        },
        clusters: clusters
            .map(|status| cluster(status, receivers(status)))
            .collect(),
    })
}

fn cluster<'a>(
    status: &'a v1::ClusterStatus,
    told: Option<&'a v1::ListReceiversResponse>,
) -> ClusterStatusJson<'a> {
    let cluster = status.cluster.as_ref();
    let open = status.incidents.iter();
    let open = open.filter(|incident| incident.closed_unix_ms.is_none());
    ClusterStatusJson {
        id: cluster.and_then(|cluster| stated(&cluster.id)),
        name: cluster.and_then(|cluster| stated(&cluster.name)),
        is_authority: status.is_authority,
        votes: status.votes.iter().map(votes).collect(),
        link_matrix: status.link_matrix.as_ref().map(matrix),
        incidents: open.map(incident).collect(),
        incident_steps_waiting: status.incident_steps_waiting,
        receivers: told.map(|told| told.receivers.as_slice()),
        given_up: told.and_then(|told| told.given_up),
        nodes: status.nodes.iter().map(node).collect(),
        findings: &status.findings,
    }
}

fn votes(word: &v1::VotesWord) -> VotesJson<'_> {
    VotesJson {
        sentence: &word.sentence,
        quorate: word.quorate,
        votes: word.votes,
        needed: word.needed,
        expected: word.expected,
        may_be_lost: word.may_be_lost,
        nodes: &word.nodes,
    }
}

fn matrix(matrix: &v1::LinkMatrix) -> MatrixJson<'_> {
    let count = matrix.nodes.len();
    let link = |ways: &v1::LinkWays| MatrixLinkJson {
        link: ways.link,
        // Without nodes there is no row.
        ways: ways
            .ways
            .chunks(count.max(1))
            .map(|row| row.iter().map(|way| self::way(*way)).collect())
            .collect(),
    };
    MatrixJson {
        nodes: &matrix.nodes,
        links: matrix.links.iter().map(link).collect(),
    }
}

fn way(way: i32) -> Option<&'static str> {
    match v1::Way::try_from(way).unwrap_or_default() {
        v1::Way::Unspecified => Some("unknown"),
        v1::Way::Connected => Some("connected"),
        v1::Way::Disconnected => Some("disconnected"),
        v1::Way::NotConfigured => Some("not_configured"),
        v1::Way::Self_ => None,
    }
}

fn incident(one: &v1::Incident) -> OpenIncidentJson<'_> {
    OpenIncidentJson {
        number: one.number,
        rule: &one.rule,
        subject: &one.subject,
        severity: severity(one.severity()),
        text: one.text(),
        cause: one.cause,
        is_found: one.is_found,
        is_acknowledged: one.acknowledgement.is_some(),
        is_silenced: one.silence.is_some(),
    }
}

fn bond(bond: &v1::BondStatus) -> BondJson<'_> {
    BondJson {
        name: &bond.name,
        mode: stated(&bond.mode),
        ports: bond.ports,
        ports_up: bond.ports_up,
        ports_unknown: bond.ports_unknown,
        wrong: &bond.wrong,
        sentence: &bond.sentence,
    }
}

fn bonds(status: &v1::BondsStatus) -> NodeBondsJson<'_> {
    NodeBondsJson {
        unknown: stated(&status.unknown),
        bonds: status.bonds.iter().map(bond).collect(),
    }
}

fn node(status: &v1::NodeStatus) -> NodeStatusJson<'_> {
    let link = |link: &v1::LinkStatus| NodeLinkJson {
        link: link.link,
        peers_connected: link.peers_connected,
        peers: link.peers,
    };
    NodeStatusJson {
        node: &status.node,
        standing: match status.standing() {
            v1::Standing::Unspecified => "unknown",
            v1::Standing::Connected => "connected",
            v1::Standing::Silent => "silent",
            v1::Standing::NeverHeard => "never_heard",
            v1::Standing::Revoked => "revoked",
        },
        heard_ago_ms: status.heard_ago_ms,
        agent_version: stated(&status.agent_version),
        skew_ms: status.skew_ms,
        corosync_age_ms: status.corosync_age_ms,
        quorate: status.quorate,
        votes: status.votes,
        total_votes: status.total_votes,
        quorum: status.quorum,
        links: status.links.iter().map(link).collect(),
        bonds: status.bonds.as_ref().map(bonds),
        events_kept: status.events_kept,
        dropped: status.dropped.as_ref().map(|dropped| DroppedJson {
            events: dropped.events,
            announcements: dropped.announcements,
        }),
    }
}

fn stated(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}

fn store(store: &v1::StoreStatus) -> StoreJson<'_> {
    let members = store.members.iter().map(|member| StoreMemberJson {
        name: &member.name,
        addresses: &member.addresses,
        is_alive: member.is_alive,
        clusters: member.clusters,
    });
    StoreJson {
        trouble: store.trouble.as_deref(),
        synchronous_standbys: stated(&store.synchronous_standbys),
        members: members.collect(),
        unanswered: store
            .elsewhere
            .iter()
            .map(|cluster| cluster.id.as_str())
            .collect(),
    }
}
