//! Tests of the retention limits on age, count and size.

use crate::store::ledger::retention::Retention;

use super::*;

#[tokio::test]
async fn resent_events_are_not_stored_again_after_deletion() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let events = (1..=10).map(|number| event("pve-01", number, number.cast_signed() * 1000));
    let all = decision(1, events.collect());
    ledger
        .append(&cluster(1), Revision(0), 1, all.clone())
        .await;
    let old = Retention {
        max_age: Duration::from_secs(6),
        ..Retention::default()
    };
    assert_eq!(ledger.retain(old, 10_000).await.unwrap(), 3);
    let many = Retention {
        max_events: 2,
        ..Retention::default()
    };
    assert_eq!(ledger.retain(many, 10_000).await.unwrap(), 5);
    assert_eq!(numbers(&ledger, &wanted(0, None)).await, [(9, 9), (10, 10)]);
    let again = decision(2, all.events.clone());
    ledger.append(&cluster(1), Revision(1), 1, again).await;
    assert_eq!(numbers(&ledger, &wanted(0, None)).await, [(9, 9), (10, 10)]);
}

#[tokio::test]
async fn size_limit_trims_the_largest_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let few = decision(1, vec![event("pve-01", 1, 5)]);
    ledger.append(&cluster(2), Revision(0), 1, few).await;
    for part in 0..12 {
        let events =
            (part * 1_000 + 1..=part * 1_000 + 1_000).map(|number| event("pve-01", number, 5));
        let many = decision(part + 1, events.collect());
        ledger.append(&cluster(1), Revision(part), 1, many).await;
    }
    let small = Retention {
        max_bytes: 512 << 10,
        ..Retention::default()
    };
    let mut gone = 0;
    while let removed @ 1.. = ledger.retain(small, 10).await.unwrap() {
        gone += removed;
    }
    let left = numbers(&ledger, &wanted(0, None)).await;
    assert!((5_000..12_000).contains(&gone), "{gone}");
    assert_eq!(left.first().map(|(place, _)| *place), Some(gone + 1));
    let snapshot = ledger.snapshot(&cluster(2)).await.unwrap();
    assert_eq!(snapshot.revision, Revision(1));
}

#[tokio::test]
async fn size_limit_trims_the_history_of_problems() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let mut all = vec![opened(1)];
    all.extend((2..=800).flat_map(|id| [opened(id), closed(id)]));
    ledger
        .append(&cluster(1), Revision(0), 1, steps(1, all))
        .await;
    let few = decision(2, vec![event("pve-01", 1, 5)]);
    ledger.append(&cluster(1), Revision(1), 1, few).await;

    let small = Retention {
        max_bytes: 1,
        ..Retention::default()
    };
    assert_eq!(ledger.retain(small, 10).await.unwrap(), 599);
    assert_eq!(numbers(&ledger, &wanted(0, None)).await.len(), 1);
    let kept = ledger.snapshot(&cluster(1)).await.unwrap().kept.problems;
    assert_eq!((kept.open().count(), kept.last()), (1, 800));
    assert!(kept.closed().all(|fault| fault.id > 300));
}

#[tokio::test]
async fn old_problems_are_deleted_without_reusing_numbers() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let all = steps(
        1,
        vec![opened(1), opened(2), closed(1), opened(3), closed(3)],
    );
    ledger.append(&cluster(1), Revision(0), 1, all).await;
    let retention = Retention {
        max_age: Duration::from_secs(6),
        ..Retention::default()
    };
    let numbers = async || {
        let kept = ledger.snapshot(&cluster(1)).await.unwrap().kept.problems;
        let closed: Vec<u64> = kept.closed().map(|over| over.id).collect();
        (kept.open().count(), closed, kept.last())
    };
    ledger.retain(retention, 11_000).await.unwrap();
    assert_eq!(numbers().await, (1, vec![1, 3], 3));
    ledger.retain(retention, 13_000).await.unwrap();
    assert_eq!(numbers().await, (1, vec![], 3));
}

/// Returns a 60 KiB event, to fill a file quickly.
fn huge(number: u64) -> TakenEvent {
    let text = "x".repeat(60 << 10);
    let body = proto::v1::Event {
        number,
        event: Some(proto::v1::event::Event::JournalJson(text)),
    };
    TakenEvent {
        body: body.encode_to_vec(),
        ..event("pve-01", number, 5)
    }
}

#[tokio::test]
async fn huge_events_do_not_evict_other_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let small = |node| (1..=1_000).map(|number| event(node, number, 5)).collect();
    let of_others = decision(1, small("pve-01"));
    ledger.append(&cluster(2), Revision(0), 1, of_others).await;
    let beside = decision(1, small("pve-02"));
    ledger.append(&cluster(1), Revision(0), 1, beside).await;
    let huge = decision(2, (1..=100).map(huge).collect());
    ledger.append(&cluster(1), Revision(1), 1, huge).await;
    let retention = Retention {
        max_bytes: 2 << 20,
        ..Retention::default()
    };
    assert_eq!(ledger.retain(retention, 10).await.unwrap(), 100);
    assert_eq!(ledger.retain(retention, 10).await.unwrap(), 0);
    for cluster in [cluster(1), cluster(2)] {
        let honest = EventsWanted {
            cluster,
            limit: 500,
            ..wanted(0, None)
        };
        assert_eq!(numbers(&ledger, &honest).await.len(), 500);
        assert_eq!(numbers(&ledger, &honest).await[0], (1, 1));
    }
}

#[tokio::test]
async fn clock_jump_does_not_delete_history() {
    const DAY_MS: i64 = 86_400_000;
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let kept = decision(1, vec![event("pve-01", 1, 0)]);
    ledger.append(&cluster(1), Revision(0), 1, kept).await;
    assert_eq!(ledger.clamp_clock_advance(DAY_MS).await.unwrap(), DAY_MS);
    let jumped = ledger.clamp_clock_advance(200 * DAY_MS).await.unwrap();
    assert_eq!(jumped, 2 * DAY_MS);
    let retention = Retention::default();
    assert_eq!(ledger.retain(retention, jumped).await.unwrap(), 0);
    // The clock is corrected.
    assert_eq!(
        ledger.clamp_clock_advance(DAY_MS + 5).await.unwrap(),
        DAY_MS + 5
    );
    for _ in 0..100 {
        ledger.clamp_clock_advance(200 * DAY_MS).await.unwrap();
    }
    let late = ledger.clamp_clock_advance(200 * DAY_MS).await.unwrap();
    assert_eq!(ledger.retain(retention, late).await.unwrap(), 1);
}

#[tokio::test]
async fn at_most_eight_event_spools_are_tracked_per_node() {
    on_each(async |ledger| {
        let mut expected = Revision(0);
        let honest = decision(1, vec![event("pve-02", 1, 5)]);
        ledger.append(&cluster(1), expected, 1, honest).await;
        for number in 0..100_u8 {
            expected = expected.next();
            let event = TakenEvent {
                spool: SpoolId([number; 16]),
                ..event("pve-01", 1, 5)
            };
            let id = u64::from(number) + 2;
            let decision = decision(id, vec![event]);
            let appended = ledger.append(&cluster(1), expected, 1, decision).await;
            assert_eq!(appended, AppendOutcome::Ok(expected.next()));
        }
        let kept = ledger.snapshot(&cluster(1)).await.unwrap().kept;
        let spools = kept
            .spools
            .keys()
            .map(|(node, spool)| (node.as_str(), spool.0[0]));
        let mut expect: Vec<(&str, u8)> = (92..100).map(|number| ("pve-01", number)).collect();
        expect.push(("pve-02", 7));
        assert_eq!(spools.collect::<Vec<_>>(), expect);
    })
    .await;
}
