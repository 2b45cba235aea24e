//! Sends mail by SMTP (RFC 5321), with one connection per mail.
//!
//! With STARTTLS, no data is sent before the connection is encrypted. A server that does not offer
//! STARTTLS gets nothing.

use std::time::Duration;

use lettre::address::Envelope;
use lettre::transport::smtp::Error as SmtpError;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Tls, TlsParameters};
use lettre::transport::smtp::response::Response;
use lettre::{AsyncSmtpTransport, AsyncTransport as _, Tokio1Executor};

use super::with_causes;
use crate::notify::{ChatAnswer, Mail, MailSecurity, MailServer};

/// The timeout for each SMTP step.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The timeout for the whole session, so that a server that trickles lines cannot block the next
/// message.
const TIMEOUT_OVER_ALL: Duration = Duration::from_secs(60);

pub(super) async fn deliver(mail: &Mail) -> Result<ChatAnswer, String> {
    let envelope = Envelope::new(Some(mail.from.clone()), mail.to.clone());
    let envelope = envelope.map_err(|error| with_causes("the mail has no recipient", &error))?;
    let transport = smtp_transport(&mail.server)?;
    let sending = transport.send_raw(&envelope, &mail.formatted);
    match tokio::time::timeout(TIMEOUT_OVER_ALL, sending).await {
        Ok(Ok(response)) => Ok(answer_from_smtp_response(&response)),
        Ok(Err(error)) => answer_from_smtp_error(&error),
        Err(_) => Err("the mail server took longer than 60 s".to_owned()),
    }
}

fn smtp_transport(server: &MailServer) -> Result<AsyncSmtpTransport<Tokio1Executor>, String> {
    let parameters = || {
        TlsParameters::new(server.host.clone())
            .map_err(|error| with_causes("cannot set up TLS for this host name", &error))
    };
    let tls = match server.security {
        MailSecurity::StartTls => Tls::Required(parameters()?),
        MailSecurity::Tls => Tls::Wrapper(parameters()?),
        MailSecurity::None => Tls::None,
    };
    let mut builder = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(&server.host)
        .port(server.port)
        .timeout(Some(TIMEOUT))
        .tls(tls);
    if let Some((name, password)) = &server.login {
        builder = builder.credentials(Credentials::new(name.clone(), password.get().to_owned()));
    }
    Ok(builder.build())
}

fn answer_from_smtp_response(response: &Response) -> ChatAnswer {
    let lines: Vec<&str> = response.message().collect();
    ChatAnswer::new(response.code().into(), lines.join("\n"))
}

/// Converts a negative SMTP reply to a response, and any other error to a message.
fn answer_from_smtp_error(error: &SmtpError) -> Result<ChatAnswer, String> {
    let Some(code) = error.status() else {
        let why = if error.is_timeout() {
            "the mail server took longer than 20 s"
        } else if error.is_tls() {
            "TLS to the mail server failed"
        } else {
            "cannot send the mail"
        };
        return Err(with_causes(why, error));
    };
    let reply = std::error::Error::source(error).map(ToString::to_string);
    Ok(ChatAnswer::new(code.into(), reply.unwrap_or_default()))
}
