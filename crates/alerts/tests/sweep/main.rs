//! The sweep: each cable, port and switch of each site breaks in each way, and is repaired. The alerts
//! must name it. docs/development/testing.md describes its targets and `QUORATE_SWEEP`.
#![allow(clippy::print_stdout, reason = "the output is for developers")]
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "tests may panic"
)]

mod case;
mod lab;
mod promises;
mod refusals;
mod truth;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};
use std::thread;

use alerts::alert::MessageKind;
use health::element::Element;
use judge::check::{Action, Answer, Promise, Request};
use judge::testing::{iface, name};
use site::{Defect, Node, Part, Port, Site};

use case::{Case, Grade, Outcome};
use lab::{Lab, Notification};
use promises::{Trial, Work};
use truth::Truth;

/// The share of the defects that touch a need, which must be told rightly.
const RIGHT_PERCENT: usize = 95;
const PAIRS: usize = 500;
/// The messages are printed in full if there are at most this many cases.
const FEW_CASES: usize = 8;

#[test]
fn broken_storage_cable_is_named() {
    let mut cases = Case::singles(&Site::load("separate").unwrap());
    cases.retain(|case| case.to_string().contains("cable pve-02/nic2"));

    let outcomes = sweep(&cases);
    let grades = Vec::from_iter(outcomes.iter().map(|outcome| outcome.grade));
    assert_eq!(grades, [Grade::Exact; 4]);
    assert_eq!(untrue_verdicts(&outcomes), 0);
}

#[test]
fn mute_cable_of_a_routed_mesh_is_named() {
    let mut cases = Case::singles(&Site::load("mesh-fabric").unwrap());
    cases.retain(|case| case.to_string().contains("cable pve-01/nic1 is mute"));
    assert_eq!(sweep(&cases)[0].grade, Grade::Exact);
}

#[test]
fn hung_switch_can_be_taken_down_after_its_lldp_has_expired() {
    let mut lab = Lab::new(&Site::load("mlag").unwrap());
    lab.play("switch sw-a is mute");
    lab.advance(300_000);

    let Trial {
        verdict, untrue, ..
    } = Work::TakeDown("sw-a".to_owned()).try_on(&lab);
    assert!(verdict.answer <= Answer::Warn, "{}", verdict.sentence());
    assert_eq!(untrue, []);
}

#[test]
fn work_against_a_refusal_breaks_promises() {
    let mut lab = Lab::new(&Site::load("mlag").unwrap());
    lab.play("switch sw-a is dead");
    lab.advance(60_000);

    let work = Work::TakeDown("sw-b".to_owned());
    let verdict = work.try_on(&lab).verdict;
    assert_eq!(verdict.answer, Answer::NoGo);
    assert!(
        work.broken_promises(&lab.simulator, &verdict)
            .contains(&Promise::Network)
    );

    // The fix is the dead switch, and no third one.
    let dead = lab
        .check(&Request::of_nodes([name("pve-01")], Action::Reboot))
        .reasons
        .into_iter()
        .find(|reason| matches!(reason.subject, Element::Switch(_)) && reason.problem.is_some());
    assert_eq!(
        verdict.reasons[0].problem,
        dead.unwrap().problem,
        "{verdict:#?}"
    );
}

#[test]
fn wrong_messages_get_bad_grades() {
    use MessageKind::{Opened, Over, Worse};

    let mut lab = Lab::new(&Site::load("mlag").unwrap());
    let healthy = lab.simulator.clone();
    let (node, card) = (Node(2), "nic0".to_owned());
    let cable = Part::Cable(Port { node, card });
    let truths = [Truth::new(&healthy, &cable, Defect::Dead)];

    let on = |node: &str, interface: &str| Element::Iface(name(node), iface(interface));
    for (kinds, element, expected) in [
        (&[Opened, Over][..], on("pve-02", "nic0"), Grade::Exact),
        (&[Opened, Over], on("pve-02", "bond0"), Grade::Exact),
        (&[Opened, Over], on("pve-02", "vmbr0"), Grade::Vague),
        (&[Opened, Over], Element::Node(name("pve-02")), Grade::Vague),
        (&[Opened, Over], on("pve-02", "nic1"), Grade::Wrong),
        (&[Opened, Over], on("pve-01", "nic0"), Grade::Wrong),
        (&[Opened, Over], Element::Node(name("pve-01")), Grade::Wrong),
        (
            &[Opened, Over],
            Element::Switch("sw-a".to_owned()),
            Grade::Wrong,
        ),
        (&[Opened, Worse, Over], on("pve-02", "nic0"), Grade::Several),
        (&[Opened], on("pve-02", "nic0"), Grade::BadEnd),
        (&[], on("pve-02", "nic0"), Grade::Silent),
    ] {
        lab.notifications = Vec::from_iter(kinds.iter().map(|kind| Notification {
            at_ms: 1,
            kind: *kind,
            thread: 1,
            named: BTreeSet::from([element.clone()]),
            unheard: BTreeSet::new(),
            rule: String::new(),
            summary: String::new(),
        }));
        assert_eq!(
            case::grade(&truths, &lab, 0),
            expected,
            "{kinds:?} {element}"
        );
    }
}

#[test]
#[ignore = "long: alone: plays thousands of defects"]
fn every_defect_is_named() {
    let sites = Site::load_all().unwrap();
    let outcomes = sweep(&selected(sites.iter().flat_map(Case::singles)));

    assert_eq!(untrue_verdicts(&outcomes), 0);

    let all = Tally::of(&outcomes);
    assert_eq!(
        all.count(Grade::Wrong),
        0,
        "alerts name only healthy elements"
    );
    assert!(
        all.right() * 100 >= all.touching * RIGHT_PERCENT,
        "only {} of {} defects are told rightly",
        all.right(),
        all.touching
    );
}

/// Only reports. One defect can hide the evidence of another, so there is no figure to reach.
#[test]
#[ignore = "long: alone: plays hundreds of pairs"]
fn random_pairs_are_reported() {
    let sites = Site::load_all().unwrap();
    let mut random = fastrand::Rng::with_seed(1);
    let pairs = (0..PAIRS).map(|_| Case::random_pair(random.choice(&sites).unwrap(), &mut random));
    sweep(&selected(pairs));
}

/// Keeps the cases that `QUORATE_SWEEP` selects. It lists sites, or parts of the names of cases.
fn selected(cases: impl Iterator<Item = Case>) -> Vec<Case> {
    let mut cases = Vec::from_iter(cases);
    let Some(filter) = std::env::var_os("QUORATE_SWEEP") else {
        return cases;
    };

    let filter = filter.to_string_lossy();
    cases.retain(|case| {
        let mut patterns = filter.split(',').map(str::trim);
        patterns.any(|pattern| match pattern.contains(' ') {
            true => case.to_string().contains(pattern),
            false => case.site == pattern,
        })
    });
    assert!(!cases.is_empty(), "QUORATE_SWEEP selects no case");
    cases
}

/// Plays the cases on all processors, and prints the results.
fn sweep(cases: &[Case]) -> Vec<Outcome> {
    let labs = BTreeMap::from_iter(cases.iter().map(|case| (&case.site, OnceLock::new())));
    let (next, outcomes) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    let work = || {
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(case) = cases.get(index) else {
                return;
            };
            let lab = labs[&case.site].get_or_init(|| Lab::new(&Site::load(&case.site).unwrap()));
            let outcome = case.play(lab);
            print_outcome(&outcome, cases.len() <= FEW_CASES);
            outcomes.lock().unwrap().insert(index, outcome);
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });

    let outcomes = Vec::from_iter(outcomes.into_inner().unwrap().into_values());
    print_table(&outcomes, |case| case.site.clone());
    print_table(&outcomes, kind_of);
    println!("{}", Tally::of(&outcomes).row("all"));

    let mut answers = BTreeMap::<_, usize>::new();
    for trial in outcomes.iter().flat_map(|outcome| &outcome.trials) {
        *answers.entry(trial.verdict.answer).or_default() += 1;
    }
    println!(
        "verdicts: {answers:?}; {} with an untrue line",
        untrue_verdicts(&outcomes)
    );

    let mut flaws = String::new();
    for outcome in &outcomes {
        for trial in &outcome.trials {
            if let Some(flaw) = trial.flaw(&outcome.case.to_string()) {
                flaws += &format!("{}: this {flaw}:\n{}", outcome.case, trial.text);
            }
        }
    }
    assert!(flaws.is_empty(), "{flaws}");
    outcomes
}

fn untrue_verdicts(outcomes: &[Outcome]) -> usize {
    let trials = outcomes.iter().flat_map(|outcome| &outcome.trials);
    trials.filter(|trial| !trial.untrue.is_empty()).count()
}

/// Prints one line for a miss, or all messages.
fn print_outcome(outcome: &Outcome, is_verbose: bool) {
    let repaired_s = outcome.repaired_ms / 1_000;
    let mut text = format!(
        "{:?}: {} (repaired at {repaired_s} s)",
        outcome.grade, outcome.case
    );
    for notification in &outcome.notifications {
        text += &match is_verbose {
            true => format!("\n    {notification}\n        {}", notification.summary),
            false => format!("; {notification}"),
        };
    }
    if is_verbose || outcome.grade.is_miss() {
        println!("{text}");
    }

    for Trial {
        verdict, untrue, ..
    } in &outcome.trials
    {
        if !untrue.is_empty() {
            println!(
                "Untrue {untrue:?}: {}: {}",
                outcome.case,
                verdict.sentence()
            );
        }
    }
}

/// Returns the row of a case in the table by kind: `cable lossy`, or `lossy, mute` for a pair.
fn kind_of(case: &Case) -> String {
    let mut kinds = Vec::from_iter(case.defects.iter().map(|(_, defect)| match defect {
        Defect::Dead => "dead",
        Defect::Mute => "mute",
        Defect::Lossy(_) => "lossy",
        Defect::TooSmall(_) => "too small",
    }));
    kinds.sort_unstable();

    match case.defects.as_slice() {
        [] => "no defect".to_owned(),
        [(part, _)] => format!(
            "{} {}",
            part.to_string().split(' ').next().unwrap(),
            kinds[0]
        ),
        _ => kinds.join(", "),
    }
}

fn print_table(outcomes: &[Outcome], row_of: impl Fn(&Case) -> String) {
    let mut rows: BTreeMap<String, Vec<&Outcome>> = BTreeMap::new();
    for outcome in outcomes {
        rows.entry(row_of(&outcome.case)).or_default().push(outcome);
    }

    print!("\n{:22}{:>9}{:>9}{:>9}", "", "Cases", "Touching", "Right");
    for grade in Tally::COLUMNS {
        print!("{:>9}", format!("{grade:?}"));
    }
    println!();
    for (title, outcomes) in rows {
        println!("{}", Tally::of(outcomes).row(&title));
    }
}

#[derive(Default)]
struct Tally {
    cases: usize,
    touching: usize,
    grades: BTreeMap<Grade, usize>,
}

impl Tally {
    const COLUMNS: [Grade; 7] = [
        Grade::Exact,
        Grade::Nearest,
        Grade::BadEnd,
        Grade::Several,
        Grade::Vague,
        Grade::Silent,
        Grade::Wrong,
    ];

    fn of<'a>(outcomes: impl IntoIterator<Item = &'a Outcome>) -> Self {
        let mut tally = Self::default();
        for outcome in outcomes {
            tally.cases += 1;
            tally.touching += usize::from(outcome.touches_need);
            *tally.grades.entry(outcome.grade).or_default() += 1;
        }
        tally
    }

    fn count(&self, grade: Grade) -> usize {
        self.grades.get(&grade).copied().unwrap_or_default()
    }

    fn right(&self) -> usize {
        self.count(Grade::Exact) + self.count(Grade::Nearest)
    }

    fn row(&self, title: &str) -> String {
        let percent = (self.right() * 100).checked_div(self.touching);
        let right = percent.map_or_else(String::new, |percent| format!("{percent} %"));

        let mut row = format!("{title:22}{:9}{:9}{right:>9}", self.cases, self.touching);
        for grade in Self::COLUMNS {
            row += &format!("{:9}", self.count(grade));
        }
        row
    }
}
