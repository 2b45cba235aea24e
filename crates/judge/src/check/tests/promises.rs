//! Tests the lines that a verdict has for the four promises.

use super::*;
use crate::testing::network::{
    ACTIVE_BACKUP, GATEWAY, NAS, declare_servers, disconnect, separate, stock, trunk,
};
use facts::report::Family;

/// Checks that the lines agree with the answer and the reasons.
#[track_caller]
pub(super) fn assert_consistent(verdict: &Verdict) {
    for line in &verdict.promises {
        let own = verdict.reasons.iter();
        let own = own.filter(|it| it.promise() == Some(line.promise));
        let is_opposed = own.map(|it| it.answer).max() > Some(Answer::Go);
        let least = line.answer.unwrap_or(Answer::Go);
        assert_eq!(is_opposed, least != Answer::Go, "{verdict:#?}");
        assert!(verdict.answer >= least, "{verdict:#?}");
        assert!(line.answer != Some(Answer::Go) || !line.lines.is_empty());
    }
}

/// Formats the lines of the promises, and the reasons that are shown with them.
pub(super) fn lines(verdict: &Verdict) -> String {
    assert_consistent(verdict);
    let mut lines = Vec::from_iter(verdict.promises.iter().map(ToString::to_string));
    let shown = verdict.reasons.iter();
    let shown = shown.filter(|it| it.visibility == Visibility::Shown);
    lines.extend(shown.map(|it| format!("  {:?} {:?}: {}", it.answer, it.promise(), it.news)));
    lines.push(format!("not checked: {}", verdict.not_checked.join("; ")));
    lines.join("\n")
}

fn good(verdict: &Verdict) -> Vec<Promise> {
    let lines = verdict.promises.iter();
    let good = lines.filter(|line| line.answer == Some(Answer::Go));
    good.map(|line| line.promise).collect()
}

#[test]
fn healthy_go_has_only_the_four_lines() {
    expect![[r#"
        Quorum Go: 2 of 3 votes remain, 2 needed; if another node fails meanwhile, quorum is lost
        Network Go: no other node depends on pve-02
        Guests Go: 1 stops and starts again at boot: VM 102 "web-2"
        Return Go: unchanged since its boot on 16 Dec
        not checked: "#]]
    .assert_eq(&lines(&reboot(&stock(3), "pve-02")));
}

#[test]
fn promise_without_its_evidence_is_never_good() {
    use Promise::{Guests, Network, Quorum, Return};
    for (node, family, promise) in [
        ("pve-02", Family::Guests, Guests),
        ("pve-02", Family::Guests, Network),
        ("pve-02", Family::Tasks, Guests),
        ("pve-02", Family::Ha, Guests),
        ("pve-02", Family::Ceph, Network),
        ("pve-02", Family::Power, Return),
        ("pve-02", Family::Boot, Return),
        ("pve-02", Family::CorosyncConf, Return),
        ("pve-02", Family::Interfaces, Return),
        ("pve-02", Family::Packages, Return),
        ("pve-03", Family::Power, Quorum),
        ("pve-03", Family::Guests, Network),
        ("pve-03", Family::Storage, Network),
        ("pve-03", Family::Routes, Network),
        ("pve-03", Family::Links, Network),
        ("pve-03", Family::Bonds, Network),
    ] {
        let mut fixture = stock(3);
        assert_eq!(good(&reboot(&fixture, "pve-02")).len(), 4);
        fixture.edit(node, |report: &mut NodeReport| {
            report.replace(family.never_heard());
        });
        let good = good(&reboot(&fixture, "pve-02"));
        assert!(!good.contains(&promise), "{node} {family:?}: {good:?}");
    }
}

#[test]
fn return_line_claims_only_what_was_tested() {
    let mut fixture = stock(3);
    fixture.edit("pve-02", |report| {
        value(&mut report.boot).kernels = None;
        value(&mut report.corosync_conf).start = None;
    });
    let line = |action| {
        let verdict = judged(&fixture, &["pve-02"], action);
        assert_eq!(verdict.answer, Answer::Go);
        verdict.promises[3].to_string()
    };
    expect!["Return NotChecked: too little is known about the kernel and corosync files"]
        .assert_eq(&line(Action::Reboot));
    expect!["Return Go: a simulation of the network files keeps every path"]
        .assert_eq(&line(Action::Network));
}

#[test]
fn guest_of_unknown_state_is_not_reported_as_stopped() {
    let mut fixture = stock(3);
    let mut line = |running| {
        fixture.edit("pve-02", |report| {
            value(&mut report.guests).here[0].running = running
        });
        reboot(&fixture, "pve-02").promises[2].to_string()
    };
    expect!["Guests Go: no guest runs on pve-02"].assert_eq(&line(Some(false)));
    expect!["Guests NotChecked: it is not known which guests run"].assert_eq(&line(None));
}

#[test]
fn silent_or_unknown_target_gets_no_promise_about_itself() {
    let mut fixture = ordinary(8);
    assert_eq!(good(&reboot(&fixture, "pve-99")), []);
    fixture.connection("pve-05", ConnectionState::Silent);
    assert_eq!(good(&reboot(&fixture, "pve-05")), [Promise::Quorum]);
    without(&mut fixture, 5);
    assert_eq!(good(&reboot(&fixture, "pve-05")), [Promise::Quorum]);
}

#[test]
fn reason_without_a_promise_stays_visible() {
    let mut fixture = stock(3);
    fixture.site.dependencies = vec![Dependency {
        service: SharedService::Collector,
        on: ServicePlace::Node(name("pve-02")),
    }];
    expect![[r#"
        Quorum Go: 2 of 3 votes remain, 2 needed; if another node fails meanwhile, quorum is lost
        Network Go: no other node depends on pve-02
        Guests Go: 1 stops and starts again at boot: VM 102 "web-2"
        Return Go: unchanged since its boot on 16 Dec
          NoGo None: Quorate would go down too: this collector runs on pve-02
        not checked: "#]]
    .assert_eq(&lines(&reboot(&fixture, "pve-02")));
}

#[test]
fn warning_does_not_repeat_the_votes() {
    let nodes = ["pve-01", "pve-02", "pve-03"];
    let verdict = judged(&stock(8), &nodes, Action::Shutdown);
    expect![[r#"
        Quorum Warn
        Network Go: no other node depends on pve-01, pve-02 and pve-03
        Guests Go: 3 stop and start again at boot: VM 101 "web-1", VM 102 "web-2" and VM 103 "web-3"
        Return Go: pve-01 is unchanged since its boot on 16 Dec; pve-02 is unchanged since its boot on 16 Dec; pve-03 is unchanged since its boot on 16 Dec
          Warn Some(Quorum): one more failure would cost quorum: 5 of 8 votes remain, 5 needed
        not checked: "#]]
    .assert_eq(&lines(&verdict));
}

#[test]
fn reset_leads_the_warning_about_its_switch() {
    let switch = [Element::Switch("sw-a".to_owned())];
    let mut fixture = trunk(ACTIVE_BACKUP);
    declare_servers(&mut fixture, "sw-a", &[NAS, GATEWAY]);
    declare_servers(&mut fixture, "sw-b", &[NAS, GATEWAY]);
    let verdict = without_these(&fixture, &switch);
    assert_eq!(verdict.reasons[0].kind, ReasonKind::MayBeMute);
    expect![[r#"
        Quorum Warn
        Network Warn
        Guests Go: no guest is stopped or moved
        Return Go: no node restarts
          Warn Some(Quorum): nodes could lose quorum: switch sw-a can keep its links up and pass nothing while it boots
          Warn Some(Network): pve-01..03 might lose storage nas and 3 more: the traffic would fail over to nic1, which has never carried it
        not checked: "#]]
    .assert_eq(&lines(&verdict));
}

#[test]
fn dead_port_leads_when_it_explains_a_silent_agent() {
    let mut fixture = separate();
    fixture
        .connection("pve-03", ConnectionState::Silent)
        .advance_s(60);
    disconnect(&mut fixture, 1, |one, other| one == 3 || other == 3);
    let [other, own] = ["pve-01", "pve-03"].map(|node| reboot(&fixture, node));
    expect!["pve-03 could be failing unseen"].assert_eq(&other.reasons[0].news.title());
    expect!["the agent on pve-03 does not report"].assert_eq(&own.reasons[0].news.title());
    expect![[r#"
        Quorum Unknown
        Network NotChecked: the paths of some nodes are not known
        Guests Go: 1 stops and starts again at boot: VM 101 "web-1"
        Return Go: unchanged since its boot on 16 Dec
          Unknown Some(Quorum): pve-03 could be failing unseen: pve-03 is unreachable over nic0
        not checked: the guests and storages of pve-03, which are not all known"#]]
    .assert_eq(&lines(&other));
    expect![[r#"
        Quorum Go: 2 of 3 votes remain, 2 needed; if another node fails meanwhile, quorum is lost
        Network NotChecked
        Guests NotChecked
        Return Unknown
          Unknown Some(Return): the agent on pve-03 does not report: pve-03 is unreachable over nic0
        not checked: the guests and storages of pve-03, which are not all known"#]]
    .assert_eq(&lines(&own));

    fixture
        .connection("pve-02", ConnectionState::Silent)
        .advance_s(60);
    let reasons = reboot(&fixture, "pve-01").reasons;
    let silent = reasons
        .iter()
        .find(|it| it.kind == ReasonKind::AgentsSilent);
    expect!["pve-02, pve-03 could be failing unseen: pve-02 runs, but its agent stopped reporting"]
        .assert_eq(&silent.unwrap().news.to_string());
}

#[test]
fn guests_are_not_fine_without_their_storage() {
    let verdict = without_these(&separate(), &[Element::Switch("sw-s".to_owned())]);
    assert_eq!(verdict.promises[1].answer, Some(Answer::NoGo));
    assert_ne!(verdict.promises[2].answer, Some(Answer::Go));
}
