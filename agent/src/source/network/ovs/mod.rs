//! Open vSwitch, if it runs: its configuration database (OVSDB over `db.sock`) and its state. Bonds
//! and learnt addresses come from the control socket of ovs-vswitchd, which `ovs-appctl` also uses.

mod monitor;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use facts::name::{IfaceName, is_guest_interface};
use facts::network::bridge::LearntAddresses;
use facts::network::ovs::{Ovs, OvsBond, OvsBridge};
use facts::parse::{ovs_bond, ovs_fdb, ovsdb};
use facts::report::reading::Reading;
use facts::text::Parsed;
use serde_json::{Value, json};

use crate::host::Host;
use crate::source::reading_builder::ReadingBuilder;

pub(crate) use monitor::listen;

const DATABASE_SOCKET: &str = "run/openvswitch/db.sock";
/// The pid file of ovs-vswitchd. The pid is part of the name of its control socket.
const VSWITCHD_PID: &str = "run/openvswitch/ovs-vswitchd.pid";
pub(crate) const FILES: &[&str] = &[VSWITCHD_PID];
const ASK_BONDS: &str = r#"{"method":"bond/show","params":[],"id":0}"#;

/// Reads the state of Open vSwitch. Returns `Absent` if it is not running, and `Failed` if its
/// database does not answer.
pub(crate) fn collect(host: &Host) -> Reading<Ovs> {
    let mut builder = ReadingBuilder::default();
    let ovs = read_state(host, &mut builder);
    builder.finish(ovs)
}

/// Returns the sockets and requests for `capture`. A captured tree stores each answer at the
/// socket's path.
pub(crate) fn json_rpc_calls(host: &Host) -> Vec<(String, String)> {
    let database = (DATABASE_SOCKET.to_owned(), ovsdb::request());
    let bonds = control_socket(host, &mut ReadingBuilder::default());
    let bonds = bonds.map(|socket| (socket, ASK_BONDS.to_owned()));
    std::iter::once(database).chain(bonds).collect()
}

/// Reads the bridges from the database, and their bonds and learnt addresses from ovs-vswitchd.
fn read_state(host: &Host, builder: &mut ReadingBuilder) -> Option<Ovs> {
    let found = host.call_json_rpc(DATABASE_SOCKET, &ovsdb::request());
    let text = builder.or_record_error(DATABASE_SOCKET, found)?;
    let mut ovs = builder.accept_parsed(&text, ovsdb::parse(&text.text).map(Parsed::whole))?;
    ovs.bonds = read_bonds(host, builder, &ovs);

    if ovs.bonds.is_some() && !host.is_captured() {
        let numbers = ovsdb::port_numbers(&text.text);
        for bridge in &ovs.bridges {
            let rows = learnt_addresses(host, bridge, &numbers);
            ovs.seen.extend(rows.unwrap_or_default());
        }
    }
    Some(ovs)
}

/// Returns the addresses that a bridge has learnt from the node's own cards. A failure is no problem of
/// the reading: the bridge's VLANs only stay unproven.
fn learnt_addresses(
    host: &Host,
    bridge: &OvsBridge,
    numbers: &BTreeMap<String, u32>,
) -> Option<Vec<LearntAddresses>> {
    let mut cards = BTreeMap::new();
    for interface in bridge.ports.iter().flat_map(|port| &port.interfaces) {
        if let Some(name) = interface
            .name
            .as_ref()
            .filter(|name| !is_guest_interface(name))
            && let Some(number) = numbers.get(name)
            && let Ok(name) = IfaceName::new(name.clone())
        {
            cards.insert(*number, name);
        }
    }

    let socket = control_socket(host, &mut ReadingBuilder::default())?;
    let request = json!({ "method": "fdb/show", "params": [bridge.name.as_ref()?], "id": 0 });
    let answer = host.call_json_rpc(&socket, &request.to_string()).ok()??;
    ovs_fdb::parse(&json_rpc_result(&answer.text).ok()?, &cards).ok()
}

fn control_socket(host: &Host, builder: &mut ReadingBuilder) -> Option<String> {
    let text = builder.or_record_error(VSWITCHD_PID, host.read(VSWITCHD_PID));
    let pid: u32 = text.and_then(|text| text.text.trim().parse().ok())?;
    Some(format!("run/openvswitch/ovs-vswitchd.{pid}.ctl"))
}

fn read_bonds(host: &Host, builder: &mut ReadingBuilder, ovs: &Ovs) -> Option<Vec<OvsBond>> {
    let Some(socket) = control_socket(host, builder) else {
        builder.record_problem(
            VSWITCHD_PID,
            "ovs-vswitchd does not run: bonds stay unknown",
        );
        return None;
    };
    let Some(mut text) = builder.or_record_error(&socket, host.call_json_rpc(&socket, ASK_BONDS))
    else {
        builder.record_problem(&socket, "cannot query ovs-vswitchd: bonds stay unknown");
        return None;
    };

    match json_rpc_result(&text.text) {
        Ok(output) => text.text = output,
        Err(why) => {
            builder.record_problem(&socket, why);
            return None;
        }
    }

    // An empty answer means that there are no bonds, unless the database lists a bonded port.
    let mut ports = ovs.bridges.iter().flat_map(|bridge| &bridge.ports);
    if text.text.trim().is_empty() && !ports.any(|port| port.interfaces.len() > 1) {
        return Some(Vec::new());
    }
    builder.accept_parsed(&text, ovs_bond::parse(&text.text))
}

/// Extracts the text from an answer such as `{"id":0,"result":"---- bond0 ----\n…","error":null}`.
fn json_rpc_result(answer: &str) -> Result<String, String> {
    let answer: Value = serde_json::from_str(answer).map_err(|error| error.to_string())?;
    match (answer.get("result"), answer.get("error")) {
        (Some(Value::String(text)), _) => Ok(text.clone()),
        (_, Some(error)) if !error.is_null() => Err(format!("ovs-vswitchd refused: {error}")),
        _ => Err("ovs-vswitchd gave an answer without a result".to_owned()),
    }
}
