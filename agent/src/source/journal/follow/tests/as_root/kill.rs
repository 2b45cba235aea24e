//! Kills the agent at random moments while the journal is written and rotated. Every line must
//! reach the spool exactly once. `QUORATE_KILLS` sets the number of kills, `QUORATE_SEED` their
//! timing.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use super::journald::wait_for_end_of_input;
use super::*;

const KILLS: u64 = 100;
const WRITERS: [&str; 2] = ["corosync", "pmxcfs"];

/// Not a real test: the entry point of the process that is killed.
#[test]
fn child_follows_journal() {
    let (Ok(namespace), Ok(dir)) = (
        std::env::var("QUORATE_FOLLOWS"),
        std::env::var("QUORATE_SPOOL"),
    ) else {
        return;
    };
    let store = Arc::new(Mutex::new(Spool::open(Path::new(&dir), MAX_BYTES).unwrap()));
    let settings = JournalSettings {
        namespace: Some(namespace),
        ..JournalSettings::default()
    };
    let (follower, _view, stopper) = Follower::new(settings, Some(store)).unwrap();
    let thread = follower.spawn(|_| {}).unwrap();
    wait_for_end_of_input();
    drop(stopper);
    thread.join().unwrap();
}

/// Not a real test: logs lines in bursts until its standard input ends, then prints the count.
#[test]
fn child_writes_continuously() {
    let (Ok(socket), Ok(name)) = (
        std::env::var("QUORATE_SPEAKS_TO"),
        std::env::var("QUORATE_SPEAKS_AS"),
    ) else {
        return;
    };
    static IS_OVER: AtomicBool = AtomicBool::new(false);
    std::thread::spawn(|| {
        wait_for_end_of_input();
        IS_OVER.store(true, Ordering::Relaxed);
    });
    let sender = UnixDatagram::unbound().unwrap();
    sender.connect(socket).unwrap();
    let mut draw = Draw(u64::from(std::process::id()));
    let mut count = 0_u64;
    while !IS_OVER.load(Ordering::Relaxed) {
        for _ in 0..1 + draw.below(12) {
            count += 1;
            send(&sender, &name, &format!("{name} {count}"));
            send(&sender, "sshd", "a line of another program");
        }
        std::thread::sleep(Duration::from_millis(draw.below(20)));
    }
    println!("\nwritten: {count}");
    std::io::stdout().flush().unwrap();
}

/// A xorshift generator, which is random enough for timing.
struct Draw(u64);

impl Draw {
    fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % bound
    }
}

/// A fake collector that reads and acknowledges new records in the agent's on-disk queue.
struct Collector {
    dir: PathBuf,
    next: u64,
    lines: BTreeMap<String, u64>,
    cut: u64,
}

impl Collector {
    fn collect(&mut self) {
        let mut spool = Spool::open(&self.dir, MAX_BYTES).unwrap();
        self.cut += u64::from(spool.state().bytes_cut > 0);
        loop {
            let items = spool.read_from(self.next, 500).unwrap();
            for item in &items {
                let SpoolItem::Record(record) = item else {
                    panic!("{item:?}")
                };
                assert_eq!(record.number, self.next);
                self.next += 1;
                assert_ne!(record.kind, RecordKind::Gap, "{record:?}");
                if record.kind == RecordKind::Journal {
                    self.line(&record.json);
                }
            }
            if items.is_empty() {
                break;
            }
        }
        let now = std::time::Instant::now();
        spool.acknowledge(self.next - 1, now).unwrap();
    }

    /// Starts and kills the agent until all `written` lines have arrived.
    fn catch_up(&mut self, written: &BTreeMap<String, u64>, start: impl Fn() -> Child) {
        let begun = Instant::now();
        // Let each process live longer than the previous one, because on a busy machine a short run
        // makes no progress.
        let mut life = Duration::from_millis(300);
        while self.lines != *written {
            assert!(begun.elapsed() < LONG, "{:?} of {written:?}", self.lines);
            let mut follower = start();
            std::thread::sleep(life);
            life = life * 3 / 2;
            follower.kill().unwrap();
            follower.wait().unwrap();
            self.collect();
        }
    }

    fn line(&mut self, json: &str) {
        let event: JournalEvent = serde_json::from_str(json).unwrap();
        let (name, number) = event.message.split_once(' ').unwrap();
        let last = self.lines.entry(name.to_owned()).or_default();
        assert_eq!(
            number.parse(),
            Ok(*last + 1),
            "of {name} each line comes once, in order"
        );
        *last += 1;
    }
}

#[test]
#[ignore = "long: needs root"]
fn every_line_is_stored_exactly_once_despite_kills() {
    let wanted = |variable, usual| {
        std::env::var(variable).map_or(usual, |number: String| number.parse().unwrap())
    };
    let kills = wanted("QUORATE_KILLS", KILLS);
    let journald = Journald::start();
    let dir = tempfile::tempdir().unwrap();
    let mut collector = Collector {
        dir: dir.path().join("spool"),
        next: 1,
        lines: BTreeMap::new(),
        cut: 0,
    };
    let start = || {
        let mut program = journald.program(
            "quorate-agent",
            "source::journal::follow::tests::as_root::kill::child_follows_journal",
        );
        program
            .env("QUORATE_FOLLOWS", journald.namespace())
            .env("QUORATE_SPOOL", dir.path().join("spool"))
            .stdin(Stdio::piped())
            .spawn()
            .unwrap()
    };
    // Without a cursor, the agent reads only the newest entries. Let it store one before the flood.
    journald.log_lines("corosync", &["first 1".to_owned()]);
    collector.catch_up(&BTreeMap::from([("first".to_owned(), 1)]), start);
    collector.lines.clear();
    let writers: Vec<Child> = WRITERS.iter().map(|name| writer(&journald, name)).collect();
    let mut draw = Draw(wanted("QUORATE_SEED", 0x51_0e7));
    let (mut rotations, begun) = (0, Instant::now());
    for killed in 1..=kills {
        let mut follower = start();
        // Usually kill the process during its first journal read, and sometimes during a later one.
        let max_us = if killed % 20 == 0 { 4_000_000 } else { 60_000 };
        std::thread::sleep(Duration::from_micros(draw.below(max_us)));
        if draw.below(3) == 0 {
            journald.rotate();
            rotations += 1;
            std::thread::sleep(Duration::from_micros(draw.below(5_000)));
        }
        follower.kill().unwrap();
        follower.wait().unwrap();
        if killed % 5 == 0 {
            collector.collect();
        }
    }
    let written: BTreeMap<String, u64> = writers.into_iter().zip(WRITERS).map(end).collect();
    collector.catch_up(&written, start);
    println!(
        "{kills} kills, {rotations} rotations, {} journal files, {} torn writes, {} lines each once, {:.0} s",
        journald.files().len(),
        collector.cut,
        written.values().sum::<u64>(),
        begun.elapsed().as_secs_f64()
    );
}

fn writer(journald: &Journald, name: &str) -> Child {
    let mut program = journald.program(
        name,
        "source::journal::follow::tests::as_root::kill::child_writes_continuously",
    );
    program
        .env("QUORATE_SPEAKS_TO", journald.socket())
        .env("QUORATE_SPEAKS_AS", name)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap()
}

fn end((mut writer, name): (Child, &str)) -> (String, u64) {
    drop(writer.stdin.take());
    let mut output = String::new();
    writer
        .stdout
        .take()
        .unwrap()
        .read_to_string(&mut output)
        .unwrap();
    writer.wait().unwrap();
    let count = output
        .lines()
        .find_map(|line| line.strip_prefix("written: "));
    (name.to_owned(), count.unwrap().parse().unwrap())
}
