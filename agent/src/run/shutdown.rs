//! Stores logind's shutdown announcement on disk and sends it to the collector, while the network
//! is still up and before the agent is stopped.

use facts::power::{AnnouncedShutdown, Power};
use facts::reading::{Problem, Reading};
use facts::report::{Fact, NodeReport};
use jiff::Timestamp;
use tokio::sync::oneshot;

use super::hub::HubEvent;
use crate::clock::boottime_ms;
use crate::logind::LogindEvent;

/// The shutdown that logind announced, until it is cancelled.
#[derive(Debug, Default)]
pub(super) struct ShutdownWatch {
    announced: Option<AnnouncedShutdown>,
    blind_spot: Option<String>,
}

/// An event, and an optional channel to notify once it is reported.
#[derive(Debug)]
pub(super) struct UrgentEvent {
    pub(super) news: HubEvent,
    pub(super) reported: Option<oneshot::Sender<()>>,
}

impl ShutdownWatch {
    /// Applies a logind event and returns the event to publish, if any.
    pub(super) fn take(&mut self, event: LogindEvent, report: &NodeReport) -> Option<UrgentEvent> {
        match event {
            LogindEvent::Watching => {
                self.blind_spot = None;
                // logind grants a lock only if no shutdown is in progress, so a cancellation may
                // have been missed.
                self.announced.take()?;
                let news = self.news(report);
                Some(UrgentEvent {
                    news,
                    reported: None,
                })
            }
            LogindEvent::Blind(why) => {
                if self.blind_spot.as_ref() != Some(&why) {
                    tracing::warn!("{why}");
                }
                self.blind_spot = Some(why);
                None
            }
            LogindEvent::GoingDown {
                announced,
                reported,
            } => {
                tracing::info!("systemd-logind announced that this node goes down");
                self.announced = Some(announced);
                let news = self.news(report);
                let reported = Some(reported);
                Some(UrgentEvent { news, reported })
            }
            LogindEvent::TakenBack => {
                tracing::info!("systemd-logind cancelled the shutdown of this node");
                self.announced = None;
                let news = self.news(report);
                Some(UrgentEvent {
                    news,
                    reported: None,
                })
            }
        }
    }

    /// Combines the last power reading with the current announcement.
    fn news(&self, report: &NodeReport) -> HubEvent {
        let power = match &report.power {
            Reading::NeverHeard | Reading::Absent => known(Power::default(), Vec::new()),
            power => power.clone(),
        };
        let mut fact = Fact::Power(power);
        self.complete(&mut fact);
        HubEvent::Fact {
            fact: Box::new(fact),
            noticed: None,
            began_boottime_ms: boottime_ms(),
            at: Timestamp::now(),
        }
    }

    /// Adds logind's state to a reading: an announced shutdown, or a warning that shutdowns cannot
    /// be observed.
    pub(super) fn complete(&self, fact: &mut Fact) {
        match fact {
            Fact::Agent(Reading::Known { value, .. }) => {
                value.blind_spots.extend(self.blind_spot.clone());
            }
            Fact::Power(Reading::Known { value, .. }) => value.announce(self.announced.clone()),
            // systemd soon stops answering during a shutdown, but the announcement still holds.
            Fact::Power(Reading::Failed(error)) if self.announced.is_some() => {
                let mut power = Power::default();
                power.announce(self.announced.clone());
                let problem = Problem::whole("systemd", error.to_string());
                *fact = Fact::Power(known(power, vec![problem]));
            }
            _ => {}
        }
    }
}

fn known(value: Power, problems: Vec<Problem>) -> Reading<Power> {
    Reading::Known {
        value,
        at: Timestamp::now(),
        problems,
    }
}

#[cfg(test)]
mod tests {
    use facts::power::{PowerState, ShutdownMode, SystemState, SystemdState};

    use super::*;

    fn running() -> NodeReport {
        let mut report = NodeReport::never_heard();
        let systemd = SystemdState {
            state: Some(SystemState::Running),
            ..SystemdState::default()
        };
        let power = Power {
            state: PowerState::Running,
            systemd: Some(systemd),
            ..Power::default()
        };
        report.power = known(power, Vec::new());
        report
    }

    fn going_down() -> LogindEvent {
        LogindEvent::GoingDown {
            announced: AnnouncedShutdown {
                at: Timestamp::UNIX_EPOCH,
                mode: Some(ShutdownMode::Reboot),
            },
            reported: oneshot::channel().0,
        }
    }

    fn state(fact: &Fact) -> PowerState {
        match fact {
            Fact::Power(power) => power.known().unwrap().state,
            _ => panic!("not of power"),
        }
    }

    fn fact_after(shutdown: &mut ShutdownWatch, event: LogindEvent, report: &NodeReport) -> Fact {
        match shutdown.take(event, report).unwrap().news {
            HubEvent::Fact { fact, .. } => *fact,
            HubEvent::Event { .. } => panic!("no fact"),
        }
    }

    #[test]
    fn announced_shutdown_is_reported_until_it_is_cancelled() {
        let (mut shutdown, mut report) = (ShutdownWatch::default(), running());
        let fact = fact_after(&mut shutdown, going_down(), &report);
        assert_eq!(state(&fact), PowerState::ShuttingDown);
        report.replace(fact);
        // systemd is queried again and reports "running", or does not answer.
        let mut asked = Fact::Power(running().power);
        shutdown.complete(&mut asked);
        assert_eq!(state(&asked), PowerState::ShuttingDown);
        let error = facts::read_error::ReadError::timeout("it did not answer");
        let mut mute = Fact::Power(Reading::Failed(error));
        shutdown.complete(&mut mute);
        assert_eq!(state(&mute), PowerState::ShuttingDown);

        let fact = fact_after(&mut shutdown, LogindEvent::TakenBack, &report);
        assert_eq!(state(&fact), PowerState::Running);
    }

    #[test]
    fn shutdown_is_reported_without_a_prior_reading() {
        let never = NodeReport::never_heard();
        let fact = fact_after(&mut ShutdownWatch::default(), going_down(), &never);
        assert_eq!(state(&fact), PowerState::ShuttingDown);
    }

    #[test]
    fn missing_logind_is_reported_as_a_monitoring_gap() {
        let (mut shutdown, report) = (ShutdownWatch::default(), running());
        let spots = |shutdown: &ShutdownWatch| {
            let value = facts::agent::Agent::default();
            let (at, problems) = (Timestamp::now(), Vec::new());
            let mut fact = Fact::Agent(Reading::Known {
                value,
                at,
                problems,
            });
            shutdown.complete(&mut fact);
            match fact {
                Fact::Agent(agent) => agent.known().unwrap().blind_spots.clone(),
                _ => panic!("not of the agent"),
            }
        };
        let blind = LogindEvent::Blind("There is none.".to_owned());
        assert!(shutdown.take(blind, &report).is_none());
        assert_eq!(spots(&shutdown), ["There is none."]);
        assert!(shutdown.take(LogindEvent::Watching, &report).is_none());
        assert!(spots(&shutdown).is_empty());
    }
}
