//! The audit log, as `quorate-collector audit` shows it beside the running collector.

use expect_test::expect;
use facts::identity::Role;
use jiff::Timestamp;
use quorate_collector::authority::Duty;
use serde_json::Value;

use crate::alerts::{alerts, silence};
use crate::house::House;
use crate::program::{collector, complained, done, place_of};

#[tokio::test]
async fn who_did_what_is_kept_in_a_chain_that_shows_a_change() {
    let house = House::whole(Duty::Authority).await;
    house.agent("pve-01").await;
    let operator = house.person(Role::Operator, "anna");
    let mut anna = alerts(&house, &operator).await;
    anna.silence(silence("bond-*", "pve-01")).await.unwrap();
    let now = Timestamp::now();
    house.identities.revoke_node("pve-01", None, now).unwrap();

    let dir = tempfile::tempdir().unwrap();
    let config = place_of(house.state.path(), dir.path());
    let text = done(&config, &["audit"]);
    let lines: Vec<&str> = text.lines().collect();
    let expect = [
        " made the collector",
        " made the token ",
        "/node/pve-01 at 127.0.0.1:",
        " made a certificate for quorate://all/operator/anna: ",
        "quorate://all/operator/anna at 127.0.0.1:",
        " revoked the node pve-01 of the cluster \"pve\" ",
    ];
    assert_eq!(lines.len(), expect.len(), "{text}");
    for (line, expect) in lines.iter().zip(expect) {
        assert!(line.contains(expect), "{line}");
    }
    let log: Value = serde_json::from_str(&done(&config, &["audit", "--json"])).unwrap();
    let silenced = &log[4];
    assert_eq!(silenced["who"], "quorate://all/operator/anna");
    let hash = silenced["hash"].as_str().unwrap();
    let line = house.log.line("asked to silence ").await;
    assert!(
        line.contains("audit=5") && line.contains(&hash[..16]),
        "{line}"
    );
    let verified = done(&config, &["audit", "--verify"]);
    expect!["The audit log is intact: 6 entries"].assert_eq(verified.split('.').next().unwrap());

    let database = rusqlite::Connection::open(house.state.path().join("identity.db")).unwrap();
    let sql = "UPDATE audit SET who = 'somebody else' WHERE number = 5";
    database.execute_batch(sql).unwrap();
    let broken = collector(&config, &["audit", "--verify"]);
    assert_eq!(broken.status.code(), Some(3));
    let why = complained(&broken);
    expect!["error: entry 5 of the audit log was changed"].assert_eq(why.trim_end());
}
