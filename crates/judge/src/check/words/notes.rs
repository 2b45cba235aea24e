//! What a verdict says although nothing speaks against the action. A note is one sentence.

use std::collections::BTreeSet;
use std::fmt::Display;

use facts::name::list::listed;
use facts::name::{NodeName, first_few};
use health::element::purpose::{self, Purpose};
use health::state::Guest;
use health::state::proof::Proof;
use health::whatif::NetworkLoss;
use health::words::Words;

use crate::forecast::placement::{Fate, GuestOutcome, Obstacle, Transfer, Unproven};
use crate::maintenance::record::Maintenance;
use crate::request::{Action, Request};
use crate::scene::{CephDaemons, CephQuestion};

/// The number of guests that one line names. The evidence has the others.
const MAX_NAMED: usize = 3;

pub(in crate::check) enum Note<'a> {
    Votes(&'a dyn Display),
    /// The failure of any of these nodes would cost quorum. All count if there are none.
    LastVotes(&'a [&'a NodeName]),
    LinkDown(&'a NetworkLoss),
    NobodyDepends(&'a Request),
    PathsKept,
    BriefLosses,
    CephAgrees(&'a CephQuestion),
    Fate(Fate, Action, &'a [&'a GuestOutcome]),
    /// The first of so many guests that no migration can move.
    Tied(&'a Guest, &'a Obstacle, usize),
    InError(&'a str),
    CanDisarm,
    HarmlessChange(&'a NodeName),
    CanUndo,
    OwnMaintenance(&'a Maintenance),
}

impl From<Note<'_>> for Words {
    fn from(note: Note<'_>) -> Self {
        Self::new(match note {
            Note::Votes(votes) => votes.to_string(),
            Note::LastVotes([]) => "if another node fails meanwhile, quorum is lost".to_owned(),
            Note::LastVotes(nodes) => {
                format!(
                    "if one of {} fails meanwhile, quorum is lost",
                    listed(nodes)
                )
            }
            Note::LinkDown(loss) => {
                let nodes = listed(loss.nodes.iter().chain(&loss.perhaps));
                format!("corosync link {} is down meanwhile on {nodes}", loss.link)
            }
            Note::NobodyDepends(request) => format!("no other node depends on {}", request.names()),
            Note::PathsKept => "every node keeps a path to its storages and networks".to_owned(),
            Note::BriefLosses => "no running guest loses a path for long".to_owned(),
            Note::CephAgrees(question) => match question.what {
                CephDaemons::Mon => format!("Ceph keeps its own quorum without {question}"),
                CephDaemons::Osd => format!("Ceph I/O goes on without {question}"),
                CephDaemons::Mds => format!("CephFS stays available without {question}"),
            },
            Note::Fate(fate, action, guests) => return describe_fate(fate, action, guests),
            Note::Tied(guest, obstacle, count) => {
                format!("{count} cannot migrate to any other node: {guest}, because {obstacle}")
            }
            Note::InError(id) => format!("{id} is in state error, so HA does not move it"),
            Note::CanDisarm => {
                return Self::new("a disarmed HA resets no node, and recovers no guest").look(
                    "Run `ha-manager crm-command disarm-ha freeze` first, and `arm-ha` afterwards.",
                );
            }
            Note::HarmlessChange(node) => {
                format!("this applies the pending changes of {node}, which touch no path in use")
            }
            Note::CanUndo => {
                "a change can undo itself: see /usr/share/doc/quorate/network-changes.md".to_owned()
            }
            Note::OwnMaintenance(work) => {
                return Self::new("this is your own maintenance").by(work.people());
            }
        })
    }
}

fn describe_fate(fate: Fate, action: Action, all: &[&GuestOutcome]) -> Words {
    let (one, several) = match fate {
        Fate::Moves(Transfer::Live) => ("moves by HA", "move by HA"),
        Fate::Moves(Transfer::Recovery) if action != Action::Shutdown => (
            "restarts on another node unless its own is back first",
            "restart on other nodes unless their own is back first",
        ),
        Fate::Moves(_) => ("restarts on another node", "restart on other nodes"),
        Fate::Frozen => (
            "stays down until its node is back",
            "stay down until their node is back",
        ),
        Fate::StartsAtBoot => (
            "stops and starts again at boot",
            "stop and start again at boot",
        ),
        Fate::StaysOff => (
            "stops and will not start again by itself",
            "stop and will not start again by themselves",
        ),
        Fate::Unknown | Fate::Stuck | Fate::Fails(_) => (
            "stops and might not start again",
            "stop and might not start again",
        ),
    };

    let what = format!(
        "{} {}",
        all.len(),
        if all.len() == 1 { one } else { several }
    );
    let words = Words::new(format!(
        "{what}: {}",
        first_few(all.iter().map(|it| &it.guest), MAX_NAMED)
    ));
    match fate {
        Fate::Moves(Transfer::Live) => Words::new(what),
        Fate::Frozen => words.look(
            "To keep them running, first run `ha-manager crm-command node-maintenance enable NODE`.",
        ),
        _ => words,
    }
}

/// Something that a verdict does not cover, as a noun phrase.
pub(in crate::check) enum Gap<'a> {
    /// A simulation or a comparison of versions has named it.
    Named(&'a str),
    Input(&'a str, &'a [&'a NodeName]),
    InsecureMigration,
    UntriedLogins(&'a NodeName),
    EarlierLogins(&'a NodeName),
    /// These paths have worked, but their proof would not show every fault on a switch.
    Untested(Proof, &'a [&'a Unproven]),
    Answers(&'a [&'a NodeName]),
    Filters(&'a [&'a NodeName]),
    Edits(&'a NodeName),
    RouteToQnetd,
    CollectorPlace(&'a Request),
}

impl From<Gap<'_>> for Words {
    fn from(gap: Gap<'_>) -> Self {
        Self::new(match gap {
            Gap::Named(what) => what.to_owned(),
            Gap::Input(what, nodes) => format!("the {what} of {}", listed(nodes)),
            Gap::InsecureMigration => "ports 60000-60050 for insecure migration".to_owned(),
            Gap::UntriedLogins(node) => {
                format!("the ssh logins for migrations from {node}, which only a check tries")
            }
            Gap::EarlierLogins(node) => {
                format!("changes to ssh since the last test logins from {node}")
            }
            Gap::Untested(proof, paths) => {
                let nodes = listed(BTreeSet::from_iter(paths.iter().map(|path| &path.node)));
                let all: BTreeSet<&Purpose> = paths.iter().map(|path| &path.purpose).collect();
                let networks = purpose::listed(all);
                match proof {
                    Proof::Routed => format!("the routing of {networks} on {nodes}"),
                    Proof::Unmeasured => format!("packet loss in {networks} on {nodes}"),
                    _ => format!("switch changes since {networks} last had traffic on {nodes}"),
                }
            }
            Gap::Answers(nodes) => format!("whether guests get answers on {}", listed(nodes)),
            Gap::Filters(nodes) => {
                format!("what the packet filter on {} does to guests", listed(nodes))
            }
            Gap::Edits(node) => {
                format!("edits to hooks and uncommon options in the network files of {node}")
            }
            Gap::RouteToQnetd => {
                "whether the router to qnetd leads back to a guest with an unknown address"
                    .to_owned()
            }
            Gap::CollectorPlace(request) => {
                format!("whether quorate-collector depends on {}", request.names())
            }
        })
    }
}
