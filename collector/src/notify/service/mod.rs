//! One file for each kind of receiver, and the formats that several of them share.

pub(crate) mod alertmanager;
pub(crate) mod command;
pub(crate) mod discord;
pub(crate) mod gotify;
pub(crate) mod mail;
pub(crate) mod matrix;
pub(crate) mod mattermost;
pub(crate) mod message_json;
pub(crate) mod ntfy;
pub(crate) mod pagerduty;
pub(crate) mod proxmox;
pub(crate) mod rocketchat;
pub(crate) mod row;
pub(crate) mod slack;
pub(crate) mod teams;
pub(crate) mod telegram;
pub(crate) mod template;
pub(crate) mod webhook;
