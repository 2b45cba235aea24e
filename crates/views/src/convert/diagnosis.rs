//! A diagnosis as a message, and the words that terminal and HTML report share.

use judge::finding::merge;
use judge::finding::{Finding, Severity};
use judge::report::doctor::{Diagnosis, Entry, Section};
use judge::scene::Scene;

use super::{FromModel, IntoMessage as _, messages};
use crate::text::coming_reset;
use proto::fact::family_to_wire;
use proto::v1::{self, DiagnosisSection, DiagnosisStatus};

/// Converts a diagnosis to its protobuf message.
pub fn diagnosis(scene: &Scene<'_>, diagnosis: &Diagnosis) -> v1::Diagnosis {
    let status = match diagnosis.severity() {
        Severity::Critical => DiagnosisStatus::Critical,
        _ if !diagnosis.is_complete() => DiagnosisStatus::Unknown,
        Severity::Warning => DiagnosisStatus::Warning,
        Severity::Info => DiagnosisStatus::Ok,
    };

    let found = diagnosis.found.iter();
    let predictions = found.filter_map(|finding| finding.prediction.as_deref());

    v1::Diagnosis {
        status: status.into(),
        summary: diagnosis.summary(),
        cluster: diagnosis.cluster.clone(),
        read_unix_ms: scene.now.unix_ms,
        nodes: diagnosis.read.iter().map(ToString::to_string).collect(),
        entries: diagnosis.entries.iter().map(entry_message).collect(),
        network: Some(super::networks(scene)),
        not_checked: diagnosis.not_checked.clone(),
        overview: Some(super::overview(scene)),
        pending_reset: super::pending_reset(predictions),
        passed: diagnosis.passed.iter().map(ToString::to_string).collect(),
    }
}

/// The first line: `OK - no problem found, 2 weak points; read 8 of 8 nodes`.
pub fn diagnosis_sentence(diagnosis: &v1::Diagnosis) -> String {
    let word = proto::json::word(diagnosis.status()).to_uppercase();
    match diagnosis.pending_reset.as_ref().map(coming_reset) {
        Some(reset) => format!("{word} - {reset}; {}", diagnosis.summary),
        None => format!("{word} - {}", diagnosis.summary),
    }
}

/// Returns the title and the entries of each section that has any.
pub fn diagnosis_sections(diagnosis: &v1::Diagnosis) -> Vec<(&'static str, &[v1::DiagnosisEntry])> {
    let chunks = diagnosis
        .entries
        .chunk_by(|entry, next| entry.section == next.section);
    chunks
        .filter_map(|entries| Some((section_title(entries.first()?.section()), entries)))
        .collect()
}

impl FromModel<Severity> for v1::Severity {
    fn from_model(severity: Severity) -> Self {
        match severity {
            Severity::Info => Self::Info,
            Severity::Warning => Self::Warning,
            Severity::Critical => Self::Critical,
        }
    }
}

fn section_title(section: DiagnosisSection) -> &'static str {
    match section {
        DiagnosisSection::Broken => "Broken now",
        DiagnosisSection::Unread => "Could not be read",
        DiagnosisSection::NextBoot => "Might not come back after a reboot",
        DiagnosisSection::WeakPoint => "Advice",
        DiagnosisSection::Restart => "Last restarts",
        DiagnosisSection::Unspecified => "Other",
    }
}

fn entry_message(entry: &Entry) -> v1::DiagnosisEntry {
    let section = match entry.section {
        Section::Broken => DiagnosisSection::Broken,
        Section::Unread => DiagnosisSection::Unread,
        Section::NextBoot => DiagnosisSection::NextBoot,
        Section::WeakPoint => DiagnosisSection::WeakPoint,
        Section::Restart => DiagnosisSection::Restart,
    };
    let effects = merge::group(&entry.effects, |first, other| first.shares_line_with(other));
    let mut whole = entry.finding.clone();
    for effect in &entry.effects {
        whole.news = whole.news.with_effect(&effect.news);
    }

    v1::DiagnosisEntry {
        severity: v1::Severity::from_model(entry.severity()).into(),
        other_subjects: messages(&entry.other_subjects),
        effects: effects
            .iter()
            .filter_map(|same| merged_effect_message(section, same))
            .collect(),
        at_unix_ms: entry.at.map(|at| at.as_millisecond()),
        source: entry.source.clone(),
        ..finding_message(section, &whole)
    }
}

/// Merges findings that share a line into one entry, which names all their subjects.
fn merged_effect_message(
    section: DiagnosisSection,
    same: &[&Finding],
) -> Option<v1::DiagnosisEntry> {
    let others = same.iter().skip(1);
    Some(v1::DiagnosisEntry {
        other_subjects: messages(others.map(|other| &other.subject)),
        ..finding_message(section, &Finding::merged(same)?)
    })
}

fn finding_message(section: DiagnosisSection, found: &Finding) -> v1::DiagnosisEntry {
    let evidence = found.evidence.iter().map(|seen| v1::Evidence {
        node: seen.node.to_string(),
        family: family_to_wire(seen.family).into(),
        text: seen.words.clone(),
        age_ms: None,
    });
    v1::DiagnosisEntry {
        section: section.into(),
        severity: v1::Severity::from_model(found.severity).into(),
        rule: found.reported_as().map(|rule| rule.name.to_owned()),
        subject: Some((&found.subject).into_message()),
        headline: found.news.title(),
        cause: found
            .news
            .cause_below_title()
            .unwrap_or_default()
            .to_owned(),
        details: found.remarks.clone(),
        guests: super::text::guests(&found.news.hurt),
        evidence: evidence.collect(),
        step: found.news.step_line(),
        ..v1::DiagnosisEntry::default()
    }
}
