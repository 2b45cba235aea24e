//! Quotes the errors that belong to no outage, by the same measure as an agent does.

use facts::journal::{Digest, Journal, Symptom};
use facts::name::NodeName;
use facts::past::Boot;
use health::words;

use super::clock::MINUTE;
use super::outage::Outage;
use super::unusual::LEAD;
use super::{Analysis, Line};

/// The most symptoms that are quoted for one node.
const MAX_SYMPTOMS: usize = 6;

impl Analysis<'_> {
    /// Returns the symptoms of the period, except those that the accounts of `explained` can quote.
    pub(super) fn other_errors(&self, explained: &[&Outage]) -> Vec<Line> {
        let asked = self.question.node.as_ref();

        let mut lines = Vec::new();
        for (name, node) in &self.past.nodes {
            if asked.is_some_and(|asked| asked != name) {
                continue;
            }

            let mut symptoms = Vec::new();
            for boot in node.boots.iter().rev() {
                symptoms.extend(symptoms_outside_outages(name, boot, explained));
            }
            // This also drops the dead daemons: the lines about their start were not read.
            symptoms.retain(|symptom| symptom.until >= Some(self.question.begins()));

            for symptom in symptoms.iter().take(MAX_SYMPTOMS) {
                let text = format!("{}: {}", words::symptom(name, symptom), symptom.quote);
                lines.push(Line::new(text).foreign());
            }
        }
        lines
    }
}

/// Returns the symptoms in one boot's journal, without the lines around the explained outages.
fn symptoms_outside_outages(name: &NodeName, boot: &Boot, explained: &[&Outage]) -> Vec<Symptom> {
    let mut periods = Vec::new();
    for outage in explained {
        if outage.nodes().contains(name) {
            periods.push(outage.at - LEAD..=outage.until() + MINUTE);
        }
    }

    let mut digest = Digest::default();
    for line in &boot.lines {
        let at = line.time.unwrap_or(boot.first).as_millisecond();
        if !periods.iter().any(|period| period.contains(&at)) {
            digest.add(line);
        }
    }

    let mut journal = Journal::default();
    digest.write_to(&mut journal);
    journal.symptoms
}
