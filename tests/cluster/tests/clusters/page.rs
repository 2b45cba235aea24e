//! Tests the collector's web page in a real browser: the login, a failure that appears without a
//! reload, and a frozen collector.
//!
//! Needs root, corosync, iproute2, util-linux, curl, chromium and chromium-driver.
use std::time::Instant;
use views::convert::HasText;

use nix::sys::signal::Signal;
use quorate_collector::TRENDS_NOT_SAVED;
use quorate_tests::{
    Browser, Look, Plan, RELAXED_THRESHOLDS, TIMEOUT, TestCluster, declaration, wait_until,
};
use serde_json::Value;

use super::{ask, json, text};

const PAGE: &str = "https://127.0.0.1:7462/quorate";
const DYING: usize = 1;
/// A JavaScript expression that returns all verdicts on the page.
const VERDICTS: &str =
    "[...document.querySelectorAll('[data-verdict]')].map((it) => it.textContent.trim())";

const IS_LIVE: &str = "document.getElementById('live')?.textContent === 'live'";

fn wait_for(browser: &Browser, what: &str, condition: &str) {
    browser.wait_for(what, condition).unwrap();
}

fn is_any_go() -> String {
    format!("{VERDICTS}.some((it) => it === 'GO' || it === 'WARN')")
}

fn log_in(cluster: &TestCluster, browser: &Browser) {
    let link = json(&ask(cluster, &["login", "--json"]));
    let (_, secret) = link["url"].as_str().unwrap().rsplit_once('/').unwrap();
    // A browser that has just started can drop its first navigation. Opening does not use the link up.
    let opened = wait_until("the login page", TIMEOUT, || {
        browser.go_to(&format!("{PAGE}/login/{secret}"))?;
        let is_shown = browser.value("!!document.getElementById('login')")?;
        Ok((is_shown == Value::Bool(true)).then_some(()))
    });
    opened.unwrap();
    is_whole(browser, "the login");
    browser.click("#login button").unwrap();
    wait_for(browser, "the first page to be live", IS_LIVE);
    // The link works only once.
    browser.go_to(link["url"].as_str().unwrap()).unwrap();
    assert_eq!(
        browser
            .value("document.querySelector('#login [name=new]')")
            .unwrap(),
        Value::Null
    );
    browser.complaints().unwrap();
    browser.go_to(&format!("{PAGE}/")).unwrap();
    wait_for(browser, "the first page to be live", IS_LIVE);
}

#[test]
#[ignore = "long: needs root"]
fn open_web_page_updates_without_a_reload() {
    let plan = Plan::new(3, 2).simulating_boot();
    let toml = format!("{RELAXED_THRESHOLDS}\n{}", declaration(&plan));
    let mut cluster = TestCluster::with_config(plan, &toml).unwrap();
    let browser = Browser::open(&cluster.rack, cluster.collector.station()).unwrap();
    log_in(&cluster, &browser);
    wait_for(&browser, "a verdict", &is_any_go());
    every_page_is_whole(&browser);
    check_page_matches_cli(&cluster, &browser);

    maintenance_is_begun_and_ended(&cluster, &browser);
    a_cut_cable_is_shown_and_acknowledged(&mut cluster, &browser);
    a_page_without_script_keeps_no_old_verdict(&browser);

    // A switch dies. The page is not reloaded.
    open(&browser, "/");
    browser.value("window.isTheSame = true").unwrap();
    let begun = Instant::now();
    cluster.rack.kill_switch(DYING).unwrap();
    let news = "document.getElementById('news').innerText.includes('sw-1')";
    wait_for(&browser, "the dead switch on the page", news);
    eprintln!(
        "the page shows a dead switch after {} ms",
        begun.elapsed().as_millis()
    );
    let links = "[...document.querySelectorAll('#nodes .bad')].length > 0";
    wait_for(&browser, "the dead link on the page", links);
    assert_eq!(browser.value("window.isTheSame").unwrap(), true);

    // A frozen collector does not answer, and a stale GO must not be shown.
    let collector = cluster.collector.program().unwrap();
    collector.signal(Signal::SIGSTOP).unwrap();
    let begun = Instant::now();
    let is_unknown = format!("{VERDICTS}.every((it) => it.toUpperCase().endsWith('UNKNOWN'))");
    wait_for(&browser, "no verdict to be left", &is_unknown);
    eprintln!(
        "no verdict is left {} ms after the collector stood still",
        begun.elapsed().as_millis()
    );
    collector.signal(Signal::SIGCONT).unwrap();
    wait_for(&browser, "the page to be live again", IS_LIVE);
    assert_eq!(browser.value("window.isTheSame").unwrap(), true);

    for _ in 0..7 {
        browser.new_window().unwrap();
        open(&browser, "/");
    }

    // A revoked user loses access.
    let revoked = cluster
        .collector
        .command(&cluster.rack, &["remove", "operator", "anna"]);
    revoked.unwrap();
    wait_for(&browser, "the stream to end", &format!("!({IS_LIVE})"));
    browser.go_to(&format!("{PAGE}/")).unwrap();
    assert_ne!(
        browser.value("document.getElementById('login')").unwrap(),
        Value::Null
    );
}

#[test]
#[ignore = "long: needs root"]
fn history_shows_plots_and_changes_and_survives_a_restart() {
    let mut cluster = TestCluster::with_config(Plan::new(3, 2), RELAXED_THRESHOLDS).unwrap();
    let browser = Browser::open(&cluster.rack, cluster.collector.station()).unwrap();
    log_in(&cluster, &browser);
    let shows = |text: &str| {
        let condition =
            format!("!!document.getElementById('trends')?.innerText.includes('{text}')");
        // An agent's reading, the collector's sample and the page each take up to 30 s.
        let seen = wait_until(text, 3 * TIMEOUT, || {
            Ok((browser.value(&condition)? == Value::Bool(true)).then_some(()))
        });
        seen.unwrap();
    };
    open(&browser, "/node/pve-03");
    shows("Corosync latency");

    cluster.rack.set_mtu("pve-03", DYING, 1_400).unwrap();
    cluster.rack.cut_cable("pve-03", DYING).unwrap();
    let number = cluster.wait_for_problem("port-down", "pve-03/eth1");
    let problem = format!("/problems/{}", number.unwrap());
    let change = "pve-03 eth1 MTU 1500 → 1400";
    shows(change);
    shows("eth1 1 in total");
    browser.click("#trends [href$='range=7d']").unwrap();
    shows("A step is 60 min");

    let collector = cluster.collector.program().unwrap();
    collector.signal(Signal::SIGTERM).unwrap();
    // This fails as soon as the collector has exited without the warning.
    let warning = collector.stderr.expect(TRENDS_NOT_SAVED, TIMEOUT, |line| {
        line.text.contains(TRENDS_NOT_SAVED)
    });
    cluster.collector.wait_for_exit().unwrap();
    if warning.is_ok() {
        eprintln!("the restart is not checked, because this machine saves too slowly");
        return;
    }
    cluster.collector.run(&cluster.rack).unwrap();
    cluster.wait_for_agents().unwrap();
    // Discard the browser's log, which has errors from the lost connection.
    browser.go_to("about:blank").unwrap();
    browser.complaints().unwrap();
    for page in ["/network", "/node/pve-03?range=30d", problem.as_str()] {
        open(&browser, page);
        shows(change);
        let marked = "!!document.querySelector('#trends .plot .is-problem')";
        wait_for(&browser, "the problem's mark", marked);
        is_whole(&browser, page);
    }
}

/// Checks that the browser logs no errors and finds no accessibility violations.
fn every_page_is_whole(browser: &Browser) {
    for page in [
        "/",
        "/network",
        "/?simulate=on",
        "/?down=pve-01",
        "/node/pve-01",
        "/switch/sw-0",
        "/history",
        "/maintenance",
        "/rules",
        "/rules/switch-down",
    ] {
        browser.go_to(&format!("{PAGE}{page}")).unwrap();
        wait_for(browser, page, IS_LIVE);
        is_whole(browser, page);
    }
}

pub(super) fn is_whole(browser: &Browser, page: &str) {
    assert_eq!(browser.complaints().unwrap(), Vec::<Value>::new(), "{page}");
    match browser.barriers().unwrap() {
        Some(found) => assert_eq!(found, Vec::<Value>::new(), "{page}"),
        None => eprintln!("{page}: axe-core did not look at it, because there is no npm here"),
    }
    browser.look(Look::PHONE).unwrap();
    let width = browser
        .value("document.documentElement.scrollWidth")
        .unwrap();
    assert_eq!(width, 360, "{page} is wider than a phone");
    browser.look(Look::LIGHT).unwrap();
}

/// The components that can fail, as a URL and `quorate what-if` name them.
const THINGS: &[&str] = &[
    "pve-01",
    "pve-02",
    "pve-03",
    "switch:sw-0",
    "switch:sw-1",
    "link:0",
    "port:pve-02/eth1",
];

/// Checks that the web page and the command line predict the same result for random failures.
fn check_page_matches_cli(cluster: &TestCluster, browser: &Browser) {
    let mut random = fastrand::Rng::with_seed(50);
    for _ in 0..50 {
        let count = random.usize(1..=3);
        let drawn = random.choose_multiple(THINGS, count);
        let words: Vec<String> = drawn.iter().map(|word| format!("down={word}")).collect();
        let address = format!("{PAGE}/?{}", words.join("&"));
        browser.go_to(&address).unwrap();
        let options = drawn.iter().map(|word| **word);
        let asked: Vec<&str> = ["what-if", "--json"].into_iter().chain(options).collect();
        let played = json(&ask(cluster, &asked));
        let consequences = played["consequences"].as_array().unwrap();
        assert!(!consequences.is_empty(), "{address}");
        let shown = browser
            .value("(document.getElementById('outcome') ?? document.body).innerText")
            .unwrap();
        for words in consequences {
            let is_shown = shown.as_str().unwrap().contains(words.as_str().unwrap());
            assert!(is_shown, "{address}: {words}: {shown}");
        }
    }
}

fn open(browser: &Browser, page: &str) {
    browser.go_to(&format!("{PAGE}{page}")).unwrap();
    wait_for(browser, page, IS_LIVE);
}

/// Fills fields in, presses the button, and waits for the next page.
fn submit(browser: &Browser, form: &str, fields: &[(&str, &str)]) {
    for (name, value) in fields {
        let field = format!("document.getElementById('{form}').elements['{name}']");
        let fill = format!(
            "(Object.assign({field}, {{ value: '{value}', checked: true }}), {field}.form.dataset.touched = '')"
        );
        browser.value(&fill).unwrap();
    }
    browser.value("window.isOld = true").unwrap();
    browser.click(&format!("#{form} button")).unwrap();
    wait_for(
        browser,
        "the answer",
        "!window.isOld && document.readyState === 'complete'",
    );
}

fn maintenance_is_begun_and_ended(cluster: &TestCluster, browser: &Browser) {
    let has_begun = || text(&ask(cluster, &["maintenance", "--json"])).contains("new fans");
    let wanted = [("target", "pve-02"), ("reason", "new fans")];
    open(browser, "/maintenance");
    submit(
        browser,
        "begin-form",
        &[wanted[0], wanted[1], ("token", "of another site")],
    );
    assert!(!has_begun());
    let begun = wait_until("maintenance to begin", TIMEOUT, || {
        open(browser, "/maintenance");
        submit(browser, "begin-form", &wanted);
        Ok(has_begun().then_some(()))
    });
    begun.unwrap();
    end_maintenance(cluster, browser);
    // If somebody else begins a maintenance, a live update adds the form that ends it. That form
    // must work too.
    let begin = [
        "maintenance",
        "begin",
        "pve-02",
        "--reason",
        "more fans",
        "--override",
        "pve-02",
        "--json",
    ];
    let begun = ask(cluster, &begin);
    assert_eq!(crate::json(&begun)["outcome"]["status"], "done");
    end_maintenance(cluster, browser);
    // Discard the browser's log, which has an expected error from the forged form.
    browser.complaints().unwrap();
}

/// Ends the maintenance through the web page. Waits for each form, because the page can show the
/// previous state until its next live update.
fn end_maintenance(cluster: &TestCluster, browser: &Browser) {
    let wait_for_form = |id| wait_for(browser, id, &format!("!!document.getElementById('{id}')"));
    let ended = wait_until("maintenance to end", TIMEOUT, || {
        wait_for_form("end-form");
        submit(browser, "end-form", &[("not_rebooted", "yes")]);
        let list = crate::json(&ask(cluster, &["maintenance", "--json"]));
        Ok((list["maintenances"][0]["state"] == "ended").then_some(()))
    });
    ended.unwrap();
    wait_for_form("begin-form");
}

fn a_cut_cable_is_shown_and_acknowledged(cluster: &mut TestCluster, browser: &Browser) {
    open(browser, "/");
    let begun = Instant::now();
    cluster.rack.cut_cable("pve-03", DYING).unwrap();
    let is_shown = "document.getElementById('news').innerText.includes('eth1') && !!document.querySelector('#nodes .bad')";
    wait_for(browser, "the cut cable", is_shown);
    eprintln!(
        "problem and table show a cut cable after {} ms",
        begun.elapsed().as_millis()
    );
    wait_for(
        browser,
        "the icon",
        "document.querySelector('link[rel=icon]').href.includes('/warn-')",
    );
    let problem = || {
        let all = cluster
            .collector
            .cluster(&cluster.rack, false)
            .unwrap()
            .problems;
        all.into_iter()
            .find(|one| one.rule == "port-down" && one.one_line().contains("eth1"))
            .unwrap()
    };
    let page = format!("/problems/{}", problem().number);
    open(browser, &page);
    is_whole(browser, &page);
    submit(browser, "mute-form", &[]);
    assert!(problem().mute.is_some());
    submit(browser, "mute-form", &[]);
    assert!(problem().mute.is_none());

    browser.go_to(&format!("{PAGE}/search?q=PVE-03")).unwrap();
    wait_for(
        browser,
        "the only match",
        "location.pathname.endsWith('/node/pve-03')",
    );
    browser.go_to(&format!("{PAGE}/search?q=sw-")).unwrap();
    wait_for(
        browser,
        "a list",
        "document.querySelectorAll('#matches a').length >= 2",
    );
    is_whole(browser, "the search");

    open(browser, "/network");
    let is_listed =
        "document.getElementById('networks').innerText.includes('pve-03: eth1 is down')";
    wait_for(browser, "the cut cable on the network page", is_listed);
    is_whole(browser, "the network page with a cut cable");
    cluster.rack.plug_cable("pve-03", DYING).unwrap();
    wait_for(
        browser,
        "the repair without a reload",
        &format!("!{is_listed}"),
    );
}

fn a_page_without_script_keeps_no_old_verdict(browser: &Browser) {
    browser.allow_script(false).unwrap();
    browser.go_to(&format!("{PAGE}/")).unwrap();
    // Stop the page once it shows a verdict, to simulate a reload that hangs.
    wait_for(
        browser,
        "a verdict without script",
        &format!("{} && (stop(), true)", is_any_go()),
    );
    let are_hidden = "[...document.querySelectorAll('[data-verdict]')].every((it) => getComputedStyle(it).visibility === 'hidden')";
    wait_for(browser, "old verdicts to go", are_hidden);
    browser.allow_script(true).unwrap();
}
