//! The recommendations, on simulated sites.

use expect_test::expect;
use facts::corosync::conf::CorosyncConf;
use facts::corosync::conf::DeviceSection;
use facts::proxmox::logins::{FailureKind, Login, LoginFailure};
use facts::report::read_error::ReadError;
use facts::report::reading::{ReadProblem, Reading};

use super::*;
use crate::finding::Severity;
use crate::report::doctor::{Background, Diagnosis, Section};
use crate::testing::network::{ACTIVE_BACKUP, STOCK, layout, separate, trunk};
use crate::testing::network::{LACP, alarms, e1000e, hop, set_lookup, stock};
use crate::testing::{ClusterFixture, assert_short, name, value};
use crate::testing::{iface, known};
use health::topology::{Dependency, ServicePlace, SharedService};

fn well_built() -> ClusterFixture {
    ClusterFixture::of_site("extends = 'simulated/demo'\nnodes = 5")
}

fn review(fixture: &ClusterFixture) -> Review {
    Review::new(&fixture.scene())
}

fn diagnose(fixture: &ClusterFixture) -> Diagnosis {
    Diagnosis::new(&fixture.scene(), Background::default())
}

fn weak_points(fixture: &ClusterFixture) -> Vec<String> {
    let mut entries = diagnose(fixture).entries;
    entries.retain(|entry| entry.section == Section::WeakPoint);
    Vec::from_iter(
        entries
            .into_iter()
            .map(|entry| entry.finding.news.headline().to_owned()),
    )
}

fn advises(fixture: &ClusterFixture, words: &str) -> bool {
    let mut is_found = false;
    for advice in findings(&fixture.scene()) {
        assert_short(advice.news.headline());
        is_found |= advice.news.headline().contains(words);
    }
    is_found
}

fn passes(fixture: &ClusterFixture, words: &str) -> bool {
    let passed = review(fixture).passed;
    passed.iter().any(|title| title.contains(words))
}

fn edit_conf(fixture: &mut ClusterFixture, change: impl Fn(&mut CorosyncConf)) {
    fixture.edit_all(|_, report| {
        let files = value(&mut report.corosync_conf);
        change(files.local.as_mut().unwrap());
        change(files.cluster.as_mut().unwrap());
    });
}

#[test]
fn well_built_cluster_gets_no_advice() {
    let fixture = well_built();
    let entries = diagnose(&fixture).entries;
    assert!(
        entries.iter().all(|entry| entry.source.is_none()),
        "{entries:#?}"
    );
    expect![""].assert_eq(&weak_points(&fixture).join("\n"));

    let review = review(&fixture);
    expect![""].assert_eq(&review.not_checked.join("\n"));
    expect![[r#"
        corosync has a second link
        the cluster has at least three votes
        corosync's links use different ports
        corosync has a link without guest or storage traffic
        corosync uses no bond in a balance mode or with slow LACP
        corosync regroups fast enough after a crash
        corosync uses the knet transport
        corosync.conf names the nodes by address
        corosync prefers a link without guest or storage traffic
        migrations avoid the link that corosync prefers
        corosync does not depend on active-backup bonds alone
        each node has a static address
        each node can log in to the others with ssh
        all nodes have the same version of Proxmox VE"#]]
    .assert_eq(&review.passed.join("\n"));
}

#[test]
fn stock_cluster_gets_at_most_five_lines() {
    let fixture = ClusterFixture::of_site("extends = 'stock'");
    let lines = weak_points(&fixture);
    assert!((1..=5).contains(&lines.len()), "{lines:#?}");
    assert!(!passes(&fixture, "second link"));

    let entries = diagnose(&fixture).entries;
    let mut sources = entries.iter().filter_map(|entry| entry.source.as_ref());
    assert!(sources.any(|source| source.ends_with("#pvecm_redundancy")));
}

#[test]
fn advice_is_no_fault() {
    let mut fixture = well_built();
    fixture.edit("pve-02", |report| {
        value(&mut report.packages).manager_version = Some("9.1.1".to_owned());
    });

    assert!(advises(&fixture, "different versions"));
    assert!(alarms(&fixture).is_empty());
    let diagnosis = diagnose(&fixture);
    assert!(diagnosis.entries.iter().any(|entry| entry.source.is_some()));
    assert_eq!(diagnosis.severity(), Severity::Info);
    assert!(diagnosis.is_complete());
}

#[test]
fn unread_input_never_passes() {
    let mut fixture = well_built();
    assert!(passes(&fixture, "same version") && passes(&fixture, "static address"));
    fixture.edit("pve-02", |report| {
        report.packages = Reading::Failed(ReadError::other("denied"));
        report.logins = Reading::NeverHeard;
        if let Reading::Known { problems, .. } = &mut report.interfaces {
            problems.push(ReadProblem::whole(
                "etc/network/interfaces.d/more",
                "denied",
            ));
        }
    });

    let not_checked = review(&fixture).not_checked.join("; ");
    for words in ["same version", "static address", "ssh"] {
        assert!(!passes(&fixture, words), "{words}");
        assert!(not_checked.contains(words), "{not_checked}");
    }
    assert!(passes(&fixture, "knet"));
}

#[test]
fn nothing_passes_while_a_node_is_unread() {
    let mut fixture = well_built();
    fixture.cluster.forget(&name("pve-05"));
    let review = review(&fixture);
    assert!(review.passed.is_empty());
    assert_eq!(review.not_checked.len(), 1);
}

#[test]
fn qdevice_suits_only_an_even_number_of_nodes() {
    for (nodes, is_advised) in [(3, true), (4, false)] {
        let mut fixture = ClusterFixture::with_nodes(nodes);
        edit_conf(&mut fixture, |conf| {
            conf.quorum.device = Some(DeviceSection::default());
        });
        assert_eq!(advises(&fixture, "QDevice"), is_advised);
    }
}

#[test]
fn old_transport_is_advised_against() {
    let mut fixture = well_built();
    edit_conf(&mut fixture, |conf| {
        conf.totem.transport = Some("udpu".to_owned());
    });
    assert!(advises(&fixture, "knet"));
}

#[test]
fn host_names_are_advised_against() {
    let fixture = ClusterFixture::of_site("extends = 'host-names'");
    assert!(advises(&fixture, "host names"));
}

#[test]
fn guests_on_the_only_link_are_advised_against() {
    let mut fixture = layout(3, STOCK, &["10.10.0"], &[]);
    fixture.edit_all(|_, report| value(&mut report.storage).configured = Some(Vec::new()));
    assert!(advises(&fixture, "shares its ports"));
}

#[test]
fn shared_link_is_fine_only_as_a_fallback() {
    let mut fixture = separate();
    assert!(passes(&fixture, "corosync prefers a link"));
    assert!(!advises(&fixture, "shares its ports"));

    edit_conf(&mut fixture, |conf| {
        conf.totem.interfaces[1].priority = Some(20);
    });
    assert!(advises(&fixture, "prefers a link"));
}

#[test]
fn default_migration_network_counts() {
    let mut fixture = ClusterFixture::with_nodes(3);
    assert!(advises(&fixture, "migrations"));

    edit_conf(&mut fixture, |conf| {
        conf.totem.interfaces[1].priority = Some(20);
    });
    assert!(passes(&fixture, "migrations"));
}

#[test]
fn slow_lacp_of_the_switch_is_advised_against() {
    let mut fixture = ClusterFixture::with_nodes(3);
    assert!(passes(&fixture, "slow LACP"));
    fixture.edit("pve-02", |report| {
        value(&mut report.bonds)[0].slaves[0].partner_port_state = Some(61);
    });
    assert!(advises(&fixture, "slow LACP"));
}

#[test]
fn active_backup_alone_is_advised_against() {
    assert!(advises(&trunk(ACTIVE_BACKUP), "active-backup"));
}

#[test]
fn dynamic_address_is_advised_against() {
    let mut fixture = well_built();
    fixture.edit("pve-02", |report| {
        let files = value(&mut report.interfaces).current.as_mut().unwrap();
        let mut interfaces = files.interfaces.iter_mut();
        let bridge = interfaces.find(|own| own.name == "vmbr0").unwrap();
        bridge.addresses.clear();
        bridge.details.as_mut().unwrap().is_dynamic_v4 = true;
    });
    assert!(advises(&fixture, "dynamically"));
}

#[test]
fn failed_login_is_advice_unless_it_is_inconclusive() {
    for kind in [FailureKind::Denied, FailureKind::Inconclusive] {
        let mut fixture = well_built();
        fixture.edit("pve-02", |report| {
            let login = Login::Fails(LoginFailure::new(kind, "no"));
            value(&mut report.logins).insert(name("pve-03"), login);
        });
        assert_eq!(advises(&fixture, "ssh"), kind == FailureKind::Denied);
        assert!(!passes(&fixture, "ssh"));
    }
}

#[test]
fn ceph_needs_three_monitors_and_fast_ports() {
    let site = "extends = 'simulated/demo'\nnodes = 3\nceph = '10.30.0.1{n}'";
    let mut fixture = ClusterFixture::of_site(site);
    assert!(passes(&fixture, "three monitors") && passes(&fixture, "10 Gbit/s"));
    assert!(passes(&fixture, "min_size"));

    fixture.edit_all(|_, report| {
        let map = value(&mut report.ceph).monmap.as_mut().unwrap();
        map.mons.as_mut().unwrap().truncate(2);
        value(&mut report.ceph).pools.as_mut().unwrap()[0].min_size = 1;
        for link in value(&mut report.links) {
            link.speed_mbps = Some(1_000);
        }
    });
    assert!(advises(&fixture, "fewer than three monitors") && advises(&fixture, "10 Gbit/s"));
    assert!(advises(&fixture, "has a min_size of 1"));
}

fn edited(mut fixture: ClusterFixture, change: impl FnOnce(&mut ClusterFixture)) -> ClusterFixture {
    change(&mut fixture);
    fixture
}

/// Checks the text of one piece of advice for each cluster. An empty one means that it is not given.
#[track_caller]
fn check<const N: usize>(name: &str, cases: [(ClusterFixture, &str); N]) {
    let rule = crate::rule::named(name).unwrap();
    for (index, (fixture, start)) in cases.into_iter().enumerate() {
        let found = crate::rule::findings_of(rule, &fixture.scene());
        match found.first() {
            Some(found) => assert!(
                !start.is_empty() && found.remarks.join("; ").starts_with(start),
                "{index}: {}",
                found.news
            ),
            None => assert!(start.is_empty(), "{index}: no advice"),
        }
    }
}

fn with_qdevice_at(host: &str) -> ClusterFixture {
    edited(ClusterFixture::healthy(), |fixture| {
        edit_conf(fixture, |conf| {
            conf.quorum.device = Some(DeviceSection {
                host: Some(host.to_owned()),
                ..DeviceSection::default()
            });
        });
    })
}

fn with_one_link(nodes: u32) -> ClusterFixture {
    edited(ClusterFixture::with_nodes(nodes), |fixture| {
        edit_conf(fixture, |conf| {
            conf.nodes
                .iter_mut()
                .for_each(|node| drop(node.addresses.remove(&1)))
        });
        fixture.edit_all(|_, report| {
            value(&mut report.corosync)
                .links
                .as_mut()
                .unwrap()
                .truncate(1)
        });
    })
}

#[test]
fn votes() {
    let nodes = ClusterFixture::with_nodes;
    check(
        "corosync-margin",
        [(nodes(1), ""), (nodes(2), "all votes"), (nodes(3), "")],
    );
    check(
        "corosync-even-votes",
        [
            (nodes(8), "8 votes"),
            (nodes(3), ""),
            (with_qdevice_at("192.0.2.7"), ""),
        ],
    );
}

#[test]
fn services_inside_the_cluster() {
    let on = ServicePlace::Node(name("pve-01"));
    let collector = edited(ClusterFixture::healthy(), |fixture| {
        fixture.site.dependencies = vec![Dependency {
            service: SharedService::Collector,
            on,
        }];
    });
    check(
        "collector-inside",
        [(collector, "on pve-01"), (ClusterFixture::healthy(), "")],
    );
    check(
        "qdevice-inside",
        [
            (with_qdevice_at("10.0.0.3"), "on pve-03"),
            (with_qdevice_at("192.0.2.7"), ""),
            (ClusterFixture::healthy(), ""),
        ],
    );
}

#[test]
fn links_that_fail_together() {
    let three = || ClusterFixture::with_nodes(3);
    let one_switch = edited(three(), |fixture| {
        fixture.edit_all(|_, report| {
            let seen = value(&mut report.lldp);
            let chassis = seen[0].chassis.clone();
            seen.iter_mut()
                .for_each(|seen| seen.chassis = chassis.clone());
        });
    });
    let one_bond = edited(three(), |fixture| {
        fixture.edit("pve-02", |report| {
            let links = value(&mut report.links);
            let address = links[2].addresses.as_mut().unwrap().pop().unwrap();
            links[4].addresses.as_mut().unwrap().push(address);
            for peer in ["10.1.0.1", "10.1.0.3"] {
                set_lookup(report, peer, hop("vmbr0", None));
            }
            for route in &mut value(&mut report.routes).table {
                route.next_hops = vec![hop("vmbr0", None)];
            }
        });
    });
    let unknown_switches = edited(three(), |fixture| {
        fixture.edit_all(|_, report| {
            value(&mut report.lldp).retain(|seen| seen.interface == Some(iface("eno3")))
        });
        fixture.restart_collector();
    });

    check(
        "corosync-links-together",
        [
            (three(), ""),
            (one_switch, "on pve-01..03"),
            (one_bond, "on pve-02;"),
            (unknown_switches, ""),
        ],
    );
    check(
        "corosync-single-link",
        [(three(), ""), (with_one_link(3), "if its network")],
    );
}

#[test]
fn bonds_below_corosync() {
    let slow = edited(ClusterFixture::with_nodes(2), |fixture| {
        fixture.edit("pve-01", |report| {
            value(&mut report.bonds)[0].lacp.as_mut().unwrap().rate =
                Some(facts::network::bond::LacpRate::Slow)
        });
    });
    let balanced = edited(with_one_link(2), |fixture| {
        fixture.edit_all(|_, report| {
            value(&mut report.bonds)[0].mode = Some(facts::network::bond::BondMode::BalanceRr)
        });
    });
    check(
        "corosync-over-bond",
        [
            (ClusterFixture::with_nodes(2), ""),
            (slow, "on pve-01;"),
            (balanced, "on pve-01, pve-02"),
        ],
    );
}

#[test]
fn storage_beside_corosync() {
    let with_storage = |fixture, server: &str| {
        edited(fixture, |fixture| {
            let text = format!("nfs: nas1\n\tserver {server}\n\texport /vm\n");
            let configured = facts::parse::storage::parse(&text).unwrap().value;
            fixture.edit_all(|_, report| {
                value(&mut report.storage).configured = Some(configured.clone())
            });
        })
    };
    let three = || ClusterFixture::with_nodes(3);

    check(
        "corosync-prefers-shared-link",
        [
            (three(), ""),
            (with_storage(three(), "10.0.0.200"), "on pve-01..03"),
            (with_storage(three(), "192.0.2.1"), ""),
        ],
    );
    check(
        "corosync-shared-path",
        [
            (with_storage(three(), "10.0.0.200"), ""),
            (
                with_storage(with_one_link(3), "10.0.0.200"),
                "on pve-01..03",
            ),
        ],
    );
}

#[test]
fn old_token_coefficient() {
    let runs_with = |token, consensus| {
        edited(ClusterFixture::healthy(), |fixture| {
            let keys = [("token", token), ("consensus", consensus)].map(|(key, ms)| {
                (
                    format!("runtime.config.totem.{key}"),
                    facts::corosync::cmap::CmapValue::U64(ms),
                )
            });
            fixture.edit("pve-01", |report| {
                report.cmap = known(facts::corosync::cmap::Cmap::from_iter(keys))
            });
        })
    };
    check(
        "corosync-slow-reforming",
        [
            (ClusterFixture::healthy(), ""),
            (runs_with(6_900, 8_280), ""),
            (runs_with(22_500, 27_000), "it needs 49.5 s"),
        ],
    );
}

#[test]
fn cards_that_can_hang() {
    let card = |fixture, port, tso| edited(fixture, |fixture| e1000e(fixture, "pve-02", port, tso));
    check(
        "link-offload-risky",
        [
            (card(stock(3), "nic0", Some(true)), "on pve-02; nic0"),
            (
                card(trunk(ACTIVE_BACKUP), "nic0", Some(true)),
                "on pve-02; nic0",
            ),
            (card(stock(3), "nic0", Some(false)), ""),
            (card(stock(3), "nic0", None), ""),
            (card(stock(3), "nic1", Some(true)), ""),
            (card(separate(), "nic0", Some(true)), ""),
            (card(trunk(LACP), "nic0", Some(true)), ""),
            (card(trunk(ACTIVE_BACKUP), "nic1", Some(true)), ""),
            (
                edited(stock(1), |fixture| {
                    e1000e(fixture, "pve-01", "nic0", Some(true))
                }),
                "",
            ),
        ],
    );
}

#[test]
fn versions() {
    let with_versions = |versions: [&str; 3]| {
        edited(ClusterFixture::with_nodes(3), |fixture| {
            for (node, version) in ["pve-01", "pve-02", "pve-03"].into_iter().zip(versions) {
                fixture.edit(node, |report| {
                    value(&mut report.packages).manager_version = Some(version.to_owned())
                });
            }
        })
    };
    check(
        "node-versions-differ",
        [
            (with_versions(["9.1.4"; 3]), ""),
            (
                with_versions(["9.1.4", "9.1.4", "8.4.1"]),
                "8.4.1 on pve-03; 9.1.4 on pve-01, pve-02",
            ),
        ],
    );
}
