//! Everything that one node can tell at one moment, and one part of it was just read.

use std::borrow::Cow;

use jiff::Timestamp;
use serde::de::Error as _;
use serde::ser::SerializeMap as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use crate::agent::Agent;
use crate::bond::Bond;
use crate::boot::Boot;
use crate::bridge::Bridge;
use crate::ceph::Ceph;
use crate::certificate::Certificate;
use crate::clock::Clock;
use crate::cmap::Cmap;
use crate::corosync::Corosync;
use crate::corosync_conf::CorosyncConfFiles;
use crate::guests::Guests;
use crate::ha::Ha;
use crate::host::HostLoad;
use crate::interfaces::Interfaces;
use crate::journal::Journal;
use crate::link::Link;
use crate::lldp::Neighbour;
use crate::members::Members;
use crate::ovs::Ovs;
use crate::packages::Packages;
use crate::power::Power;
use crate::read_error::ReadError;
use crate::reading::{Problem, Reading, ReadingState};
use crate::storage::Storage;
use crate::tasks::Tasks;

/// `[3].mtu_bytes: invalid type: string "big", expected u32`
pub type BadValue = serde_path_to_error::Error<serde_json::Error>;

/// What is not there, or cannot be read, is looked for this often, and not more often than the family is read.
pub const MISSING_EVERY_S: u64 = 60;

/// Makes of one table of fact families the report that holds them all, the fact that is one of them, and their names.
macro_rules! families {
    ($($key:ident: $family:ident($value:ty) every $seconds:literal s,)+) => {
        /// Every fact family of one node, each with how well it is known. The field names are the keys of
        /// `quorate-agent snapshot --json`, a contract.
        #[derive(Debug, Clone, PartialEq, Deserialize)]
        pub struct NodeReport {
            $(pub $key: Reading<$value>,)+
        }

        /// By way of a JSON value, as single facts are: facts have 150 types, and each way of writing them down is
        /// a quarter of a megabyte of the agent.
        impl Serialize for NodeReport {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let mut object = serializer.serialize_map(None)?;
                $(object.serialize_entry(stringify!($key), &as_json(&self.$key))?;)+
                object.end()
            }
        }

        /// One family, as it was just read. Each takes the room of the largest, so a large one is boxed.
        #[derive(Debug, Clone, PartialEq)]

        pub enum Fact {
            $($family(Reading<$value>),)+
        }

        /// The name of a family.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Family {
            $($family,)+
        }

        impl Family {
            pub const ALL: &[Self] = &[$(Self::$family,)+];

            /// Its key in `quorate-agent snapshot --json`.
            pub fn key(self) -> &'static str {
                match self {
                    $(Self::$family => stringify!($key),)+
                }
            }

            /// So often an agent reads it anew, in seconds, even if nothing woke its source. How old a reading may be is counted
            /// from it.
            pub const fn read_every_s(self) -> u64 {
                match self {
                    $(Self::$family => $seconds,)+
                }
            }

            /// What is to be said of a family that nobody has told of.
            pub fn never_heard(self) -> Fact {
                match self {
                    $(Self::$family => Fact::$family(Reading::NeverHeard),)+
                }
            }

            /// What is to be said of a family that is not there.
            pub fn absent(self) -> Fact {
                match self {
                    $(Self::$family => Fact::$family(Reading::Absent),)+
                }
            }

            /// The family as it was read, its value as JSON. The error says where in the JSON it is wrong.
            pub fn known(
                self,
                json: &str,
                at: Timestamp,
                problems: Vec<Problem>,
            ) -> Result<Fact, BadValue> {
                let mut json = serde_json::Deserializer::from_str(json);
                match self {
                    $(Self::$family => {
                        let value = serde_path_to_error::deserialize(&mut json)?;
                        Ok(Fact::$family(Reading::Known { value, at, problems }))
                    })+
                }
            }

            /// What is to be said of a family that could not be read at all.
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

            pub fn standing(&self) -> ReadingState<'_> {
                match self {
                    $(Self::$family(reading) => ReadingState::from_reading(reading),)+
                }
            }
        }

        /// Whoever holds facts hands out the values that are known, by the names of their families.
        pub trait Facts {
            /// The fact of a family, if the holder vouches for it.
            fn fact(&self, family: Family) -> Option<&Fact>;

            $(fn $key(&self) -> Option<&$value> {
                match self.fact(Family::$family)? {
                    Fact::$family(reading) => reading.known(),
                    _ => None,
                }
            })+
        }

        impl NodeReport {
            /// What is known of a node before it has said anything.
            pub fn never_heard() -> Self {
                Self { $($key: Reading::NeverHeard,)+ }
            }

            /// Puts a fact in its place and hands out what stood there.
            pub fn replace(&mut self, fact: Fact) -> Fact {
                match fact {
                    $(Fact::$family(reading) => {
                        Fact::$family(std::mem::replace(&mut self.$key, reading))
                    })+
                }
            }

            /// One family, as it stands here.
            pub fn fact(&self, family: Family) -> Fact {
                match family {
                    $(Family::$family => Fact::$family(self.$key.clone()),)+
                }
            }

            /// How every family stands, in the order of the table.
            pub fn standings(&self) -> Vec<(Family, ReadingState<'_>)> {
                vec![$((Family::$family, ReadingState::from_reading(&self.$key)),)+]
            }
        }
    };
}

/// A family is written as its key.
impl Serialize for Family {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.key())
    }
}

impl<'de> Deserialize<'de> for Family {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let key = <Cow<'_, str>>::deserialize(deserializer)?;
        let family = Self::ALL.iter().find(|family| family.key() == key);
        let expected = || D::Error::custom(format!("{key:?} is not a family of facts"));
        family.copied().ok_or_else(expected)
    }
}

fn as_json<T: Serialize>(reading: &Reading<T>) -> Reading<Value> {
    // What cannot be written as JSON (a map with keys that are no text) does not stand in any fact.
    let value = |value| serde_json::to_value(value).unwrap_or(Value::Null);
    reading.as_ref().map(value)
}

families! {
    // The kernel announces a bond's ports, but not what LACP hears from the other side.
    bonds: Bonds(Vec<Bond>) every 2 s,
    links: Links(Vec<Link>) every 30 s,
    bridges: Bridges(Vec<Bridge>) every 60 s,
    interfaces: Interfaces(Interfaces) every 300 s,
    corosync: Corosync(Corosync) every 30 s,
    corosync_conf: CorosyncConf(Box<CorosyncConfFiles>) every 300 s,
    cmap: Cmap(Cmap) every 30 s,
    quorumtool: Quorumtool(Corosync) every 60 s,
    members: Members(Members) every 30 s,
    // An HA manager that stops writing has a minute until its node resets itself.
    ha: Ha(Ha) every 10 s,
    guests: Guests(Guests) every 300 s,
    tasks: Tasks(Tasks) every 300 s,
    storage: Storage(Storage) every 300 s,
    certificates: Certificates(Vec<Certificate>) every 3_600 s,
    packages: Packages(Packages) every 3_600 s,
    lldp: Lldp(Vec<Neighbour>) every 60 s,
    ovs: Ovs(Ovs) every 60 s,
    ceph: Ceph(Ceph) every 60 s,
    journal: Journal(Journal) every 60 s,
    power: Power(Power) every 60 s,
    boot: Boot(Boot) every 300 s,
    time: Time(Clock) every 120 s,
    host: Host(HostLoad) every 60 s,
    agent: Agent(Agent) every 60 s,
}

impl Fact {
    /// What of it leaves the node: of the journal only the events that say how it is now, for the rules. The others go one by
    /// one. The tests of rules take this, too, so that none reads what never arrives.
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
    fn a_fact_takes_the_place_of_the_one_before() {
        let mut report = NodeReport::never_heard();
        let before = report.replace(Fact::Members(Reading::Absent));
        assert_eq!(before, Fact::Members(Reading::NeverHeard));
        assert_eq!(report.members, Reading::Absent);
        assert_eq!(before.family().key(), "members");
        assert_eq!(report.standings().len(), Family::ALL.len());
    }
}
