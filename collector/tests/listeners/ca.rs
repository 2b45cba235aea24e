//! Tests of the CA: its replacement, and that no clock matters to a node.

use std::sync::Arc;
use std::time::Duration;

use facts::name::identity::Role;
use jiff::Timestamp;
use proto::dial::{DialError, dial};
use proto::v1;
use quorate_collector::access::identity::Identities;
use quorate_collector::api::enrol::applicant;
use quorate_collector::api::serve::{ENROLMENT_OPEN_ON, LISTENING_ON};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::time_provider::TimeProvider;
use tonic::Code;

use crate::fixture::{ClientCert, Fixture, cluster, request};
use crate::program::{Running, address, done, place_of};
use crate::roles::as_root;

#[derive(Debug)]
struct Year(u64);

impl Year {
    fn since_1970(&self) -> Duration {
        Duration::from_hours((self.0 - 1970) * 8_766)
    }
}

impl TimeProvider for Year {
    fn current_time(&self) -> Option<UnixTime> {
        Some(UnixTime::since_unix_epoch(self.since_1970()))
    }
}

#[tokio::test]
async fn node_joins_and_connects_whatever_the_clocks_say() {
    let fixture = Fixture::open().await;
    let pinned = fixture.token(1).await.ca();
    let trust = vec![fixture.identities.ca().clone()];
    let verifier = WebPkiClientVerifier::builder_with_provider(
        proto::tls::roots(&trust).unwrap(),
        proto::tls::provider(),
    );
    let verifier = verifier.build().unwrap();

    for (node, joined) in [
        ("pve-01", Year(1971)),
        ("pve-02", Year(2020)),
        ("pve-03", Year(2090)),
    ] {
        let then = Timestamp::UNIX_EPOCH + joined.since_1970();
        let token = fixture
            .identities
            .make_token(Some(&cluster()), 1, Duration::from_hours(1), then)
            .unwrap()
            .token;
        let key = rcgen::KeyPair::generate().unwrap();
        let applicant = applicant(request(&token, node, &key)).unwrap();
        let issued = fixture
            .identities
            .enrol(&applicant, fixture.enrolment, then)
            .unwrap();
        let cert = ClientCert {
            chain: vec![issued.der.into()],
            key: key.serialize_der(),
            trust: trust.clone(),
        };
        fixture.assert_serves(&cert).await;

        for year in [1970, 2200] {
            let now = Year(year).current_time().unwrap();
            verifier
                .verify_client_cert(&cert.chain[0], &[], now)
                .unwrap();

            for (listener, mut tls) in [
                (fixture.fleet, Arc::unwrap_or_clone(cert.config())),
                (
                    fixture.enrolment,
                    proto::tls::unauthenticated_client(pinned).unwrap(),
                ),
            ] {
                tls.time_provider = Arc::new(Year(year));
                dial(&listener.to_string(), Arc::new(tls)).await.unwrap();
            }
        }
    }
}

#[tokio::test]
async fn new_ca_ends_everything_of_the_old_one() {
    let (mut fixture, mut running, config) = Fixture::program("");
    let old_node = fixture.agent("pve-01").await;
    let old_person = fixture.person(Role::Operator, "anna");
    let old_token = fixture.replacement("pve-01");
    let authority = fixture.identities.authority();
    let dir = tempfile::tempdir().unwrap();
    let with_page = place_of(fixture.state.path(), dir.path());
    done(&with_page, &["add", "key", "lobby"]);

    // A collector that was not stopped first does not go on with the old CA.
    done(&config, &["replace-ca"]);
    running.line("the CA was replaced");
    drop(running);

    fixture.identities = Identities::open(fixture.state.path()).unwrap();
    assert_eq!(fixture.identities.authority(), authority);
    assert!(
        !fixture
            .identities
            .is_enrolment_open(Timestamp::now())
            .unwrap()
    );
    assert!(!done(&with_page, &["list", "key"]).contains("lobby"));
    assert!(done(&config, &["list", "node"]).contains("must join again"));

    let token = fixture.replacement("pve-01");
    let mut running = Running::start(&config);
    fixture.fleet = address(&running.line(LISTENING_ON)).parse().unwrap();
    fixture.enrolment = address(&running.line(ENROLMENT_OPEN_ON)).parse().unwrap();

    for mut old in [old_node, old_person] {
        old.trust = vec![fixture.identities.ca().clone()];
        let refused = dial(&fixture.fleet.to_string(), old.config())
            .await
            .unwrap_err();
        assert!(matches!(refused, DialError::Refused { .. }), "{refused:?}");
    }
    let key = rcgen::KeyPair::generate().unwrap();
    let refused = fixture
        .ask_to_enrol(&token, request(&old_token, "pve-01", &key))
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::Unauthenticated);

    let new = fixture.enrol(&token, "pve-01").await.unwrap();
    assert_eq!(new.trust, [fixture.identities.ca().clone()]);
    let maintenances = as_root(v1::ListMaintenancesRequest::default());
    fixture
        .checks(&new)
        .await
        .list_maintenances(maintenances)
        .await
        .unwrap();
}

/// The database can be in PostgreSQL, on another machine.
#[tokio::test]
async fn database_has_no_private_key() {
    let fixture = Fixture::open().await;
    let anna = fixture.person(Role::Operator, "anna");
    let read = |name| std::fs::read(fixture.state.path().join(name)).unwrap();
    let stored = [read("collector.db"), read("collector.db-wal")].concat();
    let has = |bytes: &[u8]| stored.windows(bytes.len()).any(|part| part == bytes);
    assert!(has(&anna.trust[0][..64]), "the CA's certificate is stored");
    let ca_key = PrivateKeyDer::from_pem_slice(&read("ca/key.pem")).unwrap();
    assert!(!has(ca_key.secret_der()) && !has(&anna.key) && !has(b"PRIVATE KEY"));
}
