//! Everything that a finding has ever touched, so that the history of a guest or a switch finds it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use health::element::Element;
use health::state::{HurtGuest, Stake};
use judge::finding::Finding;

/// The limit of elements, and that of guests, which are stored with one finding.
const MAX_TOUCHED: usize = 500;
/// The limit of guests that are stored only by their number. It bounds a stored row, and is above the
/// 3,000 guests of the benchmarks. Beyond it, the past of the guests with the highest numbers omits the
/// finding; alerts and verdicts do not use this list.
const MAX_TROUBLED: usize = 5_000;

/// The elements and guests that a finding has touched at any time. It only grows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Touched {
    pub elements: BTreeSet<Element>,
    /// Each guest with the worst harm that it had, the worst first.
    pub guests: Vec<HurtGuest>,
    /// The guests whose network or storage was impaired.
    pub troubled_guests: BTreeSet<u32>,
}

impl Touched {
    pub(super) fn add(&mut self, finding: &Finding) {
        let mut affected = Vec::from_iter(finding.nodes.iter().cloned().map(Element::Node));
        // The effects have only what is lost, and not the paths that are impaired.
        for stake in finding.stakes.keys() {
            if let Stake::Need(node, purpose) = stake {
                affected.push(Element::Need(node.clone(), purpose.clone()));
            }
        }

        let places = affected.iter().chain(&finding.suspects);
        for element in places.chain(finding.shows_at()).chain(&finding.effects) {
            if self.elements.len() == MAX_TOUCHED {
                break;
            }
            // A corosync network has a connection for each pair of nodes.
            self.elements.insert(match element {
                Element::Knet { link, .. } => Element::Network(*link),
                other => other.clone(),
            });
        }

        HurtGuest::add_to(&mut self.guests, &finding.news.hurt);
        self.guests.truncate(MAX_TOUCHED);

        self.troubled_guests.extend(&finding.troubled_guests);
        while self.troubled_guests.len() > MAX_TROUBLED {
            self.troubled_guests.pop_last();
        }
    }
}

#[cfg(test)]
mod tests {
    use health::element::purpose::Purpose;
    use health::state::State;
    use judge::finding::Severity;
    use judge::testing::name;

    use super::*;

    #[test]
    fn impaired_storage_and_its_guests_are_touched() {
        let (node, nas) = (name("pve-06"), Purpose::Storage("nas".to_owned()));
        let mut finding = Finding::new(Severity::Warning, Element::Cluster, "small MTU");
        let stake = Stake::Need(node.clone(), nas.clone());
        finding.stakes.insert(stake, State::Degraded);
        finding.troubled_guests.insert(601);

        let mut touched = Touched::default();
        touched.add(&finding);
        assert!(touched.elements.contains(&Element::Need(node, nas)));
        assert!(touched.troubled_guests.contains(&601));
    }
}
