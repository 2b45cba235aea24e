//! Derives the steps of an installation or a removal from the surveys. No I/O.

use std::fmt;
use std::path::PathBuf;

use facts::name::list::listed;
use facts::shell;

use super::machine::SetupError;
use super::site::{CollectorPlace, Host, SHARED_DIR, Site};
use super::source::Source;
use crate::render::terminal;

const CLI: &str = "quorate";
const AGENT: &str = "quorate-agent";
const COLLECTOR: &str = "quorate-collector";

const FRAME_TESTS: &str = "Frame tests find a VLAN that is missing on a switch port, also on a standby port, before \
    a guest or a failover needs it. They have a risk: each port gets one more MAC address in every VLAN in use. That \
    can trip port security, which shuts the port down, or a hoster's filter. They have not been tried on real \
    switches yet. Nothing is sent before you run `quorate network test`.";

const UPGRADE: &str = "The collector and each agent restart once, which sends no alert. No network, corosync \
    or guest is changed.";

/// Changes to the collector's configuration.
#[derive(Debug, Clone, Default)]
pub(crate) struct CollectorSettings {
    /// A new collector.toml.
    pub(crate) config: Option<Vec<u8>>,
    pub(crate) heartbeat_url: Option<String>,
}

/// One change to one machine. Each can be repeated without harm.
#[derive(Debug)]
pub(super) enum Action {
    AddRepository(Vec<u8>),
    /// Without files, the packages come from the repository.
    Install(Vec<&'static str>, Option<Vec<PathBuf>>),
    /// Like `Install`, to this version. The packages restart their services.
    Upgrade(Vec<&'static str>, Option<Vec<PathBuf>>, String),
    Configure(CollectorSettings),
    SetUp {
        address: String,
    },
    Start,
    Join(NameState),
    CheckAgent,
    EnableFrameTests,
    Stop,
    StopAgent,
    RemoveSharedDir,
    RemoveRepository,
    Purge(Vec<&'static str>),
}

/// The state of a joining node's name at the collector.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NameState {
    Free,
    Taken,
    Revoked,
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddRepository(_) => f.write_str("add Quorate's apt repository"),
            Self::Install(packages, _) => write!(f, "install {}", packages.join(", ")),
            Self::Upgrade(packages, _, version) => {
                write!(f, "upgrade {} to {version}", packages.join(", "))
            }
            Self::Configure(CollectorSettings { config: None, .. }) => {
                f.write_str("set the heartbeat in collector.toml")
            }
            Self::Configure(_) => {
                f.write_str("replace collector.toml (drops receivers from `quorate alerts add`)")
            }
            Self::SetUp { address } => write!(f, "set up a collector at {address}"),
            Self::Start => f.write_str("start the collector"),
            Self::Join(NameState::Free) => f.write_str("join the collector"),
            Self::Join(NameState::Taken) => f.write_str("join the collector again, with a new key"),
            Self::Join(NameState::Revoked) => {
                f.write_str("join the collector again, although this node was REVOKED")
            }
            Self::CheckAgent => f.write_str("check that the agent reports"),
            Self::EnableFrameTests => f.write_str("enable frame tests, and restart the agent"),
            Self::Stop => f.write_str("stop the collector"),
            Self::StopAgent => f.write_str("stop the agent"),
            Self::RemoveSharedDir => write!(f, "remove {SHARED_DIR}"),
            Self::RemoveRepository => f.write_str("remove Quorate's apt repository"),
            Self::Purge(packages) => write!(f, "purge {}", packages.join(", ")),
        }
    }
}

/// What will be done, in order, and what the admin should know before agreeing.
#[derive(Debug, Default)]
pub(crate) struct Plan<'a> {
    pub(super) stages: Vec<(&'a Host, Vec<Action>)>,
    notes: Vec<String>,
}

impl<'a> Plan<'a> {
    /// Plans the collector, then one node after the other. In an upgrade, that order lets the
    /// collector understand every agent at all times.
    pub(crate) fn install(
        site: &'a Site,
        source: &Source,
        settings: &CollectorSettings,
    ) -> Result<Self, SetupError> {
        let mut plan = Self::default();
        if let Some(collector) = site.collector() {
            ensure_collector_usable(site, collector)?;
            let mut actions = install_actions(collector, &[COLLECTOR, CLI], source)?;
            if settings.config.is_some() || settings.heartbeat_url.is_some() {
                actions.push(Action::Configure(settings.clone()));
            }
            if !collector.survey.is_collector_set_up {
                let address = site.address.clone();
                actions.push(Action::SetUp { address });
            }
            actions.push(Action::Start);
            plan.add_stage(collector, actions);
        }

        for node in &site.nodes {
            let mut actions = if site.is_collector(node) {
                let mut actions = install_actions(node, &[AGENT], source)?;
                actions.retain(|action| !matches!(action, Action::AddRepository(_)));
                actions
            } else {
                install_actions(node, &[AGENT, CLI], source)?
            };
            actions.push(join_or_check(site, node));
            plan.add_stage(node, actions);
        }

        plan.notes = match plan.is_upgrade() {
            true => vec![UPGRADE.to_owned()],
            false => install_notes(site, source, settings),
        };
        if !site.skipped.is_empty() {
            let nodes = listed(&site.skipped);
            plan.notes
                .push(format!("Skipped: {nodes}. Run this command again later."));
        }
        Ok(plan)
    }

    /// Whether it upgrades a site, and sets up nothing new.
    pub(crate) fn is_upgrade(&self) -> bool {
        let mut has_upgrade = false;
        for action in self.stages.iter().flat_map(|(_, actions)| actions) {
            match action {
                Action::Upgrade(..) => has_upgrade = true,
                Action::Configure(_) | Action::SetUp { .. } | Action::Join(_) => return false,
                _ => {}
            }
        }
        has_upgrade
    }

    /// Adds frame tests for the nodes that lack them. Enabling them again would drop a node's
    /// options, and would end a stop that protects a port.
    pub(crate) fn add_frame_tests(&mut self, site: &'a Site) {
        if site.nodes.iter().all(|node| node.survey.has_frame_tests) {
            return;
        }

        for node in &site.nodes {
            if !node.survey.has_frame_tests {
                self.add_stage(node, vec![Action::EnableFrameTests, Action::CheckAgent]);
            }
        }
        self.notes.push(FRAME_TESTS.to_owned());
    }

    /// Plans the removal. This node comes last: until then it has `quorate`, and the enrolment that
    /// says which cluster this is.
    pub(crate) fn uninstall(site: &'a Site) -> Result<Self, SetupError> {
        let mut plan = Self::default();
        let Some((own, others)) = site.nodes.split_first() else {
            return Ok(plan);
        };
        if let Some(collector) = site.collector() {
            ensure_no_other_cluster(site, collector)?;
            // Otherwise it would send an alert for each agent that goes.
            if collector.has_package(COLLECTOR) {
                plan.add_stage(collector, vec![Action::Stop]);
            }
        }

        // Purging can take minutes. An agent without a collector would send an alert after two, and
        // would write to /etc/pve again.
        for node in site.nodes.iter().filter(|node| node.has_package(AGENT)) {
            plan.add_stage(node, vec![Action::StopAgent]);
        }

        for node in others {
            plan.add_stage(node, removal_actions(node, site.is_collector(node), true));
        }
        if let Some(CollectorPlace::Outside(host)) = &site.collector {
            plan.add_stage(host, removal_actions(host, true, false));
        }

        let mut actions = removal_actions(own, site.is_collector(own), true);
        if own.survey.has_shared_dir {
            actions.insert(0, Action::RemoveSharedDir);
        }
        plan.add_stage(own, actions);
        plan.notes = uninstall_notes(site);
        Ok(plan)
    }

    fn add_stage(&mut self, host: &'a Host, actions: Vec<Action>) {
        if !actions.is_empty() {
            self.stages.push((host, actions));
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.stages.is_empty()
    }

    /// Formats the plan. Consecutive machines with the same steps share their lines.
    pub(super) fn render(&self, width: Option<usize>) -> String {
        let mut stages: Vec<(&str, String)> = Vec::new();
        for (host, actions) in &self.stages {
            let steps = actions.iter().map(|action| format!("    {action}\n"));
            stages.push((host.name(), steps.collect()));
        }

        let mut text = "The plan, one machine after the other:\n".to_owned();
        for group in stages.chunk_by(|(_, steps), (_, next)| steps == next) {
            text += &format!("  {}\n", listed(group.iter().map(|(name, _)| *name)));
            if let Some((_, steps)) = group.first() {
                text += steps;
            }
        }

        for note in &self.notes {
            text += "\n";
            text += &terminal::wrap(note, 0, width);
        }
        text
    }
}

/// Returns a check of the agent if the node has the certificate that the collector accepts, and
/// otherwise a join.
fn join_or_check(site: &Site, node: &Host) -> Action {
    let own = node
        .survey
        .enrolment
        .as_ref()
        .map(|enrolment| &enrolment.certificate);
    let is_list_missing = site.collector().is_some_and(|host| {
        host.survey.is_collector_set_up && host.survey.collector_nodes.is_none()
    });

    match site.collector_entry(node) {
        Some(known) if own.is_some() && own == known.certificate.as_ref() => Action::CheckAgent,
        Some(known) if known.standing == "revoked" => Action::Join(NameState::Revoked),
        Some(_) => Action::Join(NameState::Taken),
        None if own.is_some() && is_list_missing => Action::CheckAgent,
        None => Action::Join(NameState::Free),
    }
}

/// Whether the node is enrolled in another cluster than the one that it is in now.
fn is_enrolled_elsewhere(site: &Site, node: &Host) -> bool {
    let enrolment = node.survey.enrolment.as_ref();
    enrolment.is_some_and(|enrolment| Some(enrolment.cluster.as_str()) != site.cluster_id())
}

/// Refuses a collector that the nodes cannot find, or that is not the one they already have.
fn ensure_collector_usable(site: &Site, collector: &Host) -> Result<(), SetupError> {
    if let Some(nodes) = list_nodes_where(site, |node| has_other_collector(site, node, collector)) {
        let collector = collector.name().to_owned();
        return Err(SetupError::OtherCollector { nodes, collector });
    }

    if !collector.survey.is_collector_set_up
        && let Some(nodes) = list_nodes_where(site, |node| !node.survey.resolves_collector)
    {
        let address = site.address.clone();
        return Err(SetupError::Unresolved { nodes, address });
    }
    Ok(())
}

/// Whether the node is enrolled in this cluster, which `collector` does not know.
fn has_other_collector(site: &Site, node: &Host, collector: &Host) -> bool {
    let Some(enrolment) = &node.survey.enrolment else {
        return false;
    };
    if is_enrolled_elsewhere(site, node) {
        return false;
    }

    match &collector.survey.collector_nodes {
        Some(known) => known.iter().all(|row| row.cluster.id != enrolment.cluster),
        // If it is set up but cannot answer yet, the join decides.
        None => !collector.survey.is_collector_set_up,
    }
}

/// Refuses to remove a collector that another cluster may need.
fn ensure_no_other_cluster(site: &Site, host: &Host) -> Result<(), SetupError> {
    let collector = host.name().to_owned();
    let Some(known) = &host.survey.collector_nodes else {
        if host.survey.is_collector_set_up {
            return Err(SetupError::UnknownClusters { collector });
        }
        return Ok(());
    };

    let own = site.cluster_id();
    let mut clusters = known.iter().map(|node| &node.cluster);
    match clusters.find(|cluster| Some(cluster.id.as_str()) != own) {
        Some(other) => {
            let cluster = terminal::escape(&other.name);
            Err(SetupError::OtherCluster { collector, cluster })
        }
        None => Ok(()),
    }
}

/// Returns the actions that give `host` the `wanted` packages, in at least the offered version.
fn install_actions(
    host: &Host,
    wanted: &[&'static str],
    source: &Source,
) -> Result<Vec<Action>, SetupError> {
    let (mut outdated, missing): (Vec<_>, Vec<_>) =
        wanted.iter().partition(|package| host.has_package(package));
    outdated.retain(|package| host.survey.outdated.iter().any(|name| name == package));

    let mut actions = Vec::new();
    if !outdated.is_empty() {
        let files = source.files_of(&outdated, &host.survey.architecture)?;
        actions.push(Action::Upgrade(outdated, files, source.version.clone()));
    }
    if !missing.is_empty() {
        let files = source.files_of(&missing, &host.survey.architecture)?;
        actions.push(Action::Install(missing, files));
    }
    if let Some(repository) = &source.repository
        && !host.survey.has_repository
        && !actions.is_empty()
    {
        actions.insert(0, Action::AddRepository(repository.clone()));
    }
    Ok(actions)
}

/// Returns the actions that remove our collector and our agent from `host`. If a collector or an
/// agent stays there, so do `quorate` and the repository.
fn removal_actions(host: &Host, is_collector: bool, is_node: bool) -> Vec<Action> {
    let service_stays =
        (!is_collector && host.has_package(COLLECTOR)) || (!is_node && host.has_package(AGENT));

    let mut packages = Vec::new();
    for (package, is_unwanted) in [
        (COLLECTOR, is_collector),
        (AGENT, is_node),
        (CLI, !service_stays),
    ] {
        if is_unwanted && host.survey.present.iter().any(|name| name == package) {
            packages.push(package);
        }
    }

    let mut actions = Vec::new();
    if !service_stays && host.survey.has_repository {
        actions.push(Action::RemoveRepository);
    }
    if !packages.is_empty() {
        actions.push(Action::Purge(packages));
    }
    actions
}

/// Returns what the admin should know before agreeing to the installation.
fn install_notes(site: &Site, source: &Source, settings: &CollectorSettings) -> Vec<String> {
    let from = match &source.files {
        Some((dir, _)) => format!("The packages come from `{}`. ", dir.display()),
        None => String::new(),
    };
    let mut notes = vec![format!(
        "{from}No network, corosync or guest is changed. At the end, the first receiver of alerts gets a test."
    )];

    if let Some(limit) = collector_placement_warning(site) {
        let advice = if settings.heartbeat_url.is_some() {
            "Your heartbeat service will tell you when the collector stops."
        } else {
            "To hear when the collector stops, add --heartbeat-url-file with the URL of an outside dead man's switch, \
             such as Healthchecks or Uptime Kuma."
        };
        notes.push(format!("{limit} {advice}"));
    }

    if let Some(nodes) = list_nodes_where(site, |node| !node.has_package("lldpd")) {
        notes.push(format!(
            "lldpd is missing on {nodes}. With it, Quorate knows the switch and port of each cable: it reports a dead \
             switch by name, and finds links that share a switch. It is not installed now, because it announces the \
             node on every port. To add it at any time: `apt install lldpd`."
        ));
    }
    if let Some(nodes) = list_nodes_where(site, |node| is_enrolled_elsewhere(site, node)) {
        notes.push(format!(
            "The agent on {nodes} reported for another cluster until now. Remove it from that one with \
             `quorate-collector remove node NODE --cluster CLUSTER`."
        ));
    }
    notes
}

/// Explains what is lost if the collector can go down with a node.
fn collector_placement_warning(site: &Site) -> Option<String> {
    let host = site.collector()?;
    let name = host.name();

    if matches!(site.collector, Some(CollectorPlace::Inside(_))) {
        let check = shell!("quorate check {}", name);
        return Some(format!(
            "The collector runs inside the cluster. While {name} is down or cut off, you get no alerts, no page \
             and no GO. `{check}` says NO-GO until you accept that, and shows how."
        ));
    }
    if host.survey.is_virtual {
        return Some(format!(
            "{name} is a virtual machine or container. If it is a guest of this cluster, alerts stop when its node fails, \
             and `quorate check` says NO-GO for that node until you move the guest."
        ));
    }
    None
}

fn uninstall_notes(site: &Site) -> Vec<String> {
    let mut notes = Vec::new();
    match site.collector() {
        Some(host) if host.survey.is_collector_set_up => notes.push(format!(
            "This deletes the collector's CA, configuration and history for good. To keep CA and history, first run \
             `quorate-collector backup FILE` on {}.",
            host.name()
        )),
        None if site.nodes.iter().any(|node| node.survey.enrolment.is_some()) => notes.push(
            "The collector stays, and will report these nodes as silent until you run `quorate-collector remove node \
             NODE` there. To remove it too, add --collector HOST."
                .to_owned(),
        ),
        _ => {}
    }
    if !site.skipped.is_empty() {
        notes.push(format!("Quorate stays on {}.", listed(&site.skipped)));
    }
    notes
}

/// Lists the nodes that fulfil `condition`, if there are any.
fn list_nodes_where(site: &Site, condition: impl Fn(&Host) -> bool) -> Option<String> {
    let nodes = site.nodes.iter().filter(|node| condition(node));
    let mut names: Vec<&str> = nodes.map(Host::name).collect();
    names.sort_unstable();
    (!names.is_empty()).then(|| listed(names))
}

#[cfg(test)]
mod tests;
