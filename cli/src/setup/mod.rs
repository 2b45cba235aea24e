//! Installs Quorate on a whole cluster, and removes it: the code of `quorate install` and `quorate
//! uninstall`.
//!
//! Every run surveys the machines, derives a plan from what it finds, and executes it. Nothing is
//! remembered between runs, so the same command continues after a failure.

mod execute;
mod machine;
mod plan;
mod site;
mod source;

pub(crate) use execute::{Executor, RunArgs, print_line, report_result};
pub(crate) use machine::{Machine, SetupError};
pub(crate) use plan::{CollectorSettings, Plan};
pub(crate) use site::{CollectorTarget, Site};
pub(crate) use source::{Source, read_file};
