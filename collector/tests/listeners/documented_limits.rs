//! Compares the numbers in docs/reference/collector.md with their definitions, most of which are private.
//! Other tests check what happens at each limit.

use std::path::Path;

const DOCS: &str = include_str!("../../../docs/reference/collector.md");

/// An excerpt of the docs, a file relative to `src`, and the ends of lines in that file.
#[rustfmt::skip]
const LIMITS: &[(&str, &str, &[&str])] = &[
    ("24 hours, 32 nodes", "access/identity/token.rs", &["JOIN_LIFETIME: Duration = Duration::from_secs(86_400)", "JOIN_USES: u32 = 32"]),
    ("A person's lasts a year", "access/identity/certificate.rs", &["PERSON_LIFETIME: Duration = Duration::from_secs(365 * 86_400)"]),
    ("the rules see only 256", "../../crates/health/src/cluster/mod.rs", &["MAX_NODES: usize = 256"]),
    ("| nodes in all | 2,500", "access/identity/enrolment.rs", &["MAX_ALL_NODES: u64 = 2_500"]),
    ("60,000; 16 per certificate", "api/serve.rs", &["MAX_CONNECTIONS: usize = 60_000", "MAX_PER_CERTIFICATE: usize = 16"]),
    ("4,096; 3,072 per address", "listen/listener.rs", &["MAX_HANDSHAKES: usize = 4_096", "MAX_PER_ADDRESS: usize = 3_072"]),
    ("3,072 per address; 5 s each", "listen/listener.rs", &["HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5)"]),
    ("256; 128 per address; 10 s each", "api/serve.rs", &["MAX_ENROLMENTS: usize = 256", "MAX_ENROLMENTS_PER_ADDRESS: usize = 128", "ENROLMENT_TIMEOUT: Duration = Duration::from_secs(10)"]),
    ("16; 4 per address; 20 s each", "metrics/listener.rs", &["MAX_CONNECTIONS: usize = 16", "MAX_PER_ADDRESS: usize = 4", "CONNECTION_TIMEOUT: Duration = Duration::from_secs(20)"]),
    ("256; 64 per address", "web/listener.rs", &["MAX_CONNECTIONS: usize = 256", "MAX_PER_ADDRESS: usize = 64"]),
    ("request or response | 60 s", "web/listener.rs", &[" TIMEOUT: Duration = Duration::from_secs(60)", "UNREAD_TIMEOUT_MS: u32 = 60_000"]),
    ("per address | 30 a minute", "api/enrol.rs", &["MAX_FAILURES: u32 = 30"]),
    ("64 at once, 6,000 a minute", "access/permission/quota.rs", &["PER_CERTIFICATE: Limits = (\"the collector\", 64, 6_000)"]),
    ("16, 32, 256 MiB", "cluster/keeper/fact_limits.rs", &["MAX_FAMILY_BYTES: usize = 16 << 20", "MAX_NODE_BYTES: usize = 32 << 20", "MAX_CLUSTER_BYTES: usize = 256 << 20"]),
    ("one event or request | 64 KiB", "cluster/keeper/mod.rs", &["MAX_EVENT_BYTES: usize = 64 << 10"]),
    ("10 per address, 50 per account, in 15 minutes", "web/password.rs", &["GUESSES_PER_SOURCE: u32 = 10", "GUESSES_PER_ACCOUNT: u32 = 50", "WINDOW_MINUTES: u64 = 15"]),
    ("3 a minute per receiver", "notify/receiver_service.rs", &["TESTS_PER_MINUTE: u32 = 3"]),
    ("32 open, 300 a minute", "web/server.rs", &["PAGES: Limits = (\"the page\", 32, 300)"]),
    ("90 days, 2,000,000 events per cluster, 4 GiB", "store/ledger/retention.rs", &["max_age: Duration::from_hours(90 * 24)", "max_events: 2_000_000", "max_bytes: 4 << 30"]),
    ("30 days, about 256 MiB", "store/recording/directory.rs", &["MAX_AGE_MS: i64 = 30 * DAY_MS", "MAX_BYTES: u64 = 256 << 20"]),
    ("as the user `quorate`, with a private `/tmp`", "../../systemd/quorate-collector.service", &["User=quorate", "PrivateTmp=yes"]),
];

#[test]
fn documented_limits_match_the_code() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    for (excerpt, file, definitions) in LIMITS {
        assert!(DOCS.contains(excerpt), "the docs no longer say {excerpt:?}");
        let source = std::fs::read_to_string(src.join(file)).unwrap();
        for definition in *definitions {
            let mut lines = source.lines().map(|line| line.trim_end_matches([';', ',']));
            let is_defined = lines.any(|line| line.ends_with(definition));
            assert!(
                is_defined,
                "{file} no longer has {definition:?}: update {excerpt:?} in the docs"
            );
        }
    }
}
