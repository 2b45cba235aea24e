//! The simulated collector: the real keeper and delivery, on a runtime whose clock is paused.

use std::path::Path;
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

use facts::name::NodeName;
use facts::name::identity::ClusterId;
use prost::Message as _;
use proto::v1;
use serde_json::Value;
use site::{Node, Site, without_prefix};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, watch};

use super::faults::{Faults, ReceiverFault, Timeline};
use super::store::{FailingStore, Log, Observation};
use super::{CLUSTER_ID, CLUSTER_NAME, VERSION};
use crate::cluster::keeper::decoder::StreamDecoder;
use crate::cluster::keeper::handle::{Keeper, ToAgent, agent_channel};
use crate::cluster::keeper::state::Input;
use crate::cluster::keeper::{CollectorRole, hello};
use crate::cluster::registry::keepers::Keepers;
use crate::cluster::wall_clock;
use crate::config::Config;
use crate::notify::{ChatAnswer, DeliveryService, HttpRequest, SIMULATED_SERVER, Transport};
use crate::store::ledger::testing::Memory;

const COLLECTOR_ID: &str = "11111111-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const CONFIG: &str = "
alerts.weekly = false
[[receiver.webhook]]
name = 'chat'
url = 'http://chat.example/hook'
changes = true
";
const HTTP_TIME: Duration = Duration::from_millis(53);
const HTTP_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of messages that the collector's socket holds.
const SOCKET_MESSAGES: usize = 4;

/// Shared, because loading the CA certificates takes longer than a scenario.
static TRANSPORT: LazyLock<Transport> = LazyLock::new(|| Transport::new().unwrap());

pub(super) struct Collector {
    config: Arc<Config>,
    nodes: Vec<NodeName>,
    faults: Faults,
    /// The content of the store, which outlives a crash.
    pub(super) ledger: Arc<Memory>,
    pub(super) log: Log,
    run: Option<Run>,
}

/// The collector's process, from a start to a crash.
struct Run {
    runtime: Runtime,
    timeline: Timeline,
    /// Set once the start is complete, which can wait for the store.
    keeper: Arc<OnceLock<Keeper>>,
}

/// The agent's end of a stream.
pub(super) struct Connection {
    pub(super) to_collector: mpsc::Sender<v1::AgentMessage>,
    pub(super) from_collector: mpsc::Receiver<ToAgent>,
}

pub(super) fn cluster_id() -> ClusterId {
    ClusterId::new(CLUSTER_ID).unwrap()
}

pub(super) fn node_name(node: Node) -> NodeName {
    NodeName::new(node.to_string()).unwrap()
}

impl Collector {
    pub(super) fn new(site: &Site, faults: Faults, seed: u64) -> Self {
        let text = CONFIG.to_owned() + &site.switch_declarations() + &qdevice_declaration(site);
        let config = Config::parse(Path::new("collector.toml"), &text).unwrap();
        assert!(config.ignored.is_empty(), "{:?}", config.ignored);
        Self {
            config: Arc::new(config),
            nodes: site.nodes().map(node_name).collect(),
            faults,
            ledger: Arc::new(Memory::nasty(seed, Default::default())),
            log: Log::default(),
            run: None,
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.run.is_some()
    }

    pub(super) fn start(&mut self, now_ms: u64) {
        let mut builder = Builder::new_current_thread();
        // By default, every 31st poll prefers the tasks that the agents have woken. Blocking threads change
        // the number of polls, and so would change the order of messages from run to run.
        builder.global_queue_interval(u32::MAX);
        let runtime = builder.enable_time().start_paused(true).build().unwrap();
        let timeline = Timeline {
            start: runtime.block_on(async { tokio::time::Instant::now() }),
            start_ms: now_ms,
        };
        self.replace_clock_and_network(timeline);

        let store = FailingStore {
            fault: self.faults.store.clone(),
            timeline,
            content: Arc::clone(&self.ledger),
            replacement: Memory::new(),
            log: self.log.clone(),
        };
        let keeper = Arc::new(OnceLock::new());
        let (config, nodes) = (Arc::clone(&self.config), self.nodes.clone());
        runtime.spawn(serve(store, config, nodes, Arc::clone(&keeper)));
        self.run = Some(Run {
            runtime,
            timeline,
            keeper,
        });
    }

    /// Kills all of the collector's tasks at once.
    pub(super) fn crash(&mut self) {
        self.run = None;
        wall_clock::SIMULATED.set(None);
        SIMULATED_SERVER.set(None);
    }

    pub(super) fn run_until(&self, at_ms: u64) {
        if let Some(run) = &self.run {
            run.runtime.block_on(run.timeline.sleep_until(at_ms));
        }
    }

    pub(super) fn keeper(&self) -> Option<&Keeper> {
        self.run.as_ref()?.keeper.get()
    }

    /// Waits for a request to the keeper that takes no time.
    pub(super) fn ask<T>(&self, request: impl AsyncFnOnce(&Keeper) -> T) -> T {
        let run = self.run.as_ref().unwrap();
        run.runtime.block_on(request(run.keeper.get().unwrap()))
    }

    /// Runs a task beside the keeper, until it ends or the collector crashes.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.run.as_ref().unwrap().runtime.spawn(task);
    }

    /// Accepts a connection from a node, unless the collector is down.
    pub(super) fn connect(&self, node: Node) -> Option<Connection> {
        let keeper = self.keeper()?.clone();
        let (to_collector, messages) = mpsc::channel(SOCKET_MESSAGES);
        let (to_agent, from_collector) = agent_channel();
        self.spawn(read_stream(keeper, node_name(node), messages, to_agent));
        Some(Connection {
            to_collector,
            from_collector,
        })
    }

    fn replace_clock_and_network(&self, timeline: Timeline) {
        let faults = self.faults.clone();
        wall_clock::SIMULATED.set(Some(Box::new(move || faults.unix_ms(timeline.now_ms()))));

        let (faults, log) = (self.faults.clone(), self.log.clone());
        SIMULATED_SERVER.set(Some(Box::new(move |request: &HttpRequest| {
            let now_ms = timeline.now_ms();
            let fault = faults.of_receiver(now_ms);
            if fault.is_none() {
                let body: Value = serde_json::from_str(&request.body).unwrap();
                log.push(now_ms, Observation::Message(body));
            }
            answer_of_receiver(fault)
        })));
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        self.crash();
    }
}

/// Declares where corosync-qnetd runs, as an administrator would.
fn qdevice_declaration(site: &Site) -> String {
    let Some(qnetd) = &site.qnetd else {
        return String::new();
    };
    let mut guests = site.guests().into_iter();
    let guest = guests.find(|guest| without_prefix(&guest.address) == qnetd);
    let place = guest.map_or("external".to_owned(), |guest| guest.node.to_string());
    format!("[[dependency]]\nservice = 'qdevice'\non = '{place}'\n")
}

fn answer_of_receiver(fault: Option<ReceiverFault>) -> (Duration, Result<ChatAnswer, String>) {
    let mut answer = ChatAnswer::default();
    answer.status = match fault {
        None => 200,
        Some(ReceiverFault::RateLimited(seconds)) => {
            let name = "retry-after".to_owned();
            answer.headers.insert(name, seconds.to_string());
            429
        }
        Some(ReceiverFault::Unavailable) => 503,
        Some(ReceiverFault::ConnectionRefused) => {
            return (Duration::ZERO, Err("no connection".to_owned()));
        }
        Some(ReceiverFault::Hangs) => return (HTTP_TIMEOUT, Err("timed out".to_owned())),
    };
    (HTTP_TIME, Ok(answer))
}

/// Starts the parts in the order of `quorate-collector run`.
async fn serve(
    store: FailingStore,
    config: Arc<Config>,
    nodes: Vec<NodeName>,
    started: Arc<OnceLock<Keeper>>,
) {
    let role = CollectorRole {
        collector: COLLECTOR_ID.to_owned(),
        epoch: 1,
        member_epoch: None,
    };
    let writer = fastrand::u64(1..);
    let keepers = Keepers::new(Arc::new(store), VERSION, writer, role);
    let keepers = Arc::new(keepers.declaring(config.declarations()));

    let keeper = keepers.keeper(&cluster_id()).await.unwrap();
    keeper.set_name(CLUSTER_NAME.to_owned()).await;
    for node in nodes {
        keeper.apply(Input::Enrolled(node)).await;
    }
    started.set(keeper).unwrap();

    let (configs, configured) = mpsc::channel(1);
    configs.send(config.delivery_config("")).await.unwrap();
    let can_write = watch::Sender::new(true);
    let delivery = DeliveryService {
        keepers,
        transport: TRANSPORT.clone(),
        health: Arc::default(),
        can_write: can_write.subscribe(),
        has_reload_failed: watch::channel(false).1,
        has_ignored_settings: false,
        state_dir: None,
        collector_id: COLLECTOR_ID.to_owned(),
        member: String::new(),
    };
    delivery.run(configured).await;
}

/// Passes an agent's messages to the keeper, like the gRPC service.
async fn read_stream(
    keeper: Keeper,
    node: NodeName,
    mut messages: mpsc::Receiver<v1::AgentMessage>,
    to_agent: mpsc::Sender<ToAgent>,
) {
    let Some(first) = messages.recv().await else {
        return;
    };
    let greeting = hello::check(first, &cluster_id(), &node).unwrap();
    let mut decoder = StreamDecoder::new(greeting.version.clone(), greeting.spool);
    let Some(mailbox) = keeper.open(greeting, to_agent).await else {
        return;
    };

    while let Some(message) = messages.recv().await {
        let bytes = message.encoded_len();
        let arrived = match decoder.take(message, keeper.now()) {
            Ok(arrived) => arrived,
            Err(refusal) => return mailbox.end((&refusal).into()).await,
        };
        if !mailbox.send(arrived, bytes).await {
            return;
        }
    }
}
