//! Tests for connection setup.

use tokio::net::TcpListener;

use super::*;

#[tokio::test]
async fn connects_to_whichever_address_answers() {
    // `localhost` may also resolve to ::1, where nothing listens.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let tcp = connect_to_any(&format!("localhost:{port}")).await.unwrap();
    assert_eq!(tcp.peer_addr().unwrap().port(), port);
    drop(listener);
    let refused = connect_to_any(&format!("127.0.0.1:{port}"))
        .await
        .unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn sets_keepalive_and_user_timeout() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let tcp = connect_to_any(&address).await.unwrap();
    set_timeouts(&tcp).unwrap();
    let socket = SockRef::from(&tcp);
    assert!(socket.keepalive().unwrap());
    assert_eq!(socket.tcp_user_timeout().unwrap(), Some(UNACKNOWLEDGED));
}
