//! Corrupts data in a node's report: removes it, ages it, or makes it contradict the other nodes.

use fastrand::Rng;

use super::draw;
use super::fault::known_mut;
use super::situation::guest_of;
use crate::testing::{ClusterFixture, node_name};
use facts::corosync::Corosync;
use facts::report::read_error::ReadError;
use facts::report::reading::{ReadProblem, Reading};
use facts::report::{Fact, Facts as _, Family, NodeReport};
use health::cluster::ConnectionState;
use health::cluster::limit_ms;

#[derive(Debug, Clone, Copy)]
pub(super) enum Spoiling {
    Forget(Family),
    Fail(Family),
    /// A part of the fact could not be read.
    Flaw(Family),
    Age(Family),
    Silence(ConnectionState),
    /// The node is connected, but has sent nothing for a while.
    SayNothing,
    Contradict(Word),
}

/// The value in which a node contradicts the others.
#[derive(Debug, Clone, Copy)]
pub(super) enum Word {
    Members,
    VotesOfMember,
    TotalVotes,
    Needed,
    Expected,
    Quorate,
    LinkState,
    Power,
    BootId,
    GuestToo,
    QnetdToo,
    Nodelist,
}

const WORDS: &[Word] = &[
    Word::Members,
    Word::VotesOfMember,
    Word::TotalVotes,
    Word::Needed,
    Word::Expected,
    Word::Quorate,
    Word::LinkState,
    Word::Power,
    Word::BootId,
    Word::GuestToo,
    Word::QnetdToo,
    Word::Nodelist,
];

impl Spoiling {
    pub(super) fn random(random: &mut Rng) -> Self {
        let family = draw::family(random);
        match random.u32(0..8) {
            0 | 1 => Self::of(random, family),
            2 => {
                let all = [
                    ConnectionState::Silent,
                    ConnectionState::NeverHeard,
                    ConnectionState::Revoked,
                ];
                Self::Silence(all[random.usize(..all.len())])
            }
            3 => Self::SayNothing,
            _ => Self::Contradict(WORDS[random.usize(..WORDS.len())]),
        }
    }

    pub(super) fn of(random: &mut Rng, family: Family) -> Self {
        match random.u32(0..4) {
            0 => Self::Forget(family),
            1 => Self::Fail(family),
            2 => Self::Flaw(family),
            _ => Self::Age(family),
        }
    }

    /// Corrupts the report of node `id`. If the corruption is a false statement, it is about node
    /// `other`.
    pub(super) fn spoil(self, random: &mut Rng, fixture: &mut ClusterFixture, id: u32, other: u32) {
        let name = node_name(id);
        match self {
            Self::Forget(family) => {
                replace(fixture, id, |_| family.never_heard());
            }
            Self::Fail(family) => {
                replace(fixture, id, |_| {
                    family.failed(ReadError::other("it could not be read"))
                });
            }
            Self::Flaw(family) => replace(fixture, id, |report| flawed(&report.fact(family))),
            Self::Age(family) => {
                let limit = limit_ms(family).cast_signed();
                let read_at_ms = fixture.now.mono_ms.cast_signed() - limit - 1;
                let node = fixture.cluster.nodes.get_mut(&name).unwrap();
                std::sync::Arc::make_mut(&mut std::sync::Arc::make_mut(node).seen.facts)
                    .get_mut(&family)
                    .unwrap()
                    .read_at_ms = read_at_ms;
            }
            Self::Silence(connection) => {
                fixture.connection(name.as_str(), connection);
            }
            Self::SayNothing => {
                let node = fixture.base.cluster.nodes.get_mut(&name).unwrap();
                std::sync::Arc::make_mut(node).seen.heard_at_ms =
                    Some(fixture.base.now.mono_ms - 9_000);
            }
            Self::Contradict(Word::BootId) => {
                fixture.reboot(name.as_str());
                fixture.edit(name.as_str(), |report| {
                    if let Some(power) = known_mut(&mut report.power) {
                        power.boot_id = Some(format!("boot-{other}"));
                    }
                });
            }
            Self::Contradict(Word::LinkState) => deny_a_link(fixture, id, other),
            Self::Contradict(word) => {
                fixture.edit(name.as_str(), |report| {
                    contradict(word, random, other, report);
                });
            }
        }
    }
}

fn replace(fixture: &mut ClusterFixture, id: u32, by: impl FnOnce(&NodeReport) -> Fact) {
    fixture.edit(node_name(id).as_str(), |report| {
        let fact = by(report);
        report.replace(fact);
    });
}

fn flawed(fact: &Fact) -> Fact {
    match fact.to_json() {
        Reading::Known {
            value,
            at,
            mut problems,
        } => {
            problems.push(ReadProblem::whole("etc/pve", "it could not be read"));
            let family = fact.family();
            family.known(&value.to_string(), at, problems).unwrap()
        }
        Reading::Failed(_) | Reading::Absent | Reading::NeverHeard => fact.clone(),
    }
}

fn contradict(word: Word, random: &mut Rng, other: u32, report: &mut NodeReport) {
    match word {
        Word::Power => {
            if let Some(power) = known_mut(&mut report.power) {
                power.state = draw::going(random);
            }
        }
        Word::GuestToo => {
            if let Some(guests) = known_mut(&mut report.guests) {
                guests.here.push(super::super::guest(guest_of(other)));
            }
        }
        Word::QnetdToo => {
            if let Some(guests) = known_mut(&mut report.guests) {
                guests.with_qnetd = Some(guest_of(other));
            }
        }
        Word::Nodelist => {
            let files = known_mut(&mut report.corosync_conf);
            if let Some(conf) = files.and_then(|files| files.local.as_mut()) {
                conf.nodes.retain(|node| node.node_id != Some(other));
                conf.totem.config_version = conf.totem.config_version.map(|version| version + 1);
            }
        }
        _ => {
            if let Some(corosync) = known_mut(&mut report.corosync) {
                miscount(word, random, other, corosync);
            }
        }
    }
}

fn miscount(word: Word, random: &mut Rng, other: u32, corosync: &mut Corosync) {
    let more = random.bool();
    let wrong = |number: &mut Option<u32>| {
        *number = number.map(|is| if more { is + 1 } else { is.saturating_sub(1) });
    };
    match word {
        Word::TotalVotes => wrong(&mut corosync.total_votes),
        Word::Needed => wrong(&mut corosync.quorum),
        Word::Expected => wrong(&mut corosync.expected_votes),
        Word::Quorate => corosync.quorate = corosync.quorate.map(|is| !is),
        Word::VotesOfMember => {
            let rows = corosync.members.iter_mut().flatten();
            for row in rows.filter(|row| row.node_id == other) {
                row.votes = Some(if more { 2 } else { 0 });
            }
        }
        _ => {
            let Some(members) = &mut corosync.members else {
                return;
            };
            let had = members.len();
            members.retain(|row| row.node_id != other);
            if members.len() == had {
                let row = members[0].clone();
                members.push(facts::corosync::Member {
                    node_id: other,
                    local: Some(false),
                    ..row
                });
            }
        }
    }
}

/// Flips a link's state, but only if the other end reports too. Otherwise nobody is contradicted.
fn deny_a_link(fixture: &mut ClusterFixture, id: u32, other: u32) {
    let scene = fixture.scene();
    let is_reported = scene
        .node(&node_name(other))
        .is_some_and(|node| node.corosync().is_some());
    if other == id || !is_reported {
        return;
    }
    fixture.edit(node_name(id).as_str(), |report| {
        let links = known_mut(&mut report.corosync).and_then(|it| it.links.as_mut());
        let first = links.and_then(|links| links.first_mut());
        let peers = first.and_then(|link| link.peers.as_mut());
        for peer in peers.into_iter().flatten() {
            if peer.node_id == other {
                peer.connected = peer.connected.map(|is| !is);
            }
        }
    });
}
