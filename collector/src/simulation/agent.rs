//! A simulated agent, which reports corosync's state and sends heartbeats.

use facts::corosync::{Corosync, LinkPeer, LinkStatus, Member};
use facts::corosync_conf::{ConfNode, CorosyncConf, CorosyncConfFiles};
use facts::identity::ClusterId;
use facts::name::NodeName;
use proto::v1;
use serde_json::json;
use v1::agent_message::Message;

use super::scenario::{Lie, Scenario, Timeline};
use crate::keeper::handle::{Keeper, agent_channel};
use crate::keeper::intake::Intake;
use crate::keeper::{HEARTBEAT_MS, hello};

pub(super) const VERSION: &str = "0.1.0";
const OTHER_COLLECTOR: &str = "22222222-6a36-4d0a-9f3c-0c6f7f1e2d3c";
/// The nodes' uptime at the start of the scenario.
const UPTIME_MS: u64 = 100_000_000;
/// The time between the nodes' reports of one event.
const STAGGER_MS: u64 = 37;

pub(super) fn node_name(id: u32) -> NodeName {
    NodeName::new(format!("pve-{id:02}")).unwrap()
}

pub(super) struct Agent {
    pub(super) id: u32,
    pub(super) cluster: ClusterId,
    pub(super) scenario: Scenario,
    pub(super) timeline: Timeline,
    pub(super) keeper: Keeper,
}

impl Agent {
    pub(super) async fn run(self) {
        loop {
            self.timeline
                .sleep_until(self.timeline.now_ms() + self.delay_ms())
                .await;
            if self.is_dead() {
                self.timeline.sleep_until(self.scenario.loss.end).await;
            } else {
                self.stream().await;
            }
        }
    }

    fn delay_ms(&self) -> u64 {
        STAGGER_MS * u64::from(self.id)
    }

    fn lie(&self) -> Option<Lie> {
        self.scenario.lie.filter(|_| self.id == self.scenario.nodes)
    }

    fn is_alone(&self) -> bool {
        self.scenario.loss.contains(&self.timeline.now_ms())
            && self.lie() != Some(Lie::RepeatsHealthyReport)
    }

    fn is_dead(&self) -> bool {
        self.scenario.nodes_die && self.id > 1 && self.lie().is_none() && self.is_alone()
    }

    fn message(&self, message: Message) -> v1::AgentMessage {
        v1::AgentMessage {
            boottime_ms: UPTIME_MS + self.timeline.now_ms(),
            message: Some(message),
        }
    }

    /// Runs one stream until the node dies. The collector is not told of that.
    async fn stream(&self) {
        let hello = self.message(Message::Hello(self.hello()));
        let greeting = hello::check(hello, &self.cluster, &node_name(self.id), VERSION).unwrap();
        let mut intake = Intake::new(greeting.version.clone(), greeting.spool);
        let (to_agent, mut answers) = agent_channel();
        let sender = self.keeper.open(greeting, to_agent).await.unwrap();
        let (mut number, mut revision, mut reported) = (0, 0, None);
        let loss = &self.scenario.loss;
        while !self.is_dead() {
            while let Ok(answer) = answers.try_recv() {
                answer.unwrap();
            }
            let mut messages = Vec::new();
            if reported.replace(self.is_alone()) != Some(self.is_alone()) {
                revision += 1;
                let facts = self.facts();
                messages.push(Message::Report(v1::Report { revision, facts }));
            }
            number += 1;
            messages.push(Message::Heartbeat(self.heartbeat(number, revision)));
            for message in messages {
                let arrived = intake.take(self.message(message), self.keeper.now());
                sender.send(arrived.unwrap(), 100).await;
            }
            let now_ms = self.timeline.now_ms();
            let changes = [loss.start, loss.end].map(|at_ms| at_ms + self.delay_ms());
            let changes = changes.into_iter().filter(|at_ms| *at_ms > now_ms);
            let next_ms = changes.fold(now_ms + u64::from(HEARTBEAT_MS), u64::min);
            self.timeline.sleep_until(next_ms).await;
        }
        self.timeline.sleep_until(loss.end).await;
    }

    fn hello(&self) -> v1::Hello {
        let rival = v1::Authority {
            collector: OTHER_COLLECTOR.to_owned(),
            epoch: 9,
        };
        v1::Hello {
            cluster: Some(v1::Cluster {
                id: self.cluster.to_string(),
                name: "lab".to_owned(),
            }),
            node: node_name(self.id).to_string(),
            agent: Some(v1::Software {
                version: VERSION.to_owned(),
                capabilities: Vec::new(),
            }),
            boot_id: format!("00000000-0000-4000-8000-{:012}", self.id),
            spool_id: vec![1; 16],
            spool_first: 1,
            spool_next: 1,
            authority: (self.id <= self.scenario.contesting_nodes).then_some(rival),
            instance: vec![1],
            ..v1::Hello::default()
        }
    }

    fn heartbeat(&self, number: u64, revision: u64) -> v1::Heartbeat {
        let families = [
            v1::Family::Corosync,
            v1::Family::CorosyncConf,
            v1::Family::Bonds,
        ];
        // Like a real agent, only every fifth heartbeat says that the facts were read again.
        let families = families.into_iter().filter(|_| number.is_multiple_of(5));
        let (aged, age_s) = families.map(|family| (i32::from(family), 0)).unzip();
        v1::Heartbeat {
            number,
            revision,
            unix_ms: self.timeline.unix_ms(),
            round_trip_us: 500,
            aged,
            age_s,
            ..v1::Heartbeat::default()
        }
    }

    fn facts(&self) -> Vec<v1::Fact> {
        let fact = |family: v1::Family, json: serde_json::Result<String>| v1::Fact {
            family: family.into(),
            read_at_boottime_ms: UPTIME_MS + self.timeline.now_ms(),
            state: Some(v1::fact::State::Known(v1::Known {
                json: json.unwrap(),
                at_unix_ms: self.timeline.unix_ms(),
                problems: Vec::new(),
            })),
        };
        vec![
            fact(
                v1::Family::Corosync,
                serde_json::to_string(&self.corosync()),
            ),
            fact(
                v1::Family::CorosyncConf,
                serde_json::to_string(&self.conf()),
            ),
            fact(v1::Family::Bonds, serde_json::to_string(&self.bonds())),
        ]
    }

    fn corosync(&self) -> Corosync {
        let (nodes, is_alone) = (self.scenario.nodes, self.is_alone());
        let member = |id: u32| Member {
            node_id: id,
            votes: Some(1),
            name: Some(node_name(id).to_string()),
            local: Some(id == self.id),
            ..Member::default()
        };
        let peer = |node_id| LinkPeer {
            node_id,
            connected: Some(!is_alone),
            ..LinkPeer::default()
        };
        let members = (1..=nodes).filter(|id| *id == self.id || !is_alone);
        Corosync {
            cluster_name: Some("lab".to_owned()),
            config_version: Some(8),
            quorate: Some(!is_alone),
            node_id: Some(self.id),
            expected_votes: Some(nodes),
            highest_expected: Some(nodes),
            total_votes: Some(if is_alone { 1 } else { nodes }),
            quorum: Some(nodes / 2 + 1),
            members: Some(members.map(member).collect()),
            links: Some(vec![LinkStatus {
                link: 0,
                address: Some(format!("10.0.0.{}", self.id)),
                peers: Some((1..=nodes).filter(|id| *id != self.id).map(peer).collect()),
            }]),
            ..Corosync::default()
        }
    }

    fn conf(&self) -> CorosyncConfFiles {
        let (version, ids) = match self.lie() {
            Some(Lie::BogusNodelist) => (99, self.id..=self.id + 5),
            _ => (8, 1..=self.scenario.nodes),
        };
        let node = |id| ConfNode {
            name: Some(node_name(id).to_string()),
            node_id: Some(id),
            votes: Some(1),
            addresses: [(0, format!("10.0.0.{id}"))].into(),
        };
        let mut conf = CorosyncConf {
            nodes: ids.map(node).collect(),
            ..CorosyncConf::default()
        };
        conf.totem.cluster_name = Some("lab".to_owned());
        conf.totem.config_version = Some(version);
        conf.quorum.provider = Some("corosync_votequorum".to_owned());
        CorosyncConfFiles {
            cluster: Some(conf.clone()),
            local: Some(conf),
            start: Some(facts::corosync_conf::NextStart::default()),
        }
    }

    /// Returns bonds without link monitoring, each of which is a weak point.
    fn bonds(&self) -> Vec<serde_json::Value> {
        let count = match self.lie() {
            Some(Lie::Flood) => 2_100,
            _ => 0,
        };
        let port = |name: String| json!({"name": name, "speed_unknown": false});
        let bond = |number| {
            let ports = ["a", "b"].map(|side| port(format!("{side}{number}")));
            json!({"name": format!("bond{number}"), "mii_polling_ms": 0, "slaves": ports})
        };
        (0..count).map(bond).collect()
    }
}
