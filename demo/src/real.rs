//! The demo's real cluster: eight nodes in namespaces, each with a real corosync and a real agent,
//! and two networks with a switch each. Needs root.

use std::fs;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context as _, Result};
use nix::sys::signal::Signal;
use quorate_tests::{
    Agent, Collector, Hook, Plan, RELAXED_THRESHOLDS, Rack, Reply, TIMEOUT, declaration,
    give_cluster_id, wait_until,
};

use crate::DemoCluster;
use crate::playground::{self, Breakable, Toggle};
use crate::screen::Screen;
use crate::window;

const NODES: usize = 8;
const LINKS: usize = 2;
const CLUSTER: &str = "0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3c";
const CONFIG: &str = "/etc/quorate/collector.toml";
/// The index of the switch that fails. The agents reach the collector over the other network.
const DYING: usize = 1;
const NO_GO: i32 = 2;
/// The keys that the user types after the demo to fail a switch, a cable or a node.
const SWITCH: &str = "1";
const CABLE: &str = "2";
const NODE: &str = "3";
const CUT: &str = "pve-03";
const STOPPED: &str = "pve-05";
/// Collector configuration which declares that it runs outside the cluster. It cannot discover that
/// in the demo.
const DECLARED: &str = "[[dependency]]\nservice = \"collector\"\non = \"external\"\n";

struct RealCluster {
    rack: Rack,
    collector: Collector,
    hook: Hook,
    agents: Vec<Agent>,
    toggles: Vec<Toggle>,
    /// The port on which a local browser reaches the collector's web page.
    page_port: u16,
}

impl DemoCluster for RealCluster {
    fn ask(&self, words: &[&str]) -> Result<Command> {
        self.collector.cli_command(&self.rack, words)
    }

    fn reachable(&self, address: &str) -> String {
        let path = address.splitn(4, '/').nth(3).unwrap_or_default();
        format!("https://127.0.0.1:{}/{path}", self.page_port)
    }

    fn chat(&self) -> Vec<String> {
        self.hook.chat()
    }

    fn shell(&self) -> Result<Command> {
        let mut shell = self.rack.command(self.collector.station(), "bash")?;
        shell.args(["--norc", "-i"]);
        shell.env("QUORATE_IDENTITY", self.collector.operator(&self.rack)?.0);
        Ok(shell)
    }
}

impl Breakable for RealCluster {
    fn toggles(&self) -> &[Toggle] {
        &self.toggles
    }

    fn toggle(&mut self, key: &str) -> Result<()> {
        let toggle = self.toggles.iter_mut().find(|toggle| toggle.key == key);
        let toggle = toggle.with_context(|| format!("there is no {key}"))?;
        toggle.is_away = !toggle.is_away;
        let rack = &mut self.rack;
        match (key, toggle.is_away) {
            (SWITCH, true) => rack.kill_switch(DYING),
            (SWITCH, false) => rack.revive_switch(DYING),
            (CABLE, true) => rack.cut_cable(CUT, 0),
            (CABLE, false) => rack.plug_cable(CUT, 0),
            (_, is_stopped) => {
                let agent = self.agents.iter_mut().find(|agent| agent.node() == STOPPED);
                let agent = agent.with_context(|| format!("{STOPPED} has no agent"))?;
                if is_stopped {
                    rack.stop_node(STOPPED)?;
                    agent.lost();
                    return Ok(());
                }
                rack.start_node(STOPPED)?;
                agent.start(rack)
            }
        }
    }
}

fn toggles() -> Vec<Toggle> {
    let toggle = |key: &str, name, words, target| Toggle {
        key: key.to_owned(),
        name,
        words,
        target,
        is_away: false,
    };
    vec![
        toggle(SWITCH, "sw-1", ["switch off", "switch on"], "sw-0"),
        toggle(CABLE, "eth0 of pve-03", ["pull", "plug in"], "sw-1"),
        toggle(NODE, STOPPED, ["stop", "start"], CUT),
    ]
}

pub(crate) fn play(screen: &Screen) -> Result<()> {
    let mut scene = set()?;
    screen.narrate("Eight nodes, two corosync networks with a switch each (sw-0, sw-1), an agent on every node, and a collector beside them:");
    screen.show(&scene, &["status"])?;
    screen.invite(&scene)?;
    screen.narrate("What would happen if something failed? Every failure is played through corosync's rules, before it happens:");
    screen.show(&scene, &["what-if"])?;
    screen.narrate("May a node be rebooted now? May a switch be taken down?");
    screen.show(&scene, &["check", "pve-03"])?;
    screen.show(&scene, &["check", "sw-0"])?;

    screen.narrate("Now the other switch, sw-1, loses its power. Eight nodes lose a port; that is one cause, and one message in the chat:");
    let before = Instant::now();
    scene.rack.kill_switch(DYING)?;
    screen.wait_for_message(&scene)?;
    println!("\n  {:.1?} later:", before.elapsed());
    screen.show_chat(&scene);
    screen.show(&scene, &["status"])?;
    screen.narrate("All of corosync hangs on sw-0 now, and everybody who asks is told:");
    wait_until("corosync to notice", TIMEOUT, || {
        let answer = scene.ask(&["check", "sw-0"])?.output()?;
        Ok((answer.status.code() == Some(NO_GO)).then_some(()))
    })?;
    screen.show_verdict(&scene, "sw-0")?;
    screen.show(&scene, &["check", "pve-03"])?;

    screen
        .narrate("sw-1 has its power again. When it has been well for half a minute, it is over:");
    scene.rack.revive_switch(DYING)?;
    screen.wait_for_message(&scene)?;
    screen.show_chat(&scene);
    screen.show(&scene, &["check", "pve-03"])?;
    playground::play(screen, &mut scene)?;
    screen.narrate("Everything that was started ends with this program.");
    Ok(())
}

fn set() -> Result<RealCluster> {
    let plan = Plan::new(NODES, LINKS).simulating_boot();
    let site = format!("{RELAXED_THRESHOLDS}\n{}{DECLARED}", declaration(&plan));
    let mut rack = Rack::build(plan)?;
    give_cluster_id(&rack, CLUSTER)?;
    let collector = Collector::start_configured(&mut rack, 1, &site)?;
    let invitation = collector.token(&rack, &[])?;
    let nodes: Vec<String> = rack.nodes().map(str::to_owned).collect();
    let mut agents = Vec::new();
    for node in &nodes {
        let mut agent = Agent::join(&rack, node, &invitation.enrolment, &invitation.token)?;
        agent.start(&rack)?;
        agents.push(agent);
    }
    rack.wait_for_cluster()?;
    collector.wait_for_agents(&rack, NODES)?;
    let hook = Hook::listen(rack.init(collector.station())?, |_| Reply::Status(200))?;
    let chat = format!("{}[[route]]\nto = [\"chat\"]\n", hook.chat_receiver());
    let path = rack.path(collector.station(), CONFIG)?;
    fs::write(&path, site + &chat).with_context(|| format!("cannot write {}", path.display()))?;
    collector.program()?.signal(Signal::SIGHUP)?;
    let scene = RealCluster {
        page_port: window::open(rack.init(collector.station())?)?,
        rack,
        collector,
        hook,
        agents,
        toggles: toggles(),
    };
    wait_until("a verdict that rests on all nodes", TIMEOUT, || {
        let answer = scene.ask(&["check", "pve-03"])?.output()?;
        Ok((answer.status.code() != Some(3)).then_some(()))
    })?;

    // Until a receiver has accepted a message, every screen says that alerts go nowhere. The test
    // fails until the collector has read its new configuration.
    wait_until("the test alert", TIMEOUT, || {
        let answer = scene.ask(&["alerts", "test", "chat"])?.output()?;
        Ok(answer.status.success().then_some(()))
    })?;
    scene.hook.forget();
    Ok(scene)
}
