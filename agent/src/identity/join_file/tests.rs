use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use expect_test::expect;
use facts::corosync::Member;
use jiff::SignedDuration;

use super::*;
use crate::host::Timeouts;
use crate::identity::enrolment_client::Invitation;
use crate::identity::join::{JoinOutcome, join};
use crate::identity::membership::{ClusterMembership, NodeClaim};
use crate::identity::testing::{CLUSTER, COLLECTOR, FakeCollector, node};

fn host(root: &Path) -> Host {
    Host::live_below(root, &Timeouts::new(Timeouts::FOR_REPORT))
}

async fn enrolled(root: &Path, collector: &FakeCollector) -> (NodeEnrolment, ClusterMembership) {
    node(root, "pve-01\n");
    let state_dir = root.join("state");
    let member = ClusterMembership::read(&host(root), &state_dir, &NodeClaim::default()).unwrap();
    let invitation = Invitation {
        address: collector.address(),
        token: collector.token(),
    };
    match join(
        &host(root),
        &state_dir,
        &member,
        &invitation,
        false,
        Timestamp::now(),
    )
    .await
    {
        Ok(JoinOutcome::Now(enrolled)) => (enrolled, member),
        other => panic!("{other:?}"),
    }
}

fn corosync(quorate: Option<bool>, own: u32, members: &[u32]) -> Corosync {
    let member = |id: &u32| Member {
        node_id: *id,
        ..Member::default()
    };
    Corosync {
        quorate,
        node_id: Some(own),
        members: Some(members.iter().map(member).collect()),
        ..Corosync::default()
    }
}

#[tokio::test]
async fn join_file_can_be_written_renewed_and_removed() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    let collector = FakeCollector::start().await;
    let (enrolled, member) = enrolled(root, &collector).await;
    let host = || host(root);
    let now = Timestamp::now();
    assert_eq!(JoinFile::read(&host()).unwrap(), None);
    let made = ask(&enrolled, &member.nodelist, now).await.unwrap();
    collector.asked(|asked| assert_eq!(asked.cluster_token[0].nodelist.len(), 8));
    put(&host(), &enrolled.cluster, made.clone()).unwrap();
    let file = JoinFile::read(&host()).unwrap().unwrap();
    assert_eq!(file.cluster.as_str(), CLUSTER);
    assert_eq!(file.invitation, made);
    assert!(!format!("{file:?}").contains(&made.token));
    let path = root.join(PATH);
    assert_eq!(fs::metadata(&path).unwrap().mode() & 0o7777, 0o600);
    let dir: Vec<_> = fs::read_dir(path.parent().unwrap()).unwrap().collect();
    assert_eq!(dir.len(), 1, "nothing is left of the writing");

    let (_, channel) = connect_enrolled(&enrolled, now).await.unwrap();
    let half = now + SignedDuration::from_hours(13);
    let signed_by = async |ca, nodes: &[NodeName], corosync: &Corosync, now| {
        let of = (corosync, nodes);
        let renewed = renew_join_file(host(), channel.clone(), &enrolled, of, ca, now);
        renewed.await.unwrap()
    };
    let ca = Some(collector.token().ca());
    let renew_for = async |nodes: &[NodeName], corosync: &Corosync, now| {
        signed_by(ca, nodes, corosync, now).await
    };
    let renew = async |corosync: &Corosync, now| renew_for(&member.nodelist, corosync, now).await;
    let lowest = corosync(Some(true), 1, &[1, 2, 3]);
    assert_eq!(renew(&lowest, now).await, RenewalOutcome::NotYet);
    for other in [
        corosync(Some(false), 1, &[1]),
        corosync(None, 1, &[1, 2]),
        corosync(Some(true), 1, &[]),
    ] {
        assert_eq!(renew(&other, half).await, RenewalOutcome::NotQuorate);
    }
    assert_eq!(collector.asked(|asked| asked.cluster_token.len()), 1);
    assert!(matches!(
        renew(&lowest, half).await,
        RenewalOutcome::Until(_)
    ));
    let file = JoinFile::read(&host()).unwrap().unwrap();
    assert_ne!(file.invitation, made);
    assert_eq!(renew(&lowest, half).await, RenewalOutcome::NotYet);
    // Adding a node to the cluster causes a renewal.
    let mut nodes = member.nodelist.clone();
    nodes.push(NodeName::new("pve-09").unwrap());
    let renewed = renew_for(&nodes, &lowest, half).await;
    assert!(matches!(renewed, RenewalOutcome::Until(_)));
    collector.asked(|asked| assert_eq!(asked.cluster_token[2].nodelist.len(), 9));
    assert_eq!(
        renew_for(&nodes, &lowest, half).await,
        RenewalOutcome::NotYet
    );

    // A token for a CA other than the collector's current one is useless, so it is renewed.
    assert_eq!(
        signed_by(None, &nodes, &lowest, half).await,
        RenewalOutcome::NotYet
    );
    let renewed = signed_by(Some([7; 32]), &nodes, &lowest, half).await;
    assert!(matches!(renewed, RenewalOutcome::Until(_)));

    assert!(remove(&host()).unwrap());
    assert!(!remove(&host()).unwrap());
    let later = half + SignedDuration::from_hours(1000);
    assert_eq!(renew(&lowest, later).await, RenewalOutcome::NoInvitation);
    assert!(!path.exists(), "what was removed is not made again");
}

#[test]
fn nothing_is_written_to_unmounted_etc_pve() {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir_all(root.path().join("etc/pve")).unwrap();
    let host = host(root.path());
    let standing = StandingInvitation {
        collector: COLLECTOR.to_owned(),
        enrolment_addresses: Vec::new(),
        token: String::new(),
        nodelist: Vec::new(),
        made_unix_s: 0,
        not_after_unix_s: 0,
        epoch: 1,
    };
    let cluster = ClusterId::new(CLUSTER).unwrap();
    let refused = put(&host, &cluster, standing).unwrap_err();
    expect!["cannot change the join file: writing to /etc/pve needs quorum"]
        .assert_eq(&refused.to_string());
    assert!(!root.path().join("etc/pve/priv").exists());
}
