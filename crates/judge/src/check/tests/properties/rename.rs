//! Renames the nodes of a fixture. Names occur in many facts, so they are replaced in each fact's
//! JSON.

use std::sync::Arc;

use fastrand::Rng;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::situation::{Situation, id_of};
use crate::testing::{ClusterFixture, name, node_name};
use facts::name::NodeName;
use facts::report::Fact;
use facts::report::reading::Reading;

pub(super) struct Names(Vec<NodeName>);

impl Names {
    /// Random names that sort differently from the node ids.
    pub(super) fn random(random: &mut Rng, nodes: u32) -> Self {
        let mut numbers: Vec<u32> = (1..=nodes).collect();
        random.shuffle(&mut numbers);
        let called = |number: &u32| name(&format!("host{number}.rack-{}", number % 3));
        Self(numbers.iter().map(called).collect())
    }

    pub(super) fn as_they_are(nodes: u32) -> Self {
        Self((1..=nodes).map(node_name).collect())
    }

    pub(super) fn of(&self, id: u32) -> NodeName {
        self.0[id as usize - 1].clone()
    }

    fn text(&self, mut text: String) -> String {
        for (id, called) in (1..).zip(&self.0) {
            text = text.replace(node_name(id).as_str(), called.as_str());
        }
        text
    }

    fn of_any<T: Serialize + DeserializeOwned>(&self, thing: &T) -> T {
        let text = self.text(serde_json::to_string(thing).unwrap());
        serde_json::from_str(&text).unwrap()
    }

    fn fact(&self, fact: &Fact) -> Fact {
        match fact.to_json() {
            Reading::Known {
                value,
                at,
                problems,
            } => {
                let text = self.text(value.to_string());
                fact.family().known(&text, at, problems).unwrap()
            }
            Reading::Failed(_) | Reading::Absent | Reading::NeverHeard => fact.clone(),
        }
    }

    /// Builds a fixture of the cluster's current state with these node names, without any history.
    pub(super) fn fixture(
        &self,
        situation: &Situation,
        fixture: &ClusterFixture,
    ) -> ClusterFixture {
        let mut other = ClusterFixture::with_nodes(0);
        other.now = fixture.now;
        other.site = self.of_any(&fixture.site);
        for (name, node) in &fixture.cluster.nodes {
            let mut seen = node.seen.clone();
            for held in std::sync::Arc::make_mut(&mut seen.facts).values_mut() {
                held.fact = Arc::new(self.fact(&held.fact));
            }
            other
                .cluster
                .apply(&self.of(id_of(name)), seen, fixture.now);
        }
        other.accepted = Vec::from_iter(
            fixture
                .accepted
                .iter()
                .map(|(rule, subject)| (*rule, self.of_any(subject))),
        );
        let maintenances = other.maintenances.as_mut().unwrap();
        for transition in situation.transitions(fixture) {
            maintenances.apply(&self.of_any(&transition));
        }
        other
    }
}
