//! A webhook server in a container's network. Records each request with its arrival time, and
//! answers as the test chooses.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use nix::unistd::Pid;
use serde_json::Value;

use crate::cable::in_network_of;

/// A received request.
#[derive(Debug, Clone)]
pub struct Delivery {
    /// The time at which the first line was read.
    pub arrived: Instant,
    pub key: String,
    pub body: Value,
    /// The response status, or 0 if there was no response.
    pub answered: u16,
}

/// How a request is answered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reply {
    Status(u16),
    /// Sends no response, and closes the connection after this time.
    Hang(Duration),
}

type Choose = dyn Fn(usize) -> Reply + Send + Sync;

/// A webhook server that listens until this process ends.
#[derive(Debug, Clone)]
pub struct Hook {
    address: SocketAddr,
    deliveries: Arc<Mutex<Vec<Delivery>>>,
}

impl Hook {
    /// Listens on the loopback interface of the container whose init process is `init`. `choose`
    /// picks the reply to each request, given the number of earlier requests.
    pub fn listen(
        init: Pid,
        choose: impl Fn(usize) -> Reply + Send + Sync + 'static,
    ) -> Result<Self> {
        let listener = in_network_of(init, || Ok(TcpListener::bind("127.0.0.1:0")?))?;
        Self::accept(listener, choose)
    }

    /// Listens outside any container, and accepts every request. It needs no root.
    pub fn listen_locally() -> Result<Self> {
        Self::accept(TcpListener::bind("127.0.0.1:0")?, |_| Reply::Status(200))
    }

    fn accept(
        listener: TcpListener,
        choose: impl Fn(usize) -> Reply + Send + Sync + 'static,
    ) -> Result<Self> {
        let hook = Self {
            address: listener.local_addr()?,
            deliveries: Arc::default(),
        };
        let (choose, deliveries): (Arc<Choose>, _) = (Arc::new(choose), hook.deliveries.clone());
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let (choose, deliveries) = (Arc::clone(&choose), Arc::clone(&deliveries));
                // Errors only end this connection.
                thread::spawn(move || drop(serve(stream, &*choose, &deliveries)));
            }
        });
        Ok(hook)
    }

    /// Returns the URL for the configuration.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/hook", self.address)
    }

    /// Returns a collector.toml receiver that calls this hook.
    #[must_use]
    pub fn receiver(&self) -> String {
        format!(
            "[[receiver.webhook]]\nname = \"hook\"\nurl = \"{}\"\n",
            self.url()
        )
    }

    /// Returns a collector.toml receiver for [`Self::chat`]. It is ntfy, whose messages are plain text.
    #[must_use]
    pub fn chat_receiver(&self) -> String {
        format!(
            "[[receiver.ntfy]]\nname = \"chat\"\nserver = \"http://{}\"\ntopic = \"demo\"\n",
            self.address
        )
    }

    /// Returns the messages of [`Self::chat_receiver`] as a phone shows them: a title, and the lines below it.
    #[must_use]
    pub fn chat(&self) -> Vec<String> {
        let mut messages = Vec::new();
        for delivery in self.lock().iter() {
            let field = |name| delivery.body.get(name).and_then(Value::as_str);
            let parts = [field("title"), field("message")];
            messages.push(parts.map(Option::unwrap_or_default).join("\n"));
        }
        messages
    }

    /// Returns all requests received so far.
    #[must_use]
    pub fn deliveries(&self) -> Vec<Delivery> {
        self.lock().clone()
    }

    /// Returns the successful deliveries in order of arrival, without repeats of the same `key`.
    #[must_use]
    pub fn taken(&self) -> Vec<Delivery> {
        let mut taken: Vec<Delivery> = Vec::new();
        for one in self.deliveries() {
            let is_new = !taken.iter().any(|before| before.key == one.key);
            if (200..300).contains(&one.answered) && is_new {
                taken.push(one);
            }
        }
        taken
    }

    pub fn forget(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Vec<Delivery>> {
        self.deliveries
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

fn serve(stream: TcpStream, choose: &Choose, deliveries: &Mutex<Vec<Delivery>>) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream.try_clone()?);
    let mut stream = stream;
    loop {
        let mut line = String::new();
        if reader.read_line(&mut line)? == 0 {
            return Ok(());
        }
        let arrived = Instant::now();
        ensure!(line.starts_with("POST "), "not a POST: {line}");
        let (mut length, mut key) = (0, String::new());
        loop {
            let mut header = String::new();
            reader.read_line(&mut header)?;
            let Some((name, value)) = header.trim_end().split_once(':') else {
                break;
            };
            match name.to_ascii_lowercase().as_str() {
                "content-length" => length = value.trim().parse()?,
                "quorate-delivery" => value.trim().clone_into(&mut key),
                _ => {}
            }
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body)?;
        let body = serde_json::from_slice(&body).context("the body is no JSON")?;
        let mut all = deliveries.lock().unwrap_or_else(PoisonError::into_inner);
        let reply = choose(all.len());
        let answered = match reply {
            Reply::Status(status) => status,
            Reply::Hang(_) => 0,
        };
        all.push(Delivery {
            arrived,
            key,
            body,
            answered,
        });
        drop(all);
        match reply {
            Reply::Hang(time) => {
                thread::sleep(time);
                return Ok(());
            }
            Reply::Status(429) => {
                stream.write_all(
                    b"HTTP/1.1 429 Slow\r\nRetry-After: 1\r\nContent-Length: 0\r\n\r\n",
                )?;
            }
            Reply::Status(status) => {
                write!(
                    stream,
                    "HTTP/1.1 {status} As asked\r\nContent-Length: 0\r\n\r\n"
                )?;
            }
        }
    }
}
