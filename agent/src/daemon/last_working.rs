//! Saves what last worked in the state directory: the network cards, and the VLANs on each port.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use facts::name::IfaceName;
use facts::network::port_proof::PortProof;
use facts::proof::ProofMemory;
use facts::proof::last_working::remember;
use facts::report::{Family, NodeReport};
use facts::system::agent::{Agent, WorkingCard};
use facts::text::error_chain;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;

use crate::host::state_file::StateFile;
use crate::host::{Host, Timeouts};

/// The interval at which the file is written if only its times have changed. An old time can only
/// cause a warning.
const TIMES_SAVED_EVERY: Duration = Duration::from_secs(1_800);

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Saved {
    cards: Vec<WorkingCard>,
    proofs: Vec<PortProof>,
    #[serde(default)]
    served_with: BTreeMap<IfaceName, u32>,
}

impl StateFile for Saved {
    const NAME: &'static str = "last-working.json";
}

/// Adds the file's content to the agent's fact. A missing or damaged file adds nothing.
pub(crate) fn load_into(agent: &mut Agent, host: &Host, state_dir: &Path) {
    let saved = Saved::load(host, state_dir).unwrap_or_default();
    agent.last_working = saved.cards;
    agent.proofs = saved.proofs;
}

/// The running agent's copy of the file.
#[derive(Debug)]
pub(crate) struct LastWorking {
    cards: Vec<WorkingCard>,
    proofs: ProofMemory,
    saved: Saved,
    saved_at: Instant,
    state_dir: PathBuf,
    timeouts: Timeouts,
    saving: Option<JoinHandle<()>>,
}

impl LastWorking {
    pub(crate) fn open(state_dir: &Path, timeouts: &Timeouts) -> Self {
        let saved = Saved::load(&Host::live(timeouts), state_dir).unwrap_or_default();
        Self {
            cards: saved.cards.clone(),
            proofs: ProofMemory::new(saved.proofs.clone(), saved.served_with.clone()),
            saved,
            saved_at: Instant::now(),
            state_dir: state_dir.to_owned(),
            timeouts: timeouts.clone(),
            saving: None,
        }
    }

    pub(crate) fn copy_into(&self, agent: &mut Agent) {
        agent.last_working.clone_from(&self.cards);
        agent.proofs = self.proofs.ports().to_vec();
    }

    /// Remembers what works in `report`, which has just got a reading of `family`.
    pub(crate) fn update(&mut self, family: Family, report: &NodeReport) {
        remember(&mut self.cards, report);

        // Each change of the network brings one of these. The others come too often to look each time.
        if matches!(
            family,
            Family::Links
                | Family::Bridges
                | Family::Ovs
                | Family::Tests
                | Family::GuestTraffic
                | Family::Filters
        ) {
            self.proofs.update(report, Timestamp::now());
        }

        let is_busy = self.saving.as_ref().is_some_and(|task| !task.is_finished());
        if !is_busy && self.needs_saving() {
            self.save();
        }
    }

    /// Returns whether the state differs from the saved file. A change of times alone counts only
    /// after [`TIMES_SAVED_EVERY`].
    fn needs_saving(&self) -> bool {
        let (proofs, saved) = (self.proofs.ports(), &self.saved.proofs);
        if self.cards != self.saved.cards
            || proofs.len() != saved.len()
            || self.proofs.served_with != self.saved.served_with
        {
            return true;
        }
        if self.saved_at.elapsed() >= TIMES_SAVED_EVERY {
            return proofs != saved;
        }

        let mut pairs = proofs.iter().zip(saved);
        pairs.any(|(proof, saved)| !proof.is_same_but_times(saved))
    }

    /// Writes the file in the background.
    fn save(&mut self) {
        self.saved = Saved {
            cards: self.cards.clone(),
            proofs: self.proofs.ports().to_vec(),
            served_with: self.proofs.served_with.clone(),
        };
        self.saved_at = Instant::now();

        let saved = self.saved.clone();
        let (state_dir, timeouts) = (self.state_dir.clone(), self.timeouts.clone());
        self.saving = Some(tokio::task::spawn_blocking(move || {
            if let Err(error) = saved.save(&Host::live(&timeouts), &state_dir) {
                tracing::warn!("cannot save what last worked: {}", error_chain(&error));
            }
        }));
    }
}
