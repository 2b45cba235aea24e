//! The objections about a target's return, about missing readings, and about other people's work.

use core::net::IpAddr;

use facts::name::list::listed;
use facts::name::{NodeName, first_few};
use facts::report::Family;
use facts::shell;
use health::cluster::FreshNode;
use health::words::{Loss, Words};
use health::world::input::{Gap, Input};

use super::cluster::declare;
use super::{TWO_NODES_DOWN, ask_agent};
use crate::maintenance::record::Maintenance;
use crate::maintenance::record::canary::Regression;

pub(in crate::check) enum OnReturn<'a> {
    Silent(&'a NodeName),
    SilentAndOut(&'a NodeName),
    FirewallStarts(&'a NodeName, &'a str),
    CardsRenamedAtBoot(&'a NodeName),
    UnpredictableEdits(&'a NodeName),
    NothingPrepared(&'a [&'a NodeName]),
    SameAddress([&'a NodeName; 2], IpAddr),
    UpdateFailed(&'a Regression),
}

impl From<OnReturn<'_>> for Words {
    fn from(objection: OnReturn<'_>) -> Self {
        let might_be_cut_off = |node, cause: String| {
            Self::new(cause).harm(Loss::Later, format!("{node} might lose its network"))
        };
        match objection {
            OnReturn::Silent(node) => Self::new(format!("the agent on {node} does not report"))
                .read(node, "systemctl status quorate-agent"),
            OnReturn::SilentAndOut(node) => Self::new(format!(
                "{node} does not report, and its guests may still run"
            ))
            .look(format!(
                "Look at its console. If it is off or hangs, begin with `--override {node}`."
            )),
            OnReturn::FirewallStarts(node, unit) => {
                let start = shell!("systemctl start {}", unit);
                might_be_cut_off(
                    node,
                    "its firewall is stopped now, but starts at boot".to_owned(),
                )
                .look(format!(
                    "Try the rules with a console at hand: `{start}` on {node}."
                ))
            }
            OnReturn::CardsRenamedAtBoot(node) => might_be_cut_off(
                node,
                "its cards get their new names only at a boot".to_owned(),
            )
            .look(format!("Reboot {node} instead of applying the files.")),
            OnReturn::UnpredictableEdits(node) => {
                let cause = "its network files are edited, and Quorate cannot predict the effect";
                might_be_cut_off(node, cause.to_owned())
                    .look(format!("Have the console of {node} at hand."))
            }
            OnReturn::NothingPrepared(nodes) => Self::new(format!(
                "no change is prepared on {}, so only a reload is judged",
                listed(nodes)
            ))
            .harm(
                Loss::Later,
                "later edits, or SDN's Apply, could cut off all nodes",
            )
            .look("Prepare the change first, then check again."),
            OnReturn::SameAddress([one, other], address) => {
                Self::new(format!("their new files both have {address}"))
                    .harm(
                        Loss::Service,
                        format!("{one} and {other} would share an address"),
                    )
                    .look(format!("Give {other} another address."))
            }
            OnReturn::UpdateFailed(update) => Self::new(update.news().to_string())
                .harm(Loss::Node, "the same update could break this node")
                .look("Find the cause first: see `quorate explain update-failed`."),
        }
    }
}

pub(in crate::check) enum OnReadings<'a> {
    Missing(&'a FreshNode<'a>, Family),
    /// A node that stays up lacks these inputs, or a part of them.
    OfPeer(&'a FreshNode<'a>, &'a [Family]),
    GuestsLeftOut(&'a NodeName),
    CorosyncStart(&'a NodeName, Option<&'a String>),
    /// The votes as `pvecm status` counts them, and as the agent does.
    Votes(&'a NodeName, &'a str, &'a str),
    HaUnconfirmed(&'a NodeName),
    /// Only this node was asked.
    OwnWord(&'a NodeName),
}

impl From<OnReadings<'_>> for Words {
    fn from(objection: OnReadings<'_>) -> Self {
        match objection {
            OnReadings::Missing(node, family) => with_step(describe_gap(node, family), node),
            OnReadings::OfPeer(node, families) => {
                let inputs = families.iter().map(|&family| Input::of(family).name);
                let (name, inputs) = (node.name(), first_few(inputs, 3));
                let words = Self::new(format!("{name} does not fully report its {inputs}"));
                with_step(
                    words.harm(Loss::Later, format!("{name} could be failing unseen")),
                    node,
                )
            }
            OnReadings::GuestsLeftOut(node) => ask_agent(
                Self::new(format!("{node} reports only a part of its guests")),
                node,
            ),
            OnReadings::CorosyncStart(node, error) => {
                let harm = format!("{node} cannot check if corosync would start");
                let words = Self::new(error.map_or("it has no corosync.conf", String::as_str));
                ask_agent(words.harm(Loss::Nothing, harm), node)
            }
            OnReadings::Votes(node, tool, agent) => {
                Self::new(format!("{tool} for `pvecm status`, {agent} for the agent"))
                    .harm(Loss::Later, format!("{node} might count its votes wrongly"))
                    .read(node, "pvecm status")
            }
            OnReadings::HaUnconfirmed(node) => {
                Self::new(format!("no quorate node confirms the HA state of {node}"))
                    .read(node, "ha-manager status")
            }
            OnReadings::OwnWord(node) => Self::new(format!("only {node} itself was asked"))
                .harm(Loss::Later, "somebody could be working on another node")
                .look("Ask your colleagues, and look at the other nodes."),
        }
    }
}

fn describe_gap(node: &FreshNode<'_>, family: Family) -> Words {
    let (name, what) = (node.name(), Input::of(family).name);
    match Gap::of(node, family) {
        Some(Gap::Failed(error)) => Words::new(error.detail.as_str())
            .harm(Loss::Nothing, format!("{name} cannot read its {what}")),
        Some(Gap::Stale) => Words::new(format!("{name} last reported its {what} too long ago")),
        Some(gap) if gap.is_mismatch() => Words::new(gap.to_string()).harm(
            Loss::Nothing,
            format!("only a part of the {what} of {name} is known"),
        ),
        Some(Gap::Partial(_)) => Words::new(format!("{name} reports only a part of its {what}"))
            .harm(Loss::Nothing, format!("a fault could hide on {name}")),
        Some(Gap::NeverSent) | None => Words::new(format!("{name} does not report its {what}")),
    }
}

fn with_step(words: Words, node: &FreshNode<'_>) -> Words {
    let name = node.name();
    if node.gaps().iter().any(|(_, gap)| gap.is_mismatch()) {
        return words.look(format!(
            "Give {name} and the collector the same version: `quorate install`."
        ));
    }
    ask_agent(words, name)
}

pub(crate) enum OnWork<'a> {
    /// The cluster has these nodes, and not the one that was asked for.
    NoSuchNode(&'a NodeName, &'a [&'a NodeName]),
    NoTarget,
    RecordsUnread,
    Held(&'a Maintenance),
    Withdrawn(&'a Maintenance),
    ForOthers(&'a Maintenance),
    NotYours(&'a Maintenance),
    CollectorOn(&'a NodeName),
    CollectorPerhapsOn(&'a NodeName),
}

impl From<OnWork<'_>> for Words {
    fn from(objection: OnWork<'_>) -> Self {
        let about = |work: &Maintenance, cause: String| Self::new(cause).by(work.people());
        let ask_owner = |work: &Maintenance| {
            format!(
                "Ask its owner. If nobody works on it, run `{}`.",
                work.break_command()
            )
        };
        match objection {
            OnWork::NoSuchNode(node, known) => Self::new(format!("the cluster has no node {node}"))
                .look(format!("Its nodes are {}.", listed(known))),
            OnWork::NoTarget => Self::new("no node is named"),
            OnWork::RecordsUnread => Self::new("the collector cannot read who is in maintenance")
                .read("the collector", "journalctl -u quorate-collector"),
            OnWork::Held(work) => {
                let harm = match work.grant.switch {
                    Some(_) => "two parts would be down at once",
                    None => TWO_NODES_DOWN,
                };
                about(
                    work,
                    format!("the maintenance of {} is not finished", work.names()),
                )
                .harm(Loss::Node, harm)
                .wait(ask_owner(work))
            }
            OnWork::Withdrawn(work) => about(work, work.withdrawn_because.clone())
                .harm(
                    Loss::Node,
                    format!("the maintenance of {} is no longer safe", work.names()),
                )
                .look(format!(
                    "Run `{}`, repair that, and begin again.",
                    work.end_command()
                )),
            OnWork::ForOthers(work) => about(
                work,
                format!("the open maintenance is for {}", work.names()),
            ),
            OnWork::NotYours(work) => {
                about(work, "its owner could still be working".to_owned()).look(ask_owner(work))
            }
            OnWork::CollectorOn(node) => Self::new(format!("this collector runs on {node}"))
                .harm(Loss::Part, "Quorate would go down too")
                .look(format!(
                    "Move the collector off {node}, ideally out of the cluster."
                )),
            OnWork::CollectorPerhapsOn(node) => {
                Self::new(format!("this collector might run on {node}")).look(declare("collector"))
            }
        }
    }
}
