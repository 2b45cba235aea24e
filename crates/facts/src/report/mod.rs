//! A node's report, which holds one fact of each kind (`Family`), and the single facts that update
//! it.

pub mod format;
pub mod measure;
pub mod read_error;
pub mod reading;
pub mod recheck;

use jiff::Timestamp;
use serde::de::Error as _;
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use crate::corosync::Corosync;
use crate::corosync::cmap::Cmap;
use crate::corosync::conf::CorosyncConfFiles;
use crate::corosync::members::Members;
use crate::journal::Journal;
use crate::name::IfaceName;
use crate::network::active_tests::{Echo, NetworkTests};
use crate::network::bond::Bond;
use crate::network::bridge::Bridge;
use crate::network::filters::Filters;
use crate::network::guest_ports::{GuestPort, GuestPorts};
use crate::network::guest_traffic::GuestTraffic;
use crate::network::interfaces::Interfaces;
use crate::network::link::Link;
use crate::network::lldp::Neighbour;
use crate::network::ovs::Ovs;
use crate::network::planned::Running;
use crate::network::routes::Routes;
use crate::proxmox::ceph::Ceph;
use crate::proxmox::certificate::Certificate;
use crate::proxmox::guests::{Guest, Guests};
use crate::proxmox::ha::Ha;
use crate::proxmox::logins::Logins;
use crate::proxmox::packages::Packages;
use crate::proxmox::storage::{Storage, StorageConfig};
use crate::proxmox::tasks::Tasks;
use crate::report::format::BadValue;
use crate::report::read_error::ReadError;
use crate::report::reading::{ReadProblem, Reading, ReadingState};
use crate::system::agent::Agent;
use crate::system::boot::Boot;
use crate::system::clock::Clock;
use crate::system::host::HostLoad;
use crate::system::power::Power;
use crate::system::rehearsal::Rehearsal;

/// The interval for retrying an absent or unreadable source, unless the family's own interval is
/// longer.
pub const MISSING_EVERY_S: u64 = 60;

/// Generates `NodeReport`, `Fact` and `Family` from a table with one row per kind of fact.
macro_rules! families {
    ($($key:ident: $family:ident($value:ty) every $seconds:literal s format $format:literal,)+) => {
        /// The latest reading of every kind of fact on one node. The field names are a contract:
        /// they are the keys of `quorate-agent snapshot --json`.
        #[derive(Debug, Clone, PartialEq, Deserialize)]
        pub struct NodeReport {
            $(pub $key: Reading<$value>,)+
        }

        /// Serializes through a JSON value, like single facts. Facts have 150 types, and each
        /// additional serializer adds 250 kB to the agent.
        impl Serialize for NodeReport {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let mut object = serializer.serialize_map(None)?;
                $(object.serialize_entry(stringify!($key), &as_json(&self.$key))?;)+
                object.end()
            }
        }

        /// A new reading of one kind of fact. Large variants are boxed to keep the enum small.
        #[derive(Debug, Clone, PartialEq)]

        pub enum Fact {
            $($family(Reading<$value>),)+
        }

        /// A kind of fact, such as bonds, corosync or HA. In JSON it is its key.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        pub enum Family {
            $($family,)+
        }

        impl Family {
            pub const ALL: &[Self] = &[$(Self::$family,)+];

            /// Returns the key of this kind of fact in `quorate-agent snapshot --json`.
            pub fn key(self) -> &'static str {
                match self {
                    $(Self::$family => stringify!($key),)+
                }
            }

            /// The interval in seconds at which an agent rereads this kind of fact without a
            /// trigger. The maximum age of a reading is derived from it.
            pub const fn read_every_s(self) -> u64 {
                match self {
                    $(Self::$family => $seconds,)+
                }
            }

            /// The number of this family's JSON format. It grows whenever a key or a meaning changes.
            pub const fn format(self) -> u32 {
                match self {
                    $(Self::$family => $format,)+
                }
            }

            /// Returns a fact of this kind in the state "never reported".
            pub fn never_heard(self) -> Fact {
                match self {
                    $(Self::$family => Fact::$family(Reading::NeverHeard),)+
                }
            }

            /// Returns a fact of this kind whose source does not exist on the node.
            pub fn absent(self) -> Fact {
                match self {
                    $(Self::$family => Fact::$family(Reading::Absent),)+
                }
            }

            /// Parses a known fact from its JSON value. A part that is not understood becomes a problem.
            pub fn known(
                self,
                json: &str,
                at: Timestamp,
                mut problems: Vec<ReadProblem>,
            ) -> Result<Fact, BadValue> {
                match self {
                    $(Self::$family => {
                        let (value, left_out) = format::parse(json)?;
                        problems.extend(left_out.as_deref().map(ReadProblem::not_understood));
                        Ok(Fact::$family(Reading::Known { value, at, problems }))
                    })+
                }
            }

            /// Returns a fact of this kind that could not be read at all.
            pub fn failed(self, error: ReadError) -> Fact {
                match self {
                    $(Self::$family => Fact::$family(Reading::Failed(error)),)+
                }
            }
        }

        impl Fact {
            pub fn family(&self) -> Family {
                match self {
                    $(Self::$family(_) => Family::$family,)+
                }
            }

            /// The reading, with its value as JSON.
            pub fn to_json(&self) -> Reading<Value> {
                match self {
                    $(Self::$family(reading) => as_json(reading),)+
                }
            }

            /// The same as text. For hundreds of guests, a [`Value`] in between costs more than the rest.
            pub fn to_json_text(&self) -> Reading<String> {
                match self {
                    $(Self::$family(reading) => as_json_text(reading),)+
                }
            }

            /// The state of the reading, with its time and problems.
            pub(crate) fn without_value(&self) -> Reading<()> {
                match self {
                    $(Self::$family(reading) => reading.as_ref().map(|_| ()),)+
                }
            }

            /// If both facts are known and have the same problems, returns whether their values are
            /// equal.
            pub(crate) fn has_same_value(&self, other: &Self) -> Option<bool> {
                match (self, other) {
                    $((
                        Self::$family(Reading::Known { value, problems, .. }),
                        Self::$family(Reading::Known { value: other, problems: others, .. }),
                    ) if problems == others => Some(value == other),)+
                    _ => None,
                }
            }

            pub fn read_state(&self) -> ReadingState<'_> {
                match self {
                    $(Self::$family(reading) => ReadingState::from_reading(reading),)+
                }
            }
        }

        /// Typed access to known fact values, with one method per kind of fact.
        pub trait Facts {
            /// Returns the fact of this kind, if the implementor considers it valid.
            fn fact(&self, family: Family) -> Option<&Fact>;

            $(fn $key(&self) -> Option<&$value> {
                match self.fact(Family::$family)? {
                    Fact::$family(reading) => reading.known(),
                    _ => None,
                }
            })+

            fn link(&self, name: &IfaceName) -> Option<&Link> {
                self.links()?.iter().find(|link| link.name == *name)
            }

            /// Returns the node's own guests, or none if they are unknown.
            fn known_guests(&self) -> std::slice::Iter<'_, Guest> {
                self.guests().map(|guests| guests.here.iter()).unwrap_or_default()
            }

            /// Returns the ports of the running guests, or none if they are unknown.
            fn known_guest_ports(&self) -> std::slice::Iter<'_, GuestPort> {
                self.guest_ports().map(|all| all.ports.iter()).unwrap_or_default()
            }

            /// Returns the results of the echo tests, or none if they are unknown.
            fn known_echoes(&self) -> std::slice::Iter<'_, Echo> {
                self.tests().map(|tests| tests.echoes.iter()).unwrap_or_default()
            }

            /// Returns the configured storages, or none if they are unknown.
            fn known_storages(&self) -> &[StorageConfig] {
                self.storage().and_then(|all| all.configured.as_deref()).unwrap_or_default()
            }

            /// Returns the node's network as it runs. `None` if its interfaces are unknown.
            fn running_network(&self) -> Option<Running<'_>> {
                Some(Running {
                    links: self.links()?,
                    bonds: self.bonds().map_or(&[], Vec::as_slice),
                    bridges: self.bridges().map_or(&[], Vec::as_slice),
                    ovs: self.ovs(),
                    routes: self.routes(),
                })
            }

            /// Returns the interfaces, or none if they are unknown.
            fn known_links(&self) -> &[Link] {
                self.links().map_or(&[], Vec::as_slice)
            }
        }

        impl NodeReport {
            /// Returns the report of a node that has not reported yet.
            pub fn never_heard() -> Self {
                Self { $($key: Reading::NeverHeard,)+ }
            }

            /// Stores a fact and returns the previous one.
            pub fn replace(&mut self, fact: Fact) -> Fact {
                match fact {
                    $(Fact::$family(reading) => {
                        Fact::$family(std::mem::replace(&mut self.$key, reading))
                    })+
                }
            }

            /// Returns a copy of the fact of this kind.
            pub fn fact(&self, family: Family) -> Fact {
                match family {
                    $(Family::$family => Fact::$family(self.$key.clone()),)+
                }
            }

            /// Returns the read state of every kind of fact, in declaration order.
            pub fn read_states(&self) -> Vec<(Family, ReadingState<'_>)> {
                vec![$((Family::$family, ReadingState::from_reading(&self.$key)),)+]
            }
        }
    };
}

/// Serializes as a pair of the family and the reading.
impl Serialize for Fact {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (self.family(), self.to_json()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Fact {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (family, reading) = <(Family, Reading<Value>)>::deserialize(deserializer)?;
        match reading {
            Reading::Known {
                value,
                at,
                problems,
            } => family
                .known(&value.to_string(), at, problems)
                .map_err(|error| D::Error::custom(format!("{}: {error}", family.key()))),
            Reading::Failed(error) => Ok(family.failed(error)),
            Reading::Absent => Ok(family.absent()),
            Reading::NeverHeard => Ok(family.never_heard()),
        }
    }
}

fn as_json<T: Serialize>(reading: &Reading<T>) -> Reading<Value> {
    // This fails only for maps with non-string keys, which no fact contains.
    let value = |value| serde_json::to_value(value).unwrap_or(Value::Null);
    reading.as_ref().map(value)
}

fn as_json_text<T: Serialize>(reading: &Reading<T>) -> Reading<String> {
    let text = |value| serde_json::to_string(value).unwrap_or_else(|_| Value::Null.to_string());
    reading.as_ref().map(text)
}

families! {
    // Bonds are polled often: the kernel sends notifications for their ports, but not for the LACP
    // partner's state.
    bonds: Bonds(Vec<Bond>) every 2 s format 1,
    links: Links(Vec<Link>) every 30 s format 1,
    bridges: Bridges(Vec<Bridge>) every 60 s format 1,
    routes: Routes(Routes) every 30 s format 1,
    interfaces: Interfaces(Interfaces) every 300 s format 1,
    corosync: Corosync(Corosync) every 30 s format 1,
    corosync_conf: CorosyncConf(Box<CorosyncConfFiles>) every 300 s format 1,
    cmap: Cmap(Cmap) every 30 s format 1,
    // The tool is a cross-check, and also runs after each change of the votes.
    quorumtool: Quorumtool(Corosync) every 300 s format 1,
    members: Members(Members) every 30 s format 1,
    // HA is polled often: a node resets itself a minute after its HA manager stops writing.
    ha: Ha(Ha) every 10 s format 1,
    guests: Guests(Guests) every 300 s format 1,
    tasks: Tasks(Tasks) every 300 s format 1,
    storage: Storage(Storage) every 300 s format 1,
    certificates: Certificates(Vec<Certificate>) every 3_600 s format 1,
    packages: Packages(Packages) every 3_600 s format 1,
    lldp: Lldp(Vec<Neighbour>) every 60 s format 1,
    ovs: Ovs(Ovs) every 60 s format 1,
    ceph: Ceph(Ceph) every 60 s format 1,
    journal: Journal(Journal) every 60 s format 1,
    power: Power(Power) every 60 s format 1,
    boot: Boot(Boot) every 300 s format 1,
    time: Time(Clock) every 120 s format 1,
    host: Host(HostLoad) every 60 s format 1,
    agent: Agent(Agent) every 60 s format 1,
    tests: Tests(NetworkTests) every 60 s format 1,
    guest_ports: GuestPorts(GuestPorts) every 60 s format 1,
    // The agent repeats its last results. It logs in far less often.
    logins: Logins(Logins) every 300 s format 1,
    rehearsal: Rehearsal(Rehearsal) every 300 s format 1,
    guest_traffic: GuestTraffic(GuestTraffic) every 15 s format 1,
    // The filters are also read for a verdict, and when a guest loses its answers.
    filters: Filters(Filters) every 300 s format 1,
}

impl Fact {
    /// Returns the part of the fact that is sent to the collector. The journal keeps only the
    /// events still in effect, such as a watchdog alarm; other events are sent individually. Rule
    /// tests use this too, so that no rule depends on data that never arrives.
    #[must_use]
    pub fn to_send(self) -> Self {
        match self {
            Self::Journal(reading) => Self::Journal(reading.map(Journal::only_standing)),
            fact => fact,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn family_is_its_key_in_json() {
        for family in Family::ALL {
            assert_eq!(serde_json::to_value(family).unwrap(), family.key());
        }
    }

    #[test]
    fn replace_returns_the_previous_fact() {
        let mut report = NodeReport::never_heard();
        let before = report.replace(Fact::Members(Reading::Absent));
        assert_eq!(before, Fact::Members(Reading::NeverHeard));
        assert_eq!(report.members, Reading::Absent);
        assert_eq!(before.family().key(), "members");
        assert_eq!(report.read_states().len(), Family::ALL.len());
    }
}
