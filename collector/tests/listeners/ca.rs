//! CA rotation over real TLS: which clients are accepted, and which certificate is served, at each
//! step.

use facts::identity::Role;
use jiff::Timestamp;
use proto::dial::dial;
use proto::v1;
use proto::v1::fleet_client::FleetClient;
use quorate_collector::CONNECTION_CLOSED;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject as _;

use crate::fixture::{ClientCert, Fixture, csr};
use quorate_collector::authorization::refusal::RefusalReason;

pub(crate) async fn renewed(fixture: &Fixture, cert: &ClientCert) -> ClientCert {
    let key = rcgen::KeyPair::generate().unwrap();
    let request = v1::RenewRequest {
        certificate_request: csr(&key),
    };
    let mut client = FleetClient::new(fixture.connect(cert).await);
    let answer = client.renew(request).await.unwrap().into_inner();
    let answer = v1::EnrolResponse {
        credentials: answer.credentials,
        ..v1::EnrolResponse::default()
    };
    ClientCert::of(answer, &key)
}

#[tokio::test]
async fn running_collector_follows_each_rotation_step() {
    let fixture = Fixture::open().await;
    let now = Timestamp::now();
    let old = fixture.agent("pve-01").await;
    let mut opened = fixture.stream(&old).await.unwrap();

    fixture.identities.rotate(now).unwrap();
    fixture.assert_serves(&old).await;
    // The collector's certificate is still from the old CA, so both old and new credentials work.
    let anna = fixture.person(Role::Operator, "anna");
    fixture.gate(&anna).await;

    fixture.identities.switch(true, now).unwrap();
    let unknown = dial(&fixture.fleet.to_string(), old.config()).await;
    assert!(
        unknown.is_err(),
        "whoever trusts the old one alone goes no further"
    );
    let mut updated = old.clone();
    updated.trust = fixture.identities.trust().unwrap().cas;
    fixture.assert_serves(&updated).await;
    opened.answers(2).await;
    let new = renewed(&fixture, &updated).await;
    fixture.assert_serves(&new).await;
    fixture.gate(&anna).await;

    fixture.identities.retire(true, now).unwrap();
    opened.ended().await;
    fixture.log.line(CONNECTION_CLOSED).await;
    assert!(fixture.stream(&updated).await.is_err());
    fixture.log.refused(RefusalReason::OtherCa).await;
    fixture.assert_serves(&new).await;
}

/// Members copy the tables of identity.db through PostgreSQL.
#[tokio::test]
async fn database_has_no_private_key() {
    let fixture = Fixture::open().await;
    let anna = fixture.person(Role::Operator, "anna");
    let read = |name| std::fs::read(fixture.state.path().join(name)).unwrap();
    let stored = [read("identity.db"), read("identity.db-wal")].concat();
    let has = |bytes: &[u8]| stored.windows(bytes.len()).any(|part| part == bytes);
    assert!(has(&anna.trust[0][..64]), "the CA's certificate is stored");
    let ca_key = PrivateKeyDer::from_pem_slice(&read("ca/key.pem")).unwrap();
    assert!(!has(ca_key.secret_der()) && !has(&anna.key) && !has(b"PRIVATE KEY"));
}
