//! What a problem puts at stake, even if it hurts nobody yet. A verdict compares that with what its
//! action relies on.

use std::collections::{BTreeMap, BTreeSet};

use facts::journal::{Mishap, RecordEntry};
use facts::name::NodeName;

use super::path::{knet_sufferers, path_sufferers};
use super::{Severity, Spread};
use crate::element::Element;
use crate::element::purpose::Purpose;
use crate::fault::*;
use crate::state::{Health, State};
use crate::topology::{DEFAULT_MTU, Need, PathState};
use crate::world::World;

/// Something that work on a cluster can rely on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stake {
    /// That the nodes reach each other, and that their reports and votes mean what they say.
    Cluster,
    /// A node's place in the quorate membership.
    Vote(NodeName),
    /// corosync, pmxcfs and the HA manager of a node. They stop, move and start its guests.
    Services(NodeName),
    /// That a node stays in the cluster while the membership or the network changes.
    Regrouping(NodeName),
    /// That a node keeps running.
    Machine(NodeName),
    /// The QDevice's vote.
    SpareVote,
    /// That a node comes up with its network files, and has room and packages to do so.
    Files(NodeName),
    /// A node's kernel, boot loader and units, and the mounts and connections that it sets up at boot.
    Boot(NodeName),
    /// That a node's corosync starts from its files, and reaches the others.
    Rejoin(NodeName),
    /// The redundancy and the quality of a node's path.
    Need(NodeName, Purpose),
    /// That traffic moves as predicted when a switch goes down.
    Failover,
}

/// Each stake is degraded if it can fail, and broken if it does.
pub type Stakes = BTreeMap<Stake, State>;

/// A fault's effect on a corosync link that passes its place. The default is to cost redundancy.
#[derive(Clone, Copy, Default)]
struct ToCorosync {
    /// Corosync's packets can be small enough to pass. The nodes' MTUs or the tests show if they are not.
    is_spared: bool,
    /// Whether it can cost packets now, and not only redundancy or a little time.
    stumbles: bool,
}

impl Health<'_> {
    pub(super) fn stakes(&self, spread: &Spread<'_>) -> Stakes {
        let of_nodes = |stake: fn(NodeName) -> Stake, state| stakes_of_nodes(spread, stake, state);
        let only = |stake, state| Stakes::from([(stake, state)]);
        let by_severity = broken_if(spread.found.severity == Severity::Critical);

        match &spread.fault.kind {
            // These are too early or too little witnessed for an alert.
            Kind::Presence(PresenceFault::Leaving { .. }) => of_nodes(Stake::Vote, State::Broken),
            Kind::Ha(HaFault::SeenStalled { .. }) => of_nodes(Stake::Services, State::Broken),
            _ if spread.found.severity == Severity::Info => Stakes::new(),

            Kind::Presence(PresenceFault::Left(_)) => of_nodes(Stake::Vote, State::Broken),
            Kind::Quorum(QuorumFault::Lost(loss)) => endangered(loss.reporters(), Stake::Vote),
            Kind::Quorum(QuorumFault::Stuck(_)) | Kind::Loop(_) => {
                only(Stake::Cluster, by_severity)
            }
            Kind::Quorum(_)
            | Kind::Own(OwnFault::KeyCopied)
            | Kind::Network(NetworkFault::SharedIp { .. }) => only(Stake::Cluster, State::Degraded),
            Kind::Network(NetworkFault::SharedMac(_)) => {
                let is_vital = spread.found.effects.iter().any(is_node_or_storage);
                only(Stake::Cluster, broken_if(is_vital))
            }
            Kind::Watchdog(_) | Kind::Ha(HaFault::PmxcfsFailed { .. }) => {
                of_nodes(Stake::Services, by_severity)
            }
            Kind::Qdevice(_) => only(Stake::SpareVote, State::Degraded),

            // Corosync repeats its messages for the whole ring.
            Kind::Knet(fault) if let KnetTrouble::Retransmits(_) = fault.trouble => {
                endangered(self.world.enrolled().map(|it| &it.name), Stake::Regrouping)
            }

            Kind::Host(fault) => host_stakes(fault, spread, &self.world),
            Kind::Rejoin(fault) => of_nodes(Stake::Rejoin, broken_if(fault.is_certain)),
            Kind::Boot(fault) => boot_stakes(fault, spread),

            Kind::Link(LinkFault::Unmonitored) | Kind::Setting(SettingFault::Contradicted(_)) => {
                only(Stake::Failover, State::Degraded)
            }
            Kind::Card(fault) => super::card::stakes(&spread.fault.at, fault),
            Kind::Path(PathFault {
                trouble: Trouble::NoGateway(_) | Trouble::GuestsCutOff,
                ..
            }) => {
                // The other traffic on the ports of these needs is left alone.
                stakes_of_needs(&spread.suffering_needs())
            }
            Kind::Path(fault) => self.path_stakes(fault, spread),
            Kind::Knet(fault) => self.knet_stakes(fault, spread),
            Kind::Network(NetworkFault::Mtu(all)) => self.mtu_stakes(all, spread),
            // The other VLANs of its port work.
            Kind::Network(NetworkFault::Vlans(_)) => {
                self.network_stakes(spread, [], ToCorosync::default())
            }
            Kind::Link(_)
            | Kind::Setting(_)
            | Kind::Network(_)
            | Kind::Storage(_)
            | Kind::Unexplained => {
                self.network_stakes(spread, [&spread.fault.at], ToCorosync::default())
            }

            // The simulation of HA, Ceph's own answer and the proofs of a GO cover what these do to work.
            Kind::Ha(_)
            | Kind::Ceph(_)
            | Kind::Presence(_)
            | Kind::Start(_)
            | Kind::Replication(_)
            | Kind::Own(_) => Stakes::new(),
        }
    }

    fn path_stakes(&self, fault: &PathFault, spread: &Spread<'_>) -> Stakes {
        let in_use = spread.suffering_needs();
        let corosync = ToCorosync {
            is_spared: matches!(fault.trouble, Trouble::Narrow(_)),
            stumbles: in_use.iter().any(|(_, need)| need.is_corosync()),
        };
        let sufferers = path_sufferers(&self.world, fault);
        self.network_stakes(spread, sufferers.iter().chain([&spread.fault.at]), corosync)
    }

    fn knet_stakes(&self, fault: &KnetFault, spread: &Spread<'_>) -> Stakes {
        let is_slow = matches!(fault.trouble, KnetTrouble::Slow { .. });
        let corosync = ToCorosync {
            is_spared: false,
            stumbles: !is_slow || spread.found.severity == Severity::Critical,
        };
        let sufferers = knet_sufferers(fault);
        self.network_stakes(spread, sufferers.iter().chain([&spread.fault.at]), corosync)
    }

    fn mtu_stakes(&self, mismatches: &[MtuMismatch], spread: &Spread<'_>) -> Stakes {
        let mut segments = mismatches.iter().filter_map(MtuMismatch::segment);
        let corosync = ToCorosync {
            is_spared: !segments.any(|segment| matches!(segment.purpose, Purpose::Corosync(_))),
            stumbles: true,
        };
        let mut stakes = self.network_stakes(spread, [&spread.fault.at], corosync);
        let narrow = mismatches.iter().filter_map(narrowed_need);
        stakes.extend(narrow.map(|stake| (stake, State::Broken)));
        stakes
    }

    /// Returns the needs that pass these `places`, or any that the problem shows at, takes down or suspects.
    fn network_stakes<'p>(
        &self,
        spread: &'p Spread<'_>,
        places: impl IntoIterator<Item = &'p Element>,
        corosync: ToCorosync,
    ) -> Stakes {
        let mut places = BTreeSet::from_iter(places);
        places.extend(spread.found.shows_at().iter().chain(&spread.found.effects));
        places.extend(&spread.found.suspects);

        let mut needs = spread.suffering_needs();
        for place in places {
            let Some(name) = place.node() else {
                continue;
            };
            let own = self
                .needs_of(name)
                .filter(|need| passes(need, place) && !(corosync.is_spared && need.is_corosync()));
            needs.extend(own.map(|need| (name, need)));
        }

        let mut stakes = stakes_of_needs(&needs);
        for &(name, _) in needs.iter().filter(|(_, need)| need.is_corosync()) {
            // Corosync needs seconds to notice that a node has lost its last link. One that only
            // stumbles holds up the token for everybody.
            let mut links = Vec::from_iter(self.world.graph.node(name).corosync_links());
            links.retain(|link| self.world.graph.state(name, link) != PathState::Down);
            let has_spare = links.iter().any(|link| !needs.contains(&(name, *link)));
            if links.is_empty() {
                stakes.insert(Stake::Vote(name.clone()), State::Degraded);
            } else if !has_spare && corosync.stumbles {
                stakes.insert(Stake::Regrouping(name.clone()), State::Degraded);
            }
        }
        stakes
    }
}

/// Returns the need whose MTU is too small for any guest that arrives. A storage server goes on sending
/// large frames in the connections that are open, and a guest keeps the MTU that it started with.
fn narrowed_need(mismatch: &MtuMismatch) -> Option<Stake> {
    let (mtu, purpose) = match mismatch {
        MtuMismatch::Odd {
            mtu,
            usual_bytes,
            segment,
            ..
        } if mtu.bytes < *usual_bytes && matches!(segment.purpose, Purpose::Storage(_)) => {
            (mtu, &segment.purpose)
        }
        MtuMismatch::Guest {
            mtu,
            wanted_bytes: ..=DEFAULT_MTU,
            purpose,
            ..
        } => (mtu, purpose),
        MtuMismatch::Stacked { .. }
        | MtuMismatch::Guest { .. }
        | MtuMismatch::Odd { .. }
        | MtuMismatch::Tie(_) => return None,
    };
    Some(Stake::Need(mtu.node.clone(), purpose.clone()))
}

/// Returns one stake for the node that has the problem, and for each that suffers from it.
fn stakes_of_nodes(spread: &Spread<'_>, stake: fn(NodeName) -> Stake, state: State) -> Stakes {
    let nodes = spread.fault.at.node().into_iter();
    let nodes = nodes.chain(&spread.found.nodes);
    nodes.map(|name| (stake(name.clone()), state)).collect()
}

/// Returns a stake of each of these nodes as one that can fail.
fn endangered<'n>(
    nodes: impl Iterator<Item = &'n NodeName>,
    stake: fn(NodeName) -> Stake,
) -> Stakes {
    Stakes::from_iter(nodes.map(|name| (stake(name.clone()), State::Degraded)))
}

fn stakes_of_needs(needs: &[(&NodeName, &Need)]) -> Stakes {
    let mut stakes = Stakes::new();
    for &(name, need) in needs {
        let stake = Stake::Need(name.clone(), need.purpose.clone());
        stakes.insert(stake, State::Degraded);
    }
    stakes
}

fn host_stakes(fault: &HostFault, spread: &Spread<'_>, world: &World<'_>) -> Stakes {
    match fault {
        // These have ended. Only a crash without an explanation can come again during the work.
        HostFault::Unreliable(entries) if !entries.iter().any(is_crash) => Stakes::new(),
        HostFault::Fails { .. } | HostFault::Unreliable(_) => {
            stakes_of_nodes(spread, Stake::Machine, State::Degraded)
        }
        HostFault::Overloaded(_) => stakes_of_nodes(spread, Stake::Regrouping, State::Degraded),
        HostFault::Unstable { all, .. } => {
            endangered(all.iter().map(|it| &it.node), Stake::Regrouping)
        }
        // A corosync that starts reads its file, while its peers keep their running configuration.
        HostFault::Drifted(_) => endangered(world.enrolled().map(|it| &it.name), Stake::Rejoin),
        // The proofs of a GO cover what these do to work.
        HostFault::Unsynchronised(_)
        | HostFault::Expires(_)
        | HostFault::Disagreement { .. }
        | HostFault::Skewed { .. }
        | HostFault::CollectorSkewed { .. } => Stakes::new(),
    }
}

fn is_crash(entry: &RecordEntry) -> bool {
    match entry.mishap {
        Mishap::KernelCrash | Mishap::NoTrace | Mishap::DaemonCrash(_) => true,
        Mishap::Fenced | Mishap::DropOut | Mishap::CardHang(_) | Mishap::Planned => false,
    }
}

fn boot_stakes(fault: &BootFault, spread: &Spread<'_>) -> Stakes {
    let of_boot = |is_certain| stakes_of_nodes(spread, Stake::Boot, broken_if(is_certain));
    match fault {
        BootFault::Files { .. } | BootFault::Disk(_) => {
            stakes_of_nodes(spread, Stake::Files, State::Broken)
        }
        BootFault::Setup {
            forecast: BootForecast::WeakPoint,
            ..
        } => Stakes::new(),
        BootFault::Setup { forecast, .. } => of_boot(*forecast == BootForecast::Fails),
        BootFault::Changed(_) => of_boot(false),
        BootFault::Mounts { stranded, .. } => of_boot(!stranded.is_empty()),
        BootFault::Connections(all) => {
            let mut stakes = of_boot(true);
            // Each guest that arrives has connections of its own to Ceph.
            for BlockedServer {
                client, purpose, ..
            } in all
            {
                if *purpose == Purpose::CephPublic {
                    stakes.insert(Stake::Need(client.clone(), purpose.clone()), State::Broken);
                }
            }
            stakes
        }
    }
}

fn broken_if(is_certain: bool) -> State {
    if is_certain {
        State::Broken
    } else {
        State::Degraded
    }
}

/// Whether a need passes this element of its node.
#[expect(clippy::wildcard_enum_match_arm, reason = "these are no faults")]
fn passes(need: &Need, place: &Element) -> bool {
    match place {
        Element::Need(_, purpose) => need.purpose == *purpose,
        Element::Iface(_, name) => need.uses(name),
        Element::Vlan(_, name, vlan) => need.uses_vlan(name, *vlan),
        _ => false,
    }
}

fn is_node_or_storage(element: &Element) -> bool {
    matches!(element, Element::Node(_))
        || matches!(element, Element::Need(_, purpose) if purpose.is_storage())
}
