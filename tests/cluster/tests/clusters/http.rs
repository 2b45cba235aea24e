//! Health and metrics of a real collector with real agents. They are fetched by curl, checked by
//! promtool, and scraped by Prometheus with the settings from docs/reference/metrics.md. The packaged rules
//! and the queries of the Grafana dashboard run there.
//!
//! Needs root, corosync, iproute2, util-linux, curl and prometheus.
use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use quorate_tests::{Collector, Plan, Program, Rack, TIMEOUT, TestCluster, wait_until};
use serde_json::Value;

const PAGE: &str = include_str!("../../../../docs/reference/metrics.md");
const RULES: &str = include_str!("../../../../packaging/monitoring/prometheus-rules.yml");
const DASHBOARD: &str = include_str!("../../../../packaging/monitoring/grafana-dashboard.json");
const COLLECTOR: &str = "http://127.0.0.1:7463";
const PROMETHEUS: &str = "127.0.0.1:9090";
const TOKEN_MS: u32 = 2_000;
/// The exit code of curl when it cannot connect.
const NOBODY_LISTENS: i32 = 7;
/// The panels that need guests, or minutes of measurements. Their queries only have to be valid.
const LATE_PANELS: [&str; 6] = [
    "Guests",
    "Latency",
    "Loss",
    "Round trip of tests",
    "Lost tests",
    "Missed frames per minute",
];

/// Returns the YAML block of docs/reference/metrics.md that begins with this text.
fn block(begins: &str) -> &'static str {
    let blocks = PAGE.split("```yaml\n").skip(1);
    let mut blocks = blocks.map(|rest| rest.split("```").next().unwrap());
    blocks.find(|block| block.starts_with(begins)).unwrap()
}

fn curl(rack: &Rack, node: &str, args: &[&str]) -> Output {
    let mut curl = rack.command(node, "curl").unwrap();
    curl.args(["--silent", "--max-time", "20"]);
    curl.args(args).output().unwrap()
}

/// Returns the body, and the status code with the content type.
fn ask(cluster: &TestCluster, path: &str, more: &[&str]) -> (String, String) {
    let url = format!("{COLLECTOR}/{path}");
    let write_out = ["--write-out", "\n%{http_code} %{content_type}", &url];
    let output = curl(
        &cluster.rack,
        cluster.collector.station(),
        &[more, &write_out].concat(),
    );
    let printed = String::from_utf8(output.stdout).unwrap();
    let (body, status_line) = printed.rsplit_once('\n').unwrap();
    (body.to_owned(), status_line.to_owned())
}

/// Runs `promtool check metrics` on the text and returns its complaints.
fn complaints(text: &str) -> String {
    let mut promtool = Command::new("promtool");
    promtool.args(["check", "metrics"]);
    promtool.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut running = promtool.stderr(Stdio::piped()).spawn().unwrap();
    let mut input = running.stdin.take().unwrap();
    input.write_all(text.as_bytes()).unwrap();
    drop(input);
    output_text(&running.wait_with_output().unwrap())
}

fn output_text(output: &Output) -> String {
    let both = [output.stdout.as_slice(), &output.stderr].concat();
    let code = output.status.code();
    let code = code.filter(|code| *code != 0);
    let code = code.map_or(String::new(), |code| format!("exit code {code}: "));
    code + &String::from_utf8_lossy(&both)
}

fn start_cluster() -> TestCluster {
    let cluster = TestCluster::start(Plan::new(3, 2).token_ms(TOKEN_MS)).unwrap();
    cluster.collector.wait_for_agents(&cluster.rack, 3).unwrap();
    cluster
}

#[test]
#[ignore = "needs root"]
fn health_and_metrics_endpoints_are_local_and_optional() {
    let mut rack = Rack::new(1, 1).unwrap();
    let off = "[http]\nlisten = \"\"\n";
    let collector = Collector::start_configured(&mut rack, 1, off).unwrap();
    let nobody = curl(&rack, collector.station(), &[COLLECTOR]);
    assert_eq!(nobody.status.code(), Some(NOBODY_LISTENS));
}

#[test]
#[ignore = "needs root"]
fn prometheus_scrapes_cluster_metrics() {
    let mut cluster = start_cluster();
    answers_by_itself(&cluster);
    let _prometheus = start_prometheus(&cluster);
    check_values(&cluster);
    check_dashboard(&cluster);
    cluster.rack.stop_node("pve-03").unwrap();
    cluster.forget_stopped_agents();
    wait_for(&cluster, "quorate_cluster_votes", "2");
    wait_for(&cluster, "quorate_cluster_votes_margin", "0");
    wait_for(&cluster, "ALERTS{alertname=\"QuorateNoMargin\"}", "1");
    wait_for(&cluster, "quorate_cluster_nodes{standing=\"silent\"}", "1");

    let ports = "min(quorate_element_state{node=\"pve-03\",kind=\"port\"})";
    wait_for(&cluster, ports, "3");
    let counters = "absent(quorate_interface_receive_errors_total{node=\"pve-03\"})";
    wait_for(&cluster, counters, "1");
}

fn answers_by_itself(cluster: &TestCluster) {
    let elsewhere = cluster.rack.address("collector", 0).unwrap();
    let elsewhere = format!("http://{elsewhere}:7463/metrics");
    let outside = curl(&cluster.rack, "pve-01", &[&elsewhere]);
    assert_eq!(outside.status.code(), Some(NOBODY_LISTENS));

    let (alive, status_line) = ask(cluster, "healthz", &[]);
    assert_eq!(status_line, "200 text/plain; charset=utf-8", "{alive}");
    let (ready, status_line) = ask(cluster, "readyz", &[]);
    assert_eq!(status_line, "200 text/plain; charset=utf-8", "{ready}");
    let (_, status_line) = ask(cluster, "readyz", &["--request", "POST"]);
    assert!(status_line.starts_with("405 "), "{status_line}");
    let (what, status_line) = ask(cluster, "", &[]);
    assert!(
        status_line.starts_with("404 ") && what.contains("/metrics"),
        "{what}"
    );

    let (plain, status_line) = ask(cluster, "metrics", &[]);
    assert_eq!(status_line, "200 text/plain; version=0.0.4; charset=utf-8");
    assert_eq!(complaints(&plain), "", "{plain}");
    assert!(plain.contains("\nquorate_cluster_votes{"), "{plain}");
}

/// Starts Prometheus next to the collector with the documented settings and the packaged
/// rules, but faster.
fn start_prometheus(cluster: &TestCluster) -> Program {
    let station = cluster.collector.station();
    let dir = cluster.rack.path(station, "/etc/prometheus").unwrap();
    fs::create_dir_all(&dir).unwrap();
    let quick = "global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [rules.yml]\n";
    let settings = format!("{quick}{}", block("scrape_configs"));
    fs::write(dir.join("prometheus.yml"), settings).unwrap();
    fs::write(dir.join("rules.yml"), RULES).unwrap();
    let listen = format!("--web.listen-address={PROMETHEUS}");
    let args = [
        "--config.file=/etc/prometheus/prometheus.yml",
        "--storage.tsdb.path=/var/lib/prometheus",
        &listen,
    ];
    cluster.rack.start(station, "prometheus", &args).unwrap()
}

fn api(cluster: &TestCluster, path: &str, more: &[&str]) -> Value {
    let url = format!("http://{PROMETHEUS}/api/v1/{path}");
    let output = curl(
        &cluster.rack,
        cluster.collector.station(),
        &[more, &[&url]].concat(),
    );
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

/// Returns the result of a Prometheus query.
fn query(cluster: &TestCluster, query: &str) -> Value {
    let query = format!("query={query}");
    let output = api(cluster, "query", &["--get", "--data-urlencode", &query]);
    output["data"]["result"].clone()
}

/// Waits until the query returns this single value.
fn wait_for(cluster: &TestCluster, what: &str, value: &str) {
    wait_until(&format!("{what} to be {value}"), TIMEOUT, || {
        let found = query(cluster, what);
        Ok((found[0]["value"][1] == value).then_some(()))
    })
    .unwrap();
}

fn check_values(cluster: &TestCluster) {
    let up = wait_until("a scrape", TIMEOUT, || {
        let up = query(cluster, "up");
        Ok((up[0]["value"][1] == "1").then_some(up))
    })
    .unwrap();
    assert_eq!(up[0]["metric"]["job"], "quorate");
    let status = cluster.collector.status(&cluster.rack).unwrap();
    let view = &status["clusters"][0];
    wait_for(cluster, "quorate_cluster_votes", "3");
    wait_for(cluster, "quorate_cluster_votes_needed", "2");
    wait_for(cluster, "quorate_cluster_votes_margin", "1");
    wait_for(cluster, "quorate_cluster_quorate", "1");
    wait_for(
        cluster,
        "quorate_cluster_nodes{standing=\"connected\"}",
        "3",
    );
    wait_for(cluster, "quorate_ledger_writable", "1");
    wait_for(cluster, "quorate_connections >= bool 3", "1");
    wait_for(cluster, "quorate_ledger_size_bytes > bool 4096", "1");
    wait_for(
        cluster,
        "count(quorate_node_last_heard_age_seconds < 10)",
        "3",
    );
    let labels = query(cluster, "quorate_cluster_maintenance_held")[0]["metric"].clone();
    assert_eq!(labels["cluster"], view["name"], "{labels} {view:#}");
    assert_eq!(labels["cluster_id"], view["id"], "{labels} {view:#}");

    // A verdict increments the counter that is labelled with its answer.
    let check = ["check", "pve-01", "--json"];
    let checked = cluster.collector.cli_output(&cluster.rack, &check).unwrap();
    let verdict: Value = serde_json::from_slice(&checked.stdout).unwrap();
    let answer = verdict["answer"].as_str().unwrap();
    let counted = format!("quorate_verdicts_total{{answer=\"{answer}\"}}");
    wait_for(cluster, &counted, "1");

    let known = api(cluster, "metadata", &[]);
    assert_eq!(
        known["data"]["quorate_verdicts_total"][0]["type"], "counter",
        "{known:#}"
    );
    let rules = api(cluster, "rules", &[]);
    let rules = rules["data"]["groups"][0]["rules"]
        .as_array()
        .unwrap()
        .clone();
    assert!(
        rules.iter().all(|rule| rule["health"] == "ok"),
        "{rules:#?}"
    );
    // An alert may have fired before the first scrape.
    wait_until("no alert", TIMEOUT, || {
        let alerts = query(cluster, "ALERTS");
        Ok((alerts == Value::Array(Vec::new())).then_some(()))
    })
    .unwrap();
}

/// Runs every query of the dashboard. Each must have a result, and the single values must be those
/// of a healthy cluster.
fn check_dashboard(cluster: &TestCluster) {
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let variable = dashboard["templating"]["list"][1]["query"].as_str();
    let variable = variable.unwrap().strip_prefix("query_result(").unwrap();
    let clusters = query(cluster, variable.strip_suffix(')').unwrap());
    let id = clusters[0]["metric"]["cluster_id"].as_str().unwrap();
    let mut healthy = BTreeMap::from([
        ("Quorum", "1"),
        ("Votes to spare", "1"),
        ("Critical problems", "0"),
        ("Agents not reporting", "0"),
        ("Maintenance", "0"),
        ("Elements shown", "1"),
        ("Link states", "0"),
        ("Ledger", "1"),
        ("Failing receivers", "0"),
    ]);
    let panels = dashboard["panels"].as_array().unwrap().iter();
    for panel in panels.filter(|panel| panel["type"] != "row") {
        let title = panel["title"].as_str().unwrap();
        let expected = healthy.remove(title);
        for target in panel["targets"].as_array().unwrap() {
            let expr = target["expr"].as_str().unwrap();
            let expr = expr.replace("$cluster", id);
            let expr = expr.replace("$node", ".+");
            let expr = expr.replace("$__rate_interval", "1m");
            if LATE_PANELS.contains(&title) {
                assert!(query(cluster, &expr).is_array(), "{title}: {expr}");
                continue;
            }
            wait_until(&format!("{title}: {expr}"), TIMEOUT, || {
                let found = query(cluster, &expr);
                let value = found[0]["value"][1].as_str();
                let is_right = value.is_some() && (expected.is_none() || value == expected);
                Ok(is_right.then_some(()))
            })
            .unwrap();
        }
    }
    assert!(healthy.is_empty(), "no such panels: {healthy:?}");
}

fn promtool(dir: &Path, args: &[&str]) -> String {
    let output = Command::new("promtool")
        .args(args)
        .current_dir(dir)
        .output();
    let output = output.unwrap();
    assert!(output.status.success(), "{}", output_text(&output));
    output_text(&output)
}

#[test]
#[ignore = "needs root"]
fn packaged_prometheus_rules_fire_as_described() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("rules.yml"), RULES).unwrap();
    fs::write(dir.path().join("tests.yml"), STORIES).unwrap();
    let checked = promtool(dir.path(), &["check", "rules", "--lint-fatal", "rules.yml"]);
    let rules = RULES.matches("- alert: ").count();
    assert!(
        checked.contains(&format!("SUCCESS: {rules} rules found")),
        "{checked}"
    );
    promtool(dir.path(), &["test", "rules", "tests.yml"]);
}

/// A promtool rule test with three cases: everything fails, everything is healthy, and one of two
/// collectors is down.
const STORIES: &str = r#"
rule_files: [rules.yml]
evaluation_interval: 30s
tests:
  - interval: 30s
    input_series:
      - {series: 'up{job="quorate", instance="c"}', values: '0x60'}
      - {series: 'quorate_ledger_writable{instance="c"}', values: '0x60'}
      - {series: 'quorate_node_last_heard_age_seconds{cluster="a", node="pve-03"}', values: '0+30x60'}
      - {series: 'quorate_cluster_nodes{cluster="a", standing="never-heard"}', values: '1x60'}
      - {series: 'quorate_cluster_votes_margin{cluster="a"}', values: '0x60'}
      - {series: 'quorate_cluster_quorate{cluster="a", cluster_id="1"}', values: '0x60'}
      - {series: 'quorate_receiver_failing{receiver="mail-ops"}', values: '1x60'}
      - {series: 'quorate_cluster_authority{cluster="a", cluster_id="1"}', values: '1x60'}
      - {series: 'quorate_cluster_authority{cluster="b", cluster_id="2"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30s
        exp_samples:
          - {labels: '{alertname="QuorateNoQuorum"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateNotScraped"}', value: 1}
          - {labels: '{alertname="QuorateLedgerNotWritable"}', value: 1}
          - {labels: '{alertname="QuorateAgentSilent"}', value: 1}
          - {labels: '{alertname="QuorateAgentNeverHeard"}', value: 1}
          - {labels: '{alertname="QuorateNoMargin"}', value: 1}
          - {labels: '{alertname="QuorateNoQuorum"}', value: 1}
          - {labels: '{alertname="QuorateReceiverFailing"}', value: 1}
          - {labels: '{alertname="QuorateQuorumUnknown"}', value: 1}
  - interval: 30s
    input_series:
      - {series: 'up{job="quorate", instance="c"}', values: '1x60'}
      - {series: 'quorate_ledger_writable{instance="c"}', values: '1x60'}
      - {series: 'quorate_node_last_heard_age_seconds{cluster="a", node="pve-03"}', values: '2x60'}
      - {series: 'quorate_cluster_nodes{cluster="a", standing="never-heard"}', values: '0x60'}
      - {series: 'quorate_cluster_votes_margin{cluster="a"}', values: '3x60'}
      - {series: 'quorate_cluster_quorate{cluster="a", cluster_id="1"}', values: '1x60'}
      - {series: 'quorate_receiver_failing{receiver="mail-ops"}', values: '0x60'}
      - {series: 'quorate_cluster_authority{cluster="a", cluster_id="1"}', values: '1x60'}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 20m, exp_samples: []}
  - interval: 30s
    input_series:
      - {series: 'up{job="quorate", instance="decides"}', values: '0x60'}
      - {series: 'up{job="quorate", instance="standby"}', values: '1x60'}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="QuorateNotScraped", instance="decides"}', value: 1}
"#;
