//! Root's logins on the nodes, for the evacuation, the upgrade and the reboot.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use facts::name::NodeName;

use crate::ssh::{self, Shell, SshError};

const PRELUDE: &str = "export LC_ALL=C.UTF-8 PATH=\"$PATH:/usr/sbin:/sbin\"";

/// Runs a script as root on a node, and returns its output.
pub(crate) trait Login {
    fn run(&self, node: &NodeName, script: &str, timeout: Duration) -> Result<String, SshError>;
}

/// Logs in over the cluster's own ssh if this machine is a node, and otherwise as `root@NODE`.
#[derive(Default)]
pub(crate) struct Ssh(Mutex<BTreeMap<NodeName, Shell>>);

impl Login for Ssh {
    fn run(&self, node: &NodeName, script: &str, timeout: Duration) -> Result<String, SshError> {
        let shells = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = shells().get(node).cloned();
        let shell = match known {
            Some(shell) => shell,
            None => connect(node)?,
        };

        shells().insert(node.clone(), shell.clone());
        shell.run(&format!("{PRELUDE}\n{script}"), &[], timeout)
    }
}

fn connect(name: &NodeName) -> Result<Shell, SshError> {
    let nodes = ssh::cluster_nodes().unwrap_or_default();
    match nodes.iter().find(|node| node.name == *name) {
        Some(node) => node.connect(),
        None => Ok(Shell::by_name(name)),
    }
}
