//! The Query service: read-only access to the clusters' current state and the ledger.

use std::fmt;
use std::sync::Arc;

use facts::corosync::Corosync;
use facts::name::NodeName;
use facts::report::{Fact, Family};
use health::cluster::ConnectionState;
use health::state::Health;
use health::world::knet;
use health::world::unknown_name::UnknownName;
use jiff::Timestamp;
use prost::Message as _;
use proto::fact::ReadFact;
use proto::v1;
use proto::v1::query_server::{Query, QueryServer};
use tokio::sync::mpsc;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};
use views::convert::{cluster_health, node_health, overview};

use super::find_cluster;
use crate::access::permission::quota::permit_of;
use crate::access::permission::role::authorized_caller;
use crate::api::export::export;
use crate::api::history;
use crate::api::lookup::find_things;
use crate::api::network::{network, trace_path};
use crate::api::problems::{pending_reset, problems};
use crate::api::receivers::{self, Receivers};
use crate::api::trends::trends_response;
use crate::api::what_if::{parse_failures, risks, what_if};
use crate::cluster::keeper::Now;
use crate::cluster::keeper::handle::Keeper;
use crate::cluster::keeper::state::Input;
use crate::cluster::keeper::view::{ClusterView, NodeView};
use crate::cluster::registry::keepers::Keepers;
use crate::store::ledger::decision::LedgerEvent;
use crate::store::ledger::{EventsWanted, Ledger, MAX_EVENTS_READ, MAX_NEWEST};

/// The request size limit. Queries are small.
const MESSAGE_BYTES: usize = 64 << 10;
/// The most messages buffered for one caller.
const MAX_UNSENT: usize = 64;

/// The implementation of the Query service.
pub struct QueryService {
    keepers: Arc<Keepers>,
    receivers: Receivers,
}

impl fmt::Debug for QueryService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryService").finish_non_exhaustive()
    }
}

impl QueryService {
    pub fn service(keepers: Arc<Keepers>, receivers: Receivers) -> QueryServer<Self> {
        QueryServer::new(Self { keepers, receivers }).max_decoding_message_size(MESSAGE_BYTES)
    }

    /// Returns the handle to the only cluster with this id or name that the caller can see.
    async fn keeper<T: Sync>(&self, request: &Request<T>, cluster: &str) -> Result<Keeper, Status> {
        find_cluster::single_keeper(&self.keepers, &authorized_caller(request)?, cluster).await
    }
}

#[tonic::async_trait]
impl Query for QueryService {
    async fn get_status(
        &self,
        request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::GetStatusResponse>, Status> {
        let (caller, permit) = (authorized_caller(&request)?, permit_of(&request));
        let request = request.into_inner();
        let wanted = request.cluster.clone();
        let found = find_cluster::matching_keepers(&self.keepers, &caller, &wanted).await;
        let store =
            find_cluster::store_status_or_redirect(&self.keepers, &caller, &wanted, found.len())?;
        if found.is_empty()
            && !wanted.is_empty()
            && store.iter().all(|store| store.remote_clusters.is_empty())
        {
            return Err(Status::not_found(format!(
                "there is no cluster {wanted:?}, or you have no access to it"
            )));
        }

        let receivers = (self.receivers)();
        let describe = move || {
            let _permit = permit;
            let mut clusters = Vec::new();
            for keeper in found {
                let (view, now) = (keeper.view(), keeper.now());
                clusters.push(cluster_status(&view, &receivers, &request, now));
            }
            Ok(clusters)
        };

        Ok(Response::new(v1::GetStatusResponse {
            collector: Some(v1::Software {
                version: self.keepers.version().to_owned(),
            }),
            address: None,
            clusters: run_blocking(describe).await?,
            collector_problems: self.keepers.collector_problems(),
            store,
            newest_backup_unix_s: self.keepers.newest_backup().map(Timestamp::as_second),
        }))
    }

    async fn find_things(
        &self,
        request: Request<v1::FindThingsRequest>,
    ) -> Result<Response<v1::FindThingsResponse>, Status> {
        let keeper = self.keeper(&request, &request.get_ref().cluster).await?;
        keeper.refresh().await;

        answer_from_view(keeper, request, find_things).await
    }

    async fn get_report(
        &self,
        request: Request<v1::GetReportRequest>,
    ) -> Result<Response<v1::GetReportResponse>, Status> {
        let keeper = self.keeper(&request, &request.get_ref().cluster).await?;
        let wanted = request.into_inner();
        let name = known_node(&keeper, &wanted.node)?;
        let view = keeper.view();
        let node = view
            .nodes
            .get(&name)
            .ok_or_else(|| Status::not_found(format!("the cluster has no node {name}")))?;
        let now = keeper.now();

        let facts = node.facts.values().map(|aged| v1::AgedFact {
            fact: ReadFact {
                fact: Arc::clone(&aged.fact),
                read_at_boottime_ms: aged.read_at_ms.abs_diff(node.booted_at_ms),
            }
            .to_wire(),
            age_ms: aged.age_ms(now),
        });
        let facts = facts.collect();
        Ok(Response::new(v1::GetReportResponse { facts }))
    }

    async fn get_network(
        &self,
        request: Request<v1::GetNetworkRequest>,
    ) -> Result<Response<v1::GetNetworkResponse>, Status> {
        let keeper = self.keeper(&request, &request.get_ref().cluster).await?;
        answer_from_view(keeper, request, |view, wanted, now| {
            network(view, &wanted.node, now)
        })
        .await
    }

    async fn get_path(
        &self,
        request: Request<v1::GetPathRequest>,
    ) -> Result<Response<v1::GetPathResponse>, Status> {
        let keeper = self.keeper(&request, &request.get_ref().cluster).await?;
        answer_from_view(keeper, request, trace_path).await
    }

    async fn what_if(
        &self,
        request: Request<v1::WhatIfRequest>,
    ) -> Result<Response<v1::WhatIfResponse>, Status> {
        let keeper = self.keeper(&request, &request.get_ref().cluster).await?;
        let failures = parse_failures(&request.get_ref().failures)?;
        keeper.apply(Input::WhatIf(failures.clone())).await;

        answer_from_view(keeper, request, |view, _, now| what_if(view, failures, now)).await
    }

    async fn export(
        &self,
        request: Request<v1::ExportRequest>,
    ) -> Result<Response<v1::ExportResponse>, Status> {
        let keeper = self.keeper(&request, &request.get_ref().cluster).await?;
        let wanted = request.into_inner();
        export(&self.keepers, &keeper, wanted)
            .await
            .map(Response::new)
    }

    async fn list_risks(
        &self,
        request: Request<v1::ListRisksRequest>,
    ) -> Result<Response<v1::ListRisksResponse>, Status> {
        let keeper = self.keeper(&request, &request.get_ref().cluster).await?;
        answer_from_view(keeper, request, |view, wanted, now| {
            risks(view, wanted.with_pairs, now)
        })
        .await
    }

    async fn get_trends(
        &self,
        request: Request<v1::GetTrendsRequest>,
    ) -> Result<Response<v1::GetTrendsResponse>, Status> {
        let keeper = self.keeper(&request, &request.get_ref().cluster).await?;
        let wanted = request.into_inner();
        let node = match wanted.node.as_str() {
            "" => None,
            name => Some(known_node(&keeper, name)?),
        };
        let answer = trends_response(self.keepers.trends(), &keeper, node.as_ref(), &wanted);
        Ok(Response::new(answer.await))
    }

    type ListEventsStream = ReceiverStream<Result<v1::StoredEvent, Status>>;

    async fn list_events(
        &self,
        request: Request<v1::ListEventsRequest>,
    ) -> Result<Response<Self::ListEventsStream>, Status> {
        let keeper = self.keeper(&request, &request.get_ref().cluster).await?;
        let wanted = request.into_inner();
        let node = match wanted.node.as_str() {
            "" => None,
            name => Some(parse_node_name(name)?),
        };

        let (events, answered) = mpsc::channel(MAX_UNSENT);
        let listing = EventListing {
            ledger: self.keepers.ledger(),
            wanted: EventsWanted {
                cluster: keeper.view().cluster.clone(),
                node,
                after: wanted.after,
                limit: MAX_EVENTS_READ,
            },
            events,
        };
        tokio::spawn(listing.run(keeper, wanted.follow));
        Ok(Response::new(ReceiverStream::new(answered)))
    }

    type ListHistoryStream = ReceiverStream<Result<v1::ListHistoryResponse, Status>>;

    async fn list_history(
        &self,
        request: Request<v1::ListHistoryRequest>,
    ) -> Result<Response<Self::ListHistoryStream>, Status> {
        let keeper = self.keeper(&request, &request.get_ref().cluster).await?;
        let wanted = request.into_inner();
        let node = match wanted.node.as_str() {
            "" => None,
            name => Some(known_node(&keeper, name)?),
        };
        let last = wanted
            .last
            .map(|last| usize::try_from(last).unwrap_or(MAX_NEWEST));
        if last.is_some_and(|last| last > MAX_NEWEST) {
            return Err(Status::invalid_argument(format!(
                "last: the limit is {MAX_NEWEST}; use `since` for more"
            )));
        }

        let (parts, answered) = mpsc::channel(MAX_UNSENT);
        let reading = history::HistoryReader {
            ledger: self.keepers.ledger(),
            cluster: keeper.view().cluster.clone(),
            wanted: history::HistoryRequest {
                node,
                since_unix_ms: wanted.since_unix_ms,
                last,
                follow: wanted.follow,
                after: wanted.after,
            },
            parts,
        };
        tokio::spawn(reading.run(keeper));
        Ok(Response::new(ReceiverStream::new(answered)))
    }
}

/// Parses a node name and checks that the node exists. A typo must not look like a node without
/// data.
fn known_node(keeper: &Keeper, name: &str) -> Result<NodeName, Status> {
    let node = parse_node_name(name)?;
    let view = keeper.view();
    if view.nodes.contains_key(&node) {
        return Ok(node);
    }
    let unknown = UnknownName::new("node", name, view.nodes.keys());
    Err(Status::not_found(unknown.to_string()))
}

struct EventListing {
    ledger: Arc<dyn Ledger>,
    wanted: EventsWanted,
    events: mpsc::Sender<Result<v1::StoredEvent, Status>>,
}

impl EventListing {
    /// Sends the stored events and, with `follow`, each new one until the caller disconnects.
    async fn run(mut self, keeper: Keeper, follow: bool) {
        let mut views = keeper.views();
        loop {
            // Note the last event's position before reading, so that events stored meanwhile are
            // not missed.
            let last_place = views.borrow_and_update().last_place;
            loop {
                match self.send_page().await {
                    Ok(0) => break,
                    Ok(_) => {}
                    Err(why) => {
                        // Ignore the error: the caller may have disconnected.
                        let _ = self.events.send(Err(why)).await;
                        return;
                    }
                }
            }
            if !follow {
                return;
            }
            // Advance past the events that did not match the node filter too.
            self.wanted.after = self.wanted.after.max(last_place);
            tokio::select! {
                more = views.wait_for(|view| view.last_place > last_place) => if more.is_err() { return },
                () = self.events.closed() => return,
            }
        }
    }

    /// Sends one page of events and returns their number.
    async fn send_page(&mut self) -> Result<usize, Status> {
        let found = self.ledger.events(&self.wanted).await?;
        let count = found.len();
        for kept in found {
            self.wanted.after = kept.place;
            let event = stored_event(&kept)?;
            if self.events.send(Ok(event)).await.is_err() {
                return Err(Status::cancelled("the caller disconnected"));
            }
        }
        Ok(count)
    }
}

fn stored_event(kept: &LedgerEvent) -> Result<v1::StoredEvent, Status> {
    let event = v1::Event::decode(kept.event.body.as_slice()).map_err(|error| {
        Status::data_loss(format!(
            "the event at place {} is not readable: {error}",
            kept.place
        ))
    })?;
    Ok(v1::StoredEvent {
        position: kept.place,
        node: kept.event.node.as_str().to_owned(),
        spool_id: kept.event.spool.0.to_vec(),
        event: Some(event),
        stored_unix_ms: kept.event.kept_unix_ms,
    })
}

fn parse_node_name(name: &str) -> Result<NodeName, Status> {
    NodeName::new(name).map_err(|error| Status::invalid_argument(format!("node: {error}")))
}

/// Runs slow work on a blocking thread, so that it does not delay the streams.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Status::internal(format!("the simulation failed: {error}")))?
}

/// Computes an answer on a blocking thread. The thread holds the request, and so its quota permit,
/// even if the caller has gone.
async fn answer_from_view<R: Send + 'static, T: Send + 'static>(
    keeper: Keeper,
    request: Request<R>,
    answer: impl FnOnce(&ClusterView, &R, Now) -> Result<T, Status> + Send + 'static,
) -> Result<Response<T>, Status> {
    let work = move || answer(&keeper.view(), request.get_ref(), keeper.now());
    run_blocking(work).await.map(Response::new)
}

/// Builds the current status of one cluster.
pub(crate) fn cluster_status(
    view: &ClusterView,
    receivers: &[v1::Receiver],
    request: &v1::GetStatusRequest,
    now: Now,
) -> v1::ClusterStatus {
    let scene = view.scene(now);
    let health = scene.health();
    let ledger_error = view.ledger_error.clone();

    v1::ClusterStatus {
        id: view.cluster.to_string(),
        name: view.name.clone(),
        is_authority: view.is_authority(),
        nodes: view
            .nodes
            .iter()
            .map(|(name, node)| node_status(health, name, node, now))
            .collect(),
        problems: problems(view, request.with_closed_problems, now),
        overview: request.with_overview.then(|| overview(&scene)),

        newer_version: judge::check::version::NewerVersion::find(&scene)
            .map(|newer| newer.notice()),
        pending_reset: pending_reset(view),
        unsaved_problem_updates: match ledger_error {
            Some(_) => 0,
            None => view.steps_waiting as u64,
        },
        ledger_error,
        receivers: receivers::receiver_messages(receivers, view),
        undelivered_alerts: receivers::undelivered_count(view),
        ..cluster_health(health)
    }
}

fn node_status(health: &Health<'_>, name: &NodeName, node: &NodeView, now: Now) -> v1::NodeStatus {
    let agent_state = match node.connection {
        ConnectionState::Connected => v1::AgentState::Connected,
        ConnectionState::Silent => v1::AgentState::Silent,
        ConnectionState::NeverHeard => v1::AgentState::NeverHeard,
        ConnectionState::Revoked => v1::AgentState::Revoked,
    };
    let aged = node.facts.get(&Family::Corosync);
    let corosync = aged.and_then(|aged| match &*aged.fact {
        Fact::Corosync(reading) => reading.known(),
        _ => None,
    });

    v1::NodeStatus {
        agent_state: agent_state.into(),
        last_seen_ago_ms: node
            .heard_at_ms
            .map(|at_ms| now.mono_ms.saturating_sub(at_ms)),
        agent_version: Some(node.agent_version.clone()).filter(|version| !version.is_empty()),
        skew_ms: node.skew_ms,
        corosync_age_ms: aged
            .filter(|_| corosync.is_some())
            .map(|aged| aged.age_ms(now)),
        quorate: corosync.and_then(|corosync| corosync.quorate),
        votes: corosync.and_then(own_votes),
        total_votes: corosync.and_then(|corosync| corosync.total_votes),
        quorum: corosync.and_then(|corosync| corosync.quorum),
        links: corosync.map(link_statuses).unwrap_or_default(),
        events_stored: node.events_kept,
        dropped: node.dropped,
        ..node_health(health, name)
    }
}

fn own_votes(corosync: &Corosync) -> Option<u32> {
    let mut members = corosync.members.iter().flatten();
    members
        .find(|member| member.local == Some(true) || Some(member.node_id) == corosync.node_id)?
        .votes
}

/// Returns the links for which corosync lists the individual peers. A peer in an unknown state does
/// not count as connected.
fn link_statuses(corosync: &Corosync) -> Vec<v1::LinkStatus> {
    let mut links = Vec::new();
    for (link, (connected, all)) in knet::peer_counts(corosync) {
        links.push(v1::LinkStatus {
            link: link.into(),
            peers_connected: u32::try_from(connected).unwrap_or(u32::MAX),
            peers: u32::try_from(all).unwrap_or(u32::MAX),
        });
    }
    links
}
