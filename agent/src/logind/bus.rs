//! The two D-Bus calls and three signals needed to work with logind.

use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use facts::power::ShutdownMode;
use tokio::time::timeout;
use zbus::export::futures_core::Stream as _;
use zbus::message::Type;
use zbus::zvariant::{OwnedFd, OwnedValue};
use zbus::{Connection, MatchRule, Message, MessageStream, connection};

const LOGIND: &str = "org.freedesktop.login1";
const PATH: &str = "/org/freedesktop/login1";
const MANAGER: &str = "org.freedesktop.login1.Manager";
const BUS: &str = "org.freedesktop.DBus";
/// The lock holder's name, as `systemd-inhibit --list` shows it.
const WHO: &str = "Quorate";
/// The only operation that is inhibited. It covers power-off, reboot, halt and kexec.
const SHUTDOWN: &str = "shutdown";

/// Timeout for connecting and for each reply. The bus may have to start logind first.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of queued D-Bus signals; further ones wait. logind sends only two per boot.
const MAX_SIGNALS: usize = 8;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BusError {
    #[error("cannot reach the system bus at {address}")]
    Connect {
        address: String,
        source: zbus::Error,
    },
    #[error("the system bus did not answer within {} s", TIMEOUT.as_secs())]
    Slow,
    #[error("cannot subscribe to logind's signals")]
    Listen { source: zbus::Error },
    #[error("logind refuses a {mode} inhibitor")]
    Inhibit { mode: String, source: zbus::Error },
    #[error("lost the connection to the system bus")]
    BrokeOff,
}

/// A request for an inhibitor lock, in logind's terms.
#[derive(Debug, Clone, Copy)]
pub(super) struct Inhibit<'a> {
    /// The inhibitor mode: `delay` or `block`.
    pub(super) mode: &'a str,
    pub(super) why: &'a str,
}

/// An inhibitor lock, held until it is dropped or the process exits.
#[derive(Debug)]
pub(super) struct InhibitorLock {
    _held: OwnedFd,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Signal {
    GoingDown(Option<ShutdownMode>),
    TakenBack,
    LogindCameBack,
}

/// A connection that listens to logind.
#[derive(Debug)]
pub(super) struct Bus {
    connection: Connection,
    logind_signals: MessageStream,
    owner_changes: MessageStream,
    /// logind's unique bus name, used to reject signals forged by other clients.
    owner: Option<String>,
}

impl Bus {
    pub(super) async fn connect(address: &str) -> Result<Self, BusError> {
        let failed = |source| BusError::Connect {
            address: address.to_owned(),
            source,
        };
        let builder = connection::Builder::address(address).map_err(failed)?;
        let connecting = builder.method_timeout(TIMEOUT).build();
        let connection = timeout(TIMEOUT, connecting).await;
        let connection = connection.map_err(|_| BusError::Slow)?.map_err(failed)?;
        let listening = listen(&connection);
        let (logind_signals, owner_changes) = listening
            .await
            .map_err(|source| BusError::Listen { source })?;
        Ok(Self {
            connection,
            logind_signals,
            owner_changes,
            owner: None,
        })
    }

    /// Takes a lock. The bus starts logind if it is not running.
    pub(super) async fn inhibit(
        &mut self,
        inhibit: &Inhibit<'_>,
    ) -> Result<InhibitorLock, BusError> {
        let asked = (SHUTDOWN, WHO, inhibit.why, inhibit.mode);
        let answer = self
            .connection
            .call_method(Some(LOGIND), PATH, Some(MANAGER), "Inhibit", &asked)
            .await;
        let fd = answer.and_then(|answer| Ok((answer.body().deserialize()?, answer)));
        let failed = |source| BusError::Inhibit {
            mode: inhibit.mode.to_owned(),
            source,
        };
        let (held, answer): (OwnedFd, Message) = fd.map_err(failed)?;
        // Remember who replied: that is logind's unique bus name.
        self.owner = answer.header().sender().map(ToString::to_string);
        Ok(InhibitorLock { _held: held })
    }

    /// Waits for the next signal. An error is final, because signals may have been missed.
    pub(super) async fn next(&mut self) -> Result<Signal, BusError> {
        loop {
            let message = std::future::poll_fn(|context| self.poll(context)).await;
            let message = message.ok_or(BusError::BrokeOff)?;
            if let Some(signal) = self.understood(&message) {
                return Ok(signal);
            }
        }
    }

    /// Drains pending signals without waiting. Returns `false` if the bus closed or logind
    /// restarted.
    pub(super) fn is_as_it_was(&mut self) -> bool {
        let mut context = Context::from_waker(Waker::noop());
        loop {
            match self.poll(&mut context) {
                Poll::Pending => return true,
                Poll::Ready(None) => return false,
                Poll::Ready(Some(message)) => {
                    if self.understood(&message) == Some(Signal::LogindCameBack) {
                        return false;
                    }
                }
            }
        }
    }

    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Option<Message>> {
        for stream in [&mut self.logind_signals, &mut self.owner_changes] {
            if let Poll::Ready(message) = Pin::new(stream).poll_next(context) {
                return Poll::Ready(message.and_then(Result::ok));
            }
        }
        Poll::Pending
    }

    /// Decodes a signal. Returns `None` for irrelevant or forged messages.
    fn understood(&mut self, message: &Message) -> Option<Signal> {
        let header = message.header();
        let sender = header.sender()?.as_str();
        let body = message.body();
        match header.member()?.as_str() {
            "NameOwnerChanged" if sender == BUS => {
                let (name, _, new): (String, String, String) = body.deserialize().ok()?;
                let is_back = name == LOGIND && !new.is_empty();
                let is_another = self.owner.as_deref() != Some(new.as_str());
                (is_back && is_another).then(|| {
                    self.owner = Some(new);
                    Signal::LogindCameBack
                })
            }
            _ if self.owner.as_deref() != Some(sender) => None,
            "PrepareForShutdownWithMetadata" => {
                let (begins, about): (bool, std::collections::HashMap<String, OwnedValue>) =
                    body.deserialize().ok()?;
                let mode = about.get("type").and_then(|kind| kind.downcast_ref().ok());
                Some(signal(begins, mode.map(mode_of)))
            }
            "PrepareForShutdown" => Some(signal(body.deserialize().ok()?, None)),
            _ => None,
        }
    }
}

fn signal(begins: bool, mode: Option<ShutdownMode>) -> Signal {
    if begins {
        Signal::GoingDown(mode)
    } else {
        Signal::TakenBack
    }
}

/// Parses a shutdown type. The manual says `power-off`, but logind sends `poweroff`.
fn mode_of(word: &str) -> ShutdownMode {
    match word {
        "power-off" => ShutdownMode::PowerOff,
        word => ShutdownMode::from_word(word),
    }
}

async fn listen(connection: &Connection) -> zbus::Result<(MessageStream, MessageStream)> {
    let signals = || MatchRule::builder().msg_type(Type::Signal);
    let logind_signals = signals()
        .sender(LOGIND)?
        .path(PATH)?
        .interface(MANAGER)?
        .build();
    let owner_changes = signals()
        .sender(BUS)?
        .interface(BUS)?
        .member("NameOwnerChanged")?
        .arg(0, LOGIND)?
        .build();
    let listen = |rule| MessageStream::for_match_rule(rule, connection, Some(MAX_SIGNALS));
    Ok((listen(logind_signals).await?, listen(owner_changes).await?))
}
