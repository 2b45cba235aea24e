//! Tests of the transport with local servers and programs.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::Instant;

use expect_test::expect;

use super::*;
use crate::notify::ProgramCall;

/// Starts a server that answers one request with `answer`. The thread returns the request.
fn server(answer: String) -> (String, std::thread::JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/hook/s3cret", listener.local_addr().unwrap());
    let asked = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut asked = vec![0; 4_096];
        let count = stream.read(&mut asked).unwrap();
        stream.write_all(answer.as_bytes()).unwrap();
        String::from_utf8_lossy(&asked[..count]).into_owned()
    });
    (url, asked)
}

fn post(url: String) -> ChatRequest {
    ChatRequest::Http(HttpRequest {
        method: "POST",
        url,
        headers: vec![("x-key", "k".to_owned())],
        body: "words".to_owned(),
    })
}

fn program(arguments: &[&str]) -> ProgramCall {
    ProgramCall {
        program: PathBuf::from("/bin/sh"),
        arguments: arguments.iter().map(|&text| text.to_owned()).collect(),
        environment: BTreeMap::from([("QUORATE_KEY", "k 1".to_owned())]),
        input: "{\"version\":1}".to_owned(),
    }
}

#[tokio::test]
async fn response_has_status_headers_and_bounded_body() {
    let body = "b".repeat(MAX_ANSWER_BYTES + 9);
    let length = body.len();
    let (url, asked) = server(format!(
        "HTTP/1.1 429 Too Many\r\nRetry-After: 7\r\nContent-Length: {length}\r\n\r\n{body}"
    ));
    let answer = Transport::new().unwrap().send(&post(url)).await.unwrap();
    assert_eq!(answer.status, 429);
    assert_eq!(answer.headers["retry-after"], "7");
    assert_eq!(answer.body.len(), MAX_ANSWER_BYTES);
    let asked = asked.join().unwrap();
    assert!(
        asked.starts_with("POST /hook/s3cret HTTP/1.1\r\n"),
        "{asked}"
    );
    assert!(asked.contains("x-key: k\r\n"), "{asked}");
}

#[tokio::test]
async fn a_redirect_is_not_followed() {
    let (url, _) = server(
        "HTTP/1.1 302 Found\r\nLocation: http://127.0.0.1:1/\r\nContent-Length: 0\r\n\r\n"
            .to_owned(),
    );
    let answer = Transport::new().unwrap().send(&post(url)).await.unwrap();
    assert_eq!(answer.status, 302);
}

#[tokio::test]
async fn error_omits_the_url() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/hook/s3cret", listener.local_addr().unwrap());
    drop(listener);
    let error = Transport::new()
        .unwrap()
        .send(&post(url))
        .await
        .unwrap_err();
    expect!["no connection: client error (Connect): tcp connect error: Connection refused (os error 111)"].assert_eq(&error);
    assert!(!error.contains("s3cret"), "{error}");
}

#[tokio::test]
async fn program_gets_input_and_clean_environment() {
    let command = program(&["-c", "cat; env | sort; exit 3"]);
    let answer = program::deliver(&command, program::TIMEOUT).await.unwrap();
    assert_eq!(answer.status, 3);
    let mut lines: Vec<&str> = answer.body.lines().collect();
    // Ignore the variables that the shell sets itself.
    lines.retain(|line| {
        !line.starts_with("PWD=") && !line.starts_with("SHLVL=") && !line.starts_with("_=")
    });
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(
        lines[0].starts_with("{\"version\":1}PATH=/usr/local/sbin:"),
        "{lines:?}"
    );
    assert_eq!(lines[1], "QUORATE_KEY=k 1");
}

#[tokio::test]
async fn large_input_and_output_do_not_block() {
    let mut command = program(&[
        "-c",
        "head -c 1000000 /dev/zero | tr '\\0' x; kill -TERM $$",
    ]);
    command.input = "x".repeat(1_000_000);
    let answer = program::deliver(&command, program::TIMEOUT).await.unwrap();
    assert_eq!((answer.status, answer.body.len()), (128 + 15, 4 * 1_024));
}

#[tokio::test]
async fn timeout_kills_program_and_its_children() {
    let dir = tempfile::tempdir().unwrap();
    let mark = dir.path().join("mark");
    let script = format!("(sleep 5; touch {}) & sleep 60", mark.display());
    let begun = Instant::now();
    let time_limit = Duration::from_secs(1);
    let error = program::deliver(&program(&["-c", &script]), time_limit)
        .await
        .unwrap_err();
    expect!["the program ran longer than 1 s"].assert_eq(&error);
    assert!(begun.elapsed() < Duration::from_secs(30));
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(!mark.exists());
}

#[tokio::test]
async fn background_child_does_not_delay_result() {
    let begun = Instant::now();
    let command = program(&["-c", "sleep 60 & echo done"]);
    let answer = program::deliver(&command, program::TIMEOUT).await.unwrap();
    assert_eq!((answer.status, answer.body.as_str()), (0, "done\n"));
    assert!(begun.elapsed() < Duration::from_secs(30));
}

#[tokio::test]
async fn missing_program_is_an_error() {
    let mut command = program(&[]);
    command.program = PathBuf::from("/no/such");
    let error = program::deliver(&command, program::TIMEOUT)
        .await
        .unwrap_err();
    expect!["cannot start the program: No such file or directory (os error 2)"].assert_eq(&error);
}
