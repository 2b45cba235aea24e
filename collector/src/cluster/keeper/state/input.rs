//! The inputs of a keeper. A recording is a series of them, and holds no conclusion.
//!
//! A change of their JSON form must convert the recordings in the repository, and raise
//! [`FORMAT`] if a release has the old one.

use std::collections::BTreeMap;
use std::sync::Arc;

use alerts::alert::{Mute, MuteRequest};
use alerts::problem::{Number, Problems};
use facts::name::NodeName;
use facts::name::identity::ClusterId;
use health::cluster::{Cluster, IdentityRecords};
use health::topology::Site;
use health::whatif::Failure;
use jiff::Timestamp;
use judge::check::Request;
use judge::maintenance::record::Maintenances;
use serde::{Deserialize, Serialize};

use super::{KeeperState, MaintenanceRequest};
use crate::cluster::declarations::Declarations;
use crate::cluster::keeper::decoder::ArrivedMessage;
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::hello::Greeting;
use crate::cluster::keeper::node::NodeState;
use crate::cluster::keeper::{CollectorRole, Now, StreamId};
use crate::store::ledger::Snapshot;
use crate::store::ledger::decision::SpoolId;
use crate::store::recording::FORMAT;

/// One line of a recording.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) at: Now,
    pub(crate) input: Input,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Input {
    Start(Box<Start>),
    Named(String),
    /// A node got a certificate, or had one when the collector started.
    Enrolled(NodeName),
    EnrolledSince(NodeName, Timestamp),
    /// A node has left the nodelist, although its certificate is still valid.
    Left(NodeName),
    Revoked(NodeName),
    Forgotten(NodeName),
    Identities(IdentityRecords),
    /// The warnings about items, such as certificates, that expire within a month and do not renew
    /// automatically.
    Reminders(Vec<String>),
    /// The configuration was reloaded.
    Declared(Arc<Site>),
    Opened {
        stream: StreamId,
        greeting: Box<Greeting>,
    },
    Message {
        stream: StreamId,
        message: Box<ArrivedMessage>,
    },
    Closed(StreamId),
    /// Somebody needs current findings.
    Refresh,
    Check {
        request: Request,
        asker: String,
        fresh_answers: FreshAnswers,
    },
    WhatIf(Vec<Failure>),
    Maintenance(Box<MaintenanceRequest>),
    Mute(Box<MuteRequest>),
    /// The last line of an exported file.
    End,
}

/// The settings, and what a keeper retains of earlier inputs. A replay can begin here.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Start {
    pub(crate) format: u64,
    /// The number of inputs since the keeper started. It shows whether any are missing before this.
    pub(crate) position: u64,
    pub(crate) version: String,
    cluster_id: ClusterId,
    name: String,
    own: CollectorRole,
    pub(crate) declared: Declarations,
    cluster: Cluster,
    maintenances: Option<Arc<Maintenances>>,
    #[serde(alias = "last_incident")]
    last_problem: Number,
    #[serde(default)]
    acceptances: Vec<Mute>,
    spools: Vec<(NodeName, SpoolId, u64)>,
    nodes: BTreeMap<NodeName, NodeState>,
}

impl KeeperState {
    /// Applies an input that needs no answer. Requests have their own methods.
    pub(crate) fn apply(&mut self, input: Input, now: Now) {
        match input {
            Input::Named(name) => self.set_name(&name),
            Input::Enrolled(node) => self.enrolled(&node),
            Input::EnrolledSince(node, since) => self.node_mut(&node).enrolled_since = Some(since),
            Input::Left(node) => self.left(&node),
            Input::Revoked(node) => self.revoked(&node),
            Input::Forgotten(node) => self.forgotten(&node),
            Input::Identities(records) => self.rules.set_identity_records(records),
            Input::Reminders(sentences) => self.rules.set_reminders(sentences),
            Input::Declared(site) => {
                self.rules.set_site(site);
                self.has_changed = true;
            }
            Input::Opened { stream, greeting } => self.opened(stream, &greeting, now),
            Input::Message { stream, message } => self.message(stream, *message, now),
            Input::Closed(stream) => self.closed(stream),
            Input::Refresh => self.refresh(now),
            Input::Check { .. }
            | Input::WhatIf(_)
            | Input::Maintenance(_)
            | Input::Mute(_)
            | Input::Start(_)
            | Input::End => {}
        }
    }

    /// Returns the start of a recording. That is cheap, because facts are shared.
    pub(crate) fn start_of_recording(&mut self, position: u64, now: Now) -> Start {
        self.update_node_views(now);
        let decided = self.events.alerts().zip(self.events.problems());
        let acceptances =
            decided.map(|(alerts, problems)| alerts.acceptances(problems, now.unix_ms));

        Start {
            format: FORMAT,
            position,
            version: self.version.clone(),
            cluster_id: self.cluster.clone(),
            name: self.name.clone(),
            own: CollectorRole {
                member_epoch: None,
                ..self.own.clone()
            },
            declared: self.rules.declared.clone(),
            cluster: self.rules.cluster.clone(),
            maintenances: self.events.maintenances().cloned().map(Arc::new),
            last_problem: self.events.problems().map_or(0, Problems::last),
            acceptances: acceptances.unwrap_or_default(),
            spools: self.events.accepted_numbers(),
            nodes: self.nodes.clone(),
        }
    }

    /// Creates the state at the start of a recording. After a gap, it takes over the problems and
    /// alerts of the `earlier` state, like a collector that restarts.
    pub(crate) fn from_recording(start: Start, earlier: Option<&Self>, now: Now) -> Self {
        let mut ledger = Snapshot::default();
        ledger.kept.maintenances = start.maintenances.unwrap_or_default();
        ledger.kept.problems = Arc::new(Problems::after(start.last_problem, Default::default()));
        if let Some(earlier) = earlier {
            ledger.kept.problems = earlier.events.problems_for_view(now);
            ledger.kept.alerts = earlier.events.persisted_alerts();
        }
        let problems = Arc::make_mut(&mut ledger.kept.problems);
        Arc::make_mut(&mut ledger.kept.alerts).restore_acceptances(start.acceptances, problems);

        for (node, spool, up_to) in start.spools {
            ledger.kept.spools.entry((node, spool)).or_default().up_to = up_to;
        }

        let mut state = Self::new(start.cluster_id, start.own, &start.version, 0, ledger);
        state.name = start.name;
        state.declare(start.declared);

        for (name, mut node) in start.nodes {
            if let Some(known) = start.cluster.nodes.get(&name) {
                node.restore_facts(&known.seen.facts);
            }
            if let Some(open) = &node.stream {
                state.streams.insert(open.id, name.clone());
                state.events.open_queue(open.id, &name, open.spool);
            }
            state.mark_changed(&name);
            state.nodes.insert(name, node);
        }
        state.rules.cluster = start.cluster;
        state
    }
}
