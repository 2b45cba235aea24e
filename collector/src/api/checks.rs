//! The Checks service: verdicts and maintenances.
//!
//! An authorized caller gets the model's verdict on the current view of the cluster.

use std::sync::Arc;

use facts::name::identity::Role;
use facts::text::error_chain;
use health::element::Element;
use judge::check::{ReasonKind, Unavailable, Verdict};
use judge::maintenance::recovery::differences;
use proto::v1;
use proto::v1::checks_server::{Checks, ChecksServer};
use tonic::{Code, Request, Response, Status};
use views::convert::FromModel;

use crate::access::identity::Identities;
use crate::access::identity::node::{KnownCluster, NodeError};
use crate::access::identity::nodelist::MAX_NODES;
use crate::access::permission::quota::permit_of;
use crate::access::permission::refusal::{RefusalReason, Refusals};
use crate::access::permission::role::{AuthorizedCaller, authorized_caller};
use crate::api::ceph::{self, Reuse};
use crate::api::enrol::{check_name_length, parse_node_name, parse_node_names};
use crate::api::export::verdict_id;
use crate::api::judged_verdict::{self, basis};
use crate::api::maintenance::{self, MaintenanceView};
use crate::api::preview::Preview;
use crate::api::query::run_blocking;
use crate::api::requests::{LoggedResult, log_request};
use crate::api::tally::AnswerCounts;
use crate::api::{lookup, network_test, node_questions, rollout};
use crate::cluster::keeper::handle::Keeper;
use crate::cluster::keeper::state::{Input, MaintenanceAnswer, MaintenanceRequest};
use crate::cluster::registry::keepers::Keepers;
use crate::store::recording::Occasion;

/// The request size limit. Ample for all node names of a cluster and a reason.
const MESSAGE_BYTES: usize = 64 << 10;

/// The implementation of the Checks service.
#[derive(Debug)]
pub struct ChecksService {
    identities: Arc<Identities>,
    pub(crate) keepers: Arc<Keepers>,
    refusals: Arc<Refusals>,
    pub(crate) given: Arc<AnswerCounts>,
}

impl ChecksService {
    pub fn new(
        identities: Arc<Identities>,
        keepers: Arc<Keepers>,
        refusals: Arc<Refusals>,
    ) -> Arc<Self> {
        Arc::new(Self {
            identities,
            keepers,
            refusals,
            given: Arc::default(),
        })
    }

    pub fn service(self: Arc<Self>) -> ChecksServer<Self> {
        ChecksServer::from_arc(self).max_decoding_message_size(MESSAGE_BYTES)
    }

    /// Checks that the caller may make this request for these nodes, and returns the cluster.
    pub(crate) fn authorize(
        &self,
        caller: &AuthorizedCaller,
        cluster: &str,
        nodes: &[String],
    ) -> Result<KnownCluster, Status> {
        let judged = self.check_scope(caller, cluster, nodes);
        let cluster = judged.inspect_err(|status| {
            let reason = match status.code() {
                Code::PermissionDenied => RefusalReason::NotAllowed,
                _ => RefusalReason::BadRequest,
            };
            let more = format!("{}: {}", caller.name(), status.message());
            self.refusals.refuse(reason, caller.peer.address, more);
        })?;
        self.keepers.member_epoch(&cluster.id)?;
        Ok(cluster)
    }

    /// Finds the cluster, and checks that the caller's certificate covers it and the nodes.
    fn check_scope(
        &self,
        caller: &AuthorizedCaller,
        cluster: &str,
        nodes: &[String],
    ) -> Result<KnownCluster, Status> {
        if nodes.len() > MAX_NODES {
            return Err(Status::invalid_argument(format!(
                "nodes: {} are more than {MAX_NODES}",
                nodes.len()
            )));
        }
        check_name_length("cluster", cluster)?;
        let nodes = parse_node_names(nodes)?;

        let own = caller.peer.identity.cluster();
        let cluster = match own {
            Some(own) if cluster.is_empty() => self.identities.find_cluster(own.as_str()),
            _ => self.identities.find_cluster(cluster),
        };
        let cluster = cluster.map_err(|error| match error {
            NodeError::Identity(_) => {
                tracing::error!("cannot answer {}: {}", caller.name(), error_chain(&error));
                Status::internal("the collector cannot look it up now; its log says why")
            }
            // A caller that is limited to one cluster must not learn which others exist.
            _ if caller.peer.identity.role() == Role::Node || own.is_some() => {
                Status::permission_denied("cluster: it does not match the certificate")
            }
            _ => Status::not_found(format!("cluster: {error}")),
        })?;

        caller.check(&cluster.id, &nodes)?;
        Ok(cluster)
    }

    /// Returns the handle to a cluster that this collector serves, even if another collector also
    /// claims it.
    pub(crate) async fn serving_keeper(
        &self,
        cluster: &KnownCluster,
    ) -> Result<Keeper, Unavailable> {
        let keeper = match self.keepers.keeper(&cluster.id).await {
            Ok(keeper) => keeper,
            Err(error) => {
                let sentence = format!(
                    "nothing is known of the cluster {:?}: {}",
                    cluster.name,
                    error_chain(&error)
                );
                return Err(Unavailable::new(ReasonKind::NothingKnown, sentence, ""));
            }
        };

        keeper.refresh().await;
        let view = keeper.view();
        if let Err(why) = self.keepers.confirm_still_decider(&view).await {
            let remedy = "ask again in a moment; `quorate status` shows the members";
            return Err(Unavailable::new(
                ReasonKind::AuthorityUnsettled,
                why,
                remedy,
            ));
        }
        Ok(keeper)
    }

    /// Returns the handle to the cluster if this collector can give verdicts and maintenances for it, or
    /// else the reason why not.
    pub(crate) async fn judging_keeper(
        &self,
        cluster: &KnownCluster,
    ) -> Result<Keeper, Unavailable> {
        let keeper = self.serving_keeper(cluster).await?;
        if keeper.view().is_authority() {
            return Ok(keeper);
        }

        let sentence = "it is not settled which collector decides for the cluster";
        let remedy = "only one can decide: `quorate status` shows which nodes know another one";
        Err(Unavailable::new(
            ReasonKind::AuthorityUnsettled,
            sentence,
            remedy,
        ))
    }

    /// Returns the cluster's keeper for a list request, or `FAILED_PRECONDITION` if this collector
    /// does not decide for the cluster.
    async fn listing_keeper(&self, cluster: &KnownCluster) -> Result<Keeper, Status> {
        self.judging_keeper(cluster).await.map_err(|unknown| {
            let why = format!("cannot list maintenance here: {unknown}");
            Status::failed_precondition(why)
        })
    }

    /// Asks the nodes for fresh data, and judges whether the requested work is safe. Records the
    /// request unless the client is only watching.
    async fn judge_check(
        &self,
        cluster: &KnownCluster,
        check: v1::CheckRequest,
        asker: String,
    ) -> Result<Verdict, Status> {
        let wanted = judged_verdict::parse_check_request(parse_node_names(&check.nodes)?, &check)?;
        let keeper = match self.judging_keeper(cluster).await {
            Ok(keeper) => keeper,
            Err(why) => return Ok(Verdict::unknown(&wanted, why)),
        };
        lookup::check_elements_exist(&keeper, wanted.parts().collect()).await?;

        let fresh_answers = if check.is_watch {
            node_questions::ask_without_ceph(&keeper).await
        } else {
            let reuse = if check.is_fresh {
                Reuse::Never
            } else {
                Reuse::Recent
            };
            node_questions::collect_fresh_answers(&keeper, &wanted, reuse).await
        };
        // Asking the nodes can take seconds, in which another collector may have taken over.
        let keeper = match self.judging_keeper(cluster).await {
            Ok(keeper) => keeper,
            Err(why) => return Ok(Verdict::unknown(&wanted, why)),
        };

        let mut id = None;
        if !check.is_watch {
            id = verdict_id(&self.keepers, Occasion::Check, keeper.now());
            let input = Input::Check {
                request: wanted.clone(),
                asker: asker.clone(),
                fresh_answers: fresh_answers.clone(),
            };
            keeper.apply(input).await;
        }

        let judge = move || {
            let (view, now) = (keeper.view(), keeper.now());
            let verdict = basis(&view, wanted, &asker, now, fresh_answers).judge();
            Ok(Verdict { id, ..verdict })
        };
        run_blocking(judge).await
    }

    /// Passes a maintenance request to the cluster's task and logs the result. `verb` and `named` are the
    /// action and its objects in the log line.
    pub(super) async fn change_maintenance(
        &self,
        caller: &AuthorizedCaller,
        cluster: &KnownCluster,
        (verb, named): (&str, &[String]),
        ask: MaintenanceRequest,
    ) -> Result<v1::MaintenanceResponse, Status> {
        let response = match self.judging_keeper(cluster).await {
            Ok(keeper) => self.decide_maintenance(keeper, ask).await?,
            Err(why) => maintenance::maintenance_response(
                MaintenanceAnswer::unknown(ask.to_judge(), why),
                None,
            ),
        };
        if let Some(verdict) = &response.verdict {
            self.given.count(verdict.answer());
        }
        let result = LoggedResult::from(&response);
        log_request(caller, verb, cluster, named, &result);
        Ok(response)
    }

    /// Validates a maintenance request, and has the keeper decide it.
    async fn decide_maintenance(
        &self,
        keeper: Keeper,
        mut ask: MaintenanceRequest,
    ) -> Result<v1::MaintenanceResponse, Status> {
        lookup::check_maintenance_request(&keeper, &ask).await?;

        // Ask the nodes first: the cluster's task decides synchronously and cannot wait for them.
        if let MaintenanceRequest::Begin(begin) = &mut ask {
            begin.fresh_answers =
                node_questions::collect_fresh_answers(&keeper, &begin.request, Reuse::Never).await;
        } else if matches!(ask, MaintenanceRequest::End { .. }) {
            ceph::refresh_state(&keeper, Reuse::Never).await;
        }

        let to_judge = ask.to_judge().cloned();
        let id = verdict_id(&self.keepers, Occasion::Change, keeper.now());
        let mut answer = keeper.maintenance(ask).await.unwrap_or_else(|| {
            let sentence = "the change might not be saved";
            let remedy = "check with `quorate maintenance`";
            let why = Unavailable::new(ReasonKind::NotRecorded, sentence, remedy);
            MaintenanceAnswer::unknown(to_judge.as_ref(), why)
        });
        if let Some(verdict) = &mut answer.verdict {
            verdict.id = id;
        }

        let respond = move |maintenances: &MaintenanceView<'_>| {
            // The record of a maintenance that has just ended is saved a moment later.
            if let Some(ended) = &mut answer.maintenance
                && ended.state.is_over()
            {
                ended.differences = differences(&maintenances.scene(), ended);
            }
            let maintenance = answer
                .maintenance
                .as_ref()
                .map(|maintenance| maintenances.message(maintenance));
            Ok(maintenance::maintenance_response(answer, maintenance))
        };
        with_maintenance_view(keeper, respond).await
    }
}

/// Runs `look` on the current maintenances, on a blocking thread.
async fn with_maintenance_view<T: Send + 'static>(
    keeper: Keeper,
    look: impl FnOnce(&MaintenanceView<'_>) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let look = move || {
        let (view, now) = (&keeper.view(), keeper.now());
        look(&MaintenanceView { view, now })
    };
    run_blocking(look).await
}

fn node_names_in(part: &Element) -> Vec<String> {
    match part {
        Element::Node(node) => vec![node.to_string()],
        _ => Vec::new(),
    }
}

/// Returns the names of all nodes, switches and networks in the request.
fn target_names(check: &v1::CheckRequest) -> Result<Vec<String>, Status> {
    let mut named = check.nodes.clone();
    for switch in &check.switches {
        check_name_length("switches", switch)?;
        named.push(format!("switch {switch}"));
    }
    for link in &check.networks {
        named.push(format!("corosync network {link}"));
    }

    match named.len() {
        0 => Err(Status::invalid_argument(
            "nodes: name at least one node, switch or network",
        )),
        1..=MAX_NODES => Ok(named),
        many => Err(Status::invalid_argument(format!(
            "the request names {many} items, and the limit is {MAX_NODES}"
        ))),
    }
}

#[tonic::async_trait]
impl Checks for ChecksService {
    async fn check(
        &self,
        request: Request<v1::CheckRequest>,
    ) -> Result<Response<v1::Verdict>, Status> {
        let caller = authorized_caller(&request)?;
        let check = request.into_inner();
        let cluster = self.authorize(&caller, &check.cluster, &check.nodes)?;
        let named = target_names(&check)?;

        let is_watch = check.is_watch;
        let verdict = self.judge_check(&cluster, check, caller.name()).await?;
        let verdict = v1::Verdict::from_model(verdict);
        if !is_watch {
            self.given.count(verdict.answer());
        }
        let outcome = LoggedResult::from(&verdict);
        log_request(&caller, "check", &cluster, &named, &outcome);
        Ok(Response::new(verdict))
    }

    /// Returns for each node the answer that a request to reboot it would get now.
    async fn preview(
        &self,
        request: Request<v1::PreviewRequest>,
    ) -> Result<Response<v1::PreviewResponse>, Status> {
        let (caller, permit) = (authorized_caller(&request)?, permit_of(&request));
        let cluster = self.authorize(&caller, &request.get_ref().cluster, &[])?;
        let Ok(keeper) = self.judging_keeper(&cluster).await else {
            return Ok(Response::new(v1::PreviewResponse::default()));
        };

        let fresh_answers = node_questions::ask_for_preview(&keeper).await;
        // Asking the nodes can take seconds, in which another collector may have taken over.
        let why_not = self.judging_keeper(&cluster).await.err();

        let judge = move || {
            let _permit = permit;
            let preview = Preview {
                view: keeper.view(),
                now: keeper.now(),
                fresh_answers,
                why_not,
            };
            Ok(preview.reboot_previews())
        };
        run_blocking(judge).await.map(Response::new)
    }

    async fn begin(
        &self,
        request: Request<v1::BeginRequest>,
    ) -> Result<Response<v1::MaintenanceResponse>, Status> {
        let caller = authorized_caller(&request)?;
        let begin = request.into_inner();
        let check = begin.check.clone().unwrap_or_default();
        let cluster = self.authorize(&caller, &check.cluster, &check.nodes)?;
        let named = target_names(&check)?;

        let ask = maintenance::parse_begin_request(
            begin,
            parse_node_names(&check.nodes)?,
            caller.name(),
        )?;
        let response = self.change_maintenance(&caller, &cluster, ("begin", &named), ask);
        response.await.map(Response::new)
    }

    async fn end(
        &self,
        request: Request<v1::EndRequest>,
    ) -> Result<Response<v1::MaintenanceResponse>, Status> {
        let caller = authorized_caller(&request)?;
        let end = request.into_inner();
        let of = maintenance::parse_maintenance_target(end.node, end.switch)?;
        let named = [of.to_string()];
        let cluster = self.authorize(&caller, &end.cluster, &node_names_in(&of))?;
        let ask = maintenance::end_request(of, caller.name(), end.not_rebooted);
        let response = self.change_maintenance(&caller, &cluster, ("end", &named), ask);
        response.await.map(Response::new)
    }

    async fn r#break(
        &self,
        request: Request<v1::BreakRequest>,
    ) -> Result<Response<v1::MaintenanceResponse>, Status> {
        let caller = authorized_caller(&request)?;
        let request = request.into_inner();
        let of = maintenance::parse_maintenance_target(request.node, request.switch)?;
        let named = [of.to_string()];
        let cluster = self.authorize(&caller, &request.cluster, &node_names_in(&of))?;
        let ask = MaintenanceRequest::Break {
            of,
            by: caller.name(),
            reason: maintenance::parse_required_reason(&request.reason)?,
        };
        let response = self.change_maintenance(&caller, &cluster, ("break", &named), ask);
        response.await.map(Response::new)
    }

    async fn add_note(
        &self,
        request: Request<v1::AddNoteRequest>,
    ) -> Result<Response<v1::MaintenanceResponse>, Status> {
        let caller = authorized_caller(&request)?;
        let request = request.into_inner();
        let nodes = [request.node];
        let cluster = self.authorize(&caller, &request.cluster, &nodes)?;
        let ask = MaintenanceRequest::AddNote {
            node: parse_node_name("node", nodes[0].clone())?,
            by: caller.name(),
            text: maintenance::parse_single_line("text", &request.text)?,
        };
        let response = self.change_maintenance(&caller, &cluster, ("add a note to", &nodes), ask);
        response.await.map(Response::new)
    }

    /// Lists a cluster's maintenances. Fails if another collector grants them, because an empty list
    /// would mislead.
    async fn list_maintenances(
        &self,
        request: Request<v1::ListMaintenancesRequest>,
    ) -> Result<Response<v1::ListMaintenancesResponse>, Status> {
        let caller = authorized_caller(&request)?;
        let cluster = self.authorize(&caller, &request.into_inner().cluster, &[])?;
        let keeper = self.listing_keeper(&cluster).await?;
        let list = with_maintenance_view(keeper, |maintenances| maintenances.list()).await?;
        Ok(Response::new(list))
    }

    async fn get_rollout(
        &self,
        request: Request<v1::GetRolloutRequest>,
    ) -> Result<Response<v1::Rollout>, Status> {
        let caller = authorized_caller(&request)?;
        let request = request.into_inner();
        let cluster = self.authorize(&caller, &request.cluster, &[])?;
        let keeper = self.listing_keeper(&cluster).await?;
        let mut answers = rollout::PlanAnswers::default();
        if !request.is_watch {
            let waiting = with_maintenance_view(keeper.clone(), rollout::waiting_nodes).await?;
            answers = rollout::collect_plan_answers(&keeper, waiting).await;
        }
        // Asking the nodes can take seconds, in which another collector may have taken over.
        let keeper = self.listing_keeper(&cluster).await?;
        let message = with_maintenance_view(keeper, move |known| {
            rollout::rollout_message(known, &answers, &request)
        });
        message.await.map(Response::new)
    }

    async fn change_rollout(
        &self,
        request: Request<v1::ChangeRolloutRequest>,
    ) -> Result<Response<v1::ChangeRolloutResponse>, Status> {
        let caller = authorized_caller(&request)?;
        let request = request.into_inner();
        let cluster = self.authorize(&caller, &request.cluster, &request.nodes)?;
        let ask = rollout::parse_change_request(&request, caller.name())?;
        let named = [format!("the rollout ({})", request.reason.trim())];
        let response = self.change_maintenance(&caller, &cluster, ("change", &named), ask);
        let outcome = response.await?.outcome;
        Ok(Response::new(v1::ChangeRolloutResponse { outcome }))
    }

    async fn test_network(
        &self,
        request: Request<v1::TestNetworkRequest>,
    ) -> Result<Response<v1::TestNetworkResponse>, Status> {
        let caller = authorized_caller(&request)?;
        let request = request.into_inner();
        let cluster = self.authorize(&caller, &request.cluster, &[])?;
        let keeper = self.judging_keeper(&cluster).await.map_err(|unknown| {
            Status::failed_precondition(format!("cannot test the network here: {unknown}"))
        })?;
        if request.start {
            let (who, name) = (caller.name(), &cluster.name);
            tracing::info!("{who} started the network tests of the cluster {name:?}");
            crate::cluster::network_test::start(&keeper);
        }
        let response = network_test::test_response(keeper).await;
        response.map(Response::new)
    }
}
