//! Proves to a collector that this node is the machine it claims to be.
//!
//! There are two proofs: a signature by the node's Proxmox VE key, and a file below `/etc/pve`,
//! which only a node of the running, quorate cluster can write. The other nodes read that file.

use facts::name::NodeName;
use proto::machine::{announced, signed_text};
use proto::token::Fingerprint;
use proto::v1::{FormerCertificate, MachineProof};
use rustls::SignatureScheme;
use rustls::crypto::ring::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::enrolled::NodeEnrolment;
use super::membership::{ClusterMembership, PVE_CA};
use crate::host::{Edit, Host, HostError};

const SCHEMES: [SignatureScheme; 2] = [
    SignatureScheme::RSA_PKCS1_SHA256,
    SignatureScheme::ECDSA_NISTP256_SHA256,
];

/// Signs the certificate request with the node's Proxmox VE key. Returns `None` if that key cannot
/// be read.
pub(super) fn prove(
    host: &Host,
    member: &ClusterMembership,
    collector_ca: &Fingerprint,
    request: &[u8],
) -> Option<MachineProof> {
    let own = format!("etc/pve/nodes/{}/pve-ssl", member.node);
    let certificate: CertificateDer<'static> = read(host, &format!("{own}.pem"))?;
    let ca: CertificateDer<'static> = read(host, PVE_CA)?;
    let key: PrivateKeyDer<'static> = read(host, &format!("{own}.key"))?;
    Some(MachineProof {
        certificate: certificate.to_vec(),
        ca: ca.to_vec(),
        signature: sign(&key, member, collector_ca, request)?,
    })
}

/// Signs the request with the key of the node's current or expired enrolment with this collector.
pub(super) fn prove_former(
    known: &NodeEnrolment,
    member: &ClusterMembership,
    collector_ca: &Fingerprint,
    request: &[u8],
) -> Option<FormerCertificate> {
    let kept = known.load_files().ok()?;
    Some(FormerCertificate {
        certificate: kept.chain.first()?.to_vec(),
        signature: sign(&kept.key().ok()?, member, collector_ca, request)?,
    })
}

fn sign(
    key: &PrivateKeyDer<'static>,
    member: &ClusterMembership,
    collector_ca: &Fingerprint,
    request: &[u8],
) -> Option<Vec<u8>> {
    let (cluster, node) = (member.cluster.as_str(), member.node.as_str());
    let text = signed_text(collector_ca, cluster, node, request);
    let signer = any_supported_type(key).ok()?.choose_scheme(&SCHEMES)?;
    signer.sign(text.as_bytes()).ok()
}

fn read<T: PemObject>(host: &Host, path: &str) -> Option<T> {
    let text = host.read(path).ok()??;
    T::from_pem_slice(text.text.as_bytes()).ok()
}

/// Records the certificate request in a file below `/etc/pve`, where the other nodes can confirm
/// it.
pub(super) fn announce(host: &Host, node: &NodeName, request: &[u8]) -> Result<(), HostError> {
    let text = announced(request).into_bytes();
    host.edit(&path(node), move |_| (Edit::Write(text), ()))
}

pub(super) fn withdraw(host: &Host, node: &NodeName) -> Result<(), HostError> {
    host.edit(&path(node), |_| (Edit::Remove, ()))
}

/// Reads the certificate request announcement that `node` left below `/etc/pve`, if any.
pub(crate) fn announced_by(host: &Host, node: &NodeName) -> Result<Option<String>, HostError> {
    let text = host.read(&path(node))?;
    Ok(text.map(|text| text.text.trim().to_owned()))
}

fn path(node: &NodeName) -> String {
    format!("etc/pve/priv/quorate/joining-{node}")
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::process::Command;

    use ring::signature::{RSA_PKCS1_2048_8192_SHA256, UnparsedPublicKey};
    use x509_parser::prelude::{FromDer as _, X509Certificate};

    use super::*;
    use crate::host::Timeouts;
    use crate::identity::membership::NodeClaim;
    use crate::identity::testing::node;

    const SELF_SIGNED: &str = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=pve-01 -keyout pve-ssl.key -out pve-ssl.pem";

    /// The test key is an RSA key written by openssl, like the ones that Proxmox VE creates.
    #[test]
    #[ignore = "needs openssl"]
    fn node_signs_with_its_proxmox_key() {
        let root = tempfile::tempdir().unwrap();
        node(root.path(), "pve-01\n");
        let dir = root.path().join("etc/pve/nodes/pve-01");
        std::fs::create_dir_all(&dir).unwrap();
        let mut made = Command::new("sh");
        made.args(["-c", SELF_SIGNED]).current_dir(&dir);
        assert!(made.output().unwrap().status.success());
        let host = Host::live_below(root.path(), &Timeouts::new(Timeouts::FOR_REPORT));
        let member =
            ClusterMembership::read(&host, Path::new("/nowhere"), &NodeClaim::default()).unwrap();

        let proof = prove(&host, &member, &[7; 32], b"request").unwrap();
        let (_, certificate) = X509Certificate::from_der(&proof.certificate).unwrap();
        let key = &certificate.public_key().subject_public_key.data;
        let text = signed_text(&[7; 32], member.cluster.as_str(), "pve-01", b"request");
        let key = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key);
        key.verify(text.as_bytes(), &proof.signature).unwrap();

        announce(&host, &member.node, b"request").unwrap();
        let seen = announced_by(&host, &member.node).unwrap();
        assert_eq!(seen, Some(announced(b"request")));
        withdraw(&host, &member.node).unwrap();
        assert_eq!(announced_by(&host, &member.node).unwrap(), None);
    }
}
