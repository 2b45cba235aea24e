//! Outages that happened on real clusters, and healthy setups that look like them.

use super::*;

mod boot;
mod ceph;
mod conf;
mod guests;
mod well;
