//! The answers of the commands that only look: `doctor`, `network` and `why`.

pub mod doctor;
pub mod network;
pub mod network_test;
pub mod why;
