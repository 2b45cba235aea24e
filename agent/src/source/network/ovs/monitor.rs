//! Listens for changes to the configuration or link states of Open vSwitch (RFC 7047, `monitor`).
//! This module only detects a change; the source then reads the new state.

use std::path::Path;
use std::time::Duration;

use facts::parse::ovsdb;
use serde_json::{Map, Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::sleep;

use crate::host::ObjectEnd;
use crate::source::Wake;

const SOCKET: &str = "/run/openvswitch/db.sock";
/// The delay before reconnecting when Open vSwitch is not running or has gone.
const RECONNECT_DELAY: Duration = Duration::from_secs(60);
/// Maximum size of a message that is parsed. A longer one is only treated as a change notification.
const MAX_MESSAGE_BYTES: usize = 64 << 10;
const CHUNK_BYTES: usize = 4 << 10;

/// Network state columns that change independently of the configuration. Excludes the counters in
/// `statistics` and `status`, which ovs-vswitchd writes every few seconds.
const STATES: &[(&str, &[&str])] = &[
    ("Interface", &["link_state", "admin_state"]),
    ("Port", &["bond_active_slave"]),
];

/// Calls `wake` on each change. Never returns.
pub(crate) async fn listen(mut wake: impl FnMut(Wake)) {
    listen_at(Path::new(SOCKET), RECONNECT_DELAY, &mut wake).await;
}

pub(super) async fn listen_at(path: &Path, pause: Duration, wake: &mut impl FnMut(Wake)) {
    loop {
        if let Ok(stream) = UnixStream::connect(path).await {
            // Signal a change, to pick up anything missed while disconnected. Connection errors are
            // ignored here, because the next read of Open vSwitch reports them.
            wake(Wake::Ovs);
            let _ = read_updates(stream, wake).await;
            wake(Wake::Ovs);
        }
        sleep(pause).await;
    }
}

fn monitor_request() -> String {
    let mut tables = Map::new();
    for (table, columns) in ovsdb::TABLES {
        let states = STATES.iter().find(|(of, _)| of == table);
        let states = states.map_or(&[][..], |(_, states)| states);
        let columns: Vec<&str> = columns.iter().chain(states).copied().collect();
        let what = json!({ "columns": columns, "select": { "initial": false } });
        tables.insert((*table).to_owned(), what);
    }
    json!({ "method": "monitor", "params": [ovsdb::DATABASE, null, tables], "id": "monitor" })
        .to_string()
}

/// Subscribes to the database, and calls `wake` for each update until the connection ends.
async fn read_updates(mut stream: UnixStream, wake: &mut impl FnMut(Wake)) -> std::io::Result<()> {
    stream.write_all(monitor_request().as_bytes()).await?;

    let mut end = ObjectEnd::default();
    let mut message = Vec::new();
    let mut chunk = [0; CHUNK_BYTES];
    loop {
        let count = stream.read(&mut chunk).await?;
        if count == 0 {
            return Ok(());
        }

        let mut rest = chunk.get(..count).unwrap_or_default();
        while let Some(length) = end.find_in(rest) {
            let (last, tail) = rest.split_at(length);
            append_limited(&mut message, last);
            if let Some(echo) = echo_reply(&message) {
                stream.write_all(echo.as_bytes()).await?;
            } else {
                wake(Wake::Ovs);
            }
            message.clear();
            rest = tail;
        }
        append_limited(&mut message, rest);
    }
}

fn append_limited(message: &mut Vec<u8>, chunk: &[u8]) {
    let room = MAX_MESSAGE_BYTES.saturating_sub(message.len());
    message.extend(chunk.iter().take(room));
}

/// Builds the reply to an `echo` request. The server sends these periodically and disconnects
/// clients that do not reply.
fn echo_reply(message: &[u8]) -> Option<String> {
    let message: Value = serde_json::from_slice(message).ok()?;
    (message.get("method")? == "echo").then(|| {
        json!({ "id": message.get("id"), "result": message.get("params"), "error": null })
            .to_string()
    })
}
