//! The objections about votes, and about the other members.

use std::fmt::Display;

use facts::name::NodeName;
use facts::name::list::listed;
use facts::shell;
use facts::system::power::PowerState;
use health::whatif::{Outcome, Partition};
use health::words::{Loss, Words};

use super::{SETTLE, TWO_NODES_DOWN};
use crate::request::Request;

pub(in crate::check) enum OnVotes<'a> {
    NoNodeLeft,
    /// A node that judges itself has no quorum.
    NotQuorate(&'a Request),
    Unpredictable(&'a dyn Display),
    NoWitness,
    OneWitness(&'a NodeName),
    Disagreement(&'a NodeName, &'a NodeName),
    NodelistsDiffer,
    /// This is the largest part that remains. The flag says whether all votes are there now.
    TooFew(&'a Request, &'a Outcome, &'a Partition, bool),
    CutOff(&'a Request, &'a Outcome, &'a Partition),
    NoneToSpare(&'a dyn Display),
    SlowRegrouping(&'a Outcome, u64),
    /// This is the outcome if the requested switches keep their links up, and pass nothing.
    MuteSwitch(&'a Request, &'a Outcome),
    /// It has the outcome if that costs quorum.
    QdeviceOn(&'a NodeName, Option<&'a Outcome>),
    QdeviceUnplaced(&'a Request),
}

impl From<OnVotes<'_>> for Words {
    fn from(objection: OnVotes<'_>) -> Self {
        let count = |cause: String| Self::new(cause).look("Count them yourself: `pvecm status`.");
        match objection {
            OnVotes::NoNodeLeft => Self::new("no node would be left")
                .loses(Loss::Quorum)
                .look("Take down one node at a time."),
            OnVotes::NotQuorate(request) => count(format!(
                "{} has no quorum, and sees no votes",
                request.names()
            )),
            OnVotes::Unpredictable(why) => {
                count(why.to_string()).harm(Loss::Nothing, "the votes are uncertain")
            }
            OnVotes::NoWitness => count("no other node reports the votes".to_owned()),
            OnVotes::OneWitness(node) => count(format!("only {node} reports the votes")),
            OnVotes::Disagreement(one, other) => {
                Self::new(format!("{one} and {other} disagree about the votes")).wait(SETTLE)
            }
            OnVotes::NodelistsDiffer => Self::new("the nodes' nodelists differ").wait(SETTLE),
            OnVotes::TooFew(request, outcome, left, are_all_there) => {
                with_harm_of(outcome, too_few(request, outcome, left, are_all_there))
            }
            OnVotes::CutOff(request, outcome, part) => {
                let (nodes, names) = (listed(&part.nodes), request.names());
                let words = Self::new(format!("corosync reaches {nodes} only through {names}"));
                with_harm_of(outcome, words).look(format!("Give {nodes} a second path first."))
            }
            OnVotes::NoneToSpare(votes) => Self::new(votes.to_string())
                .harm(Loss::Quorum, "one more failure would cost quorum")
                .look("Have more nodes up meanwhile, if you can."),
            OnVotes::SlowRegrouping(outcome, ms) => {
                let words = Self::new(format!("corosync needs {} s to regroup", ms / 1_000))
                    .look("Set `token_coefficient: 125` in the totem section of corosync.conf.");
                match listed(outcome.fencing.iter().map(|reset| &reset.node)).as_str() {
                    "" => words.harm(Loss::Service, "a crash would block /etc/pve for long"),
                    nodes => words.harm(Loss::Reset, format!("a crash could reset {nodes}")),
                }
            }
            OnVotes::MuteSwitch(request, outcome) => {
                let harm = match listed(outcome.fencing.iter().map(|it| &it.node)).as_str() {
                    "" => "nodes could lose quorum".to_owned(),
                    nodes => format!("{nodes} could lose quorum and reset"),
                };
                let names = request.names();
                Self::new(format!(
                    "{names} can keep its links up and pass nothing while it boots"
                ))
                .harm(outcome.quorum_loss(), harm)
                .look("Once it is off, keep its cables out or its ports down until it has booted.")
            }
            OnVotes::QdeviceOn(node, outcome) => {
                let words = Self::new(format!("qnetd seems to run on {node}"))
                    .look("Move qnetd to a machine outside the cluster.");
                match outcome {
                    Some(outcome) => with_harm_of(outcome, words),
                    None => words.harm(Loss::Redundancy, "the qdevice's vote would go too"),
                }
            }
            OnVotes::QdeviceUnplaced(request) => Self::new(format!(
                "the qdevice might go down with {}",
                request.names()
            ))
            .harm(Loss::Quorum, "the cluster could lose quorum")
            .look(declare("qdevice")),
        }
    }
}

fn with_harm_of(outcome: &Outcome, words: Words) -> Words {
    // Nodes that have no quorum now lose none.
    match outcome.harm.as_str() {
        "" => words.harm(Loss::Quorum, "the cluster would have no quorum"),
        harm => words.harm(outcome.quorum_loss(), harm),
    }
}

fn too_few(request: &Request, outcome: &Outcome, left: &Partition, are_all_there: bool) -> Words {
    let (votes, expected, needed) = (left.votes, left.expected, left.needed);
    let words = Words::new(format!(
        "{votes} of {expected} votes would remain, {needed} needed"
    ));
    if !are_all_there {
        words.look("Bring back the missing votes first: `pvecm status` shows who votes.")
    } else if !request.elements.is_empty() {
        Words::new(format!("corosync has no path without {}", request.names()))
            .look("Give corosync a second link on another switch first.")
    } else if outcome.partitions.len() > 1 {
        Words::new(format!(
            "the others reach each other only through {}",
            request.names()
        ))
        .look("Give them a direct link first, or repair it.")
    } else if request.nodes.len() > 1 {
        words.look("Take down fewer nodes at a time.")
    } else {
        words.look("Add a QDevice first. `quorate explain votes` also shows a way without.")
    }
}

/// Returns the step that tells the collector where a service runs.
pub(super) fn declare(service: &str) -> String {
    format!(
        "Say where it runs in collector.toml: `[[dependency]]`, `service = \"{service}\"`, and \
         `on = \"external\"`, `\"guest ID\"` or a node. Then reload the collector."
    )
}

pub(in crate::check) enum OnMembers<'a> {
    Unconfirmed(&'a NodeName),
    Down(&'a NodeName),
    /// The work is on a switch. The flag says whether the node's guests can depend on that unseen.
    DownBesideSwitch(&'a NodeName, bool),
    SilentAgents(&'a [&'a NodeName]),
    ShutDown(&'a NodeName),
    /// The flag says whether it is a target.
    Power(&'a NodeName, PowerState, bool),
    JustBack(&'a NodeName),
    InHaMaintenance(&'a NodeName),
}

impl From<OnMembers<'_>> for Words {
    fn from(objection: OnMembers<'_>) -> Self {
        let down = |node| {
            Self::new(format!("{node} is down or cut off")).look(format!(
                "Check the power, the console and the cables of {node}."
            ))
        };
        match objection {
            OnMembers::Unconfirmed(node) => {
                Self::new(format!("the nodes do not confirm that {node} is a member")).wait(SETTLE)
            }
            OnMembers::Down(node) => down(node).harm(Loss::Node, TWO_NODES_DOWN),
            OnMembers::DownBesideSwitch(node, true) => down(node).harm(
                Loss::Guests,
                format!("guests on {node} could lose their network"),
            ),
            OnMembers::DownBesideSwitch(node, false) => {
                down(node).harm(Loss::Redundancy, "two parts would be down at once")
            }
            OnMembers::SilentAgents(nodes) => {
                let nodes = listed(nodes);
                Self::new(format!("no agent reports from {nodes}"))
                    .harm(Loss::Later, format!("{nodes} could be failing unseen"))
                    .read(nodes, "systemctl status quorate-agent")
            }
            OnMembers::ShutDown(node) => Self::new(format!("{node} shut down and is not back yet"))
                .harm(Loss::Node, TWO_NODES_DOWN)
                .wait(format!("Wait until {node} is back and healthy.")),
            OnMembers::Power(node, state, true) => describe_power(node, state),
            OnMembers::Power(node, state @ (PowerState::Running | PowerState::Unknown), false) => {
                describe_power(node, state).harm(Loss::Node, "two nodes could be down at once")
            }
            OnMembers::Power(node, state, false) => {
                describe_power(node, state).harm(Loss::Node, TWO_NODES_DOWN)
            }
            OnMembers::JustBack(node) => Self::new(format!(
                "{node} is just back, with an old copy of HA's state"
            ))
            .harm(Loss::Guests, "HA might not move the guests")
            .wait("Check again in 10 s."),
            OnMembers::InHaMaintenance(node) => {
                let end = shell!("ha-manager crm-command node-maintenance disable {}", node);
                Self::new(format!("{node} is in HA maintenance"))
                    .harm(Loss::Node, "two nodes could be down at once")
                    .look(format!(
                        "Ask who works on {node}. If nobody does, run `{end}`."
                    ))
            }
        }
    }
}

fn describe_power(node: &NodeName, state: PowerState) -> Words {
    match state {
        PowerState::ShuttingDown => Words::new(format!("{node} is shutting down"))
            .wait(format!("Wait until {node} is back and healthy.")),
        PowerState::ShutdownScheduled => {
            Words::new(format!("a shutdown of {node} is scheduled")).run(node, "shutdown -c")
        }
        PowerState::Booting => {
            Words::new(format!("{node} has not finished booting")).read(node, "systemctl list-jobs")
        }
        PowerState::Running | PowerState::Unknown => super::ask_agent(
            Words::new(format!("{node} does not report its boot state")),
            node,
        ),
    }
}
