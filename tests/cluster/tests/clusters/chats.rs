//! Sends sample alerts to a server that accepts only what each service documents.
//!
//! Needs python3.
use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use expect_test::expect;
use quorate_tests::chats::{Services, alert_test};
use quorate_tests::collector_binary;
use serde_json::Value;

use super::text;

use crate::error_of;

const KINDS: [&str; 7] = [
    "opened", "changed", "worse", "again", "reminder", "over", "joined",
];
const RECEIVERS: &str = include_str!("../../fixtures/receivers.toml");
const KEY: &str = "5ecre7-key-of-the-webhook";
/// Each receiver's name, and the message id that its service returns. The id is empty if the
/// service returns none.
const RECEIPTS: &[(&str, &str)] = &[
    ("slack", "C0000000001/1503435956.000247"),
    ("slack-hook", ""),
    ("mattermost", "p1"),
    ("mattermost-hook", ""),
    ("rocketchat", "r1/m1"),
    ("rocketchat-hook", ""),
    ("discord", "42"),
    ("teams", ""),
    ("telegram", "5"),
    ("matrix", "$event"),
    ("ntfy", ""),
    ("gotify", ""),
    ("alertmanager", ""),
    ("pagerduty", ""),
    ("webhook", ""),
];

/// Fake chat services, and a collector.toml with a receiver for each.
struct FakeReceivers {
    services: Services,
    dir: tempfile::TempDir,
}

impl FakeReceivers {
    fn start() -> Self {
        let services = Services::start().unwrap();
        let dir = tempfile::tempdir().unwrap();
        let (page, seen) = (dir.path().join("page"), dir.path().join("seen"));
        let script = format!(
            "#!/bin/sh\n{{ echo \"$1|$2|$QUORATE_SEVERITY $QUORATE_SUMMARY\"; cat; }} > {}\n",
            seen.display()
        );
        fs::write(&page, script).unwrap();
        fs::set_permissions(&page, fs::Permissions::from_mode(0o755)).unwrap();
        let rows = RECEIVERS.replace("SERVICES", services.address());
        let rows = rows.replace("PAGE", &page.to_string_lossy());
        fs::write(dir.path().join("collector.toml"), rows).unwrap();
        Self { services, dir }
    }

    fn config(&self) -> PathBuf {
        self.dir.path().join("collector.toml")
    }

    fn test(&self, args: &[&str]) -> Output {
        alert_test(&self.config(), None, args).unwrap()
    }
}

#[test]
#[ignore = "needs root"]
fn services_accept_all_messages_without_leaking_secrets() {
    let fakes = FakeReceivers::start();
    let mut endings = BTreeSet::new();
    for (name, receipt) in RECEIPTS {
        for kind in KINDS {
            let mut args = vec![*name, "--kind", kind];
            if !receipt.is_empty() && kind != "opened" {
                args.extend(["--first", receipt]);
            }
            let output = fakes.test(&args);
            let printed = text(&output);
            assert!(!printed.contains("5ecre7"), "{printed}");
            let seen = fakes.services.seen();
            let ending = printed.lines().last().unwrap();
            if !output.status.success() {
                endings.insert(ending.to_owned());
                assert!(
                    receipt.is_empty() && ["changed", "joined"].contains(&kind),
                    "{printed}"
                );
                assert_eq!(
                    (output.status.code(), seen.len()),
                    (Some(3), 0),
                    "{printed}"
                );
                continue;
            }
            assert_eq!(
                (output.status.code(), seen.len()),
                (Some(0), 1),
                "{name} {kind}: {printed}"
            );
            assert!(ending.contains(receipt), "{printed}");
            endings.insert(match *receipt {
                "" => ending.to_owned(),
                receipt => ending.replace(receipt, "RECEIPT"),
            });
        }
    }
    expect![[r#"
        delivered
        delivered; its receipt is RECEIPT
        error: not delivered: cannot build the message"#]]
    .assert_eq(&Vec::from_iter(endings).join("\n"));
}

#[test]
#[ignore = "needs root"]
fn command_receiver_gets_webhook_payload_and_verbatim_arguments() {
    let fakes = FakeReceivers::start();
    let output = fakes.test(&["command", "--problem", "bond-degraded"]);
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
    let seen = fs::read_to_string(fakes.dir.path().join("seen")).unwrap();
    let (first, payload) = seen.split_once('\n').unwrap();
    expect!["a b|$HOME|warning WARNING test: this is a test: bond0 of pve-04 runs on 1 of 2 ports: pve-04 eno2 lost link"].assert_eq(first);
    let payload: Value = serde_json::from_str(payload).unwrap();
    assert_eq!(payload["problem"]["rule"], "bond-degraded");
    fs::write(
        fakes.dir.path().join("page"),
        "#!/bin/sh\necho no pager; exit 7\n",
    )
    .unwrap();
    let output = fakes.test(&["command"]);
    assert_eq!(output.status.code(), Some(3));
    expect!["not delivered; it would be tried again: answered 7: no pager"]
        .assert_eq(error_of(&text(&output)));
}

#[test]
#[ignore = "needs root"]
fn alert_test_errors_state_the_problem_and_list_valid_choices() {
    let fakes = FakeReceivers::start();
    let unknown = fakes.test(&["slak"]);
    assert_eq!(unknown.status.code(), Some(3));
    expect![[r#"there is no receiver "slak"; there are: slack, slack-hook, mattermost, mattermost-hook, rocketchat, rocketchat-hook, discord, teams, telegram, matrix, ntfy, gotify, alertmanager, pagerduty, webhook, command"#]].assert_eq(error_of(&text(&unknown)));

    let dead = fakes.dir.path().join("dead.toml");
    let row = "[[receiver.webhook]]\nname = 'dead'\nurl = 'http://127.0.0.1:9/5ecre75ecre7'\n";
    fs::write(&dead, row).unwrap();
    let output = alert_test(&dead, None, &["dead"]).unwrap();
    let printed = text(&output);
    assert_eq!(output.status.code(), Some(3));
    expect!["not delivered: no connection: client error (Connect): tcp connect error: Connection refused (os error 111)"].assert_eq(error_of(&printed));
    assert!(!printed.contains("5ecre7"), "{printed}");

    let unread = row.replace("'http://127.0.0.1:9/5ecre75ecre7'", "'file:/no/such'");
    fs::write(&dead, unread).unwrap();
    let printed = text(&alert_test(&dead, None, &["dead"]).unwrap());
    expect![[r#"`url` of receiver "dead" cannot be read from /no/such: No such file or directory (os error 2)"#]].assert_eq(error_of(&printed));
}

#[test]
#[ignore = "needs root"]
fn plain_http_works_without_ca_certificates() {
    let fakes = FakeReceivers::start();
    let nobody = fakes.dir.path().join("no-roots.pem");
    fs::write(&nobody, "").unwrap();
    let output = alert_test(&fakes.config(), Some(&nobody), &["webhook"]).unwrap();
    assert_eq!(output.status.code(), Some(0), "{}", text(&output));
    assert_eq!(fakes.services.seen().len(), 1);

    let with_tls = fakes.dir.path().join("tls.toml");
    let row = "[[receiver.webhook]]\nname = 'tls'\nurl = 'https://127.0.0.1:9/5ecre75ecre7'\n";
    fs::write(&with_tls, row).unwrap();
    let printed = text(&alert_test(&with_tls, Some(&nobody), &["tls"]).unwrap());
    expect!["not delivered: this system has no CA certificates, install ca-certificates: client error (Connect): tcp connect error: Connection refused (os error 111)"].assert_eq(error_of(&printed));
}

#[test]
#[ignore = "needs root"]
fn check_config_validates_receivers() {
    let fakes = FakeReceivers::start();
    let check = || {
        let mut command = Command::new(collector_binary().unwrap());
        let command = command
            .arg("check-config")
            .arg("--config")
            .arg(fakes.config());
        command.output().unwrap()
    };
    let good = text(&check());
    expect!["16 receivers of alerts"].assert_eq(good.trim_end().rsplit("; ").next().unwrap());
    let rows = fs::read_to_string(fakes.config()).unwrap();
    fs::write(
        fakes.config(),
        rows.replace("\"5ecre7-topic\"", "\"env:NO_SUCH\""),
    )
    .unwrap();
    let bad = check();
    assert_eq!(bad.status.code(), Some(3));
    expect![[r#"error: `topic` of receiver "ntfy" refers to the variable NO_SUCH, which is not set in the collector's environment"#]].assert_eq(text(&bad).trim_end());

    let template = fakes.dir.path().join("sms.json");
    let row = format!(
        "[[receiver.webhook]]\nname = 'sms'\nurl = 'http://127.0.0.1:9/'\ntemplate = '{}'\n",
        template.display()
    );
    fs::write(fakes.config(), row).unwrap();
    let complaint = || text(&check()).replace(template.to_str().unwrap(), "FILE");
    expect![[r#"error: `template` of receiver "sms" cannot be read from FILE: No such file or directory (os error 2)"#]].assert_eq(complaint().trim_end());
    fs::write(&template, "{\n\"text\": {{ headlin }}}").unwrap();
    expect![[r#"error: `template` of receiver "sms": undefined value (in FILE:2)"#]]
        .assert_eq(complaint().trim_end());
}

/// Runs the signature check from docs/reference/alerts.md and returns its result.
fn verify_with_python(body: &Path, headers: [&str; 2], key: &str) -> String {
    let page = include_str!("../../../../docs/reference/alerts.md");
    let example = page
        .split("```python\n")
        .nth(1)
        .unwrap()
        .split("```")
        .next()
        .unwrap();
    let call = format!(
        "{example}\nimport sys\nprint(is_from_quorate(open({body:?}, 'rb').read(), {:?}, {:?}, {key:?}, now=int({:?})))\n",
        headers[0], headers[1], headers[0]
    );
    let mut python = Command::new("python3");
    python.arg("-").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut python = python.spawn().unwrap();
    python
        .stdin
        .take()
        .unwrap()
        .write_all(call.as_bytes())
        .unwrap();
    let output = python.wait_with_output().unwrap();
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
#[ignore = "needs root"]
fn python_example_in_docs_detects_forged_webhook_deliveries() {
    let fakes = FakeReceivers::start();
    assert_eq!(fakes.test(&["webhook"]).status.code(), Some(0));
    let came = fakes.services.seen().remove(0);
    let headers = [
        came.headers["quorate-timestamp"].as_str(),
        came.headers["quorate-signature"].as_str(),
    ];
    let body = fakes.dir.path().join("body");
    fs::write(&body, &came.body).unwrap();
    assert_eq!(verify_with_python(&body, headers, KEY), "True");
    assert_eq!(
        verify_with_python(&body, headers, "another key, as long as it"),
        "False"
    );
    fs::write(&body, came.body.replace("sw-b", "sw-a")).unwrap();
    assert_eq!(verify_with_python(&body, headers, KEY), "False");
}
