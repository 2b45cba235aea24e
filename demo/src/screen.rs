//! The demo's output: narration, the command that a user would type, and its real answer.

use std::cell::Cell;
use std::io::IsTerminal as _;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use quorate_tests::{TIMEOUT, wait_until};
use serde_json::Value;

use crate::DemoCluster;

/// corosync finds a dead link some seconds after the alert. Until then a verdict also doubts the votes.
const COROSYNC_NOTICES: Duration = Duration::from_secs(6);

#[derive(Debug)]
pub(crate) struct Screen {
    pause: Duration,
    is_terminal: bool,
    /// The number of the chat's messages that were shown.
    shown_messages: Cell<usize>,
}

/// The login link from `quorate login --json`.
fn login(scene: &dyn DemoCluster) -> Result<String> {
    let output = scene.ask(&["login", "--json"])?.output()?;
    let link: Value = serde_json::from_slice(&output.stdout)?;
    let url = link.get("url").and_then(Value::as_str);
    Ok(scene.reachable(url.context("the collector gives no login link")?))
}

impl Screen {
    /// Prints a login link with which a browser shows the cluster live.
    pub(crate) fn invite(&self, scene: &dyn DemoCluster) -> Result<()> {
        self.narrate("The same in a browser, while it happens. The link is good once, and the browser warns of the collector's own certificate:");
        println!("\n  {}", login(scene)?);
        Ok(())
    }

    pub(crate) fn new(pause: Duration) -> Self {
        Self {
            pause,
            is_terminal: std::io::stdout().is_terminal(),
            shown_messages: Cell::new(0),
        }
    }

    /// Whether somebody can answer prompts. `--pause 0` disables them.
    pub(crate) fn is_interactive(&self) -> bool {
        !self.pause.is_zero() && std::io::stdin().is_terminal()
    }

    pub(crate) fn narrate(&self, words: &str) {
        println!("\n{}", self.bold(&format!("== {words}")));
    }

    /// Runs the command and shows it with its output, whatever the exit code.
    pub(crate) fn show(&self, scene: &dyn DemoCluster, words: &[&str]) -> Result<()> {
        println!("\n{}", self.bold(&format!("$ quorate {}", words.join(" "))));
        let status = scene.ask(words)?.status().context("cannot run quorate")?;
        println!("(exit code {})", status.code().unwrap_or_default());
        thread::sleep(self.pause);
        Ok(())
    }

    /// Shows the verdict on a node or switch after a message of the chat.
    pub(crate) fn show_verdict(&self, scene: &dyn DemoCluster, target: &str) -> Result<()> {
        thread::sleep(COROSYNC_NOTICES.saturating_sub(self.pause));
        self.show(scene, &["check", target])
    }

    pub(crate) fn has_new_message(&self, scene: &dyn DemoCluster) -> bool {
        scene.chat().len() > self.shown_messages.get()
    }

    pub(crate) fn wait_for_message(&self, scene: &dyn DemoCluster) -> Result<()> {
        wait_until("the chat's message", TIMEOUT, || {
            Ok(self.has_new_message(scene).then_some(()))
        })
    }

    /// Prints the chat's messages that were not shown yet.
    pub(crate) fn show_chat(&self, scene: &dyn DemoCluster) {
        let messages = scene.chat();
        let shown = self.shown_messages.replace(messages.len());
        for message in messages.iter().skip(shown) {
            let (title, body) = message.split_once('\n').unwrap_or((message, ""));
            println!("\n  | {}", self.bold(title));
            for line in body.lines() {
                println!("  | {line}");
            }
        }
        thread::sleep(self.pause);
    }

    fn bold(&self, words: &str) -> String {
        if self.is_terminal {
            format!("\u{1b}[1m{words}\u{1b}[0m")
        } else {
            words.to_owned()
        }
    }
}
