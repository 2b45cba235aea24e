//! `cargo xtask pictures`: takes browser screenshots of the pages that the `page` tests write.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use quorate_tests::{Browser, Look, Rack, TIMEOUT, wait_until};

use xtask::command::pictures::Pictures;
use xtask::shell;

/// The directory to which the tests write the pages.
const PAGES: &str = "target/tmp/pages";
const SERVER: &str = "http://127.0.0.1:8000";

pub(crate) fn run(args: &Pictures) -> Result<()> {
    shell::need(&[
        ("chromium", "chromium"),
        ("chromedriver", "chromium-driver"),
        ("corosync", "corosync"),
        ("curl", "curl"),
        ("python3", "python3"),
    ])?;
    let mut write = shell::cargo();
    write.args(["test", "--quiet", "--locked", "-p", "quorate-views"]);
    shell::run(write.args(["--test", "pages", "every_page_is_well_formed"]))?;
    let pages = fs::canonicalize(PAGES).context("the pages are not there")?;
    fs::create_dir_all(&args.out)?;

    let rack = Rack::new(1, 1)?;
    let node = rack.nodes().next().context("there is no node")?;
    let folder = pages.to_string_lossy();
    let serve = ["-m", "http.server", "--directory", &folder, "8000"];
    let _server = rack.start(node, "python3", &serve)?;
    let browser = Browser::open(&rack, node)?;
    wait_until("the pages to be served", TIMEOUT, || {
        Ok(browser.go_to(SERVER).ok())
    })?;
    for cluster in &args.of {
        let mut found = Vec::new();
        find_pages(&pages.join(cluster), &mut found)?;
        found.sort();
        for page in found {
            take(
                &browser,
                &page.strip_prefix(&pages)?.to_string_lossy(),
                args,
            )?;
        }
    }
    println!("the pictures are in {}", args.out.display());
    Ok(())
}

fn take(browser: &Browser, page: &str, args: &Pictures) -> Result<()> {
    for (name, look) in [
        ("light", Look::LIGHT),
        ("dark", Look::DARK),
        ("phone", Look::PHONE),
    ] {
        browser.look(look)?;
        browser.go_to(&format!("{SERVER}/{page}/"))?;
        let file = format!("{}-{name}.png", page.replace('/', "-"));
        fs::write(args.out.join(file), browser.picture()?)?;
    }
    Ok(())
}

/// Collects every folder under `folder` that contains a page.
fn find_pages(folder: &Path, found: &mut Vec<PathBuf>) -> Result<()> {
    let inside = fs::read_dir(folder).with_context(|| format!("no {}", folder.display()))?;
    for entry in inside {
        let path = entry?.path();
        if path.is_dir() {
            find_pages(&path, found)?;
        } else if path.ends_with("index.html") {
            found.push(folder.to_owned());
        }
    }
    Ok(())
}
