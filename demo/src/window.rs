//! Forwards a local port to the collector's web page inside the demo's network namespace.

use std::io::copy;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::thread;

use anyhow::{Context as _, Result};
use nix::unistd::Pid;
use quorate_tests::in_network_of;

/// The page's default port.
const PORT: u16 = 7462;

/// Forwards a local port for as long as the program runs. Returns the port.
pub(crate) fn open(container: Pid) -> Result<u16> {
    let here = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    // A local collector may already use the port.
    let listener = here(PORT).or_else(|_| here(0));
    let listener = listener.context("no port for the page")?;
    let port = listener.local_addr()?.port();
    thread::spawn(move || {
        for browser in listener.incoming().flatten() {
            thread::spawn(move || pass_on(&browser, container));
        }
    });
    Ok(port)
}

/// Forwards one connection. Errors are ignored because the browser retries.
fn pass_on(browser: &TcpStream, container: Pid) -> Option<()> {
    let page = in_network_of(container, || {
        Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, PORT))?)
    });
    let page = page.ok()?;
    thread::scope(|both| {
        both.spawn(|| one_way(browser, &page));
        one_way(&page, browser);
    });
    Some(())
}

fn one_way(mut from: &TcpStream, mut to: &TcpStream) {
    // When one side closes, shut down both directions.
    let _ = copy(&mut from, &mut to);
    let _ = to.shutdown(std::net::Shutdown::Both);
    let _ = from.shutdown(std::net::Shutdown::Both);
}
