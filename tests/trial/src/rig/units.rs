//! Lets real systemd decide which services a node with edited units starts.

use anyhow::{Result, ensure};
use site::{Node, Site, UnitEdit};

use super::Rig;
use super::machine::Machine;

/// Exists once a node's units were edited. Other nodes start everything, which saves seconds.
const EDITED: &str = "/etc/units-edited";
const LIST_JOBS: &str =
    "SYSTEMD_LOG_LEVEL=debug systemd-analyze verify --man=no default.target 2>&1 | grep 'new job'";

/// The jobs of a boot, as systemd logs them. `None` if the units are as they were installed.
pub(super) struct BootJobs(Option<String>);

impl BootJobs {
    pub(super) fn of(machine: &Machine) -> Result<Self> {
        if !machine.path(EDITED).exists() {
            return Ok(Self(None));
        }
        let log = machine.output(LIST_JOBS)?;
        ensure!(!log.is_empty(), "this printed nothing: {LIST_JOBS}");
        Ok(Self(Some(log)))
    }

    pub(super) fn has(&self, unit: &str) -> bool {
        let line = format!("Installed new job {unit}/start");
        self.0.as_ref().is_none_or(|log| log.contains(&line))
    }
}

/// Enables the units that Proxmox VE enables when it sets up a QDevice or a monitor.
pub(super) fn install(site: &Site, node: Node, machine: &Machine) -> Result<()> {
    let enable = |file: &str, name: &str| {
        machine.run(&format!(
            "ln -sf /usr/lib/systemd/system/{file} /etc/systemd/system/multi-user.target.wants/{name}"
        ))
    };
    if site.qnetd.is_some() {
        enable("corosync-qdevice.service", "corosync-qdevice.service")?;
    }
    if site.ceph.is_some() {
        enable("ceph-mon@.service", &format!("ceph-mon@{node}.service"))?;
    }
    Ok(())
}

impl Rig {
    pub(super) fn edit_units(&self, edit: UnitEdit, node: Node) -> Result<()> {
        let script = format!("touch {EDITED}\n{}", edit.script());
        self.node(node)?.run(&script)
    }
}
