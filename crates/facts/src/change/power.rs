//! Describes changes of the power state.

use crate::change::{Change, differences};
use crate::report::Family;
use crate::system::power::{Power, PowerState, ShutdownKind};

pub(super) fn changes(before: &Power, after: &Power) -> Vec<Change> {
    if before.state == after.state {
        return Vec::new();
    }

    let mut sentence = format!("the node is {}", after.state);
    if after.state == PowerState::ShuttingDown && after.shutdown_kind() == ShutdownKind::Reboot {
        sentence.push_str(" for a reboot");
    }
    let change = Change::new(Family::Power, "power", sentence);
    vec![change.with_differences(differences(before, after, &[]))]
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use jiff::Timestamp;

    use crate::change::changes;
    use crate::report::Fact;
    use crate::report::reading::Reading;
    use crate::system::power::{Power, PowerState, ScheduledShutdown, ShutdownMode};

    fn sentences(before: &Power, after: &Power) -> Vec<String> {
        let fact = |power: &Power| {
            Fact::Power(Reading::Known {
                value: power.clone(),
                at: Timestamp::UNIX_EPOCH,
                problems: Vec::new(),
            })
        };
        let found = changes(&fact(before), &fact(after)).into_iter();
        found.map(|change| change.sentence).collect()
    }

    #[test]
    fn describes_reboot_and_its_cancellation() {
        let running = Power {
            state: PowerState::Running,
            ..Power::default()
        };
        let going = Power {
            state: PowerState::ShuttingDown,
            scheduled: Some(ScheduledShutdown {
                mode: Some(ShutdownMode::Reboot),
                ..ScheduledShutdown::default()
            }),
            ..Power::default()
        };
        expect!["the node is shutting down for a reboot"]
            .assert_eq(&sentences(&running, &going).join("\n"));
        expect!["the node is running"].assert_eq(&sentences(&going, &running).join("\n"));
    }
}
