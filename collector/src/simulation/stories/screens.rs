//! Checks the first screen during a story, after each step of a problem and each message.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use facts::name::list::listed;
use jiff::Timestamp;
use proto::v1;
use quorate_tests::Browser;
use serde_json::json;
use views::html::assets;
use views::html::frame::Frame;
use views::html::links::Links;
use views::layout::summary::Summary;
use views::page::cluster::{ClusterPage, Mode};
use views::{Page as _, PageContext, Symbol};

use crate::api::query::cluster_status;
use crate::simulation::collector::Collector;

/// The data of the first screen at one moment.
pub(super) struct Screen {
    status: v1::ClusterStatus,
    now: Timestamp,
}

impl Screen {
    pub(super) fn take(collector: &Collector) -> Self {
        let (view, now) = collector.ask(async |keeper| (keeper.view(), keeper.now()));
        let request = v1::GetStatusRequest {
            with_overview: true,
            ..v1::GetStatusRequest::default()
        };

        Self {
            status: cluster_status(&view, &[], &request, now),
            now: Timestamp::from_millisecond(now.unix_ms).unwrap(),
        }
    }

    pub(super) fn has_news(&self) -> bool {
        !self.problems().is_empty() || self.status.pending_reset.is_some()
    }

    /// Returns the problems that are found now.
    fn problems(&self) -> Vec<&v1::Problem> {
        let mut problems = Summary::new(&self.status, &[]).problems;
        problems.retain(|problem| problem.is_found);
        problems
    }

    /// Returns the nodes that are not shown as working, by their state.
    fn marks(&self) -> BTreeMap<String, Vec<&str>> {
        let mut marks: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for node in &self.status.overview().nodes {
            if node.state() != v1::State::Working {
                let state = proto::json::word(node.state());
                marks.entry(state).or_default().push(&node.name);
            }
        }
        marks
    }

    fn hurt_guests(&self) -> BTreeSet<(u32, &str)> {
        let problems = self.problems().into_iter();
        let guests = problems.flat_map(|problem| &problem.guests);
        guests.map(|guest| (guest.id, guest.name())).collect()
    }

    /// Describes the screen for the transcript: `1 problem; pve-03 broken; hurt: 103`.
    pub(super) fn line(&self) -> String {
        let mut parts = vec![Summary::new(&self.status, &[]).headline().text];
        if let Some(reset) = &self.status.pending_reset {
            parts.push(format!("reset of {}", listed(&reset.nodes)));
        }
        for (state, nodes) in self.marks() {
            parts.push(format!("{} {state}", listed(nodes)));
        }

        let hurt = self.hurt_guests();
        if !hurt.is_empty() {
            parts.push(format!("hurt: {}", listed(hurt.iter().map(|(id, _)| id))));
        }
        parts.join("; ")
    }

    /// Fails if a node with a problem looks healthy. `UPDATE_EXPECT` cannot loosen this.
    pub(super) fn check(&self) -> Result<()> {
        let marked = Vec::from_iter(self.marks().into_values().flatten());

        for problem in self.problems() {
            // One problem can be about several nodes, of which some have recovered.
            let is_of_node = problem
                .subject
                .as_ref()
                .and_then(v1::Subject::node)
                .is_some();
            if is_of_node && Symbol::of_problem(problem) > Symbol::Plain {
                let is_marked = marked.iter().any(|node| problem.concerns_node(node));
                ensure!(is_marked, "no node is marked for: {}", problem.headline);
            }
        }

        for node in self
            .status
            .pending_reset
            .iter()
            .flat_map(|reset| &reset.nodes)
        {
            ensure!(
                marked.contains(&node.as_str()),
                "{node} is healthy, but is said to reset"
            );
        }
        Ok(())
    }

    /// Shows the screen in the browser, and returns its visible text.
    fn open(&self, browser: &Browser, folder: &Path) -> Result<String> {
        let context = PageContext {
            links: &Links {
                base: folder.display().to_string(),
                cluster: String::new(),
            },
            now: self.now,
            can_act: true,
        };
        let frame = Frame {
            context,
            clusters: &[],
            cluster: None,
            operator: None,
            token: "",
            live: "",
        };
        let page = ClusterPage {
            context,
            status: &self.status,
            collector_problems: &[],
            take_downs: &[],
            risks: None,
            maintenances: &[],
            mode: Mode::Live,
        };
        let html = frame.render(&page.content());

        let file = folder.join("index.html");
        fs::write(&file, html)?;
        browser.go_to(&format!("file://{}", file.display()))?;
        Ok(browser
            .value("document.querySelector('main').innerText")?
            .to_string())
    }
}

/// Compares the screens of a story with the one before it, in a real browser.
pub(super) fn check_in_browser(
    browser: &Browser,
    before: &Screen,
    screens: &[Screen],
) -> Result<()> {
    let folder = tempfile::tempdir()?;
    fs::create_dir(folder.path().join("assets"))?;
    for asset in assets::all() {
        fs::write(folder.path().join("assets").join(&asset.name), asset.bytes)?;
    }

    let healthy = before.open(browser, folder.path())?;
    for screen in screens {
        let (text, line) = (screen.open(browser, folder.path())?, screen.line());
        // Some sites are faulty from the start.
        ensure!(
            text != healthy || !before.problems().is_empty(),
            "{line}: nothing has changed"
        );

        let shown = browser.marked_nodes()?;
        ensure!(
            shown == json!(screen.marks()),
            "{line}: the table has {shown}"
        );
        for (id, name) in screen.hurt_guests() {
            ensure!(
                text.contains(&format!("{id} {name}")),
                "{line}: {id} is not named"
            );
        }
    }

    // This check is slow, so it gets the screen with the most to say.
    if let Some(busiest) = screens.iter().max_by_key(|screen| screen.line().len()) {
        busiest.open(browser, folder.path())?;
        let barriers = browser.barriers()?.unwrap_or_default();
        ensure!(barriers.is_empty(), "{barriers:#?}");
    }
    Ok(())
}
