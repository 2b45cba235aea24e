//! Three members behind nginx look like one collector, also when the deciding one dies.

use std::time::{Duration, Instant};

use quorate_tests::{Browser, CLUSTER_ID, Program, TIMEOUT, wait_until};

use super::site::{MemberSite, wait};
use crate::{ask, json};

const BALANCER: &str = "balancer";
const CONFIG: &str =
    "[web]\nlisten = \"0.0.0.0:7462\"\n[alerts]\npage = \"http://127.0.0.1:8080/quorate\"\n";
const PAGE: &str = "http://127.0.0.1:8080/quorate";
const LIVE_WITHIN: Duration = Duration::from_secs(15);
const IS_LIVE: &str = "document.getElementById('live')?.textContent === 'live'";
const SHOWS_GO: &str =
    "[...document.querySelectorAll('[data-verdict]')].some((it) => /GO|WARN/.test(it.textContent))";

/// Starts nginx with the upstream and location of docs/reference/page.md.
fn start_nginx(site: &mut MemberSite) -> Program {
    site.cluster.rack.add_station(BALANCER).unwrap();
    let servers =
        (0..3).map(|member| format!("server {};", site.address(member).replace(":7460", ":7462")));
    let config = format!(
        "daemon off; master_process off; pid /var/nginx.pid; events {{}}
        http {{
            access_log off;
            client_body_temp_path /var/body; proxy_temp_path /var/proxy; fastcgi_temp_path /var/fastcgi;
            uwsgi_temp_path /var/uwsgi; scgi_temp_path /var/scgi;
            upstream quorate {{ {} }}
            server {{
                listen 8080;
                location /quorate/ {{
                    proxy_pass https://quorate;
                    proxy_ssl_protocols TLSv1.3;
                    proxy_connect_timeout 2s;
                    proxy_http_version 1.1;
                    proxy_set_header Host $http_host;
                }}
            }}
        }}",
        String::from_iter(servers)
    );
    let rack = &site.cluster.rack;
    std::fs::write(rack.path(BALANCER, "/var/nginx.conf").unwrap(), config).unwrap();
    let nginx = rack
        .start(
            BALANCER,
            "nginx",
            &["-e", "stderr", "-c", "/var/nginx.conf"],
        )
        .unwrap();
    wait("nginx", || {
        curl(site, &[&format!("{PAGE}/login")]).0 == "200"
    });
    nginx
}

/// Returns the status code and the body. All calls share their cookies.
fn curl(site: &MemberSite, args: &[&str]) -> (String, String) {
    curl_on(site, BALANCER, args)
}

fn curl_on(site: &MemberSite, station: &str, args: &[&str]) -> (String, String) {
    let mut curl = site.cluster.rack.command(station, "curl").unwrap();
    curl.args([
        "-s",
        "--insecure",
        "--compressed",
        "-b",
        "/var/cookies",
        "-c",
        "/var/cookies",
        "-w",
        "\n%{http_code}",
    ]);
    let output = String::from_utf8(curl.args(args).output().unwrap().stdout).unwrap();
    let (body, code) = output.rsplit_once('\n').unwrap();
    (code.to_owned(), body.to_owned())
}

/// Asks three times, which nginx spreads over all members.
#[track_caller]
fn assert_everywhere(site: &MemberSite, args: &[&str], code: &str, text: &str) {
    for _ in 0..3 {
        let answer = curl(site, args);
        assert!(
            answer.0 == code && answer.1.contains(text),
            "{args:?}: {answer:?}"
        );
    }
}

fn between<'a>(text: &'a str, before: &str, after: char) -> &'a str {
    let (_, rest) = text.split_once(before).unwrap();
    rest.split_once(after).unwrap().0
}

fn login_link(site: &MemberSite) -> String {
    let link = json(&ask(&site.cluster, &["login", "--json"]));
    link["url"].as_str().unwrap().to_owned()
}

/// A person and a script that use the page of the first member directly.
pub(super) struct Visitor {
    bearer: String,
    unused_link: String,
}

impl Visitor {
    const PAGE: &str = "https://127.0.0.1:7462/quorate";

    fn status(site: &MemberSite, args: &[&str]) -> String {
        curl_on(site, site.member(0).station(), args).0
    }

    fn link(site: &MemberSite) -> String {
        let link = login_link(site);
        format!("{}/login/{}", Self::PAGE, link.rsplit('/').next().unwrap())
    }

    pub(super) fn log_in(site: &MemberSite) -> Self {
        assert_eq!(Self::status(site, &["-d", "", &Self::link(site)]), "303");
        let words = ["add", "key", "script"];
        let key = site.member(0).command(&site.cluster.rack, &words).unwrap();
        let bearer = format!("Authorization: Bearer {}", between(&key, "Bearer ", '\''));
        // A member knows only the sessions and keys that it fetched before the
        // store failed. They arrive in order, and the key is the later one.
        let api = format!("{}/api/v1/status?cluster={CLUSTER_ID}", Self::PAGE);
        for other in &site.others {
            wait("the key to reach every member", || {
                curl_on(site, other.station(), &["-H", &bearer, &api]).0 == "200"
            });
        }
        Self {
            bearer,
            unused_link: Self::link(site),
        }
    }

    /// Checks that access cannot change, and that the session and the key still work.
    pub(super) fn check_without_store(&self, site: &MemberSite) {
        let [page, api] =
            ["", "api/v1/status"].map(|path| format!("{}/{path}?cluster={CLUSTER_ID}", Self::PAGE));
        let logout = format!("{}/logout", Self::PAGE);
        assert!(!ask(&site.cluster, &["login"]).status.success());
        assert_eq!(Self::status(site, &["-d", "", &self.unused_link]), "503");
        assert_eq!(Self::status(site, &["-d", "", &logout]), "503");
        for words in [&["remove", "node", "pve-03"][..], &["add", "token"]] {
            let refused = site.member(0).command(&site.cluster.rack, words);
            let error = refused.unwrap_err().to_string();
            assert!(error.contains("PostgreSQL"), "{error}");
        }
        for args in [&[page.as_str()][..], &["-H", &self.bearer, &api]] {
            let mut last = (String::new(), String::new());
            let works = wait_until("the page to answer", TIMEOUT, || {
                last = curl_on(site, site.member(0).station(), args);
                Ok((last.0 == "200" && last.1.contains("pve-03")).then_some(()))
            });
            assert!(works.is_ok(), "{args:?}: {last:?}");
        }
    }
}

#[test]
#[ignore = "long: needs root"]
fn password_works_on_every_member() {
    let mut site = MemberSite::with_config(3, CONFIG);
    let _nginx = start_nginx(&mut site);
    let login = format!("{PAGE}/login");

    for password in ["the-first-password", "the-second-password"] {
        let new = format!("new={password}&again={password}");
        assert_eq!(curl(&site, &["-d", &new, &login_link(&site)]).0, "303");
        assert_everywhere(
            &site,
            &[&format!("{PAGE}/settings")],
            "200",
            "change-password",
        );

        let form = format!("name=anna&password={password}");
        assert_everywhere(&site, &["-d", &form, &login], "303", "");
    }
    assert_everywhere(
        &site,
        &["-d", "name=anna&password=the-first-password", &login],
        "401",
        "",
    );
}

/// Logs in, and uses the forms on every member.
fn check_forms(site: &MemberSite) {
    let link = login_link(site);
    assert_eq!(curl(site, &["-d", "", &link]).0, "303");
    assert_everywhere(site, &[&format!("{PAGE}/")], "200", "pve-02");
    assert_everywhere(site, &["-d", "", &link], "401", "");
    let (_, page) = curl(site, &[&format!("{PAGE}/maintenance")]);
    let form = |token: &str| format!("token={token}&target=pve-02&reason=forwarded&not_rebooted=1");
    let good = form(between(&page, "name=\"token\" value=\"", '"'));
    let (begin, end) = (
        format!("{PAGE}/maintenance/begin"),
        format!("{PAGE}/maintenance/end"),
    );
    assert_everywhere(
        site,
        &["-d", &form("forged"), &begin],
        "403",
        "another login",
    );
    site.wait_for_go(0);
    // Of two requests in a row, at least one goes to a member that does not decide.
    assert_eq!(curl(site, &["-d", &good, &begin]).0, "303");
    let maintenances = json(&site.ask(0, &["maintenance", "--json"])).to_string();
    assert!(
        maintenances.contains("anna") && maintenances.contains("forwarded"),
        "{maintenances}"
    );
    assert_eq!(curl(site, &["-d", &good, &end]).0, "303");
}

#[test]
#[ignore = "long: needs root"]
fn page_and_keys_survive_failover_behind_nginx() {
    let mut site = MemberSite::with_config(3, CONFIG);
    let _nginx = start_nginx(&mut site);
    let command = |site: &MemberSite, member, words: &[&str]| {
        site.member(member)
            .command(&site.cluster.rack, words)
            .unwrap()
    };
    let api_key = command(&site, 2, &["add", "key", "script"]);
    let bearer = format!(
        "Authorization: Bearer {}",
        between(&api_key, "Bearer ", '\'')
    );
    let api = ["-H", &bearer, &format!("{PAGE}/api/v1/status")];
    let check = format!("{PAGE}/api/v1/check?node=pve-01");
    let check_keys = |site: &MemberSite| {
        assert_everywhere(site, &api, "200", "pve-02");
        let has_verdict = || {
            let (code, verdict) = curl(site, &["-H", &bearer, &check]);
            code == "200" && !verdict.contains("UNKNOWN")
        };
        wait("a verdict from every member", || {
            (0..3).all(|_| has_verdict())
        });
    };
    check_keys(&site);
    let mute = format!("{PAGE}/problems/1/mute");
    assert_everywhere(&site, &["-H", &bearer, "-d", "hours=1", &mute], "401", "");
    check_forms(&site);

    let decider = fail_over_with_open_page(&mut site);
    let living = if decider == 1 { 2 } else { 1 };

    check_keys(&site);
    assert_everywhere(&site, &[&format!("{PAGE}/")], "200", "pve-02");
    assert!(command(&site, living, &["list", "member"]).contains("DOWN"));

    assert_eq!(curl(&site, &["-d", "", &format!("{PAGE}/logout")]).0, "303");
    command(&site, living, &["remove", "key", "script"]);
    wait("the key to end on all members", || {
        (0..3).all(|_| curl(&site, &api).0 == "401")
    });

    // The operator's file on the first member is older than the other members.
    if decider != 0 {
        site.kill(0);
    }
    wait("the old file to work", || {
        site.status()["clusters"][0]["nodes"].is_array()
    });
}

/// Kills the deciding member while a page is open, and returns its index.
fn fail_over_with_open_page(site: &mut MemberSite) -> usize {
    let page = Browser::open(&site.cluster.rack, BALANCER).unwrap();
    page.go_to(&login_link(site)).unwrap();
    page.click("#login button").unwrap();
    let holds = |condition| page.value(condition).is_ok_and(|is| is == true);
    wait("verdicts on the page", || holds(IS_LIVE) && holds(SHOWS_GO));
    assert!(holds("window.isTheSame = true"));

    let decider = site.deciding();
    site.kill(decider);
    let killed = Instant::now();
    // By then a page has marked itself as not live, unless it really is.
    wait("a takeover", || site.owner() != decider);
    wait("the page to be live", || holds(IS_LIVE));
    let live = killed.elapsed();
    wait("verdicts on the page", || holds(SHOWS_GO));
    println!(
        "the page is live after {live:.1?}, and shows verdicts after {:.1?}",
        killed.elapsed()
    );
    assert!(live < LIVE_WITHIN);
    assert!(holds("window.isTheSame"));
    decider
}
