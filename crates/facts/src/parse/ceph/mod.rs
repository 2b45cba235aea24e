//! Parses Ceph's JSON output: `quorum_status`, `health detail`, `status`, `node ls` and
//! `ok-to-stop`.

pub mod conf;
pub mod ok_to_stop;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::ceph::{Ceph, Daemon, DaemonKind};
use crate::text::Unreadable;

/// Parses one response, detecting the command from its keys. Missing parts are `None`.
pub fn parse(text: &str) -> Result<Ceph, Unreadable> {
    if !text.trim_start().starts_with('{') {
        return Err(Unreadable::complaint(text));
    }
    let mut answer: Map<String, Value> = Unreadable::unless_json(text)?;
    if answer.contains_key("checks") {
        answer = Map::from_iter([("health".to_owned(), answer.into())]);
    }
    let is_list = ["mon", "osd", "mds", "mgr"]
        .iter()
        .any(|kind| answer.contains_key(*kind));
    let ceph = if is_list {
        NodeList::deserialize(Value::Object(answer)).map(|list| Ceph {
            daemons: Some(list.daemons()),
            ..Ceph::default()
        })
    } else {
        Ceph::deserialize(Value::Object(answer))
    };
    match ceph {
        Ok(ceph) if ceph == Ceph::default() => Err(Unreadable::foreign(text)),
        Ok(ceph) => Ok(ceph),
        Err(error) => Err(Unreadable::from_json(text, &error)),
    }
}

/// `ceph node ls`: the daemons of each kind, by host. One unreadable entry fails the whole list.
///
/// Ceph omits `mds` where no MDS has ever run, but also when it cannot load their metadata
/// (`MDSMonitor::print_nodes`), and it skips every daemon without metadata. So the list alone never
/// proves that a daemon does not exist: the gate compares it with the maps.
#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeList {
    mon: ByHost,
    osd: ByHost,
    mds: ByHost,
    mgr: ByHost,
}

type ByHost = BTreeMap<String, Vec<DaemonId>>;

#[derive(Deserialize)]
#[serde(untagged)]
enum DaemonId {
    Osd(u32),
    Name(String),
}

impl fmt::Display for DaemonId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Osd(number) => number.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

impl NodeList {
    fn daemons(self) -> Vec<Daemon> {
        let of = |kind: DaemonKind, hosts: ByHost| {
            let daemons = hosts
                .into_iter()
                .flat_map(|(host, ids)| ids.into_iter().map(move |id| (host.clone(), id)));
            daemons.map(move |(host, id)| Daemon {
                kind: kind.clone(),
                id: id.to_string(),
                host,
            })
        };
        of(DaemonKind::Mon, self.mon)
            .chain(of(DaemonKind::Osd, self.osd))
            .chain(of(DaemonKind::Mds, self.mds))
            .chain(of(DaemonKind::Mgr, self.mgr))
            .collect()
    }
}
