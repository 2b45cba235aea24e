//! `openssl x509 -noout -subject -enddate -nameopt RFC2253` (openssl-x509(1)).

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::proxmox::certificate::Certificate;
use crate::text::{BadLine, BadLines, Parsed, Unreadable, lines};

/// Parses the output for the certificate file `name`.
pub fn parse(name: &str, text: &str) -> Result<Parsed<Certificate>, Unreadable> {
    let mut certificate = Certificate {
        name: name.to_owned(),
        subject: None,
        unit: None,
        expires: None,
    };
    let mut bad_lines = BadLines::default();
    let mut known = false;
    for line in lines(text) {
        if let Some(subject) = line.text.strip_prefix("subject=") {
            certificate.unit = organisational_unit(subject);
            certificate.subject = Some(subject.trim().to_owned());
            known = true;
        } else if let Some(end) = line.text.strip_prefix("notAfter=") {
            let read = parse_date(end).ok_or_else(|| {
                BadLine::new(line, "it is not a date like Nov 18 09:33:52 2036 GMT")
            });
            certificate.expires = bad_lines.keep(read);
            known = true;
        }
    }
    if known {
        Ok(bad_lines.with(certificate))
    } else {
        Err(Unreadable::complaint_in(text, |line| {
            line.starts_with("Could not") || line.starts_with("unable to load")
        }))
    }
}

/// Returns the OU value. Escaped commas are not handled, because a cluster id has none.
fn organisational_unit(subject: &str) -> Option<String> {
    let parts = subject.split([',', '+']).map(str::trim);
    let mut units = parts.filter_map(|part| part.strip_prefix("OU="));
    units.next().map(str::to_owned)
}

/// Parses a date such as `Nov  8 09:33:52 2036 GMT`. openssl always prints GMT.
fn parse_date(text: &str) -> Option<Timestamp> {
    let words: Vec<&str> = text.split_ascii_whitespace().collect();
    let clock = words.join(" ");
    let clock = clock.strip_suffix(" GMT")?;
    let clock = DateTime::strptime("%b %d %H:%M:%S %Y", clock).ok()?;
    Some(clock.to_zoned_datetime(TimeZone::UTC).ok()?.timestamp())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_cluster_id_and_expiry() {
        let text = "subject=O=PVE Cluster Manager CA,OU=7fd2cb5c-4a12-4b8f-9f26-5d2b6a5c33d1,CN=Proxmox Virtual Environment\n\
                    notAfter=Nov  8 09:33:52 2036 GMT\n";
        let read = parse("pve-root-ca.pem", text).unwrap();
        assert_eq!(read.bad_lines, []);
        let unit = read.value.unit.as_deref();
        assert_eq!(unit, Some("7fd2cb5c-4a12-4b8f-9f26-5d2b6a5c33d1"));
        assert_eq!(
            read.value.expires.unwrap().to_string(),
            "2036-11-08T09:33:52Z"
        );
    }

    #[test]
    fn reports_bad_dates_and_tool_errors() {
        let read = parse("x", "subject=CN=pve\nnotAfter=soon\n").unwrap();
        assert_eq!((read.value.expires, read.bad_lines.len()), (None, 1));
        assert_eq!(read.value.unit, None);
        let error = "Could not open file or uri for loading certificate from /etc/pve/x\nUnable to load certificate\n";
        assert!(matches!(
            parse("x", error),
            Err(Unreadable::ToolFailed { .. })
        ));
        assert!(parse("x", "").is_err());
    }
}
