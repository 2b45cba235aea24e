//! Sample clusters as the collector would report them. The sentences come from the model.

use facts::name::{IfaceName, NodeName};
use health::element::Element;
use health::element::purpose::Purpose;
use jiff::Timestamp;
use proto::v1;
use proto::v1::failure::Part;
use views::convert::IntoMessage as _;
use views::layout::take_down::{TakeDown, TakeDownAnswer, TakeDownTarget};

pub(crate) const NOW: &str = "2026-12-23T14:08:40Z";

pub(crate) struct Sample {
    pub(crate) name: &'static str,
    pub(crate) status: v1::ClusterStatus,
    pub(crate) collector_problems: Vec<v1::Problem>,
    pub(crate) take_downs: Vec<TakeDown>,
    pub(crate) risks: v1::ListRisksResponse,
    pub(crate) maintenances: v1::ListMaintenancesResponse,
    pub(crate) history: Vec<v1::HistoryEntry>,
    pub(crate) played: v1::WhatIfResponse,
}

pub(crate) fn now() -> Timestamp {
    NOW.parse().unwrap()
}

/// The Unix time in milliseconds, `seconds` ago.
pub(crate) fn ago(seconds: i64) -> i64 {
    now().as_millisecond() - seconds * 1_000
}

pub(crate) fn all() -> Vec<Sample> {
    vec![
        healthy("healthy", &numbered(8)),
        dead_switch(),
        healthy("two", &["alpha".to_owned(), "nas".to_owned()]),
        troubled_three(),
        healthy("healthy-thirty-two", &numbered(32)),
        thirty_two(),
        empty(),
        foreign(),
    ]
}

pub(crate) fn numbered(count: usize) -> Vec<String> {
    (1..=count)
        .map(|number| format!("pve-{number:02}"))
        .collect()
}

fn node(name: &str) -> v1::NodeStatus {
    let bond = v1::BondStatus {
        name: "bond0".to_owned(),
        mode: Some("802.3ad".to_owned()),
        ports: 2,
        ports_up: 2,
        sentence: "bond0 2/2 802.3ad".to_owned(),
        state: v1::State::Working.into(),
        ..v1::BondStatus::default()
    };
    v1::NodeStatus {
        node: name.to_owned(),
        agent_state: v1::AgentState::Connected.into(),
        last_seen_ago_ms: Some(400),
        agent_version: Some("0.1.0".to_owned()),
        skew_ms: Some(-3),
        corosync_age_ms: Some(900),
        quorate: Some(true),
        membership: v1::State::Working.into(),
        bonds: Some(v1::BondsStatus {
            unknown_reason: None,
            bonds: vec![bond],
        }),
        ..v1::NodeStatus::default()
    }
}

fn votes(have: usize, all: usize, whose: String) -> v1::PartitionVotes {
    let [votes, expected] = [have, all].map(|count| u32::try_from(count).unwrap());
    let needed = expected / 2 + 1;
    let quorate = votes >= needed;
    let sentence = match (quorate, votes.checked_sub(needed)) {
        (true, Some(0)) => {
            format!("OK, {votes} of {expected} votes, {needed} needed, no vote to spare")
        }
        (true, Some(1)) => {
            format!("OK, {votes} of {expected} votes, {needed} needed, can lose 1 node")
        }
        (true, more) => format!(
            "OK, {votes} of {expected} votes, {needed} needed, can lose {} nodes",
            more.unwrap()
        ),
        (false, _) => format!("lost, {votes} of {expected} votes, {needed} needed"),
    };
    v1::PartitionVotes {
        sentence,
        quorate,
        votes: Some(votes),
        needed: Some(needed),
        expected: Some(expected),
        spare_votes: quorate.then(|| votes - needed),
        nodes: Vec::new(),
        reported_by: whose,
    }
}

fn link(number: u32, count: usize) -> v1::LinkRows {
    let state = |is_same: bool| match is_same {
        true => i32::from(v1::State::Absent),
        false => i32::from(v1::State::Working),
    };
    let row = |from: usize| v1::LinkRow {
        states: (0..count).map(|to| state(from == to)).collect(),
    };
    v1::LinkRows {
        link: number,
        rows: (0..count).map(row).collect(),
    }
}

fn set(status: &mut v1::ClusterStatus, link: usize, from: usize, to: usize, way: v1::State) {
    let matrix = status.link_matrix.as_mut().unwrap();
    matrix.links[link].rows[from].states[to] = way.into();
}

fn verdict(answer: v1::Answer, headline: &str, reasons: Vec<v1::Reason>) -> TakeDownAnswer {
    TakeDownAnswer::Verdict(v1::Verdict {
        answer: answer.into(),
        headline: headline.to_owned(),
        reasons,
        valid_ms: 30_000,
        ..v1::Verdict::default()
    })
}

/// Splits a sample text of the form `headline: detail` into its two parts.
fn parts(sample: &str) -> (String, Vec<String>) {
    let (headline, detail) = sample.split_once(": ").unwrap_or((sample, ""));
    let details = detail.split_terminator("; ").map(str::to_owned);
    (headline.to_owned(), details.collect())
}

fn reason(answer: v1::Answer, sentence: &str, remedy: &str) -> v1::Reason {
    let (headline, details) = parts(sentence);
    v1::Reason {
        kind: "redundancy".to_owned(),
        headline,
        cause: details.join("; "),
        step: remedy.lines().next().unwrap_or_default().to_owned(),
        answer: answer.into(),
        ..v1::Reason::default()
    }
}

fn switch(name: &str) -> TakeDownTarget {
    TakeDownTarget::Switch {
        id: name.to_owned(),
        name: name.to_owned(),
    }
}

fn risk(part: Part, rank: v1::Rank, consequence: &str) -> v1::Risk {
    let failure = v1::Failure::from(part);
    v1::Risk {
        guests: 0,
        premise: format!("{} fails", views::convert::parse_failure(&failure).unwrap()),
        failures: vec![failure],
        rank: rank.into(),
        worst: rank.into(),
        consequences: consequence.split("; ").map(str::to_owned).collect(),
        effect_group: consequence.bytes().map(u32::from).sum(),
    }
}

fn node_thing(name: &str) -> Element {
    Element::Node(NodeName::new(name).unwrap())
}

fn bond_thing(node: &str) -> Element {
    Element::Iface(
        NodeName::new(node).unwrap(),
        IfaceName::new("bond0").unwrap(),
    )
}

/// Gives each node a guest, and a port with a corosync link on each switch.
fn overview(nodes: &[String], switches: &[&str]) -> v1::Overview {
    let state = v1::State::Working.into();
    let mut overview = v1::Overview::default();
    let mut node = v1::NodeOverview {
        state,
        membership: state,
        is_current: true,
        ..v1::NodeOverview::default()
    };

    for (&switch, link) in switches.iter().zip(0..) {
        let (port, purpose) = (format!("eno{}", link + 3), Purpose::Corosync(link));
        overview.switches.push(v1::SwitchOverview {
            id: switch.to_owned(),
            name: switch.to_owned(),
            state,
            is_lacp_system: false,
        });
        node.needs.push(v1::NeedOverview {
            purpose: Some((&purpose).into_message()),
            name: purpose.to_string(),
            state,
            ports: vec![port.clone()],
            ..v1::NeedOverview::default()
        });
        node.ports.push(v1::PortOverview {
            port: Some(v1::NetworkPort {
                name: port,
                state,
                switch: Some(switch.to_owned()),
                ..v1::NetworkPort::default()
            }),
            switch_id: Some(switch.to_owned()),
            ..v1::PortOverview::default()
        });
    }

    for (name, id) in nodes.iter().zip(101..) {
        node.name.clone_from(name);
        node.guests = vec![v1::GuestOverview {
            id,
            name: Some(format!("web{id}")),
            state,
            ..v1::GuestOverview::default()
        }];
        overview.nodes.push(node.clone());
    }
    overview
}

/// Marks the second switch as down, and pve-07 as silent.
fn lose_switch(overview: &mut v1::Overview) {
    overview.switches[1].set_state(v1::State::Broken);
    for node in &mut overview.nodes {
        node.set_state(v1::State::Degraded);
        node.needs[1].set_state(v1::State::Broken);
        node.ports[1]
            .port
            .as_mut()
            .unwrap()
            .set_state(v1::State::Broken);
    }

    let silent = &mut overview.nodes[6];
    silent.is_current = false;
    silent.set_state(v1::State::Unspecified);
    for port in &mut silent.ports {
        let card = port.port.as_mut().unwrap();
        port.had_link = Some(card.state() == v1::State::Working);
        card.set_state(v1::State::Unspecified);
    }
}

pub(crate) fn healthy(name: &'static str, nodes: &[String]) -> Sample {
    let count = nodes.len();
    let switches: &[&str] = match count {
        0..=3 => &["switch"],
        _ => &["sw-a", "sw-b"],
    };
    let needed = count / 2 + 1;
    Sample {
        name,
        collector_problems: Vec::new(),
        status: v1::ClusterStatus {
            overview: Some(overview(nodes, switches)),
            ..status(nodes, switches.len())
        },
        take_downs: take_downs(nodes, switches),
        risks: risks(nodes, switches),
        maintenances: past_maintenances(nodes),
        history: Vec::new(),
        played: v1::WhatIfResponse {
            sentence: format!("Now quorum is there: {count} of {count} votes, {needed} needed."),
            rank: v1::Rank::Nothing.into(),
            worst: v1::Rank::Nothing.into(),
            ..v1::WhatIfResponse::default()
        },
    }
}

fn status(nodes: &[String], links: usize) -> v1::ClusterStatus {
    let count = nodes.len();
    let name = if count > 3 { "lab" } else { "home" };
    v1::ClusterStatus {
        id: "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c".to_owned(),
        name: name.to_owned(),
        is_authority: true,
        votes: vec![votes(count, count, format!("all {count} nodes agree"))],
        link_matrix: Some(v1::LinkMatrix {
            nodes: nodes.to_vec(),
            links: (0..)
                .take(links)
                .map(|number| link(number, count))
                .collect(),
        }),
        nodes: nodes.iter().map(|name| node(name)).collect(),
        problems: weak_points(count, links),
        ..v1::ClusterStatus::default()
    }
}

fn take_downs(nodes: &[String], switches: &[&str]) -> Vec<TakeDown> {
    let count = nodes.len();
    let remain = format!(
        "{} of {count} votes remain, {} needed",
        count - 1,
        count / 2 + 1
    );
    let of_node = |name: &String| {
        if count > 2 {
            let headline = format!("safe to reboot {name}");
            let reasons = vec![reason(v1::Answer::Go, &remain, "")];
            return verdict(v1::Answer::Go, &headline, reasons);
        }
        let why =
            format!("{remain}: guests on the other node keep running, but cannot start or change");
        let headline = format!("do not reboot {name}");
        let to_do = "A QDevice gives the cluster the vote that it lacks.";
        let reasons = vec![reason(v1::Answer::NoGo, &why, to_do)];
        verdict(v1::Answer::NoGo, &headline, reasons)
    };
    let of_switch = |name: &str| {
        if switches.len() > 1 {
            let headline = format!("safe to take down switch {name}");
            return verdict(v1::Answer::Go, &headline, vec![]);
        }
        let why = "corosync has no other way";
        let headline = format!("do not take down switch {name}");
        let reasons = vec![reason(v1::Answer::NoGo, why, "")];
        verdict(v1::Answer::NoGo, &headline, reasons)
    };
    let nodes = nodes.iter().map(|name| TakeDown {
        target: TakeDownTarget::Node(name.clone()),
        answer: of_node(name),
    });
    let switches = switches.iter().map(|name| TakeDown {
        target: switch(name),
        answer: of_switch(name),
    });
    nodes.chain(switches).collect()
}

/// Builds sample risks for these nodes and switches, worst first.
fn risks(nodes: &[String], switches: &[&str]) -> v1::ListRisksResponse {
    let count = nodes.len();
    let needed = count / 2 + 1;
    let mut risks = Vec::new();
    for (name, link) in switches.iter().zip(0..) {
        let lost = format!("all {count} nodes lose corosync link {link}");
        risks.push(match switches.len() {
            1 => risk(Part::Switch((*name).to_owned()), v1::Rank::QuorumLostEverywhere, &format!("{lost}; quorum is lost everywhere: the largest of {count} parts has 1 of {count} votes, {needed} needed")),
            _ => risk(Part::Switch((*name).to_owned()), v1::Rank::RedundancyLost, &format!("{lost}; quorum is kept: {count} of {count} votes, {needed} needed")),
        });
    }
    for name in nodes {
        let (rank, fate) = match count {
            2 => (v1::Rank::QuorumLostEverywhere, "lost everywhere"),
            3 => (v1::Rank::NoMargin, "kept"),
            _ => (v1::Rank::RedundancyLost, "kept"),
        };
        let votes = format!("{} of {count} votes, {needed} needed", count - 1);
        let consequence = format!("quorum is {fate}: {votes}");
        risks.push(risk(Part::Node(name.clone()), rank, &consequence));
    }
    risks.sort_by_key(|risk| std::cmp::Reverse(risk.worst));
    let edge = if count > 3 { 4 } else { 1 };
    v1::ListRisksResponse {
        simulated: u32::try_from(risks.len()).unwrap(),
        not_checked: Vec::new(),
        risks,
        margin: Some(v1::FailureMargin {
            failures: u32::try_from(edge).ok(),
            is_uncertain: false,
            example: nodes
                .iter()
                .take(edge)
                .map(|name| Part::Node(name.clone()).into())
                .collect(),
            summary: format!("Losing {edge} nodes ends quorum."),
        }),
    }
}

fn weak_points(count: usize, links: usize) -> Vec<v1::Problem> {
    let mut all = Vec::new();
    let mut add = |rule: &str, sentence: String| {
        let (headline, details) = parts(&sentence);
        all.push(v1::Problem {
            number: u64::try_from(all.len()).unwrap() + 1,
            rule: rule.to_owned(),
            subject: Some((&Element::Cluster).into_message()),
            severity: v1::Severity::Info.into(),
            headline,
            cause: details.join("; "),
            opened_unix_ms: ago(900_000),
            is_found: true,
            ..v1::Problem::default()
        });
    };
    if count.is_multiple_of(2) {
        let half = count / 2;
        add(
            "corosync-even-votes",
            format!(
                "{count} votes are an even number without a qdevice: if the network falls into two halves of {half} votes, both stop"
            ),
        );
    }
    if links == 1 {
        add(
            "corosync-single-link",
            "corosync has one link: whatever cuts it parts all nodes".to_owned(),
        );
    }
    all
}

/// An open rollout whose first node is done.
pub(crate) fn rollout(sample: &Sample) -> v1::Rollout {
    let names = Vec::from_iter(sample.take_downs.iter().take(3).map(|it| it.target.name()));
    let node = |(place, name): (usize, &&str)| v1::RolloutNode {
        name: (*name).to_owned(),
        state: match place {
            0 => v1::RolloutNodeState::Done.into(),
            _ => v1::RolloutNodeState::Waiting.into(),
        },
        detail: "12 updates".to_owned(),
        obstacles: vec![reason(v1::Answer::Warn, "vm:100 has no recent backup", "")],
        guests: vec![v1::RolloutGuest {
            label: "VM 100".to_owned(),
            sentence: "stops and starts again at boot".to_owned(),
            ..v1::RolloutGuest::default()
        }],
        differences: Vec::from_iter((place == 0).then(|| v1::Difference {
            node: (*name).to_owned(),
            sentence: match sample.name {
                "foreign" => MARKUP.to_owned(),
                _ => "eno2 is now called eno2np1".to_owned(),
            },
            is_loss: true,
        })),
        ..v1::RolloutNode::default()
    };
    v1::Rollout {
        state: v1::RolloutState::Open.into(),
        summary: "1 of 3 done".to_owned(),
        owner: "anna".to_owned(),
        reason: "updates".to_owned(),
        began_unix_ms: ago(900),
        nodes: names.iter().enumerate().map(node).collect(),
        next: names.get(1).map(|name| (*name).to_owned()),
        ..v1::Rollout::default()
    }
}

fn past_maintenances(nodes: &[String]) -> v1::ListMaintenancesResponse {
    let maintenance = |name: &String, back: i64, owner: &str, reason: &str| v1::Maintenance {
        number: 7,
        nodes: vec![name.clone()],
        owner: owner.to_owned(),
        reason: reason.to_owned(),
        began_unix_ms: ago(back),
        state: v1::MaintenanceState::Ended.into(),
        planned_s: 1_800,
        sentence: format!("{owner} works on {name} ({reason})"),
        ..v1::Maintenance::default()
    };
    v1::ListMaintenancesResponse {
        maintenances: nodes
            .iter()
            .skip(1)
            .take(1)
            .flat_map(|name| {
                [
                    maintenance(name, 30_000, "ben", "new kernel"),
                    maintenance(name, 700_000, "anna", "more memory"),
                ]
            })
            .collect(),
        ..v1::ListMaintenancesResponse::default()
    }
}

fn problem(
    number: u64,
    rule: &str,
    subject: &Element,
    severity: v1::Severity,
    sentence: &str,
) -> v1::Problem {
    let (headline, details) = parts(sentence);
    v1::Problem {
        number,
        rule: rule.to_owned(),
        subject: Some(subject.into_message()),
        severity: severity.into(),
        headline,
        cause: details.join("; "),
        opened_unix_ms: ago(389),
        is_found: true,
        ..v1::Problem::default()
    }
}

/// A cluster in which the switch of corosync's second link died six minutes ago. One node does not
/// report, and one would not come back from a reboot.
fn dead_switch() -> Sample {
    let nodes = numbered(8);
    let mut sample = healthy("dead-switch", &nodes);
    lose_link(&mut sample.status);
    sample.status.problems.extend(problems_of_switch(&nodes));
    for (take_down, place) in sample.take_downs.iter_mut().zip(0..) {
        take_down.answer = doubtful(place, take_down.target.name());
    }
    let lost = "all eight nodes lose corosync link 0; quorum is lost everywhere: the largest of 8 parts has 1 of 8 votes, 5 needed; pve-01..05 reset themselves 44 s after corosync reports the loss, at the earliest";
    let risks = &mut sample.risks.risks;
    risks.retain(|risk| !matches!(risk.failures[0].part, Some(Part::Switch(_))));
    risks.insert(
        0,
        risk(
            Part::Switch("sw-a".to_owned()),
            v1::Rank::QuorumLostEverywhere,
            lost,
        ),
    );
    lose_switch(sample.status.overview.as_mut().unwrap());
    sample.history = story(&nodes);
    let alone = |name: &String| v1::Partition {
        nodes: vec![name.clone()],
        quorate: Some(false),
        reason: "1 of 8 votes, 5 needed".to_owned(),
        ..v1::Partition::default()
    };
    let reset = |name: &String| v1::Fencing {
        node: name.clone(),
        is_armed: Some(true),
        after_s: 44,
        is_certain: true,
    };
    sample.played = v1::WhatIfResponse {
        sentence: format!("If switch sw-a dies, {lost}."),
        consequences: lost.split("; ").map(str::to_owned).collect(),
        rank: v1::Rank::QuorumLostEverywhere.into(),
        worst: v1::Rank::QuorumLostEverywhere.into(),
        partitions: nodes.iter().map(alone).collect(),
        fencing: nodes.iter().take(5).map(reset).collect(),
        explanation: vec!["switch sw-a carries corosync link 0 of all eight nodes".to_owned()],
        ..v1::WhatIfResponse::default()
    };
    sample
}

/// Changes the status so that link 1 is down, pve-07 does not report, and link 0 fails in one
/// direction between two nodes.
fn lose_link(status: &mut v1::ClusterStatus) {
    for from in 0..8 {
        for to in (0..8).filter(|to| *to != from) {
            set(status, 1, from, to, v1::State::Broken);
        }
    }
    for other in (0..8).filter(|other| *other != 6) {
        for link in 0..2 {
            set(status, link, 6, other, v1::State::Unspecified);
            set(status, link, other, 6, v1::State::Unspecified);
        }
    }
    set(status, 0, 3, 2, v1::State::Broken);
    status.nodes[6].agent_state = v1::AgentState::Silent.into();
    status.nodes[6].last_seen_ago_ms = Some(9_000);
    for bonds in status
        .nodes
        .iter_mut()
        .filter_map(|node| node.bonds.as_mut())
    {
        let bond = &mut bonds.bonds[0];
        bond.ports_up = 1;
        bond.problems = vec!["eno2 is down".to_owned()];
        bond.set_state(v1::State::Degraded);
        bond.sentence = "bond0 1/2 802.3ad degraded: eno2 is down".to_owned();
    }
}

const SWITCH_DOWN: &str = "switch sw-b is down: all 16 ports lost link (eno2, eno4 of pve-01..08); corosync link 1 is down";

fn findings_of_switch(cause: &v1::Problem, nodes: &[String]) -> Vec<v1::ProblemFinding> {
    vec![
        v1::ProblemFinding {
            rule: cause.rule.clone(),
            subjects: cause.subject.iter().cloned().collect(),
            headline: cause.headline.clone(),
            ..v1::ProblemFinding::default()
        },
        v1::ProblemFinding {
            rule: "bond-degraded".to_owned(),
            subjects: nodes
                .iter()
                .map(|name| (&bond_thing(name)).into_message())
                .collect(),
            headline: "bond0 of pve-01..08 runs on 1 of 2 ports".to_owned(),
            remarks: vec!["eno2 is down".to_owned()],
            ..v1::ProblemFinding::default()
        },
    ]
}

fn problems_of_switch(nodes: &[String]) -> Vec<v1::Problem> {
    let evidence = |name: &String| v1::Evidence {
        node: name.clone(),
        family: v1::Family::Links.into(),
        text: "eno2: no carrier; eno4: no carrier".to_owned(),
        age_ms: Some(800),
    };
    let cause = problem(
        12,
        "switch-down",
        &Element::Switch("sw-b".to_owned()),
        v1::Severity::Critical,
        SWITCH_DOWN,
    );
    let delivery = |receiver: &str, kind: v1::AlertKind, seconds: Option<i64>| v1::AlertDelivery {
        receiver: receiver.to_owned(),
        kind: kind.into(),
        at_unix_ms: seconds.map(ago),
        error: None,
    };
    let mut problems = vec![v1::Problem {
        deliveries: vec![
            delivery("ops-slack", v1::AlertKind::Opened, Some(388)),
            delivery("oncall", v1::AlertKind::Opened, Some(386)),
            delivery("ops-slack", v1::AlertKind::More, Some(9)),
            delivery("oncall", v1::AlertKind::More, None),
        ],
        step: "Check switch sw-b: its power, console and uplinks.".to_owned(),
        evidence: nodes.iter().take(3).map(evidence).collect(),
        findings: findings_of_switch(&cause, nodes),
        ..cause
    }];
    let silent = "the agent on pve-07 stopped reporting";
    problems.push(v1::Problem {
        opened_unix_ms: ago(9),
        ..problem(
            21,
            "node-silent",
            &node_thing("pve-07"),
            v1::Severity::Warning,
            silent,
        )
    });
    let over = "bond0 of pve-05 changed its port 9 times in 5 min";
    problems.push(v1::Problem {
        opened_unix_ms: ago(60_000),
        closed_unix_ms: Some(ago(55_000)),
        lasted_ms: 5_000_000,
        recovery: Some("bond0 of pve-05 is stable again".to_owned()),
        ..problem(
            11,
            "bond-flapping",
            &bond_thing("pve-05"),
            v1::Severity::Warning,
            over,
        )
    });
    problems
}

/// Returns the sample verdict for the node or switch at index `place`, while one of two switches is
/// down.
fn doubtful(place: usize, name: &str) -> TakeDownAnswer {
    let one_path = v1::Reason {
        rule: Some("switch-down".to_owned()),
        subject: Some((&Element::Switch("sw-b".to_owned())).into_message()),
        ..reason(v1::Answer::Warn, SWITCH_DOWN, "")
    };
    let note = reason(v1::Answer::Go, "7 of 8 votes remain, 5 needed", "");
    match place {
        4 => {
            let why = "pve-05 would not come back: /etc/network/interfaces names eno9, which is not there";
            let fix = "Put the name of the card that is there into /etc/network/interfaces: eno3.";
            let reasons = vec![reason(v1::Answer::NoGo, why, fix), one_path, note];
            verdict(v1::Answer::NoGo, &format!("do not reboot {name}"), reasons)
        }
        6 => {
            let why = "the agent on pve-07 is silent for 9 s";
            let headline = format!("cannot tell if {name} is safe to reboot");
            verdict(
                v1::Answer::Unknown,
                &headline,
                vec![reason(v1::Answer::Unknown, why, "")],
            )
        }
        8 => {
            let why = "without sw-a all 8 nodes lose each other: corosync has no other way";
            let headline = format!("do not take down switch {name}");
            verdict(
                v1::Answer::NoGo,
                &headline,
                vec![reason(v1::Answer::NoGo, why, "")],
            )
        }
        _ => {
            let headline = format!("risky to reboot {name}");
            verdict(v1::Answer::Warn, &headline, vec![one_path, note])
        }
    }
}

/// The nodes' events from when the switch died.
fn story(nodes: &[String]) -> Vec<v1::HistoryEntry> {
    let start = ago(390);
    let entry = |ms: i64, node: &str, source: &str, sentence: String| v1::HistoryEntry {
        stored_unix_ms: start + ms + 80,
        at_unix_ms: Some(start + ms),
        node: Some(node.to_owned()).filter(|node| !node.is_empty()),
        source: source.to_owned(),
        sentence,
        ..v1::HistoryEntry::default()
    };
    let mut story = Vec::new();
    for (name, place) in nodes.iter().zip(0..) {
        story.push(entry(
            place * 5,
            name,
            "kernel",
            "igb 0000:03:00.1 eno2: NIC Link is Down".to_owned(),
        ));
        story.push(entry(
            place * 5 + 1,
            name,
            "links",
            "eno4 lost its carrier".to_owned(),
        ));
        story.push(entry(
            100 + place * 3,
            name,
            "kernel",
            "bond0: (slave eno2): link status definitely down, disabling slave".to_owned(),
        ));
        story.push(entry(
            1_320 + place * 11,
            name,
            "corosync",
            "[KNET  ] link: host: 3 link: 1 is down".to_owned(),
        ));
    }
    story.push(v1::HistoryEntry {
        problem: Some(12),
        severity: Some(v1::Severity::Critical.into()),
        ..entry(
            640,
            "",
            "problem",
            "#12 opened: switch sw-b is down: all 16 ports lost link".to_owned(),
        )
    });
    story.push(v1::HistoryEntry {
        problem: Some(13),
        severity: Some(v1::Severity::Warning.into()),
        ..entry(
            3_200,
            "",
            "problem",
            "#13 opened under #12: bond0 of pve-01 runs on 1 of 2 ports".to_owned(),
        )
    });
    story.sort_by_key(|entry| entry.at_unix_ms);
    story
}

/// A three-node homelab without redundancy, with one node down.
fn troubled_three() -> Sample {
    let nodes: Vec<String> = ["nuc-left", "nuc-right", "storage"]
        .map(str::to_owned)
        .into();
    let mut sample = healthy("three", &nodes);
    let status = &mut sample.status;
    status.votes = vec![votes(2, 3, "nuc-left, nuc-right say so".to_owned())];
    status.nodes[2].agent_state = v1::AgentState::Silent.into();
    for other in 0..2 {
        set(status, 0, 2, other, v1::State::Unspecified);
        set(status, 0, other, 2, v1::State::Broken);
    }
    status.problems.push(v1::Problem {
        step: "Check switch sw-b: its power, console and uplinks.".to_owned(),
        ..problem(
            4,
            "corosync-node-left",
            &node_thing("storage"),
            v1::Severity::Critical,
            "storage is not in the cluster any more: 2 of 3 votes, 2 needed, no vote to spare",
        )
    });
    for take_down in &mut sample.take_downs {
        let name = take_down.target.name().to_owned();
        let why = "storage is already down or cut off; this would be the second node";
        take_down.answer = verdict(
            v1::Answer::NoGo,
            &format!("do not reboot {name}"),
            vec![reason(v1::Answer::NoGo, why, "")],
        );
    }
    sample.maintenances.maintenances.insert(
        0,
        v1::Maintenance {
            number: 9,
            nodes: vec!["storage".to_owned()],
            owner: "anna".to_owned(),
            reason: "more memory".to_owned(),
            began_unix_ms: ago(5_000),
            state: v1::MaintenanceState::Departed.into(),
            planned_s: 3_600,
            is_overdue: true,
            sentence: "anna works on storage (more memory)".to_owned(),
            waiting_for: vec![v1::PendingRecovery {
                node: "storage".to_owned(),
                sentence: "storage is not in the membership".to_owned(),
            }],
            ..v1::Maintenance::default()
        },
    );
    sample
}

fn thirty_two() -> Sample {
    let nodes: Vec<String> = (1..=32)
        .map(|number| format!("hv-rack{}-{number:02}", (number - 1) / 8 + 1))
        .collect();
    let mut sample = healthy("thirty-two", &nodes);
    let status = &mut sample.status;
    for other in (0..32).filter(|other| *other != 20) {
        set(status, 1, 20, other, v1::State::Broken);
        set(status, 1, other, 20, v1::State::Broken);
    }
    status.problems.push(problem(
        3,
        "corosync-link-down",
        &node_thing("hv-rack3-21"),
        v1::Severity::Warning,
        "corosync link 1 of hv-rack3-21 is down to all 31 peers: eno4 has no carrier",
    ));
    sample
}

fn empty() -> Sample {
    Sample {
        name: "empty",
        collector_problems: Vec::new(),
        status: v1::ClusterStatus {
            id: "1".to_owned(),
            name: "new".to_owned(),
            is_authority: true,
            ..v1::ClusterStatus::default()
        },
        take_downs: Vec::new(),
        risks: v1::ListRisksResponse::default(),
        maintenances: v1::ListMaintenancesResponse::default(),
        history: Vec::new(),
        played: v1::WhatIfResponse {
            sentence: "Now nothing is known.".to_owned(),
            ..v1::WhatIfResponse::default()
        },
    }
}

pub(crate) const MARKUP: &str = "<img src=x onerror=alert(1)>\"'&\u{202e}\u{7}";

/// A cluster with long names and hostile text, to test layout and escaping.
fn foreign() -> Sample {
    let names = [
        "production-hv-eu-01a",
        "production-hv-eu-01b",
        "production-hv-eu-02a",
        "x",
        "production-hv-us-03a",
    ];
    let nodes: Vec<String> = names.map(str::to_owned).into();
    let mut sample = healthy("foreign", &nodes);
    let evil = format!("core{MARKUP}");
    let overview = sample.status.overview.as_mut().unwrap();
    let node = &mut overview.nodes[0];
    node.problems = vec![evil.clone()];
    node.guests[0].name = Some(evil.clone());
    node.ports[0].port.as_mut().unwrap().switch_port = Some(evil.clone());
    for switch in &mut overview.switches {
        switch.name.clone_from(&evil);
    }
    sample.take_downs.push(TakeDown {
        target: TakeDownTarget::Switch {
            id: evil.clone(),
            name: evil.clone(),
        },
        answer: TakeDownAnswer::Ask,
    });
    let sentence = format!("switch {evil} is down: all 5 ports lost link {MARKUP}");
    sample.status.problems.push(v1::Problem {
        step: MARKUP.to_owned(),
        evidence: vec![v1::Evidence {
            node: MARKUP.to_owned(),
            text: MARKUP.to_owned(),
            ..v1::Evidence::default()
        }],
        mute: Some(v1::Mute {
            by: MARKUP.to_owned(),
            reason: MARKUP.to_owned(),
            until_unix_ms: ago(-4_000),
            ..v1::Mute::default()
        }),
        ..problem(
            5,
            "switch-down",
            &Element::Switch(evil.to_owned()),
            v1::Severity::Critical,
            &sentence,
        )
    });
    sample.collector_problems = vec![v1::Problem {
        headline: MARKUP.to_owned(),
        ..v1::Problem::default()
    }];
    sample.history = vec![v1::HistoryEntry {
        sentence: MARKUP.to_owned(),
        node: Some(MARKUP.to_owned()),
        source: MARKUP.to_owned(),
        ..v1::HistoryEntry::default()
    }];
    sample.played.explanation = vec![MARKUP.to_owned()];
    sample.status.votes[0].reported_by = MARKUP.to_owned();
    sample
}
