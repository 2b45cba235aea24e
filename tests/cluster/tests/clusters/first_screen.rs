//! Uses the first screen of the demo's cluster in a real browser.
//!
//! Needs curl, chromium and chromium-driver.

use quorate_tests::{Browser, DemoFault, Look, SimulatedCluster, TIMEOUT, wait_until};
use serde_json::{Value, json};

use super::page::is_whole;
use super::text;

fn wait_for_marks(browser: &Browser, nodes: &[&str]) {
    let mut marks = Value::Null;
    let done = wait_until("the marks", TIMEOUT, || {
        marks = browser.marked_nodes()?;
        let is_right = match nodes {
            [] => marks == json!({}),
            _ => marks == json!({ "broken": nodes }) || marks == json!({ "degraded": nodes }),
        };
        Ok(is_right.then_some(()))
    });
    assert!(done.is_ok(), "expected {nodes:?}, found {marks}");
}

/// Whether the page lists a problem that needs attention.
const HAS_PROBLEM: &str = "!!document.querySelector('.problem:is(.warn, .bad)')";

#[test]
#[ignore = "long: needs Chromium"]
fn each_fault_marks_its_nodes_and_names_its_guests() {
    let mut cluster = SimulatedCluster::start().unwrap();
    let browser = cluster.browser().unwrap();
    browser.wait_for_text("news", "Nothing is wrong").unwrap();
    browser.complaints().unwrap();

    for fault in DemoFault::ALL {
        wait_for_marks(&browser, &[]);
        browser
            .wait_for("no problem", &format!("!{HAS_PROBLEM}"))
            .unwrap();

        cluster.set(fault, true).unwrap();
        browser.wait_for(fault.subject, HAS_PROBLEM).unwrap();
        wait_for_marks(&browser, fault.nodes);
        for (id, name) in fault.guests {
            browser
                .wait_for_text("news", &format!("{id} {name}"))
                .unwrap();
        }

        for look in [Look::LIGHT, Look::DARK] {
            browser.look(look).unwrap();
            is_whole(&browser, fault.subject);
        }

        let printed = text(&cluster.cli_command(&[]).unwrap().output().unwrap());
        let healthy = printed.matches("\n  + pve-").count();
        assert_eq!(healthy, 8 - fault.nodes.len(), "{printed}");

        cluster.set(fault, false).unwrap();
    }
}

#[test]
#[ignore = "needs Chromium"]
fn everyday_questions_take_two_clicks() {
    let mut cluster = SimulatedCluster::start().unwrap();
    let browser = cluster.browser().unwrap();
    browser.look(Look::LIGHT).unwrap();
    browser.complaints().unwrap();
    cluster.set(DemoFault::VLAN_MISSING, true).unwrap();

    // Each question has its clicks, and the region and text of its answer.
    let questions: [(&[&str], &str, &str); 6] = [
        (&[".hurt a"], "health", "VM 402 \"db\""),
        (&["[data-node=pve-03] .ports a"], "ports", "Ethernet"),
        (&[".nodes thead a"], "ports", "pve-08"),
        (
            &["[data-node=pve-03] .reboot a"],
            "answer",
            "to reboot pve-03",
        ),
        (
            &["#simulate", ".simulator thead a"],
            "outcome",
            "corosync link 0",
        ),
        (&["[data-node=pve-04] .hours a"], "main", "VLAN 102"),
    ];
    for (clicks, region, answer) in questions {
        browser.go_to(&cluster.url("/")).unwrap();
        browser.wait_for_text("news", "402 db").unwrap();
        browser
            .wait_for_text("next", "If storage nas fails")
            .unwrap();

        for selector in clicks {
            let is_there = format!("!!document.querySelector('{selector}')");
            browser.wait_for(selector, &is_there).unwrap();
            browser.click(selector).unwrap();
        }
        browser.wait_for_text(region, answer).unwrap();
        is_whole(&browser, answer);
    }
}
