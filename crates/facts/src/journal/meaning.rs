//! The kinds of journal entries that the monitoring rules look for.

use crate::text::word::words;

words! {
    /// The classification of a journal entry, worst first. Details are in the entry's text.
    pub enum Meaning {
        /// The watchdog expired, and the node is about to reset.
        WatchdogRanOut = "watchdog_ran_out",
        /// The node gives up its lock, so that the others may fence it.
        FencesItself = "fences_itself",
        /// The boot ended without a shutdown. No line says so; the node's record does.
        EndedAbruptly = "ended_abruptly",
        /// Another node is being fenced.
        Fencing = "fencing",
        QuorumLost = "quorum_lost",
        /// A bond has no active port. The bond can be a container's, so this opens no problem.
        NoActivePort = "no_active_port",
        /// The kernel started, so the node has booted.
        Started = "started",
        WatchdogNear = "watchdog_near",
        HaLockLost = "ha_lock_lost",
        TokenLost = "token_lost",
        CorosyncPaused = "corosync_paused",
        /// No corosync link reaches a peer.
        PeerUnreachable = "peer_unreachable",
        /// A network card stopped transmitting, but its link stays up.
        CardHung = "card_hung",
        /// A bond lost a port. This too can be a container's.
        PortLost = "port_lost",
        CarrierLost = "carrier_lost",
        QdeviceLost = "qdevice_lost",
        /// pmxcfs refuses all writes until it is restarted, usually after a database error.
        PmxcfsFailed = "pmxcfs_failed",
        /// pmxcfs has waited a second or more for corosync to accept a message.
        PmxcfsRetries = "pmxcfs_retries",
        /// pmxcfs could not pass a write on to the cluster.
        PmxcfsWriteLost = "pmxcfs_write_lost",
        /// knet could not deliver a message to its own node.
        LoopbackFailed = "loopback_failed",
        /// A round of the HA manager took more than half of the watchdog's timeout.
        HaLoopSlow = "ha_loop_slow",
        /// systemd saw a daemon die of a signal that means a bug or damaged memory.
        DaemonCrashed = "daemon_crashed",
        /// systemd saw a daemon exit with an error, be killed or fail to start.
        DaemonFailed = "daemon_failed",
        /// The kernel saw a process with a daemon's name crash. Any user can give a process that name.
        ProcessCrashed = "process_crashed",
        /// The kernel panicked, locked up, or found a bug of its own.
        KernelFault = "kernel_fault",
        /// The previous boot left a crash dump, or the firmware's record of a fatal error.
        CrashDump = "crash_dump",
        /// The processor, the memory or a bus reported an error that it could not correct.
        MachineCheck = "machine_check",
        /// A disk, its controller or a file system of the node stopped working, or lost data.
        StorageFailure = "storage_failure",
        /// A disk, its controller or a file system of the node failed a request.
        StorageError = "storage_error",
        /// A card's driver reported an error other than a hang.
        CardError = "card_error",
        /// A process has waited for minutes inside the kernel, usually for storage.
        HungTask = "hung_task",
        /// The node itself, not a container, ran out of memory.
        OutOfMemory = "out_of_memory",
        /// The processor, the memory or a bus corrected an error.
        CorrectedError = "corrected_error",
        /// corosync serves no client until `MembershipComplete`.
        MembershipForming = "membership_forming",
        MembershipComplete = "membership_complete",
        /// The pmxcfs process starts or exits.
        PmxcfsRestarts = "pmxcfs_restarts",

        /// A bridge received a frame with its own source address. Only many of these mean a loop.
        OwnFrameReturned = "own_frame_returned",
        /// A card's link came up, or the card was reset.
        CardIsBack = "card_is_back",
        WatchdogIsFed = "watchdog_is_fed",
        QuorumGained = "quorum_gained",
        HaLockGained = "ha_lock_gained",
        /// A peer stopped its corosync and said so.
        PeerLeft = "peer_left",
        /// A peer left the membership without a word.
        PeerFailed = "peer_failed",
        /// A shutdown or a reboot has begun.
        ShutdownAsked = "shutdown_asked",
        PowerButton = "power_button",
        StartupFinished = "startup_finished",
        DaemonStarted = "daemon_started",
        /// systemd was asked to stop or restart a daemon.
        DaemonStopping = "daemon_stopping",
        DaemonStopped = "daemon_stopped",
        /// A USB device was unplugged. If it was a disk, errors follow.
        UsbRemoved = "usb_removed",
        /// A disk is a card reader, a stick or a virtual drive, and can be empty.
        RemovableDisk = "removable_disk",
        /// A warning about a guest's volume or memory limit, or about an optical drive. It is no reason
        /// to distrust the node.
        NotOfHost = "not_of_host",
    }
}
