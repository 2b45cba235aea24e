//! Tests that the real program withstands clients without a login that send many HTTP/2 requests
//! and read no responses.

use std::time::Duration;

use reqwest::header::{COOKIE, HeaderMap};
use reqwest::{Response, StatusCode};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{sleep, timeout};

use super::page::PageServer;

const CONNECTIONS: usize = 85;
const REQUESTS: u32 = 128;
/// The allowed growth of the collector's memory. It is far above the 64 MiB budget for unread
/// responses, and far below the 2 GB that one compressor per request would use.
const MAX_GROWTH_MIB: u64 = 192;
const TIMEOUT: Duration = Duration::from_secs(120);

const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM_AND_HEADERS: u8 = 0b101;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Builds all bytes that one connection sends. With a window of 0, flow control blocks the
/// responses. With a large window, TCP does.
fn requests(host: &str, path: &str, encoding: &str, window: u32) -> Vec<u8> {
    // HPACK: `:method: GET`, `:scheme: http`, then literal values for `:authority`, `:path` and `accept-encoding`.
    let mut head = vec![0x82, 0x86];
    for (name, value) in [(&[1][..], host), (&[4], path), (&[15, 1], encoding)] {
        head.extend(
            [
                name,
                &[u8::try_from(value.len()).unwrap()],
                value.as_bytes(),
            ]
            .concat(),
        );
    }
    let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    let initial_window_size = [&[0, 4][..], &window.to_be_bytes()].concat();
    bytes.extend(frame(SETTINGS, 0, 0, &initial_window_size));
    bytes.extend(frame(WINDOW_UPDATE, 0, 0, &(1_u32 << 30).to_be_bytes()));
    for request in 0..REQUESTS {
        bytes.extend(frame(
            HEADERS,
            END_STREAM_AND_HEADERS,
            request * 2 + 1,
            &head,
        ));
    }
    bytes
}

/// Opens the connections from an address of their own. The collector tells clients apart by address,
/// and would also evict a visitor that shares the attacker's while the flood is still being served.
async fn attack(host: &str, requests: &[u8]) -> Vec<TcpStream> {
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 2], 0).into()).unwrap();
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
    for (path, encoding, window) in [
        (asset.as_str(), "gzip", 0),
        (asset.as_str(), "identity", 1 << 30),
        ("/login", "gzip", 0),
        ("/api/v1/openapi.json", "identity", 0),
        ("/api/v1/status", "gzip", 0),
    ] {
        let requests = requests(host, &format!("/quorate{path}"), encoding, window);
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
