//! The pages of `quorate explain`, one for each symptom. Each rule names the page that covers it.

macro_rules! pages {
    ($($id:ident: $name:literal,)+) => {
        /// A page in `docs/problems`.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum HelpPage {
            $($id,)+
        }

        impl HelpPage {
            /// Returns all pages, in the order in which they are listed.
            pub fn all() -> impl Iterator<Item = Self> {
                [$(Self::$id,)+].into_iter()
            }

            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$id => $name,)+
                }
            }

            pub fn markdown(self) -> &'static str {
                match self {
                    $(Self::$id => include_str!(concat!("../../../../docs/problems/", $name, ".md")),)+
                }
            }
        }
    };
}

pages! {
    NodeDown: "node-down",
    NodeReset: "node-reset",
    NodeHealth: "node-health",
    NextBoot: "next-boot",
    Port: "port",
    Bond: "bond",
    Bridge: "bridge",
    Switch: "switch",
    Vlan: "vlan",
    Mtu: "mtu",
    PacketLoss: "packet-loss",
    Address: "address",
    GuestNetwork: "guest-network",
    Quorum: "quorum",
    Votes: "votes",
    CorosyncLink: "corosync-link",
    CorosyncConf: "corosync-conf",
    CorosyncSetup: "corosync-setup",
    Pmxcfs: "pmxcfs",
    Ha: "ha",
    Migration: "migration",
    Storage: "storage",
    Ceph: "ceph",
    Maintenance: "maintenance",
    Agent: "agent",
    Collector: "collector",
}

impl HelpPage {
    /// Returns the first line of the page, without the `# `.
    pub fn title(self) -> &'static str {
        let first = self.markdown().lines().next().unwrap_or_default();
        first.trim_start_matches("# ")
    }
}
