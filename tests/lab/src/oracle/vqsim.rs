//! The real corosync-vqsim, driven through its standard input.
//!
//! Its `-c` option is broken in 3.1.7, so it runs in a mount namespace with its own /etc/corosync.
//! It answers a command before all its processes have received it. An answer therefore counts only
//! after every partition shows one ring id and a pause has passed, regardless of the model's result.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use tempfile::TempDir;

/// A generous timeout for the ring ids to converge.
const SETTLE_LIMIT: Duration = Duration::from_secs(30);

/// The quorum state that one simulated node reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VqsimAnswer {
    pub(crate) quorate: bool,
    /// The ring id and the members as this node sees them.
    pub(crate) ring: String,
    pub(crate) partition: usize,
}

/// The nodes' states before a command, used to detect that it has taken effect: a node's ring id or
/// partition number must change. Each partition number has its own ring sequence.
#[derive(Debug, Default)]
pub(crate) struct FormerAnswers(BTreeMap<u32, VqsimAnswer>);

impl FormerAnswers {
    pub(crate) fn new(answers: &BTreeMap<u32, VqsimAnswer>, must_change: &BTreeSet<u32>) -> Self {
        let old = answers
            .iter()
            .filter(|(node, _)| must_change.contains(node));
        Self(old.map(|(node, answer)| (*node, answer.clone())).collect())
    }

    fn has_passed(&self, answers: &BTreeMap<u32, VqsimAnswer>) -> bool {
        let passed = |old: &VqsimAnswer, now: &VqsimAnswer| {
            old.ring != now.ring || old.partition != now.partition
        };
        self.0
            .iter()
            .all(|(node, old)| answers.get(node).is_none_or(|now| passed(old, now)))
    }
}

pub(crate) struct Vqsim {
    child: Child,
    input: ChildStdin,
    lines: Receiver<String>,
    /// The configuration error, if the simulator refused to start.
    pub(crate) refused: Option<String>,
    _dir: TempDir,
}

impl Vqsim {
    pub(crate) fn start(corosync_conf: &str) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let conf = dir.path().join("corosync.conf");
        std::fs::write(&conf, corosync_conf)?;
        // The package has no /etc/corosync. This leaves only an empty directory on the host.
        let script = "set -e; mkdir -p /etc/corosync; mount --make-rprivate /; \
                      mount -t tmpfs tmpfs /etc/corosync; cp \"$0\" /etc/corosync/corosync.conf; exec corosync-vqsim 2>&1";
        // The simulator forks a process for each node. They all end with the PID namespace.
        let mut child = Command::new("unshare")
            .args(["--mount", "--pid", "--kill-child", "sh", "-c", script])
            .arg(&conf)
            .current_dir(dir.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .context("cannot run unshare")?;
        let input = child.stdin.take().context("no standard input")?;
        let output = child.stdout.take().context("no standard output")?;
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || {
            let mut reader = BufReader::new(output);
            let mut line = Vec::new();
            // The thread ends when the simulator exits.
            while reader
                .read_until(b'\n', &mut line)
                .is_ok_and(|bytes| bytes > 0)
            {
                if sender
                    .send(String::from_utf8_lossy(&line).trim().to_owned())
                    .is_err()
                {
                    break;
                }
                line.clear();
            }
        });
        Ok(Self {
            child,
            input,
            lines,
            refused: None,
            _dir: dir,
        })
    }

    pub(crate) fn command(&mut self, words: &str) -> Result<()> {
        writeln!(self.input, "{words}").context("corosync-vqsim is gone")?;
        self.input.flush().context("corosync-vqsim is gone")
    }

    /// Waits until `expected` nodes answer and every partition has one ring id. Then waits for
    /// `pause` and returns the nodes' fresh answers.
    pub(crate) fn settled(
        &mut self,
        expected: usize,
        unchanged: &FormerAnswers,
        pause: Duration,
    ) -> Result<BTreeMap<u32, VqsimAnswer>> {
        let begun = Instant::now();
        loop {
            thread::sleep(Duration::from_millis(150));
            let answers = self.show()?;
            if self.refused.is_some() {
                return Ok(answers);
            }
            let formed = one_ring_each(&answers) && unchanged.has_passed(&answers);
            if answers.len() == expected && formed {
                break;
            }
            if begun.elapsed() > SETTLE_LIMIT {
                bail!("rings did not become equal within {SETTLE_LIMIT:?}: {answers:?}");
            }
        }
        thread::sleep(pause);
        self.show()
    }

    fn show(&mut self) -> Result<BTreeMap<u32, VqsimAnswer>> {
        while let Ok(line) = self.lines.try_recv() {
            self.notice(&line);
        }
        self.command("show")?;
        let begun = Instant::now();
        let mut answers = BTreeMap::new();
        let mut asked = false;
        loop {
            match self.lines.recv_timeout(Duration::from_millis(500)) {
                Ok(line) => {
                    self.notice(&line);
                    // The simulator echoes `show`, with or without its prompt. Discard the answers
                    // before the echo, which are stale.
                    if line == "show" || line == "#vqsim> show" {
                        answers.clear();
                        asked = true;
                    } else if let Some((node, answer)) = read_answer(&line) {
                        answers.insert(node, answer);
                    } else if asked && line.starts_with("#autofence") {
                        return Ok(answers);
                    }
                }
                Err(RecvTimeoutError::Timeout) if begun.elapsed() < SETTLE_LIMIT => {
                    if self.refused.is_some() {
                        return Ok(answers);
                    }
                }
                Err(_) if self.refused.is_some() => return Ok(answers),
                Err(_) => bail!("corosync-vqsim does not answer"),
            }
        }
    }

    fn notice(&mut self, line: &str) {
        if line.contains("configuration error") && line.contains("init failed") {
            self.refused = Some(line.to_owned());
        }
    }
}

impl Drop for Vqsim {
    fn drop(&mut self) {
        let _ = writeln!(self.input, "exit");
        let _ = self.input.flush();
        thread::sleep(Duration::from_millis(20));
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn one_ring_each(answers: &BTreeMap<u32, VqsimAnswer>) -> bool {
    let mut rings: BTreeMap<usize, &str> = BTreeMap::new();
    answers
        .values()
        .all(|answer| *rings.entry(answer.partition).or_insert(&answer.ring) == answer.ring)
}

/// Parses one node's status line: `0:1: q=1 ring=[1.10] nodes=[1 2 3 4]`.
fn read_answer(line: &str) -> Option<(u32, VqsimAnswer)> {
    let (partition, rest) = line.split_once(':')?;
    let (node, rest) = rest.split_once(':')?;
    let quorate = match rest.trim().split_once(' ')?.0 {
        "q=1" => true,
        "q=0" => false,
        _ => return None,
    };
    let ring = rest.split_once("ring=[")?.1.to_owned();
    let partition = partition.trim().parse().ok()?;
    Some((
        node.parse().ok()?,
        VqsimAnswer {
            quorate,
            ring,
            partition,
        },
    ))
}
