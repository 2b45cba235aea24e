use std::fs;
use std::path::Path;

use expect_test::{Expect, expect};

use facts::text::error_chain;
use proto::dial::dial;

use super::*;
use crate::host::{Host, Timeouts};
use crate::identity::enrolled::{EnrolledError, MAX_CAS};
use crate::identity::enrolment_client::Invitation;
use crate::identity::join::{JoinOutcome, join};
use crate::identity::membership::{ClusterMembership, NodeClaim};
use crate::identity::testing::{FakeCollector, node};

const DAY: SignedDuration = SignedDuration::from_hours(24);

async fn enrolled(root: &Path, collector: &FakeCollector) -> NodeEnrolment {
    node(root, "pve-01\n");
    let host = Host::live_below(root, &Timeouts::new(Timeouts::FOR_REPORT));
    let state_dir = root.join("state");
    let member = ClusterMembership::read(&host, &state_dir, &NodeClaim::default()).unwrap();
    let invitation = Invitation {
        address: collector.address(),
        token: collector.token(),
    };
    match join(
        &host,
        &state_dir,
        &member,
        &invitation,
        false,
        Timestamp::now(),
    )
    .await
    {
        Ok(JoinOutcome::Now(enrolled)) => enrolled,
        other => panic!("{other:?}"),
    }
}

/// Connects as the enrolled node, and also returns the collector's certificates.
async fn connected(enrolled: &NodeEnrolment) -> (Channel, PeerCertificates) {
    let (tls, shown) = enrolled.tls_seeing().unwrap();
    let channel = dial(&enrolled.addresses[0], tls).await.unwrap();
    (channel, shown)
}

#[tokio::test]
async fn renewal_replaces_key_and_certificate() {
    let root = tempfile::tempdir().unwrap();
    let collector = FakeCollector::start().await;
    let old = enrolled(root.path(), &collector).await;
    let key = |enrolled: &NodeEnrolment| fs::read_to_string(enrolled.dir.join("key.pem")).unwrap();
    let old_key = key(&old);
    collector.answers(|answers| answers.certificate_life = (-DAY, DAY * 60));
    let now = Timestamp::now();
    let (channel, shown) = connected(&old).await;
    let new = renew(channel.clone(), &old, &shown, now).await.unwrap();
    assert!(old.not_after() < new.not_after());
    assert_ne!(old_key, key(&new));
    new.tls().unwrap();
    // The old connection keeps working, and a new one uses the new certificate.
    assert!(renew(channel, &old, &shown, now).await.is_ok());
    let (channel, shown) = connected(&new).await;
    assert!(renew(channel, &new, &shown, now).await.is_ok());
    assert_eq!(collector.asked(|asked| asked.renewed), 3);
    let entries = fs::read_dir(root.path().join("state/enrolment")).unwrap();
    assert_eq!(entries.count(), 3, "lock, link and one state");
}

#[tokio::test]
async fn certificate_not_yet_valid_is_not_stored() {
    let root = tempfile::tempdir().unwrap();
    let collector = FakeCollector::start().await;
    let old = enrolled(root.path(), &collector).await;
    collector.answers(|answers| answers.certificate_life = (DAY, DAY * 60));
    let now = Timestamp::now();
    let (channel, shown) = connected(&old).await;
    assert!(renew(channel, &old, &shown, now).await.is_err());
    let kept = NodeEnrolment::load(&root.path().join("state")).unwrap();
    assert_eq!(kept, Some(old));
}

#[tokio::test]
async fn renewal_is_due_after_two_thirds_of_lifetime_and_retries_with_backoff() {
    let root = tempfile::tempdir().unwrap();
    let collector = FakeCollector::start().await;
    let enrolled = enrolled(root.path(), &collector).await;
    // The certificate was issued a day ago and lasts 30 days. Jitter delays the renewal by up to
    // 1.5 days.
    let begun = enrolled.not_after() - DAY * 30;
    let mut renewal = Renewal::default();
    assert!(!renewal.is_due(&enrolled, begun + DAY * 20 - SignedDuration::from_secs(1)));
    let now = begun + DAY * 22;
    assert!(renewal.is_due(&enrolled, now));
    renewal.failed(&enrolled, now);
    assert!(!renewal.is_due(&enrolled, now + SignedDuration::from_secs(59)));
    let again = now + SignedDuration::from_secs(75);
    assert!(renewal.is_due(&enrolled, again));
    renewal.failed(&enrolled, again);
    assert!(!renewal.is_due(&enrolled, again + SignedDuration::from_secs(119)));
    renewal.succeeded();
    assert!(renewal.is_due(&enrolled, now));
}

/// The renewal happens however much lifetime is left, after a delay that differs per node.
#[tokio::test]
async fn new_signing_ca_triggers_early_renewal() {
    let root = tempfile::tempdir().unwrap();
    let collector = FakeCollector::start().await;
    let enrolled = enrolled(root.path(), &collector).await;
    let now = Timestamp::now();
    let mut renewal = Renewal::default();
    assert!(!renewal.is_due(&enrolled, now));
    let pause = renewal.ask(&enrolled, now);
    assert!(
        (MIN_DELAY..=MIN_DELAY + ASKED_WITHIN).contains(&pause),
        "{pause:?}"
    );
    let pause = SignedDuration::try_from(pause).unwrap();
    assert!(!renewal.is_due(&enrolled, now + pause - SignedDuration::from_millis(1)));
    assert!(renewal.is_due(&enrolled, now + pause));
    // A repeated request does not postpone the renewal.
    renewal.ask(&enrolled, now + pause);
    assert!(renewal.is_due(&enrolled, now + pause));
    renewal.succeeded();
    assert!(!renewal.is_due(&enrolled, now + pause));
}

#[test]
fn backoff_is_capped_at_75_minutes() {
    assert_eq!(pause(0, 0), FIRST_PAUSE);
    assert_eq!(pause(3, 0), FIRST_PAUSE * 8);
    assert_eq!(pause(u32::MAX, 0), MAX_PAUSE);
    assert_eq!(pause(60, u8::MAX), Duration::from_secs(4500));
}

#[tokio::test]
async fn only_valid_cas_replace_the_trusted_ones() {
    let root = tempfile::tempdir().unwrap();
    let collector = FakeCollector::start().await;
    let enrolled = enrolled(root.path(), &collector).await;
    let (_, shown) = connected(&enrolled).await;
    let check = |trust: &[Vec<u8>], expect: &Expect| {
        let refused = enrolled.store_trust(trust, &shown).unwrap_err();
        expect.assert_eq(&error_chain(&refused));
        let kept = NodeEnrolment::load(&root.path().join("state")).unwrap();
        assert_eq!(kept.as_ref(), Some(&enrolled));
    };
    let other = FakeCollector::start().await;
    check(
        &[],
        &expect!["the collector sent no CA; keeping the old CAs"],
    );
    check(
        &[vec![1, 2, 3]],
        &expect!["cannot use the trusted CA: invalid peer certificate: BadEncoding"],
    );
    check(
        &[other.ca()],
        &expect![
            "the collector sent only CAs that did not sign its own certificate; keeping the old CAs"
        ],
    );
    check(
        &vec![collector.ca(); MAX_CAS + 1],
        &expect!["the collector sent 9 CAs, and the limit is 8; keeping the old CAs"],
    );
    // Without a peer certificate, the sender cannot be verified.
    let nothing = enrolled.store_trust(&[collector.ca()], &PeerCertificates::default());
    assert!(matches!(nothing, Err(EnrolledError::OtherTrust)));

    let both = [collector.ca(), other.ca()];
    let with_both = enrolled.store_trust(&both, &shown).unwrap();
    assert!(with_both.trusts(other.token().ca()));
    assert!(with_both.trusts(collector.token().ca()));
    let again = NodeEnrolment::load(&root.path().join("state")).unwrap();
    assert_eq!(again.as_ref(), Some(&with_both), "on the disk");
    assert!(!with_both.needs_new_stream(&enrolled));
    with_both.tls().unwrap();
    let stored = with_both.store_epoch(2).unwrap();
    assert_eq!(stored.authority.epoch, 2);
    assert!(stored.trusts(other.token().ca()));
}
