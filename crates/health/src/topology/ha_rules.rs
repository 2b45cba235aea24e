//! HA's rules as its manager applies them: groups count as node affinity rules, and rules that
//! contradict each other are dropped.
//!
//! The file alone does not tell which rules are in force: one bad rule takes others with it, and
//! the manager only logs that. This follows `transform` in PVE/HA/Rules.pm and the checks that it
//! runs, in pve-ha-manager 5.2.8.

use std::collections::{BTreeMap, BTreeSet};

use facts::name::NodeName;
use facts::proxmox::ha::Ha;
use facts::proxmox::ha_config::{Affinity, HaRuleKind};

/// The ids of HA services, such as `vm:100`.
type Services<'a> = BTreeSet<&'a str>;

/// The rules that are in force.
#[derive(Debug, Default)]
pub struct HaRules<'a> {
    node_rules: Vec<NodeRule<'a>>,
    positive: Vec<ResourceRule<'a>>,
    negative: Vec<ResourceRule<'a>>,
    /// The positive rules, merged where they share a service.
    bundles: Vec<Bundle<'a>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RuleId<'a> {
    Rule(&'a str),
    Group(&'a str),
}

/// A node affinity rule or a group.
#[derive(Debug)]
pub struct NodeRule<'a> {
    id: RuleId<'a>,
    services: Services<'a>,
    priorities: BTreeMap<&'a NodeName, u32>,
    /// Whether the listed nodes are those to avoid. All others are then preferred equally.
    is_negative: bool,
    /// Whether only the preferred nodes are allowed.
    pub is_strict: bool,
}

#[derive(Debug)]
struct ResourceRule<'a> {
    id: &'a str,
    services: Services<'a>,
}

/// Services that stay on one node.
#[derive(Debug)]
struct Bundle<'a> {
    rules: Vec<RuleId<'a>>,
    services: Services<'a>,
}

impl NodeRule<'_> {
    /// Returns the priority of a node, or `None` if it is not preferred.
    pub fn priority(&self, node: &NodeName) -> Option<u32> {
        let listed = self.priorities.get(node).copied();
        if self.is_negative {
            return listed.is_none().then_some(0);
        }
        listed
    }

    fn has_several_priorities(&self) -> bool {
        self.priorities.values().min() != self.priorities.values().max()
    }

    /// The preferred nodes. A positive rule can list some that are not in the `cluster`.
    fn preferred_nodes<'s>(&'s self, cluster: &[&'s NodeName]) -> Vec<&'s NodeName> {
        let known = self.priorities.keys().chain(cluster).copied();
        known.filter(|node| self.priority(node).is_some()).collect()
    }
}

impl<'a> HaRules<'a> {
    pub fn new(ha: &'a Ha) -> Self {
        let mut rules = Self::default();
        rules.add_rules(ha);
        rules.add_groups(ha);
        rules.merge_bundles();

        // Every check sees all rules, also those that another check drops.
        let nodes = Vec::from_iter(ha.nodes());
        let mut dropped = rules.invalid_node_rules(&nodes);
        dropped.extend(rules.invalid_resource_rules());
        dropped.extend(rules.conflicting_bundle_rules());
        dropped.extend(rules.rules_with_too_few_nodes(&nodes));

        rules.node_rules.retain(|rule| !dropped.contains(&rule.id));
        for list in [&mut rules.positive, &mut rules.negative] {
            list.retain(|rule| !dropped.contains(&RuleId::Rule(rule.id)));
        }
        rules.merge_bundles();
        rules
    }

    /// Returns the node rule of a service, or that of a service that it stays with
    /// (`create_implicit_positive_resource_affinity_node_affinity_rules`).
    pub fn node_rule(&self, service: &'a str) -> Option<&NodeRule<'a>> {
        let bundle = self.bundle_of(service);
        self.node_rules_for(&bundle).first().copied()
    }

    /// Returns the service and those that stay with it.
    pub fn bundle_of(&self, service: &'a str) -> Services<'a> {
        let mut services = Services::from([service]);
        for bundle in &self.bundles {
            if bundle.services.contains(service) {
                services.extend(&bundle.services);
            }
        }
        services
    }

    /// Returns the services that must not share a node with this one, each with the id of the
    /// negative affinity rule that says so (`create_implicit_negative_resource_affinity_rules` in
    /// Rules/ResourceAffinity.pm).
    pub fn rivals(&self, service: &'a str) -> BTreeMap<&'a str, &'a str> {
        let bundle = self.bundle_of(service);

        let mut rivals = BTreeMap::new();
        for rule in &self.negative {
            if rule.services.is_disjoint(&bundle) {
                continue;
            }
            for &other in rule.services.difference(&bundle) {
                rivals.insert(other, rule.id);
                // A rule extends to the bundle on one of its sides, but not on both at once.
                if rule.services.contains(service) {
                    rivals.extend(self.bundle_of(other).into_iter().map(|id| (id, rule.id)));
                }
            }
        }
        rivals
    }

    /// Adds the enabled node affinity and resource affinity rules of the HA configuration.
    fn add_rules(&mut self, ha: &'a Ha) {
        for rule in ha.config.enabled_rules() {
            let id = rule.id.as_str();
            let services = rule.resources.iter().map(String::as_str).collect();

            match (&rule.kind, &rule.affinity) {
                (HaRuleKind::ResourceAffinity, Some(Affinity::Positive)) => {
                    self.positive.push(ResourceRule { id, services });
                }
                (HaRuleKind::ResourceAffinity, Some(Affinity::Negative)) => {
                    self.negative.push(ResourceRule { id, services });
                }
                (
                    HaRuleKind::NodeAffinity,
                    None | Some(Affinity::Positive | Affinity::Negative),
                ) => {
                    self.node_rules.push(NodeRule {
                        id: RuleId::Rule(id),
                        services,
                        priorities: node_priorities(&rule.nodes),
                        is_negative: rule.affinity == Some(Affinity::Negative),
                        is_strict: rule.strict,
                    });
                }
                // Verdicts quote a rule that is not understood.
                _ => {}
            }
        }
    }

    /// Adds each HA group as a node affinity rule for its member services.
    fn add_groups(&mut self, ha: &'a Ha) {
        for group in ha.config.groups.iter().flatten() {
            let resources = ha.config.resources.iter().flatten();
            let members = resources.filter(|resource| resource.group.as_ref() == Some(&group.id));

            self.node_rules.push(NodeRule {
                id: RuleId::Group(&group.id),
                services: members.map(|resource| resource.id.as_str()).collect(),
                priorities: node_priorities(&group.nodes),
                is_negative: false,
                is_strict: group.restricted,
            });
        }
    }

    /// Merges positive affinity rules that share a service into bundles. A rule that connects two
    /// bundles joins only the first of them, as it does in HA (`find_disjoint_rules_resource_sets`
    /// in Rules/Helpers.pm).
    fn merge_bundles(&mut self) {
        self.bundles.clear();
        self.positive
            .sort_by_key(|rule| (rule.services.first().copied(), rule.id));

        for rule in &self.positive {
            let mut bundles = self.bundles.iter_mut();
            match bundles.find(|bundle| !bundle.services.is_disjoint(&rule.services)) {
                Some(bundle) => {
                    bundle.rules.push(RuleId::Rule(rule.id));
                    bundle.services.extend(&rule.services);
                }
                None => self.bundles.push(Bundle {
                    rules: vec![RuleId::Rule(rule.id)],
                    services: rule.services.clone(),
                }),
            }
        }
    }

    fn node_rules_for(&self, services: &Services<'a>) -> Vec<&NodeRule<'a>> {
        self.node_rules
            .iter()
            .filter(|rule| !rule.services.is_disjoint(services))
            .collect()
    }

    /// Finds node rules that share a service, avoid every node, or rank the nodes to avoid (the
    /// three checks in Rules/NodeAffinity.pm).
    fn invalid_node_rules(&self, cluster: &[&NodeName]) -> BTreeSet<RuleId<'a>> {
        let mut invalid = BTreeSet::new();
        let mut owners = BTreeMap::new();
        for rule in &self.node_rules {
            for service in &rule.services {
                if let Some(other) = owners.insert(service, rule.id) {
                    invalid.extend([rule.id, other]);
                }
            }

            let is_ranked = rule.priorities.values().any(|priority| *priority > 0);
            if rule.is_negative && (is_ranked || rule.preferred_nodes(cluster).is_empty()) {
                invalid.insert(rule.id);
            }
        }
        invalid
    }

    /// Finds resource rules with a single service, or with a service whose nodes are ranked
    /// (`check_resource_affinity_resources_count` and
    /// `check_single_priority_node_affinity_in_resource_affinity_rules`).
    fn invalid_resource_rules(&self) -> Vec<RuleId<'a>> {
        let mut invalid = Vec::new();
        for rule in self.positive.iter().chain(&self.negative) {
            let node_rules = self.node_rules_for(&rule.services);
            let is_ranked = node_rules
                .iter()
                .any(|other| other.has_several_priorities());

            if is_ranked || rule.services.len() < 2 {
                invalid.push(RuleId::Rule(rule.id));
            }
            if is_ranked {
                invalid.extend(node_rules.iter().map(|other| other.id));
            }
        }
        invalid
    }

    /// Returns the rules of each bundle that a negative rule or several node rules would pull
    /// apart, together with those rules (`check_inter_resource_affinity_rules_consistency` and
    /// `check_single_node_affinity_per_positive_resource_affinity_rule`).
    fn conflicting_bundle_rules(&self) -> Vec<RuleId<'a>> {
        let mut torn = Vec::new();
        for bundle in &self.bundles {
            for rule in &self.negative {
                if rule.services.intersection(&bundle.services).count() > 1 {
                    torn.push(RuleId::Rule(rule.id));
                    torn.extend(&bundle.rules);
                }
            }

            let node_rules = self.node_rules_for(&bundle.services);
            if node_rules.len() > 1 {
                torn.extend(node_rules.iter().map(|rule| rule.id));
                torn.extend(&bundle.rules);
            }
        }
        torn
    }

    /// Finds negative rules with more services than nodes, and the node rules that cause that
    /// (`check_negative_resource_affinity_resources_count` and
    /// `check_negative_resource_affinity_node_affinity_consistency`).
    fn rules_with_too_few_nodes(&self, cluster: &[&NodeName]) -> Vec<RuleId<'a>> {
        let mut crowded = Vec::new();
        for rule in &self.negative {
            if rule.services.len() > cluster.len() {
                crowded.push(RuleId::Rule(rule.id));
            }

            let node_rules = self.node_rules_for(&rule.services);
            let (mut confined, mut nodes) = (Services::new(), BTreeSet::new());
            for node_rule in &node_rules {
                confined.extend(node_rule.services.intersection(&rule.services));
                nodes.extend(node_rule.preferred_nodes(cluster));
            }
            if confined.len() > nodes.len() {
                crowded.push(RuleId::Rule(rule.id));
                crowded.extend(node_rules.iter().map(|other| other.id));
            }
        }
        crowded
    }
}

fn node_priorities(nodes: &[(NodeName, Option<u32>)]) -> BTreeMap<&NodeName, u32> {
    nodes
        .iter()
        .map(|(node, priority)| (node, priority.unwrap_or(0)))
        .collect()
}
