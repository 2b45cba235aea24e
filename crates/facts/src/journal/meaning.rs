//! The kinds of journal entries that the monitoring rules look for.

use crate::word::words;

words! {
    /// The classification of a journal entry, worst first. Details are in the entry's text.
    pub enum Meaning {
        /// The watchdog expired, and the node is about to reset.
        WatchdogRanOut = "watchdog_ran_out",
        /// The node gives up its lock, so that the others may fence it.
        FencesItself = "fences_itself",
        /// Another node is being fenced.
        Fencing = "fencing",
        QuorumLost = "quorum_lost",
        /// A bond has no active port. The bond can be a container's, so this opens no incident.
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
        /// corosync or pmxcfs died of a signal that means a bug or damaged files.
        DaemonCrashed = "daemon_crashed",
        /// The kernel panicked, or found a bug of its own.
        KernelFault = "kernel_fault",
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
    }
}
