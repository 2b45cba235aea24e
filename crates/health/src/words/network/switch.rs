//! The words for a switch that fails.

use facts::name::first_few;
use facts::report::Family;
use facts::text::counted;

use crate::element::Element;
use crate::fault::{SwitchFault, SwitchSymptom};
use crate::words::quorum::{NO_FORCED_QUORUM, NO_QUORUM};
use crate::words::{Loss, Words};
use crate::world::PortSignal;

/// The number of ports that stand for a switch without a name.
const MAX_NAMED: usize = 2;

pub(super) fn describe(switch: &Element, fault: &SwitchFault) -> Words {
    let mut words = Words::new(symptom(switch, fault));
    if fault.symptom == SwitchSymptom::NodesSilent {
        words = words.seen("its agent stopped reporting");
    }
    for ((node, port), signal) in &fault.ports {
        let (family, state) = match signal {
            PortSignal::NoCarrier(_) => (Family::Links, "no carrier"),
            PortSignal::NoLacp => (Family::Bonds, "LACP is not answered"),
            PortSignal::Up => (Family::Links, "carrier, at the same switch"),
            PortSignal::Silent => continue,
        };
        words = words.seen_on(node, family, format!("{port}: {state}"));
    }

    words = words.recovers_as(format!("{switch} is back"));
    words = match fault.symptom {
        SwitchSymptom::Unidentified => words
            .recovers_as("the links are back")
            .look("Check the power of their switch."),
        SwitchSymptom::SomeLinksLost { .. }
        | SwitchSymptom::Flaps
        | SwitchSymptom::LacpUnanswered => {
            words.look(format!("Look at the console and the log of {switch}."))
        }
        SwitchSymptom::AllLinksLost | SwitchSymptom::MostLinksLost | SwitchSymptom::NodesSilent => {
            words.look(format!("Check the power of {switch}."))
        }
    };

    match fault.has_no_quorum {
        true => words
            .harm(Loss::Quorum, NO_QUORUM)
            .caution(NO_FORCED_QUORUM),
        false => words,
    }
}

fn symptom(switch: &Element, fault: &SwitchFault) -> String {
    let mut lost = Vec::new();
    for ((node, port), signal) in &fault.ports {
        if !matches!(signal, PortSignal::Silent) {
            lost.push(format!("{node} {port}"));
        }
    }

    match &fault.symptom {
        SwitchSymptom::AllLinksLost => format!("{switch} is down"),
        SwitchSymptom::MostLinksLost => format!("{switch} seems to be down"),
        SwitchSymptom::LacpUnanswered => {
            format!("{switch} passes no traffic, though its links are up")
        }
        SwitchSymptom::NodesSilent => format!("{switch} or its rack is down"),
        SwitchSymptom::Flaps => format!("{switch} loses its links again and again"),
        SwitchSymptom::SomeLinksLost { of } => {
            format!(
                "{switch} lost {} of {} at once",
                lost.len(),
                counted(*of, "port")
            )
        }
        SwitchSymptom::Unidentified => format!("{} lost link together", first_few(lost, MAX_NAMED)),
    }
}
