//! The meaning of log messages in all their variants. Each comes from a real journal or from the
//! program's source.

use super::read;
use crate::journal::{JournalEvent, Meaning};

const NOTHING: &str = "";
const NOT_KEPT: &str = "-";

/// Builds a journal entry. `sender` is `corosync[1234]`, or a program name without a process id. A kernel
/// line is information, unless it begins with another level such as `<3>`.
pub(super) fn entry(sender: &str, message: &str) -> String {
    let (identifier, pid) = sender.split_once('[').unwrap_or((sender, ""));
    let pid = Some(pid.trim_end_matches(']')).filter(|pid| !pid.is_empty());
    if sender == "kernel" {
        let (level, message) = message.strip_prefix('<').and_then(|rest| rest.split_once('>')).unwrap_or(("6", message));
        let device = message.contains(" 0000:").then_some("+pci:0000:02:00.0");
        let device = device.or(message.contains(" 2-1:1.0 ").then_some("+usb:2-1:1.0"));
        return serde_json::json!({
            "SYSLOG_IDENTIFIER": sender, "_TRANSPORT": "kernel", "SYSLOG_FACILITY": "0", "_KERNEL_DEVICE": device, "PRIORITY": level, "MESSAGE": message,
        }).to_string();
    }
    serde_json::json!({"SYSLOG_IDENTIFIER": identifier, "_UID": "0", "_PID": pid, "MESSAGE": message}).to_string()
}

fn meaning(sender: &str, message: &str) -> (String, Option<String>) {
    let journal = read(&entry(sender, message)).value;
    let Some(found) = journal.events.first() else {
        assert_eq!(journal.entries_of_others, 1);
        return (NOT_KEPT.to_owned(), None);
    };
    let json = serde_json::to_string(found).unwrap();
    assert_eq!(&serde_json::from_str::<JournalEvent>(&json).unwrap(), found, "{json}");
    let meaning = found.meaning.as_ref().map_or(NOTHING, Meaning::as_str);
    (meaning.to_owned(), found.card.as_ref().map(ToString::to_string))
}

#[track_caller]
fn check(sender: &str, lines: &[(&str, &str)]) {
    for (message, expected) in lines {
        assert_eq!(meaning(sender, message), ((*expected).to_owned(), None), "{message}");
    }
}

#[test]
fn classifies_bond_and_system_messages() {
    check("kernel", &[
        ("bond0: (slave eno1): link status definitely down, disabling slave", "port_lost"),
        ("bond0: (slave eno1): interface is now down", "port_lost"),
        ("bond0: (slave eno1): backup interface is now down", "port_lost"),
        ("bonding: bond0: link status definitely down for interface eth2, disabling it", "port_lost"),
        ("bond0: now running without any active interface!", "no_active_port"),
        ("bond0: (slave eno1): link status definitely up, 1000 Mbps full duplex", NOTHING),
        ("<5>Linux version 6.12.117+deb13-cloud-amd64 (debian-kernel@lists.debian.org)", "started"),
        ("<2>softdog: Initiating system reboot", "watchdog_ran_out"),
        ("<3>INFO: task kworker/u8:2:1234 blocked for more than 120 seconds.", "hung_task"),
        ("<0>watchdog: BUG: soft lockup - CPU#3 stuck for 22s! [corosync:1234]", "kernel_fault"),
        ("<3>Out of memory: Killed process 1234 (corosync) total-vm:1kB", "out_of_memory"),
        ("traps: pveproxy worker[1325] general protection fault ip:586c0552ddd8 sp:7ffefad846e0 error:0 in perl[a6dd8,586c054cb000+1ae000]", "process_crashed"),
        ("php[77]: segfault at 0 ip 1 sp 2 error 4 in pvestatd[1000+1000]", NOT_KEPT),
    ]);
}

#[test]
fn keeps_every_warning_and_finds_its_card() {
    for (priority, message, meaning, card) in [
        (4, "bond0: Warning: No 802.3ad response from the link partner for any adapters in the bond", None, None),
        (2, "watchdog: watchdog0: watchdog did not stop!", None, None),
        (4, "r8152 2-1:1.0 eth2: Tx status -71", None, Some("eth2")),
        (3, "igc 0000:0c:00.0 enp12s0: PCIe link lost, device now detached", Some(Meaning::CardError), Some("enp12s0")),
        (3, "igc 0000:0c:00.0: probe with driver igc failed with error -13", Some(Meaning::CardError), None),
    ] {
        let with = |priority: u8| read(&entry("kernel", &format!("<{priority}>{message}"))).value.events;
        let [event] = with(priority).try_into().unwrap();
        assert_eq!((event.meaning, event.card.as_ref().map(|name| name.as_str())), (meaning, card), "{message}");
        assert_eq!(with(6), [], "{message}");
    }
}

#[test]
fn returned_frame_names_the_bridge_port() {
    let line = "<4>vmbr0: received packet on bond0 with own address as source address (addr:00:1c:73:aa:01:10, vlan:30)";
    assert_eq!(meaning("kernel", line), ("own_frame_returned".to_owned(), Some("bond0".to_owned())));
}

#[test]
fn classifies_messages_of_every_driver() {
    for (expected, lines) in [
        ("card_is_back", &[
            "tg3 0000:02:00.0 eno1: Link is up at 100 Mbps, full duplex",
            "tg3 0000:02:00.0: eno1: Link is up at 100 Mbps, full duplex",
            "igb 0000:01:00.0 eno1: igb: eno1 NIC Link is Up 10 Mbps Half Duplex, Flow Control: None",
            "igb: eno1 NIC Link is Up 1000 Mbps Full Duplex, Flow Control: RX/TX",
            "e1000e: eno1 NIC Link is Up 1000 Mbps Full Duplex, Flow Control: Rx/Tx",
            "ixgbe 0000:03:00.0 eno1: NIC Link is Up 10 Gbps, Flow Control: RX/TX",
            "ixgbe 0000:03:00.0 eno1: NIC Link is Up unknown speed, Flow Control: None",
            "i40e 0000:03:00.0 eno1: NIC Link is Up, 10 Gbps Full Duplex, Flow Control: None",
            "ice 0000:03:00.0 eno1: NIC Link is up 25 Gbps Full Duplex, Requested FEC: RS-FEC, Flow Control: None",
            "bnx2 0000:02:00.0 eno1: NIC Copper Link is Up, 1000 Mbps full duplex, receive & transmit flow control ON",
            "bnxt_en 0000:02:00.0 eno1: NIC Link is Up, speed unknown",
            "r8169 0000:01:00.0 eno1: Link is Up - 1Gbps/Full - flow control rx/tx",
            "r8169 0000:01:00.0 eno1: link up",
            "mlx5_core 0000:05:00.0 eno1: Link up",
            "mlx4_en: eno1: Link Up",
            "cxgb4 0000:05:00.4 eno1: link up, 10Gbps, full-duplex, Tx/Rx PAUSE",
            "[qede_link_update:2451(eno1)]Link is up",
            "atlantic 0000:05:00.0 eno1: atlantic: link change old 0 new 10000",
            "e1000e 0000:00:1f.6 eno1: Reset adapter unexpectedly",
        ][..]),
        ("carrier_lost", &[
            "tg3 0000:02:00.0 eno1: Link is down",
            "i40e 0000:03:00.0 eno1: NIC Link is Down",
            "igb 0000:01:00.0 eno1: igb: eno1 NIC Link is Down",
            "bnx2 0000:02:00.0 eno1: NIC Copper Link is Down",
            "mlx5_core 0000:05:00.0 eno1: Link down",
            "atlantic 0000:05:00.0 eno1: atlantic: link change old 10000 new 0",
        ]),
        ("card_hung", &[
            "e1000e 0000:00:1f.6 eno1: Detected Hardware Unit Hang:",
            "NETDEV WATCHDOG: eno1 (e1000e): transmit queue 0 timed out",
            "e1000e 0000:00:1f.6 eno1: NETDEV WATCHDOG: CPU: 3: transmit queue 1 timed out 5376 ms",
        ]),
    ] {
        for line in lines {
            let expected = (expected.to_owned(), Some("eno1".to_owned()));
            assert_eq!(meaning("kernel", line), expected, "{line}");
        }
    }
}

#[test]
fn drops_other_kernel_messages() {
    for line in [
        "audit: rate limit exceeded",
        "e1000e 0000:00:1f.6 eno1: Link down for VF 3",
        "ata1: SATA link up 6.0 Gbps (SStatus 133 SControl 300)",
        "ata1: SATA link down (SStatus 0 SControl 300)",
        "pcieport 0000:00:1c.0: Link is up",
        "IPv6: ADDRCONF(NETDEV_CHANGE): eno1: link becomes ready",
        "usb 1-1: reset high-speed USB device number 2 using xhci_hcd",
        "vmbr0: port 2(tap100i0) entered forwarding state",
        "",
        ": ",
        "é: (é): é",
    ] {
        check("kernel", &[(line, NOT_KEPT)]);
    }
}

#[test]
fn classifies_corosync_and_qdevice_messages() {
    check("corosync[1234]", &[
        ("  [KNET  ] host: host: 2 has no active links", "peer_unreachable"),
        ("  [TOTEM ] A processor failed, forming new configuration: token timed out (1000ms), waiting 1200ms for consensus.", "token_lost"),
        ("  [TOTEM ] A processor failed, forming new configuration.", "token_lost"),
        ("  [TOTEM ] The token was lost in the OPERATIONAL state.", "token_lost"),
        ("  [MAIN  ] Corosync main process was not scheduled (@1700000000000) for 4321.1234 ms (threshold is 800.0000 ms). Consider token timeout increase.", "corosync_paused"),
        ("  [MAIN  ] Process pause detected for 3456 ms, flushing membership messages.", "corosync_paused"),
        ("  [QUORUM] This node is within the non-primary component and will NOT provide any services.", "quorum_lost"),
        ("  [VOTEQ ] lost contact with quorum device Qdevice", "qdevice_lost"),
        ("  [KNET  ] link: host: 2 link: 0 is down", NOTHING),
        ("  [QUORUM] This node is within the primary component and will provide service.", "quorum_gained"),
    ]);
    check("corosync-qdevice[900]", &[
        ("Server didn't send echo reply message on time", "qdevice_lost"),
        ("Can't connect to qnetd host. (-5986): Network address not available", "qdevice_lost"),
    ]);
}

#[test]
fn classifies_messages_of_proxmox_services() {
    check("pmxcfs[1500]", &[
        ("[status] notice: node lost quorum", "quorum_lost"),
        ("[status] notice: node has quorum", "quorum_gained"),
    ]);
    for sender in ["pve-ha-lrm[1700]", "pve-ha-crm[1690]"] {
        check(sender, &[
            ("lost lock 'ha_agent_pve1_lock - cfs lock update failed - Permission denied", "ha_lock_lost"),
            ("node need to be fenced - releasing agent_lock", "fences_itself"),
            ("node needs to be fenced - releasing agent_lock", "fences_itself"),
            ("FENCE: Try to fence node 'pve-03'", "fencing"),
            ("status change active => lost_agent_lock", "ha_lock_lost"),
        ]);
    }
    for client in ["client", "client (PID 1234)"] {
        let of = |what: &str| format!("{client} {what}");
        check("watchdog-mux[900]", &[
            (&of("watchdog is about to expire"), "watchdog_near"),
            (&of("watchdog was updated before expiring"), "watchdog_is_fed"),
            (&of("watchdog expired - disable watchdog updates"), "watchdog_ran_out"),
            (&of("did not stop watchdog - disable watchdog updates"), "watchdog_ran_out"),
        ]);
    }
    check("watchdog-mux[900]", &[
        ("exit watchdog-mux with active connections", "watchdog_ran_out"),
        ("clean exit", "watchdog_is_fed"),
        ("Watchdog driver 'Software Watchdog', version 0", "watchdog_is_fed"),
    ]);
}

#[test]
fn classifies_signs_of_distress() {
    check("pmxcfs[1500]", &[
        ("[database] crit: commit transaction failed: disk I/O error#010", "pmxcfs_failed"),
        ("[database] crit: sqlite3_step failed: database or disk is full#010", "pmxcfs_failed"),
        ("[dcdb] crit: serious internal error - stop cluster connection", "pmxcfs_failed"),
        ("[status] notice: cpg_send_message retry 10", "pmxcfs_retries"),
        ("[dcdb] notice: cpg_join retry 1230", "pmxcfs_retries"),
        ("[dcdb] crit: cpg_send_message failed: 9", "pmxcfs_write_lost"),
        ("[main] notice: resolved node name 'pve-01' to '10.0.0.1' for default node IP address", "pmxcfs_restarts"),
        ("[main] notice: teardown filesystem", "pmxcfs_restarts"),
        // These are part of every boot, or of a restart of corosync.
        ("[status] notice: cpg_send_message retried 1 times", NOTHING),
        ("[dcdb] crit: cpg_initialize failed: CS_ERR_LIBRARY (failed to connect to corosync)", NOTHING),
        ("[dcdb] crit: can't initialize service", NOTHING),
        ("[dcdb] crit: leaving CPG group", NOTHING),
    ]);
    check("corosync[1234]", &[
        ("  [KNET  ] loopback: send local failed. error=Resource temporarily unavailable", "loopback_failed"),
        ("  [TOTEM ] A new membership (1.1b) was formed. Members joined: 3", "membership_forming"),
        ("  [MAIN  ] Totem is unable to form a cluster because of an operating system or network fault (reason: totem is continuously in gather state).", "membership_forming"),
        ("  [MAIN  ] Completed service synchronization, ready to provide service.", "membership_complete"),
    ]);
    check("pve-ha-lrm[1700]", &[("loop took too long (47 seconds)", "ha_loop_slow")]);
    check("pve-ha-crm[1690]", &[("loop take too long (47 seconds)", "ha_loop_slow")]);
    check("systemd[1]", &[
        ("corosync.service: Main process exited, code=killed, status=11/SEGV", "daemon_crashed"),
        ("pve-cluster.service: Main process exited, code=dumped, status=6/ABRT", "daemon_crashed"),
        ("pve-cluster.service: Main process exited, code=killed, status=9/KILL", "daemon_failed"),
        ("smartd.service: Main process exited, code=killed, status=11/SEGV", NOT_KEPT),
    ]);
}

#[test]
fn classifies_systemd_messages() {
    check("systemd-shutdown[1]", &[("Rebooting.", "shutdown_asked")]);
    check("systemd-logind[700]", &[("The system will power off now!", "shutdown_asked")]);
    check("systemd[1]", &[
        ("Shutting down.", "shutdown_asked"),
        ("Startup finished in 5s (kernel) + 20s (userspace) = 25s.", "startup_finished"),
        ("corosync.service: Main process exited, code=exited, status=8/n/a", "daemon_failed"),
        ("Stopped corosync.service - Corosync Cluster Engine.", "daemon_stopped"),
        ("Started session-4.scope - Session 4 of User root.", NOT_KEPT),
    ]);
    check("systemd[2345]", &[("Shutting down.", NOT_KEPT)]);
}

#[test]
fn ignores_same_text_from_other_programs() {
    check("logger", &[("bond0: active interface up!", NOT_KEPT)]);
    check("kernel[4002]", &[("bond0: active interface up!", NOT_KEPT)]);
    check("sshd[9]", &[("[KNET  ] host: host: 2 has no active links", NOT_KEPT)]);
    let borrowed = r#"{"SYSLOG_IDENTIFIER":"systemd-logind","_SYSTEMD_UNIT":"session-4.scope","_UID":"0","MESSAGE":"System is rebooting."}"#;
    assert_eq!(read(borrowed).value.events, []);
}
