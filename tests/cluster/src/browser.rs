//! A real browser for tests: Debian's Chromium, in a container of the test cluster or outside,
//! driven by WebDriver (W3C).

use std::fmt::Debug;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::clock::{TIMEOUT, wait_until};
use crate::program::{LocalProgram, free_port};
use crate::python::cache_dir;
use crate::rack::Rack;

/// chromedriver's port in a container.
const PORT: u16 = 9515;
/// The npm package of the accessibility checker.
const AXE: &str = "axe-core@4.14.2";

/// The screen settings that the browser emulates.
#[derive(Debug, Clone, Copy)]
pub struct Look {
    width: u32,
    colours: &'static str,
}

impl Look {
    pub const LIGHT: Self = Self {
        width: 1_280,
        colours: "light",
    };
    pub const DARK: Self = Self {
        width: 1_280,
        colours: "dark",
    };
    pub const PHONE: Self = Self {
        width: 360,
        colours: "light",
    };
}

/// A browser session, which ends on drop.
#[derive(Debug)]
pub struct Browser {
    /// The init process of the browser's container, if it has one.
    container: Option<Pid>,
    port: u16,
    session: String,
    /// The running chromedriver.
    _driver: Box<dyn Debug + Send>,
}

impl Browser {
    pub fn open(rack: &Rack, node: &str) -> Result<Self> {
        let driver = rack.start(node, "chromedriver", &[&format!("--port={PORT}")])?;
        Self::connect(Some(rack.init(node)?), PORT, Box::new(driver))
    }

    /// Opens a browser outside any container. It needs no root.
    pub fn open_locally() -> Result<Self> {
        let port = free_port()?;
        let mut driver = Command::new("chromedriver");
        driver.arg(format!("--port={port}")).stdout(Stdio::null());
        Self::connect(None, port, Box::new(LocalProgram::start(&mut driver)?))
    }

    fn connect(container: Option<Pid>, port: u16, driver: Box<dyn Debug + Send>) -> Result<Self> {
        let mut browser = Self {
            container,
            port,
            session: String::new(),
            _driver: driver,
        };
        wait_until("chromedriver to answer", TIMEOUT, || {
            Ok(browser.ask("GET", "/status", &Value::Null).ok())
        })?;
        let args = [
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--no-first-run",
            "--disable-background-networking",
        ];
        let wanted = json!({ "capabilities": { "alwaysMatch": {
            "acceptInsecureCerts": true,
            "goog:loggingPrefs": { "browser": "ALL" },
            "goog:chromeOptions": { "args": args }
        } } });
        let made = browser.ask("POST", "/session", &wanted)?;
        let id = made.get("sessionId").and_then(Value::as_str);
        browser.session = format!("/session/{}", id.context("there is no session")?);
        Ok(browser)
    }

    pub fn go_to(&self, address: &str) -> Result<()> {
        self.ask_session("POST", "/url", &json!({ "url": address }))?;
        Ok(())
    }

    /// Clicks the first element that matches a CSS selector.
    pub fn click(&self, selector: &str) -> Result<()> {
        let wanted = json!({ "using": "css selector", "value": selector });
        let found = self.ask_session("POST", "/element", &wanted)?;
        let id = found
            .as_object()
            .and_then(|element| element.values().next());
        let id = id.and_then(Value::as_str).context("no element")?;
        self.ask_session("POST", &format!("/element/{id}/click"), &json!({}))?;
        Ok(())
    }

    /// Evaluates a JavaScript expression on the page.
    pub fn value(&self, expression: &str) -> Result<Value> {
        self.run("sync", &format!("return {expression}"))
    }

    /// Waits until a JavaScript expression is true. The error quotes the page.
    pub fn wait_for(&self, what: &str, condition: &str) -> Result<()> {
        let seen = wait_until(what, TIMEOUT, || {
            Ok((self.value(condition)? == Value::Bool(true)).then_some(()))
        });
        seen.with_context(|| {
            let page = self.value("document.body.innerText").unwrap_or_default();
            format!("the page says: {}", page.as_str().unwrap_or_default())
        })
    }

    /// Waits until the element with this id shows the text.
    pub fn wait_for_text(&self, id: &str, text: &str) -> Result<()> {
        let element = format!("document.getElementById({})", json!(id));
        self.wait_for(
            text,
            &format!("{element}?.innerText.includes({})", json!(text)),
        )
    }

    /// Returns the nodes that the node table does not show as working: `{"broken": ["pve-03"]}`.
    pub fn marked_nodes(&self) -> Result<Value> {
        let script = "const marks = {};
            for (const head of document.querySelectorAll('.nodes tbody th')) {
                const state = head.querySelector('svg').getAttribute('aria-label');
                if (state !== 'working') (marks[state] ??= []).push(head.innerText);
            }
            return marks;";
        self.run("sync", script)
    }

    /// Emulates this screen from now on.
    pub fn look(&self, look: Look) -> Result<()> {
        let is_phone = look.width < 600;
        let screen = json!({ "width": look.width, "height": 800, "deviceScaleFactor": 1, "mobile": is_phone });
        self.control("Emulation.setDeviceMetricsOverride", &screen)?;
        let colours = json!({ "name": "prefers-color-scheme", "value": look.colours });
        let media = json!({ "features": [colours] });
        self.control("Emulation.setEmulatedMedia", &media)?;
        Ok(())
    }

    /// Enables or disables JavaScript for pages loaded from now on.
    pub fn allow_script(&self, is_allowed: bool) -> Result<()> {
        self.control(
            "Emulation.setScriptExecutionDisabled",
            &json!({ "value": !is_allowed }),
        )
        .map(drop)
    }

    /// Opens another window and switches to it. The other windows stay visible and keep receiving
    /// live updates.
    pub fn new_window(&self) -> Result<()> {
        let window = self.ask_session("POST", "/window/new", &json!({ "type": "window" }))?;
        self.ask_session("POST", "/window", &window).map(drop)
    }

    /// Returns a PNG of the whole page, including the part below the viewport.
    pub fn picture(&self) -> Result<Vec<u8>> {
        // A scrollbar's width would be cut off the picture's right edge.
        self.control("Emulation.setScrollbarsHidden", &json!({ "hidden": true }))?;
        let whole = json!({ "captureBeyondViewport": true });
        let taken = self.control("Page.captureScreenshot", &whole)?;
        let data = taken.get("data").and_then(Value::as_str);
        STANDARD
            .decode(data.context("there is no picture")?)
            .context("the picture cannot be read")
    }

    /// Sends a command of the Chrome DevTools Protocol.
    fn control(&self, command: &str, params: &Value) -> Result<Value> {
        let wanted = json!({ "cmd": command, "params": params });
        self.ask_session("POST", "/goog/cdp/execute", &wanted)
    }

    /// Returns the errors and warnings since the last call, including violations of the content
    /// security policy.
    pub fn complaints(&self) -> Result<Vec<Value>> {
        let log = self.ask_session("POST", "/se/log", &json!({ "type": "browser" }))?;
        Ok(log.as_array().cloned().unwrap_or_default())
    }

    /// Returns the serious and critical findings of axe-core, or `None` if npm is not available to
    /// install it.
    pub fn barriers(&self) -> Result<Option<Vec<Value>>> {
        let Some(axe) = axe()? else {
            return Ok(None);
        };
        self.run("sync", &std::fs::read_to_string(axe)?)?;
        let found = self.run(
            "async",
            "const done = arguments[0]; axe.run().then((it) => done(it.violations.map((one) => \
             ({ id: one.id, impact: one.impact, where: one.nodes.map((node) => node.html) }))))",
        )?;
        let mut found = found.as_array().cloned().unwrap_or_default();
        found.retain(|one| {
            let impact = one.get("impact").and_then(Value::as_str);
            matches!(impact, Some("serious" | "critical"))
        });
        Ok(Some(found))
    }

    fn run(&self, how: &str, script: &str) -> Result<Value> {
        let script = json!({ "script": script, "args": [] });
        self.ask_session("POST", &format!("/execute/{how}"), &script)
    }

    fn ask_session(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        self.ask(method, &format!("{}{path}", self.session), body)
    }

    fn ask(&self, method: &str, path: &str, body: &Value) -> Result<Value> {
        let mut curl = Command::new(self.container.map_or("curl", |_| "nsenter"));
        if let Some(container) = self.container {
            curl.args(["--target", &container.to_string(), "--net", "curl"]);
        }
        let url = format!("http://127.0.0.1:{}{path}", self.port);
        curl.args([
            "--silent",
            "--show-error",
            "--noproxy",
            "*",
            "--max-time",
            "60",
        ]);
        curl.args(["--request", method, &url]);
        if !body.is_null() {
            curl.args(["--data-binary", "@-"]);
        }
        curl.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut running = curl.stderr(Stdio::piped()).spawn()?;
        let mut input = running.stdin.take().context("no standard input")?;
        input.write_all(body.to_string().as_bytes())?;
        drop(input);
        let output = running.wait_with_output()?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "chromedriver: {stderr}");
        let answer: Value = serde_json::from_slice(&output.stdout)?;
        let value = answer.get("value").cloned().unwrap_or_default();
        if let Some(error) = value.get("error").filter(|error| !error.is_null()) {
            let why = value.get("message").and_then(Value::as_str);
            bail!("{method} {path}: {error}: {}", why.unwrap_or_default());
        }
        Ok(value)
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Without a container that ends it, Chromium would outlive chromedriver.
        if self.container.is_none() {
            let _ = self.ask_session("DELETE", "", &Value::Null);
        }
    }
}

/// Returns the path of the axe-core script, installing it with npm on first use.
fn axe() -> Result<Option<PathBuf>> {
    let dir = cache_dir()?.join("tools").join(AXE);
    let script = dir.join("node_modules/axe-core/axe.min.js");
    if script.is_file() {
        return Ok(Some(script));
    }
    if Command::new("npm").arg("--version").output().is_err() {
        return Ok(None);
    }
    std::fs::create_dir_all(&dir)?;
    let mut install = Command::new("npm");
    install.args([
        "install",
        "--silent",
        "--no-save",
        "--ignore-scripts",
        "--prefix",
    ]);
    let output = install.arg(&dir).arg(AXE).output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "npm cannot install {AXE}: {stderr}"
    );
    Ok(Some(script))
}
