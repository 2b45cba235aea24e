//! Tests of the listeners under floods of idle and half-open connections.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use quorate_collector::access::permission::refusal::RefusalReason;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::fixture::{Fixture, TIMEOUT};

const HALF_OPEN: usize = 5_000;
/// The start of a ClientHello that is never completed.
const SLOW: &[u8] = &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01];

#[tokio::test]
async fn slow_handshake_times_out() {
    let fixture = Fixture::open().await;
    let good = fixture.agent("pve-01").await;
    let mut slow = TcpStream::connect(fixture.fleet).await.unwrap();
    slow.write_all(SLOW).await.unwrap();
    fixture.assert_serves(&good).await;
    fixture.log.refused(RefusalReason::TooSlow).await;
    assert!(is_over(&mut slow).await);
    fixture.assert_serves(&good).await;
}

#[tokio::test]
async fn half_open_connections_lock_nobody_out() {
    // Raise the file limit, because both ends of each connection are in this process.
    let (_, hard_limit) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, hard_limit, hard_limit).unwrap();
    let fixture = Fixture::open().await;
    let good = fixture.agent("pve-01").await;
    let mut opened = fixture.stream(&good).await.unwrap();

    // On a slow machine, the first connections would time out before the limit is reached.
    slow_down_clock();
    let mut open = Vec::new();
    for number in 0..HALF_OPEN {
        let mut tcp = TcpStream::connect(fixture.fleet).await.unwrap();
        if number % 2 == 0 {
            // The write fails if the connection was already evicted.
            let _ = tcp.write_all(SLOW).await;
        }
        open.push(tcp);
        if number % 1_000 == 999 {
            fixture.assert_serves(&good).await;
        }
    }
    fixture.assert_serves(&good).await;
    opened.answers(2).await;
    let line = RefusalReason::GaveWay.sentence();
    fixture.log.line(line).await;
    // All connections above the limit were dropped, without flooding the log.
    let gone = fixture.refusals.count(RefusalReason::GaveWay);
    assert!(gone >= (HALF_OPEN - 3_072) as u64, "{gone}");
    assert!(fixture.log.count("WARN") < 200);
    assert!(is_over(&mut open[0]).await);
}

#[tokio::test]
async fn handshake_rate_limit_spares_open_connections() {
    let fixture = Fixture::open().await;
    let good = fixture.agent("pve-01").await;
    let mut opened = fixture.stream(&good).await.unwrap();
    while fixture.refusals.count(RefusalReason::TooManyHandshakes) == 0 {
        let tcp = TcpStream::connect(fixture.fleet).await.unwrap();
        // Avoid TIME_WAIT, which would use up this machine's ports.
        tcp.set_zero_linger().unwrap();
    }
    let line = RefusalReason::TooManyHandshakes.sentence();
    fixture.log.line(line).await;
    opened.answers(2).await;
}

/// An unauthenticated client can complete a handshake on the enrolment listener and then stay
/// silent.
#[tokio::test]
async fn idle_enrolment_connection_is_closed() {
    let fixture = Fixture::open().await;
    let token = fixture.token(1).await;
    let tls = proto::tls::unauthenticated_client(token.ca()).unwrap();
    let tcp = TcpStream::connect(fixture.enrolment).await.unwrap();
    let name = proto::tls::SERVER_NAME.try_into().unwrap();
    let mut silent = tokio_rustls::TlsConnector::from(Arc::new(tls))
        .connect(name, tcp)
        .await
        .unwrap();
    fixture.log.refused(RefusalReason::TooLong).await;
    let mut rest = Vec::new();
    let _ = tokio::time::timeout(TIMEOUT, silent.read_to_end(&mut rest))
        .await
        .expect("it is still open");
    fixture.enrol(&token, "pve-01").await.unwrap();
}

/// Makes tokio's clock at least 20 times slower, and stops it while tasks have work. A paused clock
/// jumps to the next timer only when the runtime is idle, and no blocking task runs.
fn slow_down_clock() {
    const STEP: Duration = Duration::from_millis(1);

    tokio::time::pause();
    tokio::spawn(async {
        loop {
            tokio::time::sleep(STEP).await;
            let _ = tokio::task::spawn_blocking(|| std::thread::sleep(20 * STEP)).await;
        }
    });
}

async fn is_over(tcp: &mut TcpStream) -> bool {
    let read = tokio::time::timeout(TIMEOUT, tcp.read(&mut [0; 64])).await;
    match read.expect("it is still open") {
        Ok(count) => count == 0,
        Err(error) => error.kind() == io::ErrorKind::ConnectionReset,
    }
}
