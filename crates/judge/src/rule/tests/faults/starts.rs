//! Guests that a boot has left down.

use expect_test::expect;
use facts::proxmox::tasks::Start;
use facts::system::power::PowerState;

use super::{faults, named_faults, sentences};
use crate::finding::cause::Causes;
use crate::rule::names::{GUEST_NOT_STARTED, STORAGE_INACTIVE};
use crate::testing::network::set_inactive;
use crate::testing::*;

const NODE: &str = "pve-01";

fn site() -> ClusterFixture {
    let mut fixture =
        ClusterFixture::of_site("extends = 'stock'\nguests.web = { ha = false, vm = true }");
    set_onboot(&mut fixture, true);
    fixture
}

fn set_onboot(fixture: &mut ClusterFixture, onboot: bool) {
    fixture.edit(NODE, |report| {
        value(&mut report.guests).here[0]
            .config
            .as_mut()
            .unwrap()
            .onboot = onboot;
    });
}

fn set_power(fixture: &mut ClusterFixture, state: PowerState) {
    let booted_at = jiff::Timestamp::from_millisecond(fixture.now.unix_ms).ok();
    fixture.edit(NODE, |report| {
        let power = value(&mut report.power);
        (power.state, power.booted_at) = (state, booted_at);
    });
}

fn set_running(fixture: &mut ClusterFixture, runs: bool) {
    fixture.edit(NODE, |report| {
        value(&mut report.guests).here[0].running = Some(runs)
    });
}

fn set_start(fixture: &mut ClusterFixture, start: Start) {
    fixture.edit(NODE, |report| {
        value(&mut report.tasks).starts = [(101, start)].into()
    });
}

fn play(story: &str) -> ClusterFixture {
    let mut fixture = site();
    for step in story.split(' ') {
        match step {
            "shutdown" => set_power(&mut fixture, PowerState::ShuttingDown),
            "boot" => {
                set_power(fixture.reboot(NODE), PowerState::Booting);
                set_running(&mut fixture, false);
            }
            "up" => set_power(&mut fixture, PowerState::Running),
            "stops" => set_running(&mut fixture, false),
            "runs" => set_running(&mut fixture, true),
            "fails" => set_start(
                &mut fixture,
                Start::Failed("unable to activate storage 'ssd'".into()),
            ),
            "settled" => set_start(&mut fixture, Start::Settled),
            "no-onboot" => set_onboot(&mut fixture, false),
            "new-collector" => drop(fixture.restart_collector()),
            "hour" => drop(fixture.advance_s(3_600)),
            "day" => drop(fixture.advance_s(86_400)),
            _ => unreachable!("{step}"),
        }
    }
    fixture
}

#[test]
fn guest_that_ran_must_run_again() {
    for (story, severity) in [
        ("shutdown stops boot fails", "critical"),
        ("boot fails up", "critical"),
        ("boot fails up new-collector", "critical"),
        ("boot boot up", "critical"),
        ("boot hour", "critical"),
        ("boot fails up day", "warning"),
        ("boot", ""),
        ("boot runs up stops", ""),
        ("boot settled up", ""),
        ("boot fails up no-onboot", ""),
        ("stops", ""),
        ("stops shutdown boot fails up", ""),
        ("stops new-collector", ""),
    ] {
        let found = play(story).found(GUEST_NOT_STARTED).join("");
        assert_eq!(found.trim_end_matches(" pve-01"), severity, "{story}");
    }
}

#[test]
fn failed_guest_still_needs_its_storage() {
    let mut fixture = play("boot fails up");
    expect![[r#"
        critical pve-01: VM 101 "web-1" is stopped: pve-01 has booted, but "Start at boot" failed
          Look at the task log of VM 101 "web-1", then start it."#]]
    .assert_eq(&sentences(&fixture));

    set_inactive(&mut fixture, NODE, "nas");
    assert_eq!(faults(&fixture).len(), 2);
    let found = named_faults(&fixture);
    let storage = found.iter().find(|found| found.rule == STORAGE_INACTIVE);
    let cause = Causes::among(&found).cause_of(storage.unwrap());
    assert_eq!(cause.map(|cause| cause.rule), Some(GUEST_NOT_STARTED));
}
