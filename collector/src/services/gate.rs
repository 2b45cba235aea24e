//! The service Gate: may I? And the lease. Whoever may ask is given the model's verdict on the cluster as it is seen now;
//! whoever may not is refused.

use std::sync::Arc;

use facts::identity::Role;
use facts::name::NodeName;
use facts::text::error_chain;
use model::gate::{ReasonKind, Verdict};
use model::whatif::Part;
use proto::v1;
use proto::v1::gate_server::{Gate, GateServer};
use tonic::{Code, Request, Response, Status};

use crate::access::refusal::{RefusalReason, Refusals};
use crate::access::role::{Asker, asker};
use crate::clusters::keepers::Keepers;
use crate::identity::Identities;
use crate::identity::node::{KnownCluster, NodeError};
use crate::identity::nodelist::MOST_NODES;
use crate::keeper::fresh_answers::FreshAnswers;
use crate::keeper::handle::Keeper;
use crate::keeper::state::LeaseRequest;
use crate::services::accepted;
use crate::services::enrol::{bounded, node_name};
use crate::services::judged_verdict::{self, JudgedVerdict, basis};
use crate::services::lease::{self, LeaseView};
use crate::services::node_questions;
use crate::services::query::run_blocking;
use crate::services::requests::{RequestOutcome, log_request};
use crate::services::tally::AnswerCounts;
use crate::verdicts::VerdictRequest;

/// The names of all nodes of a cluster, and a reason, fit well.
const MESSAGE_BYTES: usize = 64 << 10;

/// The service.
#[derive(Debug)]
pub struct GateService {
    identities: Arc<Identities>,
    pub(crate) keepers: Arc<Keepers>,
    refusals: Arc<Refusals>,
    pub(crate) given: Arc<AnswerCounts>,
}

impl GateService {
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

    pub fn service(self: Arc<Self>) -> GateServer<Self> {
        GateServer::from_arc(self).max_decoding_message_size(MESSAGE_BYTES)
    }

    /// Whether this asker may ask it of these nodes; which cluster it is.
    pub(crate) fn authorise(
        &self,
        asker: &Asker,
        cluster: &str,
        nodes: &[String],
    ) -> Result<KnownCluster, Status> {
        let judged = self.authorize(asker, cluster, nodes);
        let cluster = judged.inspect_err(|status| {
            let reason = match status.code() {
                Code::PermissionDenied => RefusalReason::NotAllowed,
                _ => RefusalReason::BadRequest,
            };
            let more = format!("{}: {}", asker.name(), status.message());
            self.refusals.refuse(reason, asker.peer.address, more);
        })?;
        self.keepers.member_epoch(&cluster.id)?;
        Ok(cluster)
    }

    fn authorize(
        &self,
        asker: &Asker,
        cluster: &str,
        nodes: &[String],
    ) -> Result<KnownCluster, Status> {
        if nodes.len() > MOST_NODES {
            return Err(Status::invalid_argument(format!(
                "nodes: {} are more than {MOST_NODES}",
                nodes.len()
            )));
        }
        bounded("cluster", cluster)?;
        let nodes = nodes.iter().map(|name| node_name("nodes", name.clone()));
        let nodes: Vec<NodeName> = nodes.collect::<Result<_, _>>()?;
        let own = asker.peer.identity.cluster();
        let cluster = match own.filter(|_| cluster.is_empty()) {
            Some(own) => self.identities.find_cluster(own.as_str()),
            None => self.identities.find_cluster(cluster),
        };
        let cluster = cluster.map_err(|error| match error {
            NodeError::Identity(_) => {
                tracing::error!("cannot answer {}: {}", asker.name(), error_chain(&error));
                Status::internal("the collector cannot look it up now; its log says why")
            }
            // Whoever is of one cluster alone does not learn which others there are.
            _ if asker.peer.identity.role() == Role::Node || own.is_some() => {
                Status::permission_denied("cluster: it does not match the certificate")
            }
            _ => Status::not_found(format!("cluster: {error}")),
        })?;
        asker.check(&cluster.id, &nodes)?;
        Ok(cluster)
    }

    /// The keeper of a cluster that this collector serves, even if its claim is contested.
    pub(crate) async fn serving_keeper(&self, cluster: &KnownCluster) -> Result<Keeper, Verdict> {
        let keeper = match self.keepers.keeper(&cluster.id).await {
            Ok(keeper) => keeper,
            Err(error) => {
                let sentence = format!(
                    "nothing is known of the cluster {:?}: {}",
                    cluster.name,
                    error_chain(&error)
                );
                return Err(Verdict::unknown(
                    ReasonKind::NothingKnown,
                    sentence,
                    String::new(),
                ));
            }
        };
        keeper.refresh().await;
        let view = keeper.view();
        if let Err(why) = self.keepers.confirm(&view).await {
            let remedy = "ask again in a moment; `quorate status` shows the members".to_owned();
            return Err(Verdict::unknown(
                ReasonKind::AuthorityUnsettled,
                why.to_owned(),
                remedy,
            ));
        }
        Ok(keeper)
    }

    /// The keeper that gives verdicts and leases for the cluster, or why this collector gives none.
    pub(crate) async fn judging_keeper(&self, cluster: &KnownCluster) -> Result<Keeper, Verdict> {
        let keeper = self.serving_keeper(cluster).await?;
        if keeper.view().is_authority() {
            return Ok(keeper);
        }
        let sentence = "it is not settled which collector decides for the cluster";
        let remedy = "only one can decide: `quorate status` shows which nodes know another one";
        let (sentence, remedy) = (sentence.to_owned(), remedy.to_owned());
        Err(Verdict::unknown(
            ReasonKind::AuthorityUnsettled,
            sentence,
            remedy,
        ))
    }

    /// The same, where nothing but a list is asked for.
    async fn keeper(&self, cluster: &KnownCluster) -> Result<Keeper, Status> {
        self.judging_keeper(cluster).await.map_err(|unknown| {
            let why = format!("cannot list maintenance here: {}", unknown.sentence);
            Status::failed_precondition(why)
        })
    }

    /// The same, and what nodes say at this moment. That may take seconds, in which another collector may have begun to
    /// decide.
    async fn just_said(
        &self,
        cluster: &KnownCluster,
        request: &model::gate::Request,
        is_watch: bool,
    ) -> Result<(Keeper, FreshAnswers), Verdict> {
        let keeper = self.judging_keeper(cluster).await?;
        let just_said = if is_watch {
            node_questions::ask_without_ceph(&keeper).await
        } else {
            node_questions::ask(&keeper, self.keepers.declared(), request).await
        };
        Ok((self.judging_keeper(cluster).await?, just_said))
    }

    async fn verdict(
        &self,
        cluster: &KnownCluster,
        check: v1::CheckRequest,
        asker: String,
    ) -> Result<v1::Verdict, Status> {
        let named = check.nodes.iter().cloned();
        let nodes = named.map(|name| node_name("nodes", name));
        let wanted = judged_verdict::request(nodes.collect::<Result<_, _>>()?, &check)?;
        let (keeper, just_said) = match self.just_said(cluster, &wanted, check.is_watch).await {
            Ok(known) => known,
            Err(unknown) => return judged_verdict::message(unknown),
        };
        let (keepers, id) = (Arc::clone(&self.keepers), cluster.id.clone());
        let judge = move || {
            let (view, now) = (keeper.view(), keeper.now());
            let basis = basis(&view, keepers.declared(), wanted, &asker, now, just_said);
            let verdict = basis.judge();
            if check.is_watch {
                return judged_verdict::message(verdict);
            }
            let kept = JudgedVerdict {
                asker,
                asked: VerdictRequest::Check,
                verdict,
                basis,
            };
            judged_verdict::message(kept.keep(&keepers, id, &view))
        };
        run_blocking(judge).await
    }

    /// Looks at them as they are now, beside the tasks that serve.
    pub(crate) async fn at_leases<T: Send + 'static>(
        &self,
        keeper: Keeper,
        look: impl FnOnce(&LeaseView<'_>) -> Result<T, Status> + Send + 'static,
    ) -> Result<T, Status> {
        let declared = self.keepers.declared().clone();
        let look = move || {
            let view = keeper.view();
            look(&LeaseView {
                view: &view,
                declared: &declared,
                now: keeper.now(),
            })
        };
        run_blocking(look).await
    }

    pub(crate) async fn log(
        &self,
        asker: &Asker,
        what: &str,
        cluster: &KnownCluster,
        things: &[String],
        outcome: RequestOutcome,
    ) {
        log_request(&self.identities, asker, what, cluster, things, outcome).await;
    }

    /// Asks the one who keeps the cluster for something of the lease.
    pub(crate) async fn lease(
        &self,
        cluster: &KnownCluster,
        ask: LeaseRequest,
    ) -> Result<v1::LeaseAnswer, Status> {
        let is_judged = matches!(ask, LeaseRequest::Begin(_));
        let answer = self.ask(cluster, ask).await?;
        if let Some(verdict) = answer.verdict.as_ref().filter(|_| is_judged) {
            self.given.count(verdict.answer());
        }
        Ok(answer)
    }

    async fn ask(
        &self,
        cluster: &KnownCluster,
        mut ask: LeaseRequest,
    ) -> Result<v1::LeaseAnswer, Status> {
        let keeper = match self.judging_keeper(cluster).await {
            Ok(keeper) => keeper,
            Err(unknown) => return lease::unknown(unknown),
        };
        // Who grants it does so in one turn, in which nobody can be waited for.
        if let LeaseRequest::Begin(begin) = &mut ask {
            begin.just_said =
                node_questions::ask(&keeper, self.keepers.declared(), &begin.request).await;
        }
        let asker = ask.asker().to_owned();
        let told = keeper.lease(ask).await;
        let (keepers, id) = (Arc::clone(&self.keepers), cluster.id.clone());
        let answer = move |leases: &LeaseView<'_>| match told {
            Some(told) => {
                let verdict = match told.basis {
                    Some(basis) => {
                        let kept = JudgedVerdict {
                            asker,
                            asked: VerdictRequest::Begin,
                            verdict: told.verdict,
                            basis: *basis,
                        };
                        kept.keep(&keepers, id, leases.view)
                    }
                    None => told.verdict,
                };
                leases.answer(verdict, told.lease.as_ref(), told.is_done)
            }
            None => {
                let sentence = "the maintenance might not be saved".to_owned();
                let remedy = "check with `quorate maintenance list`";
                let verdict =
                    Verdict::unknown(ReasonKind::NotRecorded, sentence, remedy.to_owned());
                leases.answer(verdict, None, false)
            }
        };
        self.at_leases(keeper, answer).await
    }
}

fn nobody_named() -> Status {
    Status::invalid_argument("nodes: name at least one node, switch or network")
}

fn nodes_of(part: &Part) -> Vec<String> {
    match part {
        Part::Node(node) => vec![node.to_string()],
        _ => Vec::new(),
    }
}

/// All that is asked about.
fn named(check: &v1::CheckRequest) -> Result<Vec<String>, Status> {
    let mut named = check.nodes.clone();
    for switch in &check.switches {
        bounded("switches", switch)?;
        named.push(format!("switch {switch}"));
    }
    let networks = check.networks.iter();
    named.extend(networks.map(|link| format!("corosync network {link}")));
    match named.len() {
        0 => Err(nobody_named()),
        1..=MOST_NODES => Ok(named),
        many => Err(Status::invalid_argument(format!(
            "the request names {many} items, and the limit is {MOST_NODES}"
        ))),
    }
}

#[tonic::async_trait]
impl Gate for GateService {
    async fn check(
        &self,
        request: Request<v1::CheckRequest>,
    ) -> Result<Response<v1::Verdict>, Status> {
        let asker = asker(&request)?;
        let check = request.into_inner();
        let cluster = self.authorise(&asker, &check.cluster, &check.nodes)?;
        let named = named(&check)?;
        let is_watch = check.is_watch;
        let verdict = self.verdict(&cluster, check, asker.name()).await?;
        if !is_watch {
            self.given.count(verdict.answer());
        }
        let outcome = RequestOutcome {
            is_done: false,
            sentence: verdict.sentence.clone(),
        };
        self.log(&asker, "check", &cluster, &named, outcome).await;
        Ok(Response::new(verdict))
    }

    async fn begin(
        &self,
        request: Request<v1::BeginRequest>,
    ) -> Result<Response<v1::LeaseAnswer>, Status> {
        let asker = asker(&request)?;
        let begin = request.into_inner();
        let check = begin.check.clone().unwrap_or_default();
        let cluster = self.authorise(&asker, &check.cluster, &check.nodes)?;
        let named = named(&check)?;
        let nodes = check.nodes.iter().cloned();
        let nodes = nodes.map(|name| node_name("nodes", name));
        let ask = lease::begin(begin, nodes.collect::<Result<_, _>>()?, asker.name())?;
        let answer = self.lease(&cluster, ask).await?;
        self.log(&asker, "begin", &cluster, &named, (&answer).into())
            .await;
        Ok(Response::new(answer))
    }

    async fn end(
        &self,
        request: Request<v1::EndRequest>,
    ) -> Result<Response<v1::LeaseAnswer>, Status> {
        let asker = asker(&request)?;
        let end = request.into_inner();
        let of = lease::leased_part(end.node, end.switch)?;
        let named = [of.to_string()];
        let cluster = self.authorise(&asker, &end.cluster, &nodes_of(&of))?;
        let ask = lease::end(of, asker.name(), end.not_rebooted);
        let answer = self.lease(&cluster, ask).await?;
        self.log(&asker, "end", &cluster, &named, (&answer).into())
            .await;
        Ok(Response::new(answer))
    }

    async fn r#break(
        &self,
        request: Request<v1::BreakRequest>,
    ) -> Result<Response<v1::LeaseAnswer>, Status> {
        let asker = asker(&request)?;
        let request = request.into_inner();
        let of = lease::leased_part(request.node, request.switch)?;
        let named = [of.to_string()];
        let cluster = self.authorise(&asker, &request.cluster, &nodes_of(&of))?;
        let ask = LeaseRequest::Break {
            of,
            by: asker.name(),
            reason: lease::reason(&request.reason)?,
        };
        let answer = self.lease(&cluster, ask).await?;
        self.log(&asker, "break", &cluster, &named, (&answer).into())
            .await;
        Ok(Response::new(answer))
    }

    async fn say(
        &self,
        request: Request<v1::SayRequest>,
    ) -> Result<Response<v1::LeaseAnswer>, Status> {
        let asker = asker(&request)?;
        let request = request.into_inner();
        let nodes = [request.node];
        let cluster = self.authorise(&asker, &request.cluster, &nodes)?;
        let ask = LeaseRequest::Say {
            node: node_name("node", nodes[0].clone())?,
            by: asker.name(),
            words: lease::line("words", &request.words)?,
        };
        let answer = self.lease(&cluster, ask).await?;
        self.log(&asker, "speak of", &cluster, &nodes, (&answer).into())
            .await;
        Ok(Response::new(answer))
    }

    async fn accept(
        &self,
        request: Request<v1::AcceptRequest>,
    ) -> Result<Response<v1::LeaseAnswer>, Status> {
        let asker = asker(&request)?;
        let request = request.into_inner();
        let cluster = self.authorise(&asker, &request.cluster, &[])?;
        let named = [format!("{} of {}", request.kind, request.subject)];
        let ask = accepted::accept(&request, asker.name())?;
        let answer = self.lease(&cluster, ask).await?;
        self.log(&asker, "accept", &cluster, &named, (&answer).into())
            .await;
        Ok(Response::new(answer))
    }

    async fn take_back(
        &self,
        request: Request<v1::TakeBackRequest>,
    ) -> Result<Response<v1::LeaseAnswer>, Status> {
        let asker = asker(&request)?;
        let request = request.into_inner();
        let cluster = self.authorise(&asker, &request.cluster, &[])?;
        let named = [format!("{} of {}", request.kind, request.subject)];
        let ask = accepted::take_back(&request, asker.name())?;
        let answer = self.lease(&cluster, ask).await?;
        self.log(&asker, "take back", &cluster, &named, (&answer).into())
            .await;
        Ok(Response::new(answer))
    }

    async fn list_accepted(
        &self,
        request: Request<v1::ListAcceptedRequest>,
    ) -> Result<Response<v1::ListAcceptedResponse>, Status> {
        let asker = asker(&request)?;
        let cluster = self.authorise(&asker, &request.into_inner().cluster, &[])?;
        let keeper = self.keeper(&cluster).await?;
        let list = self.at_leases(keeper, accepted::list).await?;
        Ok(Response::new(list))
    }

    /// Where another collector gives them, none here does not mean none.
    async fn list_leases(
        &self,
        request: Request<v1::ListLeasesRequest>,
    ) -> Result<Response<v1::ListLeasesResponse>, Status> {
        let asker = asker(&request)?;
        let cluster = self.authorise(&asker, &request.into_inner().cluster, &[])?;
        let keeper = self.keeper(&cluster).await?;
        let list = self.at_leases(keeper, |leases| leases.list()).await?;
        Ok(Response::new(list))
    }
}
