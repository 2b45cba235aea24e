//! Tests of the `quorate-collector` binary, as an operator uses it.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use expect_test::expect;
use quorate_collector::CONNECTION_CLOSED;
use quorate_collector::access::permission::refusal::RefusalReason;
use quorate_collector::api::serve::{ENROLMENT_CLOSED, ENROLMENT_OPEN_ON, LISTENING_ON};
use serde_json::Value;

use crate::fixture::{CLUSTER, Fixture, OTHER};

pub(crate) fn collector(config: &Path, args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate-collector"))
        .args(args)
        .arg("--config")
        .arg(config)
        .output()
        .unwrap()
}

fn output_text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub(crate) fn complained(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[track_caller]
pub(crate) fn done(config: &Path, args: &[&str]) -> String {
    let output = collector(config, args);
    assert_eq!(output.status.code(), Some(0), "{}", complained(&output));
    output_text(&output)
}

/// Writes a configuration file with the state directory next to it.
fn place(dir: &Path) -> std::path::PathBuf {
    place_of(&dir.join("state"), dir)
}

pub(crate) fn place_of(state: &Path, dir: &Path) -> std::path::PathBuf {
    let config = dir.join("collector.toml");
    let text = format!(
        "state_dir = {state:?}\nlisten = '127.0.0.1:0'\nenrolment.listen = '127.0.0.1:0'\nhttp.listen = '127.0.0.1:0'\n"
    );
    std::fs::write(&config, text).unwrap();
    config
}

pub(crate) struct Running {
    process: Child,
    log: std::io::Lines<BufReader<std::process::ChildStderr>>,
}

impl Running {
    pub(crate) fn start(config: &Path) -> Self {
        let mut process = Command::new(env!("CARGO_BIN_EXE_quorate-collector"))
            .arg("run")
            .arg("--config")
            .arg(config)
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let log = BufReader::new(process.stderr.take().unwrap()).lines();
        Self { process, log }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    pub(crate) fn line(&mut self, what: &str) -> String {
        let found = self.log.find(|line| line.as_ref().unwrap().contains(what));
        found.expect("the log has ended").unwrap()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn busy_metrics_port_does_not_stop_collector() {
    let dir = tempfile::tempdir().unwrap();
    let config = place(dir.path());
    done(&config, &["init", "--address", "127.0.0.1"]);
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let text = std::fs::read_to_string(&config).unwrap();
    let text = text.replace(
        "http.listen = '127.0.0.1:0'",
        &format!("http.listen = '{address}'"),
    );
    std::fs::write(&config, text).unwrap();
    let mut running = Running::start(&config);
    let logged = running.line("`http.listen`");
    assert!(logged.contains(&address.to_string()), "{logged}");
    running.line(LISTENING_ON);
}

#[test]
fn init_works_once_and_prints_join_command() {
    let dir = tempfile::tempdir().unwrap();
    let config = place(dir.path());
    let not_yet = collector(&config, &["list", "token"]);
    assert_eq!(not_yet.status.code(), Some(3));
    let complaint = |output| {
        complained(output)
            .trim_end()
            .replace(dir.path().to_str().unwrap(), "DIR")
    };
    expect!["error: no collector is set up in DIR/state: run `quorate-collector init`"]
        .assert_eq(&complaint(&not_yet));

    let text = done(&config, &["init", "--address", "quorate.example"]);
    assert!(
        text.contains(" | quorate-agent join quorate.example:"),
        "{text}"
    );
    assert!(text.contains("    echo quorate1_"), "{text}");
    let key = dir.path().join("state/ca/key.pem");
    let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(&key), 0o600);
    assert_eq!(mode(&dir.path().join("state")), 0o700);
    let before = std::fs::read(&key).unwrap();

    let again = collector(&config, &["init"]);
    assert_eq!(again.status.code(), Some(3));
    expect!["error: a collector is already set up in DIR/state; nothing was changed. For a new one, choose another state_dir"].assert_eq(&complaint(&again));
    assert_eq!(std::fs::read(&key).unwrap(), before);
}

#[test]
fn json_output_of_list_commands_has_no_secrets() {
    let dir = tempfile::tempdir().unwrap();
    let config = place(dir.path());
    done(&config, &["init", "--address", "192.0.2.1"]);
    let made = done(
        &config,
        &["add", "token", "--for", "2h", "--uses", "3", "--json"],
    );
    let made: Value = serde_json::from_str(&made).unwrap();
    let secret = made["token"].as_str().unwrap();
    let listed = done(&config, &["list", "token", "--json"]);
    assert!(!listed.contains(secret));
    let listed: Value = serde_json::from_str(&listed).unwrap();
    assert_eq!(listed.as_array().unwrap().len(), 2);
    let id = made["id"].as_str().unwrap();
    done(&config, &["remove", "token", id]);
    let table = done(&config, &["list", "token"]);
    let row = table.lines().find(|line| line.contains(id)).unwrap();
    assert!(row.contains("revoked"), "{table}");

    let file = dir.path().join("anna.json");
    let out = file.to_str().unwrap();
    done(
        &config,
        &["add", "operator", "anna", "--role", "viewer", "--out", out],
    );
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let text = std::fs::read_to_string(&file).unwrap();
    let credentials: Value = serde_json::from_str(&text).unwrap();
    for (key, begins) in [
        ("certificate_pem", "-----BEGIN CERTIFICATE-----\n"),
        ("trust_pem", "-----BEGIN CERTIFICATE-----\n"),
        ("key_pem", "-----BEGIN PRIVATE KEY-----\n"),
    ] {
        assert!(
            credentials[key].as_str().unwrap().starts_with(begins),
            "{key}"
        );
    }
    let twice = collector(&config, &["add", "operator", "anna", "--out", out]);
    assert_eq!(twice.status.code(), Some(3));
    expect!["error: cannot create FILE, which must be a new file: File exists (os error 17)"]
        .assert_eq(&complained(&twice).trim_end().replace(out, "FILE"));
    let people = done(&config, &["list", "operator", "--json"]);
    let people: Value = serde_json::from_str(&people).unwrap();
    assert_eq!(people.as_array().unwrap().len(), 1);
    assert_eq!(people[0]["role"], "viewer");
    done(&config, &["remove", "operator", "anna"]);
    let nobody = collector(&config, &["remove", "operator", "anna"]);
    assert_eq!(nobody.status.code(), Some(3));
}

#[test]
fn bad_arguments_or_configuration_fail_early() {
    let dir = tempfile::tempdir().unwrap();
    let config = place(dir.path());
    for args in [
        &["tokens"][..],
        &["add"],
        &["remove", "anna"],
        &["add", "token", "--for", "1y"],
    ] {
        assert_eq!(collector(&config, args).status.code(), Some(64), "{args:?}");
    }
    assert_eq!(
        collector(&config, &["run", "--help"]).status.code(),
        Some(0)
    );
    expect!["the configuration is valid"]
        .assert_eq(done(&config, &["check-config"]).split(':').next().unwrap());
    std::fs::write(&config, "listen = 3\n").unwrap();
    for command in ["check-config", "run"] {
        let refused = collector(&config, &[command]);
        assert_eq!(refused.status.code(), Some(3));
        let why = complained(&refused);
        assert!(
            why.contains("collector.toml:1: ") && why.contains("`listen`"),
            "{why}"
        );
    }
}

#[test]
fn unknown_key_fails_the_check_but_not_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let config = place_of(&dir.path().join("state"), dir.path());
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, format!("lsiten = 3\n{text}")).unwrap();
    let message = "collector.toml:1: `lsiten` is an unknown key";

    let refused = collector(&config, &["check-config"]);
    assert_eq!(refused.status.code(), Some(3));
    assert!(complained(&refused).contains(message));

    done(&config, &["init", "--address", "localhost"]);
    let mut running = Running::start(&config);
    running.line(message);
    running.line(LISTENING_ON);
}

#[test]
fn running_collector_follows_token_changes_until_sigterm() {
    let dir = tempfile::tempdir().unwrap();
    let config = place(dir.path());
    done(&config, &["init", "--address", "127.0.0.1"]);
    let mut running = Running::start(&config);
    running.line(&format!("{LISTENING_ON} 127.0.0.1:"));
    running.line(&format!("{ENROLMENT_OPEN_ON} 127.0.0.1:"));
    let tokens: Value = serde_json::from_str(&done(&config, &["list", "token", "--json"])).unwrap();
    done(
        &config,
        &["remove", "token", tokens[0]["name"].as_str().unwrap()],
    );
    running.line(ENROLMENT_CLOSED);
    done(&config, &["add", "token"]);
    running.line(ENROLMENT_OPEN_ON);
    let pid = nix::unistd::Pid::from_raw(running.process.id().try_into().unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM).unwrap();
    assert_eq!(running.process.wait().unwrap().code(), Some(0));
}

/// Returns the address at the end of a log line.
pub(crate) fn address(line: &str) -> String {
    line.rsplit(' ').next().unwrap().to_owned()
}

#[tokio::test]
async fn operator_credentials_work_until_revoked() {
    use rustls::pki_types::pem::PemObject as _;
    use rustls::pki_types::{CertificateDer, PrivateKeyDer};

    let dir = tempfile::tempdir().unwrap();
    let config = place(dir.path());
    done(&config, &["init", "--address", "127.0.0.1"]);
    let mut running = Running::start(&config);
    let line = running.line(&format!("{LISTENING_ON} 127.0.0.1:"));
    let file: Value = serde_json::from_str(&done(&config, &["add", "operator", "anna"])).unwrap();
    let pem = |key: &str| file[key].as_str().unwrap().as_bytes().to_vec();
    let tls = proto::tls::client(
        vec![CertificateDer::from_pem_slice(&pem("certificate_pem")).unwrap()],
        PrivateKeyDer::from_pem_slice(&pem("key_pem")).unwrap(),
        &[CertificateDer::from_pem_slice(&pem("trust_pem")).unwrap()],
    );
    let tls = std::sync::Arc::new(tls.unwrap());
    let channel = proto::dial::dial(&address(&line), tls).await.unwrap();
    let mut checks = proto::v1::checks_client::ChecksClient::new(channel);
    let maintenances = proto::v1::ListMaintenancesRequest::default;
    let refused = checks.list_maintenances(maintenances()).await.unwrap_err();
    assert_eq!(
        refused.code(),
        tonic::Code::NotFound,
        "there is no cluster yet"
    );
    done(&config, &["remove", "operator", "anna"]);
    let line = running.line(CONNECTION_CLOSED);
    assert!(line.contains(RefusalReason::Revoked.sentence()), "{line}");
    let refused = checks.list_maintenances(maintenances()).await.unwrap_err();
    assert_ne!(refused.code(), tonic::Code::NotFound);
}

#[test]
fn new_rights_revoke_files_with_other_rights() {
    let dir = tempfile::tempdir().unwrap();
    let config = place(dir.path());
    done(&config, &["init", "--address", "127.0.0.1"]);
    // Adds a file, and returns the role and the start of the cluster of each valid one.
    let add = |options: &[&str]| {
        done(&config, &[&["add", "operator", "anna"], options].concat());
        let table = done(&config, &["list", "operator"]);
        let valid = table.lines().filter(|row| row.contains(" good "));
        let rights = valid.map(|row| {
            let cells: Vec<&str> = row.split_whitespace().collect();
            format!("{} {}", cells[4], &cells[3][..3])
        });
        rights.collect::<Vec<_>>().join(", ")
    };
    add(&[]);
    assert_eq!(add(&[]), "operator all, operator all");
    assert_eq!(add(&["--role", "viewer"]), "viewer all");
    assert_eq!(add(&[]), "operator all");
    assert_eq!(add(&["--cluster", CLUSTER]), "operator 0b9");
    let elsewhere = ["--role", "viewer", "--cluster", OTHER];
    assert_eq!(add(&elsewhere), "operator 0b9, viewer 5d0");
    assert_eq!(add(&["--role", "viewer"]), "viewer all");
}

#[tokio::test]
async fn renamed_cluster_is_listed_under_its_new_name() {
    let (fixture, _running, config) = Fixture::program("");
    fixture.agent("pve-01").await;
    done(&config, &["rename-cluster", "pve", "lab"]);
    done(&config, &["add", "operator", "anna", "--cluster", "lab"]);
    let all = done(&config, &["list"]);
    for start in [
        "node pve-01 enrolled lab",
        "operator anna good lab operator until",
    ] {
        let mut rows = all
            .lines()
            .map(|row| Vec::from_iter(row.split_whitespace()).join(" "));
        assert!(rows.any(|row| row.starts_with(start)), "{all}");
    }

    // Nobody must believe that this has removed her from one cluster only.
    let refused = collector(&config, &["remove", "operator", "anna", "--cluster", "lab"]);
    assert_eq!(refused.status.code(), Some(3));
    assert_eq!(done(&config, &["list"]), all);

    // `quorate install` reads these fields.
    let nodes: Value = serde_json::from_str(&done(&config, &["list", "node", "--json"])).unwrap();
    let node = &nodes[0];
    assert_eq!([&node["name"], &node["standing"]], ["pve-01", "enrolled"]);
    assert_eq!(
        [&node["cluster"]["id"], &node["cluster"]["name"]],
        [CLUSTER, "lab"]
    );
    assert!(node["certificate"].is_string());
}
