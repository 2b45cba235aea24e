//! Chooses trials: at random from a seed, or from the fixed cases in `tests/trial/cases.toml`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fmt, fs};

use anyhow::{Context as _, Result, ensure};
use fastrand::Rng;
use serde::{Deserialize, Serialize};
use site::{Event, Habit, Harmless, NodeFault, Site, SwitchFault};

use crate::action::Action;

/// Returns a path below `tests/trial`.
pub(crate) fn crate_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// The start of the id of every trial that comes from a seed.
pub(crate) const SEED_PREFIX: &str = "seed-";
/// Begins the name of an event that overlaps with the one before.
const SOON: &str = "soon ";

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Trial {
    /// The name of the result's directory.
    pub(crate) id: String,
    /// The arguments of `cargo xtask trial` that run this trial again.
    pub(crate) replay: String,
    pub(crate) site: Site,
    pub(crate) events: Vec<Event>,
    /// The indices of the events that come seconds after the one before, instead of minutes.
    #[serde(default)]
    pub(crate) soon: BTreeSet<usize>,
    pub(crate) action: Action,
}

/// A way in which Quorate can fail a trial. docs/development/trials.md defines them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum FailureKind {
    WrongGo,
    NeedlessRefusal,
    Missed,
    WrongCause,
    FalseAlarm,
    ExtraMessages,
    WrongForecast,
    WrongEnd,
}

/// A fixed trial.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Case {
    pub(crate) site: String,
    /// Changes to the site, in the form of its file.
    #[serde(default)]
    with: String,
    #[serde(default)]
    events: Vec<String>,
    action: String,
    #[serde(default)]
    frame_tests: bool,
    /// The failures that Quorate is known to have here. Any other one fails the run.
    #[serde(default)]
    pub(crate) known: BTreeSet<FailureKind>,
    /// Whether `--cases smoke` includes the case.
    #[serde(default)]
    pub(crate) smoke: bool,
}

impl Case {
    pub(crate) fn load_all() -> Result<BTreeMap<String, Self>> {
        let text = fs::read_to_string(crate_path("cases.toml"))?;
        toml::from_str(&text).context("tests/trial/cases.toml is invalid")
    }

    pub(crate) fn trial(&self, name: &str) -> Result<Trial> {
        let mut site = Site::parse(&format!("extends = {:?}\n{}", self.site, self.with))?;
        site.name.clone_from(&self.site);
        site.frame_tests |= self.frame_tests;
        let trial = Trial::from_words(site, &self.events, &self.action);
        Ok(Trial {
            id: name.to_owned(),
            replay: format!("--case {name}"),
            ..trial.with_context(|| format!("the case {name} is invalid"))?
        })
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, event) in self.events.iter().enumerate() {
            let soon = if self.soon.contains(&index) { SOON } else { "" };
            write!(f, "{soon}{event}, ")?;
        }
        write!(f, "{}", self.action)
    }
}

impl Trial {
    /// Looks up events and an action by their names.
    pub(crate) fn from_words(mut site: Site, events: &[String], action: &str) -> Result<Self> {
        let mut replay = format!("--site {}", site.name);
        let (mut found, mut soon) = (Vec::new(), BTreeSet::new());
        for words in events {
            replay += &format!(" --event '{words}'");
            let event = words.strip_prefix(SOON).unwrap_or(words);
            if event != words {
                ensure!(!found.is_empty(), "'{words}' cannot be the first event");
                soon.insert(found.len());
                site.default_limits = true;
            }

            let mut allowed = Event::all(&site);
            // No random trial draws this: its node is gone for all that follows.
            let off = site.nodes().map(Harmless::MaintenanceOff);
            allowed.extend(off.map(Event::Harmless));
            if found.iter().any(Event::is_fault) {
                allowed.push(Event::Repair);
            }
            let event = find(allowed, event, &site)?;
            ensure!(
                found.is_empty() || !matches!(event, Event::FromStart(_)),
                "'{event}' must be the first event"
            );
            // At the highest priority, corosync would take the one processor of user-mode Linux.
            if makes_corosync_spin(&event) {
                site.corosync_nice = Some(0);
            }
            found.push(event);
        }
        let id = [&site.name, &events.join(" "), action].join(" ");
        Ok(Self {
            id: Vec::from_iter(id.split([' ', '/']).filter(|word| !word.is_empty())).join("-"),
            replay: format!("{replay} --action '{action}'"),
            events: found,
            soon,
            action: find(Action::all(&site), action, &site)?,
            site,
        })
    }

    /// Draws one of these sites, up to two events and an action. With `network_fault`, the first
    /// event is one.
    pub(crate) fn draw(seed: u64, sites: &[Site], network_fault: bool) -> Result<Self> {
        let random = &mut Rng::with_seed(seed);
        let site = random.choice(sites).context("there is no site")?;
        let mut events: Vec<Event> = Vec::new();
        let count: usize = random.choice([0, 1, 1, 1, 2]).unwrap_or_default();
        for _ in 0..count.max(usize::from(network_fault)) {
            let mut allowed = Event::all(site);
            if network_fault && events.is_empty() {
                allowed.retain(Event::is_network_fault);
            }
            allowed.retain(|event| events.iter().all(|first| event.can_follow(first, site)));
            events.extend(draw_by_kind(allowed, random));
        }
        let mut actions = Action::all(site);
        // Events that leave nothing to act on are dropped.
        events.retain(|event| {
            let leaves_action = actions.iter().any(|action| is_possible(action, event));
            actions.retain(|action| !leaves_action || is_possible(action, event));
            leaves_action
        });
        // An edit shows its effect only when its node boots, so most of these trials do that.
        let edited = events
            .iter()
            .rfind(|event| matches!(event, Event::Edit(..)));
        let reboot = edited
            .and_then(|event| event.node(site))
            .map(Action::Reboot);
        if let Some(reboot) = reboot.filter(|it| actions.contains(it) && random.u8(..4) > 0) {
            actions = vec![reboot];
        }
        let action = draw_by_kind(actions, random).context("the site allows no action")?;
        // The replay names the trial in full, so that it survives the addition of sites and faults.
        let is_from_start = matches!(events.first(), Some(Event::FromStart(_)));
        let mut events = Vec::from_iter(events.iter().map(Event::to_string));
        // Without any fault, user-mode Linux comes near the default limits for latency.
        if let [_, second] = events.as_mut_slice()
            && !is_from_start
            && !site.user_mode
            && random.bool()
        {
            second.insert_str(0, SOON);
        }
        let mut trial = Self::from_words(site.clone(), &events, &action.to_string())?;
        trial.id = format!("{SEED_PREFIX}{seed}-{}", site.name);
        trial.draw_habits(seed);
        Ok(trial)
    }

    /// Gives each group of ordinary guests one of the habits that need nothing but a gateway. Routers,
    /// VRRP and NAT come with their sites.
    pub(crate) fn draw_habits(&mut self, seed: u64) {
        use Habit::{Containers, Internet, Polls, Serves, Sleeps};
        let random = &mut Rng::with_seed(seed);
        self.replay += &format!(" --habits {seed}");

        let site = self.site.clone();
        for group in self.site.guests.values_mut() {
            let gateway = group.gateway.as_deref().unwrap_or_default();
            let has_router = gateway.contains('.') && site.host_with(gateway).is_some();
            // A guest behind its node's NAT needs the default route that only its own habit sets.
            let is_special = group.runs.is_some() || group.router.is_some();
            if !has_router || !group.nodes.is_empty() || is_special {
                continue;
            }

            let habits = [Serves, Polls, Sleeps, Internet, Containers].map(Some);
            group.habit = random.choice([&habits[..], &[None]].concat()).flatten();
            group.busy &= group.habit.is_none();
        }
    }

    /// Returns a trial for each fault that can hide in a switch of the site. Its action takes another
    /// switch down, so that traffic moves to the faulty one.
    pub(crate) fn of_hidden_faults(site: &Site) -> Result<Vec<Self>> {
        let trial = |event: Event| {
            let (all, faulty) = (site.switches(), event.switches(site));
            let other = all.iter().find(|switch| !faulty.contains(*switch));
            let switch = other.or(all.first()).context("the site has no switch")?;
            let action = Action::TakeDown((*switch).to_owned());
            Self::from_words(site.clone(), &[event.to_string()], &action.to_string())
        };
        let all = Event::all(site).into_iter();
        all.filter(|event| event.is_hidden(site))
            .map(trial)
            .collect()
    }

    /// Turns frame tests on. The trial gets another name, unless it has them already.
    pub(crate) fn enable_frame_tests(&mut self) {
        if !std::mem::replace(&mut self.site.frame_tests, true) {
            self.id += "-frames";
            self.replay += " --frame-tests";
        }
    }

    /// Returns the faults whose messages are in the phase of this event: its own, and those just before.
    pub(crate) fn faults_of_phase(&self, index: usize) -> Vec<&Event> {
        if self.soon.contains(&(index + 1)) {
            return Vec::new();
        }
        let first = (0..=index).rfind(|index| !self.soon.contains(index));
        let events = self.events.iter().take(index + 1).skip(first.unwrap_or(0));
        events.filter(|event| event.is_fault()).collect()
    }

    /// Returns the events since the last repair.
    pub(crate) fn events_in_effect(&self) -> &[Event] {
        let mut parts = self.events.rsplit(|event| *event == Event::Repair);
        parts.next().unwrap_or_default()
    }

    pub(crate) fn needs_user_mode(&self) -> bool {
        self.site.user_mode || self.events.iter().any(Event::needs_user_mode)
    }
}

/// Whether the event can make corosync lose so many packets that it keeps a processor busy.
fn makes_corosync_spin(event: &Event) -> bool {
    match event {
        Event::Switch(fault, _) => *fault == SwitchFault::Loop,
        Event::Port(fault, _) => fault.is_loss(),
        Event::FromStart(fault) => makes_corosync_spin(fault),
        _ => false,
    }
}

/// Whether the action's target is still there after the event.
fn is_possible(action: &Action, event: &Event) -> bool {
    match (event, action) {
        (Event::AllPoweredOff, _) => action.node().is_none(),
        (Event::Node(NodeFault::PowerOff, node), _) => action.node() != Some(*node),
        (Event::Switch(SwitchFault::Dies, dead), Action::TakeDown(switch)) => dead != switch,
        _ => true,
    }
}

fn find<T: fmt::Display>(all: Vec<T>, name: &str, site: &Site) -> Result<T> {
    let site = &site.name;
    all.into_iter()
        .find(|one| one.to_string() == name)
        .with_context(|| {
            format!("{site} does not allow {name:?}; see `cargo xtask trial --site {site} --list`")
        })
}

/// Draws a kind first, so that kinds with many instances are not favoured.
fn draw_by_kind<T: fmt::Display>(all: Vec<T>, random: &mut Rng) -> Option<T> {
    let mut by_kind: BTreeMap<String, Vec<T>> = BTreeMap::new();
    for one in all {
        let kind = one.to_string().split(' ').next().map(str::to_owned);
        by_kind
            .entry(kind.unwrap_or_default())
            .or_default()
            .push(one);
    }
    let of_kind = random.choice(by_kind.into_values())?;
    random.choice(of_kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixed_cases_are_valid_and_every_site_has_a_healthy_one() {
        let cases = Case::load_all().unwrap();
        let trials = Vec::from_iter(cases.iter().map(|(name, case)| case.trial(name).unwrap()));
        for site in Site::load_all().unwrap() {
            let is_healthy = |trial: &Trial| {
                trial.site.name == site.name && !trial.events.iter().any(Event::is_fault)
            };
            assert!(trials.iter().any(is_healthy), "{}", site.name);
        }
    }

    #[test]
    fn network_fault_comes_first_on_request() {
        let sites = Site::load_all().unwrap();
        for seed in 0..100 {
            let trial = Trial::draw(seed, &sites, true).unwrap();
            assert!(trial.events[0].is_network_fault(), "{trial}");
        }
    }

    #[test]
    fn seeds_are_repeatable_and_reach_every_site() {
        let sites = Site::load_all().unwrap();
        let mut reached = BTreeSet::new();
        for seed in 0..1_000 {
            let trial = Trial::draw(seed, &sites, false).unwrap();
            assert_eq!(
                trial.replay,
                Trial::draw(seed, &sites, false).unwrap().replay
            );
            reached.insert((trial.site.name, trial.events.len()));
        }
        assert!(reached.iter().any(|(_, events)| *events == 2));
        for site in &sites {
            assert!(
                reached.iter().any(|(name, _)| *name == site.name),
                "{}",
                site.name
            );
        }
    }
}
