//! Alerts from a real cluster. A dead switch causes one message. No alert is lost or duplicated
//! while the collector is killed and receivers fail.
//!
//! Needs root, corosync, iproute2 and util-linux.
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use expect_test::expect;
use nix::sys::signal::Signal;
use quorate_collector::RELOADED;
use quorate_tests::{
    Agent, CLUSTER_ID, Collector, Delivery, Hook, Program, Rack, Reply, TIMEOUT, give_cluster_id,
    wait_until,
};
use serde_json::Value;

use super::wanted;

const FLEET: &str = env!("CARGO_BIN_EXE_fleet");
/// Time for all effects of a dead switch to appear. Corosync notices last.
const AFTERWARDS: Duration = Duration::from_secs(25);
/// The default number of collector kills. A full run uses `QUORATE_KILLS=300`, and `QUORATE_SEED`
/// sets the seed.
const KILLS: u64 = 30;
/// The most kills before the test starts over with a new collector. A problem that recurs often
/// counts as flapping and stays open for ten minutes.
const KILLS_A_TIME: u64 = 30;
/// The timeout for alerts to arrive. It allows for flapping problems and for retry delays that
/// grow to minutes.
const ALERT_TIMEOUT: Duration = Duration::from_secs(1_200);
/// The timeout for a problem to close. It closes 30 s after the problem ends, and only after the
/// problems that it caused.
const OVER_WITHIN: Duration = Duration::from_secs(240);

fn kind(delivery: &Delivery) -> &str {
    delivery.body["kind"].as_str().unwrap()
}

fn webhook(name: &str, hook: &Hook) -> String {
    format!(
        "[[receiver.webhook]]\nname = \"{name}\"\nurl = \"{}\"\n",
        hook.url()
    )
}

fn expect_log(collector: &Collector, words: &str) {
    let program = collector.program().unwrap();
    let predicate = |line: &quorate_tests::Line| line.text.contains(words);
    program.stderr.expect(words, TIMEOUT, predicate).unwrap();
}

/// Checks that the dead switch caused exactly one message, and returns it.
fn check_dead_switch(hook: &Hook) -> Delivery {
    let received = hook.deliveries();
    let bodies: Vec<String> = received.iter().map(|one| one.body.to_string()).collect();
    assert_eq!(received.len(), 1, "{bodies:#?}");
    assert_eq!(kind(&received[0]), "opened");
    let news = received[0].body["problem"]["headline"].as_str().unwrap();
    assert_eq!(received[0].body["problem"]["rule"], "switch-down");
    assert_eq!(received[0].body["problem"]["subject"], "switch sw-b");
    let headline = received[0].body["summary"].as_str().unwrap();
    let locked: String = headline.chars().take(80).collect();
    assert!(locked.contains(news), "{headline}");
    let step = received[0].body["problem"]["step"].as_str().unwrap();
    expect!["Check the power of switch sw-b."].assert_eq(step);
    received[0].clone()
}

#[test]
#[ignore = "needs root"]
fn dead_switch_sends_one_alert_and_one_resolution() {
    let (nodes, links) = (4, 2);
    let mut rack = Rack::new(nodes, links).unwrap();
    give_cluster_id(&rack, CLUSTER_ID).unwrap();
    // Connect the collector to the first network only, because the test kills the second.
    let collector = Collector::start(&mut rack, 1).unwrap();
    let _agents = Agent::on_every_node(&rack, &collector).unwrap();
    rack.wait_for_cluster().unwrap();
    let init = rack.init(collector.station()).unwrap();
    let hooks: Vec<Hook> = (0..3)
        .map(|_| Hook::listen(init, |_| Reply::Status(200)).unwrap())
        .collect();
    let receivers: String = hooks
        .iter()
        .enumerate()
        .map(|(at, hook)| webhook(&format!("hook-{at}"), hook))
        .collect();
    // An invalid configuration is rejected with an error and changes nothing.
    collector
        .configure(&rack, "[[route]]\nto = [\"nobody\"]\n")
        .unwrap();
    expect_log(&collector, "\"nobody\"");
    let switch = "[[switch]]\nname = \"sw-b\"\nports = [\"*/eth1\"]\n";
    // Route only these rules, so that corosync timing warnings on a busy machine send no alert.
    let route = "[[route]]\nto = [\"*\"]\nrules = [\"switch-*\", \"link-*\", \"node-silent\", \"corosync-[a-km-qs-z]*\", \"corosync-link-*\"]\n";
    collector
        .configure(&rack, &format!("{switch}{receivers}{route}"))
        .unwrap();
    expect_log(&collector, RELOADED);
    collector.wait_for_agents(&rack, nodes).unwrap();
    std::thread::sleep(Duration::from_secs(8));
    for hook in &hooks {
        hook.forget();
    }

    let before = Instant::now();
    rack.kill_switch(1).unwrap();
    let have_one = || hooks.iter().all(|hook| !hook.deliveries().is_empty());
    wait_until("the alert", TIMEOUT, || Ok(have_one().then_some(()))).unwrap();
    std::thread::sleep(AFTERWARDS.saturating_sub(before.elapsed()));
    let mut keys = BTreeSet::new();
    for hook in &hooks {
        let first = check_dead_switch(hook);
        let after = first.arrived.duration_since(before);
        eprintln!("carrier loss to request: {after:?}");
        keys.insert(first.key);
    }
    assert_eq!(keys.len(), 3, "each receiver has a key of its own");

    rack.revive_switch(1).unwrap();
    for hook in &hooks {
        wait_until("the end", OVER_WITHIN, || {
            Ok((hook.deliveries().len() > 1).then_some(()))
        })
        .unwrap();
    }
    std::thread::sleep(Duration::from_secs(3));
    for hook in &hooks {
        let kinds: Vec<String> = hook
            .deliveries()
            .iter()
            .map(|one| kind(one).to_owned())
            .collect();
        assert_eq!(kinds, ["opened", "over"]);
    }
}

/// A receiver that fails most requests and sometimes does not answer.
fn moody(seed: u64) -> impl Fn(usize) -> Reply + Send + Sync {
    move |before| {
        let mut random = fastrand::Rng::with_seed(seed ^ (before as u64).wrapping_mul(0x9E37));
        match random.u8(0..10) {
            0 => Reply::Hang(Duration::from_secs(3)),
            1 | 2 => Reply::Status(500),
            3 => Reply::Status(429),
            _ => Reply::Status(200),
        }
    }
}

#[test]
#[ignore = "long: needs root"]
fn every_alert_arrives_in_order_despite_collector_kills() {
    let kills = wanted("QUORATE_KILLS").unwrap_or(KILLS);
    let first = wanted("QUORATE_SEED").unwrap_or(1);
    let (mut killed, mut threads, mut messages, mut again) = (0, 0, 0, 0);
    for seed in first.. {
        let more = (kills - killed).min(KILLS_A_TIME);
        if more == 0 {
            break;
        }
        for (taken, all, of) in while_killed(seed, more) {
            (threads, messages, again) = (threads + of, messages + taken, again + all - taken);
        }
        killed += more;
    }
    eprintln!(
        "{killed} kills: {messages} messages of {threads} threads arrived at three receivers, {again} requests more with a key of theirs"
    );
}

/// Runs eight simulated clusters while the collector is killed `kills` times. Returns, for each of
/// three receivers, the number of delivered messages, of HTTP requests and of alert threads.
fn while_killed(seed: u64, kills: u64) -> Vec<(usize, usize, usize)> {
    let mut rack = Rack::new(1, 1).unwrap();
    let mut collector = Collector::start(&mut rack, 1).unwrap();
    let init = rack.init(collector.station()).unwrap();
    let hooks: Vec<Hook> = (1..=3)
        .map(|hook| Hook::listen(init, moody(seed * 3 + hook)).unwrap())
        .collect();
    let mut toml: String = hooks
        .iter()
        .enumerate()
        .map(|(at, hook)| webhook(&format!("hook-{at}"), hook))
        .collect();
    toml += "[[route]]\nto = [\"*\"]\nrules = [\"bond-*\", \"link-*\"]\n";
    collector.configure(&rack, &toml).unwrap();
    expect_log(&collector, RELOADED);
    let mut random = fastrand::Rng::with_seed(seed);
    let _repaired = inject_and_repair(&rack, &mut collector, &hooks[0], kills, &mut random);
    let waited = wait_until(
        "the end of all of it to have arrived",
        ALERT_TIMEOUT,
        || Ok(all_alerts_delivered(&collector, &rack).then_some(())),
    );
    if let Err(error) = waited {
        let status = collector.status(&rack).unwrap();
        panic!("seed {seed}: {error}: {status:#}");
    }
    let received: Vec<BTreeMap<String, Vec<String>>> = hooks.iter().map(check_order).collect();
    assert!(received[0].len() >= 4, "alerts were sent: {received:?}");
    for (thread, kinds) in &received[0] {
        let last = kinds.last().map(String::as_str);
        assert_eq!(last, Some("over"), "seed {seed}: {thread}: {kinds:?}");
    }
    for other in &received[1..] {
        assert_eq!(&received[0], other, "all three heard the same");
    }
    let threads = received[0].len();
    let counted = hooks
        .iter()
        .map(|hook| (hook.taken().len(), hook.deliveries().len(), threads));
    counted.collect()
}

/// Whether no alerted problem is open and no delivery is pending.
fn all_alerts_delivered(collector: &Collector, rack: &Rack) -> bool {
    let status = collector.status(rack).unwrap();
    let clusters = status["clusters"].as_array().unwrap();
    let is_reported = |problem: &Value| {
        let mut findings = problem["findings"].as_array().unwrap().iter();
        findings.any(|finding| {
            let rule = finding["rule"].as_str().unwrap();
            rule.starts_with("bond-") || rule.starts_with("link-")
        })
    };
    clusters.iter().all(|cluster| {
        let mut problems = cluster["problems"].as_array().unwrap().iter();
        let mut receivers = cluster["receivers"].as_array().unwrap().iter();
        !problems.any(is_reported) && receivers.all(|receiver| receiver["pending"] == 0)
    })
}

/// Takes ports down in eight clusters while the collector is killed repeatedly. The ports then stay
/// up for as long as the returned value lives.
fn inject_and_repair(
    rack: &Rack,
    collector: &mut Collector,
    hook: &Hook,
    kills: u64,
    random: &mut fastrand::Rng,
) -> Program {
    let invitation = collector.tokens(rack, 8, &["--uses", "1"]).unwrap();
    let identities = tempfile::tempdir().unwrap();
    let place = identities.path().to_string_lossy().into_owned();
    let words = [
        "--agents",
        "8",
        "--per-cluster",
        "1",
        "--identities",
        &place,
    ];
    let (enrolment, token) = (&invitation.enrolment, &invitation.token);
    let enrol = ["--enrolment", enrolment, "--token", token, "--pull-cables"];
    let start = |words: &[&str]| rack.start(collector.station(), FLEET, words).unwrap();
    let breaking = start(&[&words[..], &enrol].concat());
    breaking
        .expect_line("all", |line| line["event"] == "all_answered")
        .unwrap();
    // Kill the collector at random times while the simulated agents pull their cables.
    for _ in 0..kills {
        // A finding becomes a problem after three seconds.
        std::thread::sleep(Duration::from_millis(random.u64(1_500..6_000)));
        collector.kill().unwrap();
        collector.run(rack).unwrap();
    }
    // A warning is sent only after a minute, and the cables are pulled at random.
    wait_until("four problems to be reported", ALERT_TIMEOUT, || {
        Ok((check_order(hook).len() >= 4).then_some(()))
    })
    .unwrap();
    breaking.signal(Signal::SIGTERM).unwrap();
    let repaired = rack.start(collector.station(), FLEET, &words).unwrap();
    // Kill near the time at which the problems close.
    std::thread::sleep(Duration::from_millis(random.u64(29_000..34_000)));
    collector.kill().unwrap();
    collector.run(rack).unwrap();
    repaired
}

/// Checks the accepted messages of each thread: it starts with an opening, and only a reopening
/// follows a resolution. Messages with the same key must have the same kind and thread; their text
/// is brought up to date. Returns the openings and ends, because other messages can be merged.
fn check_order(hook: &Hook) -> BTreeMap<String, Vec<String>> {
    let mut bodies: BTreeMap<String, String> = BTreeMap::new();
    for one in hook.deliveries() {
        assert!(!one.key.is_empty());
        let label = format!("{} {}", kind(&one), one.body["thread"]);
        let before = bodies.insert(one.key.clone(), label.clone());
        assert!(before.is_none_or(|before| before == label), "{}", one.key);
    }
    let mut threads: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for one in hook.taken() {
        let thread = one.body["thread"].as_str().unwrap().to_owned();
        let of = threads.entry(thread).or_default();
        let is_open = of.last().map(|last| last != "over" && last != "joined");
        // An opening that arrived unconfirmed is sent again if the problem got worse meanwhile.
        let is_repeated = of.last().is_some_and(|last| last == kind(&one));
        if is_repeated && is_open == Some(true) && one.body["problem"]["severity"] == "critical" {
            continue;
        }
        let fits = match kind(&one) {
            "opened" => is_open.is_none(),
            "again" => is_open == Some(false),
            _ => is_open == Some(true),
        };
        assert!(fits, "{} behind {of:?}: {}", kind(&one), one.body);
        if !["worse", "more", "reminder"].contains(&kind(&one)) {
            of.push(kind(&one).to_owned());
        }
    }
    threads
}
