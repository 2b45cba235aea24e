//! The words for a QDevice that casts no vote.

use facts::name::list::listed;

use super::Words;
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
        Words::new(headline, "the qdevice's vote is missing there")
            .fix("Run `systemctl restart corosync-qdevice` there. If it fails, `journalctl -u corosync-qdevice` says why.")
    } else if fault.is_server_down {
        Words::new(format!("{qnetd} is down or unreachable"), "no node gets the qdevice's vote").fix(
            "Check that qnetd's machine is up, and run `systemctl status corosync-qnetd` there. If it runs, check that \
             the nodes reach its TCP port 5403, and `journalctl -u corosync-qdevice` on a node.",
        )
    } else {
        let headline = format!("the qdevice casts no vote for {}", listed(&fault.unheard));
        Words::new(headline, format!("{qnetd} is unreachable from there, or prefers other nodes"))
            .fix("Run `corosync-qdevice-tool -sv` on those nodes, and check that they reach qnetd's TCP port 5403.")
    };

    let all = fault.stopped.iter().chain(&fault.unheard);
    words
        .in_short(format!("no vote for {}", listed(all)))
        .seen("corosync counts no vote of the qdevice")
}
