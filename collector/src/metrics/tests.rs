//! Tests of the HTTP routes.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, StatusCode, header};
use expect_test::expect;
use tokio::sync::watch;
use tower::ServiceExt as _;

use super::listener::routes;
use super::render::{MetricSources, MetricsHandler};
use crate::access::permission::refusal::Refusals;
use crate::api::tally::AnswerCounts;
use crate::cluster::keeper::CollectorRole;
use crate::cluster::registry::keepers::Keepers;
use crate::listen::connections::Connections;
use crate::store::ledger::testing::Memory;

struct Answer {
    status: StatusCode,
    kind: String,
    allow: String,
    body: String,
}

async fn ask(can_write: bool, method: Method, path: &str, accept: &str) -> Answer {
    let own = CollectorRole {
        collector: String::new(),
        epoch: 1,
        member_epoch: None,
    };
    let keepers = Keepers::new(Arc::new(Memory::new()), "0.1.0", 7, own);
    let (handler, _looking) = MetricsHandler::new(MetricSources {
        keepers: Arc::new(keepers),
        ledger: "ledger.db".into(),
        can_write: watch::channel(can_write).1,
        connections: Connections::new(1, 1),
        refusals: Arc::new(Refusals::default()),
        given: Arc::new(AnswerCounts::default()),
        receivers: Arc::new(Vec::new),
    });
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::ACCEPT, accept)
        .body(Body::empty());
    let answer = routes(handler).oneshot(request.unwrap()).await.unwrap();
    let text = |name| {
        let value = answer.headers().get(name);
        value.map_or("", |value| value.to_str().unwrap()).to_owned()
    };
    let (kind, allow) = (text(header::CONTENT_TYPE), text(header::ALLOW));
    let status = answer.status();
    let body = to_bytes(answer.into_body(), 1 << 20).await.unwrap();
    Answer {
        status,
        kind,
        allow,
        body: String::from_utf8(body.to_vec()).unwrap(),
    }
}

#[tokio::test]
async fn collector_with_unwritable_ledger_is_alive_but_not_ready() {
    let mut bodies = String::new();
    for (can_write, code) in [(true, 200), (false, 503)] {
        let ready = ask(can_write, Method::GET, "/readyz", "*/*").await;
        assert_eq!(ready.status, code);
        assert_eq!(ready.body.lines().count(), 1);
        let alive = ask(can_write, Method::GET, "/healthz", "*/*").await;
        assert_eq!(alive.status, 200);
        bodies.extend([ready.body, alive.body]);
        let metrics = ask(can_write, Method::GET, "/metrics", "*/*").await;
        let line = format!("\nquorate_ledger_writable {}\n", u8::from(can_write));
        assert!(metrics.body.contains(&line), "{}", metrics.body);
    }
    expect![[r#"
        ready: the ledger can be written
        alive: the collector answers
        not ready: cannot write the ledger, so events are not saved and maintenance cannot begin; see the collector's log
        alive: the collector answers
    "#]].assert_eq(&bodies);
}

#[tokio::test]
async fn wrong_method_or_path_gets_a_hint() {
    for path in ["/healthz", "/readyz", "/metrics"] {
        let head = ask(true, Method::HEAD, path, "*/*").await;
        assert_eq!(
            (head.status.as_u16(), head.body.as_str()),
            (200, ""),
            "{path}"
        );
        for method in [Method::POST, Method::PUT, Method::DELETE, Method::OPTIONS] {
            let refused = ask(true, method, path, "*/*").await;
            assert_eq!(
                (refused.status.as_u16(), refused.allow.as_str()),
                (405, "GET, HEAD"),
                "{path}"
            );
        }
    }
    for path in ["/", "/metrics/", "/healthz/x", "/v1/pre-reboot"] {
        let missing = ask(true, Method::GET, path, "*/*").await;
        assert_eq!(missing.status, 404, "{path}");
        expect!["not found; try /healthz, /readyz or /metrics"].assert_eq(missing.body.trim_end());
    }
}

#[tokio::test]
async fn metrics_use_the_prometheus_text_format() {
    let response = ask(true, Method::GET, "/metrics", "*/*").await;
    assert_eq!(response.kind, "text/plain; version=0.0.4; charset=utf-8");
    assert!(
        response.body.contains("\nquorate_ledger_writable "),
        "{}",
        response.body
    );
}
