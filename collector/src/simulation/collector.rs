//! Runs the collector's keeper and delivery against a simulated webhook.

use std::cell::RefCell;
use std::ops::Range;
use std::path::Path;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use facts::identity::ClusterId;
use model::rule::corosync_quorum_lost::RULE;
use serde_json::Value;
use tokio::sync::{mpsc, watch};

use super::agent::{Agent, VERSION, node_name};
use super::scenario::{ReceiverFault, Scenario, Timeline};
use super::store::FailingStore;
use crate::clusters::keepers::Keepers;
use crate::config::Config;
use crate::keeper::CollectorRole;
use crate::keeper::handle::SIMULATED_WALL_CLOCK;
use crate::ledger::testing::{Faults, Memory};
use crate::notify::{ChatAnswer, DeliveryService, HttpRequest, SIMULATED_SERVER, Transport};

const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const CONFIG: &str = "[[receiver.webhook]]\nname = 'ops'\nurl = 'http://ops.example/hook'\n";
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);

/// Shared, because loading the CA certificates takes longer than a scenario.
static TRANSPORT: LazyLock<Transport> = LazyLock::new(|| Transport::new().unwrap());

/// A message that the webhook accepted.
#[derive(Debug, Clone)]
pub(super) struct Received {
    pub(super) at_ms: u64,
    pub(super) thread: String,
    pub(super) is_about_quorum: bool,
    pub(super) is_end: bool,
    pub(super) is_recorded: bool,
    #[expect(dead_code, reason = "shown when a seed fails")]
    summary: String,
}

impl Received {
    fn parse(at_ms: u64, body: &str) -> Self {
        let body: Value = serde_json::from_str(body).unwrap();
        Self {
            at_ms,
            thread: body["thread"].to_string(),
            is_about_quorum: body["incident"]["rule"] == RULE.name,
            is_end: body["kind"] == "over" || body["kind"] == "joined",
            is_recorded: body["recorded"] == true,
            summary: body["summary"].to_string(),
        }
    }

    pub(super) fn is_resolution(&self) -> bool {
        self.is_about_quorum && self.is_end
    }
}

type Inbox = Rc<RefCell<Vec<Received>>>;

/// Runs a scenario until `end_ms`, or until `is_done` for the time and the messages so far.
pub(super) fn simulate(
    scenario: &Scenario,
    end_ms: u64,
    is_done: impl Fn(u64, &[Received]) -> bool,
) -> Vec<Received> {
    // For the jitter of retries.
    fastrand::seed(scenario.seed);
    let origin_unix_ms = jiff::Timestamp::now().as_millisecond();
    let content = Arc::new(Memory::nasty(scenario.seed, Faults::default()));
    let inbox = Inbox::default();
    for Range { start, end } in scenario.runs() {
        // Dropping the runtime kills all of the collector's tasks, as a crash does.
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let timeline = Timeline {
                start: tokio::time::Instant::now(),
                start_ms: start,
                origin_unix_ms,
            };
            install(scenario, timeline, &inbox);
            tokio::spawn(collector(scenario.clone(), timeline, Arc::clone(&content)));
            let end_ms = end.min(end_ms);
            while timeline.now_ms() < end_ms && !is_done(timeline.now_ms(), &inbox.borrow()) {
                let next_ms = end_ms.min(timeline.now_ms() + 1_000);
                timeline.sleep_until(next_ms).await;
            }
        });
        content.power_cut();
    }
    SIMULATED_WALL_CLOCK.set(None);
    SIMULATED_SERVER.set(None);
    inbox.take()
}

/// Replaces the wall clock and the network of this thread.
fn install(scenario: &Scenario, timeline: Timeline, inbox: &Inbox) {
    let (receiver, scenario) = (scenario.receiver.clone(), scenario.clone());
    SIMULATED_WALL_CLOCK.set(Some(Box::new(move || {
        timeline.unix_ms() + scenario.clock_error_ms(timeline.now_ms())
    })));
    let inbox = Rc::clone(inbox);
    SIMULATED_SERVER.set(Some(Box::new(move |request: &HttpRequest| {
        let now_ms = timeline.now_ms();
        let fault = receiver.as_ref();
        let fault = fault.filter(|(_, during)| during.contains(&now_ms));
        let mut answer = ChatAnswer::default();
        let status = match fault.map(|(fault, _)| *fault) {
            None => {
                let message = Received::parse(now_ms, &request.body);
                inbox.borrow_mut().push(message);
                200
            }
            Some(ReceiverFault::RateLimited(seconds)) => {
                answer
                    .headers
                    .insert("retry-after".to_owned(), seconds.to_string());
                429
            }
            Some(ReceiverFault::Unavailable) => 503,
            Some(ReceiverFault::ConnectionRefused) => {
                return (Duration::ZERO, Err("no connection".to_owned()));
            }
            Some(ReceiverFault::Hangs) => return (HTTP_TIMEOUT, Err("timed out".to_owned())),
        };
        (
            Duration::from_millis(53),
            Ok(ChatAnswer { status, ..answer }),
        )
    })));
}

/// Starts the parts in the order of `quorate-collector run`, and then the agents.
async fn collector(scenario: Scenario, timeline: Timeline, content: Arc<Memory>) {
    let store = FailingStore {
        scenario: scenario.clone(),
        timeline,
        content,
        replacement: Memory::new(),
    };
    let own = |_: &ClusterId| CollectorRole {
        collector: "11111111-6a36-4d0a-9f3c-0c6f7f1e2d3c".to_owned(),
        epoch: 1,
        member_epoch: None,
    };
    let writer = fastrand::u64(1..);
    let keepers = Arc::new(Keepers::new(Arc::new(store), None, VERSION, writer, own));
    let cluster = ClusterId::new(CLUSTER).unwrap();
    let keeper = keepers.keeper(&cluster).await.unwrap();
    keeper.called("lab".to_owned()).await;
    for id in 1..=scenario.nodes {
        keeper.enrolled(node_name(id)).await;
        let agent = Agent {
            id,
            cluster: cluster.clone(),
            scenario: scenario.clone(),
            timeline,
            keeper: keeper.clone(),
        };
        tokio::spawn(agent.run());
    }
    let config: Config = config_file::parse(Path::new("collector.toml"), CONFIG).unwrap();
    let (configs, configured) = mpsc::channel(1);
    configs.send(config.orders()).await.unwrap();
    let can_write = watch::Sender::new(true);
    let delivery = DeliveryService {
        keepers,
        transport: TRANSPORT.clone(),
        health: Arc::default(),
        can_write: can_write.subscribe(),
        has_reload_failed: watch::channel(false).1,
        state_dir: None,
        collector_id: own(&cluster).collector,
        member: String::new(),
    };
    delivery.run(configured).await;
}
