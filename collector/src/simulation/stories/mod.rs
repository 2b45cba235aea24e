//! Scenario tests of whole clusters.
//!
//! A story (`collector/testdata/scenarios/NAME/story.txt`) is a site, a line `---`, and a script of
//! events. `expect.txt` holds every update of every problem and every message. The simulated site
//! knows nothing about rules or predictions, so a story can also compare a `what-if` with what then
//! happens. docs/development/testing.md describes the language.

mod screens;
mod transcript;

use std::collections::BTreeSet;
use std::ops::RangeBounds;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use health::element::Element;
use health::whatif::{Failure, FailureSet};
use judge::check::{Action, Request};
use judge::forecast::Forecaster;
use quorate_tests::Browser;
use site::{Node, Site, parse_duration};

use self::screens::Screen;
use self::transcript::Transcript;
use super::collector::node_name;
use super::faults::Faults;
use super::{Simulation, corosync_conf};
use crate::cluster::keeper::fresh_answers::FreshAnswers;
use crate::cluster::keeper::state::{BeginMaintenance, Input, MaintenanceRequest};

/// The site of a story that extends no other.
const USUAL_SITE: &str = "extends = 'simulated/mlag-pair'\n";
/// The time that the healthy cluster runs before the story begins.
const BEFORE_MS: u64 = 150_000;
/// The interval at which agents reconnect, one after another, after the collector has restarted.
const RETURN_MS: u64 = 2_500;

struct Story {
    simulation: Simulation,
    transcript: Transcript,
    /// The different first screens that had a problem.
    screens: Vec<Screen>,
}

/// Returns a story's site and its script.
fn split(text: &str) -> Result<(Site, &str)> {
    let (keys, script) = text.split_once("---\n").unwrap_or(("", text));
    let site = match keys.lines().any(|line| line.starts_with("extends")) {
        true => Site::parse(keys)?,
        false => Site::parse(&format!("{USUAL_SITE}{keys}"))?,
    };
    Ok((site, script))
}

/// Plays a story and returns its transcript. An error names the line.
fn play(text: &str, browser: Option<&Browser>) -> Result<String> {
    let (site, script) = split(text)?;
    let first_line = text.lines().count() - script.lines().count() + 1;

    let mut story = Story {
        simulation: Simulation::new(site, Faults::default(), 1),
        transcript: Transcript::new(BEFORE_MS),
        screens: Vec::new(),
    };
    for agent in &mut story.simulation.agents {
        agent.spools_changes = script.lines().any(|line| line == "why");
    }
    story.advance(BEFORE_MS);
    let before = Screen::take(&story.simulation.collector);

    for (number, line) in (first_line..).zip(script.lines()) {
        let line = line.split('#').next().unwrap_or_default().trim();
        if !line.is_empty() {
            story.transcript.write(&format!("> {line}"));
            story.play(line).with_context(|| format!("line {number}"))?;
        }
    }

    let mut transcript = story.transcript.finish();
    for screen in &story.screens {
        screen.check()?;
        transcript += &format!("screen: {}\n", screen.line());
    }
    if let Some(browser) = browser {
        screens::check_in_browser(browser, &before, &story.screens)?;
    }
    Ok(transcript)
}

impl Story {
    /// Plays the lines that concern time, the collector and stolen keys. The site plays the others.
    fn play(&mut self, line: &str) -> Result<()> {
        let site = &mut self.simulation.site;
        match *Vec::from_iter(line.split_whitespace()) {
            ["advance", duration] => self.advance(parse_duration(duration)?),
            ["expect", "a", "message", "within", duration] => self.expect_messages(1, duration)?,
            ["expect", "no", "message", "for", duration] => self.expect_messages(0, duration)?,
            ["expect", "at", "most", count, "messages", "so", "far"] => {
                let Transcript {
                    notifications,
                    text,
                    ..
                } = &self.transcript;
                ensure!(
                    *notifications <= count.parse()?,
                    "{notifications} messages:\n{text}"
                );
            }
            ["problems"] => self.list_problems(),
            ["why"] => self.transcript.write_unseen(),
            ["collector", "restarts"] => self.restart_collector(),
            ["check", node] => self.check(node)?,
            ["maintenance", nodes] => {
                let nodes = site.parse_nodes(nodes)?;
                self.begin_maintenance(nodes)?;
            }
            ["key", "of", node, ref abuse @ ..] => {
                let node = site.parse_node(node)?;
                self.abuse_key(node, abuse)?;
            }
            ["what-if", "node", node] => {
                let node = node_name(site.parse_node(node)?);
                self.what_if(Failure::down(Element::Node(node)));
            }
            ["what-if", "switch", name] => {
                self.what_if(Failure::down(Element::Switch(name.into())))
            }
            ["what-if", "mute", "switch", name] => {
                self.what_if(Failure::mute(Element::Switch(name.into())));
            }
            ["what-if", "network", link] => {
                self.what_if(Failure::down(Element::Network(link.parse()?)))
            }
            _ => site.play(line)?,
        }
        Ok(())
    }

    fn advance(&mut self, ms: u64) {
        let end_ms = self.simulation.now_ms() + ms;
        while self.simulation.now_ms() < end_ms {
            let written = self.transcript.text.len();
            self.simulation.step(end_ms);
            self.transcript.follow(&self.simulation.collector.log);

            if self.transcript.text.len() > written {
                self.take_screen();
            }
        }
        self.take_screen();
    }

    fn take_screen(&mut self) {
        let collector = &self.simulation.collector;
        let mut screen = Screen::take(collector);
        // A finding that ends with time alone is listed until the rules run again.
        if screen.check().is_err() {
            collector.ask(async |keeper| keeper.refresh().await);
            screen = Screen::take(collector);
        }

        let is_new = self
            .screens
            .iter()
            .all(|known| known.line() != screen.line());
        if is_new && screen.has_news() {
            self.screens.push(screen);
        }
    }

    /// Advances time, and counts the messages that notify somebody. Unlike the transcript, this count
    /// cannot be overwritten by `UPDATE_EXPECT`.
    fn expect_messages(&mut self, expected: usize, duration: &str) -> Result<()> {
        let before = self.transcript.notifications;
        self.advance(parse_duration(duration)?);
        let (sent, text) = (
            self.transcript.notifications - before,
            &self.transcript.text,
        );
        ensure!(sent == expected, "{sent} messages:\n{text}");
        Ok(())
    }

    /// Writes down the open and past problems.
    fn list_problems(&mut self) {
        let collector = &self.simulation.collector;
        let (view, now) = collector.ask(async |keeper| {
            keeper.refresh().await;
            (keeper.view(), keeper.now())
        });
        for problem in crate::api::problems::problems(&view, true, now) {
            self.transcript.write_problem(&problem);
        }
    }

    fn restart_collector(&mut self) {
        let now_ms = self.simulation.now_ms();
        self.simulation.collector.crash();
        self.simulation.collector.start(now_ms);
        for agent in &mut self.simulation.agents {
            let turn_ms = now_ms + agent.node.0 as u64 * RETURN_MS;
            agent.dials_at_ms = agent.dials_at_ms.max(turn_ms);
        }
    }

    fn begin_maintenance(&mut self, nodes: Vec<Node>) -> Result<()> {
        let request = MaintenanceRequest::Begin(BeginMaintenance {
            request: Request::of_nodes(nodes.into_iter().map(node_name), Action::Reboot),
            owner: "anna".to_owned(),
            reason: "new kernel".to_owned(),
            planned_s: 600,
            overrides: false,
            waits_for_end: false,
            request_id: String::new(),
            fresh_answers: FreshAnswers::default(),
        });
        let collector = &self.simulation.collector;
        let answer = collector.ask(async |keeper| keeper.maintenance(request).await);
        let answer = answer.context("the keeper did not answer")?;
        ensure!(answer.outcome.is_done(), "refused: {:?}", answer.verdict);
        self.transcript.follow(&collector.log);
        Ok(())
    }

    /// Plays what a thief does with a node's key, or its revocation.
    fn abuse_key(&mut self, node: Node, abuse: &[&str]) -> Result<()> {
        let Simulation {
            site,
            agents,
            collector,
        } = &mut self.simulation;
        let agent = &mut agents[node.0 - 1];
        let mut conf = corosync_conf(site, node);

        match *abuse {
            ["repeats", "the", "last", "report"] => agent.repeat_report(site),
            ["is", "revoked"] => {
                agent.dials_at_ms = u64::MAX;
                collector.ask(async |keeper| keeper.apply(Input::Revoked(node_name(node))).await);
            }
            ["drops", dropped, "from", "the", "nodelist"] => {
                conf.nodes
                    .retain(|entry| entry.name.as_deref() != Some(dropped));
                agent.forge_nodelist(conf);
            }
            ["invents", count, "nodes"] => {
                let first = u32::try_from(conf.nodes.len())? + 1;
                for id in first..first + count.parse::<u32>()? {
                    let mut entry = conf.nodes[0].clone();
                    (entry.name, entry.node_id) = (Some(format!("n{id}")), Some(id));
                    conf.nodes.push(entry);
                }
                agent.forge_nodelist(conf);
            }
            _ => bail!("a key cannot do that"),
        }
        Ok(())
    }

    /// Asks whether a node is safe to reboot.
    fn check(&mut self, node: &str) -> Result<()> {
        let collector = &self.simulation.collector;
        let (view, now) = collector.ask(async |keeper| {
            keeper.refresh().await;
            (keeper.view(), keeper.now())
        });
        let scene = view
            .scene(now)
            .with_maintenances(view.maintenances.as_deref());

        let request = Request::of_nodes([facts::name::NodeName::new(node)?], Action::Reboot);
        let verdict = judge::check::check(&scene, &judge::rule::findings(&scene), &request);
        let now_ms = self.simulation.now_ms();
        self.transcript.write_at(now_ms, &verdict.sentence());
        Ok(())
    }

    fn what_if(&mut self, failure: Failure) {
        let collector = &self.simulation.collector;
        let (view, now) = collector.ask(async |keeper| {
            keeper.refresh().await;
            (keeper.view(), keeper.now())
        });
        let question = format!("what if {failure}");
        let failure_set = FailureSet {
            failures: vec![failure],
        };

        let scene = view.scene(now);
        let nodes = Vec::from_iter(scene.nodes());
        let answer = match scene.what_if() {
            Ok(mut what_if) => match what_if.simulate(&failure_set) {
                Ok(outcome) => {
                    let outcome = Forecaster::new(&scene, &nodes).forecast(outcome).outcome;
                    format!("{:?}\n          {}", outcome.rank, outcome.sentence())
                }
                Err(error) => error.to_string(),
            },
            Err(error) => error.to_string(),
        };
        let now_ms = self.simulation.now_ms();
        self.transcript
            .write_at(now_ms, &format!("{question}: {answer}"));
    }
}

/// Returns all story folders, or only the one that `QUORATE_STORY` names.
fn folders() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/scenarios");
    let only = std::env::var("QUORATE_STORY").ok();
    let mut folders = Vec::new();
    for entry in std::fs::read_dir(root).unwrap() {
        let folder = entry.unwrap().path();
        if only.as_ref().is_none_or(|only| folder.ends_with(only)) {
            folders.push(folder);
        }
    }
    assert!(!folders.is_empty(), "there is no story of this name");
    folders.sort();
    folders
}

/// Checks the stories whose sites have such a number of nodes.
fn check_stories(nodes: impl RangeBounds<usize>, browser: Option<&Browser>) {
    let mut wrong = BTreeSet::new();
    for folder in folders() {
        let path = folder.join("story.txt");
        let text = std::fs::read_to_string(&path).unwrap();
        if split(&text).is_ok_and(|(site, _)| !nodes.contains(&site.nodes)) {
            continue;
        }

        let checked = catch_unwind(AssertUnwindSafe(|| {
            let played = play(&text, browser);
            let transcript = played.unwrap_or_else(|error| panic!("{}: {error:#}", path.display()));
            expect_test::expect_file![folder.join("expect.txt")].assert_eq(&transcript);
        }));
        if checked.is_err() {
            wrong.insert(folder.file_name().unwrap().to_owned());
        }
    }
    assert!(
        wrong.is_empty(),
        "{wrong:?} differ from their expect.txt; UPDATE_EXPECT=1 rewrites it"
    );
}

#[test]
fn stories_of_small_clusters() {
    check_stories(..=3, None);
}

#[test]
#[ignore = "long: needs Chromium"]
fn stories_of_small_clusters_in_a_browser() {
    check_stories(..=3, Some(&Browser::open_locally().unwrap()));
}

#[test]
#[ignore = "long: takes minutes, and needs Chromium"]
fn stories_of_large_clusters() {
    check_stories(4.., Some(&Browser::open_locally().unwrap()));
}

#[test]
fn error_names_the_line() {
    for (story, why) in [
        (
            "nodes = 2\n---\nswitch sw-a explodes\n",
            "line 3: cannot play",
        ),
        (
            "nodes = 2\n---\n\nadvance soon\n",
            "line 4: \"soon\" is no duration",
        ),
        (
            "nodes = 2\n---\nexpect a message within 1s\n",
            "line 3: 0 messages",
        ),
    ] {
        let error = format!("{:#}", play(story, None).unwrap_err());
        assert!(error.starts_with(why), "{error}");
    }
}
