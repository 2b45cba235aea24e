//! Tests of the shipped systemd units: validity, exposure and forbidden settings. Also tests the
//! notifications that agent and collector send to systemd.
//!
//! Needs root, systemd's systemd-analyze, e2fsprogs and util-linux.
mod files;
mod frozen;
mod notify;
