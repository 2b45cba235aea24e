//! The findings as the verdicts use them: which causes which, and which are the same.

pub mod cause;
pub mod merge;

pub use health::state::{Acceptance, Evidence, ExplainedBy, Finding, Prediction, Severity};
