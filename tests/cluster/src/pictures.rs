//! The pictures in the documents, which show the demo's page.
//!
//! Pixels differ with the fonts and the time of day, so no test compares them. Instead each picture is saved
//! with the words that it shows and a checksum of the style sheet, and a test compares those.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use xtask::shell;

use crate::browser::{Browser, Look};
use crate::clock::{TIMEOUT, wait_until};
use crate::fault::DemoFault;
use crate::simulated::SimulatedCluster;

pub const FOLDER: &str = "docs/pictures";
const STYLE_SHEET: &str = "crates/views/assets/page.css";
/// The words that depend on when a picture is taken.
const TIME_WORDS: &str = "\
    Monday Tuesday Wednesday Thursday Friday Saturday Sunday Today Yesterday \
    January February March April May June July August September October November December \
    Jan Feb Mar Apr Jun Jul Aug Sep Sept Oct Nov Dec s min h";
/// The time in which a page's late parts arrive, and new problems get an age other than "0 s".
const SETTLES: Duration = Duration::from_secs(20);

/// Takes all pictures again.
pub fn take() -> Result<()> {
    visit(|browser, name| {
        thread::sleep(SETTLES);
        fs::write(path(name, "png"), browser.picture()?)?;
        Ok(fs::write(path(name, "txt"), describe(browser)?)?)
    })
}

/// Fails if a page has changed since its picture was taken.
pub fn check() -> Result<()> {
    visit(|browser, name| {
        let saved = fs::read_to_string(path(name, "txt"))?;
        let mut shown = String::new();
        // The page is live, and parts of it can still be on their way.
        let same = wait_until("the page to match its picture", TIMEOUT, || {
            shown = describe(browser)?;
            Ok((shown == saved).then_some(()))
        });
        same.with_context(|| {
            format!("{FOLDER}/{name}.png is out of date: run `cargo xtask demo --pictures`. The page now has:\n{shown}")
        })
    })
}

/// Opens the page of each picture, and calls `on_page` with the picture's name.
fn visit(on_page: fn(&Browser, &str) -> Result<()>) -> Result<()> {
    let mut cluster = SimulatedCluster::start_demo()?;
    let browser = cluster.browser()?;
    browser.look(Look::LIGHT)?;

    browser.go_to(&cluster.url("/?down=switch:sw-a&down=pve-03"))?;
    browser.wait_for_text("outcome", "stays down")?;
    on_page(&browser, "what-if")?;

    browser.go_to(&cluster.url("/history?range=7d"))?;
    browser.wait_for_text("live", "live")?;
    on_page(&browser, "history")?;

    // One after the other, so that the problems always get the same numbers.
    browser.go_to(&cluster.url("/"))?;
    cluster.set(DemoFault::MTU_WRONG, true)?;
    browser.wait_for_text("news", "1 problem")?;
    cluster.set(DemoFault::VLAN_MISSING, true)?;
    browser.wait_for_text("news", "2 problems")?;
    browser.wait_for_text("nodes", "WARN")?;
    on_page(&browser, "cluster")
}

/// Returns the style sheet's checksum, and the page's lines without numbers and times. They are sorted,
/// because the order of two entries from one minute depends on the time of day.
fn describe(browser: &Browser) -> Result<String> {
    let text = browser.value("document.body.innerText")?;
    let mut lines = BTreeSet::new();
    for line in text.as_str().context("the page has no text")?.lines() {
        let words: Vec<&str> = line
            .split(|letter: char| !letter.is_alphabetic())
            .filter(|word| !word.is_empty() && !TIME_WORDS.split(' ').any(|time| time == *word))
            .collect();
        if !words.is_empty() {
            lines.insert(words.join(" ") + "\n");
        }
    }

    let mut checksum = Command::new("sha256sum");
    checksum.arg(STYLE_SHEET).current_dir(workspace());
    let checksum = shell::output(&mut checksum)?;
    Ok(format!("{}\n{}", checksum.trim(), String::from_iter(lines)))
}

fn path(name: &str, extension: &str) -> PathBuf {
    let picture = workspace().join(FOLDER).join(name);
    picture.with_extension(extension)
}

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}
