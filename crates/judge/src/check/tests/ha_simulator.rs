//! Compares verdicts and forecasts with what Proxmox VE's own HA simulator did.
//!
//! Each line of `testdata/ha-simulator.jsonl` has a generated cluster, one event, and the result.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::guests::{VM, migrating, plain_guest};
use super::*;
use crate::forecast::Effect;
use crate::forecast::placement::Placement;
use crate::forecast::tests::crash;
use crate::testing::network::stock;
use facts::parse::{ha_config, lrm_status};

#[derive(Deserialize)]
struct Recording {
    name: String,
    event: Event,
    node: NodeName,
    manager_status: serde_json::Value,
    resources: String,
    rules: String,
    groups: String,
    datacenter: String,
    /// The number of running guests without HA.
    unmanaged: BTreeMap<NodeName, u32>,
    hangs: bool,
    /// The results for the services that ran on the node.
    services: BTreeMap<String, Service>,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Event {
    Crash,
    Reboot,
    Shutdown,
}

#[derive(Deserialize)]
struct Service {
    /// The nodes that it was moved to.
    path: Vec<NodeName>,
    state: ServiceState,
    after_s: Option<u32>,
}

#[derive(Debug, Default)]
struct Score {
    cases: usize,
    refusals: usize,
    moves: usize,
    named_destinations: usize,
    mistakes: Vec<String>,
}

impl Recording {
    fn cluster(&self) -> ClusterFixture {
        let manager = lrm_status::parse_manager_status(&self.manager_status.to_string())
            .unwrap()
            .value;
        let config = HaConfig {
            resources: Some(ha_config::parse_resources(&self.resources).unwrap().value),
            rules: Some(ha_config::parse_rules(&self.rules).unwrap().value),
            groups: Some(ha_config::parse_groups(&self.groups).unwrap().value),
            datacenter: Some(ha_config::parse_datacenter(&self.datacenter).unwrap().value),
            ..HaConfig::default()
        };

        let mut fixture = migrating(stock(manager.node_status.len().try_into().unwrap()));
        fixture.edit_all(|_, report| {
            value(&mut report.guests).here.clear();
            let versions = &mut value(&mut report.packages).versions;
            versions.insert("pve-ha-manager".to_owned(), "5.2.0".to_owned());
            let ha = value(&mut report.ha);
            (ha.manager, ha.config) = (Some(manager.clone()), config.clone());
        });

        for (id, service) in manager.service_status.iter().flatten() {
            plain_guest(
                &mut fixture,
                service.node.as_ref().unwrap().as_str(),
                id,
                VM,
            );
        }
        let mut ids = 9_000..;
        for (node, count) in &self.unmanaged {
            for (_, id) in (0..*count).zip(&mut ids) {
                plain_guest(&mut fixture, node.as_str(), &format!("vm:{id}"), VM);
            }
        }
        fixture
    }
}

impl Score {
    fn add(&mut self, case: &Recording) {
        self.cases += 1;
        match case.event {
            Event::Crash => self.add_crash(case),
            Event::Reboot => self.add_shutdown(case, Action::Reboot),
            Event::Shutdown => self.add_shutdown(case, Action::Shutdown),
        }
    }

    fn add_shutdown(&mut self, case: &Recording, action: Action) {
        let fixture = case.cluster();
        let (scene, request) = (fixture.scene(), request(&[case.node.as_str()], action));

        // Some cases have another node in maintenance, which other checks warn of.
        let mut reasons = Vec::new();
        crate::check::guests::evaluate(&Case::new(&scene, &[], &request, false), &mut reasons);
        let answer = reasons
            .iter()
            .map(|reason| reason.answer)
            .fold(Answer::Go, Ord::max);

        let mut states = case.services.values().map(|service| &service.state);
        let right = match states.any(|state| *state == ServiceState::Recovery) {
            _ if case.hangs => Answer::NoGo,
            true => Answer::Warn,
            false => Answer::Go,
        };
        self.refusals += usize::from(answer != Answer::Go);
        if answer != right {
            self.mistakes
                .push(format!("{}: {answer}, not {right}", case.name));
        }

        let nodes = Vec::from_iter(scene.nodes());
        let outcomes = Placement::new(&scene, &nodes, &nodes[0]).evacuate(&request, |_| false);
        for (id, service) in &case.services {
            let outcome = outcomes.iter().find(|outcome| outcome.id == *id).unwrap();
            self.add_move(case, id, outcome.destination.as_ref());
            if service
                .path
                .iter()
                .any(|node| !outcome.candidates.contains(node))
            {
                self.mistakes
                    .push(format!("{}: the node of {id} was not judged", case.name));
            }
        }
    }

    fn add_crash(&mut self, case: &Recording) {
        let guests = crash(&case.cluster(), case.node.as_str()).guests;
        for (id, service) in &case.services {
            let forecast = guests
                .iter()
                .find(|forecast| id.ends_with(&format!(":{}", forecast.guest.id)));
            match (&forecast.unwrap().effect, service.after_s) {
                (Effect::StaysDown(_), None) => {}
                (Effect::Restarts { on, within_s }, Some(took_s))
                    if (within_s - 80..=*within_s).contains(&took_s) =>
                {
                    self.add_move(case, id, on.as_ref());
                }
                (effect, took_s) => self
                    .mistakes
                    .push(format!("{}: {id} {effect:?}, but {took_s:?}", case.name)),
            }
        }
    }

    fn add_move(&mut self, case: &Recording, id: &str, named: Option<&NodeName>) {
        let real = case.services[id].path.last();
        self.moves += usize::from(real.is_some());
        self.named_destinations += usize::from(named.is_some());
        if named.is_some() && named != real {
            self.mistakes.push(format!(
                "{}: {id} went to {real:?}, not {named:?}",
                case.name
            ));
        }
    }
}

#[test]
fn agrees_with_the_recorded_simulator() {
    let mut score = Score::default();
    for line in include_str!("../../../testdata/ha-simulator.jsonl").lines() {
        score.add(&serde_json::from_str(line).unwrap());
    }

    assert!(score.mistakes.is_empty(), "{score:#?}");
    expect!["Score { cases: 60, refusals: 8, moves: 111, named_destinations: 91, mistakes: [] }"]
        .assert_eq(&format!("{score:?}"));
}
