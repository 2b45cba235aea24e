//! Checks that a migration gets from one node to another: the network, the ssh login, and how the
//! guest's last attempts ended.

use super::Impact::{Possible, Refused};
use super::{Cause, Impact, Placement, Transfer};
use facts::name::NodeName;
use facts::proxmox::guests::Guest;
use facts::proxmox::logins::{FailureKind, Login, LoginFailure, RETRY_MINUTES};
use facts::report::Facts as _;
use health::cluster::FreshNode;
use health::element::purpose::Purpose;

/// How long failed migrations cast doubt on the next one. Nothing shows that their cause is gone.
const RECENT_FAILURE_MS: i64 = 3_600_000;

impl Placement<'_> {
    /// Checks the migration network, the ssh login to the destination, and the guest's recent
    /// failed migrations.
    pub(super) fn check_migration_route(
        &self,
        from: &FreshNode<'_>,
        guest: &Guest,
        to: &NodeName,
        transfer: Transfer,
    ) -> Option<(Cause, Impact)> {
        if transfer == Transfer::Recovery {
            return None;
        }

        if let Some(need) = self.graph.need(to, &Purpose::Migration)
            && self.is_broken(to, need)
        {
            return Some((Cause::Broken(Purpose::Migration), Refused));
        }

        match from.logins().and_then(|logins| logins.get(to)) {
            None => Some((Cause::LoginUntested, Possible)),
            Some(Login::Unfinished) => Some((Cause::LoginRuns, Possible)),
            Some(Login::Fails(failure)) => Some((
                Cause::Login(failure.clone()),
                login_impact(failure, transfer),
            )),
            // Only a preview sees a login that was never tried. The check lists it as not checked.
            Some(Login::Works | Login::Worked | Login::Untried) => self
                .check_migration_loss([from.name(), to], transfer)
                .or_else(|| check_recent_migration_failure(from, guest)),
        }
    }

    /// Checks both ends for a heavy loss of packets, with which a live migration may never finish.
    fn check_migration_loss(
        &self,
        ends: [&NodeName; 2],
        transfer: Transfer,
    ) -> Option<(Cause, Impact)> {
        if transfer != Transfer::Live {
            return None;
        }

        for node in ends {
            let dedicated = self.graph.need(node, &Purpose::Migration);
            if let Some(need) = dedicated.or(self.graph.need(node, &Purpose::Management))
                && let Some(loss) = self.graph.tested.partial_loss(node, need)
                && loss.is_heavy_loss()
            {
                let cause = Cause::Lossy(need.purpose.clone(), loss.loss_percent());
                return Some((cause, Possible));
            }
        }
        None
    }
}

fn login_impact(failure: &LoginFailure, transfer: Transfer) -> Impact {
    match failure.kind {
        kind if !kind.is_certain() => Possible,
        // Only a live migration always opens a tunnel.
        FailureKind::Output if transfer != Transfer::Live => Possible,
        _ => Refused,
    }
}

/// Returns a possible obstacle if the guest's migrations failed within the last hour. Failures at
/// the login do not count, because that works now.
fn check_recent_migration_failure(from: &FreshNode<'_>, guest: &Guest) -> Option<(Cause, Impact)> {
    let failed = from.tasks()?.failed_migrations.get(&guest.id)?;
    if failed.error.is_at_login || from.age_ms(failed.ended) > RECENT_FAILURE_MS {
        return None;
    }
    Some((Cause::MigrationFails(failed.error.text.clone()), Possible))
}

pub(super) fn login_remedy(node: &NodeName, failure: &LoginFailure) -> String {
    let remedy = match failure.kind {
        FailureKind::Unreachable => {
            format!("Start sshd on {node}, and let the other nodes through its firewall.")
        }
        FailureKind::HostKey => {
            format!("If {node} has a new host key, run `pvecm updatecerts` there.")
        }
        FailureKind::Denied => format!(
            "On {node}, set `PermitRootLogin prohibit-password`, and run `pvecm updatecerts`."
        ),
        FailureKind::Address => format!("Give {node} exactly one address in that network."),
        FailureKind::Output => {
            format!("On {node}, let /root/.bashrc print only in interactive shells.")
        }
        FailureKind::Hangs => format!("Find out why root's login hangs on {node}."),
        FailureKind::NotRun => "Remove that cause on the guest's node.".to_owned(),
        FailureKind::Inconclusive | FailureKind::Other => {
            format!("Read `journalctl -u ssh` on {node}.")
        }
    };

    if !failure.kind.needs_pause() {
        return format!("{remedy} Then check with `--fresh`.");
    }
    format!("{remedy} `check --fresh` tries once more, {RETRY_MINUTES} minutes after the failure.")
}
