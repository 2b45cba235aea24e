//! Tests of enrolment, which exchanges a token for a certificate.

use std::collections::BTreeSet;
use std::time::Duration;

use expect_test::expect;
use facts::name::NodeName;
use jiff::Timestamp;
use proto::token::JoinToken;
use proto::v1;
use quorate_collector::access::identity::enrolment::NotEnrolled;
use quorate_collector::access::permission::refusal::RefusalReason;
use quorate_collector::api::serve::ENROLMENT_CLOSED;
use tonic::Code;

use crate::fixture::{Fixture, OTHER, cluster, request};
use crate::program::{collector, complained, done, place_of};

const HOUR: Duration = Duration::from_secs(3_600);

/// Checks that the log reports a refused token with this reason and any id.
async fn check_token_refused(fixture: &Fixture, why: fn(String) -> NotEnrolled) {
    let line = fixture.log.refused(RefusalReason::Token).await;
    let why = why("*".to_owned()).to_string();
    assert!(why.split('*').all(|part| line.contains(part)), "{line}");
}

#[tokio::test]
async fn node_enrols_with_token_and_connects() {
    let fixture = Fixture::open().await;
    let cert = fixture.agent("pve-01").await;
    fixture.assert_serves(&cert).await;
}

#[tokio::test]
async fn enrolment_listener_is_open_only_while_a_valid_token_exists() {
    let fixture = Fixture::open().await;
    tokio::net::TcpStream::connect(fixture.enrolment)
        .await
        .unwrap_err();
    let token = fixture.token(1).await;
    fixture.enrol(&token, "pve-01").await.unwrap();
    let id = fixture.identities.tokens().unwrap().remove(0).id;
    fixture
        .identities
        .revoke_token(&id, Timestamp::now())
        .unwrap();
    fixture.log.line(ENROLMENT_CLOSED).await;
    tokio::net::TcpStream::connect(fixture.enrolment)
        .await
        .unwrap_err();
}

/// A client cannot tell why its token is invalid. Only the collector's log has the reason.
#[tokio::test]
async fn all_bad_tokens_get_the_same_error() {
    let fixture = Fixture::open().await;
    let good = fixture.token(3).await;
    let make = |at: Timestamp, uses| fixture.identities.make_token(None, uses, HOUR, at).unwrap();
    let now = Timestamp::now();
    let expired = make(now - HOUR, 1);
    let used_up = make(now, 1);
    let revoked = make(now, 1);
    fixture.identities.revoke_token(&revoked.id, now).unwrap();
    fixture.enrol(&used_up.token, "pve-01").await.unwrap();
    let unknown = JoinToken::mint(good.ca()).unwrap();
    let mut messages = BTreeSet::new();
    for (token, why) in [
        (&expired.token, NotEnrolled::ExpiredToken { id: expired.id }),
        (&used_up.token, NotEnrolled::UsedUpToken { id: used_up.id }),
        (&revoked.token, NotEnrolled::RevokedToken { id: revoked.id }),
        (&unknown, NotEnrolled::UnknownToken),
    ] {
        let refused = fixture.enrol(token, "pve-02").await.unwrap_err();
        assert_eq!(refused.code(), Code::Unauthenticated);
        messages.insert(refused.message().to_owned());
        let line = fixture.log.line(&why.to_string()).await;
        for part in ["127.0.0.1:", RefusalReason::Token.sentence(), "pve-02"] {
            assert!(line.contains(part), "{line}");
        }
    }
    assert_eq!(messages.len(), 1);
    fixture.enrol(&good, "pve-02").await.unwrap();
}

#[tokio::test]
async fn token_with_wrong_ca_fingerprint_fails() {
    let fixture = Fixture::open().await;
    let good = fixture.token(1).await;
    let wrong = JoinToken::mint([7; 32]).unwrap();
    let refused = fixture.enrol(&wrong, "pve-01").await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    fixture.log.refused(RefusalReason::NotTrusted).await;
    fixture.enrol(&good, "pve-01").await.unwrap();
}

#[tokio::test]
async fn lost_answer_can_be_fetched_with_a_used_up_token() {
    let fixture = Fixture::open().await;
    let token = fixture.token(1).await;
    let key = rcgen::KeyPair::generate().unwrap();
    let ask = || fixture.ask_to_enrol(&token, request(&token, "pve-01", &key));
    let first = ask().await.unwrap();
    // Give the collector several polls to see that the token is used up.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;

    assert_eq!(ask().await.unwrap(), first);
    let other_key = fixture.enrol(&token, "pve-01").await.unwrap_err();
    assert_eq!(other_key.code(), Code::Unauthenticated);
}

#[tokio::test]
async fn cluster_with_replaced_ca_needs_a_token_for_its_new_id() {
    let fixture = Fixture::open().await;
    fixture.agent("pve-01").await;
    let token = fixture.token_for(None, 9).await;
    let key = rcgen::KeyPair::generate().unwrap();
    let other = |token: &JoinToken| {
        let mut request = request(token, "pve-02", &key);
        request.cluster = Some(v1::Cluster {
            id: OTHER.to_owned(),
            name: "pve".to_owned(),
        });
        request
    };
    let refused = fixture.ask_to_enrol(&token, other(&token)).await;
    let refused = refused.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    let remedy = format!("add token --cluster {OTHER}");
    assert!(refused.message().contains(&remedy), "{refused:?}");
    fixture.log.refused(RefusalReason::Cluster).await;

    let id = facts::name::identity::ClusterId::new(OTHER).unwrap();
    let made = fixture
        .identities
        .make_token(Some(&id), 1, HOUR, Timestamp::now())
        .unwrap();
    let asked = fixture.ask_to_enrol(&made.token, other(&made.token)).await;
    asked.unwrap();
    assert_eq!(fixture.identities.clusters().unwrap().len(), 2);
}

#[tokio::test]
async fn removed_node_is_revoked_and_frees_its_name() {
    let fixture = Fixture::open().await;
    let token = fixture.token(9).await;
    let stays = fixture.enrol(&token, "pve-01").await.unwrap();
    let leaves = fixture.enrol(&token, "pve-02").await.unwrap();
    let mut open = fixture.stream(&leaves).await.unwrap();
    let in_hours = |hours: u64| Timestamp::now() + HOUR * u32::try_from(hours).unwrap();
    let listed = BTreeSet::from([NodeName::new("pve-01").unwrap()]);
    let left = fixture
        .identities
        .cut_nodelist(&cluster(), &listed, in_hours(0));
    assert_eq!(left.unwrap(), [NodeName::new("pve-02").unwrap()]);

    assert_eq!(
        fixture.identities.revoke_left(in_hours(26)).unwrap().len(),
        1
    );
    open.ended().await;
    fixture.assert_serves(&stays).await;
    fixture.enrol(&token, "pve-02").await.unwrap();
}

/// A token that leaks through the shell history or the process list must not work for another
/// cluster.
#[tokio::test]
async fn token_is_bound_to_its_first_cluster() {
    let fixture = Fixture::open().await;
    let there_before = fixture.agent("pve-01").await;
    let token = fixture.token_for(None, 9).await;
    let key = rcgen::KeyPair::generate().unwrap();
    let mut of_other = request(&token, "lab-01", &key);
    of_other.cluster = Some(v1::Cluster {
        id: OTHER.to_owned(),
        name: "lab".to_owned(),
    });
    of_other.nodelist = vec!["lab-01".to_owned(), "lab-02".to_owned()];
    fixture
        .ask_to_enrol(&token, of_other.clone())
        .await
        .unwrap();

    let refused = fixture.enrol(&token, "pve-02").await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    check_token_refused(&fixture, |id| NotEnrolled::OtherCluster { id }).await;
    fixture.assert_serves(&there_before).await;
    of_other.node = "lab-02".to_owned();
    fixture.ask_to_enrol(&token, of_other).await.unwrap();
}

#[tokio::test]
async fn invalid_request_names_the_bad_field() {
    let fixture = Fixture::open().await;
    let token = fixture.token(9).await;
    let key = rcgen::KeyPair::generate().unwrap();
    let good = request(&token, "pve-01", &key);
    let mut forged = good.certificate_request.clone();
    if let Some(last) = forged.last_mut() {
        *last ^= 1;
    }
    let cases: [(v1::EnrolRequest, &str); 7] = [
        (
            v1::EnrolRequest {
                node: "x".repeat(9_000),
                ..good.clone()
            },
            "node: ",
        ),
        (
            v1::EnrolRequest {
                cluster: None,
                ..good.clone()
            },
            "cluster: ",
        ),
        (
            v1::EnrolRequest {
                node: "a/b".to_owned(),
                ..good.clone()
            },
            "node: ",
        ),
        (
            v1::EnrolRequest {
                node: "pve-09".to_owned(),
                ..good.clone()
            },
            "nodelist: ",
        ),
        (
            v1::EnrolRequest {
                nodelist: vec!["pve-01".to_owned(); 513],
                ..good.clone()
            },
            "nodelist: ",
        ),
        (
            v1::EnrolRequest {
                certificate_request: forged,
                ..good.clone()
            },
            "certificate_request: ",
        ),
        (
            v1::EnrolRequest {
                certificate_request: vec![0; 40],
                ..good.clone()
            },
            "certificate_request: ",
        ),
    ];
    for (request, field) in cases {
        let refused = fixture.ask_to_enrol(&token, request).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert!(refused.message().starts_with(field), "{refused:?}");
        fixture.log.line(refused.message()).await;
    }
}

#[tokio::test]
async fn repeated_failures_are_rate_limited() {
    let fixture = Fixture::open().await;
    let token = fixture.token(9).await;
    let key = rcgen::KeyPair::generate().unwrap();
    let good = request(&token, "pve-01", &key);
    let large = v1::EnrolRequest {
        nodelist: vec!["x".repeat(60); 2_000],
        ..good.clone()
    };
    let refused = fixture.ask_to_enrol(&token, large).await.unwrap_err();
    assert_eq!(refused.code(), Code::OutOfRange);
    fixture.log.refused(RefusalReason::TooLarge).await;
    for _ in 0..40 {
        let bad = v1::EnrolRequest {
            cluster: None,
            ..good.clone()
        };
        fixture.ask_to_enrol(&token, bad).await.unwrap_err();
    }
    let refused = fixture.ask_to_enrol(&token, good).await.unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    fixture.log.refused(RefusalReason::TooManyFailures).await;
}

#[tokio::test]
async fn revoking_ambiguous_node_requires_a_cluster() {
    let fixture = Fixture::open().await;
    fixture.agent("pve-01").await;
    let token = fixture.token_for(None, 1).await;
    let key = rcgen::KeyPair::generate().unwrap();
    let mut of_other = request(&token, "pve-01", &key);
    of_other.cluster = Some(v1::Cluster {
        id: OTHER.to_owned(),
        name: "lab".to_owned(),
    });
    fixture.ask_to_enrol(&token, of_other).await.unwrap();

    let dir = tempfile::tempdir().unwrap();
    let config = place_of(fixture.state.path(), dir.path());
    let refused = collector(&config, &["remove", "node", "pve-01"]);
    assert_eq!(refused.status.code(), Some(3));
    let why = complained(&refused);
    for words in ["--cluster", "\"lab\" (5d0f7a10", "\"pve\" (0b9d3a52"] {
        assert!(why.contains(words), "{why}");
    }
    let output = done(&config, &["remove", "node", "pve-01", "--cluster", "lab"]);
    expect!["revoked pve-01 of the cluster lab; `quorate install` joins it again"]
        .assert_eq(output.lines().next().unwrap());
}

#[tokio::test]
async fn a_cluster_has_512_nodes_at_most() {
    let fixture = Fixture::open().await;
    let token = fixture.token(600).await;
    let enrol = |number: u32| {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut request = request(&token, &format!("node-{number}"), &key);
        request.nodelist.clear();
        let applicant = quorate_collector::api::enrol::applicant(request).unwrap();
        fixture
            .identities
            .enrol(&applicant, fixture.enrolment, Timestamp::now())
    };
    (0..512).for_each(|number| drop(enrol(number).unwrap()));
    let refused = enrol(512).unwrap_err();
    assert!(matches!(refused, NotEnrolled::TooMany), "{refused}");
}

#[tokio::test]
async fn a_collector_has_2500_nodes_at_most() {
    let fixture = Fixture::open().await;
    let database = rusqlite::Connection::open(fixture.state.path().join("collector.db")).unwrap();
    let others = "
        INSERT INTO cluster VALUES ('f1ee7000-0000-4000-8000-000000000000', 'other', 0);
        WITH RECURSIVE number (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM number WHERE n < 2499)
        INSERT INTO node SELECT id, 'node-' || n, 'enrolled', 0 FROM cluster, number";
    database.execute_batch(others).unwrap();

    let token = fixture.token(2).await;
    fixture.enrol(&token, "pve-01").await.unwrap();
    let refused = fixture.enrol(&token, "pve-02").await.unwrap_err();
    assert!(refused.message().contains("2500 nodes"), "{refused}");
}
