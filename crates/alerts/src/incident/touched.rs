//! Everything that a fault has ever touched, so that the history of a guest or a switch finds it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use health::element::Element;
use health::state::HurtGuest;
use judge::finding::Finding;

/// The limit of elements, and that of guests, which are stored with one fault.
const MAX_TOUCHED: usize = 500;

/// The elements and guests that a fault has touched at any time. It only grows.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Touched {
    pub elements: BTreeSet<Element>,
    /// Each guest with the worst harm that it had, the worst first.
    pub guests: Vec<HurtGuest>,
}

impl Touched {
    pub(super) fn add(&mut self, finding: &Finding) {
        let nodes = Vec::from_iter(finding.nodes.iter().cloned().map(Element::Node));
        let places = nodes.iter().chain(&finding.suspects);
        for element in places.chain(&finding.shows_at).chain(&finding.effects) {
            if self.elements.len() == MAX_TOUCHED {
                break;
            }
            // A corosync network has a connection for each pair of nodes.
            self.elements.insert(match element {
                Element::Knet { link, .. } => Element::Network(*link),
                other => other.clone(),
            });
        }

        HurtGuest::add_to(&mut self.guests, &finding.text.hurt);
        self.guests.truncate(MAX_TOUCHED);
    }
}
