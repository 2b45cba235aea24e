//! Values that are computed once for all subscribers, and only while there are any.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

/// A subscription to a shared value. It holds `None` until the first value is ready.
pub(super) type SharedReceiver<T> = watch::Receiver<Option<Arc<T>>>;
pub(super) type SharedSender<T> = watch::Sender<Option<Arc<T>>>;

type Senders<K, T> = Arc<Mutex<BTreeMap<K, SharedSender<T>>>>;

/// A map of values that are each computed by one task and shared by all subscribers to their key.
#[derive(Debug)]
pub(super) struct SharedValues<K, T> {
    senders: Senders<K, T>,
    linger: Duration,
}

impl<K, T> SharedValues<K, T> {
    /// Creates a map whose values are computed for this much longer after their last subscriber has left.
    pub(super) fn lingering(linger: Duration) -> Self {
        let senders = Arc::default();
        Self { senders, linger }
    }
}

impl<K: Ord + Clone + Send + 'static, T: Send + Sync + 'static> SharedValues<K, T> {
    /// Subscribes to a value. The first subscriber starts `work`, which is aborted when the last
    /// receiver is dropped.
    pub(super) fn subscribe<F>(
        &self,
        key: &K,
        work: impl FnOnce(SharedSender<T>) -> F,
    ) -> SharedReceiver<T>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let mut senders = lock(&self.senders);
        if let Some(sender) = senders.get(key) {
            return sender.subscribe();
        }

        let (sender, receiver) = watch::channel(None);
        senders.insert(key.clone(), sender.clone());
        let working = tokio::spawn(work(sender.clone()));
        tokio::spawn(stop_when_unused(
            Arc::clone(&self.senders),
            key.clone(),
            sender,
            working,
            self.linger,
        ));
        receiver
    }

    #[cfg(test)]
    fn count(&self) -> usize {
        lock(&self.senders).len()
    }
}

/// Aborts a value's task and removes its key once it has no subscribers, or when the task ends.
async fn stop_when_unused<K: Ord, T>(
    all: Senders<K, T>,
    key: K,
    sender: SharedSender<T>,
    mut working: tokio::task::JoinHandle<()>,
    linger: Duration,
) {
    loop {
        let is_unused = async {
            sender.closed().await;
            sleep(linger).await;
        };
        let has_ended = tokio::select! {
            _ = &mut working => true,
            () = is_unused => false,
        };
        // The lock prevents new subscriptions between the check and the removal.
        let mut senders = lock(&all);
        if has_ended || sender.is_closed() {
            senders.remove(&key);
            working.abort();
            return;
        }
    }
}

fn lock<K, T>(senders: &Senders<K, T>) -> MutexGuard<'_, BTreeMap<K, SharedSender<T>>> {
    senders.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test]
    async fn value_is_computed_once_for_all_subscribers() {
        let values = SharedValues::<&str, u32>::lingering(Duration::ZERO);
        let begun = Arc::new(AtomicU32::new(0));
        let subscribe = || {
            let begun = Arc::clone(&begun);
            values.subscribe(&"a", |sender| async move {
                let number = begun.fetch_add(1, Ordering::Relaxed) + 1;
                sender.send_replace(Some(Arc::new(number)));
                pending().await
            })
        };
        let (mut one, mut other) = (subscribe(), subscribe());
        for receiver in [&mut one, &mut other] {
            let value = receiver.wait_for(Option::is_some).await.unwrap();
            assert_eq!(value.as_deref(), Some(&1));
        }
        drop((one, other));
        while values.count() > 0 {
            tokio::task::yield_now().await;
        }
        let again = subscribe().wait_for(Option::is_some).await.unwrap().clone();
        assert_eq!(again.as_deref(), Some(&2));
    }

    #[tokio::test(start_paused = true)]
    async fn lingering_value_outlasts_a_short_gap_between_subscribers() {
        let shared = SharedValues::<u8, u8>::lingering(Duration::from_secs(30));
        let subscribe = |value| {
            shared.subscribe(&0, move |sender| async move {
                sender.send_replace(Some(Arc::new(value)));
                pending::<()>().await;
            })
        };
        drop(subscribe(1));
        sleep(Duration::from_secs(29)).await;
        assert_eq!(subscribe(2).borrow().as_deref(), Some(&1));
        sleep(Duration::from_secs(2)).await;
        assert_eq!(shared.count(), 0);
    }
}
