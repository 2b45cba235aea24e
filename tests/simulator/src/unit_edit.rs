//! Edits of a node's systemd units, which take effect at its next boot.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UnitEdit {
    NetworkingDisabled,
    CorosyncMasked,
    /// An override adds a start command without clearing the first.
    SecondCommand,
    RequiresRemovedUnit,
    /// A local mount waits for corosync.
    OrderingCycle,
    /// An override replaces the start command.
    ReplacedCommand,
    /// Corosync is disabled, but another unit wants it, as pve-cluster does.
    DisabledButWanted,
    MaskedUntilReboot,
    /// The mount that waits for corosync has `nofail`, so nothing early waits for it.
    LateMount,
}

const FUNCTIONS: &str = r#"cd /etc/systemd/system
add() { printf "$2\n" >"$1"; ln -s "../$1" multi-user.target.wants/; }
override() { mkdir corosync.service.d; printf "$1\n" >corosync.service.d/override.conf; }
late_mount() { add srv.mount "[Unit]\nAfter=corosync.service\n[Mount]\nWhat=tmpfs\nWhere=/srv\nType=tmpfs\nOptions=$1"; }
"#;

impl UnitEdit {
    pub const ALL: [Self; 9] = [
        Self::NetworkingDisabled,
        Self::CorosyncMasked,
        Self::SecondCommand,
        Self::RequiresRemovedUnit,
        Self::OrderingCycle,
        Self::ReplacedCommand,
        Self::DisabledButWanted,
        Self::MaskedUntilReboot,
        Self::LateMount,
    ];

    pub fn is_fault(self) -> bool {
        !matches!(
            self,
            Self::ReplacedCommand
                | Self::DisabledButWanted
                | Self::MaskedUntilReboot
                | Self::LateMount
        )
    }

    pub fn script(self) -> String {
        let edit = match self {
            Self::NetworkingDisabled => "rm *.wants/networking.service",
            Self::CorosyncMasked => "ln -s /dev/null corosync.service",
            Self::SecondCommand => r"override '[Service]\nExecStart=/usr/sbin/corosync -f'",
            Self::RequiresRemovedUnit => r"override '[Unit]\nRequires=vpn.service'",
            Self::OrderingCycle => "late_mount defaults",
            Self::ReplacedCommand => {
                r"override '[Service]\nExecStart=\nExecStart=/usr/sbin/corosync -f'"
            }
            Self::DisabledButWanted => {
                r"add cluster.service '[Unit]\nWants=corosync.service\n[Service]\nExecStart=/bin/true'
                  rm *.wants/corosync.service"
            }
            Self::MaskedUntilReboot => "ln -s /dev/null /run/systemd/system/corosync.service",
            Self::LateMount => "late_mount nofail",
        };
        format!("{FUNCTIONS}{edit}")
    }
}
