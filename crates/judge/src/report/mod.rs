//! The answers of the commands that only look: `doctor`, `network test` and `why`.

pub mod doctor;
pub mod network_test;
pub mod why;
