//! The steps of "Setting up PostgreSQL" in docs/reference/collector.md, and the usual mistakes in them.

use super::site::{DATABASE, MemberSite, wait};

const ROOT_CERTIFICATE: &str = "/etc/quorate/postgres-ca.pem";
const SECOND_CONFIG: &str = "/etc/quorate/second.toml";

/// Turns on TLS and a password, and moves the second member to the new URL.
pub(super) fn check(site: &mut MemberSite) {
    let (rack, member) = (&site.cluster.rack, &mut site.others[0]);
    let ca = site.postgres.run("secure secret").unwrap();
    std::fs::write(rack.path(member.station(), ROOT_CERTIFICATE).unwrap(), ca).unwrap();
    let address = rack.address(DATABASE, 0).unwrap();
    let verified = format!("sslmode=verify-full&sslrootcert={ROOT_CERTIFICATE}");
    let url = |password: &str, host: &str, query: &str| {
        format!("postgres://quorate:{password}@{host}:5441/quorate?{query}")
    };
    let move_to = |url: String| member.command(rack, &["move", "--to", &url]);
    let good = url("secret", &address, &verified);
    wait("the server to use TLS", || move_to(good.clone()).is_ok());

    let renamed = format!("hostaddr={address}&sslrootcert={ROOT_CERTIFICATE}");
    let nobody = format!("{}.250", address.rsplit_once('.').unwrap().0);
    for (url, expected) in [
        (url("wrong", &address, &verified), "refused the login"),
        (
            url("secret", &address, "sslmode=disable"),
            "refused the login",
        ),
        (
            url("secret", &address, "sslmode=verify-full"),
            "certificate is not trusted",
        ),
        (
            url("secret", "other.example", &renamed),
            "certificate is not trusted",
        ),
        (
            url("secret", &address, "sslrootcert=/missing.pem"),
            "cannot read the certificates",
        ),
        (url("secret", &nobody, &verified), "does not answer"),
    ] {
        let error = move_to(url).unwrap_err().to_string();
        eprintln!("{error}");
        assert!(error.contains(expected), "{error}");
    }
    move_to(url(
        "secret",
        "other.example",
        &format!("{renamed}&sslmode=verify-ca"),
    ))
    .unwrap();
    move_to(url("secret", &address, "sslmode=require")).unwrap();

    site.sql("CREATE DATABASE granted");
    site.sql("GRANT ALL ON DATABASE granted TO quorate");
    let (rack, member) = (&site.cluster.rack, &mut site.others[0]);
    let granted = good.replace("/quorate?", "/granted?");
    // Only a collector that is no member yet has tables to create.
    let config = rack.path(member.station(), SECOND_CONFIG).unwrap();
    std::fs::write(config, "state_dir = '/var/lib/quorate/second'").unwrap();
    member
        .command(rack, &["init", "--config", SECOND_CONFIG])
        .unwrap();
    let refused = member.command(rack, &["move", "--to", &granted, "--config", SECOND_CONFIG]);
    assert!(refused.unwrap_err().to_string().contains("OWNER TO"));

    member.command(rack, &["move", "--to", &good]).unwrap();
    member.end().unwrap();
    member.run(rack).unwrap();
    // A member listens before it has its locks.
    wait("the member to be up with its cluster", || {
        let listed = member.command(rack, &["list", "member"]).unwrap();
        let row = Vec::from_iter(listed.lines().nth(1).unwrap().split_whitespace());
        row[1..5] == [member.station(), "up", "all", "1"]
    });
}

#[test]
fn test_databases_are_created_with_the_documented_commands() {
    let guide = include_str!("../../../../../docs/reference/collector.md");
    let script = include_str!("../../../../../collector/src/store/sql/testing.sh");
    let lines = guide.lines();
    let commands = Vec::from_iter(lines.filter_map(|it| it.strip_prefix("runuser -u postgres --")));
    assert_eq!(commands.len(), 2);
    for command in commands {
        let is_run = script.lines().any(|line| line.ends_with(command));
        assert!(is_run, "{command}");
    }
}
