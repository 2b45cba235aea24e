//! The interactive part of the demo, in which the user injects failures.

use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{getpgrp, tcsetpgrp};
use quorate_tests::terminal_binary;

use crate::DemoCluster;
use crate::screen::Screen;

/// How often the prompt looks for a new message in the chat.
const CHAT_POLL_MS: u16 = 200;

/// A component that can be failed and restored.
pub(crate) struct Toggle {
    pub(crate) key: String,
    pub(crate) name: &'static str,
    /// The labels for failing and restoring it.
    pub(crate) words: [&'static str; 2],
    /// The node or switch whose verdict is shown after the chat's message.
    pub(crate) target: &'static str,
    pub(crate) is_away: bool,
}

/// A demo cluster in which the user can fail and restore components.
pub(crate) trait Breakable: DemoCluster {
    fn toggles(&self) -> &[Toggle];
    /// Fails or restores the component with this key.
    fn toggle(&mut self, key: &str) -> Result<()>;
}

/// Prompts for actions until the user quits.
pub(crate) fn play(screen: &Screen, scene: &mut dyn Breakable) -> Result<()> {
    if !screen.is_interactive() {
        return Ok(());
    }
    screen
        .narrate("The cluster is yours now. Break something, and the chat's message appears here:");
    let mut target = None;
    loop {
        println!("\n  {}", choices(scene.toggles()));
        print!("> ");
        std::io::stdout().flush()?;

        // A message can take minutes, and a second fault may send none. So the prompt stays open.
        if !wait_for_input(screen, scene)? {
            println!();
            screen.show_chat(scene);
            if let Some(target) = target.take() {
                screen.show_verdict(scene, target)?;
            }
            continue;
        }

        let mut line = String::new();
        if std::io::stdin().read_line(&mut line)? == 0 {
            return Ok(());
        }
        let line = line.trim();
        if let Some(toggle) = scene.toggles().iter().find(|toggle| toggle.key == line) {
            target = Some(toggle.target);
            scene.toggle(line)?;
            continue;
        }

        match line {
            "" => {}
            "q" | "quit" | "exit" => return Ok(()),
            "c" => screen.show(scene, &["check", "pve-03"])?,
            "n" => screen.show(scene, &["network"])?,
            "w" => screen.show(scene, &["why"])?,
            "st" => screen.show(scene, &["status"])?,
            "b" => screen.invite(scene)?,
            "sh" => shell(scene)?,
            other => match other.strip_prefix("quorate ") {
                Some(words) => screen.show(scene, &words.split_whitespace().collect::<Vec<_>>())?,
                None => println!("{other:?} is none of the choices; `sh` opens a shell"),
            },
        }
    }
}

/// Waits until the user has typed a line. Returns `false` if a message of the chat comes first.
fn wait_for_input(screen: &Screen, scene: &dyn DemoCluster) -> Result<bool> {
    let stdin = std::io::stdin();
    while !screen.has_new_message(scene) {
        let mut input = [PollFd::new(stdin.as_fd(), PollFlags::POLLIN)];
        if poll(&mut input, CHAT_POLL_MS)? > 0 {
            return Ok(true);
        }
    }
    Ok(false)
}

fn choices(toggles: &[Toggle]) -> String {
    let words = |toggle: &Toggle| {
        let [take, give] = toggle.words;
        let word = if toggle.is_away { give } else { take };
        format!("{} {word} {}", toggle.key, toggle.name)
    };
    let mut lines: Vec<String> = toggles.iter().map(words).collect();
    lines.push(
        "c check pve-03   n network   w why   st status   b browser   sh shell   q quit".to_owned(),
    );
    lines.join("\n  ")
}

/// Runs an interactive shell in which the `quorate` command talks to the demo cluster.
fn shell(scene: &dyn DemoCluster) -> Result<()> {
    println!(
        "`quorate` answers for this cluster here: quorate what-if, quorate why --events -f … `exit` leads back."
    );
    let programs = terminal_binary()?;
    let programs = programs.parent().unwrap_or(Path::new(".")).display();
    let path = std::env::var("PATH").unwrap_or_default();
    let mut shell: Command = scene.shell()?;
    shell.env("PATH", format!("{programs}:{path}"));
    shell.env("PS1", "quorate demo \\$ ");
    // The shell's exit code does not matter.
    shell.status().context("cannot run bash")?;
    take_terminal()
}

/// Reclaims the terminal. A shell in its own container cannot restore the previous foreground
/// group.
fn take_terminal() -> Result<()> {
    // Block SIGTTOU, which would stop a background process that calls `tcsetpgrp`.
    SigSet::from(Signal::SIGTTOU).thread_block()?;
    tcsetpgrp(std::io::stdin(), getpgrp())?;
    SigSet::from(Signal::SIGTTOU).thread_unblock()?;
    Ok(())
}
