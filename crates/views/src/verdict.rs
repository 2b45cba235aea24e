//! The order of a verdict's lines, shared by the terminal and the web page.

use judge::request::kind::ReasonKind;
use proto::v1::{Answer, Promise, PromiseLine, Reason, Verdict, Visibility};

/// The place of a section in which nothing speaks against the action.
const LAST_PLACE: usize = usize::MAX;

/// A promise with its reasons, or reasons that belong to no promise.
#[derive(Debug)]
pub struct Section<'a> {
    /// The name of the promise.
    pub name: Option<&'static str>,
    pub rows: Vec<Row<'a>>,
}

/// The line of a promise, or a reason. The first reason against a promise is also its line.
#[derive(Debug)]
pub struct Row<'a> {
    /// `None` for a note, and for a promise that was not checked.
    pub answer: Option<Answer>,
    pub lines: &'a [String],
    pub reason: Option<&'a Reason>,
    /// Whether to show the reason's remedy. One that several reasons share is shown once.
    pub shows_remedy: bool,
}

impl<'a> Row<'a> {
    fn of_reason(reason: &'a Reason) -> Self {
        Self {
            answer: Some(reason.answer()).filter(|answer| *answer != Answer::Go),
            lines: std::slice::from_ref(&reason.headline),
            reason: Some(reason),
            shows_remedy: true,
        }
    }

    fn of_promise(line: &'a PromiseLine) -> Self {
        Self {
            answer: line.answer.is_some().then(|| line.answer()),
            lines: &line.lines,
            reason: None,
            shows_remedy: false,
        }
    }

    pub fn word(&self) -> &'static str {
        match self.answer {
            None if self.reason.is_some() => "note",
            None => "not checked",
            Some(Answer::Go) => "ok",
            Some(Answer::Warn) => "warning",
            Some(Answer::Unknown | Answer::Unspecified) => "unknown",
            Some(Answer::NoGo) => "no-go",
        }
    }

    fn remedy(&self) -> Option<&'a [String]> {
        Some(&self.reason?.remedy)
    }
}

pub trait VerdictLayout {
    /// Returns the sections in the order of their first reasons, so the main reason leads. The
    /// promises that nothing speaks against follow in their fixed order. A WARN begins with the
    /// effect of the action, if it takes a corosync link down.
    fn sections(&self) -> Vec<Section<'_>>;

    /// Returns the background notes, which [`Self::sections`] leaves out.
    fn details(&self) -> Section<'_>;
}

impl VerdictLayout for Verdict {
    fn sections(&self) -> Vec<Section<'_>> {
        let mut placed = Vec::new();
        for line in &self.promises {
            let (place, mut rows) = select_rows(self, |reason| belongs_to_promise(reason, line));
            if place == LAST_PLACE {
                rows.insert(0, Row::of_promise(line));
            }
            let name = Some(promise_name(line.promise()));
            placed.push((place, Section { name, rows }));
        }

        let (place, rows) = select_rows(self, |reason| !belongs_to_any_promise(reason, self));
        if !rows.is_empty() {
            placed.push((place, Section { name: None, rows }));
        }

        placed.sort_by_key(|(place, _)| *place);
        let mut sections = Vec::from_iter(placed.into_iter().map(|(_, section)| section));
        show_remedies_once(&mut sections);

        if let Some(section) = effect_section(self) {
            sections.insert(0, section);
        }
        sections
    }

    fn details(&self) -> Section<'_> {
        let details = self
            .reasons
            .iter()
            .filter(|reason| is_note_with_visibility(reason, Visibility::Detail));
        Section {
            name: None,
            rows: details.map(Row::of_reason).collect(),
        }
    }
}

/// Returns the section that says which paths the action takes down. Only a WARN gets it, because
/// its warnings can be about faults that exist anyway.
fn effect_section(verdict: &Verdict) -> Option<Section<'_>> {
    let mut rows = Vec::new();
    for reason in &verdict.reasons {
        if reason.kind == ReasonKind::PathsGone.name() {
            rows.push(Row::of_reason(reason));
        }
    }

    let name = Some("effect");
    (verdict.answer() == Answer::Warn && !rows.is_empty()).then_some(Section { name, rows })
}

/// Returns the place of the first selected reason that is no note, or `LAST_PLACE`, and the
/// rows of the selected reasons.
fn select_rows(verdict: &Verdict, select: impl Fn(&Reason) -> bool) -> (usize, Vec<Row<'_>>) {
    let mut place = LAST_PLACE;
    let mut rows = Vec::new();
    for (index, reason) in verdict.reasons.iter().enumerate() {
        if !select(reason) {
            continue;
        }

        if reason.answer() != Answer::Go {
            place = place.min(index);
        }
        if !is_hidden(reason) {
            rows.push(Row::of_reason(reason));
        }
    }
    (place, rows)
}

fn belongs_to_promise(reason: &Reason, line: &PromiseLine) -> bool {
    reason.promise == Some(line.promise)
}

fn belongs_to_any_promise(reason: &Reason, verdict: &Verdict) -> bool {
    verdict
        .promises
        .iter()
        .any(|line| belongs_to_promise(reason, line))
}

fn is_hidden(reason: &Reason) -> bool {
    is_note_with_visibility(reason, Visibility::Detail)
        || is_note_with_visibility(reason, Visibility::Covered)
}

fn is_note_with_visibility(reason: &Reason, visibility: Visibility) -> bool {
    reason.answer() == Answer::Go && reason.visibility() == visibility
}

fn promise_name(promise: Promise) -> &'static str {
    match promise {
        Promise::Quorum => "quorum",
        Promise::Network => "network",
        Promise::Guests => "guests",
        Promise::Return => "return",
        Promise::Unspecified => "other",
    }
}

/// Keeps each remedy only below the first run of reasons that have it.
fn show_remedies_once(sections: &mut [Section<'_>]) {
    let mut shown = Vec::new();
    for section in sections {
        let mut rows = section.rows.iter_mut().peekable();
        while let Some(row) = rows.next() {
            let remedy = row.remedy();
            let follows = rows.peek().is_some_and(|next| next.remedy() == remedy);
            row.shows_remedy = !follows && !shown.contains(&remedy);
            if row.shows_remedy {
                shown.push(remedy);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn reason(answer: Answer, promise: Option<i32>, headline: &str, remedy: &str) -> Reason {
        Reason {
            answer: answer.into(),
            promise,
            headline: headline.to_owned(),
            remedy: vec![remedy.to_owned()],
            // A reason that is no note must be shown whatever this says.
            visibility: Visibility::Covered.into(),
            ..Reason::default()
        }
    }

    #[test]
    fn warning_begins_with_the_effect() {
        let network = Some(Promise::Network.into());
        let mut verdict = Verdict {
            reasons: vec![
                reason(Answer::Warn, network, "port a", "test"),
                Reason {
                    kind: ReasonKind::PathsGone.name().to_owned(),
                    ..reason(Answer::Go, None, "link 0 is down meanwhile", "")
                },
            ],
            ..Verdict::default()
        };

        for (answer, first) in [
            (Answer::Warn, "link 0 is down meanwhile"),
            (Answer::NoGo, "port a"),
        ] {
            verdict.set_answer(answer);
            assert_eq!(verdict.sections()[0].rows[0].lines, [first]);
        }
    }

    #[test]
    fn every_objection_is_shown_and_each_remedy_once() {
        let line = |promise: Promise, answer: Answer| PromiseLine {
            promise: promise.into(),
            answer: Some(answer.into()),
            lines: vec!["line".to_owned()],
        };
        let network = Some(Promise::Network.into());
        let verdict = Verdict {
            promises: vec![
                line(Promise::Quorum, Answer::Go),
                line(Promise::Network, Answer::Warn),
                line(Promise::Guests, Answer::Unspecified),
            ],
            reasons: vec![
                reason(Answer::NoGo, None, "maintenance", "wait"),
                reason(Answer::Warn, network, "port a", "test"),
                reason(Answer::Warn, network, "port b", "test"),
                reason(Answer::Warn, network, "port c", "wait"),
                reason(Answer::Warn, Some(99), "newer promise", "upgrade"),
                reason(Answer::Go, network, "covered", "none"),
            ],
            ..Verdict::default()
        };
        let mut text = String::new();
        for section in verdict.sections() {
            for row in &section.rows {
                let name = section.name.unwrap_or("-");
                let remedy = row.remedy().filter(|_| row.shows_remedy);
                text += &format!("{name} {}: {} {remedy:?}\n", row.word(), row.lines[0]);
            }
        }
        expect![[r#"
            - no-go: maintenance Some(["wait"])
            - warning: newer promise Some(["upgrade"])
            network warning: port a None
            network warning: port b Some(["test"])
            network warning: port c None
            quorum ok: line None
            guests unknown: line None
        "#]]
        .assert_eq(&text);
    }
}
