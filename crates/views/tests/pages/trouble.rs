//! The pages stay clear while something is wrong.

use proto::v1;
use proto::v1::failure::Part;
use views::links::Links;
use views::now::TakeDownTarget;

use crate::sample::{self, Sample};
use crate::{checks, pages};

fn sample(name: &str) -> Sample {
    let mut all = sample::all().into_iter();
    all.find(|sample| sample.name == name).unwrap()
}

fn html(sample: &Sample, address: &str) -> String {
    let mut all = pages(sample, &Links::default()).into_iter();
    all.find(|(at, _)| at == address).unwrap().1
}

fn words(sample: &Sample, address: &str) -> String {
    checks::words(&html(sample, address))
}

#[test]
fn silent_node_is_named_once_below_the_worst_incident() {
    let mut sample = sample("dead-switch");
    assert!(!words(&sample, "").contains("does not report"));

    sample
        .status
        .incidents
        .retain(|it| it.rule != "node-silent");
    let text = words(&sample, "");
    assert_eq!(text.matches("pve-07 does not report").count(), 1, "{text}");
    assert!(text.find("sw-b is down") < text.find("pve-07 does not report"));
}

#[test]
fn silent_node_shows_its_last_known_ports() {
    let text = words(&sample("dead-switch"), "/node/pve-07");
    for part in ["Last known state, reported 9 s ago", "eno3", "was up"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn maintenance_is_offered_only_if_it_can_begin() {
    let sample = sample("dead-switch");
    for (node, has_button) in [("pve-01", true), ("pve-05", false), ("pve-07", false)] {
        let html = html(&sample, &format!("/node/{node}"));
        assert_eq!(html.contains("class=\"button\""), has_button, "{node}");
        assert_eq!(html.contains("Override"), !has_button, "{node}");
    }
}

#[test]
fn resolved_incident_is_titled_by_its_end() {
    let sample = sample("dead-switch");
    let title = "bond0 of pve-05 is stable again";
    assert!(html(&sample, "/incidents/11").contains(&format!("<b>{title}</b></h1>")));
    assert!(html(&sample, "/incidents").contains(&format!(">{title}</a>")));
}

#[test]
fn map_names_ports_bonds_and_networks() {
    let page = html(&sample("healthy"), "/map");
    let (picture, table) = page.split_once("id=\"cables\"").unwrap();
    for label in ["eno3", "bond0", "corosync 1, guests, management, storage"] {
        assert!(picture.contains(&format!(">{label}</text>")), "{label}");
    }
    assert_eq!(table.matches("<tbody>").count(), 1);
    assert!(table.contains("pve-01..08"));
    assert!(table.contains("storage nas, guest VLANs 30..32 on vmbr0, the gateway"));
}

#[test]
fn node_that_is_cabled_differently_has_its_own_rows() {
    let mut sample = sample("healthy");
    sample.cabling.nodes[2].ports[0].state = health::state::State::Broken;
    let text = words(&sample, "/map");
    assert!(text.contains("pve-01, pve-02, pve-04..08"), "{text}");
}

#[test]
fn what_if_ranks_single_failures_until_one_is_chosen() {
    let sample = sample("dead-switch");
    let margin = "Losing 4 nodes ends quorum.";
    let text = words(&sample, "/what-if-ranking");
    assert!(text.contains(margin) && text.contains("any node"), "{text}");
    assert!(!words(&sample, "/what-if").contains(margin));
}

/// LLDP identifies a switch by a hardware address, and incidents name it by its label.
#[test]
fn switches_are_shown_by_their_names() {
    let mut sample = sample("dead-switch");
    let id = |name: &str| format!("chassis of {name}");
    for switch in &mut sample.cabling.switches {
        switch.id = id(&switch.name);
    }
    for take_down in &mut sample.take_downs {
        if let TakeDownTarget::Switch { id: own, name } = &mut take_down.target {
            *own = id(name);
        }
    }
    sample.risks.risks[0].failures = vec![v1::Failure::from(Part::Switch(id("sw-a")))];
    let text = words(&sample, "");
    assert!(
        text.contains("switch sw-a\n") && text.contains("sw-b down"),
        "{text}"
    );
    assert!(!text.contains("chassis"), "{text}");
}

#[test]
fn what_if_lists_each_consequence_once() {
    let text = words(&sample("dead-switch"), "/what-if");
    assert_eq!(text.matches("reset themselves").count(), 1, "{text}");
    assert!(!text.contains("qdevice"), "{text}");
}

#[test]
fn dead_switch_is_marked_on_both_maps() {
    for address in ["/map", "/what-if"] {
        let marked = |name: &str| {
            html(&sample(name), address)
                .matches("class=\"switch  is-down\"")
                .count()
        };
        assert_eq!(
            (marked("healthy"), marked("dead-switch")),
            (0, 1),
            "{address}"
        );
    }
}
