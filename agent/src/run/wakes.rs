//! Tells data sources to read again ("wakes" them) when the kernel, corosync or the journal reports
//! a change. Wakes coalesce: ten thousand of them while a source is busy cause one more read, and
//! no queue grows.

use std::sync::{Arc, Mutex};
use std::time::Instant;

use tokio::sync::Notify;

use crate::lock::locked;
use crate::source::Wake;

/// The registry of subscribers. Clones share it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Wakes {
    subscriptions: Arc<Mutex<Vec<Listener>>>,
}

/// A subscription, with the kinds of change that it listens for.
type Listener = (&'static [Wake], Arc<Subscription>);

/// The state of one subscriber: the time of its oldest unhandled notification.
#[derive(Debug, Default)]
struct Subscription {
    first: Mutex<Option<Instant>>,
    notify: Notify,
}

impl Wakes {
    /// Wakes the subscribers of `kind`, for a change noticed at `noticed`.
    pub(crate) fn wake(&self, kind: Wake, noticed: Instant) {
        self.notify(noticed, |kinds| kinds.contains(&kind));
    }

    /// Wakes all subscribers, because anything may have changed.
    pub(crate) fn wake_all(&self, noticed: Instant) {
        self.notify(noticed, |_| true);
    }

    fn notify(&self, noticed: Instant, concerns: impl Fn(&[Wake]) -> bool) {
        let subscriptions = locked(&self.subscriptions);
        for (_, subscription) in subscriptions.iter().filter(|(kinds, _)| concerns(kinds)) {
            subscription.first().get_or_insert(noticed);
            subscription.notify.notify_one();
        }
    }

    pub(crate) fn listen(&self, to: &'static [Wake]) -> Subscriber {
        let subscription = Arc::<Subscription>::default();
        let mut subscriptions = locked(&self.subscriptions);
        subscriptions.push((to, Arc::clone(&subscription)));
        Subscriber(subscription)
    }
}

impl Subscription {
    fn first(&self) -> std::sync::MutexGuard<'_, Option<Instant>> {
        locked(&self.first)
    }
}

/// The receiving end of a subscription.
#[derive(Debug)]
pub(crate) struct Subscriber(Arc<Subscription>);

impl Subscriber {
    /// Waits for a notification of any subscribed kind. Returns the time of the first one since the
    /// last call.
    pub(crate) async fn woken(&mut self) -> Instant {
        loop {
            if let Some(noticed) = self.0.first().take() {
                return noticed;
            }
            self.0.notify.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn notifications_are_filtered_by_kind_and_coalesced() {
        let wakes = Wakes::default();
        let mut network = wakes.listen(&[Wake::Power, Wake::Network]);
        let mut nobody = wakes.listen(&[]);
        let noticed = Instant::now();
        wakes.wake(Wake::Network, noticed);
        wakes.wake(Wake::Power, noticed + Duration::from_secs(1));
        assert_eq!(network.woken().await, noticed, "the first one counts");
        tokio::select! {
            biased;
            _ = network.woken() => panic!("woken twice"),
            _ = nobody.woken() => panic!("nobody listens"),
            () = std::future::ready(()) => {}
        }
    }
}
