//! One measurement of a path, and what its counts of packets are worth.

use facts::name::IfaceName;
use facts::network::active_tests::Delivery;

use crate::topology::tested::End;

/// TCP hardly gets anything through from this share of lost packets. This share and the next are
/// judgements.
const HEAVY_LOSS: f64 = 0.1;
/// The share of packets that a healthy path can lose.
const STRAY_LOSS: f64 = 0.001;

/// The frames that a path drops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    All,
    /// A part of the frames of any size.
    Some,
    /// Those with a payload of this size. Small ones pass.
    Large(u32),
}

/// The result of the tests from one endpoint to another.
#[derive(Debug, Clone)]
pub(crate) struct Probe<P = End> {
    pub from: P,
    pub to: P,
    pub bytes: u32,
    pub delivery: Delivery,
    pub is_recent: bool,
    /// False if a firewall can explain that all packets are lost.
    pub is_certain: bool,
    /// Whether enough packets have passed to rule out a partial loss.
    pub is_clean: bool,
    /// Whether each packet is answered, so that a loss in either direction counts.
    pub is_round_trip: bool,
    pub figures: Figures,
    pub overlay: Option<IfaceName>,
}

/// The measurements of some failed probes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Figures {
    /// The largest packet that passes, if larger ones are lost.
    pub largest_bytes: Option<u32>,
    pub sample: Sample,
    /// The number of short outages, if the path loses nothing between them.
    pub stalls: u32,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sample {
    pub sent: u32,
    pub lost: u32,
}

impl<P> Probe<P> {
    pub(crate) fn new(from: P, to: P, delivery: Delivery) -> Self {
        Self {
            from,
            to,
            bytes: 0,
            delivery,
            is_recent: true,
            is_certain: true,
            is_clean: false,
            is_round_trip: false,
            figures: Figures::default(),
            overlay: None,
        }
    }

    pub(crate) fn endpoints(&self) -> [&P; 2] {
        [&self.from, &self.to]
    }

    /// Whether this test delivered the frames that `loss` would drop. `None` if it does not show
    /// that.
    pub(crate) fn passes(&self, loss: Loss) -> Option<bool> {
        match (loss, self.delivery) {
            (Loss::All, delivery) => Some(delivery != Delivery::Lost),
            (Loss::Some, Delivery::Lossy) => Some(false),
            (Loss::Some, Delivery::Passed | Delivery::SmallOnly) if self.is_clean => Some(true),
            (Loss::Large(bytes), Delivery::Passed | Delivery::Lossy) if self.bytes >= bytes => {
                Some(true)
            }
            (Loss::Large(bytes), Delivery::SmallOnly) if self.bytes <= bytes => Some(false),
            (Loss::Some | Loss::Large(_), _) => None,
        }
    }
}

impl Figures {
    /// Whether the loss is heavy beyond doubt. A stall takes all packets of a round together, so
    /// their number says little.
    pub fn is_heavy_loss(self) -> bool {
        self.stalls == 0 && self.sample.least_share() >= HEAVY_LOSS
    }

    pub fn loss_percent(self) -> u32 {
        match self.sample.lost {
            0 => 0,
            _ => ((self.sample.permille() + 5) / 10).max(1),
        }
    }

    /// Keeps the smaller packet size, and adds up the packets.
    pub fn merge(&mut self, other: Self) {
        self.largest_bytes = self
            .largest_bytes
            .into_iter()
            .chain(other.largest_bytes)
            .min();
        self.sample.add(other.sample);
        self.stalls = self.stalls.max(other.stalls);
    }
}

impl Sample {
    /// Creates the sample of a source that reports only a share.
    pub(crate) fn of_permille(permille: u32) -> Self {
        Self {
            sent: 1_000,
            lost: permille.min(1_000),
        }
    }

    /// Like [`Self::of_permille`], but empty if no share is reported.
    pub(crate) fn of_reported(permille: Option<u32>) -> Self {
        permille.map(Self::of_permille).unwrap_or_default()
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.sent = self.sent.saturating_add(other.sent);
        self.lost = self.lost.saturating_add(other.lost.min(other.sent));
    }

    pub fn permille(self) -> u32 {
        let permille = u64::from(self.lost) * 1_000 / u64::from(self.sent.max(1));
        u32::try_from(permille).unwrap_or(1_000)
    }

    fn share(self) -> f64 {
        f64::from(self.lost) / f64::from(self.sent.max(1))
    }

    /// Returns the share that the path loses at least: the measured one, less two standard errors.
    /// Five lost packets of 23 can be chance, and must not make a fault critical (test
    /// `small_sample_proves_no_heavy_loss`).
    fn least_share(self) -> f64 {
        let share = self.share();
        share - 2.0 * (share * (1.0 - share) / f64::from(self.sent.max(1))).sqrt()
    }

    /// Returns how much likelier these counts are on a path that is as bad as `bad` than on a healthy
    /// one, as a natural logarithm. It is near zero for a sample that is too small to tell.
    pub(crate) fn evidence_of(self, bad: Self) -> f64 {
        let share = bad.share().clamp(2.0 * STRAY_LOSS, 0.9);
        let passed = f64::from(self.sent.saturating_sub(self.lost));
        f64::from(self.lost) * (share / STRAY_LOSS).ln()
            + passed * ((1.0 - share) / (1.0 - STRAY_LOSS)).ln()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_sample_proves_no_heavy_loss() {
        for (sent, lost, is_heavy) in [
            (23, 5, false),
            (230, 50, true),
            (5_000, 490, false),
            (0, 0, false),
        ] {
            let figures = Figures {
                sample: Sample { sent, lost },
                ..Figures::default()
            };
            assert_eq!(figures.is_heavy_loss(), is_heavy, "{lost} of {sent}");
        }
    }

    #[test]
    fn large_sample_outweighs_a_small_one() {
        let mut pooled = Sample { sent: 23, lost: 5 };
        pooled.add(Sample {
            sent: 1_000,
            lost: 97,
        });
        assert_eq!(pooled.permille(), 99);
    }
}
