//! A real Ceph with a monitor, a manager and an OSD on each node, one RBD pool and no CephFS.

use anyhow::Result;
use site::{Node, Site};

use super::Rig;

const FSID: &str = "83f47701-ffb3-4d14-a4c2-03221d0eb9db";
const CEPH: &str = "timeout 120 ceph";
/// A copy of the configuration for probes. Like running guests, they must work while /etc/pve hangs.
pub(super) const PROBE_CONFIG: &str = "/var/lib/ceph/probe.conf";

impl Rig {
    /// Creates the Ceph cluster, if the site has one, and waits until it is healthy.
    pub(super) fn create_ceph(&mut self) -> Result<()> {
        let Some(address) = self.site.ceph.clone() else {
            return Ok(());
        };
        let site = self.site.clone();
        let add = |node| format!("--addv {node} [v2:{}:3300]", site.fill(&address, node));
        let monitors = Vec::from_iter(site.nodes().map(add)).join(" ");
        for (node, machine) in &self.nodes {
            for path in ["/etc/pve/ceph.conf", PROBE_CONFIG] {
                machine.write(path, config(&site, &address))?;
            }
            machine.run(&format!(
                "set -f
                 ln -sf /etc/pve/ceph.conf /etc/ceph/ceph.conf
                 mkdir -p /var/lib/ceph/mgr/ceph-{node} /var/lib/ceph/osd/ceph-{osd}
                 monmaptool --create --fsid {FSID} {monitors} /run/monmap
                 ceph-mon --mkfs -i {node} --monmap /run/monmap",
                osd = node.0 - 1
            ))?;
            machine.start(&format!("ceph-mon -f -i {node}"))?;
        }
        for (node, machine) in &self.nodes {
            machine.run(&format!(
                "uuid=$(cat /proc/sys/kernel/random/uuid)
                 ceph-osd --mkfs -i \"$({CEPH} osd new $uuid {})\" --osd-uuid $uuid",
                node.0 - 1
            ))?;
            self.start_ceph(*node)?;
        }
        // Debian's manager cannot load its Python modules, which no answer here depends on.
        self.node(Node(1))?.run(&format!(
            "{CEPH} osd pool create rbd 8
             {CEPH} osd pool application enable rbd rbd
             {CEPH} health mute MGR_MODULE_DEPENDENCY --sticky"
        ))?;
        self.wait_until("Ceph to be healthy", |rig| {
            let status = rig
                .node(Node(1))?
                .output(&format!("{CEPH} health; {CEPH} pg stat"))?;
            let is_healthy = status.starts_with("HEALTH_OK") && status.contains(" 8 active+clean;");
            Ok((!is_healthy).then_some(status))
        })
    }

    /// Starts those Ceph daemons of a node that are set up and not running.
    pub(super) fn start_ceph(&self, node: Node) -> Result<()> {
        self.node(node)?.run(&format!(
            "[ -e /etc/pve/ceph.conf ] || exit 0
             mkdir -p /run/ceph
             pgrep -x ceph-mon || setsid ceph-mon -f -i {node} &
             setsid ceph-mgr -f -i {node} &
             setsid ceph-osd -f -i {} &",
            node.0 - 1
        ))
    }
}

fn config(site: &Site, address: &str) -> String {
    let monitors = Vec::from_iter(site.nodes().map(|node| site.fill(address, node))).join(" ");
    let first = site.fill(address, Node(1));
    format!(
        "[global]
\tauth_client_required = none
\tauth_cluster_required = none
\tauth_service_required = none
\tauth_allow_insecure_global_id_reclaim = false
\tfsid = {FSID}
\tmon_host = {monitors}
\tpublic_network = {first}/24
\tcluster_network = {first}/24
\tms_bind_msgr1 = false
\tmon_data_avail_warn = 1
\tmgr_initial_modules = iostat
\tosd_pool_default_size = 3
\tosd_pool_default_min_size = 2
\tosd_pool_default_pg_autoscale_mode = off

[osd]
\tosd_objectstore = memstore
\tosd_op_queue = wpq
\tosd_op_num_shards = 1
"
    )
}
