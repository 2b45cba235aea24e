//! Conversions between the model's texts and the fields of messages.

use facts::proxmox::guests::GuestKind;
use health::state::{Harm, HurtGuest};
use health::words::{Attribution, PersonAction};

use proto::v1;

/// The limit of guests in one message. The headline counts all of them.
const MAX_GUESTS: usize = 100;

pub trait HasText {
    /// Returns the headline, the cause if that is a line of its own, and the people.
    fn words(&self) -> (&str, &str, &[v1::Attribution]);

    /// Returns the lines below the headline. It omits a person whose action this version does not know.
    fn body_lines(&self) -> Vec<String> {
        let (_, cause, people) = self.words();
        let people = people.iter().filter_map(attribution_from_message);
        let cause = Some(cause.to_owned()).filter(|it| !it.is_empty());
        cause
            .into_iter()
            .chain(people.map(|it| it.to_string()))
            .collect()
    }

    fn one_line(&self) -> String {
        match (self.words().0, self.body_lines().join("; ").as_str()) {
            (headline, "") => headline.to_owned(),
            (headline, body) => format!("{headline}: {body}"),
        }
    }
}

impl HasText for v1::Problem {
    fn words(&self) -> (&str, &str, &[v1::Attribution]) {
        (&self.headline, &self.cause, &self.people)
    }
}

impl HasText for v1::ProblemFinding {
    fn words(&self) -> (&str, &str, &[v1::Attribution]) {
        (&self.headline, "", &self.people)
    }
}

impl HasText for v1::Reason {
    fn words(&self) -> (&str, &str, &[v1::Attribution]) {
        (&self.headline, &self.cause, &self.people)
    }
}

/// Converts the people that a text mentions, and their actions, to protobuf messages.
pub fn people(all: &[Attribution]) -> Vec<v1::Attribution> {
    let mut people = Vec::new();
    for person in all {
        let action = match person.action {
            PersonAction::Began => v1::PersonAction::Began,
            PersonAction::Broke => v1::PersonAction::Broke,
            PersonAction::Accepted => v1::PersonAction::Accepted,
        };
        people.push(v1::Attribution {
            action: action.into(),
            name: person.name.clone(),
            reason: person.reason.clone(),
        });
    }
    people
}

/// Converts the guests that a text reports as hurt, the worst first.
pub fn guests(all: &[HurtGuest]) -> Vec<v1::HurtGuest> {
    let mut guests = Vec::new();
    for hurt in all.iter().take(MAX_GUESTS) {
        guests.push(v1::HurtGuest {
            id: hurt.guest.id,
            is_container: hurt.guest.kind == GuestKind::Container,
            name: hurt.guest.name.clone(),
            node: hurt.guest.node.to_string(),
            harm: harm_to_proto(hurt.harm).into(),
        });
    }
    guests
}

pub(super) fn harm_to_proto(harm: Harm) -> v1::Harm {
    match harm {
        Harm::Stopped => v1::Harm::Stopped,
        Harm::StorageAndNetwork => v1::Harm::StorageAndNetwork,
        Harm::Storage => v1::Harm::Storage,
        Harm::NoNetwork => v1::Harm::NoNetwork,
        Harm::OneNetwork => v1::Harm::OneNetwork,
        Harm::MayBeOffline => v1::Harm::MayBeOffline,
    }
}

fn attribution_from_message(person: &v1::Attribution) -> Option<Attribution> {
    let action = match person.action() {
        v1::PersonAction::Began => PersonAction::Began,
        v1::PersonAction::Broke => PersonAction::Broke,
        v1::PersonAction::Accepted => PersonAction::Accepted,
        v1::PersonAction::Unspecified => return None,
    };
    Some(Attribution {
        action,
        name: person.name.clone(),
        reason: person.reason.clone(),
    })
}
