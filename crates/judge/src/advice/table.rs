//! The weak points of a working cluster, the most important first.

use facts::report::Family;

use super::checks::{self, Outcome, Setup};
use super::crashes;
use health::rule::*;

pub(super) struct Row {
    pub(super) rule: RuleId,
    pub(super) headline: &'static str,
    pub(super) why: &'static str,
    pub(super) fix: &'static str,
    /// The page and the anchor in Proxmox's manual. Empty if the advice is our own.
    pub(super) section: &'static str,
    /// The readings that every node must have given completely for a pass.
    pub(super) inputs: &'static [Family],
    /// Returns `None` if the facts do not tell.
    pub(super) check: fn(&Setup<'_>) -> Option<Outcome>,
}

/// Advice sends no alert and changes no verdict.
const ADVICE: Rule = Rule {
    name: "",
    page: HelpPage::CorosyncSetup,
    recovery: "",
    urgency: Urgency::WeakPoint,
    maintenance: InMaintenance::Expected,
    acceptable: false,
};

/// Declares a name, its page, and the statement that is true of a cluster which follows the advice.
macro_rules! rule {
    ($name:literal, $page:ident, $followed:literal $(, $field:ident: $value:expr)?) => {
        RuleId::new(&Rule {
            name: $name,
            page: HelpPage::$page,
            recovery: $followed,
            $($field: $value,)?
            ..ADVICE
        })
    };
}

const CONF: &[Family] = &[Family::CorosyncConf];
const CEPH: &[Family] = &[Family::Ceph];
const PATHS: &[Family] = &[
    Family::CorosyncConf,
    Family::Links,
    Family::Bonds,
    Family::Ovs,
    Family::Routes,
    Family::Members,
    Family::Guests,
    Family::Storage,
    Family::Ha,
];

const REQUIREMENTS: &str = "chapter-pvecm.html#pvecm_cluster_requirements";
const REDUNDANCY: &str = "chapter-pvecm.html#pvecm_redundancy";
const BONDS: &str = "chapter-pvecm.html#pvecm_corosync_over_bonds";
const QDEVICE: &str = "chapter-pvecm.html#_corosync_external_vote_support";

pub(super) const HA_CANNOT_RECOVER: RuleId =
    rule! { "ha-cannot-recover", Ha, "`quorate what-if` and `quorate doctor` show this now" };
pub const COLLECTOR_INSIDE: RuleId = rule! { "collector-inside", Collector, "the collector runs outside the cluster", acceptable: true };
pub const SINGLE_LINK: RuleId =
    rule! { "corosync-single-link", CorosyncSetup, "corosync has a second link" };
pub const MARGIN: RuleId =
    rule! { "corosync-margin", Votes, "the cluster has at least three votes" };

/// With 32 nodes and 3,000 guests this takes 230 ms, four times the whole diagnosis. So only `doctor` runs it.
/// The collector's risks name the same guests.
pub(super) const CRASHES: Row = Row {
    rule: HA_CANNOT_RECOVER,
    headline: "HA might not recover every guest after a crash",
    why: "",
    fix: "`quorate what-if NODE` lists each guest with its reason. Move local disks to shared storage, or \
              replicate them. Limit a guest to the nodes that can run it, with a strict node affinity rule. If \
              quorum would be lost, add a node, or a QDevice outside the cluster.",
    section: "",
    inputs: &[Family::Guests, Family::Storage],
    check: crashes::ha_recovers_guests,
};

pub(super) const ROWS: &[Row] = &[
    Row {
        rule: rule! { "corosync-draft", CorosyncConf, "no faulty corosync.conf.new is waiting" },
        headline: "corosync.conf.new is not ready to be applied",
        why: "",
        fix: "Correct or remove /etc/pve/corosync.conf.new. `quorate doctor` checks it again.",
        section: "",
        inputs: CONF,
        check: checks::draft_is_sound,
    },
    Row {
        rule: SINGLE_LINK,
        headline: "corosync has one link only",
        why: "if its network fails, all nodes lose each other",
        fix: "Add `ring1_addr` on another network (another switch, no bond of the first) to every node in a copy \
              of /etc/pve/corosync.conf, and raise config_version. Test it with `corosync -t -c COPY`, and copy it \
              back; `corosync-cfgtool -s` shows both links then.",
        section: REDUNDANCY,
        inputs: CONF,
        check: checks::has_second_link,
    },
    Row {
        rule: MARGIN,
        headline: "no node can fail without an outage",
        why: "all votes are needed",
        fix: "Add a qdevice: `pvecm qdevice setup ADDRESS`, with a small machine outside the cluster.",
        section: REQUIREMENTS,
        inputs: CONF,
        check: checks::has_spare_vote,
    },
    Row {
        rule: rule! { "corosync-links-together", CorosyncSetup, "corosync's links use different ports" },
        headline: "all corosync links share their ports or their switch",
        why: "one failure there cuts them all",
        fix: "Give one corosync link a network of its own: a port that is not part of the others' bond, in another \
              switch. Add it to /etc/pve/corosync.conf as a new link, and remove the old one once it works; raise \
              config_version each time. Corosync cannot change the address of a running link.",
        section: REQUIREMENTS,
        inputs: PATHS,
        check: checks::links_are_independent,
    },
    Row {
        rule: rule! { "corosync-shared-path", CorosyncSetup, "corosync has a link without guest or storage traffic" },
        headline: "every corosync link shares its ports with guests or storage",
        why: "a full port delays corosync, and the node can drop out",
        fix: "Give corosync a link on a card of its own, and the highest `knet_link_priority`; 1 Gbit/s is enough. \
              Until then limit what can fill the ports (`bwlimit` in datacenter.cfg).",
        section: REQUIREMENTS,
        inputs: PATHS,
        check: checks::has_dedicated_link,
    },
    Row {
        rule: rule! { "link-offload-risky", Port, "corosync does not depend on one e1000e card with offloading" },
        headline: "corosync depends on a card that can hang",
        why: "it is an e1000e with offloading on",
        fix: "Run `ethtool -K CARD tso off gso off`, and add it as `post-up` to the card in \
              /etc/network/interfaces. The link can drop for a few seconds.",
        section: "",
        inputs: &[Family::Links],
        check: checks::avoids_hanging_cards,
    },
    Row {
        rule: rule! { "corosync-over-bond", CorosyncSetup, "corosync uses no bond in a balance mode or with slow LACP" },
        headline: "corosync runs over a bond in a balance mode or with slow LACP",
        why: "it notices a hung switch after 90 s or never, and HA resets nodes after 60 s",
        fix: "Give corosync a link of its own on a port without a bond, or use LACP with `bond-lacp-rate fast` on \
              the node and the short timeout on the switch.",
        section: BONDS,
        inputs: PATHS,
        check: checks::bonds_fail_over_fast,
    },
    Row {
        rule: rule! { "corosync-slow-reforming", CorosyncSetup, "corosync regroups fast enough after a crash" },
        headline: "the cluster regroups slowly after a crash",
        why: "two crashes in a row can outlast the 60 s watchdog, and HA nodes then reset despite quorum",
        fix: "Set `token_coefficient: 125` in the totem section of /etc/pve/corosync.conf, as new clusters have \
              it, and raise config_version; corosync applies it without a restart.",
        section: "chapter-pvecm.html#_changing_the_token_coefficient",
        inputs: &[Family::Cmap],
        check: checks::regroups_fast,
    },
    Row {
        rule: rule! { "qdevice-inside", Votes, "the QDevice runs outside the cluster" },
        headline: "the qdevice runs inside the cluster",
        why: "if that node fails, the qdevice's votes are lost too",
        fix: "Move qnetd to a machine outside the cluster: `pvecm qdevice remove`, then `pvecm qdevice setup \
              ADDRESS`.",
        section: QDEVICE,
        inputs: CONF,
        check: checks::qdevice_is_outside,
    },
    Row {
        rule: rule! { "corosync-even-votes", Votes, "a QDevice decides an even split" },
        headline: "the cluster has an even number of votes and no qdevice",
        why: "if the network splits in half, both halves lose quorum",
        fix: "A qdevice outside the cluster decides between two halves: `pvecm qdevice setup ADDRESS`.",
        section: QDEVICE,
        inputs: CONF,
        check: checks::breaks_ties,
    },
    Row {
        rule: rule! { "qdevice-odd-nodes", Votes, "there is a QDevice only if the number of nodes is even" },
        headline: "the cluster has a QDevice and an odd number of nodes",
        why: "as Proxmox VE sets it up, no node can fail while the QDevice is down",
        fix: "Remove it with `pvecm qdevice remove` while all nodes are up.",
        section: QDEVICE,
        inputs: CONF,
        check: checks::qdevice_only_with_even_nodes,
    },
    Row {
        rule: rule! { "corosync-old-transport", CorosyncSetup, "corosync uses the knet transport" },
        headline: "corosync does not use the knet transport",
        why: "the older transports have no encryption and no second link",
        fix: "Plan an outage of quorum, with HA off: all nodes must restart corosync together. Then remove \
              `transport` from /etc/pve/corosync.conf, and raise config_version.",
        section: "chapter-pvecm.html#pvecm_cluster_network_requirements",
        inputs: CONF,
        check: checks::uses_knet_transport,
    },
    Row {
        rule: rule! { "corosync-host-names", CorosyncSetup, "corosync.conf names the nodes by address" },
        headline: "corosync.conf has host names instead of addresses",
        why: "if an address changes in DNS or /etc/hosts, its link breaks",
        fix: "In /etc/pve/corosync.conf, replace each name in a `ringX_addr` with the address that it has now, and \
              raise config_version.",
        section: "chapter-pvecm.html#pvecm_corosync_addresses",
        inputs: CONF,
        check: checks::ring_addresses_are_ips,
    },
    Row {
        rule: rule! { "corosync-prefers-shared-link", CorosyncSetup, "corosync prefers a link without guest or storage traffic" },
        headline: "corosync prefers a link that guests or storage also use",
        why: "a link without that traffic is only a fallback",
        fix: "In /etc/pve/corosync.conf, give the `interface` section of the quiet link the highest \
              `knet_link_priority`, and raise config_version.",
        section: REDUNDANCY,
        inputs: PATHS,
        check: checks::prefers_dedicated_link,
    },
    Row {
        rule: rule! { "migration-shares-corosync", CorosyncSetup, "migrations avoid the link that corosync prefers" },
        headline: "migrations use the ports of the link that corosync prefers",
        why: "a migration can fill them and delay corosync",
        fix: "Choose another network with `migration: secure,network=CIDR` in /etc/pve/datacenter.cfg, or give \
              another link the highest `knet_link_priority`.",
        section: "chapter-pvecm.html#pvecm_migration_network",
        inputs: PATHS,
        check: checks::migration_avoids_preferred_link,
    },
    Row {
        rule: rule! { "corosync-active-backup", CorosyncSetup, "corosync does not depend on active-backup bonds alone" },
        headline: "corosync runs only over active-backup bonds",
        why: "such a bond can stay on a port that has a link but passes nothing",
        fix: "Give corosync another link, on a port outside the bond.",
        section: BONDS,
        inputs: PATHS,
        check: checks::has_link_without_active_backup,
    },
    Row {
        rule: rule! { "node-dynamic-address", Address, "each node has a static address" },
        headline: "a node gets its own address dynamically",
        why: "the other nodes lose it if the address changes",
        fix: "Enter the address in /etc/network/interfaces, with `static` instead of `dhcp` or `auto`.",
        section: "chapter-pvecm.html#_preparing_nodes",
        inputs: &[Family::Members, Family::Interfaces],
        check: checks::node_addresses_are_static,
    },
    Row {
        rule: rule! { "node-login-fails", Migration, "each node can log in to the others with ssh" },
        headline: "root's ssh login to another node fails",
        why: "migration and replication need it",
        fix: "Log in from there with `ssh root@NODE` to see the error. `pvecm updatecerts` restores the keys.",
        section: REQUIREMENTS,
        inputs: &[Family::Logins],
        check: checks::ssh_logins_work,
    },
    Row {
        rule: rule! { "node-versions-differ", Migration, "all nodes have the same version of Proxmox VE" },
        headline: "the nodes have different versions of Proxmox VE",
        why: "guests move from the older to the newer version only",
        fix: "Update the older nodes, one after the other.",
        section: REQUIREMENTS,
        inputs: &[Family::Packages],
        check: checks::pve_versions_match,
    },
    Row {
        rule: rule! { "ceph-few-monitors", Ceph, "Ceph has at least three monitors" },
        headline: "Ceph has fewer than three monitors",
        why: "all its storage stops if one fails",
        fix: "Run `pveceph mon create` on further nodes, until there are three.",
        section: "chapter-pveceph.html#pve_ceph_monitors",
        inputs: CEPH,
        check: checks::has_three_ceph_monitors,
    },
    Row {
        rule: rule! { "ceph-slow-network", Ceph, "Ceph's networks have ports of at least 10 Gbit/s" },
        headline: "Ceph's network is slower than 10 Gbit/s",
        why: "a recovery can fill it, and the disks of guests then stall",
        fix: "Move Ceph to ports of at least 10 Gbit/s. Up to five nodes can be cabled to each other, without a \
              switch.",
        section: "chapter-pveceph.html#pve_ceph_recommendation_network",
        inputs: &[Family::Ceph, Family::Links],
        check: checks::ceph_network_is_fast,
    },
    Row {
        rule: rule! { "ceph-single-copy", Ceph, "Ceph's pools have a min_size above 1" },
        headline: "a pool of Ceph has a min_size of 1",
        why: "it accepts writes with a single copy, which one failed disk destroys",
        fix: "Give the pool three copies and a min_size of 2: `pveceph pool set POOL --size 3 --min_size 2`.",
        section: "chapter-pveceph.html#pve_ceph_pools",
        inputs: CEPH,
        check: checks::pool_min_size_is_safe,
    },
    Row {
        rule: COLLECTOR_INSIDE,
        headline: "the collector runs on a node of this cluster",
        why: "if that node fails, monitoring stops",
        fix: "Move the collector to a machine outside the cluster, by backup and restore. Or set `heartbeat_url` \
              in collector.toml, so that a service outside notices when it stops.",
        section: "",
        inputs: &[Family::Links],
        check: checks::collector_is_outside,
    },
];
