//! Replays whole, cut, anonymised and damaged recordings. `tests/trial` scores the replays.

mod properties;

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use facts::name::identity::ClusterId;
use flate2::Compression;
use flate2::write::GzEncoder;
use health::topology::Site;
use serde_json::json;

use super::*;
use crate::cluster::keeper::CollectorRole;
use crate::cluster::registry::keepers::Keepers;
use crate::store::ledger::testing::Memory;
use crate::store::recording::anonymize::tests::anonymize;
use crate::store::recording::{Names, Recordings};

const HEALTHY: &str = include_str!("../../../crates/judge/testdata/verdicts/healthy.jsonl");
const HANGING: &str =
    include_str!("../../../crates/judge/testdata/verdicts/pmxcfs-of-another-hangs.jsonl");

fn answers(file: impl AsRef<[u8]>) -> Result<Vec<v1::Answer>, ReplayError> {
    let mut answers = Vec::new();
    replay(&mut file.as_ref(), &mut |_, outcome| {
        if let Outcome::Verdict { verdict, .. } = outcome {
            answers.push(verdict.answer());
        }
    })?;
    Ok(answers)
}

fn without_end(recording: &str) -> String {
    recording.split_inclusive('\n').take(2).collect()
}

#[test]
fn finds_again_what_the_facts_show() {
    assert_eq!(answers(HEALTHY).unwrap(), [v1::Answer::Go]);
    assert_eq!(answers(HANGING).unwrap(), [v1::Answer::NoGo]);
}

#[test]
fn keeps_the_result_of_a_probe() {
    let silent = HEALTHY.replace(r#""hanging":{}"#, r#""hanging":{"pve-01":"node"}"#);
    assert_eq!(answers(silent).unwrap(), [v1::Answer::NoGo]);
}

#[test]
fn key_under_another_name_is_no_good_news() {
    let with_key = |key: &str| {
        let (start, rest) = HEALTHY.split_once('\n').unwrap();
        let mut start: serde_json::Value = start.parse().unwrap();
        let target = "/input/start/cluster/nodes/pve-02/seen/facts/boot/fact/1/known";
        start.pointer_mut(target).unwrap()[key] =
            serde_json::json!([{"device": "sdb1", "mount_point": "/mnt/data"}]);
        answers(format!("{start}\n{rest}")).unwrap()
    };
    assert_eq!(with_key("deviceless_mounts"), [v1::Answer::NoGo]);
    assert_eq!(with_key("missing_mounts"), [v1::Answer::Unknown]);
}

#[test]
fn continues_after_a_gap() {
    let both = without_end(HEALTHY) + HANGING;
    assert_eq!(answers(both).unwrap(), [v1::Answer::Go, v1::Answer::NoGo]);
}

#[test]
fn truncated_file_is_an_error() {
    let mut file = GzEncoder::new(Vec::new(), Compression::fast());
    file.write_all(HEALTHY.as_bytes()).unwrap();
    let file = file.finish().unwrap();
    assert_eq!(answers(&file).unwrap(), [v1::Answer::Go]);

    for length in [2, 100, file.len() / 2, file.len() - 1] {
        assert!(
            matches!(answers(&file[..length]), Err(ReplayError::Read(_))),
            "{length}"
        );
    }
    assert!(matches!(
        answers(without_end(HEALTHY)),
        Err(ReplayError::NoEnd)
    ));
}

#[test]
fn hostile_file_is_an_error() {
    let refresh_at =
        |mono_ms: u64| format!(r#"{{"at":{{"mono_ms":{mono_ms},"unix_ms":0}},"input":"refresh"}}"#);
    for (file, expected) in [
        ("[".repeat(100_000), "line 1 is invalid"),
        (refresh_at(0), "it is not a file of"),
        (
            HEALTHY.replacen(r#""format":1"#, r#""format":7"#, 1),
            "it has format 7",
        ),
        (HEALTHY.replace("pve-01", "\\u001b[2J"), "line 1 is invalid"),
        (
            without_end(HEALTHY) + &refresh_at(0),
            "line 3 has an impossible time",
        ),
        (
            without_end(HEALTHY) + &refresh_at(MAX_BOOTTIME_MS),
            "line 3 has an impossible time",
        ),
        (refresh_at(u64::MAX), "line 1 has an impossible time"),
    ] {
        let error = answers(file).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

fn trials() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/trial/recordings")
}

fn read_entries(path: &Path) -> Vec<Value> {
    // `--force` passes plain files through.
    let text = Command::new("xzcat")
        .arg("--force")
        .arg(path)
        .output()
        .unwrap()
        .stdout;
    let entries = serde_json::Deserializer::from_slice(&text).into_iter();
    entries.map(Result::unwrap).collect()
}

/// Returns the alarms, verdicts and problems of a replay, without any names.
fn conclusions(entries: &[Value]) -> Result<BTreeSet<String>, ReplayError> {
    let text = Vec::from_iter(entries.iter().map(Value::to_string)).join("\n");
    let mut lines = BTreeSet::new();
    replay(&mut text.as_bytes(), &mut |_, outcome| match outcome {
        Outcome::Message { message, .. } => {
            lines.insert(format!(
                "sent {:?} {} {}",
                message.kind, message.severity, message.rule
            ));
        }
        Outcome::Verdict { verdict, .. } => {
            lines.insert(format!("{:?}", verdict.answer()));
            for reason in verdict.reasons {
                lines.insert(format!("{:?} for {}", reason.answer(), reason.kind));
            }
        }
        Outcome::Problems(all) => {
            for found in all {
                let guests = Vec::from_iter(found.guests.iter().map(|guest| guest.id));
                lines.insert(format!("{:?} {} {guests:?}", found.severity(), found.rule));
            }
        }
        _ => {}
    })?;
    Ok(lines)
}

fn assert_anonymous_copies_agree(paths: impl IntoIterator<Item = PathBuf>) {
    let mut failures = Vec::new();
    for path in paths {
        let mut entries = read_entries(&path);
        let real = conclusions(&entries).unwrap();
        anonymize(&mut entries);
        match conclusions(&entries) {
            Ok(again) if again == real => {}
            Ok(again) => failures.push(format!(
                "{path:?} lost {:?}, gained {:?}",
                &real - &again,
                &again - &real
            )),
            Err(error) => failures.push(format!("{path:?}: {error:?}")),
        }
        assert!(
            !Value::from(entries).to_string().contains("pve-0"),
            "{path:?}"
        );
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn files_in(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::from_iter(
        directory
            .read_dir()
            .unwrap()
            .map(|file| file.unwrap().path()),
    );
    files.retain(|path| path.extension().is_some_and(|end| end == extension));
    assert!(!files.is_empty());
    files
}

/// Gives each processor a share of the saved trials. One alone can outlast the time limit of a job.
fn check_all_trials(check: fn(Vec<PathBuf>)) {
    let files = files_in(&trials(), "xz");
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for first in 0..processors {
            let share = files.iter().skip(first).step_by(processors);
            scope.spawn(move || check(share.cloned().collect()));
        }
    });
}

#[test]
fn anonymous_copy_has_the_same_conclusions() {
    let moments = Path::new(env!("CARGO_MANIFEST_DIR")).join("../crates/judge/testdata/verdicts");
    assert_anonymous_copies_agree(files_in(&moments, "jsonl"));
    // The second compares hashes of hardware addresses with those of guests.
    for name in ["storage-cable", "blind-protected-port"] {
        assert_anonymous_copies_agree([trials().join(format!("{name}.jsonl.xz"))]);
    }
}

#[test]
#[ignore = "long: alone: replays every trial twice"]
fn all_anonymous_trials_have_the_same_conclusions() {
    check_all_trials(assert_anonymous_copies_agree);
}

#[test]
fn later_start_has_the_same_conclusions() {
    let whole = read_entries(&trials().join("storage-cable.jsonl.xz"));
    let mut entries = whole
        .iter()
        .map(|json| serde_json::from_value::<Entry>(json.clone()).unwrap());
    let Some(Entry {
        at,
        input: Input::Start(start),
    }) = entries.next()
    else {
        panic!("the recording has no start");
    };

    // The cable is cut 20 s after all nodes have reported.
    let ignore: &mut Report<'_> = &mut |_, _, _| {};
    let mut first_part = Replay::new(*start, None, at, ignore);
    for entry in entries.take_while(|entry| entry.at.mono_ms < 20_000) {
        first_part.advance_to(entry.at);
        first_part.play(entry.input);
    }

    let (position, at) = (first_part.position, first_part.now);
    let input = Input::Start(Box::new(first_part.state.start_of_recording(position, at)));
    let mut rest = whole[usize::try_from(position).unwrap()..].to_vec();
    rest[0] = serde_json::to_value(Entry { at, input }).unwrap();

    let expected = conclusions(&whole).unwrap();
    assert_eq!(conclusions(&rest).unwrap(), expected);
    anonymize(&mut rest);
    assert_eq!(conclusions(&rest).unwrap(), expected);
}

#[tokio::test]
async fn reload_reaches_all_keepers_and_their_recordings() {
    let dir = tempfile::tempdir().unwrap();
    let store = Recordings::open(dir.path().into());
    let role = CollectorRole {
        collector: String::new(),
        epoch: 1,
        member_epoch: None,
    };
    let keepers =
        Keepers::new(Arc::new(Memory::default()), "0.1.0", 1, role).with_recordings(store.clone());
    let id = |last| ClusterId::new(format!("0b9d3a52-6a36-4d0a-9f3c-0c6f7f1e2d3{last}")).unwrap();
    let site = json!({"switch": [{"name": "sw-a", "ports": ["*/eno1"]}]});
    let site: Arc<Site> = serde_json::from_value(site).unwrap();

    let running = keepers.keeper(&id(1)).await.unwrap();
    keepers.set_site(Arc::clone(&site)).await;
    running.save_recording().await;
    running.refresh().await;
    assert_eq!(running.view().declared.site, site);
    let later = keepers.keeper(&id(2)).await.unwrap();
    assert_eq!(later.view().declared.site, site);

    let file = store.export(id(1), 0..=i64::MAX, Names::Real).await;
    let mut replayed = None;
    replay_and_inspect(&mut &*file.unwrap(), &mut |_, _, view| {
        replayed = view.map(|view| Arc::clone(&view.declared.site));
    })
    .unwrap();
    assert_eq!(replayed, Some(site));
}

#[test]
fn verdicts_follow_a_reload_also_in_an_anonymous_copy() {
    let lines = Vec::from_iter(HEALTHY.lines().map(|line| line.parse::<Value>().unwrap()));
    let [start, check, end] = <[Value; 3]>::try_from(lines).unwrap();
    let site = json!({
        "switch": [{"name": "rack-top", "ports": ["pve-0[1-2]/eno3"]}],
        "dependency": [{"service": "collector", "on": "pve-02"}],
    });
    let reload = json!({"at": start["at"], "input": {"declared": site}});
    let mut entries = vec![start, check.clone(), reload, check, end];
    let answers_of = |entries: &[Value]| {
        answers(Vec::from_iter(entries.iter().map(Value::to_string)).join("\n")).unwrap()
    };

    let expected = [v1::Answer::Go, v1::Answer::NoGo];
    assert_eq!(answers_of(&entries), expected);

    anonymize(&mut entries);
    assert_eq!(answers_of(&entries), expected);
    let ports = &entries[2]["input"]["declared"]["switch"][0]["ports"];
    assert_eq!(ports.as_array().unwrap().len(), 2, "{ports}");
    assert!(!entries[2].to_string().contains("pve-0"));
}
