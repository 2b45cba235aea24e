//! Renders every page for sample clusters and checks that it is well-formed and free of injected
//! markup. The pages are written to `target/tmp/pages` for inspection.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "tests may panic"
)]

mod agreement;
mod captured;
mod checks;
mod history;
mod network;
mod sample;
mod table;
mod trends;
mod trouble;

use std::fs;
use std::io::Write as _;
use std::path::Path;

use expect_test::expect_file;
use flate2::Compression;
use flate2::write::GzEncoder;
use health::element::Element;
use health::whatif::Failure;
use proto::v1;
use views::convert::IntoMessage as _;
use views::html::frame::Frame;
use views::html::links::Links;
use views::html::{assets, failure};
use views::layout::details::Details;
use views::layout::take_down::{TakeDown, TakeDownTarget};
use views::page::cluster::{ClusterPage, Mode};
use views::page::explain::RulesPage;
use views::page::history::HistoryPage;
use views::page::maintenance::{BeginForm, MaintenancePage};
use views::page::notice::{ErrorPage, LoginPage};
use views::page::problem::ProblemPage;
use views::page::thing::ElementPage;
use views::{Page, PageContext};

use sample::Sample;

/// Collects the rendered pages of one sample cluster, each with its URL path.
struct Gallery<'a> {
    sample: &'a Sample,
    context: PageContext<'a>,
    pages: Vec<(String, String)>,
}

impl Gallery<'_> {
    fn add(&mut self, address: &str, page: &dyn Page) {
        let cluster = v1::Cluster {
            id: self.sample.status.id.clone(),
            name: self.sample.status.name.clone(),
        };
        let frame = Frame {
            context: self.context,
            clusters: &[],
            cluster: Some(&cluster),
            operator: (!address.starts_with("/login")).then_some("anna"),
            token: "0123",
            live: &match address {
                "/live" | "/what-if" => format!("{}/events", self.context.links.base),
                _ => String::new(),
            },
        };
        let html = frame.render(&page.content());
        self.pages.push((address.to_owned(), html));
    }
}

/// Renders all pages of a sample as pairs of URL path and HTML. The start page comes first.
fn pages(sample: &Sample, links: &Links) -> Vec<(String, String)> {
    let context = PageContext {
        links,
        now: sample::now(),
        can_act: true,
    };
    let mut gallery = Gallery {
        sample,
        context,
        pages: Vec::new(),
    };
    gallery.add("", &first_screen(sample, context, Mode::Live));
    gallery.add("/live", &first_screen(sample, context, Mode::Live));
    gallery.simulator();
    gallery.problems();
    gallery.things();
    gallery.texts();
    gallery.pages
}

impl Gallery<'_> {
    fn simulator(&mut self) {
        let (sample, context) = (self.sample, self.context);
        let failures = failure::from_words(&["switch:sw-a"]);

        for (address, mode) in [
            ("/what-if", Mode::Simulating(&failures, Ok(&sample.played))),
            ("/what-if-ranking", Mode::Choosing),
            (
                "/what-if-unknown",
                Mode::Simulating(&failures, Err("no node reports its votes")),
            ),
        ] {
            self.add(address, &first_screen(sample, context, mode));
        }
    }

    fn problems(&mut self) {
        let (context, status) = (self.context, &self.sample.status);
        let trends = &trends::day(2);
        let range = views::page::trends::TrendRange::from_word("");
        self.add(
            "/history",
            &HistoryPage {
                context,
                status,
                trends,
                range,
            },
        );
        for problem in &status.problems {
            let page = ProblemPage {
                context,
                status,
                problem,
                history: &self.sample.history,
                changes: &trends.changes,
            };
            self.add(&format!("/problems/{}", problem.number), &page);
        }
    }

    fn things(&mut self) {
        let (sample, context) = (self.sample, self.context);
        let targets = sample.take_downs.iter().map(|it| it.target.clone());
        let targets: Vec<TakeDownTarget> = targets.collect();
        let rollout = sample::rollout(sample);
        let maintenance = MaintenancePage {
            context,
            maintenances: &sample.maintenances,
            rollout: Some(&rollout),
            targets: &targets,
            wanted: &BeginForm::default(),
            answer: None,
        };
        self.add("/maintenance", &maintenance);

        let status = &sample.status;
        for node in &status.overview().nodes {
            let (name, details) = (&node.name, Details::of_node(status, &node.name));
            let target = TakeDownTarget::Node(name.clone());
            self.thing(&format!("/node/{name}"), details, Some(target));

            for guest in &node.guests {
                let details = Details::of_guest(status, guest.id);
                self.thing(&format!("/guest/{}", guest.id), details, None);
            }
        }
        for switch in &status.overview().switches {
            let (id, name) = (switch.id.clone(), switch.name.clone());
            let (address, details) = (format!("/switch/{id}"), Details::of_switch(status, &id));
            self.thing(&address, details, Some(TakeDownTarget::Switch { id, name }));
        }
    }

    fn thing(
        &mut self,
        address: &str,
        details: Option<Details<'_>>,
        target: Option<TakeDownTarget>,
    ) {
        let sample = self.sample;
        let take_down = target.map(|target| TakeDown::find(&sample.take_downs, target));

        let page = ElementPage {
            context: self.context,
            status: &sample.status,
            details: details.unwrap(),
            problem_numbers: sample.status.problems.iter().map(|it| it.number).collect(),
            proxmox_host: Some([192, 0, 2, 1].into()),
            take_down: take_down.as_ref(),
            forecast: None,
            history: &sample.history,
        };
        self.add(address, &page);
    }

    fn texts(&mut self) {
        let context = self.context;
        self.add(
            "/rules",
            &RulesPage {
                context,
                help: None,
            },
        );
        let help = judge::rule::help_page("switch-down");
        self.add("/rules/switch-down", &RulesPage { context, help });
        let (token, operator) = ("abc", "anna");
        self.add(
            "/login",
            &LoginPage {
                context,
                token,
                operator,
                has_password: false,
                provider: "",
                why: "",
            },
        );
        let login = LoginPage {
            context,
            token: "",
            operator: "",
            has_password: false,
            provider: "login.example",
            why: "The provider did not log you in.",
        };
        self.add("/login/provider", &login);
        let settings = views::page::settings::SettingsPage {
            context,
            receivers: &[proto::v1::Receiver {
                name: "ops".to_owned(),
                kind: "telegram".to_owned(),
                failing_since_unix_ms: Some(1),
                error: Some("answered 403".to_owned()),
                ..Default::default()
            }],
            can_test: context.can_act,
            account: &facts::name::identity::Identity::collector_root(),
            has_password: context.can_act,
            result: "",
            is_done: true,
        };
        self.add("/settings", &settings);
        let error = ErrorPage {
            context,
            what: "There is no node pve-33",
            why: "The cluster has pve-01..08.",
            to_do: "",
        };
        self.add("/error", &error);
    }
}

fn first_screen<'a>(
    sample: &'a Sample,
    context: PageContext<'a>,
    mode: Mode<'a>,
) -> ClusterPage<'a> {
    ClusterPage {
        context,
        status: &sample.status,
        collector_problems: &sample.collector_problems,
        take_downs: &sample.take_downs,
        risks: Some(&sample.risks),
        maintenances: &sample.maintenances.maintenances,
        mode,
    }
}

#[test]
fn every_page_is_well_formed() {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("pages");
    for sample in sample::all().into_iter().chain(captured::all()) {
        let links = Links {
            base: format!("/{}", sample.name),
            cluster: String::new(),
        };
        let own = folder.join(sample.name);
        for (address, html) in pages(&sample, &links) {
            let place = own.join(address.trim_start_matches('/'));
            fs::create_dir_all(&place).unwrap();
            fs::write(place.join("index.html"), &html).unwrap();
            checks::check(&format!("{}{address}", sample.name), &html, &links.base);
        }
        fs::create_dir_all(own.join("assets")).unwrap();
        for asset in [
            &assets::STYLE,
            &assets::SCRIPT,
            &assets::PLOTS,
            &assets::MORPH,
            &assets::ICON,
        ] {
            fs::write(own.join("assets").join(&asset.name), asset.bytes).unwrap();
        }
    }
}

fn first_page(name: &str) -> String {
    let sample = sample::all().into_iter().find(|sample| sample.name == name);
    let links = Links {
        base: "/quorate".to_owned(),
        cluster: String::new(),
    };
    let (_, html) = pages(&sample.unwrap(), &links).remove(0);
    html
}

#[test]
fn compressed_start_page_for_32_nodes_is_small() {
    let mut packed = GzEncoder::new(Vec::new(), Compression::default());
    packed
        .write_all(first_page("thirty-two").as_bytes())
        .unwrap();
    let size = packed.finish().unwrap().len();
    assert!(size < 60_000, "{size}");
}

#[test]
fn node_page_lists_problems_that_affect_the_node() {
    let headline = "Fault without a node name";
    let mut sample = sample::healthy("affected", &["pve-01".to_owned(), "pve-02".to_owned()]);
    sample.status.problems.push(proto::v1::Problem {
        number: 77,
        headline: headline.to_owned(),
        nodes: vec!["pve-02".to_owned()],
        is_found: true,
        ..proto::v1::Problem::default()
    });
    let links = Links {
        base: String::new(),
        cluster: String::new(),
    };
    let pages = pages(&sample, &links);
    let shows_it = |address: &str| {
        let (_, html) = pages.iter().find(|(at, _)| at == address).unwrap();
        html.contains(headline)
    };
    assert!(shows_it("/node/pve-02"));
    assert!(!shows_it("/node/pve-01"));
}

#[test]
fn past_has_only_the_own_failures_that_are_over() {
    use v1::Severity::{Info, Warning};

    let mut sample = sample::healthy("three", &sample::numbered(3));
    let problems = [
        (1, "older", Warning, Some(10)),
        (2, "newer", Warning, Some(20)),
        (3, "harmless", Info, Some(30)),
        (4, "still open", Warning, None),
        (5, "elsewhere", Warning, Some(40)),
    ];
    for (number, headline, severity, closed_unix_ms) in problems {
        sample.status.problems.push(v1::Problem {
            number,
            headline: headline.to_owned(),
            severity: severity.into(),
            closed_unix_ms,
            ..v1::Problem::default()
        });
    }

    let page = ElementPage {
        context: PageContext {
            links: &Links::default(),
            now: sample::now(),
            can_act: false,
        },
        status: &sample.status,
        details: Details::of_node(&sample.status, "pve-01").unwrap(),
        problem_numbers: vec![1, 2, 3, 4],
        proxmox_host: None,
        take_down: None,
        forecast: None,
        history: &[],
    };
    let past = page.as_past().to_string();
    let links = past.split("/problems/").skip(1).map(|rest| &rest[..1]);
    assert_eq!(Vec::from_iter(links), ["2", "1"], "{past}");
}

#[test]
fn node_page_reports_on_each_promise() {
    let links = Links::default();
    let sample = captured::all().remove(1);
    let pages = pages(&sample, &links);
    let (_, html) = pages.iter().find(|(at, _)| at == "/node/pve-01").unwrap();
    let (answer, _) = html.split_once("<p class=\"actions\"").unwrap();
    expect_file!["promises.txt"].assert_eq(&checks::words(answer));
}

/// Compares the start page's visible text with a snapshot file.
#[test]
fn start_page_shows_a_dead_switch_as_a_single_cause() {
    let text = checks::words(&first_page("dead-switch"));
    expect_file!["dead-switch.txt"].assert_eq(&text);
}

#[test]
fn start_page_has_a_line_for_each_subsystem() {
    let mut sample = sample::healthy("three", &sample::numbered(3));
    sample.status.subsystems = vec![v1::Subsystem {
        name: "Ceph".to_owned(),
        state: v1::State::Degraded.into(),
        sentence: "degraded, 4 of 6 OSDs up".to_owned(),
    }];
    let links = Links {
        base: "/quorate".to_owned(),
        cluster: String::new(),
    };
    let (_, html) = pages(&sample, &links).remove(0);
    assert!(html.contains(r#"<dt>Ceph</dt><dd class="verdict warn" data-verdict="unknown""#));
    assert!(html.contains("<b>degraded, 4 of 6 OSDs up</b>"));
    assert!(!html.contains("Nothing is wrong"));
}

/// Without LLDP, the worst risk of an MLAG pair is that both halves fail.
#[test]
fn start_page_shows_the_risk_of_losing_an_lacp_partner() {
    let consequence = "quorum is lost everywhere";
    let system = Element::LacpSystem("02:00:00:00:00:01".to_owned());
    let risk = v1::Risk {
        failures: vec![(&Failure::down(system)).into_message()],
        rank: v1::Rank::QuorumLostEverywhere.into(),
        worst: v1::Rank::QuorumLostEverywhere.into(),
        consequences: vec![consequence.to_owned()],
        ..v1::Risk::default()
    };
    let mut sample = sample::all().remove(0);
    sample.risks.risks.insert(0, risk);
    let (_, html) = pages(&sample, &Links::default()).remove(0);
    let link = r#"href="/?down=lacp:02:00:00:00:00:01">If LACP system 02:00:00:00:00:01 fails<"#;
    assert!(html.contains(link), "{html}");
    assert!(html.contains(consequence), "{html}");
}

/// Rewording the text of a problem's subject or of a risk must not change any row or link.
#[test]
fn links_do_not_depend_on_wording() {
    let links_of = |sample: &Sample| -> Vec<String> {
        let pages = pages(sample, &Links::default());
        let links = pages.iter().flat_map(|(address, html)| {
            let targets = html.split("href=\"").skip(1);
            targets.map(move |rest| format!("{address} {}", rest.split('"').next().unwrap()))
        });
        links.collect()
    };
    for mut sample in sample::all() {
        let before = links_of(&sample);
        for problem in &mut sample.status.problems {
            let label = &mut problem.subject.as_mut().unwrap().label;
            *label = label.chars().rev().collect();
        }
        for risk in &mut sample.risks.risks {
            risk.premise = "reworded".to_owned();
        }
        assert_eq!(links_of(&sample), before, "{}", sample.name);
    }
}

/// HTML that changed only because time passed would be resent to every viewer.
#[test]
fn idle_cluster_sends_no_updates() {
    let links = Links::default();
    let regions = |sample: &Sample, later_s: i64| {
        let now = sample::now() + jiff::SignedDuration::from_secs(later_s);
        let context = PageContext {
            links: &links,
            now,
            can_act: true,
        };
        first_screen(sample, context, Mode::Live).content().regions
    };
    for sample in captured::all().into_iter().chain([sample::all().remove(0)]) {
        assert_eq!(regions(&sample, 0), regions(&sample, 7), "{}", sample.name);
    }
}
