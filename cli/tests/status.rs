//! End-to-end tests of `quorate status` against a stub collector, with real mutual TLS.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "test helpers may panic"
)]

#[path = "status/mutes.rs"]
mod mutes;

use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;
use std::thread;

use expect_test::{Expect, expect};
use proto::tls::{ALPN, SERVER_NAME, provider, roots};
use proto::v1;
use proto::v1::list_history_response::Item;
use proto::v1::query_server::{Query, QueryServer};
use rcgen::{CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use serde_json::{Value, json};
use tokio_rustls::TlsAcceptor;
use tonic::codegen::{async_trait, tokio_stream};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

const ID: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";

type Ca = CertifiedIssuer<'static, KeyPair>;

fn ca() -> Ca {
    let mut params = CertificateParams::new(Vec::new()).unwrap();
    params.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
}

/// A certificate with this DNS name, and its key.
fn certificate(ca: &Ca, name: &str) -> (rcgen::Certificate, KeyPair) {
    let key = KeyPair::generate().unwrap();
    let params = CertificateParams::new(vec![name.to_owned()]).unwrap();
    (params.signed_by(&key, ca).unwrap(), key)
}

/// A stub collector that knows a single cluster with one node.
struct Collector;

#[async_trait]
impl Query for Collector {
    async fn get_status(
        &self,
        request: Request<v1::GetStatusRequest>,
    ) -> Result<Response<v1::GetStatusResponse>, Status> {
        let asked = request.into_inner().cluster;
        match asked.as_str() {
            "" | "pve" => Ok(Response::new(status())),
            "failing" => Ok(Response::new(with_receivers(status()))),
            "other" => Err(Status::permission_denied(
                "this certificate is of another cluster",
            )),
            _ => Err(Status::not_found("no such cluster")),
        }
    }

    async fn find_things(
        &self,
        request: Request<v1::FindThingsRequest>,
    ) -> Result<Response<v1::FindThingsResponse>, Status> {
        let mut found = v1::FindThingsResponse::default();
        let request = request.into_inner();
        for mut name in request.names {
            if request.is_search && name == "e-01" {
                name = "pve-01".to_owned();
            }
            let (kind, id, problems) = match name.as_str() {
                "#7" => (v1::ThingKind::Problem, "7", vec![7]),
                "6" => (v1::ThingKind::Problem, "6", vec![6]),
                "pve-01" => (v1::ThingKind::Node, "pve-01", vec![7]),
                "pve-02" => (v1::ThingKind::Node, "pve-02", vec![]),
                "link0" => (v1::ThingKind::Link, "0", vec![]),
                "qdevice" => (v1::ThingKind::Qdevice, "qdevice", vec![]),
                "dropped" => continue,
                _ => return Err(Status::not_found(format!("cannot find {name}"))),
            };
            found.things.push(v1::Thing {
                kind: kind.into(),
                id: id.to_owned(),
                spelling: name.clone(),
                label: name,
                problems,
                ..v1::Thing::default()
            });
        }
        Ok(Response::new(found))
    }

    async fn get_report(
        &self,
        _: Request<v1::GetReportRequest>,
    ) -> Result<Response<v1::GetReportResponse>, Status> {
        Err(Status::unimplemented("not asked here"))
    }

    async fn get_network(
        &self,
        _: Request<v1::GetNetworkRequest>,
    ) -> Result<Response<v1::GetNetworkResponse>, Status> {
        Err(Status::unimplemented("not asked here"))
    }

    async fn get_path(
        &self,
        _: Request<v1::GetPathRequest>,
    ) -> Result<Response<v1::GetPathResponse>, Status> {
        Err(Status::unimplemented("not asked here"))
    }

    async fn what_if(
        &self,
        request: Request<v1::WhatIfRequest>,
    ) -> Result<Response<v1::WhatIfResponse>, Status> {
        let named = request.into_inner().failures.into_iter();
        let named: Vec<String> = named.map(|failure| format!("{:?}", failure.part)).collect();
        Ok(Response::new(v1::WhatIfResponse {
            premise: format!("{} fail", named.join(" and ")),
            sentence: format!("If {} fail, this follows.", named.join(" and ")),
            rank: v1::Rank::NoMargin.into(),
            worst: v1::Rank::Fencing.into(),
            explanation: vec!["because of this".to_owned()],
            unknowns: vec!["whether that".to_owned()],
            not_checked: vec!["the rest".to_owned()],
            ..v1::WhatIfResponse::default()
        }))
    }

    async fn get_trends(
        &self,
        _: Request<v1::GetTrendsRequest>,
    ) -> Result<Response<v1::GetTrendsResponse>, Status> {
        Err(Status::unimplemented("not asked here"))
    }

    async fn export(
        &self,
        _: Request<v1::ExportRequest>,
    ) -> Result<Response<v1::ExportResponse>, Status> {
        Err(Status::unimplemented("not by this one"))
    }

    async fn list_risks(
        &self,
        request: Request<v1::ListRisksRequest>,
    ) -> Result<Response<v1::ListRisksResponse>, Status> {
        let node = v1::Failure::from(v1::failure::Part::Node("pve-01".to_owned()));
        let risk = |worst: v1::Rank, consequence: &str| v1::Risk {
            failures: vec![node.clone()],
            rank: worst.into(),
            worst: worst.into(),
            premise: "node pve-01 fails".to_owned(),
            consequences: vec![consequence.to_owned()],
            ..v1::Risk::default()
        };
        Ok(Response::new(v1::ListRisksResponse {
            not_checked: vec!["this".to_owned(), "that".to_owned()],
            risks: vec![
                risk(v1::Rank::QuorumLostEverywhere, "the worst"),
                risk(v1::Rank::RedundancyLost, "a small one"),
            ],
            margin: Some(v1::FailureMargin {
                failures: Some(1),
                is_uncertain: false,
                example: vec![node],
                summary: "Losing node pve-01 ends quorum.".to_owned(),
            }),
            simulated: if request.into_inner().with_pairs {
                3
            } else {
                2
            },
        }))
    }

    type ListHistoryStream =
        tokio_stream::Iter<std::vec::IntoIter<Result<v1::ListHistoryResponse, Status>>>;

    /// Serves two events. In follow mode, disconnects the client after the first event and returns
    /// an error after the second.
    async fn list_history(
        &self,
        request: Request<v1::ListHistoryRequest>,
    ) -> Result<Response<Self::ListHistoryStream>, Status> {
        let asked = request.into_inner();
        let after = asked.after.map_or(0, |place| place.event);
        let mut parts = vec![Ok(part(after, None))];
        match (asked.follow, after) {
            (true, 0) => {
                parts.push(Ok(part(1, Some("first"))));
                parts.push(Err(Status::unavailable("it is told to end")));
            }
            (true, 1) => {
                parts.push(Ok(part(2, Some("second"))));
                parts.push(Err(Status::permission_denied("nobody follows for so long")));
            }
            (true, _) => return Err(Status::internal("it is asked for what was told")),
            (false, _) => parts.extend([Ok(part(1, Some("first"))), Ok(part(2, Some("second")))]),
        }
        Ok(Response::new(tokio_stream::iter(parts)))
    }

    type ListEventsStream = tokio_stream::Empty<Result<v1::StoredEvent, Status>>;

    async fn list_events(
        &self,
        _: Request<v1::ListEventsRequest>,
    ) -> Result<Response<Self::ListEventsStream>, Status> {
        Err(Status::unimplemented("not asked here"))
    }
}

fn part(event: u64, sentence: Option<&str>) -> v1::ListHistoryResponse {
    let cursor = v1::HistoryCursor { event, step: 0 };
    let entry = sentence.map(|sentence| v1::HistoryEntry {
        cursor: Some(cursor),
        stored_unix_ms: 1_000,
        at_unix_ms: Some(500),
        node: Some("pve-01".to_owned()),
        source: "kernel".to_owned(),
        sentence: sentence.to_owned(),
        ..v1::HistoryEntry::default()
    });
    entry.map_or(Item::Start(cursor), Item::Entry).into()
}

fn overview() -> v1::Overview {
    let states = [
        ("pve-01", v1::State::Working),
        ("pve-02", v1::State::Unspecified),
    ];
    let nodes = states.map(|(name, state)| v1::NodeOverview {
        name: name.to_owned(),
        state: state.into(),
        membership: state.into(),
        is_current: state == v1::State::Working,
        ..v1::NodeOverview::default()
    });

    v1::Overview {
        nodes: nodes.to_vec(),
        switches: Vec::new(),
    }
}

fn status() -> v1::GetStatusResponse {
    let node = v1::NodeStatus {
        node: "pve-01".to_owned(),
        agent_state: v1::AgentState::Connected.into(),
        last_seen_ago_ms: Some(500),
        corosync_age_ms: Some(500),
        quorate: Some(true),
        membership: v1::State::Working.into(),
        total_votes: Some(1),
        quorum: Some(1),
        ..v1::NodeStatus::default()
    };
    v1::GetStatusResponse {
        collector: Some(v1::Software {
            version: "0.1.0".to_owned(),
        }),
        clusters: vec![v1::ClusterStatus {
            id: ID.to_owned(),
            name: "pve".to_owned(),
            is_authority: true,
            nodes: vec![node],
            problems: vec![problem(7, v1::Severity::Critical)],
            unsaved_problem_updates: 0,
            ledger_error: None,
            receivers: Vec::new(),
            undelivered_alerts: None,
            overview: Some(overview()),
            pending_reset: None,
            newer_version: None,
            subsystems: Vec::new(),
            votes: vec![v1::PartitionVotes {
                sentence: "OK, 1 of 1 votes, 1 needed, no vote to spare".to_owned(),
                quorate: true,
                reported_by: "pve-01 says so".to_owned(),
                nodes: vec!["pve-01".to_owned()],
                spare_votes: Some(0),
                ..v1::PartitionVotes::default()
            }],
            link_matrix: Some(v1::LinkMatrix {
                nodes: vec!["pve-01".to_owned(), "pve-02".to_owned()],
                links: vec![v1::LinkRows {
                    link: 0,
                    rows: [
                        [v1::State::Absent, v1::State::Working],
                        [v1::State::Unspecified, v1::State::Absent],
                    ]
                    .map(|row| v1::LinkRow {
                        states: row.map(i32::from).to_vec(),
                    })
                    .to_vec(),
                }],
            }),
        }],
        store: None,
        address: None,
        collector_problems: Vec::new(),
        newest_backup_unix_s: None,
    }
}

fn with_receivers(mut status: v1::GetStatusResponse) -> v1::GetStatusResponse {
    let receiver = |name: &str, failing_since_unix_ms, error: Option<&str>| v1::Receiver {
        name: name.to_owned(),
        kind: "slack".to_owned(),
        pending: Some(3),
        failing_since_unix_ms,
        error: error.map(str::to_owned),
        last_delivered_unix_ms: Some(500),
    };
    let cluster = &mut status.clusters[0];
    cluster.receivers = vec![
        receiver("well", None, None),
        receiver("ops-slack", Some(1_000), Some("answered 403")),
    ];
    cluster.undelivered_alerts = Some(2);

    status.collector_problems = vec![v1::Problem {
        rule: "collector-receiver".to_owned(),
        severity: v1::Severity::Warning.into(),
        headline: "alerts do not reach receiver ops-slack".to_owned(),
        cause: "Cause: it answered 403.".to_owned(),
        is_found: true,
        ..v1::Problem::default()
    }];
    status
}

fn problem(number: u64, severity: v1::Severity) -> v1::Problem {
    v1::Problem {
        number,
        rule: "bond-degraded".to_owned(),
        severity: severity.into(),
        headline: format!("what is wrong in {number}"),
        findings: vec![
            v1::ProblemFinding::default(),
            v1::ProblemFinding {
                severity: v1::Severity::Warning.into(),
                headline: "what follows from it".to_owned(),
                ..v1::ProblemFinding::default()
            },
        ],
        former_numbers: vec![6],
        step: "Look at the cable.".to_owned(),
        is_found: true,
        ..v1::Problem::default()
    }
}

/// Starts the stub collector for clients signed by `ca`, and returns its address. Like an old
/// collector, it has no alerts service.
fn serve(ca: &Ca) -> SocketAddr {
    serve_all(ca, Routes::new(QueryServer::new(Collector)))
}

fn serve_all(ca: &Ca, routes: Routes) -> SocketAddr {
    let (certificate, key) = certificate(ca, SERVER_NAME);
    let clients = roots(&[ca.der().clone()]).unwrap();
    let verifier = WebPkiClientVerifier::builder_with_provider(clients, provider());
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_client_cert_verifier(verifier.build().unwrap())
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::try_from(key.serialize_der()).unwrap(),
        )
        .unwrap();
    config.alpn_protocols = vec![ALPN.to_vec()];
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    thread::spawn(move || runtime.block_on(accept(listener, Arc::new(config), routes)));
    address
}

async fn accept(listener: TcpListener, config: Arc<ServerConfig>, routes: Routes) {
    let listener = tokio::net::TcpListener::from_std(listener).unwrap();
    let acceptor = TlsAcceptor::from(config);
    loop {
        let (tcp, _) = listener.accept().await.unwrap();
        // Some tests expect the handshake to fail.
        let Ok(mut tls) = acceptor.accept(tcp).await else {
            continue;
        };
        // tonic only serves its own stream types.
        let (mut outer, inner) = tokio::io::duplex(64 << 10);
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut tls, &mut outer).await });
        let serving = tonic::transport::Server::builder()
            .add_routes(routes.clone())
            .serve_with_incoming(tokio_stream::once(Ok::<_, std::io::Error>(inner)));
        tokio::spawn(serving);
    }
}

/// Writes an operator's identity file. `signed_by` issues the operator's certificate, and `trusted`
/// is the CA accepted for the collector's certificate.
fn identity(dir: &Path, addresses: &[String], signed_by: &Ca, trusted: &Ca) -> PathBuf {
    let (certificate, key) = certificate(signed_by, "anna");
    let file = json!({
        "addresses": addresses,
        "certificate_pem": certificate.pem(),
        "key_pem": key.serialize_pem(),
        "trust_pem": trusted.pem(),
        "a_newer_key": true,
    });
    write(dir, &file.to_string(), 0o600)
}

fn write(dir: &Path, text: &str, mode: u32) -> PathBuf {
    let path = dir.join("identity.json");
    std::fs::write(&path, text).unwrap();
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
    path
}

fn quorate(home: &Path, args: &[&str]) -> Output {
    run(home, &[&["status"], args].concat())
}

/// Runs `quorate` isolated from the host's environment.
fn run(home: &Path, args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate"))
        .args(args)
        .env_remove("QUORATE_IDENTITY")
        .env("HOME", home)
        .env("TZ", "UTC")
        .output()
        .unwrap()
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[track_caller]
fn check_no_answer(output: &Output, expected_parts: &[&str]) -> String {
    let printed = text(&output.stderr);
    assert_eq!(output.status.code(), Some(3), "{printed}");
    assert_eq!(text(&output.stdout), "");
    assert!(printed.starts_with("error: "), "{printed}");
    assert!(!printed.contains("panicked"), "{printed}");
    for words in expected_parts {
        assert!(printed.contains(words), "{words:?} is not in: {printed}");
    }
    printed.trim_end().to_owned()
}

#[test]
fn identity_is_read_from_home_directory() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca();
    let address = serve(&ca).to_string();
    let place = dir.path().join(".config/quorate");
    std::fs::create_dir_all(&place).unwrap();
    identity(&place, &[address], &ca, &ca);
    let output = quorate(dir.path(), &[]);
    assert_eq!(text(&output.stderr), "");
    assert_eq!(output.status.code(), Some(0));
    let shown = text(&output.stdout);
    expect![[r#"
        pve: 1 problem
          Quorum OK, 1 of 1 votes, 1 needed, no vote to spare; Alerts go nowhere: no
          receiver
          No agent on pve-02: run `quorate install` again

          #7 critical: what is wrong in 7
            Look at the cable.
          Details: `quorate status problem:7`. To mute: `quorate mute 7 --for 2h`.

          NODE      COROSYNC  GUESTS  REBOOT
          + pve-01            0       UNKNOWN
          ? pve-02  no data           UNKNOWN
          (+ working, ? unknown)
    "#]]
    .assert_eq(&shown);
    assert!(!shown.contains('\x1b'), "colours in a pipe: {shown:?}");
}

#[test]
fn json_uses_null_for_unknown_values() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca();
    let address = serve(&ca).to_string();
    // Nothing listens on the first address.
    let nobody = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let file = identity(dir.path(), &[nobody.to_string(), address.clone()], &ca, &ca);
    let file = file.to_str().unwrap();
    let output = quorate(
        dir.path(),
        &["--json", "--identity", file, "--cluster", "pve"],
    );
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(answer["address"], address);
    assert_eq!(answer["collector"]["version"], "0.1.0");
    assert_eq!(answer.get("newest_backup"), Some(&Value::Null));
    let cluster = &answer["clusters"][0];
    assert_eq!(cluster["id"], ID);
    let node = &cluster["nodes"][0];
    assert_eq!(node["agent_state"], "connected");
    assert_eq!(node["quorate"], true);
    for unknown in ["skew_ms", "dropped", "votes", "agent_version"] {
        assert_eq!(node[unknown], Value::Null, "{unknown}");
    }
    assert_eq!(cluster["votes"][0]["spare_votes"], 0);
    assert_eq!(
        cluster["link_matrix"],
        json!({
            "nodes": ["pve-01", "pve-02"],
            "links": [{"link": 0, "rows": [
                {"states": ["absent", "working"]},
                {"states": ["unknown", "absent"]},
            ]}],
        })
    );
    let numbers: Vec<&Value> = cluster["problems"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| &one["number"])
        .collect();
    assert_eq!(numbers, [7]);
    assert_eq!(node["bonds"], Value::Null);
    assert_eq!(cluster["receivers"], json!([]));
}

#[test]
fn missing_identity_error_explains_how_to_get_one() {
    let dir = tempfile::tempdir().unwrap();
    let missing = dir.path().join("none.json");
    let output = quorate(dir.path(), &["--identity", missing.to_str().unwrap()]);
    check_no_answer(
        &output,
        &["none.json", "quorate-collector add operator", "--identity"],
    );
    let output = quorate(
        dir.path(),
        &["--json", "--identity", missing.to_str().unwrap()],
    );
    assert_eq!(output.status.code(), Some(3));
    let answer: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert!(answer["error"].is_string());
}

#[test]
fn identity_file_readable_by_others_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    for mode in [0o640, 0o604, 0o644] {
        let file = write(dir.path(), "{}", mode);
        let output = quorate(dir.path(), &["--identity", file.to_str().unwrap()]);
        check_no_answer(&output, &[&format!("mode {mode:04o}"), "chmod 600"]);
    }
}

#[test]
fn error_for_invalid_identity_file_includes_its_path() {
    let dir = tempfile::tempdir().unwrap();
    let file = write(dir.path(), "{\"addresses\": 5}", 0o600);
    let output = quorate(dir.path(), &["--identity", file.to_str().unwrap()]);
    let printed = check_no_answer(&output, &["line 1 column 15"]);
    expect!["error: FILE is not an operator's file: invalid type: integer `5`, expected a sequence at line 1 column 15"].assert_eq(&printed.replace(file.to_str().unwrap(), "FILE"));
    let whole =
        json!({"addresses": ["x:1"], "certificate_pem": "", "key_pem": "", "trust_pem": ""});
    let file = write(dir.path(), &whole.to_string(), 0o600);
    let output = quorate(dir.path(), &["--identity", file.to_str().unwrap()]);
    let printed = check_no_answer(&output, &["certificate_pem"]);
    expect!["error: FILE: certificate_pem cannot be used: no items found"]
        .assert_eq(&printed.replace(file.to_str().unwrap(), "FILE"));
}

#[test]
fn unreachable_or_untrusted_collector_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let (own, foreign) = (ca(), ca());
    let nobody = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let file = identity(dir.path(), &[nobody.to_string()], &own, &own);
    let file = file.to_str().unwrap();
    let output = quorate(dir.path(), &["--identity", file]);
    let printed = check_no_answer(&output, &["refused"]);
    expect!["error: cannot reach the quorate-collector service: no connection to ADDRESS: Connection refused (os error 111). Check the address, and run `systemctl status quorate-collector` on that machine"].assert_eq(&printed.replace(&nobody.to_string(), "ADDRESS"));
    let impostor = serve(&foreign).to_string();
    let output = quorate(dir.path(), &["--identity", file, "--collector", &impostor]);
    let other = check_no_answer(&output, &[&impostor, "invalid peer certificate"]);
    assert_eq!(
        other.split(&impostor).next(),
        printed.split(&nobody.to_string()).next()
    );
}

#[test]
fn rejected_client_certificate_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let (own, foreign) = (ca(), ca());
    let address = serve(&foreign).to_string();
    let file = identity(dir.path(), std::slice::from_ref(&address), &own, &foreign);
    let output = quorate(dir.path(), &["--identity", file.to_str().unwrap()]);
    let printed = check_no_answer(&output, &[&address]);
    // The cause depends on which end closes first.
    expect!["cannot reach the quorate-collector service"]
        .assert_eq(printed.split(": ").nth(1).unwrap());
}

#[test]
fn unknown_cluster_and_refusal_are_errors() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca();
    let address = serve(&ca).to_string();
    let file = identity(dir.path(), std::slice::from_ref(&address), &ca, &ca);
    let file = file.to_str().unwrap();
    let output = quorate(dir.path(), &["--identity", file, "--cluster", "pev"]);
    expect![[
        r#"error: the collector at ADDRESS knows no cluster "pev"; `quorate status` shows all"#
    ]]
    .assert_eq(&check_no_answer(&output, &["pev", "quorate status"]).replace(&address, "ADDRESS"));
    let output = quorate(dir.path(), &["--identity", file, "--cluster", "other"]);
    check_no_answer(&output, &["another cluster"]);
}

#[test]
fn help_exits_0_and_unknown_options_exit_64() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(quorate(dir.path(), &["--help"]).status.code(), Some(0));
    assert_eq!(quorate(dir.path(), &["--fleet"]).status.code(), Some(64));
    let output = quorate(dir.path(), &["--collector", "nowhere"]);
    assert_eq!(output.status.code(), Some(64));
    assert!(text(&output.stderr).contains("HOST:PORT"));
}

#[track_caller]
fn check_answer(words: &[&str], expected: &Expect) {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca();
    let address = serve(&ca).to_string();
    let file = identity(dir.path(), &[address], &ca, &ca);
    let output = run(
        dir.path(),
        &[words, &["--identity", file.to_str().unwrap()]].concat(),
    );
    assert_eq!(text(&output.stderr), "");
    assert_eq!(output.status.code(), Some(0));
    expected.assert_eq(&text(&output.stdout));
}

#[test]
fn why_shows_a_problem_in_full() {
    check_answer(
        &["why", "#7"],
        &expect![[r#"
            #7 critical: what is wrong in 7
              Look at the cable.
              since 1970-01-01 00:00:00 UTC
              background: `quorate explain bond-degraded`

            Also
              1970-01-01 00:00:00 UTC  warning: what follows from it
        "#]],
    );
}

#[test]
fn problem_is_looked_up_by_number() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca();
    let address = serve(&ca).to_string();
    let file = identity(dir.path(), &[address], &ca, &ca);
    let asked = |words: &[&str]| {
        let words = [&["status", "--identity", file.to_str().unwrap()], words].concat();
        run(dir.path(), &words)
    };
    let shown = text(&asked(&["#7"]).stdout);
    expect![[r#"
        #7 critical: what is wrong in 7
          Look at the cable.
          since 1970-01-01 00:00:00 UTC
          background: `quorate explain bond-degraded`

        Also
          1970-01-01 00:00:00 UTC  warning: what follows from it
    "#]]
    .assert_eq(&shown);
    let answer: Value = serde_json::from_slice(&asked(&["6", "--json"]).stdout).unwrap();
    let problem = &answer["clusters"][0]["problems"][0];
    assert_eq!(problem["number"], 7, "#6 has become part of it");
    assert_eq!(problem["findings"].as_array().unwrap().len(), 2);
    check_no_answer(&asked(&["9"]), &["cannot find 9"]);

    assert!(text(&asked(&["pve-01"]).stdout).ends_with(&shown));
    assert!(text(&asked(&["e-01"]).stdout).ends_with(&shown));
    assert!(!text(&asked(&["pve-02"]).stdout).contains("#7"));

    let words = ["why", "--json", "--identity", file.to_str().unwrap()];
    let answer: Value = serde_json::from_slice(&run(dir.path(), &words).stdout).unwrap();
    assert_eq!(answer["problems"][0]["number"], 7);
}

#[test]
fn check_stops_unless_every_name_is_understood() {
    let (dir, ca) = (tempfile::tempdir().unwrap(), ca());
    let file = identity(dir.path(), &[serve(&ca).to_string()], &ca, &ca);

    for name in ["dropped", "qdevice", "typo", "e-01"] {
        let output = run(
            dir.path(),
            &[
                "check",
                "pve-01",
                name,
                "--identity",
                file.to_str().unwrap(),
            ],
        );
        let printed = text(&output.stdout);
        assert_eq!(output.status.code(), Some(3));
        assert!(
            printed.starts_with("UNKNOWN") && printed.contains(name),
            "{printed}"
        );
    }
}

#[test]
fn completion_gives_up_when_anything_hangs() {
    // Opening this pipe blocks forever.
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );

    let output = quorate(
        dir.path(),
        &["--names", "--identity", pipe.to_str().unwrap()],
    );
    assert_eq!(output.status.code(), Some(3));
    assert!(output.stdout.is_empty() && output.stderr.is_empty());
}

#[test]
fn events_command_prints_one_line_or_json_object_per_event() {
    check_answer(
        &["why", "--events"],
        &expect![[r#"
            1970-01-01 00:00:00 UTC  pve-01    kernel     first
            1970-01-01 00:00:00 UTC  pve-01    kernel     second
        "#]],
    );
    let dir = tempfile::tempdir().unwrap();
    let ca = ca();
    let address = serve(&ca).to_string();
    let file = identity(dir.path(), &[address], &ca, &ca);
    let output = run(
        dir.path(),
        &[
            "why",
            "--events",
            "--json",
            "--since",
            "2h",
            "--identity",
            file.to_str().unwrap(),
        ],
    );
    let lines: Vec<Value> = text(&output.stdout)
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(lines.len(), 2);
    assert_eq!(lines[1]["sentence"], "second");
    assert_eq!(lines[1]["cursor"], json!({"event": 2, "step": 0}));
}

#[test]
fn following_events_reports_disconnects_and_repeats_no_event() {
    let dir = tempfile::tempdir().unwrap();
    let ca = ca();
    let address = serve(&ca).to_string();
    let file = identity(dir.path(), std::slice::from_ref(&address), &ca, &ca);
    let output = run(
        dir.path(),
        &[
            "why",
            "--events",
            "-f",
            "--identity",
            file.to_str().unwrap(),
        ],
    );
    let shown = text(&output.stdout);
    let sentences: Vec<&str> = shown.lines().map(|line| &line[46..]).collect();
    assert_eq!(sentences, ["first", "second"]);
    let printed = text(&output.stderr);

    expect![[r#"
        waiting for events; Ctrl-C ends it
        lost the connection to the collector: the connection to ADDRESS broke: code: 'The service is currently unavailable', message: "it is told to end"; retrying, no event will be skipped
        the collector at ADDRESS answers again; continuing
        error: the collector at ADDRESS says: nobody follows for so long
    "#]].assert_eq(&printed.replace(&address.to_string(), "ADDRESS"));
    assert_eq!(output.status.code(), Some(3));
}

#[test]
fn invalid_events_arguments_are_usage_errors() {
    let dir = tempfile::tempdir().unwrap();
    for words in [["--since", "whenever"], ["-n", "10001"], ["-n", "many"]] {
        let output = run(dir.path(), &[&["why", "--events"][..], &words].concat());
        assert_eq!(output.status.code(), Some(64), "{words:?}");
    }
}

#[test]
fn what_if_shows_outcome_reasons_and_unknowns() {
    check_answer(
        &["what-if", "pve-01", "pve-02", "link0"],
        &expect![[r#"
            Simulation: Some(Node("pve-01")) and Some(Node("pve-02")) and Some(Network(0)) fail
            Result: might make HA fence nodes; at best, quorum holds, no vote to spare
              - because of this
              ? whether that
            Not checked: the rest
        "#]],
    );
    check_answer(
        &["what-if", "qdevice", "--json"],
        &expect![[r#"
            {"sentence":"If Some(Qdevice(Absent)) fail, this follows.","premise":"Some(Qdevice(Absent)) fail","harm":"","rank":"no_margin","worst":"fencing","partitions":[],"down_nodes":[],"link_losses":[],"fencing":[],"regrouping":null,"explanation":["because of this"],"unknowns":["whether that"],"need_losses":[],"not_checked":["the rest"],"consequences":[],"guests":[]}
        "#]],
    );
}

#[test]
fn risks_command_shows_failures_until_quorum_loss_and_hides_mild_cases() {
    check_answer(
        &["what-if", "--depth", "2"],
        &expect![[r#"
            Losing node pve-01 ends quorum.

            all nodes lose quorum
              If node pve-01 fails: the worst
            This is a simulation. `--all` shows 1 more.
            Not checked:
                this
                that
        "#]],
    );
}
