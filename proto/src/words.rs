//! Words for messages that the terminal and the page both show.

use facts::name_list::listed;

use crate::v1::{Incident, Lease};

impl Lease {
    /// Whether it still keeps other maintenance back.
    pub fn is_held(&self) -> bool {
        !matches!(self.state.as_str(), "ended" | "broken")
    }

    /// `pve-01, pve-02`, `switch sw-a`
    pub fn target(&self) -> String {
        match self.switch.as_str() {
            "" => listed(&self.nodes),
            switch => format!("switch {switch}"),
        }
    }

    /// How far it is, with its owner's last note or the reason for its end.
    pub fn progress(&self) -> String {
        let state = match self.state.as_str() {
            "granted" => "It is still up",
            "withdrawn" => "No longer safe, do not take it down",
            "departed" => "It is down",
            "back" => "It is back, but not healthy yet",
            "settled" => "It is back and healthy",
            "ended" | "broken" => "Finished",
            other => other,
        };
        match self.words.as_str() {
            "" => state.to_owned(),
            words => format!("{state}: {words}"),
        }
    }
}

impl Incident {
    /// Whether it is open, and fresh data no longer shows it.
    pub fn is_recovering(&self) -> bool {
        !self.recovery.is_empty()
    }

    /// Why it is open although its rule does not find it now.
    pub fn why_not_found(&self) -> Option<&'static str> {
        let words = if self.is_recovering() {
            "The fault is no longer seen. Wait: the incident closes once that is stable, usually after 30 s."
        } else {
            "Not confirmed now: the fault is changing, or data is missing. Look again in a minute."
        };
        (self.closed_unix_ms.is_none() && !self.is_found).then_some(words)
    }
}
