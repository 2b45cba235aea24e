//! Converts the state of an element. `None` stands for an element that the cluster does not have.

use health::state::State;
use proto::v1;

use super::{FromModel, IntoMessage};

impl FromModel<State> for v1::State {
    fn from_model(state: State) -> Self {
        match state {
            State::Working => Self::Working,
            State::Assumed => Self::Assumed,
            State::Degraded => Self::Degraded,
            State::Broken => Self::Broken,
            State::Unknown => Self::Unspecified,
        }
    }
}

impl FromModel<Option<State>> for v1::State {
    fn from_model(state: Option<State>) -> Self {
        state.map_or(Self::Absent, Self::from_model)
    }
}

pub(super) fn state_to_proto(state: impl IntoMessage<v1::State>) -> i32 {
    state.into_message().into()
}
