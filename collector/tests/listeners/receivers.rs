//! Adding, testing and removing receivers of the real program.

use std::fs::{self, File, Permissions};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::{Command, Stdio};

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use nix::pty::openpty;
use nix::sys::termios::{LocalFlags, tcgetattr};
use tokio::net::TcpListener;

use crate::fixture::CLUSTER;
use crate::page::PageServer;
use crate::program::{collector, complained, done, place_of};
use crate::wait::wait_until;

const SECRET: &str = "5ecre75ecre7";

/// Starts a webhook that repeats the path, and refuses those below `/bad`. Returns its URL.
async fn webhook() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let service = service_fn(
        |request: hyper::Request<hyper::body::Incoming>| async move {
            let path = request.uri().path().to_owned();
            axum::body::to_bytes(axum::body::Body::new(request.into_body()), usize::MAX)
                .await
                .unwrap();
            let status = if path.starts_with("/bad") { 403 } else { 200 };
            hyper::Response::builder().status(status).body(path)
        },
    );

    tokio::spawn(async move {
        while let Ok((tcp, _)) = listener.accept().await {
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(tcp), service));
        }
    });
    url
}

async fn wait_for(page: &PageServer, session: &str, text: &str) {
    wait_until(text, async || {
        page.settings(session).await.contains(text).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn delivery_is_remembered_for_its_destination() {
    let (page, url) = (PageServer::start(""), webhook().await);
    let session = page.session(&["anna"], "").await;
    let file = page.config.with_file_name("url");
    fs::write(&file, format!("{url}/{SECRET}")).unwrap();

    done(
        &page.config,
        &[
            "add",
            "receiver",
            "Webhook",
            &format!("url=file:{}", file.display()),
        ],
    );
    wait_for(&page, &session, "Alerts: webhook ok").await;
    let page = page.restart();
    wait_for(&page, &session, "Alerts: webhook ok").await;

    // Another receiver causes a reload.
    fs::write(&file, format!("{url}/other")).unwrap();
    done(
        &page.config,
        &[
            "add",
            "receiver",
            "webhook",
            "--no-test",
            &format!("url={url}"),
        ],
    );
    wait_for(&page, &session, "go nowhere: 2 receivers untested").await;

    done(&page.config, &["remove", "receiver", "webhook-2"]);
    wait_for(&page, &session, "go nowhere: webhook untested").await;
    let record = page.config.with_file_name("state/delivered/webhook");
    let before = fs::read(&record).unwrap();
    wait_until("a test to be saved", async || {
        page.submit("/settings", "receiver=webhook", &session).await;
        (fs::read(&record).unwrap() != before).then_some(())
    })
    .await;
    wait_for(&page.restart(), &session, "Alerts: webhook ok").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn test_button_is_limited_and_shows_no_secret() {
    let url = webhook().await;
    let page = PageServer::start(&format!(
        "[[receiver.webhook]]\nname = 'ops'\nurl = '{url}/bad/{SECRET}'\n"
    ));
    for args in [["ben", "--role", "viewer"], ["cleo", "--cluster", CLUSTER]] {
        let session = page.session(&args, "").await;
        assert!(!page.settings(&session).await.contains("test-receiver"));
        assert_eq!(
            page.submit("/settings", "receiver=ops", &session)
                .await
                .status(),
            403
        );
    }

    let session = page.session(&["anna"], "").await;
    assert_eq!(
        page.post("/settings", "receiver=ops", &[("cookie", &session)])
            .await
            .status(),
        403
    );
    let html = wait_until("the limit", async || {
        let response = page.submit("/settings", "receiver=ops", &session).await;
        let is_limited = response.status() == 429;
        let html = response.text().await.unwrap();
        assert!(!html.contains(SECRET), "{html}");
        is_limited.then_some(html)
    })
    .await;
    assert!(
        html.contains("Alerts: ops fails") && html.contains("/bad/***"),
        "{html}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn test_that_nobody_wants_is_no_fault_of_the_receiver() {
    let page = PageServer::start("[[receiver.proxmox]]\n");
    let session = page.session(&["anna"], "").await;

    let html = wait_until("the test's result", async || {
        let response = page.submit("/settings", "receiver=proxmox", &session).await;
        let html = response.text().await.unwrap();
        html.contains("no cluster reports").then_some(html)
    })
    .await;
    assert!(html.contains("proxmox untested"), "{html}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_working_receiver_changes_the_file() {
    let (dir, url) = (tempfile::tempdir().unwrap(), webhook().await);
    let file = place_of(&dir.path().join("state"), dir.path());
    let before = fs::read_to_string(&file).unwrap()
        + "[[receiver.proxmox]]\n[[route]]\nto = ['proxmox'] # mine";
    fs::write(&file, &before).unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o660)).unwrap();
    let config = dir.path().join("link.toml");
    symlink(&file, &config).unwrap();

    for args in [
        "pushover".to_owned(),
        "webhook".to_owned(),
        "webhook url=-".to_owned(),
        format!("webhook {SECRET}"),
        format!("webhook url={SECRET}"),
        format!("webhook url={url}/bad/{SECRET}"),
        format!("webhook url={url} name=proxmox"),
        format!("webhook url={url} name=../a"),
    ] {
        let output = collector(
            &config,
            &Vec::from_iter(format!("add receiver {args}").split(' ')),
        );
        assert_eq!(output.status.code(), Some(3), "{args}");
        assert!(!complained(&output).contains(SECRET), "{args}");
        assert_eq!(fs::read_to_string(&file).unwrap(), before);
    }

    done(
        &config,
        &["add", "receiver", "webhook", &format!("url={url}")],
    );
    let after = fs::read_to_string(&file).unwrap();
    assert!(after.starts_with(&before) && after.ends_with("to = [\"webhook\"]\n"));
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o660);

    done(&config, &["remove", "receiver", "webhook"]);
    assert_eq!(fs::read_to_string(&file).unwrap().trim_end(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn prompts_hide_secrets_and_keep_answers() {
    let (dir, url) = (tempfile::tempdir().unwrap(), webhook().await);
    let config = place_of(&dir.path().join("state"), dir.path());
    let pty = openpty(None, None).unwrap();
    let mut child = Command::new("setsid")
        .args(["--ctty", "--wait", env!("CARGO_BIN_EXE_quorate-collector")])
        .args(["add", "receiver", "--config", config.to_str().unwrap()])
        .stdin(pty.slave.try_clone().unwrap())
        .stdout(Stdio::null())
        .stderr(pty.slave)
        .spawn()
        .unwrap();

    let (mut terminal, mut screen) = (File::from(pty.master), Vec::new());
    for (question, answer) in [
        ("Service: ", "Gotify"),
        ("HOST: ", "no address"),
        ("HOST: ", &format!("{url}/bad")),
        ("(hidden): ", SECRET),
        ("[Y/n]: ", ""),
        ("/bad\"]: ", &url),
        ("[***] (hidden): ", ""),
    ] {
        let start = screen.len();
        while !screen[start..].ends_with(question.as_bytes()) {
            let mut byte = [0];
            terminal.read_exact(&mut byte).expect(question);
            screen.extend(byte);
        }
        wait_until("the echo to be switched", async || {
            let echoes = tcgetattr(&terminal)
                .unwrap()
                .local_flags
                .contains(LocalFlags::ECHO);
            (echoes != question.contains("hidden")).then_some(())
        })
        .await;
        writeln!(terminal, "{answer}").unwrap();
    }

    assert!(child.wait().unwrap().success());
    assert!(!String::from_utf8_lossy(&screen).contains(SECRET));
    let expected = format!("server = \"{url}\"\ntoken = \"{SECRET}\"\n");
    assert!(fs::read_to_string(&config).unwrap().ends_with(&expected));
}
