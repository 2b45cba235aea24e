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
        /// A bond has no active port.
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
        /// A bond lost a port.
        PortLost = "port_lost",
        CarrierLost = "carrier_lost",
        QdeviceLost = "qdevice_lost",

        /// A bridge received a frame with its own source address. Only many of these mean a loop.
        OwnFrameReturned = "own_frame_returned",
        /// A card's link came up, or the card was reset.
        CardIsBack = "card_is_back",
        WatchdogIsFed = "watchdog_is_fed",
    }
}
