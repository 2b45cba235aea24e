//! Tests that the use of a stolen node key is noticed, and that honest nodes and strangers raise no
//! alarm.

use std::sync::Arc;
use std::time::Duration;

use facts::identity::Role;
use jiff::Timestamp;
use proto::dial::{DialError, dial};
use proto::machine::signed_text;
use proto::tls::{ALPN, provider, roots};
use proto::v1;
use proto::v1::query_client::QueryClient;
use quorate_collector::authorization::refusal::RefusalReason;
use rcgen::{KeyPair, SigningKey as _};
use rustls::ClientConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::ca::renewed;
use crate::fixture::{CLUSTER, ClientCert, Fixture, cluster, request};
use crate::fleet::{Line, hello};
use crate::program::done;
use crate::roles::{as_root, begin};
use crate::wait::wait_until;

/// Moves all revocations an hour into the past, beyond the grace period.
fn an_hour_passes(fixture: &Fixture) {
    let database = rusqlite::Connection::open(fixture.state.path().join("identity.db")).unwrap();
    let sql = "UPDATE certificate SET revoked_unix_s = revoked_unix_s - 3600";
    database.execute(sql, []).unwrap();
}

async fn assert_refused(fixture: &Fixture, cert: &ClientCert) {
    let mut gate = fixture.gate(cert).await;
    let refused = gate.list_leases(as_root(v1::ListLeasesRequest::default()));
    refused.await.unwrap_err();
}

/// Returns the nodes with a reported key at this time.
fn reported(fixture: &Fixture, at: Timestamp) -> Vec<String> {
    let mut records = fixture.identities.identity_records(at).unwrap();
    let used = records
        .remove(&cluster())
        .unwrap_or_default()
        .replaced_used_from;
    used.keys().map(ToString::to_string).collect()
}

/// Enrols a node that renews and connects. Returns its replaced certificate.
async fn replaced(fixture: &Fixture, node: &str) -> ClientCert {
    let token = fixture.token(9).await;
    let old = fixture.enrol(&token, node).await.unwrap();
    fixture.mark_connected(&renewed(fixture, &old).await);
    old
}

/// Asserts that nothing has been reported. A real theft on pve-03 shows that earlier handshakes
/// have been handled, because uses are recorded in the background.
async fn assert_no_alarm(fixture: &Fixture) {
    let stolen = replaced(fixture, "pve-03").await;
    an_hour_passes(fixture);
    assert_refused(fixture, &stolen).await;
    fixture.log.line("used the replaced certificate").await;
    assert_eq!(reported(fixture, Timestamp::now()), ["pve-03"]);
}

#[tokio::test]
async fn thief_that_renews_causes_an_alert() {
    let dir = tempfile::tempdir().unwrap();
    let alerts = dir.path().join("alerts");
    let (fixture, _running, config) = Fixture::program(&format!(
        "[[receiver.command]]\nname = 'file'\nprogram = '/usr/bin/tee'\narguments = ['-a', {alerts:?}]\n"
    ));
    let real = fixture.agent("pve-01").await;
    let thief = renewed(&fixture, &real).await;
    let hello = hello("pve-01", env!("CARGO_PKG_VERSION"));
    let _open = Line::open(&fixture, &thief, hello).await.unwrap();
    an_hour_passes(&fixture);
    // The agent joins again only after this TLS alert.
    let refused = dial(&fixture.fleet.to_string(), real.config()).await;
    assert!(matches!(refused, Err(DialError::Refused { .. })));

    let news = "the key of pve-01 was copied or stolen";
    let alert = wait_until("the alert", async || {
        let text = std::fs::read_to_string(&alerts).ok();
        text.filter(|text| text.contains(news) && text.contains("node revoke pve-01"))
    });
    assert!(
        alert
            .await
            .contains("127.0.0.1 connected with its replaced")
    );
    assert!(done(&config, &["audit"]).contains("used the replaced certificate"));

    done(&config, &["node", "revoke", "pve-01"]);
    assert!(reported(&fixture, Timestamp::now()).is_empty());
}

#[tokio::test]
async fn replaced_certificate_is_reported_for_a_day() {
    let fixture = Fixture::open().await;
    let old = replaced(&fixture, "pve-01").await;
    an_hour_passes(&fixture);
    assert_refused(&fixture, &old).await;
    fixture.log.line("used the replaced certificate").await;
    let in_hours = |hours| Timestamp::now() + Duration::from_hours(hours);
    assert_eq!(reported(&fixture, in_hours(23)), ["pve-01"]);
    assert!(reported(&fixture, in_hours(25)).is_empty());
}

/// With a join file, the real agent takes its name back within the grace period.
#[tokio::test]
async fn locked_out_node_that_joins_again_is_reported() {
    let fixture = Fixture::open().await;
    let old = replaced(&fixture, "pve-01").await;
    let token = fixture.token(9).await;
    let join_signed_by = async |signer: KeyPair| {
        let mut request = request(&token, "pve-01", &KeyPair::generate().unwrap());
        let text = signed_text(&token.ca(), CLUSTER, "pve-01", &request.certificate_request);
        request.former = Some(v1::FormerCertificate {
            certificate: old.chain[0].to_vec(),
            signature: signer.sign(text.as_bytes()).unwrap(),
        });
        // Without Proxmox VE it must wait for an approval, but it is reported all the same.
        fixture.ask_to_enrol(&token, request).await.unwrap_err();
        reported(&fixture, Timestamp::now())
    };
    assert!(
        join_signed_by(KeyPair::generate().unwrap())
            .await
            .is_empty()
    );
    let key = KeyPair::try_from(old.key.as_slice()).unwrap();
    assert_eq!(join_signed_by(key).await, ["pve-01"]);
}

#[tokio::test]
async fn certificate_without_its_key_raises_no_alarm() {
    let fixture = Fixture::open().await;
    let old = replaced(&fixture, "pve-01").await;
    an_hour_passes(&fixture);
    let key = PrivatePkcs8KeyDer::from(KeyPair::generate().unwrap().serialize_der());
    let key = provider()
        .key_provider
        .load_private_key(key.into())
        .unwrap();
    let mismatched = SingleCertAndKey::from(CertifiedKey::new(old.chain, key));
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_root_certificates(roots(&old.trust).unwrap())
        .with_client_cert_resolver(Arc::new(mismatched));
    config.alpn_protocols = vec![ALPN.to_vec()];
    drop(dial(&fixture.fleet.to_string(), Arc::new(config)).await);
    fixture.log.refused(RefusalReason::OtherCa).await;
    assert_no_alarm(&fixture).await;
}

#[tokio::test]
async fn interrupted_renewal_raises_no_alarm() {
    let fixture = Fixture::open().await;
    let token = fixture.token(9).await;
    let old = fixture.enrol(&token, "pve-01").await.unwrap();
    fixture.mark_connected(&old);
    // The agent crashes before it has stored the answer, and continues with the old certificate.
    renewed(&fixture, &old).await;
    an_hour_passes(&fixture);
    fixture.assert_serves(&old).await;
    fixture.mark_connected(&renewed(&fixture, &old).await);
    // A command on the node had read the old certificate just before.
    assert_refused(&fixture, &old).await;
    assert_no_alarm(&fixture).await;
}

#[tokio::test]
async fn joining_again_raises_no_alarm() {
    let fixture = Fixture::open().await;
    let token = fixture.token(9).await;
    // The answer to pve-01 is lost, so its agent keeps trying the old certificate.
    let old = fixture.enrol(&token, "pve-01").await.unwrap();
    fixture.mark_connected(&old);
    fixture.enrol_approved(&token, "pve-01").await.unwrap();
    // pve-02 was revoked after a theft and has joined again. The thief keeps trying.
    let stolen = replaced(&fixture, "pve-02").await;
    let revoked = fixture
        .identities
        .revoke_node("pve-02", None, Timestamp::now());
    revoked.unwrap();
    fixture.mark_connected(&fixture.enrol_approved(&token, "pve-02").await.unwrap());
    an_hour_passes(&fixture);
    assert_refused(&fixture, &old).await;
    assert_refused(&fixture, &stolen).await;
    assert_no_alarm(&fixture).await;
}

#[tokio::test]
async fn lease_of_revoked_node_blocks_and_is_reported() {
    let (fixture, _running, config) = Fixture::program("");
    let stolen = fixture.agent("pve-01").await;
    fixture.agent("pve-02").await;
    let week = v1::BeginRequest {
        planned_s: 7 * 86_400,
        r#override: "pve-01".to_owned(),
        ..begin(&["pve-01"])
    };
    let mut thief = fixture.gate(&stolen).await;
    wait_until("the lease", async || {
        thief
            .begin(as_root(week.clone()))
            .await
            .ok()?
            .into_inner()
            .lease
    })
    .await;

    let advice = "run `quorate maintenance break pve-01 --reason TEXT`";
    assert!(!done(&config, &["node", "revoke", "pve-02"]).contains("maintenance"));
    let output = done(&config, &["node", "revoke", "pve-01"]);
    assert!(
        output.contains("root@pve-01") && output.contains(advice),
        "{output}"
    );

    let anna = fixture.person(Role::Operator, "anna");
    let mut query = QueryClient::new(fixture.connect(&anna).await);
    wait_until("the incident", async || {
        let status = query.get_status(v1::GetStatusRequest::default()).await;
        let incidents = status.unwrap().into_inner().clusters.remove(0).incidents;
        incidents
            .into_iter()
            .find(|open| open.rule == "lease-node-revoked")
    })
    .await;
    let mut gate = fixture.gate(&anna).await;
    let listed = gate.list_leases(v1::ListLeasesRequest::default()).await;
    let lease = listed.unwrap().into_inner().leases.remove(0);
    assert!(lease.is_held() && lease.waiting_for[0].sentence.contains(advice));
    let by_force = v1::BreakRequest {
        node: "pve-01".to_owned(),
        reason: "stolen".to_owned(),
        ..v1::BreakRequest::default()
    };
    assert!(gate.r#break(by_force).await.unwrap().into_inner().is_done());
}

/// This is a stated limit: without Proxmox VE, the token is a node's only proof.
#[tokio::test]
async fn token_adds_new_names_until_it_is_revoked() {
    let fixture = Fixture::open().await;
    let token = fixture.token(9).await;
    fixture.enrol(&token, "pve-01").await.unwrap();
    let invent = async |node: &str| {
        let mut request = request(&token, node, &KeyPair::generate().unwrap());
        request.nodelist.push(node.to_owned());
        fixture.ask_to_enrol(&token, request).await
    };
    invent("invented").await.unwrap();
    fixture.enrol(&token, "pve-01").await.unwrap_err();
    let id = fixture.identities.tokens().unwrap().remove(0).id;
    fixture
        .identities
        .revoke_token(&id, Timestamp::now())
        .unwrap();
    invent("invented-2").await.unwrap_err();
}
