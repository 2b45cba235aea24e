use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use expect_test::{Expect, expect};
use facts::text::error_chain;
use tonic::Status;

use super::*;
use crate::host::{Host, Timeouts};
use crate::identity::membership::NodeClaim;
use crate::identity::testing::{COLLECTOR, FakeCollector, masked, node};

/// A test node's root directory and a fake collector for it to join.
struct JoinFixture {
    root: tempfile::TempDir,
    collector: FakeCollector,
    member: ClusterMembership,
}

impl JoinFixture {
    async fn start() -> Self {
        let root = tempfile::tempdir().unwrap();
        node(root.path(), "pve-01\n");
        let host = Host::live_below(root.path(), &Timeouts::new(Timeouts::FOR_REPORT));
        let state_dir = root.path().join("state");
        Self {
            member: ClusterMembership::read(&host, &state_dir, &NodeClaim::default()).unwrap(),
            collector: FakeCollector::start().await,
            root,
        }
    }

    fn state_dir(&self) -> PathBuf {
        self.root.path().join("state")
    }

    fn stored(&self) -> Option<NodeEnrolment> {
        NodeEnrolment::load(&self.state_dir()).unwrap()
    }

    fn invitation(&self) -> Invitation {
        Invitation {
            address: self.collector.address(),
            token: self.collector.token(),
        }
    }

    async fn join(&self, invitation: &Invitation, replace: bool) -> Result<JoinOutcome, String> {
        let joined = join(&self.state_dir(), &self.member, invitation, replace).await;
        joined.map_err(|error| error_chain(&error))
    }

    async fn enrolled(&self) -> NodeEnrolment {
        match self.join(&self.invitation(), false).await.unwrap() {
            JoinOutcome::Now(enrolled) => enrolled,
            JoinOutcome::Already(_) => panic!("it was enrolled before"),
        }
    }

    /// Checks that joining fails with this message and stores nothing.
    async fn check_refused(&self, expect: &Expect) {
        let why = self.join(&self.invitation(), false).await.unwrap_err();
        expect.assert_eq(&masked(&why));
        assert_eq!(self.stored(), None);
    }
}

const OTHER: &str = "aaaaaaaa-52a4-4c5c-8b8e-0d5a6a4b1c11";

fn invitation_of(collector: &FakeCollector) -> Invitation {
    Invitation {
        address: collector.address(),
        token: collector.token(),
    }
}

#[tokio::test]
async fn join_does_not_expose_the_private_key() {
    let fixture = JoinFixture::start().await;
    let enrolled = fixture.enrolled().await;
    assert_eq!(enrolled.about.authority.collector, COLLECTOR);
    assert_eq!(enrolled.about.cluster, fixture.member.cluster);
    assert_eq!(enrolled.about.cluster_name, "lab");
    assert_eq!(enrolled.about.authority.epoch, 1);
    assert_eq!(fixture.stored().as_ref(), Some(&enrolled));
    enrolled.tls().unwrap();
    let mode = |path: PathBuf| fs::metadata(path).unwrap().mode() & 0o7777;
    let dir = fixture.state_dir().join("enrolment/current");
    assert_eq!(dir, enrolled.dir);
    assert_eq!(mode(dir.join("key.pem")), 0o600);
    assert_eq!(mode(dir.clone()), 0o700);
    assert_eq!(mode(fixture.state_dir().join("enrolment")), 0o700);
    for name in ["chain.pem", "trust.pem", "collector.json"] {
        assert!(dir.join(name).is_file(), "{name}");
    }
    let key = fs::read_to_string(dir.join("key.pem")).unwrap();
    let key = pem::parse(key).unwrap();
    fixture.collector.asked(|asked| {
        let request = &asked.enrol[0];
        assert_eq!(request.node, "pve-01");
        assert_eq!(request.nodelist.len(), 8);
        let sent = &request.certificate_request;
        // The private scalar is in the middle of the key. The request must not contain it.
        let secret = &key.contents()[36..68];
        assert!(!sent.windows(secret.len()).any(|part| part == secret));
    });
}

#[tokio::test]
async fn enrolled_node_rejoins_only_with_replace() {
    let fixture = JoinFixture::start().await;
    let first = fixture.enrolled().await;
    let again = fixture.join(&fixture.invitation(), false).await.unwrap();
    assert!(matches!(again, JoinOutcome::Already(known) if known == first));
    assert_eq!(fixture.collector.asked(|asked| asked.enrol.len()), 1);
    let replaced = fixture.join(&fixture.invitation(), true).await.unwrap();
    assert!(matches!(replaced, JoinOutcome::Now(_)));
    assert!(fixture.stored().is_some());
}

#[tokio::test]
async fn join_request_names_the_current_collector_until_the_node_leaves() {
    let fixture = JoinFixture::start().await;
    let first = fixture.enrolled().await;
    let second = FakeCollector::start().await;
    let refusal = Status::failed_precondition("enrolled elsewhere");
    second.answers(|answers| {
        answers.collector = OTHER.to_owned();
        answers.refusal = Some(refusal);
    });
    fixture
        .join(&invitation_of(&second), false)
        .await
        .unwrap_err();
    let named = second.asked(|asked| asked.enrol[0].authority.clone().unwrap());
    assert_eq!((named.collector.as_str(), named.epoch), (COLLECTOR, 1));
    assert_eq!(fixture.stored().as_ref(), Some(&first));

    assert!(NodeEnrolment::remove(&fixture.state_dir()).unwrap());
    assert!(!NodeEnrolment::remove(&fixture.state_dir()).unwrap());
    second.answers(|answers| answers.refusal = None);
    fixture.join(&invitation_of(&second), false).await.unwrap();
    assert_eq!(second.asked(|asked| asked.enrol[1].authority.clone()), None);
    // A stream to the first collector that is still open cannot change the new enrolment.
    let stale = first.store_epoch(9);
    assert!(matches!(stale, Err(EnrolledError::Gone { .. })));
    let stored = fixture.stored().unwrap().about.authority;
    assert_eq!((stored.collector.as_str(), stored.epoch), (OTHER, 1));
}

#[tokio::test]
async fn highest_epoch_is_kept_until_the_node_joins_again() {
    let fixture = JoinFixture::start().await;
    let first = fixture.enrolled().await;
    let restored = first.store_epoch(7).unwrap();
    assert!(restored.needs_new_stream(&first));
    // The outdated copy of the collector answers again, with lower epochs.
    restored.store_epoch(1).unwrap();
    first.store_epoch(2).unwrap();
    assert_eq!(fixture.stored().unwrap().about.authority.epoch, 7);
    fixture.join(&fixture.invitation(), true).await.unwrap();
    assert_eq!(fixture.stored().unwrap().about.authority.epoch, 1);
}

#[tokio::test]
async fn token_is_not_sent_to_the_wrong_collector() {
    let fixture = JoinFixture::start().await;
    let other = FakeCollector::start().await;
    let invitation = Invitation {
        address: fixture.collector.address(),
        token: other.token(),
    };
    let why = fixture.join(&invitation, false).await.unwrap_err();
    expect!["the token does not match the collector at ADDRESS, and was not sent. Check the address; if the collector has a new CA, create a new token"].assert_eq(&masked(&why));
    assert_eq!(fixture.collector.asked(|asked| asked.enrol.len()), 0);
    assert_eq!(fixture.stored(), None);
}

#[tokio::test]
async fn refusal_includes_the_collectors_message() {
    let fixture = JoinFixture::start().await;
    let refuse = |status: Status| fixture.collector.answers(|all| all.refusal = Some(status));
    refuse(Status::unauthenticated(
        "the token is used up; make a new one with `quorate-collector add token`",
    ));
    fixture.check_refused(&expect!["the collector refuses the token: the token is used up; make a new one with `quorate-collector add token`"]).await;
    refuse(Status::failed_precondition(
        "the CA of the cluster has changed",
    ));
    fixture
        .check_refused(&expect![
            "the collector refuses: the CA of the cluster has changed"
        ])
        .await;
    refuse(Status::internal("disk full"));
    fixture
        .check_refused(&expect![[
            r#"the collector could not answer: code: 'Internal error', message: "disk full""#
        ]])
        .await;
}

#[tokio::test]
async fn retry_with_same_token_reuses_the_key() {
    let fixture = JoinFixture::start().await;
    let lost = Status::unavailable("the connection broke");
    fixture.collector.answers(|all| all.refusal = Some(lost));
    let invitation = fixture.invitation();
    fixture.join(&invitation, false).await.unwrap_err();
    fixture.join(&invitation, false).await.unwrap_err();
    fixture
        .join(&fixture.invitation(), false)
        .await
        .unwrap_err();
    let keys = |asked: &crate::identity::testing::Asked| {
        let keys = asked.enrol.iter().map(|asked| {
            let der = asked.certificate_request.clone();
            let request = rcgen::CertificateSigningRequestParams::from_der(&der.into());
            rcgen::PublicKeyData::der_bytes(&request.unwrap().public_key).to_vec()
        });
        keys.collect::<Vec<_>>()
    };
    let keys = fixture.collector.asked(keys);
    assert_eq!(keys[0], keys[1]);
    assert_ne!(keys[0], keys[2], "another token, another key");
    fixture.collector.answers(|all| all.refusal = None);
    fixture.enrolled().await;
    let left = fs::read_dir(fixture.state_dir().join("enrolment")).unwrap();
    assert_eq!(left.count(), 3, "lock, link and one state");
}

#[tokio::test]
async fn error_for_unreachable_collector_includes_hints() {
    let fixture = JoinFixture::start().await;
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = free.local_addr().unwrap().to_string();
    drop(free);
    let invitation = Invitation {
        address,
        token: fixture.collector.token(),
    };
    let why = fixture.join(&invitation, false).await.unwrap_err();
    expect!["cannot reach the collector at ADDRESS. Check that it runs, and that no firewall blocks the port. The port is open only while a token is valid (`quorate-collector add token`): no connection to ADDRESS: Connection refused (os error 111)"].assert_eq(&masked(&why));
}

#[tokio::test]
async fn invalid_answer_is_not_stored() {
    let fixture = JoinFixture::start().await;
    let tamper = |tamper| fixture.collector.answers(|answers| answers.tamper = tamper);
    tamper(|answer| answer.credentials = None);
    fixture
        .check_refused(&expect![
            "the collector's answer is invalid: the certificate is missing"
        ])
        .await;
    tamper(|answer| answer.addresses.clear());
    fixture
        .check_refused(&expect![
            "the collector's answer is invalid: the collector's address is missing"
        ])
        .await;
    tamper(|answer| answer.authority.as_mut().unwrap().collector = "../../etc".to_owned());
    fixture
        .check_refused(&expect![[
            r#"the collector's answer is invalid: the collector's id "../../etc" is invalid"#
        ]])
        .await;
    tamper(|answer| answer.authority.as_mut().unwrap().collector.clear());
    fixture
        .check_refused(&expect![[
            r#"the collector's answer is invalid: the collector's id "" is invalid"#
        ]])
        .await;
    tamper(|answer| answer.authority = None);
    fixture
        .check_refused(&expect![
            "the collector's answer is invalid: the authority is missing"
        ])
        .await;
    tamper(|answer| answer.credentials.as_mut().unwrap().trust.clear());
    fixture.check_refused(&expect!["the collector's answer is invalid: cannot use its certificates with this node's key: no trusted CA is known"]).await;
    tamper(|answer| {
        let credentials = answer.credentials.as_mut().unwrap();
        credentials.chain = credentials.trust.clone();
    });
    fixture.check_refused(&expect!["the collector's answer is invalid: its certificate is for nothing, not for quorate://0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c/node/pve-01"]).await;
}

#[tokio::test]
async fn moved_or_renamed_node_joins_again() {
    let mut fixture = JoinFixture::start().await;
    fixture.enrolled().await;

    fixture.member.cluster = facts::name::identity::ClusterId::new(OTHER).unwrap();
    assert_eq!(fixture.enrolled().await.about.cluster.as_str(), OTHER);

    fixture.member.node = facts::name::NodeName::new("pve-02").unwrap();
    assert_eq!(fixture.enrolled().await.about.node.as_str(), "pve-02");
}

/// A thief with the old CA's key can still have a stream while the node joins the new CA.
#[tokio::test]
async fn stream_of_the_old_ca_cannot_change_the_new_enrolment() {
    let fixture = JoinFixture::start().await;
    let old = fixture.enrolled().await;
    let replaced = FakeCollector::start().await;
    fixture
        .join(&invitation_of(&replaced), false)
        .await
        .unwrap();

    let thief = "192.0.2.1:7460".to_owned();
    old.store_addresses(vec![thief.clone()], thief).unwrap_err();
    old.store_epoch(99).unwrap_err();

    let new = fixture.stored().unwrap();
    assert!(new.needs_new_stream(&old));
    assert!(!new.trusts(fixture.collector.token().ca()));
}
