//! Parses Ceph's JSON output: `quorum_status`, `health detail`, `status`, `node ls`, `osd info`,
//! `osd pool ls detail` and `ok-to-stop`.

pub mod conf;
pub mod ok_to_stop;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Deserialize;
use serde_json::{Map, Value};

use crate::proxmox::ceph::{Ceph, Daemon, DaemonKind, DownOsd, SlowHeartbeat};
use crate::text::Unreadable;

/// Parses one response, detecting the command from its keys. Missing parts are `None`.
pub fn parse(text: &str) -> Result<Ceph, Unreadable> {
    if text.trim_start().starts_with("[{") && text.contains(r#""pool_name""#) {
        return Ok(Ceph {
            pools: Some(Unreadable::unless_json(text)?),
            ..Ceph::default()
        });
    }
    if text.trim_start().starts_with("[{") || text.trim() == "[]" {
        let osds: Vec<OsdInfo> = Unreadable::unless_json(text)?;
        return Ok(Ceph {
            osds_down: Some(osds.iter().filter_map(OsdInfo::as_down_osd).collect()),
            ..Ceph::default()
        });
    }
    if !text.trim_start().starts_with('{') {
        return Err(Unreadable::complaint(text));
    }

    let mut answer: Map<String, Value> = Unreadable::unless_json(text)?;
    let slow_heartbeats = answer.get("checks").map(slow_heartbeats);
    if answer.contains_key("checks") {
        answer = Map::from_iter([("health".to_owned(), answer.into())]);
    }

    let is_list = ["mon", "osd", "mds", "mgr"]
        .iter()
        .any(|kind| answer.contains_key(*kind));
    let ceph = if is_list {
        NodeList::deserialize(Value::Object(answer)).map(|list| Ceph {
            daemons: Some(list.into_daemons()),
            ..Ceph::default()
        })
    } else {
        Ceph::deserialize(Value::Object(answer))
    };

    match ceph {
        Ok(ceph) if ceph == Ceph::default() => Err(Unreadable::foreign(text)),
        Ok(ceph) => Ok(Ceph {
            slow_heartbeats,
            ..ceph
        }),
        Err(error) => Err(Unreadable::from_json(text, &error)),
    }
}

/// Reads the OSDs from details such as `Slow OSD heartbeats on back from osd.2 [] to osd.1 []
/// 1213.423 msec`. Ceph lists the ten slowest for each network.
fn slow_heartbeats(checks: &Value) -> Vec<SlowHeartbeat> {
    let mut slow = BTreeSet::new();
    for (name, is_back) in [
        ("OSD_SLOW_PING_TIME_FRONT", false),
        ("OSD_SLOW_PING_TIME_BACK", true),
    ] {
        let Some(check) = checks.get(name) else {
            continue;
        };
        if check.get("muted") == Some(&Value::Bool(true)) {
            continue;
        }

        let details = check.get("detail").and_then(Value::as_array);
        for osds in details.into_iter().flatten().filter_map(osd_pair) {
            slow.insert(SlowHeartbeat { osds, is_back });
        }
    }
    slow.into_iter().collect()
}

/// Returns the first two OSDs in a detail of a health check, the lower id first.
fn osd_pair(detail: &Value) -> Option<[u32; 2]> {
    let words = detail.get("message")?.as_str()?.split(' ');
    let mut ids = words.filter_map(|word| word.strip_prefix("osd.")?.parse::<u32>().ok());
    let (from, to) = (ids.next()?, ids.next()?);
    Some([from.min(to), from.max(to)])
}

/// One entry of `ceph osd info`.
#[derive(Deserialize)]
struct OsdInfo {
    osd: u32,
    up: u8,
    r#in: u8,
    state: Vec<String>,
}

impl OsdInfo {
    fn has_state(&self, wanted: &str) -> bool {
        self.state.iter().any(|state| state == wanted)
    }

    /// Returns the OSD if it is down although it should run.
    fn as_down_osd(&self) -> Option<DownOsd> {
        let is_out = self.r#in == 0;
        let should_run = (!is_out || self.has_state("autoout"))
            && !self.has_state("new")
            && !self.has_state("destroyed");
        let id = self.osd;
        (self.up == 0 && should_run).then_some(DownOsd { id, is_out })
    }
}

/// `ceph node ls`: the daemons of each kind, by host. One unreadable entry fails the whole list.
///
/// Ceph omits `mds` where no MDS has ever run, but also when it cannot load their metadata
/// (`MDSMonitor::print_nodes`), and it skips every daemon without metadata. So the list alone never
/// proves that a daemon does not exist: the check compares it with the maps.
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
    fn into_daemons(self) -> Vec<Daemon> {
        let mut daemons = Vec::new();
        for (kind, hosts) in [
            (DaemonKind::Mon, self.mon),
            (DaemonKind::Osd, self.osd),
            (DaemonKind::Mds, self.mds),
            (DaemonKind::Mgr, self.mgr),
        ] {
            for (host, ids) in hosts {
                daemons.extend(ids.iter().map(|id| Daemon {
                    kind: kind.clone(),
                    id: id.to_string(),
                    host: host.clone(),
                }));
            }
        }
        daemons
    }
}
