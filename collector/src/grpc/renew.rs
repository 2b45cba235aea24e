//! Certificate renewal and join file tokens for enrolled nodes. The Fleet service calls these.

use facts::identity::{ClusterId, Role};
use facts::text::error_chain;
use jiff::Timestamp;
use proto::v1;
use tonic::Status;

use crate::addresses::AgentAddresses;
use crate::authorization::peer::Peer;
use crate::grpc::enrol::{credentials, nodelist};
use crate::identity::Identities;
use crate::identity::ca::ProvenKey;
use crate::identity::certificate::NotRenewed;
use crate::identity::token::TokenError;

const NOT_NOW: &str = "the collector cannot do this now; its log says why";

/// Implements `Fleet.Renew`. The certificate is for the calling node, whatever name the request
/// contains. Blocks on disk writes.
pub fn renew(
    identities: &Identities,
    peer: &Peer,
    request: &v1::RenewRequest,
    now: Timestamp,
) -> Result<v1::RenewResponse, Status> {
    node_of(peer)?;
    let key = ProvenKey::of_request(&request.certificate_request).map_err(|bad| {
        Status::invalid_argument(format!("certificate_request: {}", error_chain(&bad)))
    })?;
    let issued = identities.renew(peer, &key, now);
    let issued = issued.map_err(|error| match error {
        NotRenewed::NotLiving | NotRenewed::Left => Status::permission_denied(error.to_string()),
        NotRenewed::TooOften(_) => Status::resource_exhausted(error.to_string()),
        NotRenewed::Identity(_) => {
            tracing::error!("{} cannot renew: {}", peer.identity, error_chain(&error));
            Status::internal(NOT_NOW)
        }
    })?;
    let credentials = credentials(identities, issued).map_err(|error| {
        tracing::error!("{} cannot renew: {}", peer.identity, error_chain(&error));
        Status::internal(NOT_NOW)
    })?;
    Ok(v1::RenewResponse {
        credentials: Some(credentials),
    })
}

/// Implements `Fleet.ClusterToken`: creates a token for the calling node's cluster. Blocks on disk
/// writes, as [`renew`] does.
pub fn cluster_token(
    identities: &Identities,
    advertised: &AgentAddresses,
    peer: &Peer,
    request: v1::ClusterTokenRequest,
    now: Timestamp,
) -> Result<v1::ClusterTokenResponse, Status> {
    let cluster = node_of(peer)?;
    let names = nodelist(request.nodelist)?;
    if !peer
        .identity
        .node_name()
        .is_some_and(|own| names.contains(&own))
    {
        return Err(Status::invalid_argument(format!(
            "nodelist: {} itself is not in it",
            peer.identity.name().as_str()
        )));
    }
    let new = identities.make_cluster_token(peer, cluster, now);
    let new = new.map_err(|error| match error {
        TokenError::NotLiving | TokenError::NotListed => {
            Status::permission_denied(error.to_string())
        }
        TokenError::TooOften(_) => Status::resource_exhausted(error.to_string()),
        _ => {
            tracing::error!(
                "{} cannot have a token: {}",
                peer.identity,
                error_chain(&error)
            );
            Status::internal(NOT_NOW)
        }
    })?;
    Ok(v1::ClusterTokenResponse {
        token: new.token.to_text(),
        not_after_unix_s: new.not_after.as_second(),
        enrolment_addresses: advertised.enrolment.clone(),
    })
}

fn node_of(peer: &Peer) -> Result<&ClusterId, Status> {
    let cluster = peer.identity.cluster();
    cluster
        .filter(|_| peer.identity.role() == Role::Node)
        .ok_or_else(|| Status::permission_denied("only a node can call this"))
}
