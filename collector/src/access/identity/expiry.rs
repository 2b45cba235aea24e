//! Reminders about certificates, tokens and backups, for the weekly summary message.
//!
//! They cover people's certificates and long-lived tokens that expire within 30 days, and an
//! outdated backup.

use facts::name::identity::{ClusterId, Identity};
use jiff::{SignedDuration, Timestamp};

use super::certificate::{new_file_command, parse_identity, parse_timestamp};
use super::{Identities, IdentityError};
use crate::store::sql::parameter::params;

const SOON: SignedDuration = SignedDuration::from_hours(30 * 24);

const LISTING: &str = "listing what expires soon";
/// The people whose newest certificate expires in a period.
const PEOPLE: &str = "SELECT identity, MAX(not_after_unix_s) AS until FROM certificate
    WHERE revoked_unix_s IS NULL GROUP BY identity HAVING until > ?1 AND until <= ?2";
/// The long-lived tokens that expire in a period. A short-lived token is expected to expire.
const TOKENS: &str = "SELECT id, not_after_unix_s FROM token
    WHERE revoked_unix_s IS NULL AND uses_left > 0 AND not_after_unix_s > ?1 AND not_after_unix_s <= ?2
    AND not_after_unix_s - made_unix_s > ?2 - ?1";

/// A reminder in the weekly summary message, typically about something that expires soon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expiry {
    /// `None` if the notice concerns all clusters.
    pub cluster: Option<ClusterId>,
    /// The text of the reminder: what expires, when, and what to do.
    pub sentence: String,
}

impl Identities {
    /// Returns reminders about certificates and tokens that expire within 30 days, and about an old
    /// backup.
    pub fn reminders(&self, now: Timestamp) -> Result<Vec<Expiry>, IdentityError> {
        let soon = now.saturating_add(SOON).unwrap_or(Timestamp::MAX);
        let period = params![now.as_second(), soon.as_second()];
        let mut reminders = Vec::new();

        for row in self.select(PEOPLE, period, LISTING)? {
            let identity = parse_identity(row.get(0)?)?;
            // Root gets a new certificate when it needs one.
            if identity == Identity::collector_root() {
                continue;
            }
            let sentence = format!(
                "{}'s file for `quorate` expires on {}: make a new one with `{}`",
                identity.name(),
                format_date(parse_timestamp(row.get(1)?)?),
                new_file_command(&identity)
            );
            let cluster = identity.cluster().cloned();
            reminders.push(Expiry { cluster, sentence });
        }

        for row in self.select(TOKENS, period, LISTING)? {
            let (id, until): (String, _) = (row.get(0)?, parse_timestamp(row.get(1)?)?);
            reminders.push(Expiry {
                cluster: None,
                sentence: format!(
                    "the token {id} expires on {}: make a new one with `quorate-collector add token`",
                    format_date(until)
                ),
            });
        }

        // There is no reminder if no backup was ever made.
        if let Some(newest) = self.newest_backup()?
            && newest.saturating_add(SOON).is_ok_and(|due| due <= now)
        {
            reminders.push(Expiry {
                cluster: None,
                sentence: format!(
                    "the newest backup of the collector is from {}: make one with `quorate-collector backup FILE`",
                    format_date(newest)
                ),
            });
        }
        Ok(reminders)
    }
}

fn format_date(at: Timestamp) -> String {
    at.strftime("%Y-%m-%d").to_string()
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[test]
    fn reminder_appears_a_month_before_expiry() {
        let dir = tempfile::tempdir().unwrap();
        let now = Timestamp::from_second(1_800_000_000).unwrap();
        let identities = Identities::init(dir.path(), &[], now).unwrap();
        let anna = Identity::parse("quorate://all/operator/anna").unwrap();
        identities.add_person(&anna, now).unwrap();
        let after = |days: i64| {
            let then = now + SignedDuration::from_hours(24 * days);
            let reminders = identities.reminders(then).unwrap().into_iter();
            reminders
                .map(|reminder| reminder.sentence)
                .collect::<Vec<_>>()
        };
        assert_eq!(after(300), [""; 0]);
        let [only] = after(340).try_into().unwrap();
        expect!["anna's file for `quorate` expires on 2028-01-15: make a new one with `quorate-collector add operator anna --out FILE`"].assert_eq(&only);
        assert_eq!(after(366), [""; 0]);
        identities.record_backup(now).unwrap();
        assert_eq!(after(29), [""; 0]);
        let [backup] = after(30).try_into().unwrap();
        expect!["the newest backup of the collector is from 2027-01-15: make one with `quorate-collector backup FILE`"].assert_eq(&backup);
    }
}
