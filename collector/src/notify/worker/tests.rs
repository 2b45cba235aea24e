//! Tests of a delivery worker with real cluster tasks and a simulated receiver, in virtual time.

use std::sync::Mutex;

use alerts::alert::{AlertTransition, Message, PendingMessage};
use alerts::problem::Number;
use tokio::time::sleep;

use super::*;
use crate::cluster::keeper::CollectorRole;
use crate::notify::{Chat, HttpRequest, ProgramCall, sample};
use crate::store::ledger::decision::{Decision, DecisionId, Revision};
use crate::store::ledger::testing::Memory;

const RECEIVER: &str = "ops";
const DEADLINE: Duration = Duration::from_secs(15);
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
enum Misbehaviour {
    /// Status 429, with this many seconds in `Retry-After`.
    RateLimited(u64),
    Unavailable,
    ConnectionRefused,
    Hangs,
    Refuses,
    /// Succeeds after 25 s.
    Slow,
}

const FAULTS: [Misbehaviour; 4] = [
    Misbehaviour::RateLimited(2),
    Misbehaviour::Unavailable,
    Misbehaviour::ConnectionRefused,
    Misbehaviour::Hangs,
];

/// A fake service whose request body is the problem number. It sends only opening messages.
#[derive(Debug)]
struct NumberChat;

impl Chat for NumberChat {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let request = ChatRequest::Http(HttpRequest {
            method: "POST",
            url: String::new(),
            headers: Vec::new(),
            body: sending.message.problem.to_string(),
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
    problem: Number,
    at: Duration,
    is_delivered: bool,
}

struct SimulatedReceiver<F> {
    start: Instant,
    fault: F,
    attempts: Arc<Mutex<Vec<Attempt>>>,
}

impl<F: Fn(Number, Duration) -> Option<Misbehaviour> + Send + Sync> RequestSender
    for SimulatedReceiver<F>
{
    async fn send(&self, request: &ChatRequest) -> Result<ChatAnswer, String> {
        let (body, time_limit) = match request {
            ChatRequest::Http(request) => (&request.body, HTTP_TIMEOUT),
            ChatRequest::Command(call) => (&call.input, Duration::from_secs(60)),
            ChatRequest::Mail(_) | ChatRequest::Node(_) => panic!("{request:?}"),
        };
        let (problem, at) = (body.parse().unwrap(), self.start.elapsed());
        let fault = (self.fault)(problem, at);
        self.attempts.lock().unwrap().push(Attempt {
            problem,
            at,
            is_delivered: fault.is_none(),
        });
        let answer = |status| ChatAnswer {
            status,
            ..ChatAnswer::default()
        };
        match fault {
            None => Ok(answer(200)),
            Some(Misbehaviour::RateLimited(seconds)) => Ok(ChatAnswer {
                headers: [("retry-after".to_owned(), seconds.to_string())].into(),
                ..answer(429)
            }),
            Some(Misbehaviour::Unavailable) => Ok(answer(503)),
            Some(Misbehaviour::Refuses) => Ok(answer(400)),
            Some(Misbehaviour::Slow) => {
                sleep(Duration::from_secs(25)).await;
                Ok(answer(200))
            }
            Some(Misbehaviour::ConnectionRefused) => Err("no connection".to_owned()),
            Some(Misbehaviour::Hangs) => {
                sleep(time_limit).await;
                Err("timed out".to_owned())
            }
        }
    }
}

/// Sends every message as a program call, notifies once per thread, and logs what it sends.
#[derive(Debug, Default)]
struct LoggingChat(Arc<Mutex<Vec<String>>>);

impl Chat for LoggingChat {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        let (_, thread) = sending.thread.split_once('-').unwrap();
        let (kind, title) = (sending.message.kind.name(), sending.message.title());
        self.0
            .lock()
            .unwrap()
            .push(format!("{thread} {kind}: {title}"));
        Some(ChatRequest::Command(ProgramCall {
            program: "/page".into(),
            arguments: Vec::new(),
            environment: BTreeMap::new(),
            input: sending.message.problem.to_string(),
        }))
    }

    fn min_request_interval(&self) -> Duration {
        Duration::from_secs(3)
    }

    fn notifies_once_per_thread(&self) -> bool {
        true
    }

    fn secrets(&self) -> Vec<&str> {
        Vec::new()
    }
}

/// A pending message: its cluster, problem, kind and severity.
type Pending = (u32, Number, MessageKind, Severity);

fn step(id: MessageId, (_, problem, kind, severity): Pending) -> AlertStep {
    AlertStep::Pending(Box::new(PendingMessage {
        id,
        to: [RECEIVER.to_owned()].into(),
        head: problem,
        members: [problem].into(),
        ends_quietly: false,
        message: Message {
            kind,
            problem,
            severity,
            news: format!("text {id}").into(),
            at_unix_ms: wall_clock::unix_ms() - 1_000 + id.cast_signed(),
            ..sample::quorum_lost()
        },
    }))
}

/// Creates keepers with these pending messages.
async fn keepers(messages: &[Pending]) -> Arc<Keepers> {
    let ledger = Memory::new();
    let at_unix_ms = wall_clock::unix_ms();
    let mut pending = BTreeMap::<ClusterId, Vec<AlertTransition>>::new();
    for (id, message) in (1..).zip(messages) {
        let cluster = format!("00000000-0000-4000-8000-{:012}", message.0);
        let alerts = pending.entry(ClusterId::new(cluster).unwrap()).or_default();
        let step = step(id, *message);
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
            maintenances: Vec::new(),
            alerts: alerts.clone(),
        };
        ledger.append_now(cluster, Revision::default(), 1, &Arc::new(decision));
    }
    let own = CollectorRole {
        collector: "collector".to_owned(),
        epoch: 1,
        member_epoch: None,
    };
    let keepers = Keepers::new(Arc::new(ledger), "0.1.0", 7, own);
    for cluster in pending.keys() {
        keepers.keeper(cluster).await.unwrap();
    }
    Arc::new(keepers)
}

/// Runs a worker with critical alerts for problems 1, 2 and so on. `clusters` gives the cluster of
/// each problem.
async fn attempts(
    clusters: &[u32],
    duration: Duration,
    fault: impl Fn(Number, Duration) -> Option<Misbehaviour> + Send + Sync,
) -> Vec<Attempt> {
    let critical = |(problem, cluster): (Number, &u32)| {
        (*cluster, problem, MessageKind::Opened, Severity::Critical)
    };
    let messages = Vec::from_iter((1..).zip(clusters).map(critical));
    run(&messages, NumberChat, Arc::default(), duration, fault).await
}

/// Runs a worker for a while. `fault` gets the problem and the time of each request.
async fn run(
    messages: &[Pending],
    chat: impl Chat + 'static,
    health: Arc<DeliveryHealth>,
    duration: Duration,
    fault: impl Fn(Number, Duration) -> Option<Misbehaviour> + Send + Sync,
) -> Vec<Attempt> {
    let keepers = keepers(messages).await;
    health.set_receivers([(RECEIVER, "webhook")]);
    let (stop, stops) = watch::channel(false);
    let attempts = Arc::default();
    let worker = Worker {
        receiver: Arc::new(OpenReceiver {
            name: RECEIVER.to_owned(),
            kind: "webhook",
            chat: Box::new(chat),
            config_hash: String::new(),
        }),
        news: keepers.alert_news(),
        keepers,
        transport: SimulatedReceiver {
            start: Instant::now(),
            fault,
            attempts: Arc::clone(&attempts),
        },
        health,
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
    delivered.map(|attempt| attempt.problem).collect()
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
async fn brief_failure_keeps_messages_in_order() {
    let fails = |_, at| (at < Duration::from_secs(4)).then_some(Misbehaviour::Unavailable);
    let attempts = attempts(&[1, 2, 1], DEADLINE, fails).await;
    assert_eq!(delivered(&attempts), [1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_sent_before_retry_after() {
    let limit = Duration::from_secs(120);
    let fails = |_, at| (at < limit * 2).then_some(Misbehaviour::RateLimited(limit.as_secs()));
    let attempts = attempts(&[1, 1], limit * 2 + DEADLINE, fails).await;
    let times: Vec<u64> = attempts
        .iter()
        .map(|attempt| attempt.at.as_secs())
        .collect();
    assert_eq!(times, [0, 120, 240, 240]);
}

#[tokio::test(start_paused = true)]
async fn undeliverable_message_does_not_block_other_problems() {
    // The last layout has more clusters than fit into a batch.
    let many: Vec<u32> = (1..=40).collect();
    for clusters in [&[1; 2][..], &[1; 40], &many] {
        for fault in FAULTS {
            let fails = |problem, _| (problem == 1).then_some(fault);
            let attempts = attempts(clusters, DEADLINE * 4, fails).await;
            let others: Vec<Number> = (2..).take(clusters.len() - 1).collect();
            assert_eq!(delivered(&attempts), others, "{fault:?}");
            let mut times = attempts.iter().filter(|attempt| attempt.is_delivered);
            assert!(times.next().unwrap().at < DEADLINE, "{fault:?}");
            // The failing message is retried ahead of the others only after the first delivery, not
            // after each.
            assert!(times.all(|attempt| attempt.at < DEADLINE * 2), "{fault:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn undeliverable_message_does_not_delay_others_after_an_outage() {
    for fault in FAULTS {
        for seconds in 60..80 {
            let outage = Duration::from_secs(seconds);
            let fails = |problem, at| match problem {
                _ if at < outage => Some(fault),
                1 => Some(Misbehaviour::Unavailable),
                _ => None,
            };
            let attempts = attempts(&[1, 1], outage + DEADLINE, fails).await;
            assert_eq!(delivered(&attempts), [2], "{fault:?} for {seconds} s");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn failing_message_is_retried_until_it_arrives() {
    let cured = Duration::from_secs(100);
    let fails = |problem, at| (problem == 1 && at < cured).then_some(Misbehaviour::Unavailable);
    let attempts = attempts(&[1, 1], cured + DEADLINE, fails).await;
    assert_eq!(delivered(&attempts), [2, 1]);
}

/// Warnings in 40 clusters, and then the critical problem 100 in the last one.
fn warnings_and_a_critical_alert() -> Vec<Pending> {
    let warning = |at: u32| (at, at.into(), MessageKind::Opened, Severity::Warning);
    let critical = (40, 100, MessageKind::Opened, Severity::Critical);
    (1..=40).map(warning).chain([critical]).collect()
}

#[tokio::test(start_paused = true)]
async fn critical_alert_overtakes_warnings_after_an_outage() {
    let messages = warnings_and_a_critical_alert();
    for fault in FAULTS {
        for seconds in [0, 3, 21, 31, 47] {
            let outage = Duration::from_secs(seconds);
            let fails = |_, at| (at < outage).then_some(fault);
            let duration = outage + DEADLINE;
            let attempts = run(&messages, NumberChat, Arc::default(), duration, fails).await;
            let place = delivered(&attempts).iter().position(|it| *it == 100);
            // Only the request that finds the receiver working again can be a warning.
            let is_limited = matches!(fault, Misbehaviour::RateLimited(_));
            let is_first = place == Some(0) || (place == Some(1) && !is_limited);
            assert!(is_first, "{fault:?} for {seconds} s: {place:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn poisoned_critical_alert_does_not_block_warnings() {
    let messages = warnings_and_a_critical_alert();
    let fails = |problem, _| (problem == 100).then_some(Misbehaviour::Unavailable);
    let attempts = run(&messages, NumberChat, Arc::default(), DEADLINE * 8, fails).await;
    assert_eq!(delivered(&attempts), Vec::from_iter(1..=40));
}

#[tokio::test(start_paused = true)]
async fn critical_alert_that_arrives_during_a_pause_goes_next() {
    let health = Arc::<DeliveryHealth>::default();
    let messages = &warnings_and_a_critical_alert()[..40];
    let chat = LoggingChat::default();
    let running = run(messages, chat, Arc::clone(&health), DEADLINE, |_, _| None);
    let arriving = async {
        sleep(Duration::from_secs(4)).await;
        let critical = step(1, (0, 100, MessageKind::Opened, Severity::Critical));
        health
            .collector
            .send_modify(|own| own.record_step(critical, 0));
    };
    let (attempts, ()) = tokio::join!(running, arriving);
    assert_eq!(delivered(&attempts)[..4], [1, 2, 100, 3]);
}

#[tokio::test(start_paused = true)]
async fn delayed_messages_of_a_thread_are_merged_in_order() {
    use MessageKind::{Again, Changed, Opened, Over, Worse};
    use Severity::{Critical, Warning};

    let messages = [
        (1, 1, Opened, Warning),
        (1, 2, Opened, Critical),
        (1, 2, Over, Critical),
        (1, 3, Opened, Warning),
        (1, 3, Worse, Critical),
        (1, 3, Over, Critical),
        (1, 3, Again, Critical),
        (1, 1, Changed, Warning),
    ];
    let chat = LoggingChat::default();
    let log = Arc::clone(&chat.0);
    run(&messages, chat, Arc::default(), DEADLINE * 4, |_, _| None).await;
    expect_test::expect![[r#"
        3-worse-1 opened: CRITICAL test: already over: text 5
        3 over: RESOLVED test: text 6
        3-worse-1 over: RESOLVED test: text 6
        3-worse-1 again: CRITICAL test: again: text 7
        2 opened: CRITICAL test: already over: text 2
        2 over: RESOLVED test: text 3
        1 opened: WARNING test: text 8
        1 changed: WARNING test: text 8"#]]
    .assert_eq(&log.lock().unwrap().join("\n"));
}

#[tokio::test(start_paused = true)]
async fn hanging_program_is_tried_again_before_its_timeout() {
    let messages = [(1, 1, MessageKind::Opened, Severity::Critical)];
    for seconds in [1, 11, 35, 59, 61, 200] {
        let outage = Duration::from_secs(seconds);
        let fails = |_, at| (at < outage).then_some(Misbehaviour::Hangs);
        let (chat, duration) = (LoggingChat::default(), outage + DEADLINE);
        let attempts = run(&messages, chat, Arc::default(), duration, fails).await;
        assert_eq!(delivered(&attempts), [1], "{seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn slow_program_that_holds_a_lock_still_delivers() {
    let messages = [(1, 1, MessageKind::Opened, Severity::Critical)];
    let is_first = |at| at < Duration::from_secs(1);
    let fails = |_, at| {
        is_first(at)
            .then_some(Misbehaviour::Slow)
            .or(Some(Misbehaviour::Unavailable))
    };
    let (chat, health) = (LoggingChat::default(), Arc::default());
    let attempts = run(&messages, chat, Arc::clone(&health), DEADLINE * 8, fails).await;
    assert_eq!((attempts.len(), health.failures().len()), (3, 0));
}

#[tokio::test(start_paused = true)]
async fn receiver_that_refuses_everything_stays_failing() {
    let (messages, health) = (warnings_and_a_critical_alert(), Arc::default());
    let refuses = |_, _| Some(Misbehaviour::Refuses);
    let (last, duration) = (&messages[39..], DEADLINE * 8);
    let attempts = run(last, NumberChat, Arc::clone(&health), duration, refuses).await;
    assert_eq!(attempts.len(), 6);
    let (_, failure) = health.failures().remove(0);
    assert!(failure.is_critical && failure.needs_probe);
}

/// Like [`NumberChat`], but its alerts expire.
#[derive(Debug)]
struct RepeatingChat;

impl Chat for RepeatingChat {
    fn request(&self, sending: &OutgoingMessage<'_>) -> Option<ChatRequest> {
        NumberChat.request(sending)
    }

    fn repeats_every(&self) -> Option<Duration> {
        Some(Duration::from_secs(60))
    }

    fn secrets(&self) -> Vec<&str> {
        Vec::new()
    }
}

#[tokio::test(start_paused = true)]
async fn failed_repeat_is_retried_before_the_receiver_counts_as_failing() {
    let open = [(1, 1, MessageKind::Opened, Severity::Critical)];
    for (fault, expected) in [
        (Misbehaviour::Unavailable, [0, 60, 70, 130]),
        (Misbehaviour::Hangs, [0, 60, 80, 140]),
        (Misbehaviour::RateLimited(25), [0, 60, 85, 145]),
    ] {
        let (health, duration) = (Arc::default(), DEADLINE * 10);
        let fails = |_, at: Duration| (at.as_secs() == 60).then_some(fault);
        let attempts = run(&open, RepeatingChat, Arc::clone(&health), duration, fails).await;
        let times = Vec::from_iter(attempts.iter().map(|attempt| attempt.at.as_secs()));
        assert_eq!(times, expected, "{fault:?}");
        assert!(health.failures().is_empty());
    }
}
