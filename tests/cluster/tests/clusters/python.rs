//! A third-party client against a real collector. gRPC's Python library, with code generated from
//! the .proto files, enrols, streams a report and queries.
//!
//! Needs root, corosync, iproute2, util-linux, and python3-venv.
use quorate_tests::{Collector, Rack, python};

#[test]
#[ignore = "long: needs root"]
fn python_client_can_enrol_stream_and_query() {
    let mut rack = Rack::new(1, 1).unwrap();
    let collector = Collector::start(&mut rack, 1).unwrap();
    let invitation = collector.token(&rack, &[]).unwrap();
    let (operator, _) = collector.operator(&rack).unwrap();
    let interpreter = python::interpreter().unwrap();
    let mut client = rack
        .command(collector.station(), &interpreter.to_string_lossy())
        .unwrap();
    client.arg(python::client());
    client.arg("--protos").arg(python::protos());
    client.args(["--enrolment", &invitation.enrolment]);
    client.args(["--token", &invitation.token, "--operator", operator]);
    client.args(["--version", env!("CARGO_PKG_VERSION")]);
    let output = client.output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    python::check(&serde_json::from_slice(&output.stdout).unwrap()).unwrap();
}
