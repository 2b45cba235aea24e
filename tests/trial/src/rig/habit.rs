//! Gives the guests their traffic. Guests that only ping their gateway are too tame: real ones serve,
//! share their peers, and fall silent for reasons of their own.

use anyhow::{Context as _, Result};
use site::{Guest, Habit, without_prefix};

use super::Rig;
use super::machine::Machine;

const SCRIPT: &str = include_str!("../../scripts/habit.sh");
const SCRIPT_PATH: &str = "/run/habit.sh";
/// An address for documentation. The host that is the guests' gateway answers in its place.
const INTERNET: &str = "198.51.100.1";

impl Rig {
    /// Starts the other ends of the habits on the hosts.
    pub(super) fn prepare_habits(&self) -> Result<()> {
        for guest in self.guests.values() {
            match guest.group.habit {
                Some(Habit::Serves) => {
                    // A server can also wait for other guests.
                    if let Ok(client) = self.host_with(peer_of(guest)) {
                        let server = without_prefix(&guest.address);
                        play(client, "", &format!("polls {server} -"))?;
                    }
                }
                Some(Habit::Internet | Habit::Routes) => {
                    if let Ok(router) = self.host_with(router_of(guest)) {
                        router.run(&format!(
                            "ip link set lo up\nip address replace {INTERNET} dev lo"
                        ))?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn start_habit(&self, guest: &Guest) -> Result<()> {
        let Some(habit) = guest.group.habit else {
            return Ok(());
        };
        let peer = match habit {
            Habit::Internet => INTERNET,
            _ => peer_of(guest).unwrap_or("-"),
        };

        let netns = format!("/run/netns/ct{}", guest.id);
        let inner = inner_address(guest).context("a guest with a habit needs an IPv4 address")?;
        let (habit, router) = (site::variant_name(&habit), router_of(guest).unwrap_or("-"));
        play(
            self.node(guest.node)?,
            &format!("env NETNS={netns} INNER_ADDRESS={inner} nsenter --net={netns}"),
            &format!("{habit} {peer} {router}"),
        )
    }
}

fn play(machine: &Machine, prefix: &str, arguments: &str) -> Result<()> {
    // Other guests of the machine may be reading it.
    if !machine.path(SCRIPT_PATH).exists() {
        machine.write(SCRIPT_PATH, SCRIPT)?;
    }
    machine.start(&format!("{prefix} sh {SCRIPT_PATH} {arguments}"))
}

fn router_of(guest: &Guest) -> Option<&str> {
    let group = &guest.group;
    group.router.as_deref().or(group.gateway.as_deref())
}

fn peer_of(guest: &Guest) -> Option<&str> {
    guest.group.peer.as_deref().or(router_of(guest))
}

/// Returns the address of a container in the guest. No site uses those 20 above its guests'.
fn inner_address(guest: &Guest) -> Option<String> {
    let (subnet, own) = without_prefix(&guest.address).rsplit_once('.')?;
    Some(format!("{subnet}.{}/24", own.parse::<u8>().ok()? + 20))
}
