//! The demo's output: narration, the command that a user would type, and its real answer.

use std::io::IsTerminal as _;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;

use crate::DemoCluster;

#[derive(Debug)]
pub(crate) struct Screen {
    pause: Duration,
    is_terminal: bool,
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

    /// Prints an alert as a chat would show it.
    pub(crate) fn chat(&self, message: &Value) {
        let text = |path: &str| message.pointer(path).and_then(Value::as_str);
        let summary = text("/summary").unwrap_or_default();
        println!("\n  | {}", self.bold(summary));
        if let Some(step) = text("/problem/step").filter(|step| !step.is_empty()) {
            println!("  | {step}");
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
