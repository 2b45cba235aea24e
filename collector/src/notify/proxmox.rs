//! Sends mail to root through the mail server on the collector's machine.
//!
//! A Proxmox VE node forwards it to the targets set in Datacenter → Notifications.

use super::mail::MailRow;
use super::row::name;
use super::{Chat, MailSecurity, Receiver, SecretError};

/// The address of the local mail server.
pub(super) const LOCAL: (&str, u16) = ("127.0.0.1", 25);

config_file::keys! {
    struct ProxmoxRow;
    "name" => name: String = "root".to_owned(), name;
}

impl Receiver for ProxmoxRow {
    fn name(&self) -> &str {
        &self.name
    }

    fn open(&self) -> Result<Box<dyn Chat>, SecretError> {
        let root = "root@localhost".parse().ok();
        let (server, port) = LOCAL;
        let mail = MailRow {
            name: self.name.clone(),
            server: server.to_owned(),
            port,
            security: MailSecurity::None,
            to: root.iter().cloned().collect(),
            from: root,
            ..MailRow::default()
        };
        mail.open()
    }
}
