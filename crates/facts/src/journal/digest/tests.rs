//! Tests of symptoms and records. The kernel's lines are as real machines printed them.

use super::*;
use crate::journal::testing::{BOOTED, kernel, lines};
use crate::journal::{Certainty, Symptom, SymptomKind};
use crate::name::IfaceName;
use crate::parse::journal::attribute_volume;

const HOUR: i64 = 3_600;
const DAY: i64 = 24 * HOUR;
const IO_ERROR: &str = "I/O error, dev sdb, sector 26642000 op 0x0:(READ) flags 0x700 phys_seg 1";
const UNPLUGGED: &str = "usb 2-1: USB disconnect, device number 3";
const UNKNOWN: &str = "DMAR: DRHD: handling fault status reg 2";
const CARD_ERROR: &str =
    "r8169 0000:02:00.0 enp2s0: rtl_txcfg_empty_cond == 0 (loop: 42, delay: 100).";
const SEGFAULT: &str = "pvestatd[1310]: segfault at 6a61a4fd ip 000063ecb120da9b sp 00007ffd42abc220 error 4 in perl[18ea9b,63ecb10c3000+1ae000]";
const CRASH: &str = "pvestatd.service: Main process exited, code=killed, status=11/SEGV";
const LOST: &str = "[status] notice: node lost quorum";
const BACK: &str = "[status] notice: node has quorum";

fn symptoms(mut events: Vec<JournalEvent>) -> Vec<Symptom> {
    events.push(kernel(0, 5, "Linux version 6.14.8-2-pve"));
    let mut journal = Journal::default();
    journal.digest(events, &LastEntries::new());
    journal.symptoms
}

fn worst(events: Vec<JournalEvent>) -> Option<(SymptomKind, Certainty)> {
    let symptoms = symptoms(events);
    symptoms.first().map(|first| (first.kind, first.certainty))
}

/// Returns a line of the kernel once a minute, at a level that suffices for every phrase.
fn repeated(from: i64, times: i64, text: &str) -> Vec<JournalEvent> {
    let seconds = (0..times).map(|minute| from + 60 * minute);
    seconds.map(|second| kernel(second, 2, text)).collect()
}

#[test]
#[rustfmt::skip]
fn enough_lines_of_a_fault_are_certain() {
    use SymptomKind::*;
    for (kind, needed, text) in [
        (StorageErrors, 3, IO_ERROR),
        (StorageErrors, 3, "ata8.00: failed command: READ FPDMA QUEUED"),
        (StorageErrors, 3, "nvme nvme2: I/O 0 QID 0 timeout, reset controller"),
        (StorageFailure, 1, "nvme nvme2: Removing after probe failure status: -19"),
        (StorageFailure, 1, "EXT4-fs (dm-1): Remounting filesystem read-only"),
        (StorageFailure, 1, "WARNING: Pool 'rpool' has encountered an uncorrectable I/O failure and has been suspended."),
        (StorageFailure, 1, "megaraid_sas 0000:18:00.0: FW in FAULT state Fault code:0x10000 subcode:0x0"),
        (StorageFailure, 1, "XFS (dm-11): Corruption of in-memory data detected.  Shutting down filesystem"),
        (KernelFault, 1, "watchdog: BUG: soft lockup - CPU#1 stuck for 2471s! [CPU 0/KVM:31664]"),
        (MachineCheck, 1, "EDAC MC0: 1 UE memory read error on CPU_SrcID#0_Ha#0_Chan#1_DIMM#0 (channel:1 slot:0 page:0x3a5e0c offset:0x0 grain:32)"),
        (OutOfMemory, 1, "Out of memory: Killed process 464320 (kvm) total-vm:111437580kB"),
        (HungTasks, 2, "INFO: task txg_sync:512 blocked for more than 122 seconds."),
        (CardErrors, 5, CARD_ERROR),
    ] {
        assert_eq!(worst(repeated(DAY, needed, text)), Some((kind, Certainty::Certain)), "{text}");
        let fewer = (needed > 1).then_some((kind, Certainty::Isolated));
        assert_eq!(worst(repeated(DAY, needed - 1, text)), fewer, "{text}");
    }
}

#[test]
#[rustfmt::skip]
fn lines_about_guests_and_optical_drives_are_no_symptom() {
    for text in [
        "Memory cgroup out of memory: Killed process 3777481 (pulse) total-vm:15395264kB",
        "I/O error, dev sr0, sector 0 op 0x0:(READ) flags 0x80700 phys_seg 1 prio class 2",
        "Buffer I/O error on dev zd16p1, logical block 0, async page read",
        "I/O error, dev rbd0, sector 0 op 0x1:(WRITE) flags 0x800",
        "EXT4-fs error (device loop11): ext4_lookup:1855: inode #2: comm ls: deleted inode referenced",
        "EXT4-fs (dm-14): Remounting filesystem read-only",
        "EXT4-fs (dm-14): write access unavailable, skipping orphan cleanup",
        "JBD2: Error -5 detected when updating journal superblock for nbd0p1-8.",
    ] {
        assert_eq!(worst(repeated(DAY, 60, text)), None, "{text}");
    }
}

#[test]
fn unknown_errors_are_only_shown() {
    for text in [
        UNKNOWN,
        "tmpfs: Unknown parameter 'call this number'",
        "kvm [12633]: vcpu0 unhandled rdmsr: 0x1c9",
        "ACPI Error: No handler for Region [POWR] (000000008241729d) [IPMI] (20181213/evregion-132)",
        "usb 1-3: can't read configurations, error -71",
        "CIFS: VFS: \\\\nas has not responded in 180 seconds. Reconnecting...",
        "ata[77] bad frame in rt_sigreturn frame:0 ip:1 sp:2 in : failed command: WRITE[1000+1000]",
    ] {
        let shown = (SymptomKind::OtherErrors, Certainty::Isolated);
        assert_eq!(worst(repeated(DAY, 60, text)), Some(shown), "{text}");
    }
}

#[test]
fn name_of_a_mapped_device_tells_whose_it_is() {
    let counts = |text: &str, name: Option<&str>| {
        let mut line = kernel(DAY, 2, text);
        attribute_volume(&mut line, |device| {
            assert_eq!(device, "dm-14");
            name.map(str::to_owned)
        });
        worst(vec![line]).is_some()
    };

    let read_only = "EXT4-fs (dm-14): Remounting filesystem read-only";
    for name in ["backup-dumps", "mpatha", "data-vm--images--2024"] {
        assert!(counts(read_only, Some(name)), "{name}");
    }
    for name in [
        "pve-vm--101--disk--0",
        "my--vg-snap_vm--101--disk--0_vzdump",
    ] {
        assert!(!counts(read_only, Some(name)), "{name}");
    }
    assert!(!counts(read_only, None));

    let scan = "Buffer I/O error on dev dm-14, logical block 0, async page read";
    assert!(!counts(scan, Some("ubuntu--vg-ubuntu--lv")));
}

#[test]
fn storage_that_fails_during_the_boot_counts() {
    let lost = "nvme nvme2: Removing after probe failure status: -19";
    let expected = (SymptomKind::StorageFailure, Certainty::Certain);
    assert_eq!(worst(repeated(5, 1, lost)), Some(expected));
}

#[test]
fn errors_that_were_always_there_are_no_symptom() {
    assert_eq!(worst(repeated(5, 600, UNKNOWN)), None);
    assert_eq!(
        worst(
            repeated(5, 2, IO_ERROR)
                .into_iter()
                .cycle()
                .take(20)
                .collect()
        ),
        None
    );

    let soon_after_the_boot = worst(repeated(600, 600, CARD_ERROR));
    assert_eq!(soon_after_the_boot.unwrap().1, Certainty::Isolated);
}

#[test]
fn rare_errors_do_not_add_up() {
    for text in [IO_ERROR, CARD_ERROR, UNKNOWN] {
        let daily = (1..20).map(|day| kernel(day * DAY, 3, text));
        assert_eq!(worst(daily.collect()).unwrap().1, Certainty::Isolated);
    }
}

#[test]
fn unplugged_or_removable_disk_is_no_symptom() {
    let removable = "sd 6:0:0:0: [sdb] Attached SCSI removable disk";
    for (second, text, is_symptom) in [
        (DAY - 1, UNPLUGGED, false),
        (DAY + 1, UNPLUGGED, false),
        (3, removable, false),
        (DAY - HOUR, UNPLUGGED, true),
        (DAY + 300, UNPLUGGED, true),
    ] {
        let mut events = repeated(DAY, 10, IO_ERROR);
        events.push(kernel(second, 6, text));
        assert_eq!(worst(events).is_some(), is_symptom, "{second} {text}");
    }
}

#[test]
fn segfault_is_certain_only_if_systemd_confirms_it() {
    let mut events = repeated(DAY, 3, SEGFAULT);
    let unconfirmed = (SymptomKind::ProcessCrashes, Certainty::Unconfirmed);
    assert_eq!(worst(events.clone()), Some(unconfirmed));

    events.extend(lines(&[(DAY, "systemd", CRASH)]));
    let dead = (SymptomKind::DaemonDead, Certainty::Certain);
    assert_eq!(worst(events.clone()), Some(dead));

    events.extend(lines(&[(
        DAY + 9,
        "systemd",
        "Started pvestatd.service - PVE",
    )]));
    let crashed = (SymptomKind::DaemonCrash, Certainty::Certain);
    assert_eq!(worst(events), Some(crashed));
}

#[test]
fn failure_of_a_daemon_that_is_being_stopped_is_planned() {
    let stopping = (DAY, "systemd", "Stopping pvestatd.service - PVE Status...");
    assert_eq!(worst(lines(&[stopping, (DAY + 1, "systemd", CRASH)])), None);
}

#[test]
fn bus_address_belongs_to_its_port() {
    let up = "igc 0000:02:00.0 enp2s0: NIC Link is Up 1000 Mbps Full Duplex";
    let error = "igc 0000:02:00.0: Timeout reading the PHY";
    let found = symptoms(vec![kernel(9, 6, up), kernel(DAY, 3, error)]);
    assert_eq!(found[0].card, IfaceName::new("enp2s0").ok());
}

/// Digests boots that each last a day, and returns the record.
fn mishaps(boots: &[&[(i64, &str, &str)]]) -> Vec<Mishap> {
    let (mut history, mut last_entries) = (Vec::new(), LastEntries::new());
    for (day, boot) in (0..).zip(boots) {
        let mut events = lines(&[(20, "pmxcfs", BACK)]);
        events.extend(lines(boot));
        for event in &mut events {
            event.boot_id = Some(day.to_string());
            event.time = Timestamp::from_second(event.time.unwrap().as_second() + day * DAY).ok();
        }
        let end = Timestamp::from_second(BOOTED + day * DAY + 10 * HOUR + 60).unwrap();
        last_entries.insert(day.to_string(), end);
        history.extend(events);
    }

    history.reverse();
    let record = Digest::of_history(history, &last_entries).record;
    record
        .entries
        .into_iter()
        .map(|entry| entry.mishap)
        .collect()
}

#[test]
fn each_end_of_a_boot_is_one_entry() {
    let end = 10 * HOUR;
    let expired = (end + 44, "watchdog-mux", "client watchdog expired");
    let reboot = (end, "systemd-logind", "System is rebooting.");
    let dump = (9, "systemd-pstore", "PStore dmesg-erst-1 moved to /var");

    let boots: [&[_]; 5] = [
        &[(end, "pmxcfs", LOST), expired],
        &[reboot, (end + 9, "pmxcfs", LOST)],
        &[],
        &[],
        &[dump],
    ];
    let expected = [
        Mishap::Fenced,
        Mishap::Planned,
        Mishap::NoTrace,
        Mishap::KernelCrash,
    ];
    assert_eq!(mishaps(&boots), expected);
}

#[test]
fn restart_of_corosync_is_no_drop_out() {
    let stopping = (HOUR, "systemd", "Stopping corosync.service - Corosync...");
    let out = |second| [(second + 1, "pmxcfs", LOST), (second + 9, "pmxcfs", BACK)];
    let boot = [
        &[stopping][..],
        &out(HOUR),
        &out(2 * HOUR),
        &out(2 * HOUR + 60),
    ]
    .concat();
    assert_eq!(mishaps(&[&boot]), [Mishap::Planned, Mishap::DropOut]);
}

#[test]
fn end_is_not_judged_without_the_lines_that_show_a_shutdown() {
    let mut history = vec![kernel(9, 3, UNKNOWN), kernel(DAY, 3, UNKNOWN)];
    history[0].boot_id = Some("old".to_owned());
    let last_entries = LastEntries::from([("old".to_owned(), history[0].time.unwrap())]);
    assert_eq!(
        Digest::of_history(history, &last_entries).record.entries,
        []
    );
}

#[test]
fn lines_of_the_history_are_not_counted_twice() {
    let errors = repeated(DAY, 3, IO_ERROR);
    let mut digest = Digest::of_history(errors[..2].to_vec(), &LastEntries::new());
    for line in &errors {
        digest.add(line);
    }
    assert!(digest.symptoms.list()[0].quote.ends_with("(3 times)"));
}

#[test]
fn record_is_bounded() {
    let crashes = Vec::from_iter((1..500).map(|hour| (hour * HOUR, "systemd", CRASH)));
    assert_eq!(mishaps(&[&crashes]).len(), 30);
}
