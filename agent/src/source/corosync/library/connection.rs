//! One connection to each corosync service, and the queries that use them.
//!
//! Notification callbacks are plain functions that run on the dispatching thread, so they store
//! their results in a thread-local variable. To dispatch, the libraries put a 1 MiB buffer on the
//! stack, and stack probes make it resident. Dispatching therefore runs on a short-lived thread,
//! whose stack is freed afterwards.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::os::fd::RawFd;
use std::thread;
use std::time::{Duration, Instant};

use facts::corosync::Corosync;
use facts::corosync::cmap::Cmap;
use facts::report::read_error::ReadError;
use facts::report::reading::{ReadProblem, Reading};
use jiff::Timestamp;
use rust_corosync::{CsError, DispatchFlags, NodeId, TrackFlags, cfg, cmap, quorum, votequorum};

use super::error::CorosyncError;
use super::keys::{Keys, MapPart, Maps, PeerLink, retry_while_busy};
use super::links::{self, PeerLinks};
use super::map;
use super::pings::Pings;
use super::votes;
use crate::host::Host;

/// Maximum number of polls for the first membership notification, which arrives with the reply to
/// the tracking request.
const MAX_MEMBERSHIP_POLLS: u32 = 100;
const MEMBERSHIP_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Stack size of the dispatching thread: twice the buffer that corosync's libraries put on the
/// stack.
const DISPATCH_STACK_BYTES: usize = 2 << 20;
/// Maximum number of members queried for votes: corosync's `PROCESSOR_COUNT_MAX`.
const MAX_MEMBERS: usize = 384;

/// Key prefixes tracked for changes. Statistics cannot be tracked (`CS_ERR_NOT_SUPPORTED`). Under
/// `totem.` only the version is tracked, because notifications would expose the secret there.
const TRACKED_BELOW: &[&str] = &["nodelist.", "runtime.votequorum.", "runtime.members."];
const TRACKED: &[&str] = &["totem.config_version"];

/// The membership that libquorum last reported.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RingMembership {
    pub(super) ring_node: u32,
    pub(super) ring_sequence: u64,
    pub(super) members: Vec<u32>,
}

/// A summary of the notifications that corosync has sent since the last dispatch.
#[derive(Debug, Default)]
pub(super) struct Notifications {
    membership: Option<RingMembership>,
    /// At least one notification of any kind arrived.
    pub(super) anything: bool,
    pub(super) configuration: bool,
}

thread_local! {
    static NOTIFICATIONS: RefCell<Notifications> = RefCell::default();
}

/// Notes in this thread's summary that a notification arrived, and lets `note` add the details.
fn record_notification(note: impl FnOnce(&mut Notifications)) {
    NOTIFICATIONS.with_borrow_mut(|notifications| {
        notifications.anything = true;
        note(notifications);
    });
}

fn record_membership(ring: &quorum::RingId, members: &[NodeId]) {
    let membership = RingMembership {
        ring_node: ring.nodeid.into(),
        ring_sequence: ring.seq,
        members: members.iter().map(|&id| id.into()).collect(),
    };
    record_notification(|notifications| notifications.membership = Some(membership));
}

const QUORUM_CALLBACKS: quorum::ModelData = quorum::ModelData::ModelV1(quorum::Model1Data {
    flags: quorum::Model1Flags::None,
    quorum_notification_fn: Some(|_, _, ring, members| record_membership(&ring, &members)),
    nodelist_notification_fn: Some(|_, ring, members, _, _| record_membership(&ring, &members)),
});

const VOTEQUORUM_CALLBACKS: votequorum::Callbacks = votequorum::Callbacks {
    quorum_notification_fn: Some(|_, _, _, _| record_notification(|_| ())),
    nodelist_notification_fn: None,
    expectedvotes_notification_fn: Some(|_, _, _| record_notification(|_| ())),
};

const CMAP_CALLBACK: cmap::NotifyCallback = cmap::NotifyCallback {
    notify_fn: Some(|_, _, _, key, _, _, _| {
        let is_runtime = key.starts_with("runtime.");
        record_notification(|notifications| notifications.configuration |= !is_runtime);
    }),
};

/// The results of one query of all of corosync's libraries.
#[derive(Debug)]
pub(crate) struct CorosyncReadings {
    pub(crate) corosync: Reading<Corosync>,
    pub(crate) cmap: Reading<Cmap>,
}

/// Queries corosync once, and gives up after the timeout configured in `host`.
pub(crate) fn read_once(host: &Host) -> CorosyncReadings {
    match host.ask_corosync(read_all) {
        Ok(Ok(answer)) => answer,
        Ok(Err(error)) => CorosyncReadings::unavailable(&error, host),
        Err(error) => CorosyncReadings::failed(ReadError::from(&error)),
    }
}

impl CorosyncReadings {
    /// Returns absent readings if this node does not use corosync, and failed ones otherwise.
    pub(super) fn unavailable(error: &CorosyncError, host: &Host) -> Self {
        if error.means_corosync_is_unused(host) {
            return Self {
                corosync: Reading::Absent,
                cmap: Reading::Absent,
            };
        }
        Self::failed(error.to_read_error(host))
    }

    fn failed(error: ReadError) -> Self {
        Self {
            corosync: Reading::Failed(error.clone()),
            cmap: Reading::Failed(error),
        }
    }
}

/// Queries corosync on the calling thread, which blocks for as long as corosync hangs.
pub(super) fn read_all() -> Result<CorosyncReadings, CorosyncError> {
    let mut connection = CorosyncConnection::open()?;
    for part in [
        MapPart::Configuration,
        MapPart::Members,
        MapPart::LinkStates,
        MapPart::Measures,
    ] {
        connection.reread_keys(part)?;
    }
    connection.readings()
}

pub(super) struct CorosyncConnection {
    maps: Maps,
    quorum: quorum::Handle,
    /// The connection to the votequorum service, or `None` if corosync runs without it.
    votes: Option<votequorum::Handle>,
    cfg: cfg::Handle,
    tracks: Vec<cmap::TrackHandle>,
    own_id: u32,
    membership: RingMembership,
    keys: Keys,
    links: Vec<PeerLink>,
    pings: Pings,
}

impl Drop for CorosyncConnection {
    fn drop(&mut self) {
        // Unregister the key change subscriptions, which the library keeps in a list. Errors are
        // ignored: if corosync has exited, the subscriptions are already gone.
        for track in self.tracks.drain(..) {
            let _ = cmap::track_delete(&self.maps.icmap, track);
        }
    }
}

impl CorosyncConnection {
    pub(super) fn open() -> Result<Self, CorosyncError> {
        let maps = Maps::open()?;
        let (quorum, _) = quorum::initialize(&QUORUM_CALLBACKS, 0)
            .map_err(CorosyncError::on_connect("quorum"))?;
        let votes = match votequorum::initialize(&VOTEQUORUM_CALLBACKS) {
            Ok(votes) => Some(votes),
            // The votequorum socket does not exist if corosync uses another quorum provider, or
            // none.
            Err(_) if !has_votequorum(&maps)? => None,
            Err(error) => return Err(CorosyncError::on_connect("votequorum")(error)),
        };

        let callbacks = cfg::Callbacks {
            corosync_cfg_shutdown_callback_fn: None,
        };
        let cfg = cfg::initialize(&callbacks).map_err(CorosyncError::on_connect("cfg"))?;
        let own_id = retry_while_busy(|| cfg::local_get(&cfg))
            .map_err(CorosyncError::lost("corosync_cfg_local_get"))?;

        let mut connection = Self {
            maps,
            quorum,
            votes,
            cfg,
            tracks: Vec::new(),
            own_id: own_id.into(),
            membership: RingMembership::default(),
            keys: Keys::default(),
            links: Vec::new(),
            pings: Pings::default(),
        };
        connection.wait_for_membership()?;
        Ok(connection)
    }

    /// Subscribes to changes of the membership, and waits for the first notification.
    fn wait_for_membership(&mut self) -> Result<(), CorosyncError> {
        retry_while_busy(|| quorum::trackstart(&self.quorum, TrackFlags::Changes))
            .map_err(CorosyncError::lost("quorum_trackstart"))?;

        for _ in 0..MAX_MEMBERSHIP_POLLS {
            self.dispatch()?;
            if !self.membership.members.is_empty() {
                return Ok(());
            }
            thread::sleep(MEMBERSHIP_POLL_INTERVAL);
        }
        Err(CorosyncError::NoMembership)
    }

    /// Subscribes to changes of votes and keys. Membership changes are tracked already.
    pub(super) fn subscribe_to_changes(&mut self) -> Result<(), CorosyncError> {
        if let Some(votes) = &self.votes {
            retry_while_busy(|| votequorum::trackstart(votes, 0, TrackFlags::Changes))
                .map_err(CorosyncError::lost("votequorum_trackstart"))?;
        }

        for prefix in TRACKED_BELOW {
            self.track_key(prefix, true)?;
        }
        for key in TRACKED {
            self.track_key(key, false)?;
        }
        Ok(())
    }

    fn track_key(&mut self, key: &str, is_prefix: bool) -> Result<(), CorosyncError> {
        let track = retry_while_busy(|| {
            let mut kind = cmap::TrackType::ADD | cmap::TrackType::MODIFY | cmap::TrackType::DELETE;
            kind.set(cmap::TrackType::PREFIX, is_prefix);
            cmap::track_add(&self.maps.icmap, key, kind, &CMAP_CALLBACK, 0)
        });
        let track = track.map_err(CorosyncError::lost("cmap_track_add"))?;
        self.tracks.push(track);
        Ok(())
    }

    /// Returns the descriptors that become readable when a notification arrives.
    pub(super) fn notification_fds(&self) -> Result<Vec<RawFd>, CorosyncError> {
        let mut fds = vec![quorum::fd_get(&self.quorum), cmap::fd_get(&self.maps.icmap)];
        fds.extend(self.votes.as_ref().map(votequorum::fd_get));
        let fds: Result<Vec<RawFd>, CsError> = fds.into_iter().collect();
        fds.map_err(CorosyncError::lost("fd_get"))
    }

    /// Processes all pending notifications.
    pub(super) fn dispatch(&mut self) -> Result<Notifications, CorosyncError> {
        let this = &*self;
        let mut notifications = thread::scope(|scope| {
            let thread = thread::Builder::new()
                .name("corosync-news".to_owned())
                .stack_size(DISPATCH_STACK_BYTES);
            let thread = thread
                .spawn_scoped(scope, || this.dispatch_all())
                .map_err(|error| CorosyncError::local(&error))?;
            thread.join().unwrap_or_else(|_| {
                Err(CorosyncError::Here {
                    why: "the handler of its events panicked; this is a bug in quorate-agent"
                        .to_owned(),
                })
            })
        })?;

        if let Some(membership) = notifications.membership.take() {
            self.membership = membership;
        }
        Ok(notifications)
    }

    /// Runs the callbacks of all pending notifications on this thread, and returns their summary.
    fn dispatch_all(&self) -> Result<Notifications, CorosyncError> {
        let all = DispatchFlags::All;
        ignore_empty_queue(quorum::dispatch(&self.quorum, all))
            .map_err(CorosyncError::lost("quorum_dispatch"))?;
        if let Some(votes) = &self.votes {
            ignore_empty_queue(votequorum::dispatch(votes, all))
                .map_err(CorosyncError::lost("votequorum_dispatch"))?;
        }
        ignore_empty_queue(cmap::dispatch(&self.maps.icmap, all))
            .map_err(CorosyncError::lost("cmap_dispatch"))?;
        Ok(NOTIFICATIONS.take())
    }

    /// Rereads one group of keys from corosync's key-value maps, and returns whether it changed.
    pub(super) fn reread_keys(&mut self, part: MapPart) -> Result<bool, CorosyncError> {
        let changed = self.keys.read(&self.maps, part, &self.links)?;
        if part == MapPart::Configuration {
            self.links = links::to_peers(&self.keys.known, self.own_id);
        }
        Ok(changed)
    }

    /// Rereads the statistics, and replaces knet's ping counters with the recent latency and loss.
    pub(super) fn reread_statistics(&mut self) -> Result<(), CorosyncError> {
        self.reread_keys(MapPart::Measures)?;
        self.pings
            .update(&mut self.keys.known, &self.links, Instant::now());
        Ok(())
    }

    pub(super) fn has_lost_pings(&self) -> bool {
        self.pings.has_losses()
    }

    /// Returns the number of links whose statistics are read.
    pub(super) fn link_count(&self) -> usize {
        self.links.len()
    }

    /// Returns the peers that have at least one link.
    pub(super) fn peers(&self) -> Vec<u32> {
        let mut peers: Vec<u32> = self.links.iter().map(|(node_id, _)| *node_id).collect();
        peers.dedup();
        peers
    }

    /// Fetches the link states of one peer in a single round trip, for change detection.
    pub(super) fn poll_peer(&self, peer: u32) -> Result<Option<PeerLinks>, CorosyncError> {
        let version = cfg::NodeStatusVersion::V1;
        match retry_while_busy(|| cfg::node_status_get(&self.cfg, NodeId::from(peer), version)) {
            Ok(status) => Ok(Some(PeerLinks::from_status(&status))),
            // Corosync does not talk to this node (yet), or is too old for this query.
            Err(
                CsError::CsErrNotExist
                | CsError::CsErrInvalidParam
                | CsError::CsErrNotSupported
                | CsError::CsErrTryAgain,
            ) => Ok(None),
            Err(error) => Err(CorosyncError::lost("corosync_cfg_node_status_get")(error)),
        }
    }

    /// Builds the result from the map keys read so far and a fresh query of the other corosync
    /// libraries.
    pub(super) fn readings(&self) -> Result<CorosyncReadings, CorosyncError> {
        let quorate = retry_while_busy(|| quorum::getquorate(&self.quorum));
        let quorate = quorate.map_err(CorosyncError::lost("quorum_getquorate"))?;

        let mut problems: Vec<ReadProblem> = self.keys.problems().collect();
        let at = Timestamp::now();
        let map = Cmap::from_iter(self.keys.known.clone());
        let mut corosync = map::corosync(&map, Some(self.own_id));
        let votes = self.votes_of_members(&mut problems)?;
        let (membership, own_id) = (&self.membership, self.own_id);
        votes::add_quorum_state(
            &mut corosync,
            membership,
            quorate,
            own_id,
            &votes,
            &mut problems,
        );

        Ok(CorosyncReadings {
            cmap: Reading::Known {
                value: map,
                at,
                problems: self.keys.problems().collect(),
            },
            corosync: Reading::Known {
                value: corosync,
                at,
                problems,
            },
        })
    }

    /// Returns votequorum's data for this node and each member, by node id. A node without an
    /// answer is added to `problems`.
    fn votes_of_members(
        &self,
        problems: &mut Vec<ReadProblem>,
    ) -> Result<BTreeMap<u32, votequorum::NodeInfo>, CorosyncError> {
        let mut known = BTreeMap::new();
        let Some(votes) = &self.votes else {
            return Ok(known);
        };

        let others = self.membership.members.iter().copied();
        let others = others.filter(|node_id| *node_id != self.own_id);
        for node_id in std::iter::once(self.own_id).chain(others.take(MAX_MEMBERS)) {
            match retry_while_busy(|| votequorum::get_info(votes, NodeId::from(node_id))) {
                Ok(info) => {
                    known.insert(node_id, info);
                }
                Err(error @ (CsError::CsErrNotExist | CsError::CsErrTryAgain)) => {
                    let why = format!("it did not report the votes of node {node_id}: {error}");
                    problems.push(ReadProblem::whole("libvotequorum", why));
                }
                Err(error) => return Err(CorosyncError::lost("votequorum_getinfo")(error)),
            }
        }
        Ok(known)
    }
}

/// Treats an empty notification queue as success.
fn ignore_empty_queue(dispatched: rust_corosync::Result<()>) -> rust_corosync::Result<()> {
    match dispatched {
        Err(CsError::CsErrTryAgain) => Ok(()),
        other => other,
    }
}

fn has_votequorum(maps: &Maps) -> Result<bool, CorosyncError> {
    // Only votequorum writes this key, so its presence shows that votequorum is in use.
    let own_id = maps.read_count("runtime.votequorum.this_node_id")?;
    Ok(own_id.is_some())
}
