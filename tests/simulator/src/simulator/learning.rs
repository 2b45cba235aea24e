//! The addresses that a node's bridges have learnt, and the proofs that its agent collects from them.

use std::collections::BTreeMap;

use anyhow::Result;
use facts::network::bridge::{Bridge, Silence};
use facts::proof::{ProofMemory, TAKEOVER};
use facts::report::{Family, NodeReport};

use super::Simulator;
use super::clock::Clock;
use super::frames::Tag;
use super::machine::Power;

/// The readings that an agent takes its proofs from.
const PROOF_SOURCES: [Family; 11] = [
    Family::GuestPorts,
    Family::GuestTraffic,
    Family::Filters,
    Family::Links,
    Family::Bonds,
    Family::Bridges,
    Family::Ovs,
    Family::Routes,
    Family::Lldp,
    Family::Power,
    Family::Corosync,
];
const AGEING_MS: u64 = Bridge::AGEING.as_secs().cast_unsigned() * 1_000;

/// The number of stations whose frames arrive on each port of a bridge, with each tag.
pub(super) type Senders = BTreeMap<(String, Tag), u32>;

/// The forwarding tables of one node's bridges. Each station sends all the time.
#[derive(Debug, Clone, Default)]
pub(super) struct Learnt {
    pub(super) rows: BTreeMap<(String, Tag), LearntRow>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct LearntRow {
    pub(super) addresses: u32,
    pub(super) silence: Silence,
    /// When the last frame arrived, unless more are coming.
    last_frame_ms: Option<u64>,
}

impl Learnt {
    /// Takes over the stations that are heard from now on. A port without a link forgets all at once.
    pub(super) fn hear(
        &mut self,
        senders: Senders,
        has_link: impl Fn(&str) -> bool,
        clock: &Clock,
    ) {
        self.rows
            .retain(|(port, _), _| has_link(port) && !clock.is_instant);
        for row in self.rows.values_mut() {
            row.last_frame_ms.get_or_insert(clock.now_ms);
        }

        for (place, addresses) in senders {
            let row = LearntRow {
                addresses,
                silence: Silence::None,
                last_frame_ms: None,
            };
            self.rows.insert(place, row);
        }
    }

    /// Ages the rows. Returns whether any has changed.
    fn age(&mut self, clock: &mut Clock) -> bool {
        let mut has_changed = false;
        self.rows.retain(|_, row| {
            let Some(last_ms) = row.last_frame_ms else {
                return true;
            };

            for step_s in [Silence::SHORT_S, Silence::LONG_S] {
                if clock.is_due(last_ms + step_s * 1_000) && row.silence < Silence::of(step_s) {
                    row.silence = Silence::of(step_s);
                    has_changed = true;
                }
            }
            !clock.is_due(last_ms + AGEING_MS)
        });
        has_changed
    }
}

impl Simulator {
    /// Ages what the bridges have learnt, and lets the agents remember what they see.
    pub(super) fn update_proofs(&mut self, was_rewired: bool) -> Result<()> {
        let takeover_ms = TAKEOVER.as_secs().cast_unsigned() * 1_000;
        if was_rewired {
            self.proofs_due_ms = Some(self.clock.now_ms + takeover_ms);
        }

        let mut is_due = was_rewired | self.clock.expires(&mut self.proofs_due_ms);
        for machine in self.machines.values_mut() {
            is_due |= machine.learnt.age(&mut self.clock);
        }
        if is_due {
            self.remember_proofs(&[0])?;
        }
        Ok(())
    }

    /// Gives the agents the proofs that they would have collected before the simulation began.
    pub(super) fn remember_earlier_proofs(&mut self) -> Result<()> {
        for machine in self.machines.values_mut() {
            machine.proofs = ProofMemory::default();
        }
        self.proofs_due_ms = None;
        self.remember_proofs(&[-TAKEOVER.as_secs() * 1_000, 0])
    }

    /// Shows each running agent the present state, as if at these offsets from now.
    fn remember_proofs(&mut self, offsets_ms: &[i64]) -> Result<()> {
        for node in self.site.nodes() {
            let machine = self.machine(node)?;
            if machine.power != Power::Running || !machine.runs_agent {
                continue;
            }

            let mut report = NodeReport::never_heard();
            for family in PROOF_SOURCES {
                report.replace(self.read(node, family)?);
            }
            for offset_ms in offsets_ms {
                let at = self
                    .clock
                    .timestamp(self.clock.now_ms.cast_signed() + offset_ms);
                self.machine_mut(node)?.proofs.update(&report, at);
            }
        }
        Ok(())
    }
}
