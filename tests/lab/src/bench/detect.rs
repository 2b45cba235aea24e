//! Compares the detection time of Quorate with Debian's Prometheus and Alertmanager. They get a
//! node exporter on every node, one alert for a card without carrier, one group per switch, and the
//! same webhook.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use quorate_tests::{
    Cable, Hook, Plan, Program, RELAXED_THRESHOLDS, Rack, Reply, TIMEOUT, TestCluster, declaration,
    switch_name, wait_until,
};
use serde_json::Value;
use xtask::shell;

/// Required programs and their packages.
const PROGRAMS: [(&str, &str); 4] = [
    ("prometheus", "prometheus"),
    ("prometheus-alertmanager", "prometheus-alertmanager"),
    ("prometheus-node-exporter", "prometheus-node-exporter"),
    ("curl", "curl"),
];
const STATION: &str = "monitor";
const PROMETHEUS: &str = "127.0.0.1:9090";
const ALERTMANAGER: &str = "127.0.0.1:9093";
const EXPORTER_PORT: u16 = 9_100;
const NODES: usize = 3;
const LINKS: usize = 6;

struct PrometheusPace {
    what: &'static str,
    scrape_s: u64,
    evaluation_s: u64,
    group_wait_s: u64,
}

/// The defaults of Debian's packages.
const STOCK: PrometheusPace = PrometheusPace {
    what: "Prometheus and Alertmanager, stock settings (15 s, 15 s, 30 s)",
    scrape_s: 15,
    evaluation_s: 15,
    group_wait_s: 30,
};

/// The fastest Prometheus settings that use whole seconds.
const TUNED: PrometheusPace = PrometheusPace {
    what: "Prometheus and Alertmanager, 1 s scrape, 1 s evaluation, no group wait",
    scrape_s: 1,
    evaluation_s: 1,
    group_wait_s: 0,
};

fn time_quorate() -> Result<String> {
    let plan = Plan::new(NODES, LINKS);
    let toml = format!("{RELAXED_THRESHOLDS}{}", declaration(&plan));
    let cluster = TestCluster::with_config(plan, &toml)?;
    let hook = Hook::listen(cluster.rack.init(cluster.collector.station())?, |_| {
        Reply::Status(200)
    })?;
    cluster
        .collector
        .configure(&cluster.rack, &(toml + &hook.receiver()))?;
    pull_each_switch("Quorate, as shipped", &cluster.rack, &hook, 1)
}

pub(super) fn run() -> Result<Vec<String>> {
    shell::need(&PROGRAMS)?;
    let mut lines = vec![format!(
        "| | median of {} | longest |\n| --- | --: | --: |",
        LINKS - 1
    )];
    lines.push(time_quorate()?);
    for pace in [TUNED, STOCK] {
        let mut rack = Rack::new(NODES, LINKS)?;
        rack.add_station(STATION)?;
        let hook = Hook::listen(rack.init(STATION)?, |_| Reply::Status(200))?;
        let _running = pace.start(&rack, &hook)?;
        lines.push(pull_each_switch(pace.what, &rack, &hook, pace.scrape_s)?);
    }
    Ok(lines)
}

/// Takes down each switch except the first, which carries the monitoring traffic.
fn pull_each_switch(what: &str, rack: &Rack, hook: &Hook, scrape_s: u64) -> Result<String> {
    let mut times = Vec::new();
    for switch in 1..LINKS {
        let cables: Vec<Cable> = rack
            .nodes()
            .map(|node| rack.cable(node, switch))
            .collect::<Result<_>>()?;
        // Take the switch down at a random time between two scrapes.
        thread::sleep(Duration::from_millis(
            1_500 + fastrand::u64(..scrape_s * 1_000),
        ));
        hook.forget();
        let pulled = Instant::now();
        cables.iter().try_for_each(Cable::cut)?;
        let alert = wait_until("the alert", TIMEOUT, || {
            let mut deliveries = hook.deliveries().into_iter();
            Ok(deliveries.find(|one| is_about(&one.body, switch)))
        })
        .with_context(|| format!("{what}: the webhook got {:#?}", hook.deliveries()))?;
        times.push((alert.arrived - pulled).as_secs_f64());
    }
    times.sort_by(f64::total_cmp);
    let (median, longest) = times
        .get(times.len() / 2)
        .zip(times.last())
        .context("nothing was pulled")?;
    let line = format!("| {what} | {median:.2} s | {longest:.2} s |");
    println!("{line}");
    Ok(line)
}

/// Quorate names the switch, and Prometheus the cards that are plugged into it.
fn is_about(alert: &Value, switch: usize) -> bool {
    let is = |path, wanted: String| alert.pointer(path).is_some_and(|it| *it == wanted);
    let name = switch_name(switch);
    is("/problem/subject", format!("switch {name}"))
        || is("/groupLabels/device", format!("eth{switch}"))
}

impl PrometheusPace {
    /// Starts Prometheus and its helpers, and waits until it sees a carrier on every network card.
    fn start(&self, rack: &Rack, hook: &Hook) -> Result<Vec<Program>> {
        let mut running = Vec::new();
        let mut targets = Vec::new();
        for node in rack.nodes() {
            let listen = format!("--web.listen-address=:{EXPORTER_PORT}");
            running.push(rack.start(node, "prometheus-node-exporter", &[&listen])?);
            targets.push(format!("'{}:{EXPORTER_PORT}'", rack.address(node, 0)?));
        }
        let dir = rack.path(STATION, "/etc/prometheus")?;
        fs::create_dir_all(&dir).context("no folder for the settings")?;
        fs::write(dir.join("rules.yml"), RULES)?;
        fs::write(dir.join("prometheus.yml"), self.prometheus(&targets))?;
        fs::write(dir.join("alertmanager.yml"), self.alertmanager(hook))?;
        let listen = format!("--web.listen-address={ALERTMANAGER}");
        let args = [
            "--config.file=/etc/prometheus/alertmanager.yml",
            "--storage.path=/var/lib/alertmanager",
            "--cluster.listen-address=",
            &listen,
        ];
        running.push(rack.start(STATION, "prometheus-alertmanager", &args)?);
        let listen = format!("--web.listen-address={PROMETHEUS}");
        let args = [
            "--config.file=/etc/prometheus/prometheus.yml",
            "--storage.tsdb.path=/var/lib/prometheus",
            &listen,
        ];
        running.push(rack.start(STATION, "prometheus", &args)?);
        wait_until("Prometheus to see every card", TIMEOUT, || {
            let query = "count(node_network_carrier{device=~\"eth.+\"} == 1)";
            let seen = ask(rack, query)?;
            Ok((seen == Some(NODES * LINKS)).then_some(()))
        })?;
        Ok(running)
    }

    fn prometheus(&self, targets: &[String]) -> String {
        format!(
            "global: {{scrape_interval: {}s, evaluation_interval: {}s}}\n\
             alerting: {{alertmanagers: [{{static_configs: [{{targets: ['{ALERTMANAGER}']}}]}}]}}\n\
             rule_files: [/etc/prometheus/rules.yml]\n\
             scrape_configs: [{{job_name: node, static_configs: [{{targets: [{}]}}]}}]\n",
            self.scrape_s,
            self.evaluation_s,
            targets.join(", ")
        )
    }

    fn alertmanager(&self, hook: &Hook) -> String {
        format!(
            "route: {{receiver: hook, group_by: [alertname, device], group_wait: {}s}}\n\
             receivers: [{{name: hook, webhook_configs: [{{url: '{}'}}]}}]\n",
            self.group_wait_s,
            hook.url()
        )
    }
}

const RULES: &str = "groups: [{name: cards, rules: [{alert: NoCarrier, expr: 'node_network_carrier{device=~\"eth.+\"} == 0'}]}]\n";

/// The single value that a query returns, or `None` if there is no result yet.
fn ask(rack: &Rack, query: &str) -> Result<Option<usize>> {
    let output = rack
        .command(STATION, "curl")?
        .args(["-s", "--get", "--data-urlencode"])
        .arg(format!("query={query}"))
        .arg(format!("http://{PROMETHEUS}/api/v1/query"))
        .output()?;
    let Ok(answer) = serde_json::from_slice::<Value>(&output.stdout) else {
        return Ok(None);
    };
    let value = answer.pointer("/data/result/0/value/1");
    Ok(value
        .and_then(Value::as_str)
        .and_then(|count| count.parse().ok()))
}
