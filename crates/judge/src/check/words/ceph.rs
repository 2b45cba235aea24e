//! The objections about Ceph.

use std::collections::BTreeSet;

use facts::name::{NodeName, enumerated, first_few};
use facts::proxmox::ceph::{HealthCheck, HealthStatus, OkToStop};
use facts::shell;
use health::words::{Loss, Words};

use crate::scene::{CephDaemons, CephQuestion};

const BLOCKS: &str = "Ceph would block its clients";

pub(in crate::check) enum OnCeph<'a> {
    /// The list of daemons has this gap.
    DaemonsUnknown(Option<&'a str>),
    TooMany(&'a CephQuestion, usize),
    NotAsked(&'a CephQuestion),
    /// The queries have failed with these errors.
    NoAnswer(&'a CephQuestion, &'a [String]),
    /// Only this node has answered. The queries of the others have failed with these errors.
    OneAnswer(&'a CephQuestion, &'a NodeName, &'a [String]),
    Refused(&'a CephQuestion, &'a OkToStop),
    /// The monitors that are down, and the numbers of those that would remain and of all.
    TooFewMonitors(&'a [String], usize, usize),
    /// Ceph can still count on these daemons, which are lost.
    LossUnnoticed(&'a CephQuestion),
    LastManager,
    HealthUnknown,
    Unexplained(&'a HealthStatus),
    Check(&'a str, &'a HealthCheck),
}

impl From<OnCeph<'_>> for Words {
    fn from(objection: OnCeph<'_>) -> Self {
        let unhealthy = |cause: String| {
            Self::new(cause)
                .harm(Loss::Redundancy, "Ceph could get worse meanwhile")
                .look("Look at `ceph health detail`, and repair that first.")
        };
        match objection {
            OnCeph::DaemonsUnknown(gap) => Self::new(gap.unwrap_or("no node reports them"))
                .harm(Loss::Nothing, "Ceph's daemons are unknown")
                .look("Look at `quorate-agent snapshot` on a node with Ceph."),
            OnCeph::TooMany(question, limit) => unconfirmed(
                question,
                format!("one check asks about {limit} daemons at most"),
            ),
            OnCeph::NotAsked(question) => unconfirmed(question, "it was not asked yet".to_owned()),
            OnCeph::NoAnswer(question, errors) => unconfirmed(question, first_few(errors, 1)),
            OnCeph::OneAnswer(question, node, errors) => {
                let why = errors.first().map_or("a yes takes two", String::as_str);
                unconfirmed(question, format!("only {node} answered: {why}"))
            }
            OnCeph::Refused(question, reply) => describe_refusal(question, reply),
            OnCeph::TooFewMonitors(down, left, all) => {
                let down = enumerated(down);
                Self::new(format!(
                    "without {down}, {left} of {all} monitors would remain"
                ))
                .harm(Loss::Guests, "Ceph would lose its quorum")
                .run(down, "systemctl start ceph-mon.target")
            }
            OnCeph::LossUnnoticed(lost) => {
                Self::new(format!("Ceph may not have noticed the loss of {lost} yet"))
                    .wait("Look at `ceph -s`, and check again in a minute.")
            }
            OnCeph::LastManager => Self::new("its only manager would go down")
                .harm(Loss::Part, "Ceph could not say if more OSDs may stop")
                .look("Run `pveceph mgr create` on another node."),
            OnCeph::HealthUnknown => unhealthy("no node reports its health".to_owned()),
            OnCeph::Unexplained(status) => {
                unhealthy(format!("Ceph says {status} without a reason"))
            }
            OnCeph::Check(name, check) => {
                let muted = if check.muted { ", muted" } else { "" };
                unhealthy(format!(
                    "Ceph says \"{}\" ({name}{muted})",
                    check.summary.message
                ))
            }
        }
    }
}

/// The step is the command that asks Ceph the same question. It stops nothing.
fn unconfirmed(question: &CephQuestion, why: String) -> Words {
    let daemons = match question.what {
        CephDaemons::Mon => "mon",
        CephDaemons::Osd => "osd",
        CephDaemons::Mds => "mds",
    };
    let ask = shell!("ceph {} ok-to-stop", daemons).args(&question.ids);
    Words::new(why)
        .harm(
            Loss::Nothing,
            format!("Ceph has not agreed to stop {question}"),
        )
        .look(format!("Ask it yourself: `{ask}`."))
}

fn describe_refusal(question: &CephQuestion, reply: &OkToStop) -> Words {
    // A group can be listed twice: as inactive now, and as becoming inactive.
    let groups = BTreeSet::from_iter(&reply.inactive_pgs);
    let why = match (reply.text.trim(), groups.len()) {
        ("", 0) => "it does not say why".to_owned(),
        ("", _) => format!(
            "placement groups {} would be inactive",
            first_few(groups, 3)
        ),
        (text, _) => text.to_owned(),
    };

    let step = match question.what {
        CephDaemons::Mon => "Bring the other monitors into the quorum: see `ceph quorum_status`.",
        CephDaemons::Osd => "Wait until `ceph -s` shows all OSDs up, and all groups active+clean.",
        CephDaemons::Mds => "Start a standby on another node: `pveceph mds create`.",
    };
    let words = Words::new(format!("Ceph refuses to stop {question}: {why}"));
    words.harm(Loss::Guests, BLOCKS).look(step)
}
