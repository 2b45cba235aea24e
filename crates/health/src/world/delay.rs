//! The classes of delay between a fault and its problem.

/// How long a fault must persist before it opens a problem. This hides transient states.
///
/// Each kind of fault has one of the classes. Only a timer of the watched software justifies another value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Delay(u64);

impl Delay {
    /// The fault is certain from one observation.
    pub const AT_ONCE: Self = Self(0);
    /// The default. Nodes report one event at slightly different moments.
    pub const CONFIRM: Self = Self(3_000);
    /// knet's pings notice a failure one pair of nodes at a time. Only then is it clear whether a
    /// whole node or network is affected.
    pub const PINGS_NOTICE: Self = Self::CONFIRM.after_timer(4_000);

    /// The fault reaches the nodes one after another, or a short restart looks the same. The wait
    /// shows its extent.
    pub const SPREAD: Self = Self(10_000);
    /// Ordinary work causes the same state for a while, or the other nodes need their next poll.
    pub const LASTING: Self = Self(30_000);
    /// A measurement that can be high on a healthy cluster for minutes.
    pub const TREND: Self = Self(900_000);

    /// Waits for a timer of the watched software, such as LACP's timeout or the HA manager's lock.
    /// The state is normal until it expires.
    pub const fn timer(ms: u64) -> Self {
        Self(ms)
    }

    /// Starts this delay only when a timer has expired.
    #[must_use]
    pub const fn after_timer(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    pub const fn ms(self) -> u64 {
        self.0
    }
}
