//! Tests of a rollout's progress, its canary and its guests.

use expect_test::expect;
use health::element::Element;

use super::*;
use crate::check::tests::ordinary;
use crate::check::{self, Action, Answer, Reason, ReasonKind, Request, RequestOutcome};
use crate::maintenance::record::rollout::Decision;
use crate::maintenance::record::{MaintenanceStep, MaintenanceTransition, Maintenances};
use crate::maintenance::recovery::{Reboot, missing};
use crate::maintenance::testing::{granted, step, take};
use crate::maintenance::watch::MaintenanceWatch;
use crate::rule;
use crate::testing::boot::{healthy_kernels, install, kernels, next};
use crate::testing::{ClusterFixture, iface, known, name, value};
use facts::network::bond::MiiStatus;
use facts::network::bridge::fnv1a;
use facts::network::guest_traffic::Heard;
use facts::network::interfaces::Interface;
use facts::network::link::{Link, Statistics};
use facts::proxmox::guests::Passthrough;
use facts::proxmox::packages::Packages;
use facts::report::NodeReport;
use facts::system::boot::RequiredMount;
use facts::system::kernel::Naming;
use health::cluster::ConnectionState;
use health::topology::{Dependency, ServicePlace, SharedService};

const OLD: &str = "6.8.12-9-pve";
const NEW: &str = "6.8.12-10-pve";

struct Site {
    fixture: ClusterFixture,
    watch: MaintenanceWatch,
}

impl Site {
    /// Eight nodes, each with a kernel update waiting.
    fn new() -> Self {
        let mut fixture = ordinary(8);
        fixture.edit_all(|_, report| {
            value(&mut report.boot).kernels = Some(Box::new(healthy_kernels()));
            next(report).version = OLD.to_owned();
            let update = ("proxmox-kernel-6.8".to_owned(), "6.8.12-10".to_owned());
            report.packages = known(Packages {
                updates: Some([update].into()),
                ..Packages::default()
            });
            install(report, "grub-efi-amd64", "2.06-13+pmx7");
        });
        let watch = MaintenanceWatch::default();
        Self { fixture, watch }
    }

    fn maintenances(&self) -> &Maintenances {
        self.fixture.maintenances.as_ref().unwrap()
    }

    /// Applies a transition in the form in which the ledger would return it.
    fn store(&mut self, transition: &MaintenanceTransition) {
        let stored = serde_json::to_string(transition).unwrap();
        let maintenances = self.fixture.maintenances.as_mut().unwrap();
        maintenances.apply(&serde_json::from_str(&stored).unwrap());
    }

    fn store_step(&mut self, step: MaintenanceStep) {
        self.store(&MaintenanceTransition {
            number: 0,
            at_unix_ms: self.fixture.now.unix_ms,
            step,
        });
    }

    /// Lets the watch run now, and again after `seconds`.
    fn wait(&mut self, seconds: u64) {
        for seconds in [0, 0, seconds, 0, 0] {
            self.fixture.advance_s(seconds);
            let scene = self.fixture.scene();
            let found = self.fixture.problems();
            let steps = self
                .watch
                .update(scene.maintenances.unwrap(), &found, &scene);
            steps.iter().for_each(|step| self.store(step));
        }
    }

    fn ask(&mut self, change: RolloutChange, nodes: &[&str]) -> RequestOutcome {
        self.ask_with(change, nodes, false)
    }

    fn ask_with(
        &mut self,
        change: RolloutChange,
        nodes: &[&str],
        must_reboot: bool,
    ) -> RequestOutcome {
        let request = RolloutRequest {
            change,
            nodes: nodes.iter().map(|it| name(it)).collect(),
            must_reboot,
            decision: Decision {
                by: "anna".to_owned(),
                reason: "a reason".to_owned(),
            },
        };
        let (outcome, step) = decide(&self.fixture.scene(), &[], self.maintenances(), &request);
        if let Some(step) = step {
            self.store_step(MaintenanceStep::Rollout(step));
        }
        self.wait(0);
        outcome
    }

    fn install(&mut self, node: &str) {
        self.fixture.edit(node, |report| {
            value(&mut report.packages).updates = Some(Default::default());
            next(report).version = NEW.to_owned();
        });
    }

    /// Takes the node's maintenance, and boots it into the new kernel, which does `damage`.
    fn update(&mut self, node: &str, damage: impl FnOnce(&mut NodeReport)) {
        take(&mut self.fixture, node);
        self.install(node);
        self.wait(0);
        self.fixture.reboot(node).edit(node, |report| {
            kernels(report).running = NEW.to_owned();
            damage(report);
        });
        self.wait(0);
    }

    fn progress(&self) -> Progress<'_> {
        let scene = self.fixture.scene();
        Progress::new(&scene, &self.fixture.problems(), self.maintenances())
    }

    fn status(&self, node: &str) -> Status {
        let mut nodes = self.progress().nodes.into_iter();
        nodes.find(|it| it.name == name(node)).unwrap().status
    }

    fn news(&self) -> String {
        let news = self.maintenances().rollout().unwrap().news.as_ref();
        let news = news.unwrap();
        let obstacle = news.obstacle.as_ref().map(|it| format!(": {it}"));
        format!("{}{}", news.progress, obstacle.unwrap_or_default())
    }

    fn canary(&self, node: &str) -> Option<Reason> {
        let request = Request::of_nodes([name(node)], Action::Upgrade);
        let verdict = check::check(&self.fixture.scene(), &self.fixture.problems(), &request);
        let mut reasons = verdict.reasons_for(check::Answer::NoGo);
        let reason = reasons.find(|it| it.kind == ReasonKind::CanaryFailed)?;
        assert_eq!(verdict.answer, Answer::NoGo);
        Some(reason.clone())
    }

    fn end_by_force(&mut self) {
        let (by, reason) = ("anna".to_owned(), "no time".to_owned());
        step(&mut self.fixture, MaintenanceStep::Broken { by, reason });
    }

    fn accept_canary(&mut self, node: &str) {
        self.fixture
            .accepted
            .push((rule::names::UPDATE_FAILED, Element::Node(name(node))));
    }

    fn differences(&self) -> String {
        let maintenance = self.maintenances().over().last().unwrap();
        let sentences = maintenance
            .differences
            .iter()
            .map(|it| it.sentence.as_str());
        Vec::from_iter(sentences).join("\n")
    }
}

/// Renames eno2, as if the files had been adapted.
fn rename(report: &mut NodeReport) {
    value(&mut report.links)[1].name = iface("eno2np1");
    value(&mut report.bonds)[0].slaves[1].name = iface("eno2np1");
}

fn set_eno2(report: &mut NodeReport, is_up: bool) {
    value(&mut report.links)[1].carrier = Some(is_up);
    let status = if is_up {
        MiiStatus::Up
    } else {
        MiiStatus::Down
    };
    value(&mut report.bonds)[0].slaves[1].mii_status = Some(status);
}

/// Adds the card eno4, which nothing uses.
fn add_spare(report: &mut NodeReport, driver: &str) {
    let links = value(&mut report.links);
    links.push(Link {
        name: iface("eno4"),
        master: None,
        driver: Some(driver.to_owned()),
        ..links[0].clone()
    });
}

fn cut_link_1(report: &mut NodeReport) {
    let links = value(&mut report.corosync).links.as_mut().unwrap();
    for peer in links[1].peers.iter_mut().flatten() {
        peer.connected = Some(false);
    }
}

#[test]
fn plan_begins_with_the_node_that_has_fewest_guests() {
    let mut site = Site::new();
    site.fixture
        .edit("pve-05", |report| value(&mut report.guests).here.clear());
    site.fixture.edit("pve-01", |report| {
        value(&mut report.packages).updates = Some(Default::default());
    });
    site.install("pve-02");
    let progress = site.progress();
    expect!["7 nodes to update, next pve-05"].assert_eq(&progress.summary(None));
    let details = [0, 1].map(|place| progress.nodes[place].detail.as_str());
    expect![[r#"
        1 update (proxmox-kernel-6.8 6.8.12-10)
        needs a reboot from kernel 6.8.12-9-pve to 6.8.12-10-pve"#]]
    .assert_eq(&details.join("\n"));
    assert_eq!(site.status("pve-01"), Status::UpToDate);
}

#[test]
fn clean_rollout_ends_by_itself_despite_restarts_of_the_collector() {
    let mut site = Site::new();
    assert!(site.ask(RolloutChange::Start, &[]).is_done());
    assert!(!site.ask(RolloutChange::Start, &[]).is_done());
    expect!["0 of 8 done, next pve-01: WARN: guests might have no backup to go back to: no vzdump of 100 was seen in 8 days"].assert_eq(&site.news());
    for number in 1..=8 {
        let node = format!("pve-{number:02}");
        site.update(&node, |_| ());
        assert_eq!(site.status(&node), Status::InMaintenance);
        site.watch = MaintenanceWatch::default();
        site.wait(30);
        if number == 3 {
            expect!["3 of 8 done, next pve-04: WARN: guests might have no backup to go back to: no vzdump of 100 was seen in 8 days"].assert_eq(&site.news());
        }
    }
    expect!["finished, 8 of 8 done"].assert_eq(&site.news());
    expect!["kernel 6.8.12-9-pve is now 6.8.12-10-pve"].assert_eq(&site.differences());
    assert_eq!(site.maintenances().regressions().count(), 0);
}

#[test]
fn node_is_done_only_on_the_new_kernel_and_then_stays_done() {
    let mut site = Site::new();
    site.ask(RolloutChange::Start, &[]);
    site.install("pve-01");
    site.wait(60);
    assert_eq!(site.status("pve-01"), Status::Waiting);
    site.fixture.reboot("pve-01");
    site.fixture
        .edit("pve-01", |report| kernels(report).running = NEW.to_owned());
    site.wait(29);
    assert_eq!(site.status("pve-01"), Status::Recovering);
    site.wait(1);
    site.fixture
        .edit("pve-01", |report| next(report).version = "7.0".to_owned());
    assert_eq!(site.status("pve-01"), Status::Done);
}

#[test]
fn evacuated_node_is_done_only_after_its_guests_are_back() {
    let mut site = Site::new();
    site.ask(RolloutChange::Start, &["pve-01"]);
    site.ask(RolloutChange::Evacuate, &["pve-01"]);
    let news = site.news();
    site.update("pve-01", |_| ());
    site.wait(30);
    site.wait(600);
    assert_eq!(site.status("pve-01"), Status::Empty);
    assert_eq!(site.news(), news);

    // The facts about HA and the guests need a moment to follow.
    site.ask(RolloutChange::Restore, &["pve-01"]);
    site.wait(29);
    assert_eq!(site.status("pve-01"), Status::Recovering);
    site.wait(1);
    expect!["finished, 1 of 1 done"].assert_eq(&site.news());
}

#[test]
fn node_with_unknown_versions_needs_a_reboot() {
    let mut site = Site::new();
    site.fixture.edit("pve-01", |report| {
        value(&mut report.packages).updates = None
    });
    site.ask(RolloutChange::Start, &[]);
    site.wait(60);
    assert_eq!(site.status("pve-01"), Status::Waiting);
    site.fixture.reboot("pve-01");
    site.wait(30);
    assert_eq!(site.status("pve-01"), Status::Done);
}

#[test]
fn restart_of_corosync_does_not_use_up_the_maintenance_of_an_upgrade() {
    let mut site = Site::new();
    let mut begin = granted(&site.fixture, 1, "pve-01");
    if let MaintenanceStep::Granted(grant) = &mut begin.step {
        grant.action = Action::Upgrade;
    }
    site.store(&begin);
    let is_held = |site: &Site| {
        let request = Request::of_nodes([name("pve-01")], Action::Upgrade);
        let verdict = check::check_as_holder(&site.fixture.scene(), &[], &request);
        let mut reasons = verdict.reasons.iter();
        reasons.any(|it| it.kind == ReasonKind::MaintenanceHeld)
    };
    step(&mut site.fixture, MaintenanceStep::Departed);
    assert!(is_held(&site));
    step(&mut site.fixture, MaintenanceStep::Back);
    assert!(!is_held(&site));
    site.fixture.reboot("pve-01");
    assert!(is_held(&site));
}

#[test]
fn end_by_force_does_not_finish_an_unhealthy_node() {
    let mut site = Site::new();
    site.ask(RolloutChange::Start, &[]);
    site.update("pve-01", |report| set_eno2(report, false));
    site.end_by_force();
    site.wait(60);
    assert_eq!(site.status("pve-01"), Status::Recovering);
    assert!(site.differences().starts_with("eno2 is down"));
    assert!(site.ask(RolloutChange::Skip, &["pve-01"]).is_done());
    assert!(!site.ask(RolloutChange::Skip, &["pve-01"]).is_done());
    assert!(site.ask(RolloutChange::Cancel, &[]).is_done());
    expect!["cancelled, 0 of 8 done, pve-01 skipped"].assert_eq(&site.news());
}

#[test]
fn rename_blocks_the_others_even_if_it_was_repaired_unseen() {
    let mut site = Site::new();
    site.fixture.edit("pve-08", |report| {
        value(&mut report.links)[1].driver = Some("mlx5_core".to_owned());
    });
    site.update("pve-01", rename);
    site.wait(30);
    assert!(site.maintenances().current().is_none());
    expect!["the same update could break this node: pve-01 did not recover after this update: with kernel 6.8.12-10-pve, eno2 is now called eno2np1"]
        .assert_eq(&site.canary("pve-02").unwrap().news.to_string());
    assert_eq!(site.canary("pve-01"), None);
    assert!(site.canary("pve-08").is_some());
    site.install("pve-02");
    assert!(site.canary("pve-02").is_some());
}

#[test]
fn pinned_kernel_or_acceptance_ends_the_block() {
    let mut site = Site::new();
    site.update("pve-01", rename);
    site.wait(30);
    site.fixture.edit("pve-02", |report| {
        kernels(report).cards[1].naming = Naming::LinkFile("eno2".to_owned());
    });
    site.fixture.edit("pve-03", |report| {
        kernels(report).pinned = Some(OLD.to_owned())
    });
    assert_eq!(site.canary("pve-03"), None);
    assert!(site.canary("pve-02").is_some());
    assert!(site.canary("pve-04").is_some());
    site.accept_canary("pve-01");
    assert_eq!(site.canary("pve-04"), None);
}

#[test]
fn accepted_rename_counts_again_only_if_the_card_fails() {
    for (down_s, blocks) in [(29, false), (30, true)] {
        let mut site = Site::new();
        site.update("pve-01", rename);
        site.wait(30);
        site.accept_canary("pve-01");
        site.update("pve-02", |report| {
            rename(report);
            set_eno2(report, false);
        });
        site.wait(down_s);
        site.fixture.edit("pve-02", |report| set_eno2(report, true));
        site.wait(30);
        assert_eq!(site.canary("pve-03").is_some(), blocks);
    }
}

#[test]
fn rename_of_a_working_card_does_not_hide_other_damage() {
    let mut site = Site::new();
    site.update("pve-01", |report| {
        value(&mut report.links)[0].name = iface("eno1np0");
        value(&mut report.bonds)[0].slaves[0].name = iface("eno1np0");
        set_eno2(report, false);
    });
    site.wait(30);
    site.fixture.edit("pve-02", |report| {
        kernels(report).cards[0].naming = Naming::LinkFile("eno1".to_owned());
    });
    expect!["pve-01 did not recover after this update: with kernel 6.8.12-10-pve, eno2 is down"]
        .assert_eq(&site.canary("pve-02").unwrap().news.cause.clone());
}

#[test]
fn node_whose_upgrade_broke_its_next_boot_is_not_done() {
    let mut site = Site::new();
    site.ask(RolloutChange::Start, &[]);
    site.fixture.edit("pve-01", |report| {
        value(&mut report.packages).updates = Some(Default::default());
        value(&mut report.boot).deviceless_mounts = vec![RequiredMount {
            mount_point: "/data".to_owned(),
            device: "sdx1".to_owned(),
        }];
    });
    site.wait(60);
    assert_eq!(site.status("pve-01"), Status::Waiting);
    site.fixture.edit("pve-01", |report| {
        value(&mut report.boot).deviceless_mounts.clear();
    });
    site.wait(30);
    assert_eq!(site.status("pve-01"), Status::Done);
}

#[test]
fn lost_port_counts_only_if_it_lasts_and_then_outlives_the_repair() {
    for (seconds, blocks) in [(29, false), (30, true)] {
        let mut site = Site::new();
        site.update("pve-01", |report| set_eno2(report, false));
        site.wait(seconds);
        site.fixture.edit("pve-01", |report| set_eno2(report, true));
        site.wait(30);
        assert!(site.maintenances().current().is_none());
        assert_eq!(site.canary("pve-02").is_some(), blocks);
    }
}

#[test]
fn node_that_returns_after_an_end_by_force_is_still_compared() {
    let mut site = Site::new();
    site.update("pve-01", |_| ());
    site.fixture
        .connection("pve-01", ConnectionState::NeverHeard);
    site.end_by_force();
    site.wait(3_600);
    site.watch = MaintenanceWatch::default();
    site.wait(60);
    site.fixture
        .connection("pve-01", ConnectionState::Connected)
        .edit("pve-01", rename);
    site.wait(30);
    assert!(site.canary("pve-02").is_some());
    assert!(site.differences().contains("eno2 is now called eno2np1"));
}

#[test]
fn package_from_an_earlier_maintenance_of_the_same_boot_is_suspected() {
    let mut site = Site::new();
    site.fixture.edit_all(|_, report| {
        install(report, "udev", "252.36-1");
        let update = ("udev".to_owned(), "257.7-1".to_owned());
        value(&mut report.packages).updates = Some([update].into());
    });
    take(&mut site.fixture, "pve-01");
    site.fixture
        .edit("pve-01", |report| install(report, "udev", "257.7-1"));
    let (by, words) = (None, String::new());
    step(&mut site.fixture, MaintenanceStep::Ended { by, words });
    take(&mut site.fixture, "pve-01");
    site.wait(0);
    site.fixture.reboot("pve-01").edit("pve-01", rename);
    site.wait(30);
    expect![
        "pve-01 did not recover after this update: with udev 257.7-1, eno2 is now called eno2np1"
    ]
    .assert_eq(&site.canary("pve-02").unwrap().news.cause.clone());
    assert_eq!(site.canary("pve-01"), None);
    site.fixture.edit("pve-02", |report| {
        value(&mut report.packages)
            .on_hold
            .insert("udev".to_owned());
    });
    assert_eq!(site.canary("pve-02"), None);
}

#[test]
fn long_absence_blocks_the_others_unless_a_rename_explains_it() {
    let stayed_down = "with kernel 6.8.12-10-pve, it did not come back from its reboot";
    let renamed = "with kernel 6.8.12-10-pve, eno2 is now called eno2np1";
    for (seconds, has_update, detail) in [
        (599, true, None),
        (600, false, None),
        (600, true, Some(stayed_down)),
        (600, true, Some(renamed)),
    ] {
        let mut site = Site::new();
        take(&mut site.fixture, "pve-01");
        if has_update {
            site.install("pve-01");
        }
        site.fixture
            .leave(1)
            .connection("pve-01", ConnectionState::Silent);
        site.wait(seconds);
        // It returns on the old kernel.
        site.fixture
            .connection("pve-01", ConnectionState::Connected);
        site.fixture.all_are_members().reboot("pve-01");
        if detail == Some(renamed) {
            site.fixture.edit("pve-01", |report| {
                kernels(report).running = NEW.to_owned();
                rename(report);
            });
        }
        site.wait(30);
        let found = site.canary("pve-02").map(|it| it.news.cause.clone());
        let damage = found
            .as_deref()
            .and_then(|it| Some(it.split_once("update: ")?.1));
        assert_eq!(damage, detail);
        assert!(site.maintenances().regressions().count() <= 1);
    }
}

/// Lets the node boot at second 1000, and install udev at `installed_s`.
/// Installs a package on a node that has booted at second 1,000.
fn install_at(site: &mut Site, node: &str, package: &str, installed_s: i64) {
    site.fixture.edit(node, |report| {
        let at = |second| jiff::Timestamp::from_second(second).unwrap();
        install(report, package, "257.7-1");
        value(&mut report.power).booted_at = Some(at(1_000));
        value(&mut report.packages).installed_at = [(package.to_owned(), at(installed_s))].into();
    });
}

#[test]
fn package_from_outside_a_maintenance_is_suspected_at_its_first_boot() {
    for (installed_s, blocks) in [(999, false), (1_001, true)] {
        let mut site = Site::new();
        install_at(&mut site, "pve-01", "udev", installed_s);
        install_at(&mut site, "pve-02", "udev", installed_s);
        take(&mut site.fixture, "pve-01");
        site.wait(0);
        site.fixture.reboot("pve-01").edit("pve-01", rename);
        site.wait(30);
        assert_eq!(site.canary("pve-02").is_some(), blocks);
    }
}

#[test]
fn package_blocks_until_the_node_has_booted_with_it() {
    let mut site = Site::new();
    install_at(&mut site, "pve-01", "udev", 1_001);
    take(&mut site.fixture, "pve-01");
    site.wait(0);
    site.fixture.reboot("pve-01").edit("pve-01", rename);
    site.wait(30);
    // Both nodes boot after the damage, and only pve-03 has the package by then.
    let booted_ms = site.fixture.now.unix_ms;
    for (node, later_ms) in [("pve-02", 1), ("pve-03", -1)] {
        site.fixture.edit(node, |report| {
            let at = |ms| jiff::Timestamp::from_millisecond(ms).unwrap();
            install(report, "udev", "257.7-1");
            value(&mut report.power).booted_at = Some(at(booted_ms));
            let installed = ("udev".to_owned(), at(booted_ms + later_ms));
            value(&mut report.packages).installed_at = [installed].into();
        });
        assert_eq!(site.canary(node).is_some(), later_ms > 0);
    }
}

#[test]
fn rename_with_an_altname_counts_only_if_the_old_name_fails() {
    for (version, down_s, is_adapted, blocks) in [
        ("9.0.3", 29, false, false),
        ("9.0.3", 0, true, false),
        ("8.4.1", 30, false, true),
        ("8.4.1", 0, true, true),
    ] {
        let mut site = Site::new();
        site.update("pve-01", |report| {
            rename(report);
            set_eno2(report, false);
            value(&mut report.links)[1].altnames = vec!["eno2".to_owned()];
            value(&mut report.packages).manager_version = Some(version.to_owned());
            let files = value(&mut report.interfaces).current.as_mut().unwrap();
            files.interfaces.extend(is_adapted.then(|| Interface {
                name: "eno2np1".to_owned(),
                ..Interface::default()
            }));
        });
        site.wait(down_s);
        site.fixture.edit("pve-01", |report| set_eno2(report, true));
        site.wait(30);
        assert_eq!(site.canary("pve-02").is_some(), blocks);
    }
}

#[test]
fn pinning_a_name_does_not_hide_other_damage() {
    let mut site = Site::new();
    site.update("pve-01", |report| {
        value(&mut report.links)[0].name = iface("nic0");
        value(&mut report.bonds)[0].slaves[0].name = iface("nic0");
        let card = &mut kernels(report).cards[0];
        (card.name, card.naming) = (iface("nic0"), Naming::LinkFile("nic0".to_owned()));
        set_eno2(report, false);
    });
    site.wait(30);
    expect!["pve-01 did not recover after this update: with kernel 6.8.12-10-pve, eno2 is down"]
        .assert_eq(&site.canary("pve-02").unwrap().news.cause.clone());
}

#[test]
fn corosync_link_counts_only_if_it_reaches_no_peer() {
    for (lost, blocks) in [(1, false), (7, true)] {
        let mut site = Site::new();
        site.update("pve-01", |report| {
            let links = value(&mut report.corosync).links.as_mut().unwrap();
            let peers = links[1].peers.iter_mut().flatten();
            for peer in peers.filter(|peer| peer.node_id != 1).take(lost) {
                peer.connected = Some(false);
            }
        });
        site.wait(30);
        assert_eq!(site.canary("pve-02").is_some(), blocks);
    }
}

#[test]
fn kernel_does_not_clear_a_package_that_can_break_corosync() {
    let mut site = Site::new();
    let versions = |report: &mut NodeReport, version| {
        install(report, "libknet1", version);
        install(report, "proxmox-kernel-6.8", version);
    };
    site.fixture.edit_all(|_, report| versions(report, "1.28"));
    site.update("pve-01", |report| {
        versions(report, "1.30");
        cut_link_1(report);
    });
    site.wait(30);
    site.fixture.edit("pve-02", |report| {
        kernels(report).pinned = Some(OLD.to_owned())
    });
    let reason = site.canary("pve-02").unwrap();
    expect!["the same update could break this node: pve-01 did not recover after this update: with kernel 6.8.12-10-pve, libknet1 1.30, corosync link 1 has no path"].assert_eq(&reason.news.to_string());
    site.fixture.edit("pve-03", |it| versions(it, "1.30"));
    assert!(site.canary("pve-03").is_some());
    site.fixture.edit("pve-02", |report| {
        value(&mut report.packages)
            .on_hold
            .insert("libknet1".to_owned());
    });
    assert_eq!(site.canary("pve-02"), None);
}

#[test]
fn upgrade_can_bring_what_the_nightly_list_lacks() {
    let mut site = Site::new();
    site.fixture.edit("pve-02", |report| {
        value(&mut report.packages).updates = Some(Default::default());
    });
    site.update("pve-01", rename);
    site.wait(30);
    assert!(site.canary("pve-02").is_some());
    let reboot = Request::of_nodes([name("pve-02")], Action::Reboot);
    let verdict = check::check(&site.fixture.scene(), &[], &reboot);
    assert_eq!(verdict.answer, Answer::Go);
}

#[test]
fn change_of_a_spare_card_is_no_damage() {
    for is_gone in [false, true] {
        let mut site = Site::new();
        site.fixture.edit_all(|_, report| add_spare(report, "igb"));
        site.update("pve-01", |report| {
            let links = value(&mut report.links);
            let (name, card) = (iface("eno4np3"), links.pop().unwrap());
            links.extend((!is_gone).then_some(Link { name, ..card }));
        });
        site.wait(30);
        assert_eq!(site.canary("pve-02"), None);
    }
}

#[test]
fn failed_update_is_refused_on_any_hardware() {
    let mut site = Site::new();
    site.fixture.edit("pve-01", |it| add_spare(it, "igb"));
    site.fixture.edit("pve-02", |it| add_spare(it, "cdc_ether"));
    site.fixture.edit("pve-03", |report| {
        value(&mut report.links)[2].driver = Some("mlx5_core".to_owned());
    });
    site.fixture.edit("pve-04", |report| {
        let cards = value(&mut report.links).iter_mut().take(3);
        cards.for_each(|it| it.driver = Some("igb".to_owned()));
    });
    site.update("pve-01", |report| {
        cut_link_1(report);
        add_spare(report, "iavf");
        value(&mut report.links).last_mut().unwrap().name = iface("eno1v0");
    });
    site.wait(30);
    let blocked = ["pve-02", "pve-03", "pve-04"].map(|it| site.canary(it).is_some());
    assert_eq!(blocked, [true; 3]);
}

#[test]
fn maintenance_for_the_repair_does_not_end_the_watch_on_a_node_that_is_down() {
    for restarts in [false, true] {
        let mut site = Site::new();
        site.ask(RolloutChange::Start, &[]);
        site.update("pve-01", |_| ());
        site.fixture
            .connection("pve-01", ConnectionState::NeverHeard);
        site.end_by_force();
        take(&mut site.fixture, "pve-01");
        site.wait(60);
        if restarts {
            site.watch = MaintenanceWatch::default();
        }
        site.fixture
            .connection("pve-01", ConnectionState::Connected)
            .edit("pve-01", rename);
        site.wait(30);
        assert!(site.canary("pve-02").is_some());
        assert!(
            site.news().contains("eno2 is now called eno2np1"),
            "{}",
            site.news()
        );
    }
}

#[test]
fn later_maintenance_does_not_hide_a_loss_from_one_that_was_ended_by_force() {
    let mut site = Site::new();
    site.ask(RolloutChange::Start, &[]);
    take(&mut site.fixture, "pve-01");
    site.fixture.edit("pve-01", |it| set_eno2(it, false));
    site.end_by_force();
    site.update("pve-01", |_| ());
    site.wait(60);
    site.wait(60);
    assert!(site.maintenances().current().is_none());
    assert_eq!(site.status("pve-01"), Status::Recovering);
    site.fixture.edit("pve-01", |it| set_eno2(it, true));
    site.wait(30);
    assert_eq!(site.status("pve-01"), Status::Done);
}

#[test]
fn end_without_a_reboot_checks_a_node_that_has_installed_something() {
    let mut site = Site::new();
    take(&mut site.fixture, "pve-01");
    let can_end = |site: &Site| {
        let maintenance = site.maintenances().current().unwrap();
        missing(&site.fixture.scene(), maintenance, Reboot::NotDone).is_empty()
    };
    site.fixture.edit("pve-01", |it| set_eno2(it, false));
    assert!(can_end(&site));
    site.fixture
        .edit("pve-01", |it| install(it, "grub-efi-amd64", "2.12-9"));
    assert!(!can_end(&site));
}

#[test]
fn open_rollout_can_be_made_to_wait_for_reboots() {
    let mut site = Site::new();
    site.ask(RolloutChange::Start, &[]);
    assert!(
        !site
            .ask_with(RolloutChange::Start, &["pve-02"], true)
            .is_done()
    );
    assert!(site.ask_with(RolloutChange::Start, &[], true).is_done());
    site.fixture.edit("pve-01", |report| {
        value(&mut report.packages).updates = Some(Default::default());
    });
    site.wait(60);
    assert_eq!(site.status("pve-01"), Status::Waiting);
    site.fixture.reboot("pve-01");
    site.wait(30);
    assert_eq!(site.status("pve-01"), Status::Done);
}

#[test]
fn only_a_new_kernel_or_microcode_needs_a_reboot() {
    let mut site = Site::new();
    site.ask(RolloutChange::Start, &["pve-01", "pve-02", "pve-03"]);
    site.fixture.edit_all(|_, report| {
        value(&mut report.packages).updates = Some(Default::default());
    });
    install_at(&mut site, "pve-01", "udev", 1_001);
    install_at(&mut site, "pve-02", "intel-microcode", 1_001);
    site.install("pve-03");
    site.wait(30);

    let nodes = site.progress().nodes;
    let states = Vec::from_iter(nodes[..3].iter().map(|it| (it.status, it.needs_reboot)));
    let waiting = (Status::Waiting, true);
    assert_eq!(states, [(Status::Done, false), waiting, waiting]);
}

#[test]
fn errors_and_speeds_are_only_notes() {
    let mut site = Site::new();
    site.update("pve-01", |report| {
        let link = &mut value(&mut report.links)[2];
        link.speed_mbps = Some(1_000);
        link.statistics = Some(Statistics {
            rx_errors: Some(7),
            ..Statistics::default()
        });
    });
    site.wait(30);
    expect![[r#"
        kernel 6.8.12-9-pve is now 6.8.12-10-pve
        eno3 runs at 1000 instead of 10000 Mbit/s, has 7 new errors"#]]
    .assert_eq(&site.differences());
    assert_eq!(site.canary("pve-02"), None);
}

#[test]
fn guest_without_ha_moves_to_an_updated_node_if_it_can() {
    let mut site = Site::new();
    site.ask(
        RolloutChange::Start,
        &[
            "pve-08", "pve-01", "pve-02", "pve-03", "pve-04", "pve-05", "pve-06", "pve-07",
        ],
    );
    site.update("pve-08", |_| ());
    site.wait(30);
    let first =
        |site: &Site| guests(&site.fixture.scene(), &site.progress(), &name("pve-01")).remove(0);
    assert!(first(&site).can_move());
    assert_eq!(first(&site).destinations.nodes[0], name("pve-08"));
    site.fixture.edit("pve-01", |report| {
        let config = value(&mut report.guests).here[0].config.as_mut().unwrap();
        config.passthrough.push(Passthrough {
            slot: "hostpci0".to_owned(),
            mapping: None,
            device: Some("0000:01:00.0".to_owned()),
        });
    });
    assert!(!first(&site).can_move());
    assert!(first(&site).destinations.nodes.is_empty());
}

#[test]
fn collectors_node_comes_last() {
    let mut site = Site::new();
    site.fixture.site.dependencies = vec![Dependency {
        service: SharedService::Collector,
        on: ServicePlace::Node(name("pve-01")),
    }];
    assert_eq!(site.progress().nodes[7].name, name("pve-01"));
}

/// Only the nodes that have these guests are proven.
fn unproven_site(guests: &str) -> ClusterFixture {
    let mut fixture = ClusterFixture::of_site(&format!("extends = 'separate'\n{guests}"));
    fixture.edit_all(|_, report| value(&mut report.agent).proofs.clear());
    fixture
}

/// Describes the first moves for pve-01.
fn first_moves(fixture: &ClusterFixture) -> String {
    let (scene, maintenances) = (fixture.scene(), Maintenances::default());
    let progress = Progress::new(&scene, &fixture.problems(), &maintenances);

    let mut lines = Vec::new();
    for guest in super::guests(&scene, &progress, &name("pve-01")) {
        let tries = Vec::from_iter(guest.tries.iter().map(ToString::to_string));
        lines.push(format!(
            "{}: moves {}, tries {tries:?}, returns first {}",
            guest.outcome.id,
            guest.can_move(),
            guest.returns_first
        ));
    }
    lines.join("\n")
}

#[test]
fn one_talking_vm_tries_the_unproven_nodes() {
    let guests = "guests.web.nodes = [1, 2]\n\
                  guests.test = { nodes = [1], stopped = false, storage = 'nas', vm = true, busy = true }";
    expect![[r#"
        ct:101: moves true, tries [], returns first false
        vm:201: moves true, tries ["pve-03", "pve-04"], returns first true"#]]
    .assert_eq(&first_moves(&unproven_site(guests)));

    // A VM with one card in one VLAN can still pass packets on.
    let mut fixture = unproven_site(guests);
    fixture.edit("pve-01", |report| {
        for card in value(&mut report.guest_traffic).cards.values_mut() {
            card.rounds.iter_mut().for_each(|round| round.forwarded = 1);
        }
    });
    assert!(!first_moves(&fixture).contains("pve-0"));

    // A VM that other nodes hear in two VLANs routes between them.
    let (mut fixture, mut station) = (unproven_site(guests), 0);
    fixture.edit("pve-01", |report| {
        let config = value(&mut report.guests).here[1].config.as_mut().unwrap();
        let address = "bc:24:11:00:02:01".parse().unwrap();
        station = fnv1a(config.nets[0].hardware_address.insert(address).as_bytes());
    });
    fixture.edit("pve-02", |report| {
        let rows = [10, 20].map(|vlan| Heard {
            vlan: Some(vlan),
            recent: [station].into(),
            ..Heard::default()
        });
        let heard = &mut value(&mut report.guest_traffic).heard;
        heard.insert(facts::name::IfaceName::new("vmbr1").unwrap(), rows.to_vec());
    });
    assert!(!first_moves(&fixture).contains("pve-0"));
}

#[test]
fn without_such_a_vm_an_unproven_node_is_an_obstacle() {
    for other in ["vm = true", "busy = true"] {
        let guests = format!(
            "guests.web.nodes = [1, 2]\n\
             guests.test = {{ nodes = [1], stopped = false, storage = 'nas', {other} }}"
        );
        let plan = first_moves(&unproven_site(&guests));
        assert!(
            plan.contains("ct:101: moves false") && !plan.contains("pve-0"),
            "{plan}"
        );
    }
}
