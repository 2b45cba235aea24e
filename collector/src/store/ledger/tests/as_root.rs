//! Tests of the ledger on a real PostgreSQL cluster of three instances.

use super::*;
use crate::store::sql::postgres::lock_key;
use crate::store::sql::testing::PostgresTrio;

fn trio() -> PostgresTrio {
    PostgresTrio::start(Command::new("sh"), "").unwrap()
}

/// Reads the snapshot, and retries while the database is slow or down.
async fn patient_snapshot(ledger: &SqlLedger) -> crate::store::ledger::Snapshot {
    for _ in 0..300 {
        if let Ok(snapshot) = ledger.snapshot(&cluster(1)).await {
            return snapshot;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    ledger.snapshot(&cluster(1)).await.unwrap()
}

#[test]
#[ignore = "needs root"]
fn ledger_tests_pass_on_postgresql() {
    let trio = trio();
    let mut tests = Command::new(std::env::current_exe().unwrap());
    tests.args(["ledger::tests::", "--skip", "as_root", "--test-threads=1"]);
    assert!(tests.env(STORE, trio.url()).status().unwrap().success());
    let ledgers = trio.run(r#"sql 1 "SELECT count(*) FROM pg_tables WHERE tablename = 'head'""#);
    assert!(
        ledgers.unwrap().parse::<u32>().unwrap() >= 10,
        "they ran there"
    );
}

#[tokio::test]
#[ignore = "needs root"]
async fn unreplicated_commit_is_not_visible() {
    let trio = trio();
    let ledger = on_postgres(&trio.url());
    trio.run("crash 2; crash 3").unwrap();
    let one = decision(1, vec![event("pve-01", 1, 5)]);
    let appended = ledger.append(&cluster(1), Revision(0), 1, one).await;
    assert!(matches!(appended, AppendOutcome::Unknown { .. }));
    // After a restart the primary has the commit, but still no standby does.
    trio.run("crash 1; start 1").unwrap();
    assert!(ledger.snapshot(&cluster(1)).await.is_err());
    trio.run("start 2").unwrap();
    assert_eq!(patient_snapshot(&ledger).await.revision, Revision(1));
}

#[tokio::test]
#[ignore = "needs root"]
async fn failover_keeps_acknowledged_appends() {
    let trio = trio();
    let ledger = on_postgres(&trio.url());
    for round in 0..3 {
        let one = decision(round, vec![event("pve-01", round + 1, 5)]);
        let appended = ledger.append(&cluster(1), Revision(round), 1, one).await;
        assert_eq!(appended, AppendOutcome::Ok(Revision(round + 1)));
        trio.run("old=$(fail_over); clone $old").unwrap();
        assert_eq!(patient_snapshot(&ledger).await.kept.last_place, round + 1);
    }
    trio.run("crash $(primary)").unwrap();
    assert!(ledger.snapshot(&cluster(1)).await.is_err());
}

#[tokio::test]
#[ignore = "needs root"]
async fn only_the_lock_holder_appends() {
    let trio = trio();
    let ledger = on_postgres(&trio.url());
    let append = async || {
        let one = decision(1, vec![event("pve-01", 1, 5)]);
        ledger.append(&cluster(1), Revision(0), 1, one).await
    };

    // A pooled connection has no idle timeout, so it keeps the lock on a slow machine.
    let other = Postgres::new(&trio.url()).unwrap();
    let call = |function: &str| {
        let select = format!("SELECT {function}({})", lock_key(cluster(1).as_str()));
        other
            .transaction(SqlAccess::Write, |sql| sql.script(&select))
            .unwrap();
    };
    call("pg_advisory_lock");
    assert!(matches!(append().await, AppendOutcome::Unknown { .. }));
    assert_eq!(patient_snapshot(&ledger).await.revision, Revision(0));

    call("pg_advisory_unlock");
    assert_eq!(append().await, AppendOutcome::Ok(Revision(1)));
}

#[test]
#[ignore = "needs root"]
fn postgresql_runs_each_migration_once() {
    let trio = trio();
    let server = Postgres::new(&trio.url()).unwrap();
    for migrations in [MIGRATIONS, &newer_migrations(), &newer_migrations()] {
        let format = server.transaction(SqlAccess::Write, |sql| {
            migrate(sql, migrations)?;
            sql.format()
        });
        assert_eq!(format.unwrap(), migrations.len() as u64);
    }
}
