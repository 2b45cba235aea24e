//! The pages stay clear while something is wrong.

use health::element::Element;
use proto::v1;
use proto::v1::failure::Part;
use views::convert::IntoMessage as _;
use views::html::links::Links;
use views::layout::take_down::TakeDownAnswer;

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
fn silent_node_is_named_once_below_the_worst_problem() {
    let mut sample = sample("dead-switch");
    assert!(!words(&sample, "").contains("does not report"));

    sample.status.problems.retain(|it| it.rule != "node-silent");
    let text = words(&sample, "");
    assert_eq!(text.matches("pve-07 does not report").count(), 1, "{text}");
    assert!(text.find("sw-b is down") < text.find("pve-07 does not report"));
}

#[test]
fn silent_node_is_marked_without_a_problem() {
    let mut sample = sample("dead-switch");
    sample.status.problems.clear();

    let page = html(&sample, "");
    assert!(page.contains(r#"<tr class="unknown" data-node="pve-07">"#));
    assert!(page.contains("Some data is missing"), "{page}");
}

#[test]
fn silent_node_shows_its_last_known_ports() {
    let text = words(&sample("dead-switch"), "/node/pve-07");
    for part in ["Last known state", "reported 9 s ago", "eno3", "was up"] {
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
fn resolved_problem_is_titled_by_its_end() {
    let sample = sample("dead-switch");
    let title = "bond0 of pve-05 is stable again";
    assert!(html(&sample, "/problems/11").contains(&format!("<b>{title}</b></h1>")));
    assert!(html(&sample, "/history").contains(&format!("resolved: {title}")));
}

#[test]
fn what_if_ranks_single_failures_until_one_is_chosen() {
    let sample = sample("dead-switch");
    let margin = "Losing 4 nodes ends quorum.";
    let text = words(&sample, "/what-if-ranking");
    assert!(text.contains(margin) && text.contains("any node"), "{text}");
    assert!(!words(&sample, "/what-if").contains(margin));
}

/// LLDP identifies a switch by a hardware address, and problems name it by its label.
#[test]
fn switches_are_shown_by_their_names() {
    let mut sample = sample("dead-switch");
    let id = |name: &str| format!("chassis of {name}");
    let overview = sample.status.overview.as_mut().unwrap();
    for switch in &mut overview.switches {
        switch.id = id(&switch.name);
    }
    for port in overview.nodes.iter_mut().flat_map(|node| &mut node.ports) {
        port.switch_id = Some(id(port.switch_id()));
    }
    sample.risks.risks[0].failures = vec![v1::Failure::from(Part::Switch(id("sw-a")))];
    let text = words(&sample, "");
    assert!(
        text.contains("If switch sw-a fails") && text.contains("\nsw-b\n"),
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
fn dead_switch_is_marked_also_in_a_simulation() {
    for address in ["", "/what-if"] {
        let mark = r#"class="item bad" title="switch sw-b: broken""#;
        assert!(!html(&sample("healthy"), address).contains(mark));
        assert!(html(&sample("dead-switch"), address).contains(mark));
    }
}

#[test]
fn failed_simulation_does_not_look_harmless() {
    let sample = sample("healthy");
    let mark = "switch sw-a: off";
    assert!(html(&sample, "/what-if").contains(mark));
    assert!(!html(&sample, "/what-if-unknown").contains(mark));
}

#[test]
fn healthy_guest_is_named() {
    let sample = sample("healthy");
    assert!(html(&sample, "").contains("web101"));
}

#[test]
fn late_reply_withdraws_the_all_clear() {
    let mut sample = sample("healthy");
    for (rule, is_clear) in [(None, true), (Some("pmxcfs-silent"), false)] {
        let reason = v1::Reason {
            headline: "pve-08 does not answer".to_owned(),
            answer: v1::Answer::NoGo.into(),
            rule: rule.map(str::to_owned),
            ..v1::Reason::default()
        };
        sample.take_downs[0].answer = TakeDownAnswer::Verdict(v1::Verdict {
            answer: reason.answer,
            reasons: vec![reason],
            ..v1::Verdict::default()
        });

        let text = words(&sample, "");
        assert_eq!(text.contains("Nothing is wrong"), is_clear, "{text}");
    }
}

#[test]
fn node_without_current_data_counts_as_silent() {
    let mut sample = sample("healthy");
    assert!(!words(&sample, "").contains("does not report"));

    sample.status.overview.as_mut().unwrap().nodes[2].is_current = false;
    assert!(words(&sample, "").contains("pve-03 does not report"));
}

#[test]
fn subsystem_with_advice_is_not_ok() {
    let mut sample = sample("dead-switch");
    sample.status.subsystems = vec![v1::Subsystem {
        name: "HA".to_owned(),
        state: v1::State::Working.into(),
        sentence: "working".to_owned(),
    }];
    assert!(words(&sample, "").contains("HA ok"));

    for problem in &mut sample.status.problems {
        problem.subject = Some((&Element::Ha).into_message());
    }
    let problems = &mut sample.status.problems;
    problems.retain(|problem| problem.headline.contains("qdevice"));
    assert!(words(&sample, "").contains("HA runs, see advice"));
}

#[test]
fn quorum_without_a_spare_vote_has_no_tick() {
    let mut sample = sample("healthy");
    let tick = r#"<dt>Quorum</dt><dd class="verdict good""#;
    assert!(html(&sample, "").contains(tick));

    sample.status.votes[0].spare_votes = Some(0);
    assert!(!html(&sample, "").contains(tick));
}

#[test]
fn advice_links_its_source_and_is_no_problem() {
    let mut sample = sample("healthy");
    sample.status.problems = vec![v1::Problem {
        number: 1,
        rule: "ceph-few-monitors".to_owned(),
        headline: "Ceph has only 1 monitor".to_owned(),
        is_found: true,
        ..v1::Problem::default()
    }];

    let source = format!(
        "{}chapter-pveceph.html#pve_ceph_monitors",
        judge::advice::MANUAL
    );
    assert!(html(&sample, "").contains(&format!("href=\"{source}\"")));
    let words = words(&sample, "");
    assert!(words.contains("Ceph has only 1 monitor"), "{words}");
    assert!(words.contains("Nothing is wrong"), "{words}");
}

#[test]
fn planned_maintenance_is_nothing_to_fix_or_mute() {
    let mut sample = sample("healthy");
    for (severity, is_planned) in [(v1::Severity::Info, true), (v1::Severity::Warning, false)] {
        sample.status.problems = vec![v1::Problem {
            number: 1,
            rule: judge::rule::names::NODE_IN_MAINTENANCE.name.to_owned(),
            severity: severity.into(),
            is_found: true,
            ..v1::Problem::default()
        }];

        let page = html(&sample, "/problems/1");
        assert_eq!(page.contains(r#""fix-head" hidden"#), is_planned);
        assert_eq!(page.contains(">Mute<"), !is_planned);
        assert_eq!(html(&sample, "").contains(">Mute<"), !is_planned);
    }
}

#[test]
fn nodes_and_guests_link_to_proxmox() {
    let mut sample = sample("healthy");
    let nodes = &mut sample.status.overview.as_mut().unwrap().nodes;
    nodes[0].guests[0].is_container = false;
    nodes[1].guests[0].is_container = true;
    let (vm, container) = (nodes[0].guests[0].id, nodes[1].guests[0].id);

    for (page, resource) in [
        ("/node/pve-01".to_owned(), "node%2Fpve-01".to_owned()),
        (format!("/guest/{vm}"), format!("qemu%2F{vm}")),
        (format!("/guest/{container}"), format!("lxc%2F{container}")),
    ] {
        let link = format!(r#"href="https://192.0.2.1:8006/#v1:0:={resource}""#);
        assert!(html(&sample, &page).contains(&link), "{page}");
    }
    assert!(!html(&sample, "/switch/sw-a").contains(":8006"));
}
