//! The words for a QDevice that casts no vote.

use facts::name::list::listed;

use super::{Loss, Words};
use crate::fault::QdeviceFault;

pub(super) fn describe(fault: &QdeviceFault) -> Words {
    let qnetd = match &fault.server {
        Some(host) => format!("qnetd at {host}"),
        None => "qnetd".to_owned(),
    };

    let words = if !fault.stopped.is_empty() {
        let headline = format!(
            "corosync-qdevice does not run on {}",
            listed(&fault.stopped)
        );
        Words::new(headline).read(
            listed(fault.stopped.first()),
            "journalctl -u corosync-qdevice -n 30",
        )
    } else if fault.is_server_down {
        Words::new(format!("{qnetd} is down or unreachable"))
            .look("Check that its machine is up, and that corosync-qnetd runs there.")
    } else {
        let headline = format!("the qdevice casts no vote for {}", listed(&fault.unheard));
        Words::new(headline).look(format!(
            "Check that those nodes reach {qnetd} on TCP port 5403."
        ))
    };

    let all = fault.stopped.iter().chain(&fault.unheard);
    words
        .harm(Loss::Redundancy, "the cluster has lost the qdevice's vote")
        .in_short(format!("no vote for {}", listed(all)))
        .seen("corosync counts no vote of the qdevice")
}
