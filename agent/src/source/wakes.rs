//! Tells data sources to read again ("wakes" them) when the kernel, corosync or the journal reports
//! a change. Wakes coalesce: ten thousand of them while a source is busy cause one more read, and
//! no queue grows.

use std::pin::pin;
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;

use crate::process::lock::locked;
use crate::source::Wake;

/// The registry of subscribers. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Wakes {
    subscriptions: Arc<Mutex<Vec<Listener>>>,
}

/// A subscription, with the kinds of change that it listens for.
type Listener = (&'static [Wake], Arc<Notify>);

impl Wakes {
    /// Wakes the subscribers of `kind`.
    pub(crate) fn wake(&self, kind: Wake) {
        self.notify(|kinds| kinds.contains(&kind));
    }

    /// Wakes all subscribers, because anything may have changed.
    pub(crate) fn wake_all(&self) {
        self.notify(|_| true);
    }

    fn notify(&self, concerns: impl Fn(&[Wake]) -> bool) {
        let subscriptions = locked(&self.subscriptions);
        for (_, subscription) in subscriptions.iter().filter(|(kinds, _)| concerns(kinds)) {
            subscription.notify_one();
        }
    }

    pub(crate) fn listen(&self, to: &'static [Wake]) -> Subscriber {
        let subscription = Arc::<Notify>::default();
        let mut subscriptions = locked(&self.subscriptions);
        subscriptions.push((to, Arc::clone(&subscription)));
        Subscriber(subscription)
    }
}

/// The receiving end of a subscription.
#[derive(Debug)]
pub(crate) struct Subscriber(Arc<Notify>);

impl Subscriber {
    /// Waits for a notification of any subscribed kind. One since the last call counts too.
    pub(crate) async fn woken(&mut self) {
        self.0.notified().await;
        // Take the permit of any further wake that came before this task ran.
        pin!(self.0.notified()).enable();
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[tokio::test]
    async fn notifications_are_filtered_by_kind_and_coalesced() {
        let wakes = Wakes::default();
        let mut network = wakes.listen(&[Wake::Power, Wake::Network]);
        let mut nobody = wakes.listen(&[]);
        wakes.wake(Wake::Network);
        wakes.wake(Wake::Power);
        network.woken().await;
        tokio::select! {
            biased;
            _ = network.woken() => panic!("woken twice"),
            _ = nobody.woken() => panic!("nobody listens"),
            () = std::future::ready(()) => {}
        }
    }
}
