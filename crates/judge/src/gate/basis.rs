//! The inputs of a verdict, saved so that it can be judged again later, elsewhere or by another
//! version. This is how a wrong GO is investigated.
//!
//! Inputs that rarely change between verdicts (readings, leases, declarations) are exposed as
//! separate pieces, so that a store needs only one copy of each.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Serialize};
use serde_json::{Error, Map, Value};

use super::{CephAnswer, Request, Verdict, check, check_as_holder};
use crate::finding::Finding;
use crate::lease::Leases;
use crate::rule::{self, RuleInput};
use crate::scene::{Scene, Thresholds};
use facts::name::NodeName;
use facts::reading::Reading;
use facts::report::{Fact, Family};
use health::cluster::{Cluster, ConnectionState, HeldFact, Node, NodeFacts, NodePast, Now};
use health::topology::Site;

/// All inputs of a verdict: the cluster at one moment, and the request.
#[derive(Debug, Clone, PartialEq)]
pub struct Basis {
    pub cluster: Cluster,
    pub now: Now,
    pub thresholds: Arc<Thresholds>,
    pub site: Arc<Site>,
    pub leases: Option<Arc<Leases>>,
    pub ceph_answers: Vec<CephAnswer>,
    /// The rules' latest findings at the time of the verdict.
    pub found: Arc<Vec<Finding>>,
    pub request: Request,
    /// Whether the requester holds the maintenance lease for the requested nodes.
    pub is_holder: bool,
}

/// An input of a verdict that the next verdict is likely to share, so that it can be stored once.
/// Two pieces are the same if they are the same `Arc`.
#[derive(Debug, Clone, Copy)]
pub enum BasisPiece<'a> {
    Fact(&'a Arc<Fact>),
    Leases(&'a Arc<Leases>),
    Thresholds(&'a Arc<Thresholds>),
    Site(&'a Arc<Site>),
    Found(&'a Arc<Vec<Finding>>),
}

impl BasisPiece<'_> {
    pub fn to_json(self) -> Result<Value, Error> {
        match self {
            Self::Fact(fact) => serde_json::to_value(fact.to_json()),
            Self::Leases(leases) => serde_json::to_value(&**leases),
            Self::Thresholds(thresholds) => serde_json::to_value(&**thresholds),
            Self::Site(site) => serde_json::to_value(&**site),
            Self::Found(found) => serde_json::to_value(&**found),
        }
    }
}

/// The stored form of a node.
#[derive(Serialize, Deserialize)]
struct NodeJson {
    connection: ConnectionState,
    heard_at_ms: Option<u64>,
    boot_id: String,
    skew_ms: Option<i64>,
    past: Arc<NodePast>,
    facts: BTreeMap<Family, HeldJson>,
}

#[derive(Serialize, Deserialize)]
struct HeldJson {
    read_at_ms: i64,
    fact: Value,
}

impl Basis {
    fn scene(&self) -> Scene<'_> {
        Scene::new(&self.cluster, self.now, &self.thresholds, &self.site)
            .with_leases(self.leases.as_deref())
            .with_ceph_answers(&self.ceph_answers)
    }

    /// Runs this version's rules on the saved facts. Of the saved findings, it keeps what the facts
    /// cannot tell: their age, and those that come from probes or certificates.
    pub fn with_current_rules(mut self) -> Self {
        let mut found = rule::findings(&self.scene());
        for saved in self.found.iter() {
            if let Some(again) = found.iter_mut().find(|again| again.key() == saved.key()) {
                again.is_settling = saved.is_settling;
            } else if saved.is_from_probe || saved.rule.input == RuleInput::Identities {
                found.push(saved.clone());
            }
        }

        self.found = Arc::new(found);
        self
    }

    pub fn judge(&self) -> Verdict {
        let scene = self.scene();
        if self.is_holder {
            check_as_holder(&scene, &self.found, &self.request)
        } else {
            check(&scene, &self.found, &self.request)
        }
    }

    /// Serializes the verdict's inputs. The callback `piece` returns the JSON for each shareable
    /// input: its content ([`BasisPiece::to_json`]) or a reference to it.
    pub fn to_json(
        &self,
        mut piece: impl FnMut(BasisPiece<'_>) -> Result<Value, Error>,
    ) -> Result<Value, Error> {
        let Self {
            cluster,
            now,
            thresholds,
            site,
            leases,
            ceph_answers,
            found,
            request,
            is_holder,
        } = self;

        let mut json = Map::new();
        let mut put = |key: &str, value| drop(json.insert(key.to_owned(), value));
        put("now", serde_json::to_value(now)?);
        put("request", serde_json::to_value(request)?);
        put("is_holder", Value::Bool(*is_holder));
        put("ceph_answers", serde_json::to_value(ceph_answers)?);
        put("thresholds", piece(BasisPiece::Thresholds(thresholds))?);
        put("site", piece(BasisPiece::Site(site))?);
        match leases {
            Some(leases) => put("leases", piece(BasisPiece::Leases(leases))?),
            None => put("leases", Value::Null),
        }
        put("found", piece(BasisPiece::Found(found))?);

        put("name", Value::String(cluster.name.clone()));
        put("gone", serde_json::to_value(&cluster.gone)?);
        put("recalled", serde_json::to_value(&cluster.recalled)?);

        let mut nodes = Map::new();
        for (name, node) in &cluster.nodes {
            nodes.insert(name.to_string(), node_to_json(node, &mut piece)?);
        }
        put("nodes", Value::Object(nodes));
        Ok(Value::Object(json))
    }

    /// Parses the output of [`Self::to_json`], with the content of all pieces filled in.
    pub fn from_json(mut json: Value) -> Result<Self, Error> {
        let mut nodes = BTreeMap::new();
        for (name, node) in take_field::<BTreeMap<NodeName, Value>>(&mut json, "nodes")? {
            let node = Arc::new(node_from_json(name.clone(), node)?);
            nodes.insert(name, node);
        }

        let cluster = Cluster {
            name: take_field(&mut json, "name")?,
            nodes,
            gone: take_field(&mut json, "gone")?,
            identities: health::cluster::NodeIdentities::default(),
            monitoring: health::cluster::Monitoring::default(),
            nodes_not_kept: 0,
            cache: health::cluster::Cache::default(),
            recalled: take_field(&mut json, "recalled")?,
        };
        Ok(Self {
            cluster,
            now: take_field(&mut json, "now")?,
            thresholds: Arc::new(take_field(&mut json, "thresholds")?),
            site: Arc::new(take_field(&mut json, "site")?),
            leases: take_field::<Option<Leases>>(&mut json, "leases")?.map(Arc::new),
            ceph_answers: take_field(&mut json, "ceph_answers")?,
            found: Arc::new(take_field(&mut json, "found")?),
            request: take_field(&mut json, "request")?,
            is_holder: take_field(&mut json, "is_holder")?,
        })
    }
}

fn take_field<T: DeserializeOwned>(json: &mut Value, name: &str) -> Result<T, Error> {
    let value = json.get_mut(name).map(Value::take);
    let value = value.ok_or_else(|| Error::custom(format!("it has no {name:?}")))?;
    serde_json::from_value(value).map_err(|error| Error::custom(format!("{name}: {error}")))
}

fn node_to_json(
    node: &Node,
    piece: &mut impl FnMut(BasisPiece<'_>) -> Result<Value, Error>,
) -> Result<Value, Error> {
    let NodeFacts {
        connection,
        heard_at_ms,
        boot_id,
        skew_ms,
        facts,
    } = &node.seen;

    let mut held_facts = BTreeMap::new();
    for (family, held) in facts.iter() {
        let fact = piece(BasisPiece::Fact(&held.fact))?;
        let read_at_ms = held.read_at_ms;
        held_facts.insert(*family, HeldJson { read_at_ms, fact });
    }

    serde_json::to_value(NodeJson {
        connection: *connection,
        heard_at_ms: *heard_at_ms,
        boot_id: boot_id.clone(),
        skew_ms: *skew_ms,
        past: node.past.clone(),
        facts: held_facts,
    })
}

fn node_from_json(name: NodeName, json: Value) -> Result<Node, Error> {
    let json: NodeJson = serde_json::from_value(json)?;
    let mut facts = BTreeMap::new();
    for (family, HeldJson { read_at_ms, fact }) in json.facts {
        let fact = fact_from_json(family, fact)
            .map_err(|error| Error::custom(format!("{} of {name}: {error}", family.key())))?;
        let fact = Arc::new(fact);
        facts.insert(family, HeldFact { fact, read_at_ms });
    }

    let seen = NodeFacts {
        connection: json.connection,
        heard_at_ms: json.heard_at_ms,
        boot_id: json.boot_id,
        skew_ms: json.skew_ms,
        facts: Arc::new(facts),
    };
    let past = json.past;
    Ok(Node { name, seen, past })
}

fn fact_from_json(family: Family, json: Value) -> Result<Fact, Error> {
    match serde_json::from_value::<Reading<Value>>(json)? {
        Reading::Known {
            value,
            at,
            problems,
        } => {
            let known = family.known(&value.to_string(), at, problems);
            known.map_err(Error::custom)
        }
        Reading::Failed(error) => Ok(family.failed(error)),
        Reading::Absent => Ok(family.absent()),
        Reading::NeverHeard => Ok(family.never_heard()),
    }
}
