//! Password logins at the real program's web page.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;

use tokio::task::JoinSet;

use crate::page::{PageServer, cookies};
use crate::program::{Running, done, place_of};

const SET: &str = "new=correct+horse&again=correct+horse";
const LOGIN: &str = "name=anna&password=correct+horse";

#[tokio::test]
async fn link_sets_a_password_and_survives_mistakes() {
    let mut page = PageServer::start("");
    let link = page.link(&["anna"]);
    for bad in [
        "new=short&again=short",
        "new=correct+horse",
        "new=121212121212&again=121212121212",
    ] {
        assert_eq!(page.post(&link, bad, &[]).await.status(), 400, "{bad}");
    }
    assert_eq!(page.post(&link, SET, &[]).await.status(), 303);
    assert_eq!(page.post(&link, SET, &[]).await.status(), 401);
    let line = page.audit_line("set a password");
    assert!(
        line.contains("/anna at ") && !line.contains("horse"),
        "{line}"
    );

    let page = page.restart();
    let session = cookies(&page.post("/login", LOGIN, &[]).await).remove(0);
    assert_eq!(page.reader(&session).await.unwrap(), "anna");
}

#[tokio::test]
async fn login_leads_to_the_page_that_was_asked_for() {
    let page = PageServer::start("");
    page.post(&page.link(&["anna"]), SET, &[]).await;

    let wanted = "/problems/7?cluster=c1";
    let asked = page.get(wanted, Default::default()).await;
    assert_eq!(asked.status(), 401);
    let cookie = cookies(&asked).remove(0);

    // The second value is `//evil.example/`.
    let (name, _) = cookie.split_once('=').unwrap();
    let forged = format!("{name}=Ly9ldmlsLmV4YW1wbGUv");
    for (cookie, expected) in [(&cookie, wanted), (&forged, "/")] {
        let done = page.post("/login", LOGIN, &[("cookie", cookie)]).await;
        assert_eq!(done.headers()["location"], format!("/quorate{expected}"));
    }
}

#[tokio::test]
async fn password_change_ends_other_sessions_and_links() {
    const PATH: &str = "/settings/password";
    let page = PageServer::start("");
    let own = page.session(&["anna"], SET).await;
    let other = page.session(&["anna"], "").await;
    let ben = page.session(&["ben"], "").await;
    let link = page.link(&["anna"]);

    // A session alone cannot set a password.
    for session in [&own, &ben] {
        assert_eq!(page.submit(PATH, SET, session).await.status(), 401);
    }
    let change = "password=correct+horse&new=battery+staple&again=battery+staple";
    assert_eq!(
        page.post(PATH, change, &[("cookie", &own)]).await.status(),
        403
    );
    let new = cookies(&page.submit(PATH, change, &own).await).remove(0);

    for (session, is_open) in [(own, false), (other, false), (new, true), (ben, true)] {
        assert_eq!(page.reader(&session).await.is_some(), is_open);
    }
    assert_eq!(page.post(&link, "", &[]).await.status(), 401);
    assert_eq!(page.post("/login", LOGIN, &[]).await.status(), 401);
}

#[tokio::test]
async fn revoked_password_never_returns() {
    let page = PageServer::start("");
    page.session(&["anna"], SET).await;

    done(&page.config, &["remove", "operator", "anna"]);
    assert_eq!(page.post("/login", LOGIN, &[]).await.status(), 401);
    page.link(&["anna"]);
    assert_eq!(page.post("/login", LOGIN, &[]).await.status(), 401);
}

#[tokio::test]
async fn refusal_does_not_reveal_accounts() {
    let page = PageServer::start("");
    page.session(&["anna"], SET).await;
    page.link(&["bert"]);

    let mut answers = Vec::new();
    for name in ["anna", "bert", "nobody", "not/valid"] {
        let response = page.post("/login", &format!("name={name}"), &[]).await;
        assert_eq!(response.status(), 401);
        let html = response.text().await.unwrap();
        answers.push(html.split_once("<main").unwrap().1.replace(name, ""));
    }
    answers.dedup();
    assert_eq!(answers.len(), 1);
}

#[tokio::test]
async fn guessing_is_limited_and_blocks_no_link() {
    let page = Arc::new(PageServer::start(""));
    page.session(&["anna"], SET).await;

    let mut guesses = JoinSet::new();
    for number in 0..30 {
        let page = Arc::clone(&page);
        guesses.spawn(async move {
            page.post("/login/guessed", "", &[]).await;
            let forged = format!("192.0.2.{number}");
            page.post("/login", "name=anna", &[("x-forwarded-for", &forged)])
                .await
                .status()
        });
    }
    let codes = guesses.join_all().await;
    assert_eq!(codes.iter().filter(|code| **code == 401).count(), 10);
    assert_eq!(page.post("/login", LOGIN, &[]).await.status(), 429);

    let session = page.session(&["anna"], SET).await;
    assert_eq!(page.reader(&session).await.unwrap(), "anna");
}

#[tokio::test]
async fn other_sites_cannot_log_a_browser_in() {
    let page = PageServer::start("");
    page.session(&["anna"], SET).await;

    for (header, code) in [
        (("sec-fetch-site", "same-site"), 403),
        (("origin", "null"), 403),
        (("origin", "http://127.0.0.1:1"), 403),
        (("origin", page.address.trim_end_matches("/quorate")), 303),
    ] {
        assert_eq!(page.post("/login", LOGIN, &[header]).await.status(), code);
    }
}

#[test]
fn plain_http_only_redirects() {
    let dir = tempfile::tempdir().unwrap();
    let config = place_of(&dir.path().join("state"), dir.path());
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, text + "web.listen = '127.0.0.1:0'\n").unwrap();
    done(&config, &["init", "--address", "127.0.0.1"]);
    let mut running = Running::start(&config);
    let line = running.line("https://");
    let host = line.split('/').nth(2).unwrap();

    let mut tcp = TcpStream::connect(host).unwrap();
    write!(tcp, "GET /quorate/login HTTP/1.1\r\nhost: {host}\r\n\r\n").unwrap();
    let mut answer = String::new();
    tcp.read_to_string(&mut answer).unwrap();

    assert!(answer.starts_with("HTTP/1.1 303"), "{answer}");
    assert!(answer.contains(&format!("location: https://{host}/quorate/login\r\n")));
}
