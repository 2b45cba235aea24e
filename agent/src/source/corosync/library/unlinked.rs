//! Replaces this folder's module in a build without corosync's libraries. Captures can still be read.

pub(crate) mod map;

use facts::corosync::Corosync;
use facts::corosync::cmap::Cmap;
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;

use crate::host::Host;

pub(crate) struct CorosyncReadings {
    pub(crate) corosync: Reading<Corosync>,
    pub(crate) cmap: Reading<Cmap>,
}

/// Always fails, so that such an agent never passes for one on a node without a cluster.
pub(crate) fn read_once(_: &Host) -> CorosyncReadings {
    let error =
        ReadError::other("this agent cannot read corosync; build it with `--features libcorosync`");
    CorosyncReadings {
        corosync: Reading::Failed(error.clone()),
        cmap: Reading::Failed(error),
    }
}
