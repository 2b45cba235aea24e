//! Verifies that a joining node is the machine it claims to be.
//!
//! The node signs with its Proxmox VE node key, which the cluster's own CA certifies. The collector
//! learns that CA from the first node that joins.
//!
//! Validity periods are ignored: Proxmox VE works with expired certificates, and a node that was
//! offline must be able to join.

use std::time::Duration;

use facts::identity::Identity;
use proto::machine::signed_text;
use proto::token::Fingerprint;
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use webpki::ring::{ECDSA_P256_SHA256, RSA_PKCS1_2048_8192_SHA256};
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};
use x509_parser::prelude::{FromDer as _, X509Certificate};

const ALGORITHMS: [&dyn SignatureVerificationAlgorithm; 2] =
    [RSA_PKCS1_2048_8192_SHA256, ECDSA_P256_SHA256];

/// A node's proof of its machine's identity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MachineProof {
    pub certificate: CertificateDer<'static>,
    /// The cluster's CA, as the node knows it.
    pub ca: CertificateDer<'static>,
    pub signature: Vec<u8>,
}

/// The data that a joining node signs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Joining<'a> {
    pub(super) collector_ca: Fingerprint,
    pub(super) cluster: &'a str,
    pub(super) node: &'a str,
    pub(super) request: &'a [u8],
}

/// A node's proof that it held an earlier certificate of this collector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FormerProof {
    pub certificate: CertificateDer<'static>,
    pub signature: Vec<u8>,
}

#[derive(Debug, thiserror::Error)]
pub enum NotTheMachine {
    #[error("it did not sign with a Proxmox VE node key")]
    NoProof,
    #[error("its Proxmox VE CA differs from the known CA of its cluster")]
    OtherCa,
    #[error("cannot read its Proxmox VE certificate")]
    Unreadable,
    #[error("its Proxmox VE certificate does not prove its identity")]
    Unproven(#[source] webpki::Error),
}

/// Verifies a joining node's proof of identity. `known` is the cluster's Proxmox VE CA, if the
/// collector has learned it.
pub(super) fn check(
    proof: Option<&MachineProof>,
    known: Option<&CertificateDer<'_>>,
    joining: Joining<'_>,
) -> Result<(), NotTheMachine> {
    let proof = proof.ok_or(NotTheMachine::NoProof)?;
    if known.is_some_and(|known| *known != proof.ca) {
        return Err(NotTheMachine::OtherCa);
    }
    let began = began(&proof.certificate).ok_or(NotTheMachine::Unreadable)?;
    let name = ServerName::try_from(joining.node).map_err(|_| NotTheMachine::Unreadable)?;
    vouches(proof, &name, began, joining).map_err(NotTheMachine::Unproven)
}

/// Returns the machine's former identity, proven by a certificate from one of `cas`.
///
/// The certificate may be expired, or unknown here because it is newer than a restored backup.
pub(super) fn former_name(
    proof: &FormerProof,
    cas: &[CertificateDer<'_>],
    joining: Joining<'_>,
) -> Option<Identity> {
    let anchors = cas.iter().map(|ca| anchor_from_trusted_cert(ca).ok());
    let anchors: Vec<_> = anchors.collect::<Option<_>>()?;
    let certificate = EndEntityCert::try_from(&proof.certificate).ok()?;
    let began = began(&proof.certificate)?;
    let usage = KeyUsage::client_auth();
    let verified =
        certificate.verify_for_usage(&ALGORITHMS, &anchors, &[], began, usage, None, None);
    verified.ok()?;
    has_signed(&certificate, &proof.signature, joining).ok()?;
    Identity::parse(certificate.valid_uri_names().next()?).ok()
}

fn vouches(
    proof: &MachineProof,
    name: &ServerName<'_>,
    began: UnixTime,
    joining: Joining<'_>,
) -> Result<(), webpki::Error> {
    let anchor = anchor_from_trusted_cert(&proof.ca)?;
    let certificate = EndEntityCert::try_from(&proof.certificate)?;
    let usage = KeyUsage::server_auth();
    certificate.verify_for_usage(&ALGORITHMS, &[anchor], &[], began, usage, None, None)?;
    certificate.verify_is_valid_for_subject_name(name)?;
    has_signed(&certificate, &proof.signature, joining)
}

/// Verifies that this certificate's key signed the node's request.
fn has_signed(
    certificate: &EndEntityCert<'_>,
    signature: &[u8],
    joining: Joining<'_>,
) -> Result<(), webpki::Error> {
    let text = signed_text(
        &joining.collector_ca,
        joining.cluster,
        joining.node,
        joining.request,
    );
    let signed = ALGORITHMS
        .into_iter()
        .map(|algorithm| certificate.verify_signature(algorithm, text.as_bytes(), signature));
    // The signature is valid if any algorithm accepts it; those for other key types always fail.
    let answer = signed.reduce(|first, second| first.or(second));
    answer.unwrap_or(Err(webpki::Error::InvalidSignatureForPublicKey))
}

/// Returns the start of the certificate's validity period.
fn began(der: &CertificateDer<'_>) -> Option<UnixTime> {
    let (_, certificate) = X509Certificate::from_der(der).ok()?;
    let seconds = certificate.validity().not_before.timestamp();
    let since_1970 = Duration::from_secs(u64::try_from(seconds).ok()?);
    Some(UnixTime::since_unix_epoch(since_1970))
}
