//! Describes changes of the power state, and shutdowns that systemd-logind announces or cancels.

use crate::change::{Change, differences};
use crate::power::{AnnouncedShutdown, Power, ShutdownKind};
use crate::report::Family;

pub(super) fn changes(before: &Power, after: &Power) -> Vec<Change> {
    let mut sentences = Vec::new();
    if before.state != after.state {
        sentences.push(format!("the node is {}", after.state));
    }
    match (&before.announced, &after.announced) {
        (None, Some(announced)) => {
            sentences.push(format!("somebody asked for {}", what(announced)));
        }
        (Some(announced), None) => {
            sentences.push(format!("{} was cancelled", what(announced)));
        }
        _ => {}
    }
    let found = differences(before, after, &[]);
    let change = |sentence| Change::new(Family::Power, "power", sentence).with(found.clone());
    sentences.into_iter().map(change).collect()
}

fn what(announced: &AnnouncedShutdown) -> &'static str {
    match announced.mode.as_ref().map(ShutdownKind::from_mode) {
        Some(ShutdownKind::Reboot) => "a reboot",
        Some(ShutdownKind::Shutdown | ShutdownKind::Unknown) | None => "a shutdown",
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use jiff::Timestamp;

    use crate::change::changes;
    use crate::power::{AnnouncedShutdown, Power, PowerState, ShutdownMode};
    use crate::reading::Reading;
    use crate::report::Fact;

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
    fn describes_announced_and_cancelled_shutdown() {
        let running = Power {
            state: PowerState::Running,
            ..Power::default()
        };
        let mut going = running.clone();
        going.announce(Some(AnnouncedShutdown {
            at: Timestamp::UNIX_EPOCH,
            mode: Some(ShutdownMode::Reboot),
        }));
        expect![[r#"
            the node is shutting down
            somebody asked for a reboot"#]]
        .assert_eq(&sentences(&running, &going).join("\n"));
        expect![[r#"
            the node is running
            a reboot was cancelled"#]]
        .assert_eq(&sentences(&going, &running).join("\n"));
    }
}
