//! The reasons why a guest cannot get to a node, or cannot run there.

use std::fmt;

use facts::name::NodeName;
use facts::proxmox::guests::{OptionConflict, QemuVersion};
use facts::proxmox::logins::LoginFailure;
use facts::report::Family;
use health::element::purpose::Purpose;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Obstacle {
    /// The destination, or the guest's own node if there is none.
    pub node: NodeName,
    pub cause: Cause,
    pub impact: Impact,
}

impl Obstacle {
    /// Whether only an earlier failure speaks against the move. Another attempt does no harm.
    pub fn is_earlier_failure(&self) -> bool {
        matches!(self.cause, Cause::MigrationFails(_))
    }
}

/// The consequence of an obstacle, from the latest stage of a move to the earliest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Impact {
    /// The facts do not decide whether the move works.
    Possible,
    /// The guest runs, but without a network or a storage.
    CutOff,
    NoStart,
    /// The guest cannot be moved.
    Refused,
}

/// The cause of an obstacle. Devices and disks are named by their key in the configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
    HostDevice(String),
    /// The resource mapping with this name has no entry for the node.
    Unmapped(String),
    HostPath(String),
    /// A container binds this path of its node with `lxc.mount.entry`.
    BoundPath(String),
    /// The cause exists only once the start has applied the guest's pending changes.
    Pending(Box<Cause>),
    Conflict(OptionConflict),
    ContentType {
        storage: String,
        content: &'static str,
    },
    /// A key of the guest, or a content type of its storage, that this version does not know.
    UnknownWord(String),
    /// A local volume belongs to another guest.
    ForeignDisk {
        slot: String,
        owner: u32,
    },
    Clipboard,
    NoKvm,
    OldQemu {
        wanted: QemuVersion,
        installed: QemuVersion,
    },
    /// The node's Proxmox VE is too old for a guest that has an identity.
    OldProxmox,
    /// The node has none of the CPUs in the VM's `affinity`.
    PinnedCpus,
    LocalIso(String),
    MissingFile {
        slot: String,
        name: String,
    },
    /// The node has looked for this volume or path, which no migration copies.
    NotThere(String),
    LocalSnapshot(String),
    LinkedClone(String),
    LocalDisk(String),
    /// The last replication to the node did not succeed, or is long ago.
    Replication,
    ReplicationOff,
    /// The node does not have this bridge, VLAN or storage.
    Absent(Purpose),
    Broken(Purpose),
    /// This network is broken on the guest's own node too, so the move takes nothing from it.
    LostAlready(Purpose),
    /// Tests lose this percentage of their packets.
    Lossy(Purpose, u32),
    /// It is configured, but was never seen working.
    Unproven(Purpose),
    /// The ssh login from the guest's node fails.
    Login(LoginFailure),
    LoginUntested,
    LoginRuns,
    /// The guest's last migrations have failed with this error.
    MigrationFails(String),
    Mtu {
        purpose: Purpose,
        wanted: u32,
        available: u32,
    },
    Threads {
        wanted: u32,
        available: u32,
    },
    /// The VM uses all features of a processor that the node does not have.
    Processor,
    Memory {
        wanted_mib: u64,
        free_mib: u64,
    },
    NoNodeOnline,
    /// A strict node affinity rule or a restricted group allows no node that is online.
    Pinned,
    /// The negative affinity rule with this id excludes the remaining nodes.
    KeptApart(String),
    /// These facts do not contain what is needed to tell.
    Unknown(Family),
}

impl Cause {
    /// Turns the cause into an obstacle on this node.
    pub(super) fn on(self, node: &NodeName, impact: Impact) -> Obstacle {
        Obstacle {
            node: node.clone(),
            cause: self,
            impact,
        }
    }

    /// The network or storage that is at fault.
    pub fn purpose(&self) -> Option<&Purpose> {
        match self {
            Self::Absent(purpose)
            | Self::Broken(purpose)
            | Self::LostAlready(purpose)
            | Self::Lossy(purpose, _)
            | Self::Unproven(purpose)
            | Self::Mtu { purpose, .. } => Some(purpose),
            _ => None,
        }
    }
}

fn describe_conflict(conflict: OptionConflict) -> &'static str {
    match conflict {
        OptionConflict::MoreVcpusThanCores => "it has more vCPUs than cores",
        OptionConflict::HugepagesWithoutNuma => "it has hugepages without NUMA",
        OptionConflict::MemoryHotplugWithoutNuma => "it has memory hotplug without NUMA",
    }
}

impl fmt::Display for Obstacle {
    #[expect(clippy::too_many_lines, reason = "one sentence for each cause")]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = &self.node;
        let gib = |mib: u64| format!("{}.{} GiB", mib >> 10, mib % 1024 * 10 / 1024);
        match &self.cause {
            Cause::HostDevice(slot) => write!(f, "it uses {slot} of the host"),
            Cause::Unmapped(id) => write!(f, "mapping {id} has no entry for {node}"),
            Cause::HostPath(slot) => write!(f, "its {slot} is a device or directory of the host"),
            Cause::BoundPath(path) => write!(f, "it binds {path} of the host"),
            Cause::Pending(cause) => {
                let obstacle = cause.clone().on(node, self.impact);
                write!(f, "with its pending changes, {obstacle}")
            }
            Cause::Conflict(conflict) => f.write_str(describe_conflict(*conflict)),
            Cause::ContentType { storage, content } => {
                write!(f, "storage {storage} lacks content type {content}")
            }
            Cause::UnknownWord(word) => write!(f, "Quorate does not know the setting `{word}`"),
            Cause::ForeignDisk { slot, owner } => {
                write!(f, "its local disk {slot} belongs to guest {owner}")
            }
            Cause::Clipboard => f.write_str("its VNC clipboard needs machine 10.1 to migrate"),
            Cause::NoKvm => write!(f, "it needs KVM, which is off on {node}"),
            Cause::OldQemu { wanted, installed } => {
                write!(f, "it needs QEMU {wanted}, and {node} has {installed}")
            }
            Cause::OldProxmox => write!(f, "Proxmox VE on {node} is older than 9.2.33"),
            Cause::PinnedCpus => write!(f, "it is pinned to CPUs that {node} does not have"),
            Cause::LocalIso(slot) => {
                write!(f, "its drive {slot} holds an image from local storage")
            }
            Cause::MissingFile { slot, name } => {
                write!(f, "its {slot} needs {name}, which is missing")
            }
            Cause::NotThere(name) => write!(f, "it needs {name}, which {node} does not have"),
            Cause::LocalSnapshot(slot) => write!(f, "a snapshot has its {slot} on local storage"),
            Cause::LinkedClone(slot) => {
                write!(f, "its disk {slot} is a linked clone on local storage")
            }
            Cause::LocalDisk(slot) => {
                write!(f, "its disk {slot} is local, and not replicated to {node}")
            }
            Cause::Replication => write!(f, "its replication to {node} fails or is overdue"),
            Cause::ReplicationOff => write!(f, "its replication to {node} is disabled"),
            Cause::Absent(purpose) => write!(f, "{node} does not have {purpose}"),
            Cause::Broken(purpose) => write!(f, "{purpose} would not work on {node}"),
            Cause::LostAlready(purpose) => write!(
                f,
                "it has already lost {purpose}, which is down on {node} too"
            ),
            Cause::Lossy(purpose, percent) => {
                let place = if purpose.is_between_nodes() {
                    "to"
                } else {
                    "on"
                };
                write!(
                    f,
                    "{purpose} loses about {percent} % of its packets {place} {node}"
                )
            }
            Cause::Unproven(purpose) => write!(f, "{purpose} is not known to work on {node}"),
            Cause::Login(failure) => write!(f, "ssh to {node} fails: {}", failure.error),
            Cause::LoginUntested => write!(f, "ssh to {node} is not known to work"),
            Cause::LoginRuns => write!(f, "the test login at {node} has not ended yet"),
            Cause::MigrationFails(error) => write!(f, "its last migrations failed: {error}"),
            Cause::Mtu {
                purpose,
                wanted,
                available,
            } => {
                write!(
                    f,
                    "{purpose} has an MTU of {available} on {node}, not {wanted}"
                )
            }
            Cause::Threads { wanted, available } => {
                write!(
                    f,
                    "it has {wanted} cores, and {node} has {available} threads"
                )
            }
            Cause::Processor => write!(f, "its CPU type is host, and {node} has another processor"),
            Cause::Memory {
                wanted_mib,
                free_mib,
            } => {
                write!(
                    f,
                    "it needs {}, and {node} would have {} free",
                    gib(*wanted_mib),
                    gib(*free_mib)
                )
            }
            Cause::NoNodeOnline => f.write_str("no other node is available to HA"),
            Cause::Pinned => f.write_str("its HA rule or group allows no other available node"),
            Cause::KeptApart(id) => write!(f, "the HA rule {id} excludes the remaining nodes"),
            Cause::Unknown(Family::Guests) => f.write_str("its configuration is unknown"),
            Cause::Unknown(Family::Ha) => f.write_str("its device mapping is unknown"),
            Cause::Unknown(Family::Storage) => {
                write!(f, "the state of its storage on {node} is unknown")
            }
            Cause::Unknown(Family::Host) => {
                write!(f, "{node} does not report its memory or processor")
            }
            Cause::Unknown(family) => write!(f, "{node} does not report its {}", family.key()),
        }
    }
}
