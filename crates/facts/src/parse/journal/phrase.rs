//! Matches a kernel line against a phrase, with the level and the device that the kernel gives it.
//!
//! A container chooses text inside many lines, errors included. It can also begin an error with the
//! name of an interface, and a warning with any 15 bytes as the name of a process. It chooses neither
//! the level nor the device. So a phrase without a device needs a beginning that no such name can
//! complete. `tests/phrases.rs` tries these imitations.

use crate::journal::{ERROR, WARNING};

/// The level at which the kernel prints a phrase. A worse level counts too, because versions differ.
#[derive(Clone, Copy)]
pub(super) enum Printk {
    Plain(u8),
    WithDevice(u8),
}

pub(super) const CRIT: Printk = Printk::Plain(2);
pub(super) const ERR: Printk = Printk::Plain(ERROR);
pub(super) const WARN: Printk = Printk::Plain(WARNING);
pub(super) const NOTICE: Printk = Printk::Plain(5);
pub(super) const INFO: Printk = Printk::Plain(6);
pub(super) const DEV_ERR: Printk = Printk::WithDevice(ERROR);
pub(super) const DEV_WARN: Printk = Printk::WithDevice(WARNING);
pub(super) const DEV_INFO: Printk = Printk::WithDevice(6);

#[derive(Clone, Copy)]
pub(super) struct KernelLine<'a> {
    pub(super) text: &'a str,
    pub(super) level: Option<u8>,
    /// Whether the kernel attributes the line to hardware.
    pub(super) has_device: bool,
}

impl KernelLine<'_> {
    pub(super) fn is(&self, printk: Printk) -> bool {
        match printk {
            Printk::Plain(level) => self.level.is_some_and(|own| own <= level),
            Printk::WithDevice(level) => self.has_device && self.is(Printk::Plain(level)),
        }
    }

    /// Whether the line begins with `pattern`. One `…` stands for any text. Before it, each `*`
    /// stands for a word that begins with a letter or a digit.
    pub(super) fn matches(&self, printk: Printk, pattern: &str) -> bool {
        if !self.is(printk) {
            return false;
        }
        let (beginning, later) = pattern.split_once('…').unwrap_or((pattern, ""));
        strip_pattern(self.text, beginning).is_some_and(|rest| rest.contains(later))
    }
}

fn strip_pattern<'a>(text: &'a str, pattern: &str) -> Option<&'a str> {
    let mut literals = pattern.split('*');
    let mut rest = text.strip_prefix(literals.next()?)?;
    for literal in literals {
        let (word, after) = rest
            .strip_prefix(char::is_alphanumeric)?
            .split_once(literal)?;
        if word.contains(char::is_whitespace) {
            return None;
        }
        rest = after;
    }
    Some(rest)
}
