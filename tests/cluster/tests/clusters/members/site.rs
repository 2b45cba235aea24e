//! A collector with a real cluster. It moves to PostgreSQL and gains members, following
//! docs/reference/collector.md.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use quorate_collector::store::sql::testing::PostgresTrio;
use quorate_tests::{
    CLUSTER_ID, Collector, Delivery, Hook, Plan, Program, RELAXED_THRESHOLDS, Rack, Reply, TIMEOUT,
    TestCluster, declaration, wait_until,
};
use serde_json::Value;

use crate::{ask, json, text};

const OTHERS: [&str; 4] = ["member-b", "member-c", "member-d", "member-e"];
pub(super) const DATABASE: &str = "database";
pub(super) const TAKEOVER_WITHIN: Duration = Duration::from_secs(15);

/// Lets the database note each message that was ever stored: the collector deletes the delivered ones.
/// One counts as merged if it was deleted while a later notification of its open thread waited.
const NOTE_MESSAGES: &str = "
    CREATE TABLE decided (cluster TEXT, name TEXT, body TEXT, merged BOOLEAN);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path FROM CURRENT AS $$ BEGIN
        IF TG_OP = 'INSERT' AND NEW.name LIKE 'message %' THEN
            INSERT INTO decided VALUES (NEW.cluster, NEW.name, NEW.body, FALSE);
        ELSIF TG_OP = 'DELETE' THEN
            UPDATE decided SET merged = EXISTS (
                SELECT FROM alert WHERE cluster = OLD.cluster AND thread = OLD.thread AND thread != 0
                    AND body::json #>> '{message,message,kind}' NOT IN ('changed', 'over', 'closed', 'joined'))
            WHERE cluster = OLD.cluster AND name = OLD.name;
        END IF;
        RETURN NULL;
    END $$;
    CREATE TRIGGER note AFTER INSERT OR DELETE ON alert FOR EACH ROW EXECUTE FUNCTION note();";

pub(super) struct MemberSite {
    pub(super) postgres: PostgresTrio,
    pub(super) others: Vec<Collector>,
    pub(super) cluster: TestCluster,
    hooks: Vec<Hook>,
}

impl Drop for MemberSite {
    /// Prints what explains a failed test: the delivered alerts, and the log of each member.
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for (number, hook) in self.hooks.iter().enumerate() {
            let member = self.member(number);
            eprintln!("--- alerts of {}", member.station());
            for one in hook.deliveries() {
                eprintln!("{:.1?} ago: {}", one.arrived.elapsed(), one.body);
            }
            if let Ok(program) = member.program() {
                eprintln!("--- log of {}\n{}", member.station(), program.stderr.rest());
            }
        }
    }
}

#[track_caller]
pub(super) fn wait(what: &str, mut condition: impl FnMut() -> bool) {
    let ask = || {
        let condition = condition();
        if !condition {
            std::thread::sleep(Duration::from_millis(200));
        }
        Ok(condition.then_some(()))
    };
    wait_until(what, TIMEOUT, ask).unwrap();
}

pub(super) fn next_state(fleet: &Program) -> Value {
    drop(fleet.stdout.rest());
    fleet
        .expect_line("a state", |line| line["event"] == "state")
        .unwrap()
        .json()
        .unwrap()
}

impl MemberSite {
    pub(super) fn build(members: usize) -> Self {
        Self::with_config(members, "")
    }

    /// Like `build`, with more text in each collector.toml.
    pub(super) fn with_config(members: usize, more: &str) -> Self {
        let plan = Plan::new(3, 2).token_ms(5_000).simulating_boot();
        let toml = format!(
            "{RELAXED_THRESHOLDS}{}[[dependency]]\nservice = \"collector\"\non = \"external\"\n{more}",
            declaration(&plan)
        );
        let mut cluster = TestCluster::with_config(plan, &toml).unwrap();
        let TestCluster {
            rack, collector, ..
        } = &mut cluster;
        rack.add_station(DATABASE).unwrap();
        let postgres = PostgresTrio::start(
            rack.command(DATABASE, "sh").unwrap(),
            &rack.address(DATABASE, 0).unwrap(),
        )
        .unwrap();
        move_to(&postgres, rack, collector);
        let others = Vec::from_iter(
            OTHERS[..members - 1]
                .iter()
                .map(|name| collector.add_member(rack, name, &toml).unwrap()),
        );
        let mut site = Self {
            postgres,
            others,
            cluster,
            hooks: Vec::new(),
        };
        site.sql(NOTE_MESSAGES);
        for number in 0..members {
            let (rack, member) = (&site.cluster.rack, site.member(number));
            let hook =
                Hook::listen(rack.init(member.station()).unwrap(), |_| Reply::Status(200)).unwrap();
            member
                .configure(rack, &format!("{toml}{}", hook.receiver()))
                .unwrap();
            site.hooks.push(hook);
        }
        // The agents learn of the new members only from the collector.
        for node in site.cluster.rack.nodes() {
            let last = site.address(members - 1);
            let mut grep = site.cluster.rack.command(node, "grep").unwrap();
            grep.args(["-rqF", &last, "/var/lib/quorate/agent/enrolment"]);
            wait("the agents to know all members", || {
                grep.status().unwrap().success()
            });
        }
        site.wait_for_agents(0);
        site
    }

    pub(super) fn member(&self, number: usize) -> &Collector {
        number
            .checked_sub(1)
            .map_or(&self.cluster.collector, |other| &self.others[other])
    }

    pub(super) fn kill(&mut self, number: usize) {
        let other = number.checked_sub(1).map(|other| &mut self.others[other]);
        other.unwrap_or(&mut self.cluster.collector).kill().unwrap();
    }

    /// Ends a member, and starts this program in its place.
    pub(super) fn restart(&mut self, number: usize, program: &Path) {
        let other = number.checked_sub(1).map(|other| &mut self.others[other]);
        let member = other.unwrap_or(&mut self.cluster.collector);
        member.end().unwrap();
        member.run_program(&self.cluster.rack, program).unwrap();
    }

    /// Keeps a node from reaching a member, on both links.
    pub(super) fn cut_off(&self, node: &str, member: usize) {
        let rack = &self.cluster.rack;
        for link in 0..2 {
            let address = rack.address(self.member(member).station(), link).unwrap();
            let mut route = rack.command(node, "ip").unwrap();
            route.args(["route", "add", "blackhole", &address]);
            assert!(route.status().unwrap().success());
        }
    }

    pub(super) fn address(&self, member: usize) -> String {
        format!(
            "{}:7460",
            self.cluster
                .rack
                .address(self.member(member).station(), 0)
                .unwrap()
        )
    }

    /// Starts eight simulated clusters, whose agents send events continuously.
    pub(super) fn start_fleet(&self) -> Program {
        let invitation = self
            .cluster
            .collector
            .tokens(&self.cluster.rack, 8, &[])
            .unwrap();
        let words = format!(
            "--agents 16 --per-cluster 2 --events-per-second 1 --enrolment {} --token {}",
            invitation.enrolment, invitation.token
        );
        let fleet = self
            .cluster
            .rack
            .start(
                "pve-01",
                env!("CARGO_BIN_EXE_fleet"),
                &Vec::from_iter(words.split(' ')),
            )
            .unwrap();
        fleet
            .expect_line("all", |line| line["event"] == "all_answered")
            .unwrap();
        fleet
    }

    pub(super) fn sql(&self, statement: &str) -> String {
        let statement = statement.replace('$', "\\$");
        self.postgres
            .run(&format!("sql $(primary) \"{statement}\""))
            .unwrap()
    }

    /// Builds a `quorate` command that asks this collector member about the real cluster.
    fn cli_command(&self, member: usize, words: &[&str]) -> Command {
        let mut command = self
            .member(member)
            .cli_command(&self.cluster.rack, words)
            .unwrap();
        command
            .args([
                "--cluster",
                CLUSTER_ID,
                "--collector",
                &self.address(member),
            ])
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    pub(super) fn ask(&self, member: usize, words: &[&str]) -> Output {
        self.cli_command(member, words).output().unwrap()
    }

    pub(super) fn status(&self) -> Value {
        json(&ask(&self.cluster, &["status", "--json"]))
    }

    /// Returns the index of the collector member in charge of the real cluster.
    pub(super) fn deciding(&self) -> usize {
        let found = wait_until("a member to answer", TIMEOUT, || {
            let status = json(&self.ask(0, &["status", "--json"]));
            Ok((0..=self.others.len()).find(|member| status["address"] == self.address(*member)))
        });
        found.unwrap()
    }

    /// Returns the index of the member that the database names as the real cluster's owner.
    pub(super) fn owner(&self) -> usize {
        let owner = self.sql(&format!(
            "SELECT member FROM owner WHERE cluster = '{CLUSTER_ID}'"
        ));
        let mut members = 0..=self.others.len();
        members
            .find(|member| self.member(*member).station() == owner)
            .unwrap()
    }

    pub(super) fn connected_agents(&self, asked: usize) -> usize {
        let status = json(&self.ask(asked, &["status", "--json"]));
        let nodes = status["clusters"][0]["nodes"]
            .as_array()
            .into_iter()
            .flatten();
        nodes
            .filter(|node| node["agent_state"] == "connected")
            .count()
    }

    pub(super) fn wait_for_agents(&self, asked: usize) {
        wait("the agents to connect", || {
            self.connected_agents(asked) == 3
        });
    }

    pub(super) fn check(&self) -> i32 {
        self.ask(0, &["check", "pve-02"]).status.code().unwrap()
    }

    /// Waits until this member allows a reboot. A failure quotes the last verdict.
    #[track_caller]
    pub(super) fn wait_for_go(&self, asked: usize) {
        let mut last = String::new();
        let go = wait_until("a GO", TIMEOUT, || {
            let output = self.ask(asked, &["check", "pve-02"]);
            last = text(&output);
            Ok(matches!(output.status.code(), Some(0 | 1)).then_some(()))
        });
        assert!(go.is_ok(), "no GO: {last}");
    }

    /// Builds a `quorate maintenance begin` command. It exits with 0 or 1 if the maintenance is granted.
    pub(super) fn asking_to_begin(&self, member: usize, node: &str) -> Command {
        self.cli_command(
            member,
            &["maintenance", "begin", node, "--reason", "a test"],
        )
    }

    pub(super) fn alerts(&self) -> Vec<Delivery> {
        self.hooks.iter().flat_map(Hook::deliveries).collect()
    }

    pub(super) fn has_alert(&self, rule: &str) -> bool {
        let mut alerts = self.alerts().into_iter();
        alerts.any(|one| one.body["problem"]["rule"] == rule)
    }

    /// Checks that each event is stored once and each alert arrived under its key. Returns both
    /// counts.
    pub(super) fn check_events_and_alerts(&self, fleet: &Program) -> (u64, usize) {
        let made = next_state(fleet)["events_made"].as_u64();
        let state = fleet
            .expect_line("all events kept", |line| {
                line["events_kept"].as_u64() >= made
            })
            .unwrap()
            .json()
            .unwrap();
        let of_fleet = "FROM event WHERE cluster LIKE 'f1ee7%'";
        let kept: u64 = self
            .sql(&format!("SELECT count(*) {of_fleet}"))
            .parse()
            .unwrap();
        assert!(
            Some(kept) >= state["events_kept"].as_u64(),
            "{kept}: {state}"
        );
        let is_wrong = "count(*) != max(number) OR count(DISTINCT number) != max(number)";
        assert_eq!(
            self.sql(&format!(
                "SELECT cluster, node {of_fleet} GROUP BY cluster, node, spool HAVING {is_wrong}"
            )),
            ""
        );

        let (mut wanted, mut missing) = (BTreeSet::new(), Vec::new());
        let delivered = wait_until("all alerts", TIMEOUT, || {
            wanted = self.decided_alerts();
            let arrived: BTreeSet<String> = self.alerts().into_iter().map(|one| one.key).collect();
            missing = wanted.difference(&arrived).cloned().collect();
            Ok((missing.is_empty() && !wanted.is_empty()).then_some(()))
        });
        assert!(delivered.is_ok(), "{missing:?} of {}", wanted.len());
        (kept, wanted.len())
    }

    /// The keys of the alerts that notify, except those that were merged into a later one.
    fn decided_alerts(&self) -> BTreeSet<String> {
        use alerts::alert::{AlertRecord, MessageKind};

        let mut keys = BTreeSet::new();
        for body in self
            .sql("SELECT body FROM decided WHERE NOT merged")
            .lines()
        {
            if let AlertRecord::Message(pending) = serde_json::from_str(body).unwrap()
                && pending.to.contains("hook")
                && !matches!(
                    pending.message.kind,
                    MessageKind::Changed | MessageKind::Closed
                )
            {
                keys.insert(pending.key("hook"));
            }
        }
        keys
    }
}

fn move_to(postgres: &PostgresTrio, rack: &Rack, collector: &mut Collector) {
    // A past maintenance shows later that the ledger has moved.
    let begin = [
        "maintenance",
        "begin",
        "pve-01",
        "--override",
        "pve-01",
        "--reason",
        "before the move",
    ];
    collector.cli_output(rack, &begin).unwrap();
    let end = [
        "maintenance",
        "end",
        "--force",
        "pve-01",
        "--reason",
        "done",
    ];
    collector.terminal(rack, &end).unwrap();

    let to = ["move", "--to", &postgres.url()];
    assert!(
        collector
            .command(rack, &to)
            .unwrap_err()
            .to_string()
            .contains("systemctl stop")
    );
    collector.end().unwrap();
    collector.command(rack, &to).unwrap();
    collector.run(rack).unwrap();
    collector
        .program()
        .unwrap()
        .stderr
        .expect("its cluster", TIMEOUT, |line| {
            line.text.contains("taking over")
        })
        .unwrap();
}
