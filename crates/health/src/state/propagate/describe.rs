//! Gives a finding its news and its evidence, once its consequences are known.

use super::Spread;
use crate::element::Element;
use crate::fault::{Kind, LinkFault, OwnFault};
use crate::state::{Finding, Health, Prediction};
use crate::words::{self, Loss, News, Words};

impl Health<'_> {
    pub(super) fn describe(&self, spread: Spread<'_>) -> Finding {
        let Spread {
            fault, mut found, ..
        } = spread;
        let Words {
            mut news,
            evidence,
            readings,
            recovery,
            ..
        } = words::describe(&self.world, fault);
        if !spread.together_with.is_empty() {
            news.cause = words::with_further_ports(&news.cause, &spread.together_with);
        }

        // The words of a storage and of a guest's card name the loss themselves.
        if news.loss == Loss::Nothing
            && !matches!(fault.kind, Kind::Storage(_) | Kind::Card(_))
            && let Some(harm) = words::harm_to_needs(&spread.lost_needs, &spread.impaired_needs)
        {
            (news.loss, news.harm) = harm;
        }
        found.news = News {
            hurt: found.news.hurt,
            ..news
        };
        found.prediction = Prediction::of(&spread.resets, found.news.clone());
        words::announce_resets(&mut found.news, &spread.resets);
        // The reminders can name people, so they stay out of the stored news.
        if let Kind::Own(OwnFault::Renewals(reminders)) = &fault.kind {
            found.remarks.clone_from(reminders);
        }
        found.recovery = recovery;

        for (node, family, words) in readings {
            found = found.with_evidence(&node, family, words);
        }
        // The words describe the first reading of each node. Others are only compared with a port.
        for (node, family) in &fault.witnesses {
            let is_peer = fault.at.interface().is_some_and(|(owner, _)| owner != node);
            if is_peer || evidence.is_empty() || found.reporters().contains(node) {
                found.other_inputs.push((node.clone(), *family));
                continue;
            }
            for reading in &evidence {
                found = found.with_evidence(node, *family, reading);
            }
        }

        if let Kind::Link(link) = &fault.kind {
            self.remember_switch_ports(link, &mut found);
        }
        found
    }

    /// A port without a link has no LLDP, so a collector that restarts cannot learn its switch port again.
    fn remember_switch_ports(&self, fault: &LinkFault, found: &mut Finding) {
        let Element::Iface(node, interface) = &found.subject else {
            return;
        };

        for port in fault.ports().into_iter().chain([interface]) {
            let past = self.world.cluster.past(node).port(port);
            if past.chassis.as_ref().is_some_and(|it| it.port.is_some()) {
                let switch = past.remembered_switch(port);
                found.remembered.insert((node.clone(), switch));
            }
        }
    }
}
