//! Finds the places at which large frames are lost while small ones pass.
//!
//! There are five kinds of evidence. Three compare settings: an interface with the one above it, with
//! its peers, and with a guest's card. Two are measurements: failed tests, and corosync's path MTU.
//! Evidence for a fault that is already found adds a clause to its finding.

mod measured;
mod settings;

use crate::finding::Finding;
use crate::rule::Scene;
use crate::rule_spec::*;

pub(crate) use measured::faults_in_unused_vlans;

pub const RULE: RuleId = RuleId::new(&Rule {
    name: "mtu-mismatch",
    page: include_str!("../../../../../docs/rules/mtu-mismatch.md"),
    input: RuleInput::Guests,
    urgency: Urgency::IfItLasts,
    maintenance: InMaintenance::Expected,
    gate: GateEffect::Counts {
        kind: ReasonKind::Fault,
        on_target: GatePolicy::Note,
        elsewhere: GatePolicy::Warn(When::TrafficMoves),
    },
    acceptable: true,
    recovery: "large frames pass again",
});

/// The MTU of Ethernet without jumbo frames.
const STANDARD_BYTES: u32 = 1_500;

pub(crate) fn evaluate(scene: &Scene<'_>) -> Vec<Finding> {
    let graph = scene.cluster.graph(scene.now);

    // The evidence that is reported soonest comes first, because it decides a finding's subject.
    let mut faults = Faults::default();
    settings::check_stacks(scene, &graph, &mut faults);
    settings::check_peers(scene, &graph, &mut faults);
    settings::check_guests(&graph, &mut faults);
    measured::check_measurements(scene, &graph, &mut faults);
    faults.0
}

/// The findings so far, one for each subject.
#[derive(Default)]
struct Faults(Vec<Finding>);

impl Faults {
    /// Adds a finding. If there is one with its subject, it only becomes more evidence for that.
    fn add(&mut self, new: Finding) {
        self.add_or_merge(new, |_| false);
    }

    /// Like [`Self::add`], but also merges it into a finding that `is_same_fault` accepts.
    fn add_or_merge(&mut self, new: Finding, is_same_fault: impl Fn(&Finding) -> bool) {
        let same_subject = self.0.iter().position(|known| known.subject == new.subject);
        let index = same_subject.or_else(|| self.0.iter().position(is_same_fault));
        let Some(known) = index.and_then(|index| self.0.get_mut(index)) else {
            self.0.push(new);
            return;
        };

        known.text = std::mem::take(&mut known.text).and(&new.text.detail);
        known.warns_after = known.warns_after.or(new.warns_after);
        known.nodes.extend(new.nodes);
        known.impact.extend(new.impact);
        for evidence in new.evidence {
            if !known.evidence.contains(&evidence) {
                known.evidence.push(evidence);
            }
        }
        for value in new.values {
            if !known.values.contains(&value) {
                known.values.push(value);
            }
        }

        // The nodes' own traffic is hit, and two kinds of evidence need no further confirmation.
        if new.policy_elsewhere.is_some() {
            known.policy_elsewhere = Some(GatePolicy::Warn(When::Always));
        }
    }
}

/// Returns the headline for a place that drops frames of this size.
fn drops_headline(place: &str, bytes: u32) -> String {
    let size = if bytes > STANDARD_BYTES {
        "jumbo"
    } else {
        "large"
    };
    format!("{place} drops {size} frames")
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::cmap::{Cmap, CmapValue};
    use facts::link::Link;
    use facts::network_tests::Delivery::{Passed, SmallOnly};
    use facts::reading::Reading;
    use health::cluster::ConnectionState;
    use health::cluster::tested_testing::{bad_port, test_echoes, test_frames};

    use super::*;
    use crate::network_testing::*;
    use crate::rule::findings_of;

    fn set_mtu(fixture: &mut ClusterFixture, node: &str, interfaces: &[&str], mtu: u32) {
        fixture.edit(node, |report| {
            for name in interfaces {
                link(report, name).mtu_bytes = Some(mtu);
            }
        });
    }

    /// Creates one node for each MTU of eno3.
    fn with_mtus(mtus: &[u32]) -> ClusterFixture {
        let mut fixture = ClusterFixture::with_nodes(mtus.len().try_into().unwrap());
        for (id, mtu) in (1..).zip(mtus) {
            set_mtu(&mut fixture, &format!("pve-{id:02}"), &["eno3"], *mtu);
        }

        measure(&mut fixture, 0, |from, to| {
            mtus[from as usize - 1].min(mtus[to as usize - 1]) - 115
        });
        fixture
    }

    /// Sets the path MTU that knet has measured on the last link, by the ids of both nodes.
    fn measure(fixture: &mut ClusterFixture, knet_mtu: u32, passes: impl Fn(u32, u32) -> u32) {
        fixture.edit_all(|node, report| {
            let key = "runtime.config.totem.knet_mtu".to_owned();
            report.cmap = known(Cmap::from_iter([(key, CmapValue::U32(knet_mtu))]));

            let links = value(&mut report.corosync).links.as_mut().unwrap();
            for peer in links.last_mut().unwrap().peers.as_mut().unwrap() {
                peer.mtu_bytes = Some(passes(number_of(node), peer.node_id));
            }
        });
    }

    /// Sends echoes of 9000 bytes over eno3, which are too large between the nodes that `fails` accepts.
    fn echo_on_eno3(fixture: &mut ClusterFixture, fails: impl Fn(u32, u32) -> bool) {
        test_echoes(fixture, |from, to| {
            Some(if fails(from, to) { SmallOnly } else { Passed })
        });
        fixture.edit_all(|node, report| {
            for echo in &mut value(&mut report.tests).echoes {
                echo.source = ip(&format!("10.1.0.{}", number_of(node)));
                echo.destination = ip(&format!(
                    "10.1.0.{}",
                    number_of(echo.peer.as_ref().unwrap())
                ));
            }
        });
    }

    fn policies(fixture: &ClusterFixture) -> Vec<Option<GatePolicy>> {
        let findings = findings_of(RULE, &fixture.scene());
        Vec::from_iter(findings.iter().map(|found| found.policy_elsewhere))
    }

    #[test]
    fn interface_is_narrower_than_the_one_above() {
        let mut fixture = trunk(LACP);
        assert!(fixture.found(RULE).is_empty());

        set_mtu(&mut fixture, "pve-03", &["bond0", "nic0", "nic1"], 1_500);
        expect!["warning pve-03/bond0: pve-03 bond0 drops jumbo frames: MTU 1500, but bond0.40 above it has 9000"].assert_eq(&fixture.sentences(RULE));
        assert_eq!(policies(&fixture), [None]);

        set_mtu(&mut fixture, "pve-03", &["bond0", "nic0"], 9_000);
        expect!["warning pve-03/nic1: pve-03 nic1 drops jumbo frames: MTU 1500, but bond0 above it has 9000"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_smaller_bridge_and_guest_ports() {
        let mut fixture = trunk(LACP);
        fixture.edit("pve-03", |report| {
            value(&mut report.links).push(Link {
                kind: Some("tun".to_owned()),
                master: Some(iface("vmbr0")),
                mtu_bytes: Some(1_400),
                ..Link::named(iface("tap100i0"))
            });
        });
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn nodes_differ_from_the_majority() {
        assert!(with_mtus(&[9_000; 3]).found(RULE).is_empty());

        let fixture = with_mtus(&[9_000, 9_000, 1_500]);
        expect!["warning pve-03/eno3: pve-03 eno3 drops jumbo frames: MTU 1500, others 9000 for corosync link 1"].assert_eq(&fixture.sentences(RULE));
        assert_eq!(policies(&fixture), [Some(GatePolicy::Warn(When::Always))]);
        expect!["warning pve-03/eno3: pve-03 eno3 sends frames that the others drop: MTU 9000, others 1500 for corosync link 1"].assert_eq(&with_mtus(&[1_500, 1_500, 9_000]).sentences(RULE));

        let fixture = with_mtus(&[9_000, 1_500, 9_000, 9_000, 1_500, 9_000, 9_000, 9_000]);
        assert_eq!(
            fixture.found(RULE),
            ["warning pve-02/eno3", "warning pve-05/eno3"]
        );
    }

    #[test]
    fn nodes_with_one_server_are_peers() {
        let mut fixture = trunk(LACP);
        set_mtu(&mut fixture, "pve-03", &["bond0.40"], 1_500);
        expect!["warning pve-03/bond0.40: pve-03 bond0.40 drops jumbo frames: MTU 1500, others 9000 for storage nas"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn only_the_storage_of_guests_warns_early() {
        for (interface, is_early) in [("bond0.40", true), ("nic1", true), ("vmbr0", false)] {
            let mut fixture = trunk(LACP);
            set_mtu(&mut fixture, "pve-03", &[interface], 1_400);

            let findings = findings_of(RULE, &fixture.scene());
            assert_eq!(findings[0].warns_after.is_some(), is_early, "{interface}");
        }
    }

    #[test]
    fn ties_are_one_finding_that_blames_nobody() {
        expect!["warning the cluster: nodes drop each other's large frames: MTU 1500 on pve-02, but 9000 on pve-01 for corosync link 1"].assert_eq(&with_mtus(&[9_000, 1_500]).sentences(RULE));

        let mut fixture = with_mtus(&[9_000, 1_500, 9_000, 1_500]);
        for node in ["pve-01", "pve-02"] {
            set_mtu(&mut fixture, node, &["vmbr0"], 1_400);
        }
        expect!["warning the cluster: nodes drop each other's large frames: MTU 1400 on pve-01, pve-02, but 1500 on pve-03, pve-04 for corosync link 0; MTU 1500 on pve-02, pve-04, but 9000 on pve-01, pve-03 for corosync link 1"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn absent_node_changes_neither_blame_nor_tie() {
        for mtus in [&[9_000, 9_000, 1_500][..], &[9_000, 9_000, 1_500, 1_500]] {
            let mut fixture = with_mtus(mtus);
            let before = fixture.sentences(RULE);

            pull(&mut fixture, "pve-01", "eno3");
            assert_eq!(fixture.sentences(RULE), before);

            fixture
                .connection("pve-01", ConnectionState::Silent)
                .advance_s(3_600);
            assert_eq!(fixture.sentences(RULE), before);
        }
    }

    #[test]
    fn waits_for_links_of_rebooted_node() {
        let mut fixture = with_mtus(&[9_000, 9_000, 1_500]);
        fixture
            .reboot("pve-01")
            .edit("pve-01", |report| report.links = Reading::NeverHeard);
        assert!(fixture.found(RULE).is_empty());

        fixture.advance_s(3_600);
        assert_eq!(fixture.found(RULE), ["warning the cluster"]);
    }

    #[test]
    fn ignores_unplugged_and_node_local_networks() {
        let mut fixture = with_mtus(&[9_000, 1_500]);
        pull(&mut fixture, "pve-02", "eno3");
        assert!(fixture.found(RULE).is_empty());

        let mut fixture = with_mtus(&[1_500, 1_500, 1_400]);
        fixture.edit_all(|_, report| {
            link(report, "eno3").addresses.as_mut().unwrap()[0].address = ip("172.17.0.1");
        });
        assert!(fixture.found(RULE).is_empty());

        let mut fixture = with_mtus(&[1_500, 1_400]);
        fixture.edit_all(|_, report| link(report, "eno3").kind = Some("bridge".to_owned()));
        assert!(fixture.found(RULE).is_empty(), "a bridge without ports");
    }

    #[test]
    fn guest_sends_more_than_its_bridge_passes() {
        let mut fixture = trunk(LACP);
        fixture.edit("pve-03", |report| card(report).mtu_bytes = Some(9_000));
        expect!["warning pve-03/vmbr0: pve-03 vmbr0 drops jumbo frames: MTU 1500, but guest 103 sends 9000 in guest VLAN 30 on vmbr0"].assert_eq(&alarms(&fixture));
        assert_eq!(policies(&fixture), [None]);
    }

    #[test]
    fn narrow_bond_is_one_finding() {
        let mut fixture = trunk(LACP);
        for node in ["pve-01", "pve-02"] {
            set_mtu(&mut fixture, node, &["vmbr0", "bond0.20"], 9_000);
        }
        measure(&mut fixture, 0, |from, to| {
            if from == 3 || to == 3 { 1_397 } else { 8_885 }
        });
        let lowered = ["nic0", "nic1", "bond0", "bond0.40"];
        set_mtu(&mut fixture, "pve-03", &lowered, 1_500);
        fixture.edit("pve-03", |report| card(report).mtu_bytes = Some(9_000));
        assert_eq!(fixture.found(RULE), ["warning pve-03/bond0"]);
    }

    #[test]
    fn wide_bridge_is_one_finding() {
        let mut fixture = ClusterFixture::healthy();
        set_mtu(&mut fixture, "pve-03", &["vmbr0"], 9_000);
        assert_eq!(fixture.found(RULE), ["warning pve-03/bond0"]);
        assert_eq!(policies(&fixture), [Some(GatePolicy::Warn(When::Always))]);
    }

    #[test]
    fn corosync_measures_a_narrow_path() {
        let mut fixture = with_mtus(&[9_000; 8]);
        measure(&mut fixture, 0, |_, _| 8_885);
        assert!(fixture.found(RULE).is_empty());

        measure(&mut fixture, 0, |_, _| 1_397);
        expect!["warning corosync network 1: corosync network 1 drops jumbo frames: corosync measures 1397 bytes, though the interfaces have MTU 9000"].assert_eq(&fixture.sentences(RULE));
        let if_it_lasts = GatePolicy::WarnIfItLasts(When::Always);
        assert_eq!(policies(&fixture), [Some(if_it_lasts)]);

        measure(&mut fixture, 0, |from, to| {
            if from == 3 || to == 3 { 1_397 } else { 8_885 }
        });
        expect!["warning corosync network 1: corosync network 1 drops jumbo frames: corosync measures 1397 bytes from or to pve-03, though the interfaces have MTU 9000"].assert_eq(&fixture.sentences(RULE));
    }

    #[test]
    fn ignores_overhead_manual_limit_and_unmeasured_path() {
        // 469 is knet's initial value with encryption.
        for (mtu, passes, knet_mtu) in [(1_500, 1_397, 0), (9_000, 1_397, 1_397), (9_000, 469, 0)] {
            let mut fixture = with_mtus(&[mtu; 3]);
            measure(&mut fixture, knet_mtu, |_, _| passes);
            assert!(fixture.found(RULE).is_empty(), "{mtu} {passes} {knet_mtu}");
        }
    }

    #[test]
    fn measurements_to_a_smaller_peer_add_nothing() {
        let mut fixture = with_mtus(&[9_000, 9_000, 1_500]);
        let before = fixture.sentences(RULE);

        echo_on_eno3(&mut fixture, |from, to| from == 3 || to == 3);
        assert_eq!(fixture.sentences(RULE), before);
        assert_eq!(fixture.found(RULE), ["warning pve-03/eno3"]);

        fixture.connection("pve-03", ConnectionState::Silent);
        assert!(fixture.found(RULE).is_empty());
    }

    #[test]
    fn echoes_find_the_switch_port() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_echoes(&mut fixture, |_, _| None);
        assert!(fixture.found(RULE).is_empty());

        test_echoes(&mut fixture, |from, to| {
            Some(if from == 2 || to == 2 {
                SmallOnly
            } else {
                Passed
            })
        });
        expect![[r#"critical pve-02/nic0: VM 102 "web-2" lost storage: sw-a port Ethernet2 (pve-02 nic0) drops jumbo frames: small frames pass in VLAN 40, but not 9000 bytes"#]].assert_eq(&alarms(&fixture));
        assert_eq!(policies(&fixture), [None]);
    }

    #[test]
    fn frames_find_a_standby_port_or_a_switch() {
        let mut fixture = trunk(ACTIVE_BACKUP);
        test_frames(&mut fixture, None, bad_port((2, 1), Some(40), SmallOnly));
        expect!["warning pve-02/nic1: sw-b port Ethernet2 (pve-02 nic1, standby) drops jumbo frames: small frames pass in VLAN 40, but not 9000 bytes; a failover would break that traffic"].assert_eq(&alarms(&fixture));

        test_frames(&mut fixture, None, |from, to, tag| {
            if tag == 40 && from.1 + to.1 > 0 {
                SmallOnly
            } else {
                Passed
            }
        });
        assert_eq!(fixture.found(RULE), ["warning switch sw-b"]);

        test_frames(&mut fixture, None, bad_port((2, 0), Some(31), SmallOnly));
        assert!(fixture.found(RULE).is_empty());
        assert_eq!(faults_in_unused_vlans(&fixture.scene()).len(), 1);
    }

    #[test]
    fn tests_and_corosync_are_one_finding() {
        let mut fixture = with_mtus(&[9_000; 3]);
        echo_on_eno3(&mut fixture, |from, to| from == 3 || to == 3);
        measure(&mut fixture, 0, |from, to| {
            if from == 3 || to == 3 { 1_397 } else { 8_885 }
        });
        expect!["warning pve-03/eno3: sw-b port Ethernet6 (pve-03 eno3) drops jumbo frames: small frames pass in untagged traffic, but not 9000 bytes; corosync measures 1397 bytes from or to pve-03, though the interfaces have MTU 9000"].assert_eq(&fixture.sentences(RULE));
        assert_eq!(policies(&fixture), [Some(GatePolicy::Warn(When::Always))]);

        // That port does not explain the path between the other two.
        measure(&mut fixture, 0, |_, _| 1_397);
        assert_eq!(
            fixture.found(RULE),
            ["warning pve-03/eno3", "warning corosync network 1"]
        );

        echo_on_eno3(&mut fixture, |_, _| true);
        assert_eq!(fixture.found(RULE), ["warning switch sw-b"]);
    }
}
