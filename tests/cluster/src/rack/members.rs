//! The parts of `/etc/pve` through which the agents find each other.

use anyhow::Result;
use serde_json::{Map, json};
use tempfile::TempDir;
use xtask::shell;

use super::Rack;

impl Rack {
    /// Gives these nodes a list of members, and one `/etc/pve/priv`. That lasts as long as the result.
    pub fn share_etc_pve(&self, nodes: &[&str]) -> Result<TempDir> {
        let mut list = Map::new();
        for (id, node) in (1..).zip(nodes) {
            let ip = self.address(node, 0)?;
            list.insert((*node).to_owned(), json!({"id": id, "online": 1, "ip": ip}));
        }

        let shared = tempfile::tempdir()?;
        let dir = shared.path().display();
        let share = format!("mkdir -p /etc/pve/priv && mount --bind {dir} /etc/pve/priv");
        for node in nodes {
            shell::run(self.command(node, "sh")?.args(["-c", &share]))?;

            let members = json!({
                "nodename": node,
                "version": 1,
                "cluster": {"name": "rack", "version": 1, "nodes": nodes.len(), "quorate": 1},
                "nodelist": list,
            });
            std::fs::write(self.path(node, "/etc/pve/.members")?, members.to_string())?;
        }
        Ok(shared)
    }
}
