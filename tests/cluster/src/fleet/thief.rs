//! Simulates an attacker with the stolen key of one agent. It runs all attacks concurrently and
//! without pause until SIGTERM, whether the collector accepts them or not.
//!
//! Stopping decisions for ten minutes is not one of the attacks, because `check` would then be
//! answered without any work.

use std::collections::BTreeMap;
use std::path::Path;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use facts::report::read_error::ReadError;
use proto::dial::dial;
use proto::role::{ON_BEHALF_OF, ROOT};
use proto::v1;
use proto::v1::agent_message::Message as Said;
use proto::v1::checks_client::ChecksClient;
use proto::v1::event::Event as Kind;
use proto::v1::fleet_client::FleetClient;
use proto::v1::query_client::QueryClient;
use rustls::ClientConfig;
use serde_json::json;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

use super::agent::message;
use super::enrol::{Enrolled, load, software};
use super::tally::print;

/// The number of concurrent runs of each attack.
const AT_ONCE: usize = 4;
/// The delay after a failed attack.
const PAUSE: Duration = Duration::from_millis(10);
const HELD_OPEN: Duration = Duration::from_secs(1);
const MESSAGES: u64 = 50;
/// The number of rounds of queries per connection.
const QUESTIONS: usize = 5;
/// The beginning of a ClientHello that is never completed.
const HALF_A_HELLO: &[u8] = &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01];

struct Thief {
    enrolled: Enrolled,
    address: String,
    tls: Arc<ClientConfig>,
}

pub(super) async fn run(file: &Path) -> Result<()> {
    let enrolled = load(file)?.context("there is no such file")?;
    let address = enrolled.addresses.first().context("no address is known")?;
    let thief = Arc::new(Thief {
        address: address.clone(),
        tls: enrolled.tls()?,
        enrolled,
    });
    let mut playing = JoinSet::new();
    let ended = Ended::default();
    for attack in ATTACKS {
        for _ in 0..AT_ONCE {
            playing.spawn(again_and_again(Arc::clone(&thief), attack, ended.clone()));
        }
    }
    signal(SignalKind::terminate())?.recv().await;
    playing.shutdown().await;
    let ended = ended.lock().unwrap_or_else(PoisonError::into_inner);
    print(&json!({"event": "attacks", "ended": *ended}));
    Ok(())
}

type Attack = (
    &'static str,
    fn(Arc<Thief>) -> Pin<Box<dyn Future<Output = Result<()>> + Send>>,
);
/// How often each attack ended with each outcome.
type Ended = Arc<Mutex<BTreeMap<&'static str, BTreeMap<String, u64>>>>;

const ATTACKS: &[Attack] = &[
    ("half_open", |thief| Box::pin(half_open(thief))),
    ("silent", |thief| Box::pin(silent(thief))),
    ("heavy_facts", |thief| Box::pin(heavy_facts(thief))),
    ("many_empty_facts", |thief| {
        Box::pin(many_empty_facts(thief))
    }),
    ("events", |thief| Box::pin(events(thief))),
    ("questions", |thief| Box::pin(questions(thief))),
];

/// Repeats an attack forever. Prints `all_attacked` once every attack has finished at least once.
async fn again_and_again(thief: Arc<Thief>, (name, attack): &Attack, ended: Ended) {
    loop {
        let done = attack(Arc::clone(&thief)).await;
        let how = done.as_ref().err().map(|error| format!("{error:#}"));
        let how = how.unwrap_or_else(|| "done".to_owned());
        {
            let mut ended = ended.lock().unwrap_or_else(PoisonError::into_inner);
            let is_first = !ended.contains_key(name);
            *ended.entry(name).or_default().entry(how).or_default() += 1;
            if is_first && ended.len() == ATTACKS.len() {
                print(&json!({"event": "all_attacked"}));
            }
        }
        if done.is_err() {
            sleep(PAUSE).await;
        }
    }
}

impl Thief {
    async fn channel(&self) -> Result<Channel> {
        Ok(dial(&self.address, Arc::clone(&self.tls)).await?)
    }

    /// Opens a stream and waits for `Welcome`.
    async fn stream(
        &self,
        spool: u128,
    ) -> Result<(
        mpsc::Sender<v1::AgentMessage>,
        Streaming<v1::CollectorMessage>,
    )> {
        let (sender, outgoing) = mpsc::channel(1);
        let mut client = FleetClient::new(self.channel().await?);
        let stream = client.stream(ReceiverStream::new(outgoing));
        let hello = v1::Hello {
            cluster: Some(v1::Cluster {
                id: self.enrolled.cluster.clone(),
                name: self.enrolled.cluster_name.clone(),
            }),
            node: self.enrolled.node.clone(),
            agent: Some(software(env!("CARGO_PKG_VERSION"))),
            boot_id: "52612c47-9840-4c46-a922-27f771b61824".to_owned(),
            spool_id: spool.to_be_bytes().to_vec(),
            spool_first: 1,
            spool_next: 1,
            instance: vec![fastrand::u8(..); 16],
            ..v1::Hello::default()
        };
        sender.send(message(Said::Hello(hello))?).await?;
        let mut heard = stream.await?.into_inner();
        heard.message().await?.context("no welcome")?;
        Ok((sender, heard))
    }

    async fn report(&self, facts: Vec<v1::Fact>) -> Result<()> {
        let (sender, _heard) = self.stream(fastrand::u128(..)).await?;
        for _ in 0..MESSAGES {
            let facts = facts.clone();
            let report = v1::Report { facts };
            sender.send(message(Said::Report(report))?).await?;
        }
        Ok(())
    }
}

async fn half_open(thief: Arc<Thief>) -> Result<()> {
    let mut tcp = TcpStream::connect(&thief.address).await?;
    tcp.write_all(HALF_A_HELLO).await?;
    Ok(())
}

/// Opens a stream and never sends `Hello`.
async fn silent(thief: Arc<Thief>) -> Result<()> {
    let (_sender, outgoing) = mpsc::channel(1);
    let mut client = FleetClient::new(thief.channel().await?);
    let _heard = client.stream(ReceiverStream::new(outgoing)).await?;
    sleep(HELD_OPEN).await;
    Ok(())
}

/// Sends a message close to the size limit, with a fact that takes as much memory as possible once
/// parsed.
async fn heavy_facts(thief: Arc<Thief>) -> Result<()> {
    let json = format!("[{}{{}}]", "{},".repeat(50_000));
    let known = v1::Known {
        json,
        ..v1::Known::default()
    };
    let fact = |family: v1::Family, state| v1::Fact {
        family: family.into(),
        read_at_boottime_ms: 1,
        state: Some(state),
    };
    let facts = vec![
        fact(v1::Family::Links, v1::fact::State::Known(known)),
        fact(
            v1::Family::Lldp,
            v1::fact::State::Failed(ReadError::other("x".repeat(4 << 20)).into()),
        ),
    ];
    thief.report(facts).await
}

/// Sends many empty facts. Each takes two bytes on the wire.
async fn many_empty_facts(thief: Arc<Thief>) -> Result<()> {
    thief.report(vec![v1::Fact::default(); 500_000]).await
}

/// Sends events of the maximum size, under a new random spool (event queue) id.
async fn events(thief: Arc<Thief>) -> Result<()> {
    let spool = fastrand::u128(..);
    let (sender, _heard) = thief.stream(spool).await?;
    for part in 0..MESSAGES {
        let event = |number| v1::Event {
            number: part * MESSAGES + number,
            event: Some(Kind::JournalJson("x".repeat(60_000))),
        };
        let events = v1::Events {
            spool_id: spool.to_be_bytes().to_vec(),
            events: (1..=MESSAGES).map(event).collect(),
        };
        sender.send(message(Said::Events(events))?).await?;
    }
    Ok(())
}

/// Sends queries on behalf of root on the node, which the agent is allowed to do.
async fn questions(thief: Arc<Thief>) -> Result<()> {
    let channel = thief.channel().await?;
    let (mut checks, mut query) = (
        ChecksClient::new(channel.clone()),
        QueryClient::new(channel),
    );
    let check = v1::CheckRequest {
        nodes: vec![thief.enrolled.node.clone()],
        action: v1::Action::Reboot.into(),
        ..v1::CheckRequest::default()
    };
    let risks = v1::ListRisksRequest {
        with_pairs: true,
        ..v1::ListRisksRequest::default()
    };
    for _ in 0..QUESTIONS {
        checks.check(as_root(check.clone())).await?;
        query
            .get_status(as_root(v1::GetStatusRequest::default()))
            .await?;
        query
            .list_events(as_root(v1::ListEventsRequest::default()))
            .await?;
        let _ = query.list_risks(as_root(risks.clone())).await;
    }
    Ok(())
}

fn as_root<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let root = tonic::metadata::MetadataValue::from_static(ROOT);
    request.metadata_mut().insert(ON_BEHALF_OF, root);
    request
}
