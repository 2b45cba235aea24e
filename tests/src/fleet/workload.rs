//! The facts of a node in production, which the captured report lacks: guests, HA, storage and
//! routes.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::ops::Range;

use anyhow::Result;
use facts::guests::{Guest, GuestKind, Guests};
use facts::parse;
use facts::report::Family;
use serde_json::{Map, Value, json};

use super::renumber::Seat;

const GUESTS_PER_NODE: u32 = 30;
/// The number of VLANs that the guests are spread over.
const VLANS: u32 = 10;
/// The time of the captured report.
pub(super) const READ_AT: &str = "2026-11-21T10:33:20Z";
const GATEWAY: &str = "10.20.0.1";
const NAS: &str = "10.30.0.200";
const STORAGES: [&str; 4] = ["local", "local-lvm", "nas", "backup"];

/// Returns the value of a fact, unless the captured report supplies it.
pub(super) fn value(family: Family, seat: Seat) -> Result<Option<Value>> {
    Ok(Some(match family {
        Family::Guests => serde_json::to_value(guests(seat.id))?,
        Family::Ha => ha(seat.nodes),
        Family::Storage => storage(seat.nodes)?,
        Family::Interfaces => interfaces(seat.id)?,
        Family::Routes => routes(seat)?,
        Family::Host => serde_json::to_value(facts::host::HostLoad::default())?,
        _ => return Ok(None),
    }))
}

fn name(node: usize) -> String {
    format!("pve-{node:02}")
}

fn guest_ids(node: usize) -> Range<u32> {
    let first = 100 * node as u32;
    first..first + GUESTS_PER_NODE
}

fn guests(node: usize) -> Guests {
    let guest = |id: u32| {
        let text = format!(
            "name: guest-{id}\nmemory: 2048\nide2: none,media=cdrom\nscsi0: nas:{id}/vm-{id}-disk-0.qcow2\n\
             net0: virtio=BC:24:11:00:{:02X}:{:02X},bridge=vmbr0,tag={}\n",
            id / 256,
            id % 256,
            100 + id % VLANS
        );
        Guest {
            id,
            kind: GuestKind::Machine,
            running: Some(true),
            config: Some(parse::guests::config::parse(&GuestKind::Machine, &text).value),
        }
    };
    Guests {
        here: guest_ids(node).map(guest).collect(),
        ..Guests::default()
    }
}

/// HA manages every guest.
fn ha(nodes: usize) -> Value {
    let (mut lrm, mut states, mut services) = (Map::new(), Map::new(), Map::new());
    let mut resources = Vec::new();
    for node in 1..=nodes {
        let status =
            json!({"mode": "active", "state": "active", "timestamp": READ_AT, "is_old": false});
        lrm.insert(name(node), status);
        states.insert(name(node), "online".into());
        for id in guest_ids(node).map(|id| format!("vm:{id}")) {
            resources.push(json!({"id": id, "state": "started"}));
            let service = json!({"node": name(node), "state": "started", "running": true});
            services.insert(id, service);
        }
    }
    let manager = json!({
        "master_node": name(1), "timestamp": READ_AT, "is_old": false,
        "node_status": states, "service_status": services,
    });
    json!({"lrm": lrm, "manager": manager, "config": {"resources": resources}})
}

pub(super) fn storage(nodes: usize) -> Result<Value> {
    let [local, thin, nas, backup] = STORAGES;
    let configured = parse::storage::parse(&format!(
        "dir: {local}\n\tpath /var/lib/vz\n\nlvmthin: {thin}\n\tvgname pve\n\n\
         nfs: {nas}\n\tserver {NAS}\n\npbs: {backup}\n\tserver 10.99.0.5\n"
    ))?;
    let seen = (1..=nodes).flat_map(|node| {
        STORAGES.map(|storage| json!({"node": name(node), "storage": storage, "at": READ_AT}))
    });
    let seen = Vec::from_iter(seen);
    Ok(json!({"configured": configured.value, "seen": seen, "inactive": [], "replication": []}))
}

/// The file of the captured network, with all options, so that the collector predicts the next boot.
fn interfaces(node: usize) -> Result<Value> {
    let mut text = "auto lo\niface lo inet loopback\n".to_owned();
    for port in ["eno0", "eno1"] {
        write!(text, "auto {port}\niface {port} inet manual\n")?;
    }
    let host = 10 + node;
    write!(
        text,
        "auto bond0\niface bond0 inet manual\n bond-slaves eno0 eno1\n bond-mode 802.3ad\n bond-miimon 100\n\
         auto bond0.30\niface bond0.30 inet static\n address 10.30.0.{host}/24\n\
         auto vmbr0\niface vmbr0 inet static\n address 10.20.0.{host}/24\n gateway {GATEWAY}\n \
         bridge-ports bond0\n bridge-vlan-aware yes\n bridge-vids 2-4094\n"
    )?;
    let current = parse::interfaces::parse("etc/network/interfaces", &text)?.value;
    Ok(json!({"current": current}))
}

fn routes(seat: Seat) -> Result<Value> {
    let collector: IpAddr = "10.20.0.250".parse()?;
    let by_gateway = json!({"interface": "vmbr0", "gateway": GATEWAY});
    let mut table = vec![
        json!({"destination": "0.0.0.0/0", "metric": 0, "origin": "static", "next_hops": [by_gateway]}),
    ];
    let mut lookups = vec![json!({"destinations": ["10.99.0.5"], "next_hop": by_gateway})];
    let mut neighbours = Vec::new();
    let networks = [
        (20, "vmbr0", vec![GATEWAY.to_owned(), collector.to_string()]),
        (30, "bond0.30", vec![NAS.to_owned()]),
    ];
    for (network, interface, mut addresses) in networks {
        let peers = (1..=seat.nodes).filter(|node| *node != seat.id);
        addresses.extend(peers.map(|node| format!("10.{network}.0.{}", 10 + node)));
        let hop = json!({"interface": interface});
        let destination = format!("10.{network}.0.0/24");
        table.push(
            json!({"destination": destination, "metric": 0, "origin": "address", "next_hops": [hop]}),
        );
        lookups.push(json!({"destinations": addresses, "next_hop": hop}));
        for address in addresses {
            let host: u8 = address.rsplit('.').next().unwrap_or_default().parse()?;
            let mac = format!("52:54:00:00:{network}:{host:02x}");
            neighbours.push(json!({"address": address, "interface": interface, "mac": mac}));
        }
    }
    Ok(json!({
        "table": table, "lookups": lookups, "neighbours": neighbours,
        "collector": collector, "forwards": false,
    }))
}
