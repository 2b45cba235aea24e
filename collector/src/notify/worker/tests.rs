//! A worker with real keepers and a simulated receiver, in virtual time.

use std::sync::Mutex;

use model::alert::{AlertTransition, Message, Owed};
use model::incident::Number;
use tokio::time::sleep;

use super::*;
use crate::keeper::CollectorRole;
use crate::ledger::decision::{Decision, DecisionId, Revision};
use crate::ledger::testing::Memory;
use crate::notify::{Chat, HttpRequest, sample};

const RECEIVER: &str = "ops";
const DEADLINE: Duration = Duration::from_secs(15);
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Status 429, with this many seconds in `Retry-After`.
    RateLimited(u64),
    Unavailable,
    ConnectionRefused,
    Hangs,
}

const FAULTS: [Fault; 4] = [
    Fault::RateLimited(2),
    Fault::Unavailable,
    Fault::ConnectionRefused,
    Fault::Hangs,
];

/// Sends the number of the incident of each message that opens a thread.
#[derive(Debug)]
struct NumberChat;

impl Chat for NumberChat {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let request = ChatRequest::Http(HttpRequest {
            method: "POST",
            url: String::new(),
            headers: Vec::new(),
            body: sending.message.incident.to_string(),
        });
        (sending.message.kind == MessageKind::Opened).then_some(request)
    }

    fn secrets(&self) -> Vec<&str> {
        Vec::new()
    }
}

/// A request that the receiver saw.
#[derive(Debug, Clone, Copy)]
struct Attempt {
    incident: Number,
    at: Duration,
    is_delivered: bool,
}

struct SimulatedReceiver<F> {
    start: Instant,
    fault: F,
    attempts: Arc<Mutex<Vec<Attempt>>>,
}

impl<F: Fn(Number, Duration) -> Option<Fault> + Send + Sync> RequestSender
    for SimulatedReceiver<F>
{
    async fn send(&self, request: &ChatRequest) -> Result<ChatAnswer, String> {
        let ChatRequest::Http(request) = request else {
            panic!("{request:?}");
        };
        let (incident, at) = (request.body.parse().unwrap(), self.start.elapsed());
        let fault = (self.fault)(incident, at);
        self.attempts.lock().unwrap().push(Attempt {
            incident,
            at,
            is_delivered: fault.is_none(),
        });
        let answer = |status| ChatAnswer {
            status,
            ..ChatAnswer::default()
        };
        match fault {
            None => Ok(answer(200)),
            Some(Fault::RateLimited(seconds)) => Ok(ChatAnswer {
                headers: [("retry-after".to_owned(), seconds.to_string())].into(),
                ..answer(429)
            }),
            Some(Fault::Unavailable) => Ok(answer(503)),
            Some(Fault::ConnectionRefused) => Err("no connection".to_owned()),
            Some(Fault::Hangs) => {
                sleep(HTTP_TIMEOUT).await;
                Err("timed out".to_owned())
            }
        }
    }
}

/// Creates keepers with pending alerts for incidents 1, 2 and so on. `clusters` gives the cluster
/// of each incident.
async fn keepers(clusters: &[u32]) -> Arc<Keepers> {
    let ledger = Memory::new();
    let now_unix_ms = Timestamp::now().as_millisecond();
    let mut pending = BTreeMap::<ClusterId, Vec<AlertTransition>>::new();
    for (incident, cluster) in (1..).zip(clusters) {
        let cluster = format!("00000000-0000-4000-8000-{cluster:012}");
        let at_unix_ms = now_unix_ms - 1_000 + i64::try_from(incident).unwrap();
        let step = AlertStep::Owed(Box::new(Owed {
            id: incident,
            to: [RECEIVER.to_owned()].into(),
            head: incident,
            members: [incident].into(),
            group: String::new(),
            ends_quietly: false,
            message: Message {
                kind: MessageKind::Opened,
                incident,
                at_unix_ms,
                ..sample::quorum_lost()
            },
        }));
        let alerts = pending.entry(ClusterId::new(cluster).unwrap()).or_default();
        alerts.push(AlertTransition { at_unix_ms, step });
    }
    for (cluster, alerts) in &pending {
        let decision = Decision {
            id: DecisionId {
                writer: 1,
                number: 1,
            },
            events: Vec::new(),
            transitions: Vec::new(),
            leases: Vec::new(),
            alerts: alerts.clone(),
        };
        ledger.append_now(cluster, Revision::default(), 1, &Arc::new(decision));
    }
    let own = |_: &ClusterId| CollectorRole {
        collector: "collector".to_owned(),
        epoch: 1,
        member_epoch: None,
    };
    let keepers = Keepers::new(Arc::new(ledger), None, "0.1.0", 7, own);
    let mut policy = model::alert::Policy::default();
    policy.receivers.insert(RECEIVER.to_owned());
    keepers.alert_by(Arc::new(policy)).await;
    for cluster in pending.keys() {
        keepers.keeper(cluster).await.unwrap();
    }
    Arc::new(keepers)
}

/// Runs a worker for a while. `fault` gets the incident and the time of each request.
async fn attempts(
    clusters: &[u32],
    duration: Duration,
    fault: impl Fn(Number, Duration) -> Option<Fault> + Send + Sync,
) -> Vec<Attempt> {
    let keepers = keepers(clusters).await;
    let (stop, stops) = watch::channel(false);
    let attempts = Arc::default();
    let worker = Worker {
        receiver: OpenReceiver {
            name: RECEIVER.to_owned(),
            kind: "webhook",
            chat: Box::new(NumberChat),
            place: String::new(),
        },
        news: keepers.alert_news(),
        keepers,
        transport: SimulatedReceiver {
            start: Instant::now(),
            fault,
            attempts: Arc::clone(&attempts),
        },
        health: Arc::default(),
        stops,
    };
    let stopping = async {
        sleep(duration).await;
        stop.send_replace(true);
    };
    tokio::join!(worker.run(Outbox::new(RECEIVER)), stopping);
    attempts.lock().unwrap().clone()
}

fn delivered(attempts: &[Attempt]) -> Vec<Number> {
    let delivered = attempts.iter().filter(|attempt| attempt.is_delivered);
    delivered.map(|attempt| attempt.incident).collect()
}

#[tokio::test(start_paused = true)]
async fn alerts_arrive_soon_after_an_outage_of_any_length() {
    for fault in FAULTS {
        for seconds in [1, 7, 15, 16, 30, 81, 3_601] {
            for clusters in [&[1][..], &[1, 1, 2, 1]] {
                let outage = Duration::from_secs(seconds);
                let fails = |_, at| (at < outage).then_some(fault);
                let mut arrived = delivered(&attempts(clusters, outage + DEADLINE, fails).await);
                // Only the request that finds the receiver working again can be out of order.
                let case = format!("{fault:?} for {seconds} s: {arrived:?}");
                assert!(arrived.iter().skip(1).is_sorted(), "{case}");
                arrived.sort_unstable();
                assert_eq!(arrived, [1, 2, 3, 4][..clusters.len()], "{case}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_brief_failure_keeps_the_order() {
    let fails = |_, at| (at < Duration::from_secs(4)).then_some(Fault::Unavailable);
    let attempts = attempts(&[1, 2, 1], DEADLINE, fails).await;
    assert_eq!(delivered(&attempts), [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_sent_before_retry_after() {
    let limit = Duration::from_secs(120);
    let fails = |_, at| (at < limit * 2).then_some(Fault::RateLimited(limit.as_secs()));
    let attempts = attempts(&[1, 1], limit * 2 + DEADLINE, fails).await;
    let times: Vec<u64> = attempts
        .iter()
        .map(|attempt| attempt.at.as_secs())
        .collect();
    assert_eq!(times, [0, 120, 240, 240]);
}

#[tokio::test(start_paused = true)]
async fn a_poisoned_message_does_not_block_other_threads() {
    // The last layout has more clusters than fit into a batch.
    let many: Vec<u32> = (1..=40).collect();
    for clusters in [&[1; 2][..], &[1; 40], &many] {
        for fault in FAULTS {
            let fails = |incident, _| (incident == 1).then_some(fault);
            let attempts = attempts(clusters, DEADLINE * 4, fails).await;
            let others: Vec<Number> = (2..).take(clusters.len() - 1).collect();
            assert_eq!(delivered(&attempts), others, "{fault:?}");
            let mut times = attempts.iter().filter(|attempt| attempt.is_delivered);
            assert!(times.next().unwrap().at < DEADLINE, "{fault:?}");
            // It is tried once more after the first delivery, not after each.
            assert!(times.all(|attempt| attempt.at < DEADLINE * 2), "{fault:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_poisoned_message_does_not_delay_the_end_of_an_outage() {
    for fault in FAULTS {
        for seconds in 60..80 {
            let outage = Duration::from_secs(seconds);
            let fails = |incident, at| match incident {
                _ if at < outage => Some(fault),
                1 => Some(Fault::Unavailable),
                _ => None,
            };
            let attempts = attempts(&[1, 1], outage + DEADLINE, fails).await;
            assert_eq!(delivered(&attempts), [2], "{fault:?} for {seconds} s");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_poisoned_message_is_still_retried() {
    let cured = Duration::from_secs(100);
    let fails = |incident, at| (incident == 1 && at < cured).then_some(Fault::Unavailable);
    let attempts = attempts(&[1, 1], cured + DEADLINE, fails).await;
    assert_eq!(delivered(&attempts), [2, 1]);
}
