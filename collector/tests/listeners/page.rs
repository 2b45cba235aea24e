//! Tests of the real program's web page over HTTP: caching, and logins including a simulated OpenID
//! provider.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use reqwest::header::{CONTENT_ENCODING, COOKIE, HeaderMap, LOCATION, SET_COOKIE};
use reqwest::{Response, StatusCode};
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};

use super::program::{Running, done, place_of};

pub(crate) struct PageServer {
    /// The web UI's base URL: `http://127.0.0.1:PORT/quorate`.
    pub(crate) address: String,
    pub(crate) config: PathBuf,
    http: reqwest::Client,
    running: Running,
    dir: tempfile::TempDir,
}

impl PageServer {
    /// Starts a collector. `more` is appended to its configuration.
    pub(crate) fn start(more: &str) -> Self {
        let _ = std::sync::Arc::unwrap_or_clone(proto::tls::provider()).install_default();
        let dir = tempfile::tempdir().unwrap();
        let config = place_of(&dir.path().join("state"), dir.path());
        add(&config, "web.listen = '127.0.0.1:0'\nweb.tls = false\n");
        add(&config, more);
        done(&config, &["init", "--address", "127.0.0.1"]);
        Self::run(config, dir)
    }

    pub(crate) fn restart(self) -> Self {
        drop(self.running);
        Self::run(self.config, self.dir)
    }

    fn run(config: PathBuf, dir: tempfile::TempDir) -> Self {
        let mut running = Running::start(&config);
        let line = running.line("/quorate/");
        let address = line
            .split(' ')
            .find(|word| word.starts_with("http://127.0.0.1:"));
        let address = address.unwrap().trim_end_matches('/');
        let http = reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy();
        Self {
            address: address.to_owned(),
            config,
            http: http.build().unwrap(),
            running,
            dir,
        }
    }

    /// Waits for the next log line with this text, which must be an audit line.
    pub(crate) fn audit_line(&mut self, what: &str) -> String {
        let line = self.running.line(what);
        assert!(line.ends_with("audit=true"), "{line}");
        line
    }

    pub(crate) fn pid(&self) -> u32 {
        self.running.pid()
    }

    pub(crate) async fn get(&self, address: &str, headers: HeaderMap) -> Response {
        let address = match address.starts_with('/') {
            true => format!("{}{address}", self.address),
            false => address.to_owned(),
        };
        self.http
            .get(address)
            .headers(headers)
            .send()
            .await
            .unwrap()
    }

    pub(crate) async fn post(&self, path: &str, form: &str, headers: &[(&str, &str)]) -> Response {
        let mut post = self
            .http
            .post(format!("{}{path}", self.address))
            .header("content-type", "application/x-www-form-urlencoded");
        for (name, value) in headers {
            post = post.header(*name, *value);
        }
        post.body(form.to_owned()).send().await.unwrap()
    }

    /// Runs `add operator` with these arguments, and returns the path of its login link.
    pub(crate) fn link(&self, args: &[&str]) -> String {
        let output =
            super::program::collector(&self.config, &[&["add", "operator"], args].concat());
        let printed = String::from_utf8(output.stderr).unwrap();
        let link = &printed[printed.find("/login/").unwrap()..];
        link.lines().next().unwrap().to_owned()
    }

    /// Sends `form` to a new link, and returns the session's cookie.
    pub(crate) async fn session(&self, args: &[&str], form: &str) -> String {
        cookies(&self.post(&self.link(args), form, &[]).await).remove(0)
    }

    pub(crate) async fn settings(&self, session: &str) -> String {
        self.get("/settings", header(COOKIE, session))
            .await
            .text()
            .await
            .unwrap()
    }

    /// Sends a form with the session's CSRF token.
    pub(crate) async fn submit(&self, path: &str, form: &str, session: &str) -> Response {
        let html = self.settings(session).await;
        let (_, rest) = html.split_once("name=\"token\" value=\"").unwrap();
        let (token, _) = rest.split_once('"').unwrap();
        self.post(
            path,
            &format!("token={token}&{form}"),
            &[("cookie", session)],
        )
        .await
    }

    /// Returns the name of the logged-in user that the page shows.
    pub(crate) async fn reader(&self, session: &str) -> Option<String> {
        let page = self.get("/rules", header(COOKIE, session)).await;
        let html = page.text().await.unwrap();
        let menu = html.split("class=\"end\"").nth(1)?;
        let name = menu.split("<summary>").nth(1)?.split('<').next()?;
        Some(name.to_owned())
    }
}

fn add(config: &Path, text: &str) {
    let mut all = std::fs::read_to_string(config).unwrap();
    all.push_str(text);
    std::fs::write(config, all).unwrap();
}

fn header(name: reqwest::header::HeaderName, value: &str) -> HeaderMap {
    [(name, value.parse().unwrap())].into_iter().collect()
}

/// Returns `name=value` for each cookie that the response sets, except deletions.
pub(crate) fn cookies(response: &Response) -> Vec<String> {
    let set = response.headers().get_all(SET_COOKIE).iter();
    let set = set.map(|cookie| cookie.to_str().unwrap());
    let set = set.filter(|cookie| !cookie.contains("Max-Age=0"));
    set.map(|cookie| cookie.split(';').next().unwrap().to_owned())
        .collect()
}

#[tokio::test]
async fn api_answer_is_compressed() {
    let page = PageServer::start("");
    let made = done(&page.config, &["add", "key", "job"]);
    let key = made
        .split("Bearer ")
        .nth(1)
        .unwrap()
        .split('\'')
        .next()
        .unwrap();
    let mut headers = header("authorization".parse().unwrap(), &format!("Bearer {key}"));
    headers.insert("accept-encoding", "gzip".parse().unwrap());
    let glance = page.get("/api/v1/glance", headers).await;
    assert_eq!(glance.status(), StatusCode::OK);
    assert_eq!(glance.headers()[CONTENT_ENCODING], "gzip");
}

/// An OpenID provider that logs everybody in with the claims that are set.
#[derive(Clone)]
struct FakeProvider {
    issuer: String,
    claims: Arc<Mutex<Value>>,
    /// The query parameters of the last login request.
    asked: Arc<Mutex<Vec<(String, String)>>>,
    key: Arc<EcdsaKeyPair>,
}

impl FakeProvider {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (algorithm, random) = (&ECDSA_P256_SHA256_FIXED_SIGNING, SystemRandom::new());
        let made = EcdsaKeyPair::generate_pkcs8(algorithm, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(algorithm, made.as_ref(), &random).unwrap();
        let provider = Self {
            issuer: format!("http://{}", listener.local_addr().unwrap()),
            claims: Arc::default(),
            asked: Arc::default(),
            key: Arc::new(key),
        };
        let played = provider.clone();
        thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = BufReader::new(stream.unwrap());
                let (mut line, mut length) = (String::new(), 0);
                stream.read_line(&mut line).unwrap();
                loop {
                    let mut header = String::new();
                    stream.read_line(&mut header).unwrap();
                    let header = header.to_lowercase();
                    if let Some(value) = header.strip_prefix("content-length:") {
                        length = value.trim().parse().unwrap();
                    }
                    if header.trim().is_empty() {
                        break;
                    }
                }
                let mut body = vec![0; length];
                stream.read_exact(&mut body).unwrap();
                let path = line.split(' ').nth(1).unwrap();
                let answer = played.answer(path, &String::from_utf8(body).unwrap());
                let (status, length) = (answer.0, answer.1.len());
                let head = format!(
                    "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n"
                );
                let sent = head + &answer.1;
                stream.get_mut().write_all(sent.as_bytes()).unwrap();
            }
        });
        provider
    }

    fn config(&self) -> String {
        let issuer = &self.issuer;
        format!("oidc.issuer = '{issuer}'\noidc.client = 'quorate'\noidc.secret = 'very secret'\n")
    }

    fn answer(&self, path: &str, body: &str) -> (u16, String) {
        let issuer = &self.issuer;
        let answer = match path {
            "/.well-known/openid-configuration" => json!({
                "issuer": issuer,
                "authorization_endpoint": format!("{issuer}/login"),
                "token_endpoint": format!("{issuer}/token"),
                "jwks_uri": format!("{issuer}/keys"),
            }),
            "/keys" => {
                let point = self.key.public_key().as_ref();
                let (x, y) = (encode(&point[1..33]), encode(&point[33..]));
                json!({ "keys": [{ "kty": "EC", "crv": "P-256", "x": x, "y": y }] })
            }
            "/token" => {
                let form = pairs(body);
                let verifier = value(&form, "code_verifier");
                let hash = ring::digest::digest(&ring::digest::SHA256, verifier.as_bytes());
                let asked = self.asked.lock().unwrap();
                if value(&asked, "code_challenge") != encode(hash.as_ref()) {
                    return (400, json!({ "error": "invalid_grant" }).to_string());
                }
                json!({ "id_token": self.token(&value(&asked, "nonce")), "token_type": "Bearer" })
            }
            _ => return (404, String::new()),
        };
        (200, answer.to_string())
    }

    fn token(&self, nonce: &str) -> String {
        let mut claims = self.claims.lock().unwrap().clone();
        claims["iss"] = json!(self.issuer);
        claims["aud"] = json!("quorate");
        claims["nonce"] = json!(nonce);
        claims["exp"] = json!(jiff::Timestamp::now().as_second() + 300);
        let header = json!({ "alg": "ES256" }).to_string();
        let claims = claims.to_string();
        let message = format!(
            "{}.{}",
            encode(header.as_bytes()),
            encode(claims.as_bytes())
        );
        let signature = self.key.sign(&SystemRandom::new(), message.as_bytes());
        format!("{message}.{}", encode(signature.unwrap().as_ref()))
    }

    async fn log_in(&self, page: &PageServer, name: &str) -> Response {
        self.log_in_with(page, user(name, name)).await
    }

    /// Logs in through the link on the login page, and returns the callback's response.
    async fn log_in_with(&self, page: &PageServer, claims: Value) -> Response {
        let login = page
            .get("/login", HeaderMap::new())
            .await
            .text()
            .await
            .unwrap();
        assert!(login.contains("href=\"/quorate/oidc\""), "{login}");
        let begun = page.get("/oidc", HeaderMap::new()).await;
        let (secret, there) = (cookies(&begun).remove(0), location(&begun));
        let (address, query) = there.split_once('?').unwrap();
        assert_eq!(address, format!("{}/login", self.issuer));
        let asked = pairs(query);
        let (state, back) = (value(&asked, "state"), value(&asked, "redirect_uri"));
        *self.asked.lock().unwrap() = asked;
        *self.claims.lock().unwrap() = claims;
        // A browser that did not start this login must not be logged in.
        let back = format!("{back}?code=1&state={state}");
        let led = page.get(&back, HeaderMap::new()).await;
        assert_eq!(led.status(), StatusCode::BAD_REQUEST);
        page.get(&back, header(COOKIE, &secret)).await
    }
}

fn user(subject: &str, name: &str) -> Value {
    json!({ "sub": subject, "preferred_username": name })
}

/// Asserts that a login was refused, and returns the text of the page.
async fn refusal(response: Response) -> String {
    assert_eq!(response.status(), StatusCode::FORBIDDEN);
    assert_eq!(cookies(&response), Vec::<String>::new());
    let html = response.text().await.unwrap();
    html.replace("&#39;", "'").replace("&#x27;", "'")
}

/// Runs the command that a refusal recommends in a shell, as an administrator would.
async fn follow_advice(page: &PageServer, refused: Response) {
    let text = refusal(refused).await;
    let (_, advice) = text.split_once("to run <code>quorate-collector ").unwrap();
    let (arguments, _) = advice.split_once("</code>").unwrap();
    let output = std::process::Command::new("sh")
        .args(["-c", &format!("\"$0\" {arguments} --config \"$1\"")])
        .arg(env!("CARGO_BIN_EXE_quorate-collector"))
        .arg(&page.config)
        .output()
        .unwrap();
    assert!(output.status.success(), "{arguments}: {output:?}");
}

fn encode(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

fn pairs(query: &str) -> Vec<(String, String)> {
    form_urlencoded::parse(query.as_bytes())
        .into_owned()
        .collect()
}

fn value(pairs: &[(String, String)], name: &str) -> String {
    let mut found = pairs.iter().filter(|(key, _)| key == name);
    found.next().unwrap().1.clone()
}

fn location(response: &Response) -> String {
    assert_eq!(response.status(), StatusCode::SEE_OTHER);
    response.headers()[LOCATION].to_str().unwrap().to_owned()
}

#[tokio::test]
async fn openid_login_admits_only_known_users() {
    let provider = FakeProvider::start();
    let page = PageServer::start(&provider.config());
    let stranger = provider.log_in(&page, "anna").await;
    assert_eq!(stranger.status(), StatusCode::FORBIDDEN);
    assert_eq!(cookies(&stranger), Vec::<String>::new());
    done(&page.config, &["add", "operator", "anna"]);
    let known = provider.log_in(&page, "anna").await;
    assert_eq!(location(&known), "/quorate/");
    let session = cookies(&known).remove(0);
    assert_eq!(page.reader(&session).await.as_deref(), Some("anna"));
}

#[tokio::test]
async fn advice_admits_the_names_of_common_providers() {
    let provider = FakeProvider::start();
    let subjects = [
        "auth0|5f7c8ec7",
        "-hAAAAAAAAAAAIkzqFVrSaSaFHy782bbtaQ",
        &"0f".repeat(32),
    ];
    let names = [
        "Anna+pve@Example.com",
        "o'brien_example.com#EXT#@corp.onmicrosoft.com",
    ];
    for (claim, values) in [("sub", &subjects[..]), ("preferred_username", &names)] {
        let page = PageServer::start(&format!("{}oidc.user = '{claim}'\n", provider.config()));
        for value in values {
            let mut claims = json!({ "sub": value });
            claims[claim] = json!(value);
            follow_advice(&page, provider.log_in_with(&page, claims.clone()).await).await;
            let session = cookies(&provider.log_in_with(&page, claims).await).remove(0);
            assert!(page.reader(&session).await.is_some(), "{value}");
        }
    }
}

#[tokio::test]
async fn unverified_mail_address_is_refused() {
    const MAIL: &str = "anna@example.com";
    let provider = FakeProvider::start();
    for claim in ["email", "preferred_username"] {
        let page = PageServer::start(&format!("{}oidc.user = '{claim}'\n", provider.config()));
        done(&page.config, &["add", "operator", "Anna@example.com"]);
        for (flag, value, is_admitted) in [
            ("email_verified", json!(false), false),
            ("email_verified", json!("false"), false),
            ("unrelated", json!(true), claim != "email"),
            ("email_verified", json!(true), true),
            ("xms_edov", json!(true), true),
        ] {
            let mut claims = user("42", MAIL);
            claims["email"] = json!(MAIL);
            claims[flag] = value;
            let response = provider.log_in_with(&page, claims).await;
            if is_admitted {
                assert_eq!(location(&response), "/quorate/");
            } else {
                assert!(refusal(response).await.contains("has not verified"));
            }
        }
    }
}

#[tokio::test]
async fn account_is_bound_to_its_first_subject() {
    let provider = FakeProvider::start();
    let mut page = PageServer::start(&(provider.config() + "oidc.newcomers = 'viewer'\n"));
    let log_in = async |subject, name| provider.log_in_with(&page, user(subject, name)).await;
    done(&page.config, &["add", "operator", "anna"]);
    done(&page.config, &["add", "operator", "ben"]);
    location(&log_in("1", "anna").await);
    location(&log_in("2", "eve").await);
    // Eve renames herself to a bound account, to an unbound one, and to escape a revocation.
    done(&page.config, &["remove", "operator", "eve"]);
    for name in ["anna", "ben", "eve2"] {
        refusal(log_in("2", name).await).await;
    }
    assert!(!done(&page.config, &["list", "operator"]).contains("eve2"));

    // The provider has created Anna's user again.
    follow_advice(&page, log_in("3", "anna").await).await;
    location(&log_in("3", "anna").await);
    refusal(log_in("1", "anna").await).await;

    page.audit_line("bound the account anna to the subject \"1\" of http");
    for name in ["anna", "eve", "anna"] {
        let line = page.audit_line("logged in to the page");
        assert!(line.contains(&format!("/{name} at 127.0.0.1:")), "{line}");
    }
}

#[tokio::test]
async fn newcomer_is_admitted_until_revoked() {
    let provider = FakeProvider::start();
    let config = provider.config() + "oidc.newcomers = 'viewer'\n";
    let page = PageServer::start(&config);
    let session = cookies(&provider.log_in(&page, "ben").await).remove(0);
    assert_eq!(page.reader(&session).await.as_deref(), Some("ben"));
    let people = done(&page.config, &["list", "operator", "--json"]);
    let people: Value = serde_json::from_str(&people).unwrap();
    assert_eq!(people[0]["role"], "viewer");
    done(&page.config, &["remove", "operator", "ben"]);
    assert_eq!(page.reader(&session).await, None);
    let again = provider.log_in(&page, "ben").await;
    assert_eq!(again.status(), StatusCode::FORBIDDEN);
}

#[tokio::test]
async fn login_link_rejects_reuse_cross_site_requests_and_guessing() {
    let page = PageServer::start("web.trusted_proxies = ['127.0.0.1']\n");
    let file = page.config.with_file_name("anna.json");
    let made = super::program::collector(
        &page.config,
        &["add", "operator", "anna", "--out", file.to_str().unwrap()],
    );
    let output = String::from_utf8([made.stdout, made.stderr].concat()).unwrap();
    let link = output
        .split("/login/")
        .nth(1)
        .unwrap()
        .split_whitespace()
        .next()
        .unwrap();
    let post = async |site: &str| {
        let post = page.http.post(format!("{}/login/{link}", page.address));
        post.header("sec-fetch-site", site)
            .header("x-forwarded-proto", "https")
            .send()
            .await
            .unwrap()
    };
    assert_eq!(post("cross-site").await.status(), StatusCode::FORBIDDEN);
    let good = post("same-origin").await;
    assert!(
        good.headers()[SET_COOKIE]
            .to_str()
            .unwrap()
            .ends_with("HttpOnly; SameSite=Lax; Secure")
    );
    assert_eq!(post("same-origin").await.status(), StatusCode::UNAUTHORIZED);
    for _ in 0..200 {
        if post("same-origin").await.status() == StatusCode::TOO_MANY_REQUESTS {
            return;
        }
    }
    panic!("guessing has no end");
}

#[tokio::test]
async fn proxy_login_requires_the_secret_and_one_name() {
    const SECRET: &str = "0123456789abcdef0123456789abcdef";
    let page = PageServer::start(&format!(
        "web.trusted_proxies = ['127.0.0.1']\nweb.proxy_user = 'Remote-User'\nweb.proxy_secret = '{SECRET}'\n"
    ));
    done(&page.config, &["add", "operator", "anna"]);
    for (names, secret, is_in) in [
        (&["anna"][..], SECRET, true),
        (&["anna"], "guessed", false),
        (&["eve"], SECRET, false),
        (&["anna", "eve"], SECRET, false),
        (&["anna, eve"], SECRET, false),
    ] {
        let mut get = page.http.get(format!("{}/rules", page.address));
        for name in names {
            get = get.header("remote-user", *name);
        }
        let answer = get.header("x-quorate-proxy-secret", secret).send().await;
        let answer = answer.unwrap();
        assert_eq!(answer.status().is_success(), is_in, "{names:?}, {secret}");
    }
}
