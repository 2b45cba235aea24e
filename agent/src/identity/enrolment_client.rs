//! Single requests to a collector: enrol with a token, renew the certificate, or get a token for
//! the cluster. Answers are untrusted input and are validated before anything is stored.

use std::sync::Arc;
use std::time::Duration;

use facts::identity::{Identity, is_uuid};
use facts::name::NodeName;
use jiff::Timestamp;
use proto::dial::{DialError, dial, tls_error};
use proto::tls::{self, PeerCertificates, TlsError};
use proto::token::{BadToken, JoinToken};
use proto::v1::enrolment_client::EnrolmentClient;
use proto::v1::fleet_client::FleetClient;
use proto::v1::{self, EnrolRequest, Software};
use rustls::CertificateError;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::certificate::NoCertificate;
use super::enrolled::{
    Authority, EnrolledError, EnrolmentFiles, EnrolmentJson, NodeEnrolment, certificates,
    check_trust,
};
use super::membership::ClusterMembership;
use super::request::CertificateRequest;
use crate::host::HostError;

/// The time limit from request to response. Connecting has its own deadline.
const DEADLINE: Duration = Duration::from_secs(20);
/// Maximum number of addresses accepted in a collector's answer.
const MAX_ADDRESSES: usize = 16;

/// An error from a request to a collector.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExchangeError {
    #[error(transparent)]
    Token(#[from] BadToken),
    #[error("{address} is not HOST or HOST:PORT")]
    Address { address: String },
    #[error(
        "the token does not match the collector at {address}, and was not sent. Check the address; if the \
         collector has a new CA, create a new token"
    )]
    OtherCollector { address: String },
    #[error(
        "the certificate of the collector at {address} is not valid at this node's time ({now:.0}): check the \
         clocks of both machines"
    )]
    Clock { address: String, now: Timestamp },
    #[error(
        "cannot reach the collector at {address}. Check that it runs, and that no firewall blocks the port. The \
         port is open only while a token is valid (`quorate-collector token create`)"
    )]
    NoAnswer { address: String, source: DialError },
    #[error("cannot reach the collector")]
    NotReached { source: DialError },
    #[error("the collector at {address} did not answer within {} s", DEADLINE.as_secs())]
    Late { address: String },
    #[error("the collector refuses the token: {why}")]
    Refused { why: String },
    #[error("the collector refuses: {why}")]
    NotNow { why: String },
    #[error(
        "cannot write this node's join request to /etc/pve: join again once the cluster has quorum. The collector says: {why}"
    )]
    NotAnnounced { why: String, source: HostError },
    #[error("the collector could not answer")]
    Failed { source: Status },
    #[error("cannot create the key")]
    Key { source: rcgen::Error },
    #[error("the collector's answer is invalid")]
    Answer {
        #[source]
        what: BadAnswer,
    },
    #[error("saving the certificate was aborted")]
    BrokeOff,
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
    #[error(
        "its certificate is valid from {from:.0} to {to:.0}, and this node's clock says {now:.0}"
    )]
    NotNow {
        from: Timestamp,
        to: Timestamp,
        now: Timestamp,
    },
}

impl From<BadAnswer> for ExchangeError {
    fn from(what: BadAnswer) -> Self {
        Self::Answer { what }
    }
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
        capabilities: Vec::new(),
    }
}

/// Signatures that prove to the collector which machine is enrolling.
#[derive(Debug)]
pub(super) struct MachineProofs {
    pub(super) machine: Option<v1::MachineProof>,
    pub(super) former: Option<v1::FormerCertificate>,
}

/// Exchanges the token for a certificate and returns the files to store. `known` identifies the
/// collector that this node is currently enrolled with, if any.
pub(super) async fn enrol(
    invitation: &Invitation,
    member: &ClusterMembership,
    request: CertificateRequest,
    proofs: MachineProofs,
    known: Option<&Authority>,
    now: Timestamp,
) -> Result<EnrolmentFiles, ExchangeError> {
    let tls = tls::stranger(invitation.token.ca())?;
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
        machine: proofs.machine,
        former: proofs.former,
    };
    let ask = async |address: &str| {
        let mut client = EnrolmentClient::new(connect(address, tls.clone(), now).await?);
        in_time(address, client.enrol(request.clone())).await
    };
    let mut answer = ask(&invitation.address).await;
    if let Ok(Err(status)) = &answer {
        for decider in proto::redirect::addresses(status) {
            answer = ask(&decider).await;
            if answer.is_ok() {
                break;
            }
        }
    }
    let answer = answer?.map_err(refused)?;
    let kept = check_answer(answer.into_inner(), key_pem, member)?;
    check(&kept, now)?;
    Ok(kept)
}

/// Requests a certificate for a new key, authenticated by the current certificate. Returns the
/// files to store.
pub(super) async fn renew(
    channel: Channel,
    enrolled: &NodeEnrolment,
    about: EnrolmentJson,
    shown: &PeerCertificates,
    now: Timestamp,
) -> Result<EnrolmentFiles, ExchangeError> {
    let made = CertificateRequest::make().map_err(|source| ExchangeError::Key { source });
    let CertificateRequest { key_pem, der } = made?;
    let request = v1::RenewRequest {
        certificate_request: der,
    };
    let mut client = FleetClient::new(channel);
    let address = enrolled.addresses.first().cloned().unwrap_or_default();
    let answer = in_time(&address, client.renew(request)).await?;
    let answer = answer.map_err(|source| ExchangeError::Failed { source })?;
    let credentials = answer.into_inner().credentials;
    let kept = from_credentials(credentials, key_pem, about)?;
    check(&kept, now)?;
    check_trust(&kept.trust, shown)?;
    Ok(kept)
}

/// A token that lets the other nodes of the cluster enrol, with its expiry time.
#[derive(Debug)]
pub(super) struct ClusterToken {
    pub(super) token: String,
    pub(super) not_after: Timestamp,
    pub(super) enrolment_addresses: Vec<String>,
}

pub(super) async fn cluster_token(
    channel: Channel,
    address: &str,
    nodelist: &[NodeName],
) -> Result<ClusterToken, ExchangeError> {
    let request = v1::ClusterTokenRequest {
        nodelist: nodelist.iter().map(ToString::to_string).collect(),
    };
    let mut client = FleetClient::new(channel);
    let answer = in_time(address, client.cluster_token(request)).await?;
    let answer = answer.map_err(|source| ExchangeError::Failed { source })?;
    let v1::ClusterTokenResponse {
        token,
        not_after_unix_s,
        enrolment_addresses,
    } = answer.into_inner();
    token.parse::<JoinToken>()?;
    let not_after = Timestamp::from_second(not_after_unix_s);
    let not_after = not_after.map_err(|_| BadAnswer::Word {
        what: "the token's expiry time",
        word: not_after_unix_s.to_string(),
    })?;
    Ok(ClusterToken {
        token,
        not_after,
        enrolment_addresses: addresses(enrolment_addresses)?,
    })
}

/// Connects to the first collector address that answers, using this node's certificate.
pub(super) async fn connect_enrolled(
    enrolled: &NodeEnrolment,
    now: Timestamp,
) -> Result<(String, Channel), ExchangeError> {
    let mut failed = ExchangeError::from(BadAnswer::Missing("every address"));
    for address in &enrolled.addresses {
        match dial(address, enrolled.tls()?).await {
            Ok(channel) => return Ok((address.clone(), channel)),
            Err(error) if is_clock(&error) => failed = clock(address, now),
            Err(source) => failed = ExchangeError::NotReached { source },
        }
    }
    Err(failed)
}

async fn connect(
    address: &str,
    tls: rustls::ClientConfig,
    now: Timestamp,
) -> Result<Channel, ExchangeError> {
    let dialled = dial(address, Arc::new(tls)).await;
    dialled.map_err(|error| classify_dial_error(address, error, now))
}

async fn in_time<T>(address: &str, answer: impl Future<Output = T>) -> Result<T, ExchangeError> {
    let answer = tokio::time::timeout(DEADLINE, answer).await;
    answer.map_err(|_| ExchangeError::Late {
        address: address.to_owned(),
    })
}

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
    let about = EnrolmentJson {
        addresses: addresses(announced)?,
        cluster: member.cluster.clone(),
        cluster_name: member.cluster_name.clone(),
        node: member.node.clone(),
        authority,
    };
    from_credentials(credentials, key_pem, about)
}

fn from_credentials(
    credentials: Option<v1::Credentials>,
    key_pem: String,
    about: EnrolmentJson,
) -> Result<EnrolmentFiles, ExchangeError> {
    let credentials = credentials.ok_or(BadAnswer::Missing("the certificate"))?;
    Ok(EnrolmentFiles {
        key_pem,
        chain: certificates(&credentials.chain),
        trust: certificates(&credentials.trust),
        about,
    })
}

/// Checks that the certificate names this node, matches the key and is valid now.
fn check(kept: &EnrolmentFiles, now: Timestamp) -> Result<(), BadAnswer> {
    let leaf = kept.leaf()?;
    let wanted = Identity::node(kept.about.cluster.clone(), kept.about.node.clone());
    if leaf.uris != [wanted.to_string()] {
        let found = leaf.uris;
        return Err(BadAnswer::OtherName { wanted, found });
    }
    kept.tls().map_err(BadAnswer::OtherKey)?;
    let (from, to) = (leaf.not_before, leaf.not_after);
    if now < from || to <= now {
        return Err(BadAnswer::NotNow { from, to, now });
    }
    Ok(())
}

fn addresses(announced: Vec<String>) -> Result<Vec<String>, BadAnswer> {
    if announced.is_empty() {
        return Err(BadAnswer::Missing("the collector's address"));
    }
    let makes_sense = |address: &String| {
        address
            .rsplit_once(':')
            .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
    };
    match announced.iter().find(|address| !makes_sense(address)) {
        Some(address) => Err(BadAnswer::Word {
            what: "the address",
            word: address.clone(),
        }),
        None => Ok(announced.into_iter().take(MAX_ADDRESSES).collect()),
    }
}

fn refused(status: Status) -> ExchangeError {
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
fn classify_dial_error(address: &str, error: DialError, now: Timestamp) -> ExchangeError {
    if is_clock(&error) {
        return clock(address, now);
    }
    let is_other = matches!(tls_cause(&error), Some(CertificateError::UnknownIssuer));
    let address = address.to_owned();
    match error {
        DialError::Address { address } => ExchangeError::Address { address },
        DialError::Connect { .. } if is_other => ExchangeError::OtherCollector { address },
        source => ExchangeError::NoAnswer { address, source },
    }
}

fn is_clock(error: &DialError) -> bool {
    matches!(
        tls_cause(error),
        Some(
            CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. }
        )
    )
}

fn clock(address: &str, now: Timestamp) -> ExchangeError {
    ExchangeError::Clock {
        address: address.to_owned(),
        now,
    }
}

/// Returns the error in the peer's certificate, if that was the cause.
fn tls_cause(error: &DialError) -> Option<&CertificateError> {
    match tls_error(error)? {
        rustls::Error::InvalidCertificate(why) => Some(why),
        _ => None,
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
    match text.rsplit_once(':') {
        Some((host, port)) if !text.ends_with(']') => {
            let is_number = !host.is_empty() && port.parse::<u16>().is_ok();
            is_number.then(|| text.to_owned()).ok_or_else(bad)
        }
        _ => Ok(format!("{text}:{port}")),
    }
}

#[cfg(test)]
mod tests;
