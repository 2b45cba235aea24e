//! Monitors the collector: if none is reachable for two minutes, one node of the cluster sends a
//! mail to root.
//!
//! Proxmox VE forwards that mail to the targets in Datacenter → Notifications, without a collector.

use std::io;
use std::time::Duration;

use facts::corosync::Corosync;
use facts::report::{Fact, Family};
use jiff::Timestamp;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::context::{UplinkContext, locked};
use super::outage_votes::{vote, withdraw};

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// How long the collector must be unreachable before a mail is sent. It allows for an update or a
/// move of the collector.
const GONE_AFTER: Duration = Duration::from_secs(120);
/// How long the collector must be unreachable before this node votes to send a mail. It is shorter
/// than `GONE_AFTER`, so that all nodes vote in time.
const VOTES_AFTER: Duration = Duration::from_secs(60);
/// The address of the local mail server.
const MAIL: &str = "127.0.0.1:25";
const MAIL_WITHIN: Duration = Duration::from_secs(30);

/// Checks the connection for as long as the agent runs.
pub(super) async fn watch(shared: UplinkContext) {
    let (mut reached, mut reached_at) = (Instant::now(), Timestamp::now());
    let (mut collector, mut is_sent) = (None, false);
    loop {
        sleep(POLL_INTERVAL).await;
        let status = locked(&shared.status).clone();
        let connected = status.connected_to;
        if connected.is_some() || !status.is_enrolled {
            if reached.elapsed() >= VOTES_AFTER {
                let (host, corosync) = (shared.host(), corosync(&shared));
                spawn_blocking(move || withdraw(&host, &corosync));
            }
            if is_sent {
                let text = "The collector answers again. Monitoring has resumed.";
                mail("the collector is back", text).await;
            }
            (reached, reached_at, is_sent) = (Instant::now(), Timestamp::now(), false);
            collector = connected.or(collector);
            continue;
        }
        if reached.elapsed() < VOTES_AFTER {
            continue;
        }
        let (host, corosync) = (shared.host(), corosync(&shared));
        let voted =
            spawn_blocking(move || (vote(&host, &corosync, is_sent, Timestamp::now()), corosync));
        if let Ok((true, corosync)) = voted.await
            && !is_sent
            && reached.elapsed() >= GONE_AFTER
        {
            let name = collector.as_deref();
            let since = reached_at.strftime("%H:%M UTC");
            mail(
                &format!("cluster not monitored: no collector since {since}"),
                &mail_text(name, &since.to_string(), &corosync),
            )
            .await;
            is_sent = true;
        }
    }
}

/// Returns corosync's latest state, or an empty one if corosync does not answer.
fn corosync(shared: &UplinkContext) -> Corosync {
    match shared
        .latest_facts
        .newest(Family::Corosync)
        .as_ref()
        .map(|read| &*read.fact)
    {
        Some(Fact::Corosync(corosync)) => corosync.known().cloned().unwrap_or_default(),
        _ => Corosync::default(),
    }
}

fn mail_text(collector: Option<&str>, since: &str, corosync: &Corosync) -> String {
    let place = collector
        .map(|address| format!(" on {address}"))
        .unwrap_or_default();
    let votes = match corosync.total_votes.zip(corosync.quorum) {
        Some((total, needed)) if total >= needed => {
            format!("The cluster runs: {total} votes, {needed} needed.")
        }
        Some((total, needed)) => {
            format!("The cluster has no quorum: {total} of the {needed} votes that it needs.")
        }
        None => "Corosync does not answer on this node.".to_owned(),
    };
    let qdevice = match corosync.qdevice.as_ref().and_then(|qdevice| qdevice.votes) {
        Some(0) => " The QDevice is gone, too.",
        Some(_) => " The QDevice votes.",
        None => "",
    };
    format!(
        "The cluster is not monitored: the collector{place} has not answered since \
         {since}.\n\n{votes}{qdevice}\n\nDo not reboot any node until it is back. On its machine: systemctl \
         status quorate-collector"
    )
}

/// Sends a mail to root, and logs both success and failure.
async fn mail(subject: &str, text: &str) {
    let sent = timeout(MAIL_WITHIN, send(MAIL, subject, text)).await;
    let sent = sent.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    match sent {
        Ok(()) => tracing::warn!("{subject}; sent a mail to root"),
        Err(error) => tracing::warn!("{subject}; cannot send a mail to root: {error}"),
    }
}

/// A minimal SMTP client (RFC 5321), enough for the local server.
async fn send(server: &str, subject: &str, text: &str) -> io::Result<()> {
    let mut server = BufReader::new(TcpStream::connect(server).await?);
    let email = format!(
        "From: Quorate <root>\r\nTo: root\r\nSubject: Quorate: {subject}\r\nAuto-Submitted: auto-generated\r\n\r\n{}\r\n.",
        text.replace('\n', "\r\n")
    );
    expect(&mut server).await?;
    for line in [
        "HELO localhost",
        "MAIL FROM:<root>",
        "RCPT TO:<root>",
        "DATA",
        &email,
        "QUIT",
    ] {
        server.write_all(format!("{line}\r\n").as_bytes()).await?;
        expect(&mut server).await?;
    }
    Ok(())
}

/// Reads an SMTP reply and fails unless it is positive. A hyphen after the code means that more
/// lines follow.
async fn expect(server: &mut BufReader<TcpStream>) -> io::Result<()> {
    loop {
        let mut line = String::new();
        server.read_line(&mut line).await?;
        if !line.starts_with(['2', '3']) {
            return Err(io::Error::other(format!(
                "the mail server says {:?}",
                line.trim()
            )));
        }
        if line.as_bytes().get(3) != Some(&b'-') {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    #[tokio::test]
    async fn smtp_client_sends_mail_and_reports_a_server_refusal() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let serve = |refuses: bool| {
            let listener = &listener;
            async move {
                let (stream, _) = listener.accept().await.unwrap();
                let mut client = BufReader::new(stream);
                client
                    .write_all(b"220-mail\r\n220 ready\r\n")
                    .await
                    .unwrap();
                let (mut received, mut in_data) = (Vec::new(), false);
                loop {
                    let mut line = String::new();
                    if client.read_line(&mut line).await.unwrap() == 0 {
                        return received;
                    }
                    let line = line.trim_end().to_owned();
                    let answer = match line.as_str() {
                        "RCPT TO:<root>" if refuses => "550 nobody here",
                        "DATA" => "354 go on",
                        "." => "250 queued",
                        _ if in_data => "",
                        _ => "250 ok",
                    };
                    in_data = line == "DATA" || (in_data && line != ".");
                    received.push(line);
                    if !answer.is_empty() {
                        client
                            .write_all(format!("{answer}\r\n").as_bytes())
                            .await
                            .unwrap();
                    }
                }
            }
        };
        let (sent, received) = tokio::join!(
            send(&address, "cluster not monitored", "a\nb"),
            serve(false)
        );
        sent.unwrap();
        assert!(
            received.contains(&"Subject: Quorate: cluster not monitored".to_owned()),
            "{received:?}"
        );
        assert_eq!(received[received.len() - 4..], ["a", "b", ".", "QUIT"]);
        let (sent, _) = tokio::join!(send(&address, "x", "y"), serve(true));
        assert!(sent.unwrap_err().to_string().contains("550 nobody here"));
    }

    #[test]
    fn outage_mail_contains_cluster_state_and_advice() {
        let qdevice = facts::corosync::Qdevice {
            votes: Some(0),
            votes_if_cast: Some(1),
            flags: None,
        };
        let mut corosync = Corosync {
            total_votes: Some(2),
            quorum: Some(2),
            qdevice: Some(qdevice),
            ..Corosync::default()
        };
        expect![[r#"
            The cluster is not monitored: the collector on qdevice-pi:7460 has not answered since 03:02 UTC.

            The cluster runs: 2 votes, 2 needed. The QDevice is gone, too.

            Do not reboot any node until it is back. On its machine: systemctl status quorate-collector"#]]
        .assert_eq(&mail_text(Some("qdevice-pi:7460"), "03:02 UTC", &corosync));
        (corosync.total_votes, corosync.qdevice) = (Some(1), None);
        expect!["The cluster has no quorum: 1 of the 2 votes that it needs."].assert_eq(
            mail_text(None, "03:02 UTC", &corosync)
                .lines()
                .nth(2)
                .unwrap(),
        );
    }
}
