//! Describing a new receiver, for `quorate alerts add`.

pub(crate) mod draft;
pub(crate) mod questions;
