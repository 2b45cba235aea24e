//! The kernel's phrases with their levels and devices, and a container's imitations of them.

use crate::journal::Meaning::{self, *};
use crate::parse::journal::parse_line;

const PCI: Option<&str> = Some("+pci:0000:02:00.0");
const SCSI: Option<&str> = Some("+scsi:0:0:0:0");
const NVME: Option<&str> = Some("c241:0");

const REAL: &[(Meaning, u8, Option<&str>, &str)] = &[
    (Started, 5, None, "Linux version 6.14.8-2-pve (build@proxmox)"),
    (WatchdogRanOut, 2, None, "softdog: Initiating system reboot"),
    (KernelFault, 0, None, "Kernel panic - not syncing: Fatal exception"),
    (KernelFault, 1, None, "BUG: unable to handle page fault for address: ffffffffc0a1b000"),
    (KernelFault, 1, None, "BUG: kernel NULL pointer dereference, address: 0000000000000008"),
    (KernelFault, 3, None, "BUG: scheduling while atomic: kvm/2211/0x00000002"),
    (KernelFault, 1, None, "BUG: Bad page state in process kvm  pfn:1a2b3"),
    (KernelFault, 1, None, "BUG: Bad page map in process kvm  pte:00000100 pmd:1a2b3067"),
    (KernelFault, 1, None, "BUG: Bad rss-counter state mm:00000000a1 type:MM_ANONPAGES val:1"),
    (KernelFault, 2, None, "kernel BUG at mm/slub.c:553!"),
    (KernelFault, 0, None, "watchdog: BUG: soft lockup - CPU#3 stuck for 22s! [kvm:1234]"),
    (KernelFault, 0, None, "watchdog: Watchdog detected hard LOCKUP on cpu 3"),
    (KernelFault, 0, None, "NMI watchdog: Watchdog detected hard LOCKUP on cpu 3"),
    (KernelFault, 3, None, "rcu: INFO: rcu_preempt detected stalls on CPUs/tasks:"),
    (KernelFault, 3, None, "rcu: INFO: rcu_preempt self-detected stall on CPU"),
    (KernelFault, 4, None, "general protection fault, probably for non-canonical address 0xdead: 0000 [#1]"),
    (KernelFault, 4, None, "invalid opcode: 0000 [#1] PREEMPT SMP NOPTI"),
    (KernelFault, 4, None, "Oops: general protection fault: 0000 [#1] SMP"),
    (KernelFault, 4, None, "Oops: invalid opcode: 0000 [#1] SMP"),
    (KernelFault, 0, None, "VERIFY3(sa.sa_magic == SA_MAGIC) failed (8 == 3100762)"),
    (KernelFault, 0, None, "PANIC at zfs_quota.c:88:zpl_get_file_info()"),
    (CrashDump, 6, None, "BERT: Error records from previous boot:"),
    (HungTask, 3, None, "INFO: task CPU 0/KVM:512 blocked for more than 122 seconds."),
    (HungTask, 3, None, "INFO: task txg_sync:512 blocked in I/O wait for more than 122 seconds."),
    (OutOfMemory, 3, None, "Out of memory: Killed process 464320 (kvm) total-vm:111437580kB"),
    (MachineCheck, 0, None, "mce: [Hardware Error]: CPU 2: Machine Check Exception: 5 Bank 4: b200000000070f0f"),
    (MachineCheck, 3, None, "mce: Uncorrected hardware memory error in user-access at 3a5e0c400"),
    (MachineCheck, 3, None, "Memory failure: 0x3a5e0c: recovery action for dirty LRU page: Recovered"),
    (MachineCheck, 0, None, "[Hardware Error]: Uncorrected, software restartable error."),
    (MachineCheck, 0, None, "[Hardware Error]: System Fatal error."),
    (MachineCheck, 0, None, "{1}[Hardware Error]: event severity: fatal"),
    (MachineCheck, 3, None, "{12}[Hardware Error]: event severity: recoverable"),
    (MachineCheck, 0, Some("+thermal:thermal_zone0"), "thermal thermal_zone0: acpitz: critical temperature reached"),
    (MachineCheck, 3, PCI, "pcieport 0000:02:00.0: PCIe Bus Error: severity=Uncorrectable (Fatal), type=Inaccessible"),
    (MachineCheck, 3, PCI, "pcieport 0000:02:00.0: PCIe Bus Error: severity=Uncorrected (Fatal), type=Inaccessible"),
    (MachineCheck, 4, None, "EDAC MC0: 1 UE memory read error on DIMM_A1 (channel:1 slot:0 page:0x3a5e0c offset:0x0 grain:32)"),
    (CorrectedError, 4, None, "EDAC MC0: 1 CE on mc#0csrow#2channel#1 (csrow:2 channel:1 page:0x0 offset:0x0 grain:64)"),
    (CorrectedError, 6, None, "mce: [Hardware Error]: Machine check events logged"),
    (CorrectedError, 0, None, "[Hardware Error]: Corrected error, no action required."),
    (StorageFailure, 3, None, "critical medium error, dev sda, sector 8 op 0x0:(READ)"),
    (StorageFailure, 3, None, "blk_update_request: critical medium error, dev sda, sector 8"),
    (StorageFailure, 2, None, "EXT4-fs error (device dm-1): ext4_journal_check_start:84: comm ls: Detected aborted journal"),
    (StorageFailure, 2, None, "EXT4-fs (dm-1): Remounting filesystem read-only"),
    (StorageFailure, 3, None, "Aborting journal on device dm-1-8."),
    (StorageFailure, 1, None, "XFS (sda1): Corruption detected. Unmount and run xfs_repair"),
    (StorageFailure, 1, None, "XFS (sda1): Metadata corruption detected at xfs_dinode_verify+0x1a/0x60"),
    (StorageFailure, 1, None, "XFS (sda1): Metadata CRC error detected at xfs_agi_read_verify+0x1a/0x60"),
    (StorageFailure, 1, None, "XFS (sda1): Filesystem has been shut down due to log error (0x2)."),
    (StorageFailure, 2, None, "BTRFS critical (device sda3): corrupt leaf: root=5"),
    (StorageFailure, 2, None, "BTRFS: error (device sda3 state A) in cleanup_transaction:2005: errno=-5 IO failure"),
    (StorageFailure, 4, None, "WARNING: Pool 'rpool' has encountered an uncorrectable I/O failure and has been suspended."),
    (StorageFailure, 2, None, "md/raid:md0: Disk failure on sdb1, disabling device."),
    (StorageFailure, 4, NVME, "nvme nvme0: controller is down; will reset: CSTS=0xffffffff"),
    (StorageFailure, 4, NVME, "nvme nvme0: Disabling device after reset failure: -19"),
    (StorageFailure, 4, NVME, "nvme nvme0: Removing after probe failure status: -19"),
    (StorageFailure, 6, SCSI, "sd 0:0:0:0: [sda] tag#3 Add. Sense: Unrecovered read error"),
    (StorageFailure, 3, PCI, "megaraid_sas 0000:02:00.0: FW in FAULT state Fault code:0x10000"),
    (StorageFailure, 3, None, "mpt3sas_cm0: fault_state(0x5862)!"),
    (StorageFailure, 4, PCI, "hpsa 0000:02:00.0: Controller lockup detected: 0xffff0000 after 30"),
    (StorageError, 3, None, "I/O error, dev sda, sector 8 op 0x0:(READ)"),
    (StorageError, 3, None, "device offline error, dev sda, sector 8 op 0x0:(READ)"),
    (StorageError, 3, None, "timeout error, dev sda, sector 8 op 0x0:(READ)"),
    (StorageError, 3, None, "Buffer I/O error on dev sda1, logical block 0, async page read"),
    (StorageError, 3, None, "Buffer I/O error on device sda1, logical block 51184"),
    (StorageError, 4, None, "EXT4-fs warning (device dm-1): ext4_end_bio:342: I/O error 10 writing to inode 12"),
    (StorageError, 3, None, "EXT4-fs (dm-1): I/O error while writing superblock"),
    (StorageError, 1, None, "XFS (sda1): log I/O error -5"),
    (StorageError, 3, None, "BTRFS error (device sda3): bdev /dev/sda3 errs: wr 1, rd 0, flush 0"),
    (StorageError, 3, None, "BTRFS error (device sda3): parent transid verify failed on logical 30"),
    (StorageError, 4, None, "BTRFS warning (device sda3): csum failed root 5 ino 257 off 0"),
    (StorageError, 4, None, "zio pool=rpool vdev=/dev/sda3 error=5 type=1 offset=270336 size=8192"),
    (StorageError, 3, None, "ata8.00: failed command: READ FPDMA QUEUED"),
    (StorageError, 3, None, "ata8.00: failed command: WRITE DMA"),
    (StorageError, 4, NVME, "nvme nvme0: I/O 0 QID 0 timeout, reset controller"),
    (StorageError, 3, NVME, "nvme nvme0: Device not ready; aborting reset, CSTS=0x1"),
    (StorageError, 3, SCSI, "sd 0:0:0:0: [sda] tag#3 timing out command, waited 180s"),
    (StorageError, 3, SCSI, "sd 0:0:0:0: rejecting I/O to offline device"),
    (StorageError, 6, SCSI, "sd 0:0:0:0: Device offlined - not ready after error recovery"),
    (StorageError, 3, None, "aacraid: Host adapter abort request."),
    (RemovableDisk, 5, SCSI, "sd 0:0:0:0: [sda] Attached SCSI removable disk"),
    (UsbRemoved, 6, Some("c189:130"), "usb 2-1: USB disconnect, device number 3"),
    (CardHung, 3, PCI, "e1000e 0000:02:00.0 eno1: Detected Hardware Unit Hang:"),
    (CardHung, 6, PCI, "i40e 0000:02:00.0 eno1: tx_timeout: VSI_seid: 390, Q 3"),
    (CardHung, 6, None, "NETDEV WATCHDOG: eno1 (e1000e): transmit queue 0 timed out"),
    (CardError, 3, PCI, "igc 0000:02:00.0 eno1: PCIe link lost, device now detached"),
    (CarrierLost, 6, None, "e1000: eno1 NIC Link is Down"),
    (CarrierLost, 6, None, "mlx4_en: eno1: Link Down"),
    (CarrierLost, 6, None, "r8125: eno1: link down"),
];

fn meaning(level: u8, device: Option<&str>, text: &str) -> Option<Meaning> {
    let entry = serde_json::json!({
        "SYSLOG_IDENTIFIER": "kernel", "_TRANSPORT": "kernel", "SYSLOG_FACILITY": "0",
        "PRIORITY": level, "_KERNEL_DEVICE": device, "MESSAGE": text,
    });
    let event = parse_line(&entry.to_string()).unwrap().event?;
    event.meaning.filter(|meaning| *meaning != NotOfHost)
}

#[track_caller]
fn assert_harmless(level: u8, text: &str) {
    assert_eq!(meaning(level, None, text), None, "{text}");
}

#[test]
fn real_lines_count() {
    for (expected, level, device, text) in REAL {
        assert_eq!(meaning(*level, *device, text).as_ref(), Some(expected), "{text}");
    }
}

#[test]
fn phrase_needs_its_level() {
    for (expected, level, device, text) in REAL {
        if *level < 6 && device.is_none() && *expected != CorrectedError {
            assert_ne!(meaning(6, None, text).as_ref(), Some(expected), "{text}");
        }
    }
}

#[test]
fn phrase_needs_its_device() {
    for (_, level, device, text) in REAL {
        if device.is_some() {
            assert_harmless(*level, text);
            assert_eq!(meaning(*level, Some("n7"), text), None, "{text}");
        }
    }
}

#[test]
fn interface_name_is_no_phrase() {
    assert_harmless(6, "mpt0: renamed from fault_state(0x");
    assert_harmless(3, "mpt0: (slave fault_state(0x): Error: Device is in use and cannot be enslaved");

    for (.., text) in REAL {
        let name: String = text.chars().take_while(|letter| !" :/".contains(*letter)).take(15).collect();
        assert_harmless(3, &format!("{name}: option mode: invalid value ({text})"));
        assert_harmless(3, &format!("{name} (uninitialized): option mode: invalid value ({text})"));
    }
}

#[test]
fn process_name_is_no_phrase() {
    for (.., text) in REAL {
        let beginnings = (1..=15).map(|length| &text[..length]);
        for name in beginnings.chain(["zio pool=a vdev", "XFS (a): ", "igb: a tx hang ", "r8125: a: link "]) {
            assert_harmless(6, &format!("{name}[77]: segfault at 0 ip 1 sp 2 error 4 in {text}[1000+1000]"));
            assert_harmless(4, &format!("{name} invoked oom-killer: gfp_mask=0xcc0(GFP_KERNEL), order=0"));
            assert_harmless(4, &format!("{name}: vmalloc error: size 4096, mode:0xcc0(GFP_KERNEL), cpuset={text}"));
            assert_harmless(3, &format!("Memory cgroup out of memory: Killed process 77 ({name}) total-vm:1kB"));
        }
    }
}

#[test]
fn mount_option_is_no_phrase() {
    for (.., text) in REAL {
        assert_harmless(3, &format!("tmpfs: Unknown parameter '{text}'"));
        assert_harmless(3, &format!("tmpfs: Unknown parameter '\n{text}\n'"));
    }
}

#[test]
fn firewall_prefix_is_no_phrase() {
    for (_, level, _, text) in REAL {
        assert_harmless(*level, &format!("{text} IN= OUT=lo SRC=127.0.0.1 DST=127.0.0.1 LEN=84"));
    }
}
