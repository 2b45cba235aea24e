//! Tests of what a stolen node key or token can do.

use facts::name::identity::Role;
use jiff::Timestamp;
use proto::v1;
use proto::v1::query_client::QueryClient;
use rcgen::KeyPair;

use crate::fixture::{Fixture, request};
use crate::program::done;
use crate::roles::{as_root, begin};
use crate::wait::wait_until;

#[tokio::test]
async fn maintenance_of_revoked_node_blocks_and_is_reported() {
    let (fixture, _running, config) = Fixture::program("");
    let stolen = fixture.agent("pve-01").await;
    fixture.agent("pve-02").await;
    let week = v1::BeginRequest {
        planned_s: 7 * 86_400,
        r#override: "pve-01".to_owned(),
        ..begin(&["pve-01"])
    };
    let mut thief = fixture.checks(&stolen).await;
    wait_until("the maintenance", async || {
        thief
            .begin(as_root(week.clone()))
            .await
            .ok()?
            .into_inner()
            .maintenance
    })
    .await;

    let advice = "run `quorate maintenance end --force pve-01 --reason TEXT`";
    assert!(!done(&config, &["remove", "node", "pve-02"]).contains("maintenance"));
    let output = done(&config, &["remove", "node", "pve-01"]);
    assert!(
        output.contains("root@pve-01") && output.contains(advice),
        "{output}"
    );

    let anna = fixture.person(Role::Operator, "anna");
    let mut query = QueryClient::new(fixture.connect(&anna).await);
    wait_until("the problem", async || {
        let status = query.get_status(v1::GetStatusRequest::default()).await;
        let problems = status.unwrap().into_inner().clusters.remove(0).problems;
        problems
            .into_iter()
            .find(|open| open.rule == "maintenance-node-revoked")
    })
    .await;
    let mut checks = fixture.checks(&anna).await;
    let listed = checks
        .list_maintenances(v1::ListMaintenancesRequest::default())
        .await;
    let maintenance = listed.unwrap().into_inner().maintenances.remove(0);
    assert!(maintenance.is_held() && maintenance.waiting_for[0].sentence.contains(advice));
    let by_force = v1::BreakRequest {
        node: "pve-01".to_owned(),
        reason: "stolen".to_owned(),
        ..v1::BreakRequest::default()
    };
    assert!(
        checks
            .r#break(by_force)
            .await
            .unwrap()
            .into_inner()
            .is_done()
    );
}

/// This is a stated limit: the token is a node's only proof.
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
