//! Attacks on the join by somebody who has a token.

use jiff::Timestamp;
use proto::token::JoinToken;
use proto::v1;
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair, SanType};
use tonic::Code;
use x509_parser::prelude::{FromDer as _, GeneralName, X509Certificate};

use crate::fixture::{CLUSTER, ClientCert, Fixture, OTHER, request};
use crate::program::{collector, done, place_of};

async fn refusal(fixture: &Fixture, token: &JoinToken, node: &str) -> Code {
    fixture.enrol(token, node).await.unwrap_err().code()
}

fn in_other_cluster(token: &JoinToken, node: &str) -> v1::EnrolRequest {
    let mut request = request(token, node, &KeyPair::generate().unwrap());
    request.cluster = Some(v1::Cluster {
        id: OTHER.to_owned(),
        name: "lab".to_owned(),
    });
    request
}

#[tokio::test]
async fn taken_name_needs_a_token_for_that_name() {
    let fixture = Fixture::open().await;
    let token = fixture.token(9).await;
    let old = fixture.enrol(&token, "pve-01").await.unwrap();
    let mut open = fixture.stream(&old).await.unwrap();

    let refused = fixture.enrol(&token, "pve-01").await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    open.answers(2).await;

    // Follow the advice in the error.
    let (_, advice) = refused.message().split_once("`quorate-collector ").unwrap();
    let words: Vec<&str> = advice.trim_end_matches('`').split(' ').collect();
    let dir = tempfile::tempdir().unwrap();
    let printed = done(&place_of(fixture.state.path(), dir.path()), &words);
    let token = printed.split(' ').nth(1).unwrap().parse().unwrap();

    let new = fixture.enrol(&token, "pve-01").await.unwrap();
    open.ended().await;
    assert!(fixture.stream(&old).await.is_err());
    fixture.assert_serves(&new).await;
}

#[tokio::test]
async fn replacement_token_takes_one_name_in_one_cluster_once() {
    let fixture = Fixture::open().await;
    fixture.agent("pve-01").await;
    fixture.agent("pve-02").await;
    let other = fixture.token_for(None, 1).await;
    fixture
        .ask_to_enrol(&other, in_other_cluster(&other, "pve-01"))
        .await
        .unwrap();

    let (token, spare) = (fixture.replacement("pve-01"), fixture.replacement("pve-01"));
    for node in ["pve-02", "pve-03"] {
        assert_eq!(refusal(&fixture, &token, node).await, Code::Unauthenticated);
    }
    let refused = fixture
        .ask_to_enrol(&token, in_other_cluster(&token, "pve-01"))
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::Unauthenticated);

    fixture.enrol(&token, "pve-01").await.unwrap();
    for token in [token, spare] {
        assert_eq!(
            refusal(&fixture, &token, "pve-01").await,
            Code::Unauthenticated
        );
    }

    let dir = tempfile::tempdir().unwrap();
    let config = place_of(fixture.state.path(), dir.path());
    let ambiguous = collector(&config, &["add", "token", "--replace", "pve-01"]);
    assert_eq!(ambiguous.status.code(), Some(3));
}

#[tokio::test]
async fn token_for_a_new_cluster_opens_no_known_one() {
    let fixture = Fixture::open().await;
    fixture.agent("pve-01").await;
    let token = fixture.token_for(None, 9).await;

    for node in ["pve-01", "pve-02"] {
        assert_eq!(
            refusal(&fixture, &token, node).await,
            Code::FailedPrecondition
        );
    }
    assert_eq!(fixture.identities.nodes().unwrap().len(), 1);

    // A cluster with the same name does not learn the id of the known one.
    let mut namesake = in_other_cluster(&token, "pve-01");
    namesake.cluster.as_mut().unwrap().name = "pve".to_owned();
    let refused = fixture.ask_to_enrol(&token, namesake).await.unwrap_err();
    assert!(!refused.message().contains(CLUSTER), "{refused}");
}

#[tokio::test]
async fn revoked_node_cannot_return_with_an_old_token_or_key() {
    let fixture = Fixture::open().await;
    let token = fixture.token(9).await;
    let key = KeyPair::generate().unwrap();
    let with_old_key = async |token: &JoinToken, node: &str| {
        fixture
            .ask_to_enrol(token, request(token, node, &key))
            .await
    };
    with_old_key(&token, "pve-01").await.unwrap();
    let unused = fixture.replacement("pve-01");
    fixture
        .identities
        .revoke_node("pve-01", None, Timestamp::now())
        .unwrap();

    assert_eq!(
        refusal(&fixture, &token, "pve-01").await,
        Code::FailedPrecondition
    );
    assert_eq!(
        refusal(&fixture, &unused, "pve-01").await,
        Code::Unauthenticated
    );
    let fresh = fixture.replacement("pve-01");
    for (token, node) in [(&token, "pve-01"), (&token, "pve-02"), (&fresh, "pve-01")] {
        assert_eq!(
            with_old_key(token, node).await.unwrap_err().code(),
            Code::FailedPrecondition
        );
    }

    let new = fixture.enrol(&fresh, "pve-01").await.unwrap();
    fixture.assert_serves(&new).await;
}

#[tokio::test]
async fn refused_replacement_leaves_the_node_enrolled() {
    let fixture = Fixture::open().await;
    let cert = fixture.agent("pve-01").await;
    let token = fixture.replacement("pve-01");
    let same_key = KeyPair::try_from(cert.key.as_slice()).unwrap();

    let refused = fixture
        .ask_to_enrol(&token, request(&token, "pve-01", &same_key))
        .await;
    assert_eq!(refused.unwrap_err().code(), Code::FailedPrecondition);
    fixture.assert_serves(&cert).await;
}

#[tokio::test]
async fn signing_request_cannot_choose_names_or_rights() {
    let fixture = Fixture::open().await;
    let token = fixture.token(9).await;
    let key = KeyPair::generate().unwrap();
    let mut wishes = CertificateParams::new([proto::tls::SERVER_NAME.to_owned()]).unwrap();
    let operator = "quorate://all/operator/mallory".try_into().unwrap();
    wishes.subject_alt_names.push(SanType::URI(operator));
    wishes.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    wishes.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let mut hostile = request(&token, "pve-01", &key);
    hostile.certificate_request = wishes.serialize_request(&key).unwrap().der().to_vec();

    let cert = ClientCert::of(fixture.ask_to_enrol(&token, hostile).await.unwrap(), &key);

    let (_, issued) = X509Certificate::from_der(&cert.chain[0]).unwrap();
    let names = issued.subject_alternative_name().unwrap().unwrap().value;
    let own = format!("quorate://{CLUSTER}/node/pve-01");
    assert_eq!(names.general_names, [GeneralName::URI(&own)]);
    assert!(!issued.is_ca());
    assert!(
        !issued
            .extended_key_usage()
            .unwrap()
            .unwrap()
            .value
            .server_auth
    );
}
