//! The wall clock of keepers and alerts, which a simulation can replace.

use jiff::Timestamp;

#[cfg(test)]
type SimulatedClock = Box<dyn Fn() -> i64>;

#[cfg(test)]
thread_local! {
    /// Replaces the wall clock on this thread.
    pub(crate) static SIMULATED: std::cell::RefCell<Option<SimulatedClock>> = const { std::cell::RefCell::new(None) };
}

pub(crate) fn unix_ms() -> i64 {
    #[cfg(test)]
    if let Some(unix_ms) = SIMULATED.with_borrow(|clock| clock.as_ref().map(|now| now())) {
        return unix_ms;
    }
    Timestamp::now().as_millisecond()
}
