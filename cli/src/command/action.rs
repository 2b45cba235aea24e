//! The `--action` option.

use proto::v1;
use views::convert::FromModel;

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum ActionArg {
    Reboot,
    Shutdown,
    /// Like reboot, and warns of guests without a recent backup
    Upgrade,
    /// A change of the node's network
    Network,
}

impl From<ActionArg> for judge::check::Action {
    fn from(action: ActionArg) -> Self {
        match action {
            ActionArg::Reboot => Self::Reboot,
            ActionArg::Shutdown => Self::Shutdown,
            ActionArg::Upgrade => Self::Upgrade,
            ActionArg::Network => Self::Network,
        }
    }
}

impl ActionArg {
    pub(crate) fn to_proto(self) -> i32 {
        v1::Action::from_model(judge::check::Action::from(self)).into()
    }
}
