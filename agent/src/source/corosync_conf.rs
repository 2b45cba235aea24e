//! Reads both copies of corosync.conf: the cluster-wide one, and the local one that corosync uses.

use facts::corosync_conf::CorosyncConfFiles;
use facts::parse::corosync_conf;
use facts::reading::Reading;

use crate::host::Host;
use crate::source::reading_builder::ReadingBuilder;

const CLUSTER: &str = "etc/pve/corosync.conf";
pub(super) const LOCAL: &str = "etc/corosync/corosync.conf";
pub(crate) const FILES: &[&str] = &[CLUSTER, LOCAL];

pub(crate) fn collect(host: &Host) -> Reading<Box<CorosyncConfFiles>> {
    let mut builder = ReadingBuilder::default();
    let mut copy = |path: &str| {
        let text = builder.found(path, host.read(path))?;
        builder.take(&text, corosync_conf::parse(&text.text))
    };
    let files = CorosyncConfFiles {
        cluster: copy(CLUSTER),
        local: copy(LOCAL),
    };
    let value = (files.cluster.is_some() || files.local.is_some()).then_some(files);
    builder.finish(value.map(Box::new))
}
