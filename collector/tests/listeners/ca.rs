//! CA rotation over real TLS: which clients are accepted, and which certificate is served, at each
//! step.

use facts::identity::Role;
use jiff::Timestamp;
use proto::dial::dial;
use proto::v1;
use proto::v1::fleet_client::FleetClient;
use quorate_collector::CONNECTION_CLOSED;

use crate::house::{Badge, House, csr};
use quorate_collector::authorization::refusal::RefusalReason;

pub(crate) async fn renewed(house: &House, badge: &Badge) -> Badge {
    let key = rcgen::KeyPair::generate().unwrap();
    let request = v1::RenewRequest {
        certificate_request: csr(&key),
    };
    let mut client = FleetClient::new(house.connect(badge).await);
    let answer = client.renew(request).await.unwrap().into_inner();
    let answer = v1::EnrolResponse {
        credentials: answer.credentials,
        ..v1::EnrolResponse::default()
    };
    Badge::of(answer, &key)
}

#[tokio::test]
async fn running_collector_follows_each_rotation_step() {
    let house = House::open().await;
    let now = Timestamp::now();
    let old = house.agent("pve-01").await;
    let mut talk = house.stream(&old).await.unwrap();

    house.identities.rotate(now).unwrap();
    house.assert_serves(&old).await;
    // The collector's certificate is still from the old CA, so both old and new credentials work.
    let anna = house.person(Role::Operator, "anna");
    house.gate(&anna).await;

    house.identities.switch(true, now).unwrap();
    let unknown = dial(&house.fleet.to_string(), old.config()).await;
    assert!(
        unknown.is_err(),
        "whoever trusts the old one alone goes no further"
    );
    let mut updated = old.clone();
    updated.trust = house.identities.trust().unwrap().cas;
    house.assert_serves(&updated).await;
    talk.answers(2).await;
    let new = renewed(&house, &updated).await;
    house.assert_serves(&new).await;
    house.gate(&anna).await;

    house.identities.retire(true, now).unwrap();
    talk.ended().await;
    house.log.line(CONNECTION_CLOSED).await;
    assert!(house.stream(&updated).await.is_err());
    house.log.refused(RefusalReason::OtherCa).await;
    house.assert_serves(&new).await;
}
