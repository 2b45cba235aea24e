//! The text of a verdict's reason, or of an entry of `doctor`. Problems and alerts have
//! [`News`] instead.
//!
//! Names of people, and whatever they typed, are only ever in an [`Attribution`].

use std::fmt;

use health::element::Element;
use health::state::{Finding, Guest, HurtGuest, Severity};
use health::words::{News, describe_guests};
use serde::{Deserialize, Serialize};

pub use health::words::{Attribution, PersonAction, exact_time, set_time_zone};

/// `Display` gives `title: details`, without people. [`Text::attributed`] adds them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Text {
    /// The fault or other news, in about twelve words at most. It makes sense alone.
    pub headline: String,
    /// Numbers, lists and consequences, each complete in itself.
    #[serde(default)]
    pub clauses: Vec<String>,
    pub people: Vec<Attribution>,
    /// The guests that suffer from the fault now, the worst first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hurt: Vec<HurtGuest>,
}

impl Text {
    pub fn new(headline: impl Into<String>, detail: impl Into<String>) -> Self {
        let text = Self {
            headline: headline.into(),
            ..Self::default()
        };
        text.and(&detail.into())
    }

    pub fn from_clauses(headline: impl Into<String>, clauses: Vec<String>) -> Self {
        Self {
            headline: headline.into(),
            clauses,
            ..Self::default()
        }
    }

    /// Appends a clause, unless it is empty.
    #[must_use]
    pub fn and(mut self, clause: &str) -> Self {
        if !clause.is_empty() {
            self.clauses.push(clause.to_owned());
        }
        self
    }

    /// The clauses as one line.
    pub fn detail(&self) -> String {
        self.clauses.join("; ")
    }

    /// Adds the people who are responsible, such as the owner of a maintenance.
    #[must_use]
    pub fn by(mut self, people: impl IntoIterator<Item = Attribution>) -> Self {
        self.people.extend(people);
        self
    }

    /// Returns a text with the given headline, and with this text's title and details below it.
    #[must_use]
    pub fn under(&self, headline: impl Into<String>) -> Self {
        let lines = [vec![self.title()], self.detail_lines()].concat();
        Self::from_clauses(headline, lines).by(self.people.clone())
    }

    /// Makes a finding of it, with the clauses as remarks.
    pub(crate) fn into_finding(self, severity: Severity, subject: Element) -> Finding {
        let news = News {
            people: self.people,
            ..self.headline.into()
        };
        Finding {
            remarks: self.clauses,
            ..Finding::new(severity, subject, news)
        }
    }

    /// Adds hurt guests. Each guest is listed once, with its worst harm.
    pub fn add_hurt(&mut self, more: &[HurtGuest]) {
        HurtGuest::add_to(&mut self.hurt, more);
    }

    /// The consequence, then the headline: `VM 402 "db" has no network: vmbr0 of pve-04 is down`.
    pub fn title(&self) -> String {
        match self.hurt_guests_by_harm().next() {
            Some(worst) => format!("{}: {}", describe_guests(worst), self.headline),
            None => self.headline.clone(),
        }
    }

    /// The [`Self::detail_lines`] as one line.
    pub fn details(&self) -> String {
        self.detail_lines().join("; ")
    }

    /// The clauses, then the guests that the title only counts or leaves out.
    pub fn detail_lines(&self) -> Vec<String> {
        let mut clauses = self.clauses.clone();
        for (index, group) in self.hurt_guests_by_harm().enumerate() {
            let names = Guest::name_some(group.iter().map(|hurt| &hurt.guest));
            match (index, group.len()) {
                (0, 1) => {}
                (0, _) => clauses.push(format!("affects {names}")),
                (_, 1) => clauses.push(describe_guests(group)),
                (_, _) => clauses.push(format!("{} ({names})", describe_guests(group))),
            }
        }
        clauses
    }

    /// Everything in one line: `title: details; begun by anna (new kernel)`.
    pub fn attributed(&self) -> String {
        Self::from_clauses(self.title(), self.body_lines()).to_string()
    }

    /// Returns the details and the people, for views that show the title separately.
    pub fn body_lines(&self) -> Vec<String> {
        let mut lines = self.detail_lines();
        lines.extend(self.people.iter().map(ToString::to_string));
        lines
    }

    fn hurt_guests_by_harm(&self) -> impl Iterator<Item = &[HurtGuest]> {
        self.hurt.chunk_by(|first, next| first.harm == next.harm)
    }
}

/// Returns the step of a finding, for a list of them.
pub fn steps_of(found: &Finding) -> Vec<String> {
    Vec::from_iter(Some(found.news.step_line()).filter(|step| !step.is_empty()))
}

impl From<&Finding> for Text {
    fn from(found: &Finding) -> Self {
        let news = &found.news;
        let other = match news.headline() == news.cause {
            true => &news.harm,
            false => &news.cause,
        };
        let mut text = Self::new(news.headline(), other).by(news.people.clone());
        text.clauses.extend_from_slice(&found.remarks);
        text.hurt.clone_from(&news.hurt);
        text
    }
}

/// Converts a string into a text that has only a headline.
impl From<String> for Text {
    fn from(headline: String) -> Self {
        Self::new(headline, "")
    }
}

impl From<&str> for Text {
    fn from(headline: &str) -> Self {
        Self::new(headline, "")
    }
}

impl fmt::Display for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.details().as_str() {
            "" => f.write_str(&self.title()),
            details => write!(f, "{}: {details}", self.title()),
        }
    }
}

/// Formats milliseconds as `42 s`, `7 min`, `3 h 5 min` or `2 d 4 h`.
pub fn format_duration(ms: i64) -> String {
    let seconds = ms.max(0) / 1_000;
    let (minutes, hours, days) = (seconds / 60, seconds / 3_600, seconds / 86_400);
    match (days, hours, minutes) {
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, minutes) => format!("{hours} h {} min", minutes % 60),
        (days, hours, _) => format!("{days} d {} h", hours % 24),
    }
}

/// The steps of a remedy as lines. They are numbered if there are several.
pub fn numbered(steps: &[String]) -> Vec<String> {
    if steps.len() == 1 {
        return steps.to_vec();
    }
    let lines = (1..).zip(steps);
    lines
        .map(|(number, step)| format!("{number}. {step}"))
        .collect()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use facts::proxmox::guests::{GuestConfig, GuestKind};

    use health::state::Harm;

    use super::*;
    use crate::testing::name;

    fn hurt(id: u32, guest_name: &str, harm: Harm) -> HurtGuest {
        let report = facts::proxmox::guests::Guest {
            id,
            kind: GuestKind::Machine,
            running: Some(true),
            config: Some(GuestConfig {
                name: Some(guest_name.to_owned()),
                ..GuestConfig::default()
            }),
        };
        let guest = Guest::new(&name("pve-04"), &report);
        HurtGuest { harm, guest }
    }

    fn text(guests: &[HurtGuest]) -> Text {
        let mut text = Text::new("switch sw-a is down", "8 ports lost link");
        text.add_hurt(guests);
        text
    }

    #[test]
    fn consequence_comes_first() {
        let db = [hurt(402, "db", Harm::NoNetwork)];
        expect![[r#"VM 402 "db" has no network: switch sw-a is down: 8 ports lost link"#]]
            .assert_eq(&text(&db).to_string());

        let mut many = Vec::from_iter((101..=132).map(|id| hurt(id, "web", Harm::Storage)));
        many.extend(db);
        expect![[r#"32 guests on pve-04 lost storage: switch sw-a is down: 8 ports lost link; affects VM 101 "web", VM 102 "web", VM 103 "web" and 29 more; VM 402 "db" has no network"#]]
            .assert_eq(&text(&many).to_string());
    }

    #[test]
    fn hostile_guest_name_is_defused() {
        let hostile = format!("\"`rm`\n<b>@all\u{202e}{}", "x".repeat(500));
        let title = text(&[hurt(402, &hostile, Harm::StorageAndNetwork)]).title();
        expect![[
            r#"VM 402 "??rm???b??all?xxxxxx…" lost storage and network: switch sw-a is down"#
        ]]
        .assert_eq(&title);
        assert!(title.chars().position(|letter| letter == ':') < Some(60));
    }

    #[test]
    fn people_are_printed_by_attributed_but_not_by_display() {
        let anna = Attribution {
            action: PersonAction::Began,
            name: "anna".to_owned(),
            reason: "new kernel".to_owned(),
        };
        let text = Text::from("a").by([anna]);
        assert_eq!(text.to_string(), "a");
        assert_eq!(text.attributed(), "a: begun by anna (new kernel)");
        let text = text.and("b").and("").and("c").under("z");
        assert_eq!(text.to_string(), "z: a; b; c");
        assert_eq!(
            text.body_lines(),
            ["a", "b", "c", "begun by anna (new kernel)"]
        );
    }

    #[test]
    fn remedy_steps_are_numbered_only_if_there_are_several() {
        let steps = ["a".to_owned(), "b".to_owned()];
        assert_eq!(numbered(&steps), ["1. a", "2. b"]);
        assert_eq!(numbered(&steps[..1]), ["a"]);
        assert!(numbered(&[]).is_empty());
    }
}
