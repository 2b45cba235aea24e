//! Converts the state of an element. `None` stands for an element that the cluster does not have.

use health::state::State;
use proto::v1;

use super::FromModel;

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

/// Converts to the model's state. Returns `None` if the cluster has no such element.
pub fn state_if_present(state: v1::State) -> Option<State> {
    match state {
        v1::State::Working => Some(State::Working),
        v1::State::Assumed => Some(State::Assumed),
        v1::State::Degraded => Some(State::Degraded),
        v1::State::Broken => Some(State::Broken),
        v1::State::Unspecified => Some(State::Unknown),
        v1::State::Absent => None,
    }
}
