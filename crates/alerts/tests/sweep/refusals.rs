//! What `quorate check` prints for faults on eight nodes, and on three.

use expect_test::{expect, expect_file};
use judge::check::Answer;
use site::{Node, Site};

use crate::lab::Lab;
use crate::promises::Work;

fn demo() -> Site {
    Site::parse("extends = 'simulated/demo'").unwrap()
}

fn lab(site: &Site, events: &[&str]) -> Lab {
    let mut lab = Lab::new(site);
    for event in events {
        lab.play(event);
        lab.advance(40_000);
    }
    lab
}

fn printed(lab: &Lab, work: &Work) -> String {
    work.judge(lab).text
}

#[test]
fn loose_cable_warns_only_where_one_more_failure_costs_quorum() {
    let rack = demo();
    for card in ["eno1", "eno3"] {
        let lab = lab(&rack, &[&format!("cable pve-02/{card} is dead")]);
        for node in [1, 2, 8] {
            let trial = Work::Reboot(Node(node)).try_on(&lab);
            assert_eq!(trial.verdict.answer, Answer::Go, "{}", trial.text);
            assert_eq!(trial.text.matches("(#").count(), 1, "{}", trial.text);
        }
    }

    let small = lab(&Site::load("mlag").unwrap(), &["cable pve-02/nic1 is dead"]);
    expect![[r#"
        WARN - risky to reboot pve-01: one more failure would cost quorum
          why   bond0 of pve-02 runs on 1 of 2 ports (#4)
          do    Check the cable of pve-02 nic1 (sw-b port Ethernet2).
          or    Live with it: `quorate mute 4 --accept --for 30d`
    "#]]
    .assert_eq(&printed(&small, &Work::Reboot(Node(1))));
}

#[test]
fn lossy_port_beside_a_loose_cable_is_a_warning() {
    let events = ["cable pve-02/eno1 is dead", "cable pve-02/eno2 loses 10 %"];
    let lab = lab(&demo(), &events);
    let answer = Work::Reboot(Node(1)).try_on(&lab).verdict.answer;
    assert!(answer > Answer::Go);
}

#[test]
fn node_that_dies_after_a_switch_is_a_problem_of_its_own() {
    let events = ["switch sw-b loses power", "node pve-05 loses power"];
    let text = printed(&lab(&demo(), &events), &Work::Reboot(Node(1)));
    assert!(text.contains("pve-05 is down or cut off (#3)"), "{text}");
}

#[test]
fn each_pair_of_the_demos_faults_gets_short_answers() {
    let faults = [
        ("switch sw-b loses power", 2),
        ("cable pve-03/eno3 cut", 3),
        ("change vlan-missing applied on pve-04", 4),
        ("change storage-mtu applied on pve-06", 6),
        ("upgrade of pve-07 is interrupted", 7),
        ("node pve-05 loses power", 5),
    ];

    let (healthy, mut all) = (lab(&demo(), &[]), String::new());
    for (index, (first, node)) in faults.iter().enumerate() {
        let mut single = healthy.clone();
        single.play(first);
        single.advance(20_000);
        for (second, other_node) in &faults[index + 1..] {
            let mut lab = single.clone();
            lab.play(second);
            lab.advance(30_000);

            all += &format!("== {first}, {second}\n");
            let reboots = [1, *node, *other_node].map(|node| Work::Reboot(Node(node)));
            for work in reboots
                .into_iter()
                .chain([Work::TakeDown("sw-a".to_owned())])
            {
                let trial = work.judge(&lab);
                assert_eq!(trial.flaw(""), None, "{}", trial.text);
                all += &trial.text;
            }
        }
    }
    expect_file!["refusals.txt"].assert_eq(&all);
}
