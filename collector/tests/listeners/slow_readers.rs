//! Tests that the real program withstands clients without a login that send many requests
//! and read no responses.

use std::time::Duration;

use reqwest::header::{COOKIE, HeaderMap};
use reqwest::{Response, StatusCode};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

use super::page::PageServer;

const CONNECTIONS: usize = 85;
const REQUESTS: usize = 128;
/// The attacker's addresses. With one more, it could use up all connections of the listener.
const ADDRESSES: u8 = 3;
/// The allowed growth of the collector's memory. It is far below the 2 GB that one compressor per
/// request would use.
const MAX_GROWTH_MIB: u64 = 192;
const TIMEOUT: Duration = Duration::from_secs(120);

/// Builds all bytes that one connection sends.
fn requests(host: &str, path: &str, encoding: &str) -> Vec<u8> {
    let request =
        format!("GET {path} HTTP/1.1\r\nhost: {host}\r\naccept-encoding: {encoding}\r\n\r\n");
    request.repeat(REQUESTS).into_bytes()
}

/// Opens the connections from addresses of their own. The collector tells clients apart by address,
/// and would also evict a visitor that shares the attacker's while the flood is still being served.
async fn attack(host: &str, requests: &[u8]) -> Vec<TcpStream> {
    let mut connections = Vec::new();
    for address in (0..ADDRESSES).flat_map(|address| [address; CONNECTIONS]) {
        let socket = TcpSocket::new_v4().unwrap();
        // A small buffer, so that the responses stay in the collector.
        socket.set_recv_buffer_size(1).unwrap();
        socket.bind(([127, 0, 0, 2 + address], 0).into()).unwrap();
        let mut tcp = socket.connect(host.parse().unwrap()).await.unwrap();
        // The write fails if the collector has already closed the connection.
        let _ = tcp.write_all(requests).await;
        connections.push(tcp);
    }
    connections
}

/// Returns the collector's peak resident memory, once it has stopped growing.
async fn peak_mib(page: &PageServer) -> u64 {
    let mut before = 0;
    loop {
        let status = std::fs::read_to_string(format!("/proc/{}/status", page.pid())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib: u64 = line.unwrap().trim_end_matches("kB").trim().parse().unwrap();
        if kib >> 10 == std::mem::replace(&mut before, kib >> 10) {
            return before;
        }
        sleep(Duration::from_millis(500)).await;
    }
}

/// Requests the page. A slow machine can still be answering the flood when the 10 s for rendering are
/// over. All attempts together end before the collector closes the attacker's idle connections.
async fn rendered(page: &PageServer, session: &HeaderMap) -> Response {
    for _ in 0..3 {
        let response = page.get("/", session.clone()).await;
        if response.status() != StatusCode::SERVICE_UNAVAILABLE {
            return response;
        }
    }
    page.get("/", session.clone()).await
}

async fn next_event(live: &mut Response) {
    let chunk = timeout(TIMEOUT, live.chunk()).await.unwrap().unwrap();
    assert!(chunk.is_some(), "the event stream has ended");
}

#[tokio::test]
#[ignore = "long: floods the collector"]
async fn unread_responses_do_not_fill_the_memory_or_lock_out_visitors() {
    let page = PageServer::start("");
    let host = page.address.split('/').nth(2).unwrap();
    let cookie = page.session(&["anna"], "").await;
    let session = HeaderMap::from_iter([(COOKIE, cookie.parse().unwrap())]);
    let mut live = page.get("/live?page=/", session.clone()).await;
    assert_eq!(live.status(), StatusCode::OK);
    next_event(&mut live).await;

    let at_rest = peak_mib(&page).await;
    let asset = format!("/assets/{}", views::html::assets::STYLE.name);
    let mut attackers = Vec::new();
    for (path, encoding) in [
        (asset.as_str(), "gzip"),
        (asset.as_str(), "identity"),
        ("/login", "gzip"),
        ("/api/v1/openapi.json", "gzip"),
        ("/api/v1/status", "gzip"),
    ] {
        let requests = requests(host, &format!("/quorate{path}"), encoding);
        attackers.extend(attack(host, &requests).await);
        let growth = peak_mib(&page).await - at_rest;
        eprintln!("{path}, {encoding}: {at_rest} MiB at rest, {growth} MiB more");
        assert!(growth < MAX_GROWTH_MIB, "{path}: {growth} MiB more");

        let style = page.get(&asset, HeaderMap::new()).await.bytes().await;
        assert_eq!(style.unwrap(), views::html::assets::STYLE.bytes);
        let shown = rendered(&page, &session).await;
        let (status, text) = (shown.status(), shown.text().await.unwrap());
        assert!(text.contains("</html>"), "{path}: {status}: {text}");
    }
    // Buffered events arrive at once, and a closed stream would end right after them.
    let mut count = 0;
    while count < 2 {
        if timeout(Duration::from_millis(50), next_event(&mut live))
            .await
            .is_err()
        {
            next_event(&mut live).await;
            count += 1;
        }
    }
}
