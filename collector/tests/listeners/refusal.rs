//! Tests of refusals on the listener for agents and people.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use facts::name::NodeName;
use facts::name::identity::{Identity, Role};
use jiff::Timestamp;
use proto::dial::dial;
use proto::tls::{ALPN, provider, roots};
use proto::v1;
use proto::v1::checks_client::ChecksClient;
use quorate_collector::CONNECTION_CLOSED;
use quorate_collector::access::identity::Identities;
use quorate_collector::access::permission::refusal::RefusalReason;
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use tonic::Status;

use crate::fixture::{ClientCert, Fixture};
use crate::wait::wait_until;

/// Makes one call. In TLS 1.3 the client finishes its handshake before the server checks the
/// certificate, so only a call shows a refusal.
async fn ask(fixture: &Fixture, tls: Arc<ClientConfig>) -> Result<(), Status> {
    let channel = dial(&fixture.fleet.to_string(), tls)
        .await
        .map_err(|error| Status::unavailable(error.to_string()))?;
    let maintenances = v1::ListMaintenancesRequest::default();
    ChecksClient::new(channel)
        .list_maintenances(maintenances)
        .await?;
    Ok(())
}

/// Returns credentials that `identities` issued at time `at` and that trust the CAs of `trust`.
fn person(identities: &Identities, trust: &Identities, at: Timestamp) -> ClientCert {
    let name = NodeName::new("anna").unwrap();
    let identity = Identity::person(None, Role::Operator, name).unwrap();
    let (issued, key) = identities.add_person(&identity, at).unwrap();
    ClientCert {
        chain: vec![CertificateDer::from(issued.der)],
        key: key.serialize_der(),
        trust: vec![trust.ca().clone()],
    }
}

#[tokio::test]
async fn client_without_certificate_is_refused() {
    let fixture = Fixture::open().await;
    let good = fixture.agent("pve-01").await;
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots(&good.trust).unwrap())
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN.to_vec()];
    ask(&fixture, Arc::new(config)).await.unwrap_err();
    let line = fixture.log.refused(RefusalReason::NoCertificate).await;
    assert!(line.contains("127.0.0.1:"), "{line}");
    fixture.assert_serves(&good).await;
}

#[tokio::test]
async fn a_certificate_of_another_ca_is_refused() {
    let fixture = Fixture::open().await;
    let good = fixture.agent("pve-01").await;
    let elsewhere = tempfile::tempdir().unwrap();
    let other = Identities::init(elsewhere.path(), &[], Timestamp::now()).unwrap();
    let cert = person(&other, &fixture.identities, Timestamp::now());
    ask(&fixture, cert.config()).await.unwrap_err();
    fixture.log.refused(RefusalReason::OtherCa).await;
    fixture.assert_serves(&good).await;
}

#[tokio::test]
async fn an_expired_certificate_is_refused() {
    let fixture = Fixture::open().await;
    let good = fixture.agent("pve-01").await;
    let long_ago = Timestamp::now() - Duration::from_secs(366 * 86_400);
    let cert = person(&fixture.identities, &fixture.identities, long_ago);
    ask(&fixture, cert.config()).await.unwrap_err();
    fixture.log.refused(RefusalReason::Expired).await;
    fixture.assert_serves(&good).await;
}

/// A certificate can be signed by the CA but not recorded if the CA key was stolen, or an older
/// database was restored.
#[tokio::test]
async fn unrecorded_certificate_is_refused() {
    let fixture = Fixture::open().await;
    let good = fixture.agent("pve-01").await;
    let stolen = tempfile::tempdir().unwrap();
    drop(Identities::init(stolen.path(), &[], Timestamp::now()).unwrap());
    for file in ["ca/key.pem", "ca/certificate.pem"] {
        std::fs::copy(fixture.state.path().join(file), stolen.path().join(file)).unwrap();
    }
    let database = rusqlite::Connection::open(stolen.path().join("collector.db")).unwrap();
    let theirs = fixture.state.path().join("collector.db");
    let copied = database.execute_batch(&format!(
        "ATTACH '{}' AS theirs; UPDATE main.collector SET ca = (SELECT ca FROM theirs.collector);",
        theirs.display()
    ));
    copied.unwrap();
    let forger = Identities::open(stolen.path()).unwrap();
    let cert = person(&forger, &fixture.identities, Timestamp::now());
    ask(&fixture, cert.config()).await.unwrap_err();
    fixture.log.refused(RefusalReason::NotGivenOut).await;
    fixture.assert_serves(&good).await;
}

#[tokio::test]
async fn revoked_node_is_disconnected_and_cannot_reconnect() {
    let fixture = Fixture::open().await;
    let good = fixture.agent("pve-01").await;
    let bad = fixture.agent("pve-02").await;
    let mut open = fixture.stream(&bad).await.unwrap();
    let mut other = fixture.stream(&good).await.unwrap();
    let now = Timestamp::now();
    fixture.identities.revoke_node("pve-02", None, now).unwrap();
    open.ended().await;
    let line = fixture.log.refused(RefusalReason::Revoked).await;
    assert!(line.contains(CONNECTION_CLOSED), "{line}");

    ask(&fixture, bad.config()).await.unwrap_err();
    wait_until("the second refusal", async || {
        (fixture.log.count(RefusalReason::Revoked.sentence()) >= 2).then_some(())
    })
    .await;
    other.answers(2).await;
    fixture.assert_serves(&good).await;
}

#[tokio::test]
async fn revoking_an_operator_closes_its_connections() {
    let fixture = Fixture::open().await;
    let anna = fixture.person(Role::Operator, "anna");
    let joanna = fixture.person(Role::Operator, "joanna");
    let mut checks = fixture.checks(&anna).await;
    let mut other = fixture.checks(&joanna).await;
    let ask = v1::ListMaintenancesRequest::default;
    assert_eq!(
        checks.list_maintenances(ask()).await.unwrap_err().code(),
        tonic::Code::NotFound
    );
    other.list_maintenances(ask()).await.unwrap_err();
    let revoked = fixture.identities.revoke_person("anna", Timestamp::now());
    assert_eq!(revoked.unwrap(), 1);
    fixture.log.refused(RefusalReason::Revoked).await;
    let code = checks.list_maintenances(ask()).await.unwrap_err().code();
    assert_ne!(code, tonic::Code::NotFound);
    let code = other.list_maintenances(ask()).await.unwrap_err().code();
    assert_eq!(code, tonic::Code::NotFound);
}

#[tokio::test]
#[ignore = "needs openssl"]
async fn tls_1_2_is_refused() {
    let fixture = Fixture::open().await;
    let good = fixture.agent("pve-01").await;
    let address = fixture.fleet.to_string();
    let client = tokio::task::spawn_blocking(move || {
        std::process::Command::new("openssl")
            .args(["s_client", "-tls1_2", "-connect", &address])
            .stdin(Stdio::null())
            .output()
            .expect("the Debian package openssl is needed")
    });
    assert!(!client.await.unwrap().status.success());
    fixture.log.refused(RefusalReason::TlsVersion).await;
    fixture.assert_serves(&good).await;
}

#[tokio::test]
async fn oversized_request_is_refused() {
    let fixture = Fixture::open().await;
    let good = fixture.agent("pve-01").await;
    let mut checks = fixture
        .checks(&fixture.person(Role::Operator, "anna"))
        .await;
    let large = v1::CheckRequest {
        nodes: vec!["pve-01".to_owned(); 20_000],
        ..v1::CheckRequest::default()
    };
    let refused = checks.check(large).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::OutOfRange);
    let line = fixture.log.refused(RefusalReason::TooLarge).await;
    assert!(line.contains("/quorate.v1.Checks/Check"), "{line}");
    assert_eq!(fixture.refusals.count(RefusalReason::TooLarge), 1);
    fixture.assert_serves(&good).await;
}
