//! Test sites: their description, their events, and a simulator.
//!
//! A trial builds a [`Site`] from real kernels and programs. The [`Simulator`] plays the same site in
//! virtual time, and gives the reports that its agents would send. Scenarios, the demo, the fleet
//! benchmark and the fixtures of the rules get their facts from it, so a new fact is added once.

mod description;
mod event;
mod files;
pub mod readable;
mod simulator;
mod unit_edit;

pub use description::{
    Card, Edits, Guest, GuestGroup, Habit, Host, Mistake, Node, Port, Site, Storage, Trunk, edited,
    without_prefix,
};
pub use event::{Edit, Event, Harmless, NodeFault, PortFault, SwitchFault, variant_name};
pub use simulator::{Defect, MLAG_SYSTEM, Need, NotSimulated, Part, Simulator, parse_duration};
pub use unit_edit::UnitEdit;
