//! Conversions between the model's texts and the fields of messages.

use facts::proxmox::guests::GuestKind;
use health::state::{Harm, HurtGuest};
use judge::finding::text::{Attribution, PersonAction, Text};

use proto::v1;

/// The limit of guests in one message. The headline counts all of them.
const MAX_GUESTS: usize = 100;

pub trait HasText {
    fn text(&self) -> Text;
}

impl HasText for v1::Problem {
    fn text(&self) -> Text {
        text_from_fields(&self.headline, &[], &self.people).and(&self.cause)
    }
}

impl HasText for v1::ProblemFinding {
    fn text(&self) -> Text {
        text_from_fields(&self.headline, &[], &self.people)
    }
}

impl HasText for v1::Reason {
    fn text(&self) -> Text {
        text_from_fields(&self.headline, &self.details, &self.people)
    }
}

impl HasText for v1::DiagnosisEntry {
    fn text(&self) -> Text {
        text_from_fields(&self.headline, &self.details, &[])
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

/// Builds a `Text` from message fields. Omits any person whose action this version does not know.
fn text_from_fields(headline: &str, details: &[String], people: &[v1::Attribution]) -> Text {
    let text = Text::from_clauses(headline, details.to_vec());
    text.by(people.iter().filter_map(attribution_from_message))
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
