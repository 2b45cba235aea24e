//! What goes from the file when it is too old, too many or too large, and what stays.

use crate::ledger::retention::Retention;

use super::*;

#[tokio::test]
async fn events_that_are_too_old_or_too_many_go_and_their_keys_stay() {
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
async fn a_file_that_is_too_large_loses_the_oldest_events_of_the_largest_cluster() {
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
async fn an_incident_goes_as_a_whole_once_it_is_over_for_long_and_its_number_is_not_given_again() {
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
        let kept = ledger.snapshot(&cluster(1)).await.unwrap().kept.incidents;
        let closed: Vec<u64> = kept.closed().map(|over| over.number).collect();
        (kept.open().count(), closed, kept.last())
    };
    ledger.retain(retention, 11_000).await.unwrap();
    assert_eq!(numbers().await, (1, vec![1, 3], 3));
    ledger.retain(retention, 13_000).await.unwrap();
    assert_eq!(numbers().await, (1, vec![], 3));
}

/// Events of this size fill a file.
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
async fn few_huge_events_of_a_node_do_not_push_out_many_small_ones_of_others() {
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
async fn a_clock_that_jumps_ahead_leaves_the_history_and_time_that_passes_does_not() {
    const DAY_MS: i64 = 86_400_000;
    let dir = tempfile::tempdir().unwrap();
    let ledger = new_ledger(dir.path());
    let kept = decision(1, vec![event("pve-01", 1, 0)]);
    ledger.append(&cluster(1), Revision(0), 1, kept).await;
    assert_eq!(ledger.believed(DAY_MS).await.unwrap(), DAY_MS);
    let jumped = ledger.believed(200 * DAY_MS).await.unwrap();
    assert_eq!(jumped, 2 * DAY_MS);
    let retention = Retention::default();
    assert_eq!(ledger.retain(retention, jumped).await.unwrap(), 0);
    // It was set right again.
    assert_eq!(ledger.believed(DAY_MS + 5).await.unwrap(), DAY_MS + 5);
    for _ in 0..100 {
        ledger.believed(200 * DAY_MS).await.unwrap();
    }
    let late = ledger.believed(200 * DAY_MS).await.unwrap();
    assert_eq!(ledger.retain(retention, late).await.unwrap(), 1);
}

#[tokio::test]
async fn of_a_node_that_has_ever_new_spools_eight_are_kept_and_all_of_others() {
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
