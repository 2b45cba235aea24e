//! The findings as the verdicts use them: which causes which, and the text of a reason.

pub mod cause;
pub mod merge;
pub mod text;

pub use health::state::{Acceptance, Evidence, Finding, Prediction, Severity};
