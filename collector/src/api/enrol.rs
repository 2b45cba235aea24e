//! The Enrolment service: exchanges a join token for a certificate.
//!
//! [`crate::access::identity::enrolment`] makes the decision. This module validates the requests and
//! controls what unauthenticated clients learn from errors.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use facts::name::NodeName;
use facts::name::identity::{ClusterId, is_uuid};
use facts::text::{error_chain, is_unprintable};
use jiff::Timestamp;
use proto::token::JoinToken;
use proto::v1;
use proto::v1::enrolment_server::{Enrolment, EnrolmentServer};
use tonic::{Code, Request, Response, Status};

use crate::access::addresses::AgentAddresses;
use crate::access::identity::Identities;
use crate::access::identity::ca::ProvenKey;
use crate::access::identity::certificate::IssuedCertificate;
use crate::access::identity::enrolment::{Applicant, NotEnrolled};
use crate::access::identity::node::KnownCluster;
use crate::access::identity::nodelist::MAX_NODES;
use crate::access::permission::peer::UnauthenticatedClient;
use crate::access::permission::rate_limit::RateLimit;
use crate::access::permission::refusal::{RefusalReason, Refusals};
use crate::listen::connections::source;

/// The request size limit. Ample for a key and the nodelist of the largest corosync cluster.
const MESSAGE_BYTES: usize = 64 << 10;
/// The length limit of node and cluster names. Longer names are not echoed in responses or logs.
const MAX_NAME_BYTES: usize = 255;
/// The most failures per address and minute. Guessing a 160-bit secret is hopeless anyway.
const MAX_FAILURES: u32 = 30;
/// The error for every bad token. It is always the same, to reveal nothing about existing tokens.
const BAD_TOKEN: &str = "this token is invalid, expired, or for another cluster or node: run `quorate-collector add token` on the collector for a new one";

/// The implementation of the Enrolment service.
#[derive(Debug)]
pub struct Enrol {
    identities: Arc<Identities>,
    refusals: Arc<Refusals>,
    failures: Mutex<RateLimit>,
    advertised: AgentAddresses,
}

impl Enrol {
    pub fn service(
        identities: Arc<Identities>,
        refusals: Arc<Refusals>,
        advertised: AgentAddresses,
    ) -> EnrolmentServer<Self> {
        let service = Self {
            identities,
            refusals,
            failures: Mutex::new(RateLimit::new(MAX_FAILURES)),
            advertised,
        };
        EnrolmentServer::new(service).max_decoding_message_size(MESSAGE_BYTES)
    }

    /// Runs the enrolment on a blocking thread, because it writes to disk.
    async fn issue_certificate(
        &self,
        applicant: Applicant,
        client: UnauthenticatedClient,
    ) -> Result<Result<IssuedCertificate, NotEnrolled>, Status> {
        let identities = Arc::clone(&self.identities);
        let apply = move || identities.enrol(&applicant, client.address, Timestamp::now());
        let applied = tokio::task::spawn_blocking(apply).await;
        applied.map_err(|_| Status::internal("internal error in the collector; its log says why"))
    }

    fn lock_failures(&self) -> MutexGuard<'_, RateLimit> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs a failed enrolment and returns the status for the client. A failure that is the
    /// client's fault counts against its rate limit.
    fn log_refusal(
        &self,
        client: UnauthenticatedClient,
        node: &str,
        refused: &NotEnrolled,
    ) -> Status {
        let (reason, status) = reason_and_status(refused);
        let why = error_chain(refused);
        if status.code() == Code::Internal {
            tracing::error!("{node:?} at {} cannot enrol: {why}", client.address);
        } else {
            self.lock_failures()
                .add(source(client.address), Instant::now());
            let more = format!("{node:?} wants to enrol: {why}");
            self.refusals.refuse(reason, client.address, more);
        }
        status
    }
}

#[tonic::async_trait]
impl Enrolment for Enrol {
    async fn enrol(
        &self,
        request: Request<v1::EnrolRequest>,
    ) -> Result<Response<v1::EnrolResponse>, Status> {
        let client = request.extensions().get::<UnauthenticatedClient>().copied();
        let client = client.ok_or_else(|| Status::internal("cannot identify the caller"))?;
        let from = source(client.address);
        if self.lock_failures().is_too_many(from, Instant::now()) {
            self.refusals
                .refuse(RefusalReason::TooManyFailures, client.address, "");
            return Err(Status::resource_exhausted(
                "too many attempts from this address failed: wait a minute",
            ));
        }

        let request = request.into_inner();
        let node: String = request.node.chars().take(MAX_NAME_BYTES).collect();
        let applicant = applicant(request).inspect_err(|status| {
            self.lock_failures().add(from, Instant::now());
            let (reason, more) = match status.code() {
                Code::Unauthenticated => (RefusalReason::Token, "the token is malformed"),
                _ => (RefusalReason::BadRequest, status.message()),
            };
            let more = format!("{node:?} wants to enrol: {more}");
            self.refusals.refuse(reason, client.address, more);
        })?;

        let issued = self.issue_certificate(applicant, client).await?;
        let issued = issued.map_err(|refused| self.log_refusal(client, &node, &refused))?;

        let credentials = v1::Credentials {
            chain: vec![issued.der],
            trust: vec![self.identities.ca().to_vec()],
        };
        Ok(Response::new(v1::EnrolResponse {
            credentials: Some(credentials),
            addresses: self.identities.all_member_addresses(&self.advertised),
            authority: Some(self.identities.authority()),
        }))
    }
}

/// Returns the refusal reason for the log and the status for the client.
fn reason_and_status(refused: &NotEnrolled) -> (RefusalReason, Status) {
    match refused {
        NotEnrolled::OtherCa
        | NotEnrolled::OtherNode { .. }
        | NotEnrolled::UnknownToken
        | NotEnrolled::ExpiredToken { .. }
        | NotEnrolled::UsedUpToken { .. }
        | NotEnrolled::RevokedToken { .. }
        | NotEnrolled::OtherCluster { .. } => {
            (RefusalReason::Token, Status::unauthenticated(BAD_TOKEN))
        }
        NotEnrolled::NameTaken { .. } | NotEnrolled::RevokedKey => (
            RefusalReason::Name,
            Status::failed_precondition(refused.to_string()),
        ),
        NotEnrolled::OtherAuthority { .. } => (
            RefusalReason::Authority,
            Status::failed_precondition(refused.to_string()),
        ),
        NotEnrolled::ReplacedCa { .. }
        | NotEnrolled::KnownCluster { .. }
        | NotEnrolled::TooMany
        | NotEnrolled::CollectorFull => (
            RefusalReason::Cluster,
            Status::failed_precondition(refused.to_string()),
        ),
        NotEnrolled::Identity(_) => (
            RefusalReason::BadRequest,
            Status::internal("the collector cannot enrol anybody now; its log says why"),
        ),
    }
}

/// Parses and validates the request. An error names the invalid field.
pub fn applicant(request: v1::EnrolRequest) -> Result<Applicant, Status> {
    let token: JoinToken = request
        .token
        .parse()
        .map_err(|_| Status::unauthenticated(BAD_TOKEN))?;

    let cluster = request
        .cluster
        .ok_or_else(|| Status::invalid_argument("cluster: it is missing"))?;
    check_name_length("cluster.id", &cluster.id)?;
    let id = ClusterId::new(cluster.id)
        .map_err(|bad| Status::invalid_argument(format!("cluster.id: {bad}")))?;
    check_name_length("cluster.name", &cluster.name)?;
    if cluster.name.contains(is_unprintable) {
        return Err(Status::invalid_argument("cluster.name: it is not one line"));
    }

    let node = parse_node_name("node", request.node)?;
    let nodelist = parse_nodelist(request.nodelist)?;
    if !nodelist.is_empty() && !nodelist.contains(&node) {
        return Err(Status::invalid_argument(format!(
            "nodelist: {} is not in it",
            node.as_str()
        )));
    }

    if let Some(authority) = &request.authority
        && !is_uuid(&authority.collector)
    {
        return Err(Status::invalid_argument(
            "authority.collector: it is not a lower-case UUID",
        ));
    }
    let key = ProvenKey::of_request(&request.certificate_request).map_err(|bad| {
        Status::invalid_argument(format!("certificate_request: {}", error_chain(&bad)))
    })?;
    Ok(Applicant {
        token,
        cluster: KnownCluster {
            id,
            name: cluster.name,
        },
        node,
        nodelist,
        key,
        authority: request.authority,
    })
}

/// Parses the node names of a cluster.
fn parse_nodelist(names: Vec<String>) -> Result<BTreeSet<NodeName>, Status> {
    if names.len() > MAX_NODES {
        return Err(Status::invalid_argument(format!(
            "nodelist: {} names are more than {MAX_NODES}",
            names.len()
        )));
    }
    let names = names
        .into_iter()
        .map(|name| parse_node_name("nodelist", name));
    names.collect()
}

/// Parses the request field `nodes`.
pub(crate) fn parse_node_names(names: &[String]) -> Result<Vec<NodeName>, Status> {
    names
        .iter()
        .map(|name| parse_node_name("nodes", name.clone()))
        .collect()
}

/// Parses a node name from the request field `field`.
pub(crate) fn parse_node_name(field: &str, name: String) -> Result<NodeName, Status> {
    check_name_length(field, &name)?;
    NodeName::new(name).map_err(|bad| Status::invalid_argument(format!("{field}: {bad}")))
}

/// Rejects a name that is too long to echo in errors and logs.
pub(crate) fn check_name_length(field: &str, name: &str) -> Result<(), Status> {
    if name.len() <= MAX_NAME_BYTES {
        return Ok(());
    }
    Err(Status::invalid_argument(format!(
        "{field}: {} bytes are more than {MAX_NAME_BYTES}",
        name.len()
    )))
}
