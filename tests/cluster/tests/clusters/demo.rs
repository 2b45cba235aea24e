//! Breaks the demo's simulated cluster, and reads the page and the events as a person would.
//!
//! Needs curl, chromium and chromium-driver.

use quorate_tests::{Browser, DemoFault, SimulatedCluster, SiteSize, TIMEOUT, wait_until};
use serde_json::Value;

use super::page::is_whole;
use super::text;

/// Opens a page, waits until a region has all these texts, and checks the page.
fn read(cluster: &SimulatedCluster, browser: &Browser, page: &str, region: &str, texts: &[&str]) {
    browser.go_to(&cluster.url(page)).unwrap();
    for words in texts {
        browser.wait_for_text(region, words).unwrap();
    }
    is_whole(browser, page);
}

#[test]
#[ignore = "long: needs Chromium"]
fn page_stays_clear_with_a_pulled_cable_and_a_dead_node() {
    let mut cluster = SimulatedCluster::start().unwrap();
    let browser = cluster.browser().unwrap();
    browser.complaints().unwrap();
    read(&cluster, &browser, "/", "news", &["Nothing is wrong"]);
    read(
        &cluster,
        &browser,
        "/?simulate=on",
        "next",
        &["switch sw-a"],
    );

    cluster.set(DemoFault::CABLE_PULLED, true).unwrap();
    cluster.set(DemoFault::NODE_OFF, true).unwrap();
    read(&cluster, &browser, "/", "news", &["eno3", "pve-05"]);
    browser.wait_for_text("news", "7 of 8, can lose 2").unwrap();
    let is_clear = "!/If pve-05/.test(document.getElementById('next').innerText) \
                    && !document.querySelector('#news .notice')";
    browser.wait_for("a clear page", is_clear).unwrap();
    let last_known = ["Last known state", "sw-a", "was up"];
    read(&cluster, &browser, "/node/pve-05", "ports", &last_known);
    // The node is off, so another one has to show it.
    let link = "document.querySelector('#health a[href$=\"=node%2Fpve-05\"]').hostname";
    assert_eq!(browser.value(link).unwrap(), "10.10.0.11");
    read(&cluster, &browser, "/node/pve-01", "answer", &["NO-GO"]);
    let button = browser.value("document.querySelector('#answer .button')");
    assert_eq!(button.unwrap(), Value::Null);

    let one_line = wait_until("the events of all nodes", TIMEOUT, || {
        let events = text(
            &cluster
                .cli_command(&["why", "--events", "-n", "all"])?
                .output()?,
        );
        let lines = Vec::from_iter(events.lines().filter(|it| it.contains("(node 5) left")));
        Ok(matches!(lines[..], [one] if one.contains("pve-01..04, pve-06..08")).then_some(()))
    });
    one_line.unwrap();
}

#[test]
#[ignore = "long: needs Chromium"]
fn each_mistake_is_shown_and_a_repair_resolves_it() {
    let mut cluster = SimulatedCluster::start().unwrap();
    let browser = cluster.browser().unwrap();
    browser.complaints().unwrap();
    for fault in [
        DemoFault::VLAN_MISSING,
        DemoFault::MTU_WRONG,
        DemoFault::BOOT_BROKEN,
        DemoFault::SWITCH_OFF,
    ] {
        cluster.set(fault, true).unwrap();
    }
    let news = [
        "VLAN 102",
        "bond0.30 has MTU 1500",
        "pve-07 would not work",
        "sw-b is down",
    ];
    read(&cluster, &browser, "/", "news", &news);

    // The switch claims neither the guest that the VLAN cuts off, nor the change of the MTU.
    let status = text(&cluster.cli_command(&["status"]).unwrap().output().unwrap());
    let mut lines = status.lines().filter(|line| line.contains("sw-b is down"));
    assert!(lines.all(|line| !line.contains("Just before")), "{status}");
    assert_eq!(status.matches("has no network").count(), 1, "{status}");

    cluster.set(DemoFault::SWITCH_OFF, false).unwrap();
    read(
        &cluster,
        &browser,
        "/history",
        "entries",
        &["resolved: switch sw-b is back"],
    );
    read(&cluster, &browser, "/node/pve-01", "past", &["sw-b"]);
}

#[test]
#[ignore = "starts a collector"]
fn network_test_and_rollout_work_in_the_demo() {
    let cluster = SimulatedCluster::start().unwrap();
    let run = |words| cluster.cli_command(words).unwrap().output().unwrap();

    let tested = run(&["network", "test"]);
    let printed = text(&tested);
    assert!(tested.status.success(), "{printed}");
    assert!(printed.contains("PASSED"), "{printed}");

    let plan = text(&run(&["rollout"]));
    assert!(plan.contains("2 updates"), "{plan}");
    assert!(plan.contains("GO - safe to upgrade"), "{plan}");
}

#[test]
#[ignore = "long: needs Chromium"]
fn past_month_is_shown_and_plots_can_be_read() {
    let cluster = SimulatedCluster::start_demo().unwrap();
    let browser = cluster.browser().unwrap();
    browser.complaints().unwrap();
    read(
        &cluster,
        &browser,
        "/history",
        "entries",
        &["pve-05", "resolved"],
    );
    browser.click("#timeline [href$='range=30d']").unwrap();
    for words in ["VM 402 \"db\"", "sw-b is down", "BIOS update (anna)"] {
        browser.wait_for_text("entries", words).unwrap();
    }

    read(
        &cluster,
        &browser,
        "/problems/3",
        "cause",
        &["VLAN 102 was removed"],
    );
    let titles = "[...document.querySelectorAll('.plots figcaption')].map((title) => title.innerText).join()";
    assert_eq!(
        browser.value(titles).unwrap(),
        "Traffic received,Traffic sent"
    );

    read(
        &cluster,
        &browser,
        "/node/pve-01",
        "trends",
        &["Corosync latency"],
    );
    let has_value =
        r"/link 0 0\.\d+ ms/.test(document.querySelector('.plot-tip:not([hidden])')?.textContent)";
    browser.click(".plot").unwrap();
    browser
        .wait_for("the value at the pointer", has_value)
        .unwrap();

    // This replaces the plot as a live update does.
    browser.click("#trends [href$='range=7d']").unwrap();
    browser.wait_for_text("trends", "A step is 60 min").unwrap();
    let press = "document.querySelector('.plot').dispatchEvent(new KeyboardEvent('keydown', { key: 'Home', bubbles: true }))";
    browser.value(press).unwrap();
    browser.wait_for("the first value", has_value).unwrap();
    let are_local = browser.value("!document.querySelector('.ticks:not([data-local])')");
    assert_eq!(are_local.unwrap(), true);
}

#[test]
#[ignore = "long: alone: starts a collector"]
fn smallest_and_largest_site_start() {
    for (nodes, min_guests) in [(2, 0), (32, 3_000)] {
        SimulatedCluster::start_with(SiteSize { nodes, min_guests }).unwrap();
    }
}

#[test]
#[ignore = "long: needs Chromium"]
fn page_and_terminal_give_the_same_answers_for_each_pair_of_faults() {
    for (index, first) in DemoFault::ALL.into_iter().enumerate() {
        for second in DemoFault::ALL.into_iter().skip(index + 1) {
            // A repair takes minutes to count, so each pair gets a new cluster.
            let mut cluster = SimulatedCluster::start().unwrap();
            let browser = cluster.browser().unwrap();
            cluster.set(first, true).unwrap();
            cluster.set(second, true).unwrap();
            let quorate = |words: &[&str]| cluster.cli_command(words).unwrap().output().unwrap();
            let found = wait_until("both problems", TIMEOUT, || {
                let status = text(&quorate(&["status", "--json"]));
                let is_open = |fault: DemoFault| status.contains(&format!("\"{}\"", fault.rule));
                Ok((is_open(first) && is_open(second)).then_some(()))
            });
            found.unwrap();

            for node in [first.nodes[0], second.nodes[0]] {
                let mut seen = String::new();
                let same = wait_until("the terminal's answer on the page", TIMEOUT, || {
                    let printed = text(&quorate(&["check", node]));
                    browser.go_to(&cluster.url(&format!("/node/{node}")))?;
                    browser.wait_for_text("answer", printed.split(' ').next().unwrap())?;
                    let shown = browser.value("document.getElementById('answer').innerText")?;
                    let shown = shown.as_str().unwrap_or_default();
                    seen = format!("{printed}--- page\n{shown}");
                    Ok((problem_numbers(&printed) == problem_numbers(shown)).then_some(()))
                });
                println!("== {}, {}\n{seen}\n", first.subject, second.subject);
                same.unwrap();
                is_whole(&browser, node);
            }
        }
    }
}

/// Returns the numbers of the problems that an answer names, in their order.
fn problem_numbers(answer: &str) -> Vec<&str> {
    let rests = answer.split('#').skip(1);
    let numbers = rests.filter_map(|rest| rest.split(|it: char| !it.is_ascii_digit()).next());
    numbers.collect()
}
