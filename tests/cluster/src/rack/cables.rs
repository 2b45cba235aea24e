//! Faults in the test cluster's cables and switches, and which nodes reach each other as a result.

use std::fmt::Write as _;

use anyhow::{Result, ensure};

use super::{Rack, ip_batch, port};
use crate::cable::Cable;

impl Rack {
    /// Pulls a cable at the switch, so the card loses its carrier. For a node without power, this
    /// applies at power-on.
    pub fn cut_cable(&mut self, node: &str, link: usize) -> Result<()> {
        let port = self.port(node, link)?;
        self.cut.insert((node.to_owned(), link));
        if self.node(node)?.container.is_none() {
            return Ok(());
        }
        ip_batch(&self.fabric, &format!("link set {port} down\n"))
    }

    pub fn plug_cable(&mut self, node: &str, link: usize) -> Result<()> {
        let port = self.port(node, link)?;
        self.cut.remove(&(node.to_owned(), link));
        let node = self.node(node)?;
        let switch = self.plan.switch_of(node.number, link);
        if node.container.is_none() || self.dead.contains(&switch) {
            return Ok(());
        }
        ip_batch(&self.fabric, &format!("link set {port} up\n"))
    }

    /// Returns a handle that disconnects and reconnects a cable quickly, without starting `ip`.
    pub fn cable(&self, node: &str, link: usize) -> Result<Cable> {
        Cable::new(self.fabric.init(), &self.port(node, link)?)
    }

    /// Swaps the switch ports of two cards of a node.
    pub fn swap_cables(&self, node: &str, one: usize, other: usize) -> Result<()> {
        let number = self.node(node)?.number;
        let mut batch = String::new();
        for (card, place) in [(one, other), (other, one)] {
            let (port, switch) = (self.port(node, card)?, self.plan.switch_of(number, place));
            // Writing to a String cannot fail.
            let _ = write!(
                batch,
                "link set {port} down\nlink set {port} master sw{switch}\nlink set {port} up\n"
            );
        }
        ip_batch(&self.fabric, &batch)
    }

    /// Drops all packets from the switch to the node on this cable. The other direction still
    /// works.
    pub fn deafen(&self, node: &str, link: usize) -> Result<()> {
        self.traffic_control(&["qdisc", "add"], node, link, &["root", "blackhole"])
    }

    fn traffic_control(&self, act: &[&str], node: &str, link: usize, what: &[&str]) -> Result<()> {
        let port = self.port(node, link)?;
        let mut tc = self.fabric.tool("tc");
        let done = tc.args(act).args(["dev", &port]).args(what).output()?;
        let stderr = String::from_utf8_lossy(&done.stderr);
        ensure!(done.status.success(), "tc: {stderr}");
        Ok(())
    }

    /// Cuts a switch's power, so every network card on it loses its carrier. See `Plan::switches`
    /// for the numbering.
    pub fn kill_switch(&mut self, switch: usize) -> Result<()> {
        self.dead.insert(switch);
        self.set_switch(switch, "down")
    }

    /// Undoes [`Rack::kill_switch`] and [`Rack::mute_switch`].
    pub fn revive_switch(&mut self, switch: usize) -> Result<()> {
        self.dead.remove(&switch);
        self.mute.remove(&switch);
        self.set_switch(switch, "up")
    }

    /// Stops a switch from forwarding while its ports stay up, so no card notices.
    /// [`Rack::revive_switch`] undoes this.
    pub fn mute_switch(&mut self, switch: usize) -> Result<()> {
        self.check_switch(switch)?;
        self.mute.insert(switch);
        ip_batch(&self.fabric, &format!("link set sw{switch} down\n"))
    }

    /// Cuts the cable between the two switches of a network.
    pub fn cut_uplink(&mut self, link: usize) -> Result<()> {
        self.check_link(link)?;
        ensure!(
            self.plan.has_halves,
            "a network of this rack has one switch"
        );
        ip_batch(&self.fabric, &format!("link set up{link} down\n"))?;
        self.apart.insert(link);
        Ok(())
    }

    fn set_switch(&self, switch: usize, state: &str) -> Result<()> {
        self.check_switch(switch)?;
        let link = switch % self.plan.links;
        let mut batch = format!("link set sw{switch} {state}\n");
        for node in self.all().filter(|node| node.container.is_some()) {
            let is_here = self.plan.switch_of(node.number, link) == switch;
            if is_here && !self.cut.contains(&(node.name.clone(), link)) {
                let _ = writeln!(batch, "link set {} {state}", port(node.number, link));
            }
        }
        ip_batch(&self.fabric, &batch)
    }

    /// Returns whether packets from one node reach another over a link, based on the injected
    /// faults.
    pub fn reaches_over(&self, one: &str, other: &str, link: usize) -> Result<bool> {
        let (one, other) = (self.node(one)?, self.node(other)?);
        let (here, there) = (
            self.plan.switch_of(one.number, link),
            self.plan.switch_of(other.number, link),
        );
        let is_cabled = |node: &super::Node| {
            node.container.is_some() && !self.cut.contains(&(node.name.clone(), link))
        };
        let passes = |switch: usize| !self.dead.contains(&switch) && !self.mute.contains(&switch);
        let is_joined = here == there || !self.apart.contains(&link);
        Ok(is_cabled(one) && is_cabled(other) && passes(here) && passes(there) && is_joined)
    }

    fn check_switch(&self, switch: usize) -> Result<()> {
        ensure!(switch < self.plan.switches(), "there is no switch {switch}");
        Ok(())
    }
}
