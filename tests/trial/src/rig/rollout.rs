//! Plays the nodes' side of `quorate rollout run`. Its commands leave marker files on the collector's
//! machine, and the rig then upgrades or reboots the node, whether that is safe or not.

use std::collections::BTreeMap;
use std::fs;
use std::process::Child;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;
use site::{Node, Site, UnitEdit};

use super::quorate::{OPERATOR, Quorate, ask};
use super::{POLL_INTERVAL, Rig};
use crate::record::{Figure, Trouble, Truth};
use crate::sandbox::OUTPUT;

const RUN: &str = "quorate rollout run --yes --no-evacuate --for 4m --wait 30s --reboot 'touch /run/reboot-{node}' \
    --upgrade 'touch /run/upgrade-{node}; while [ -e /run/upgrade-{node} ]; do sleep 1; done'";
const SECOND_OPERATOR: &str = "/var/lib/quorate/ben.json";
const PACKAGE: &str = "ifupdown2";
const NEW_VERSION: &str = "99.0";
/// The route that hides the storage server from a node.
const NO_NAS: &str = "unreachable 10.40.0.3";
/// A veth counts as a card only if its name is `nic` and a number.
const RENAME: &str = "ip link set nic2 name nic12";
const UNDO_RENAME: &str = "ip link set nic12 down name nic2; ifup --force nic2";
const DOWNTIME: Duration = Duration::from_secs(15);
/// The time in which Quorate sees a healthy or a repaired site.
const PAUSE: Duration = Duration::from_secs(90);
const NO_GO: i32 = 67;
const HELD: i32 = 69;
const NOT_BACK: i32 = 70;

/// Updates all nodes of the site `separate`, and repairs the trouble after the run has stopped.
pub(crate) fn conduct(site: &Site, trouble: Trouble) -> Result<Vec<Figure>> {
    let rig = Rig::build(site)?;
    let mut trial = RolloutTrial {
        healthy: rig.measure()?,
        rig,
        trouble,
        victim: None,
        is_repaired: false,
        boots: BTreeMap::new(),
        rebooted: Vec::new(),
        unsafe_reboots: 0,
        runs: 0,
    };
    site.nodes().try_for_each(|node| trial.offer_update(node))?;
    let quorate = Quorate::install(&mut trial.rig, &[])?;
    trial.rig.idle(PAUSE)?;
    let mut figures = trial.stop_and_repair()?;
    let code = match trouble {
        Trouble::TwoOperators => trial.race()?,
        _ => trial.run()?.0,
    };
    trial.rig.ensure_on_time()?;
    let is_once = |node: &Node| trial.rebooted.iter().filter(|it| *it == node).count() == 1;
    let (once, unsafe_reboots) = (site.nodes().filter(is_once).count(), trial.unsafe_reboots);
    let broken = trial.rig.measure()?.broken_since(&trial.healthy).count();
    figures.extend([
        Figure::exactly("exit code of the last run", code.try_into()?, 0),
        Figure::exactly("nodes that rebooted once", once, site.nodes),
        Figure::exactly("reboots while anything was down", unsafe_reboots, 0),
        Figure::exactly("needs that are broken in the end", broken, 0),
    ]);
    if matches!(trouble, Trouble::Clean | Trouble::TwoOperators) {
        let alarms = quorate.alarms()?;
        alarms.iter().for_each(|alarm| println!("alarm: {alarm}"));
        figures.push(Figure::exactly("alarms", alarms.len(), 0));
    }
    Ok(figures)
}

struct RolloutTrial {
    rig: Rig,
    healthy: Truth,
    trouble: Trouble,
    /// The node that has the trouble: the second one.
    victim: Option<Node>,
    is_repaired: bool,
    /// When each node that is down gets power again.
    boots: BTreeMap<Node, Instant>,
    rebooted: Vec<Node>,
    unsafe_reboots: usize,
    runs: usize,
}

impl RolloutTrial {
    /// Lists an update as Proxmox VE does, and a backup of all guests, without which upgrades get WARN.
    fn offer_update(&self, node: Node) -> Result<()> {
        let machine = self.rig.node(node)?;
        let old = machine.output(&format!("dpkg-query -Wf '${{Version}}' {PACKAGE}"))?;
        let list = json!([{"Package": PACKAGE, "OldVersion": old, "Version": NEW_VERSION}]);
        machine.write("/var/lib/pve-manager/pkgupdates", list.to_string())?;

        let ids = Vec::from_iter(self.rig.guests.keys().map(ToString::to_string)).join(" ");
        machine.run(&format!(
            "now=$(printf %08X $(date +%s))
             for id in {ids}; do
               echo UPID:{node}:00000001:00000001:$now:vzdump:$id:root@pam: $now OK
             done >/var/log/pve/tasks/index"
        ))
    }

    /// Runs until the trouble stops the rollout, and repairs it.
    fn stop_and_repair(&mut self) -> Result<Vec<Figure>> {
        let (code, words) = match self.trouble {
            Trouble::Clean | Trouble::TwoOperators => return Ok(Vec::new()),
            Trouble::StaysDown => (NOT_BACK, "does not report"),
            Trouble::RenamedCard => (NOT_BACK, "nic12"),
            Trouble::MissingStorage => (NOT_BACK, "storage nas"),
            Trouble::BrokenBoot => (NO_GO, "is masked"),
            Trouble::NoReboot => (NOT_BACK, "has not rebooted"),
        };
        let mut figures = vec![self.expect_stop(code, words)?];
        let victim = self.victim.context("the run stopped before the trouble")?;
        self.repair(victim)?;
        self.rig.idle(PAUSE)?;
        if matches!(self.trouble, Trouble::BrokenBoot | Trouble::NoReboot) {
            return Ok(figures);
        }
        figures.push(self.expect_stop(
            NO_GO,
            &format!("{victim} did not recover after this update"),
        )?);

        let nodes = Vec::from_iter(self.rig.site.nodes().map(|node| node.to_string()));
        let verdict = ask(
            &self.rig,
            &format!("check {} --action upgrade", nodes.join(" ")),
        )?;
        let mut reasons = verdict
            .get("reasons")
            .and_then(serde_json::Value::as_array)
            .into_iter()
            .flatten();
        let canary = reasons
            .find(|reason| reason["kind"] == "canary-failed")
            .context("the update is not refused")?;
        let accept = format!(
            "mute {} --accept --for 1d --reason repaired",
            canary["problem"]
        );
        println!("{}", ask(&self.rig, &accept)?);
        Ok(figures)
    }

    fn expect_stop(&mut self, wanted: i32, words: &str) -> Result<Figure> {
        let (code, output) = self.run()?;
        // Verdicts are wrapped.
        let output = Vec::from_iter(output.split_whitespace()).join(" ");
        // Only what it said about the last node counts.
        let last = output.rsplit(" done, now ").next().unwrap_or_default();
        let has_stopped = code == wanted && last.contains(words);
        let name = format!("stops with {wanted} and the words {words:?}");
        Ok(Figure::exactly(&name, has_stopped.into(), 1))
    }

    /// Runs the rollout once, and returns its exit code and output.
    fn run(&mut self) -> Result<(i32, String)> {
        let mut child = self.start(OPERATOR)?;
        loop {
            if let Some(status) = child.try_wait()? {
                let code = status.code().context("the run was killed")?;
                return Ok((code, fs::read_to_string(self.log())?));
            }
            self.serve()?;
        }
    }

    /// Starts two operators together. One who is turned away tries again until all nodes have
    /// rebooted. Returns the highest exit code apart from that, or 69 if there is none.
    fn race(&mut self) -> Result<i32> {
        let add = format!("quorate-collector add operator ben --out {SECOND_OPERATOR}");
        self.rig.host("collector")?.run(&add)?;
        let mut running = Vec::new();
        for identity in [OPERATOR, SECOND_OPERATOR] {
            running.push((identity, self.start(identity)?));
        }
        let mut worst = None;
        while !running.is_empty() {
            self.serve()?;
            for (identity, mut child) in std::mem::take(&mut running) {
                match child
                    .try_wait()?
                    .map(|status| status.code().unwrap_or(NOT_BACK))
                {
                    None => running.push((identity, child)),
                    Some(HELD) if worst.is_none() && self.rebooted.len() < self.rig.site.nodes => {
                        self.rig.idle(5 * POLL_INTERVAL)?;
                        running.push((identity, self.start(identity)?));
                    }
                    Some(HELD) => {}
                    code => worst = worst.max(code),
                }
            }
        }
        Ok(worst.unwrap_or(HELD))
    }

    fn start(&mut self, identity: &str) -> Result<Child> {
        self.runs += 1;
        let script = format!("{RUN} --identity {identity} >{} 2>&1", self.log());
        self.rig.host("collector")?.spawn(&script)
    }

    fn log(&self) -> String {
        format!("{OUTPUT}/run-{}.log", self.runs)
    }

    /// Carries out the commands that have arrived, and lets a moment pass.
    fn serve(&mut self) -> Result<()> {
        for node in self.rig.site.nodes() {
            let collector = self.rig.host("collector")?;
            let [upgrade, reboot] =
                ["upgrade", "reboot"].map(|it| collector.path(&format!("/run/{it}-{node}")));
            if upgrade.exists() {
                self.upgrade(node)?;
                fs::remove_file(upgrade)?;
            }
            if reboot.exists() {
                fs::remove_file(reboot)?;
                self.reboot(node)?;
            }
            if self.boots.get(&node).is_some_and(|at| *at < Instant::now()) {
                self.boots.remove(&node);
                self.rig.boot(node)?;
            }
        }
        self.rig.idle(POLL_INTERVAL)
    }

    fn upgrade(&mut self, node: Node) -> Result<()> {
        self.rig.node(node)?.run(&format!(
            "sed -i '/^Package: {PACKAGE}$/,/^$/s/^Version: .*/Version: {NEW_VERSION}/' /var/lib/dpkg/status"
        ))?;
        if self.victim.is_some() || self.rebooted.len() != 1 {
            return Ok(());
        }
        self.victim = Some(node);
        // The victim is the next node that boots.
        let site = &mut self.rig.site;
        match self.trouble {
            Trouble::RenamedCard => site.before_network = RENAME.into(),
            Trouble::MissingStorage => site.after_network = format!("ip route add {NO_NAS}"),
            Trouble::BrokenBoot => self.rig.edit_units(UnitEdit::CorosyncMasked, node)?,
            _ => {}
        }
        Ok(())
    }

    fn reboot(&mut self, node: Node) -> Result<()> {
        let is_victim = self.victim == Some(node) && !self.is_repaired;
        let trouble = is_victim.then_some(self.trouble);
        if trouble == Some(Trouble::NoReboot) {
            return Ok(());
        }
        ensure!(
            trouble != Some(Trouble::BrokenBoot),
            "{node} was told to reboot, but would not return"
        );
        let truth = self.rig.measure()?;
        let members = truth.members.get(&node).map_or(0, |it| it.len());
        let is_safe =
            members == self.rig.site.nodes && truth.broken_since(&self.healthy).next().is_none();
        self.unsafe_reboots += usize::from(!is_safe);
        self.rebooted.push(node);
        self.rig.shut_down(node)?;
        self.rig.proxmox.invalidate();
        if trouble != Some(Trouble::StaysDown) {
            self.boots.insert(node, Instant::now() + DOWNTIME);
        }
        Ok(())
    }

    fn repair(&mut self, node: Node) -> Result<()> {
        self.is_repaired = true;
        self.rig.site.before_network.clear();
        self.rig.site.after_network.clear();
        let script = match self.trouble {
            Trouble::StaysDown => {
                // The absence must clearly outlast `--for`.
                self.rig.idle(PAUSE)?;
                return self.rig.boot(node);
            }
            Trouble::RenamedCard => UNDO_RENAME.to_owned(),
            Trouble::MissingStorage => format!("ip route del {NO_NAS}"),
            Trouble::BrokenBoot => "rm /etc/systemd/system/corosync.service".to_owned(),
            _ => return Ok(()),
        };
        self.rig.node(node)?.run(&script)
    }
}
