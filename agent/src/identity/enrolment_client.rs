//! The request that exchanges a token for a certificate. The answer is untrusted input, and is
//! validated before anything is stored.

use std::sync::Arc;
use std::time::Duration;

use facts::name::identity::{Identity, is_uuid};
use proto::dial::{DialError, dial, is_host_and_port, tls_error};
use proto::hex::to_hex;
use proto::tls::{self, TlsError};
use proto::token::{JoinToken, fingerprint};
use proto::v1::enrolment_client::EnrolmentClient;
use proto::v1::{self, EnrolRequest, Software};
use rustls::CertificateError;
use rustls::Error::InvalidCertificate;
use tonic::{Code, Status};

use super::certificate::{NoCertificate, uris};
use super::enrolled::{Authority, EnrolledError, EnrolmentFiles, EnrolmentJson, certificates};
use super::membership::ClusterMembership;
use super::request::CertificateRequest;

/// The time limit from request to response. Connecting has its own deadline.
const DEADLINE: Duration = Duration::from_secs(20);
/// Maximum number of addresses accepted in a collector's answer.
const MAX_ADDRESSES: usize = 16;

/// An error from a request to a collector.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExchangeError {
    #[error("{address} is not HOST or HOST:PORT")]
    Address { address: String },
    #[error(
        "the token does not match the collector at {address}, and was not sent. Check the address; if the \
         collector has a new CA, create a new token"
    )]
    OtherCollector { address: String },
    #[error(
        "cannot reach the collector at {address}. Check that it runs, and that no firewall blocks the port. The \
         port is open only while a token is valid (`quorate-collector add token`)"
    )]
    NoAnswer { address: String, source: DialError },
    #[error("the collector at {address} did not answer within {} s", DEADLINE.as_secs())]
    Late { address: String },
    #[error("the collector refuses the token: {why}")]
    Refused { why: String },
    #[error("the collector refuses: {why}")]
    NotNow { why: String },
    #[error("the collector could not answer")]
    Failed { source: Status },
    #[error("cannot create the key")]
    Key { source: rcgen::Error },
    #[error("the collector's answer is invalid")]
    Answer(#[from] BadAnswer),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Enrolled(#[from] EnrolledError),
}

/// A defect in a collector's answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BadAnswer {
    #[error("{0} is missing")]
    Missing(&'static str),
    #[error("{what} {word:?} is invalid")]
    Word { what: &'static str, word: String },
    #[error("cannot read its certificate")]
    Certificate(#[from] NoCertificate),
    #[error(
        "its certificate is for {}, not for {wanted}",
        facts::name::enumerated(found)
    )]
    OtherName {
        wanted: Identity,
        found: Vec<String>,
    },
    #[error("cannot use its certificates with this node's key")]
    OtherKey(#[source] TlsError),
}

/// The address and the token that a node joins with.
#[derive(Debug)]
pub(crate) struct Invitation {
    /// HOST:PORT at which the collector accepts enrolment requests.
    pub(crate) address: String,
    pub(crate) token: JoinToken,
}

/// Returns this program's version information, which is sent to the collector.
pub(crate) fn software() -> Software {
    Software {
        version: env!("CARGO_PKG_VERSION").to_owned(),
    }
}

/// Exchanges the token for a certificate and returns the files to store. `known` identifies the
/// collector that this node is currently enrolled with, if any.
pub(super) async fn enrol(
    invitation: &Invitation,
    member: &ClusterMembership,
    request: CertificateRequest,
    known: Option<&Authority>,
) -> Result<EnrolmentFiles, ExchangeError> {
    let tls = tls::unauthenticated_client(invitation.token.ca())?;
    let CertificateRequest { key_pem, der } = request;
    let request = EnrolRequest {
        token: invitation.token.to_text(),
        cluster: Some(v1::Cluster {
            id: member.cluster.to_string(),
            name: member.cluster_name.clone(),
        }),
        node: member.node.to_string(),
        certificate_request: der,
        nodelist: member.nodelist.iter().map(ToString::to_string).collect(),
        agent: Some(software()),
        authority: known.cloned().map(v1::Authority::from),
    };

    let address = invitation.address.clone();
    let channel = dial(&address, Arc::new(tls))
        .await
        .map_err(|error| error_from_dial(&address, error))?;
    let mut client = EnrolmentClient::new(channel);
    let Ok(answer) = tokio::time::timeout(DEADLINE, client.enrol(request)).await else {
        return Err(ExchangeError::Late { address });
    };

    check_answer(
        answer.map_err(error_from_status)?.into_inner(),
        key_pem,
        member,
    )
}

/// Checks that the answer is complete, and that its certificate names this node and matches the key.
fn check_answer(
    answer: v1::EnrolResponse,
    key_pem: String,
    member: &ClusterMembership,
) -> Result<EnrolmentFiles, ExchangeError> {
    let v1::EnrolResponse {
        credentials,
        addresses: announced,
        authority,
    } = answer;
    let authority = Authority::from(authority.ok_or(BadAnswer::Missing("the authority"))?);
    if !is_uuid(&authority.collector) {
        let (what, word) = ("the collector's id", authority.collector);
        return Err(BadAnswer::Word { what, word }.into());
    }

    let credentials = credentials.unwrap_or_default();
    let own = credentials
        .chain
        .first()
        .ok_or(BadAnswer::Missing("the certificate"))?;
    let found = uris(own).map_err(BadAnswer::from)?;
    let wanted = Identity::node(member.cluster.clone(), member.node.clone());
    if found != [wanted.to_string()] {
        return Err(BadAnswer::OtherName { wanted, found }.into());
    }

    let about = EnrolmentJson {
        certificate: to_hex(&fingerprint(own)),
        addresses: check_addresses(announced)?,
        cluster: member.cluster.clone(),
        cluster_name: member.cluster_name.clone(),
        node: member.node.clone(),
        authority,
    };
    let files = EnrolmentFiles {
        key_pem,
        chain: certificates(&credentials.chain),
        trust: certificates(&credentials.trust),
        about,
    };
    files.tls().map_err(BadAnswer::OtherKey)?;
    Ok(files)
}

/// Checks that the collector announced at least one address, and each as `HOST:PORT`.
fn check_addresses(mut announced: Vec<String>) -> Result<Vec<String>, BadAnswer> {
    if announced.is_empty() {
        return Err(BadAnswer::Missing("the collector's address"));
    }
    if let Some(address) = announced.iter().find(|address| !is_host_and_port(address)) {
        return Err(BadAnswer::Word {
            what: "the address",
            word: address.clone(),
        });
    }

    announced.truncate(MAX_ADDRESSES);
    Ok(announced)
}

fn error_from_status(status: Status) -> ExchangeError {
    let message = status.message().trim_end_matches('.');
    match status.code() {
        Code::Unauthenticated => ExchangeError::Refused {
            why: message.to_owned(),
        },
        Code::FailedPrecondition | Code::InvalidArgument | Code::PermissionDenied => {
            ExchangeError::NotNow {
                why: message.to_owned(),
            }
        }
        _ => ExchangeError::Failed { source: status },
    }
}

/// Classifies the failure of an unauthenticated connection by its root cause.
fn error_from_dial(address: &str, error: DialError) -> ExchangeError {
    let is_other_ca = matches!(
        tls_error(&error),
        Some(InvalidCertificate(CertificateError::UnknownIssuer))
    );
    let address = address.to_owned();
    match error {
        DialError::Address { address } => ExchangeError::Address { address },
        DialError::Connect { .. } if is_other_ca => ExchangeError::OtherCollector { address },
        source => ExchangeError::NoAnswer { address, source },
    }
}

/// Turns `HOST`, `HOST:PORT` or an IPv6 address into an address with a port.
pub(crate) fn with_port(text: &str, port: u16) -> Result<String, ExchangeError> {
    let bad = || ExchangeError::Address {
        address: text.to_owned(),
    };
    if text.is_empty() || text.contains(char::is_whitespace) || text.contains('/') {
        return Err(bad());
    }

    if text.parse::<std::net::Ipv6Addr>().is_ok() {
        return Ok(format!("[{text}]:{port}"));
    }
    if !text.contains(':') || text.ends_with(']') {
        return Ok(format!("{text}:{port}"));
    }
    if !is_host_and_port(text) {
        return Err(bad());
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests;
