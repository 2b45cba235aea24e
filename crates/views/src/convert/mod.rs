//! Conversions between the types of `health` or `judge` and protobuf messages.

mod diagnosis;
mod failure;
mod forecast;
mod network;
mod overview;
mod state;
mod status;
mod subject;
mod text;
mod verdict;
mod what_if;

pub use diagnosis::{diagnosis, diagnosis_sections, diagnosis_sentence};
pub use failure::{BadFailure, failure_part, parse_failure, parse_part};
pub use forecast::risks;
pub use network::{add_missed_frames, measured_networks, networks, networks_of_node, trace};
pub use overview::{overview, pending_reset};
pub use status::{cluster_health, node_health};
pub use text::{HasText, guests, people};
pub use verdict::{ReasonExt, VerdictExt};

/// Like `From`, which the orphan rule forbids between the types of two other crates.
pub trait FromModel<T> {
    fn from_model(value: T) -> Self;
}

/// Like `Into`, for [`FromModel`].
pub trait IntoMessage<M> {
    fn into_message(self) -> M;
}

impl<T, M: FromModel<T>> IntoMessage<M> for T {
    fn into_message(self) -> M {
        M::from_model(self)
    }
}

fn messages<T, M: FromModel<T>>(values: impl IntoIterator<Item = T>) -> Vec<M> {
    values.into_iter().map(M::from_model).collect()
}

fn saturating_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
