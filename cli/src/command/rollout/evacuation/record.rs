//! The record of an evacuation's changes that are not yet undone.

use std::path::Path;

use facts::name::NodeName;
use facts::shell;
use facts::text::shell_command::ShellCommand;
use serde::{Deserialize, Serialize};

use super::GuestId;
use crate::client::own_node;

/// The record is in the cluster, so that a run on any machine can continue.
pub(super) const PATH: &str = "/etc/pve/priv/quorate-evacuation.json";
pub(super) const UNSET_NOOUT: &str = "ceph osd unset noout";

/// Each change is recorded before it is made, so it might not have happened.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) node: NodeName,
    pub(super) rollout: u64,
    pub(super) process: Process,
    pub(super) has_set_noout: bool,
    pub(super) has_set_maintenance: bool,
    pub(super) moves: Vec<Move>,
    /// The VMs that try the node before the other guests return.
    #[serde(default)]
    pub(super) first_back: Vec<GuestId>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Move {
    pub(super) guest: GuestId,
    /// `None` if HA chooses the node.
    pub(super) to: Option<NodeName>,
    /// Whether it ran before it left, and nobody has been told otherwise. HA watches its own guests.
    pub(super) should_run: bool,
}

/// The process that last wrote a record.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Process {
    host: Option<NodeName>,
    pub(super) id: u32,
}

impl Process {
    pub(super) fn current() -> Self {
        Self {
            host: own_node::node_name().ok(),
            id: std::process::id(),
        }
    }

    /// Whether it is known to have ended. That can only be seen on its own machine.
    pub(super) fn has_ended(&self) -> bool {
        self.host.is_some()
            && self.host == own_node::node_name().ok()
            && !Path::new("/proc").join(self.id.to_string()).exists()
    }
}

pub(super) fn disable_maintenance_command(node: &NodeName) -> ShellCommand {
    shell!("ha-manager crm-command node-maintenance disable {}", node)
}

impl Record {
    pub(super) fn new(node: &NodeName) -> Self {
        Self {
            node: node.clone(),
            rollout: 0,
            process: Process::current(),
            has_set_noout: false,
            has_set_maintenance: false,
            moves: Vec::new(),
            first_back: Vec::new(),
        }
    }

    pub(super) fn add_move(&mut self, guest: GuestId, to: Option<&NodeName>, should_run: bool) {
        self.moves.retain(|known| known.guest != guest);
        let to = to.cloned();
        self.moves.push(Move {
            guest,
            to,
            should_run,
        });
    }

    /// Returns the lines that tell an operator how to undo the recorded changes by hand.
    pub(super) fn undo_instructions(&self) -> Vec<String> {
        let node = &self.node;
        let mut lines = vec![format!(
            "{node} has not been restored. Run this again to continue, or undo it by hand:"
        )];
        if self.has_set_noout {
            lines.push(format!("  on {node}: {UNSET_NOOUT}"));
        }
        if self.has_set_maintenance {
            lines.push(format!(
                "  on {node}: {}",
                disable_maintenance_command(node)
            ));
        }

        for Move { guest, to, .. } in &self.moves {
            lines.push(match to {
                Some(to) => format!(
                    "  on {to}, if {guest} is there: {}",
                    guest.migrate_command(node)
                ),
                None => {
                    let command = shell!("ha-manager migrate {} {}", guest, node);
                    format!("  on {node}, unless {guest} returns by itself: {command}")
                }
            });
        }

        lines.push(format!("  on {node}: rm {PATH}"));
        lines
    }
}
