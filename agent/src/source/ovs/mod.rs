//! Open vSwitch, where it runs: its configuration database (OVSDB over `db.sock`), and its bonds as ovs-vswitchd knows
//! them (its control socket, which `ovs-appctl` speaks to as well).

mod monitor;
#[cfg(test)]
mod tests;

use facts::ovs::{Ovs, OvsBond};
use facts::parse::{ovs_bond, ovsdb};
use facts::reading::Reading;
use facts::text::Parsed;
use serde_json::Value;

use crate::host::Host;
use crate::source::reading_builder::ReadingBuilder;

pub(crate) use monitor::listen;

const DATABASE_SOCKET: &str = "run/openvswitch/db.sock";
/// Holds the number in the name of its control socket.
const VSWITCHD_PID: &str = "run/openvswitch/ovs-vswitchd.pid";
pub(crate) const FILES: &[&str] = &[VSWITCHD_PID];
const ASK_BONDS: &str = r#"{"method":"bond/show","params":[],"id":0}"#;

/// Absent: Open vSwitch does not run here. Failed: it does, but its database does not answer.
pub(crate) fn collect(host: &Host) -> Reading<Ovs> {
    let mut builder = ReadingBuilder::default();
    let ovs = database(host, &mut builder);
    builder.finish(ovs)
}

/// What `capture` asks, and where the answers lie in a captured tree.
pub(crate) fn calls(host: &Host) -> Vec<(String, String)> {
    let database = (DATABASE_SOCKET.to_owned(), ovsdb::request());
    let bonds = control_socket(host, &mut ReadingBuilder::default());
    let bonds = bonds.map(|socket| (socket, ASK_BONDS.to_owned()));
    std::iter::once(database).chain(bonds).collect()
}

fn database(host: &Host, builder: &mut ReadingBuilder) -> Option<Ovs> {
    let found = host.call(DATABASE_SOCKET, &ovsdb::request());
    let text = builder.found(DATABASE_SOCKET, found)?;
    let mut ovs = builder.take(&text, ovsdb::parse(&text.text).map(Parsed::whole))?;
    ovs.bonds = bonds(host, builder, &ovs);
    Some(ovs)
}

fn control_socket(host: &Host, builder: &mut ReadingBuilder) -> Option<String> {
    let text = builder.found(VSWITCHD_PID, host.read(VSWITCHD_PID));
    let pid: u32 = text.and_then(|text| text.text.trim().parse().ok())?;
    Some(format!("run/openvswitch/ovs-vswitchd.{pid}.ctl"))
}

fn bonds(host: &Host, builder: &mut ReadingBuilder, ovs: &Ovs) -> Option<Vec<OvsBond>> {
    let Some(socket) = control_socket(host, builder) else {
        builder.remark(
            VSWITCHD_PID,
            "ovs-vswitchd does not run: bonds stay unknown",
        );
        return None;
    };
    let Some(mut text) = builder.found(&socket, host.call(&socket, ASK_BONDS)) else {
        builder.remark(&socket, "cannot query ovs-vswitchd: bonds stay unknown");
        return None;
    };
    match result_of(&text.text) {
        Ok(said) => text.text = said,
        Err(why) => {
            builder.remark(&socket, why);
            return None;
        }
    }
    // An empty text is no bond, unless the database holds one.
    let mut ports = ovs.bridges.iter().flat_map(|bridge| &bridge.ports);
    if text.text.trim().is_empty() && !ports.any(|port| port.interfaces.len() > 1) {
        return Some(Vec::new());
    }
    builder.take(&text, ovs_bond::parse(&text.text))
}

/// The text in an answer such as `{"id":0,"result":"---- bond0 ----\n…","error":null}`.
fn result_of(answer: &str) -> Result<String, String> {
    let answer: Value = serde_json::from_str(answer).map_err(|error| error.to_string())?;
    match (answer.get("result"), answer.get("error")) {
        (Some(Value::String(text)), _) => Ok(text.clone()),
        (_, Some(error)) if !error.is_null() => Err(format!("ovs-vswitchd refused: {error}")),
        _ => Err("ovs-vswitchd gave an answer without a result".to_owned()),
    }
}
