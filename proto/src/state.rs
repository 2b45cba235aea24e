//! Converts the state of an element. `None` stands for an element that the cluster does not have.

use health::state::State;

use crate::v1;

impl From<State> for v1::State {
    fn from(state: State) -> Self {
        match state {
            State::Working => Self::Working,
            State::Assumed => Self::Assumed,
            State::Degraded => Self::Degraded,
            State::Broken => Self::Broken,
            State::Unknown => Self::Unspecified,
        }
    }
}

impl From<Option<State>> for v1::State {
    fn from(state: Option<State>) -> Self {
        state.map_or(Self::Absent, Self::from)
    }
}

impl v1::State {
    /// Converts to the model's state. Returns `None` if the cluster has no such element.
    pub fn if_present(self) -> Option<State> {
        match self {
            Self::Working => Some(State::Working),
            Self::Assumed => Some(State::Assumed),
            Self::Degraded => Some(State::Degraded),
            Self::Broken => Some(State::Broken),
            Self::Unspecified => Some(State::Unknown),
            Self::Absent => None,
        }
    }
}
