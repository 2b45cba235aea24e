//! Tests against real corosync processes.

use std::fs;
use std::path::Path;
use std::sync::Mutex;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use facts::corosync::Corosync;
use facts::corosync::cmap::Cmap;
use facts::report::Fact;
use facts::report::reading::Reading;
use nix::sys::signal::Signal;

use crate::host::{Host, Timeouts};
use crate::source::corosync::library::supervisor::{Supervisor, run};
use crate::source::corosync::library::testing::{Rack, ip};
use crate::source::corosync::{cmap, collect};
use crate::testing::wait_until;

/// Time limit for each wait. It is generous, because other tests may keep the machine busy.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Lets only one test cluster run at a time, because one test counts this process's memory
/// mappings.
static ALONE: Mutex<()> = Mutex::new(());

/// Captures the output of the corosync tools on a node.
fn captured(rack: &Rack, node: usize) -> tempfile::TempDir {
    let tree = tempfile::tempdir().unwrap();
    fs::create_dir(tree.path().join("commands")).unwrap();
    for words in [
        &["corosync-quorumtool", "-siH"][..],
        &["corosync-cmapctl"],
        &["corosync-cmapctl", "-m", "stats"],
    ] {
        let file = tree.path().join("commands").join(words.join("_"));
        fs::write(file, rack.tool(node, words)).unwrap();
    }
    tree
}

fn read_with_tools(tree: &Path) -> (Corosync, Cmap) {
    let host = Host::captured(tree).unwrap();
    let (
        Reading::Known {
            value, problems, ..
        },
        Reading::Known { value: map, .. },
    ) = (collect(&host), cmap(&host))
    else {
        panic!("the tools returned no data");
    };
    assert_eq!(problems, []);
    (value, map)
}

fn read_with_libraries(rack: &mut Rack, node: usize) -> (Corosync, Cmap) {
    let answer = rack.on(node, |_| {
        crate::source::corosync::library::connection::read_all().unwrap()
    });
    let (
        Reading::Known {
            value, problems, ..
        },
        Reading::Known { value: map, .. },
    ) = (answer.corosync, answer.cmap)
    else {
        panic!("the libraries returned no data");
    };
    assert_eq!(problems, []);
    (value, map)
}

#[track_caller]
fn check_same(rack: &mut Rack, node: usize) {
    // The tools run one after the other, so retry if the state changed in between.
    let began = Instant::now();
    let (from_tools, read) = loop {
        let from_tools = read_with_tools(captured(rack, node).path()).0;
        let (read, _) = read_with_libraries(rack, node);
        if from_tools == read || began.elapsed() > TIMEOUT / 2 {
            break (from_tools, read);
        }
        thread::sleep(Duration::from_millis(500));
    };
    assert_eq!(read, from_tools);
}

#[test]
#[ignore = "needs root"]
fn corosync_libraries_and_cli_tools_report_the_same_state() {
    let _alone = ALONE.lock();
    let mut rack = Rack::start(3, "");
    check_same(&mut rack, 0);

    // The tools report every key with the same type. Values match too, except changing statistics.
    let (_, from_tools) = read_with_tools(captured(&rack, 0).path());
    let (_, read) = read_with_libraries(&mut rack, 0);
    for (key, value) in read.entries() {
        let known = from_tools
            .get(key)
            .unwrap_or_else(|| panic!("the tools do not know {key}"));
        assert!(key.starts_with("stats.") || known == value, "{key}");
        assert_eq!(
            std::mem::discriminant(known),
            std::mem::discriminant(value),
            "{key}"
        );
    }
    for branch in [
        "nodelist.",
        "totem.",
        "quorum.",
        "runtime.members.",
        "runtime.votequorum.",
        "runtime.config.",
    ] {
        assert_eq!(
            read.below(branch).count(),
            from_tools.below(branch).count(),
            "{branch}"
        );
    }

    let fabric = rack.fabric();
    ip(&["-n", &fabric, "link", "set", "p2-1", "down"]);
    let is_cut = |rack: &mut Rack| {
        let map = read_with_libraries(rack, 0).1;
        map.count("stats.knet.node2.link1.connected") == Some(0)
    };
    wait_until(|| is_cut(&mut rack));
    check_same(&mut rack, 0);

    rack.kill(2);
    rack.wait_until(0, |from_tools| from_tools.contains("Total votes:      2"));
    check_same(&mut rack, 0);
    rack.kill(1);
    rack.wait_until(0, |from_tools| from_tools.contains("Activity blocked"));
    check_same(&mut rack, 0);
}

/// A running corosync watcher and the updates that it has sent.
struct Updates {
    supervisor: Supervisor,
    facts: Receiver<(Fact, Instant)>,
    corosync: Reading<Corosync>,
}

impl Updates {
    fn start() -> Self {
        let (sender, facts) = mpsc::channel();
        let timeouts = Timeouts::new(Timeouts::FOR_DAEMON);
        let supervisor = run(timeouts, move |fact, noticed| {
            let _ = sender.send((fact, noticed));
        });
        Self {
            supervisor: supervisor.unwrap(),
            facts,
            corosync: Reading::NeverHeard,
        }
    }

    /// Receives updates and checks for stalls until `condition` holds. Returns the time taken.
    #[track_caller]
    fn wait_until(&mut self, condition: impl Fn(&Reading<Corosync>) -> bool) -> Duration {
        let began = Instant::now();
        while !condition(&self.corosync) {
            assert!(began.elapsed() < TIMEOUT, "{:?}", self.corosync);
            if let Ok((fact, noticed)) = self.facts.recv_timeout(Duration::from_millis(20)) {
                assert!(noticed <= Instant::now());
                if let Fact::Corosync(reading) = fact {
                    self.corosync = reading;
                }
            }
            if let Some([Fact::Corosync(reading), Fact::Cmap(_)]) =
                self.supervisor.failures_if_overdue(Instant::now())
            {
                self.corosync = reading;
            }
        }
        began.elapsed()
    }
}

fn votes(reading: &Reading<Corosync>) -> Option<u32> {
    reading.known()?.total_votes
}

fn failed_with(reading: &Reading<Corosync>, words: &str) -> bool {
    // Ignore errors that mention `quorate-agent`: they come from our own thread, not from corosync.
    matches!(reading, Reading::Failed(error) if error.detail.contains(words) && !error.detail.contains("quorate-agent"))
}

/// Counts this process's mappings of corosync's shared memory, which come and go with the
/// connections. No other test in this process has any.
fn shared_memory_mappings() -> usize {
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    maps.lines().filter(|line| line.contains("/qb-")).count()
}

#[test]
#[ignore = "needs root"]
fn watcher_reports_when_corosync_changes_or_hangs_or_exits() {
    let _alone = ALONE.lock();
    let mut rack = Rack::start(3, "");
    rack.on(0, |rack| {
        let mut updates = Updates::start();
        updates.wait_until(|reading| votes(reading) == Some(3));

        rack.kill(2);
        updates.wait_until(|reading| votes(reading) == Some(2));
        let fabric = rack.fabric();
        ip(&["-n", &fabric, "link", "set", "p2-1", "down"]);
        updates.wait_until(|reading| {
            let links = reading.known().and_then(|known| known.links.as_ref());
            let peers = links.and_then(|links| links[1].peers.as_ref());
            peers.is_some_and(|peers| peers[1].connected == Some(false))
        });

        rack.signal(0, Signal::SIGSTOP);
        let silence = updates.wait_until(|reading| failed_with(reading, " 5 s"));
        assert!(silence >= Duration::from_secs(4), "{silence:?}");
        rack.signal(0, Signal::SIGCONT);
        updates.wait_until(|reading| reading.known().is_some());

        let before = shared_memory_mappings();
        for _ in 0..5 {
            rack.kill(0);
            updates.wait_until(|reading| failed_with(reading, "corosync "));
            assert_eq!(shared_memory_mappings(), 0);
            let pid = rack.start_again(0);
            updates.wait_until(|reading| reading.known().is_some_and(|it| it.pid == Some(pid)));
            assert_eq!(shared_memory_mappings(), before);
        }
    });
}
