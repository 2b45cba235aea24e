//! Tests against the real kernel. Each test's thread has its own network namespace, so the tests do
//! not interfere with each other.

use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Instant;

use facts::network::link::BridgePortState;

use super::*;
use crate::testing::{in_namespace, run, wait_until};

#[test]
#[ignore = "needs root"]
fn links_by_name_equal_the_list() {
    in_namespace(|| {
        run("ip link add vmbr0 type bridge");
        run("ip link add eno1 master vmbr0 type veth peer name eno1p");
        run("ip link add fwbr100i0 type bridge");
        run("ip addr add 10.0.0.1/24 dev vmbr0");
        run("ip addr add 10.0.1.1/24 dev fwbr100i0");

        let listed = links().unwrap().value;
        let names = Vec::from_iter(listed.iter().map(|link| link.name.to_string()));
        assert_eq!(links_named(&names), Some(listed));

        // An interface that is gone, and one whose bridge was not named.
        assert_eq!(links_named(&["eno2".to_owned()]), None);
        assert_eq!(links_named(&["eno1".to_owned()]), None);
    });
}

#[test]
#[ignore = "needs root"]
fn bridge_reports_spanning_tree() {
    in_namespace(|| {
        run("ip link add vmbr0 type bridge");
        run("ip link add vmbr1 type bridge stp_state 1");
        let links = links().unwrap().value;
        let with_stp = links.iter().filter(|link| link.stp);
        assert_eq!(
            Vec::from_iter(with_stp.map(|it| it.name.as_str())),
            ["vmbr1"]
        );
    });
}

#[test]
#[ignore = "needs root"]
fn neighbour_lookup_returns_resolved_addresses() {
    in_namespace(|| {
        run("ip link add vmbr0 type bridge");
        run("ip addr add 10.0.0.1/24 dev vmbr0");
        run("ip link set vmbr0 up");
        for (address, mac) in [
            ("10.0.0.9", "02:00:00:00:00:09"),
            ("10.0.0.8", "02:00:00:00:00:08"),
            ("fd00::9", "02:00:00:00:00:07"),
        ] {
            run(&format!(
                "ip neigh add {address} lladdr {mac} dev vmbr0 nud stale"
            ));
        }
        let by = |address: &str| {
            let answer = routing::neighbour_hardware_addresses(address.parse().unwrap()).unwrap();
            assert_eq!(answer.problems.into_messages(), Vec::<String>::new());
            let by: Vec<String> = answer.value.iter().map(ToString::to_string).collect();
            by.join(" ")
        };
        assert_eq!(by("10.0.0.9"), "02:00:00:00:00:09");
        assert_eq!(by("fd00::9"), "02:00:00:00:00:07");
        assert_eq!(by("10.0.0.7"), "");
        run("ip neigh change 10.0.0.9 lladdr 02:00:00:00:00:09 dev vmbr0 nud failed");
        assert_eq!(by("10.0.0.9"), "");
    });
}

#[test]
#[ignore = "needs root"]
fn learnt_addresses_are_counted_for_the_given_ports() {
    in_namespace(|| {
        run("ip link add vmbr0 type bridge");
        run("ip link add eno1 type veth peer name eno1p");
        run("ip link set vmbr0 up");
        run("ip link set eno1p up");
        run("ip link set eno1 master vmbr0 up");
        // Wait until a bridge port is forwarding, because only then can it learn addresses.
        let is_forwarding = |link: &Link| link.bridge_port == Some(BridgePortState::Forwarding);
        wait_until(|| links().unwrap().value.iter().any(is_forwarding));
        let add = |mac: &str, how: &str| {
            run(&format!(
                "bridge fdb add 02:00:00:00:00:{mac} dev eno1 master {how}"
            ));
        };
        add("01", "dynamic");
        add("02", "dynamic");
        add("03", "static");
        add("04", "local");
        run("ip link add eno2 up master vmbr0 type veth peer name eno2p");
        run("ip link set eno2p up");
        wait_until(|| {
            links()
                .unwrap()
                .value
                .into_iter()
                .filter(is_forwarding)
                .count()
                == 2
        });
        run("bridge fdb add 02:00:00:00:00:05 dev eno2 master dynamic");
        let found = links().unwrap();
        let names = names_of(&found.value);
        let eno1 = names.iter().find(|(_, name)| name.as_str() == "eno1");
        let learnt = learnt_addresses([*eno1.unwrap().0]).unwrap();
        assert_eq!(found.problems.into_messages(), Vec::<String>::new());
        assert_eq!(learnt.problems.into_messages(), Vec::<String>::new());
        let rows: Vec<String> = learnt
            .value
            .iter()
            .map(|(place, traffic)| {
                assert!(traffic.silence < facts::network::bridge::Silence::Long);
                let count = traffic.addresses;
                format!("{} {} {count}", names[&place.bridge], names[&place.port])
            })
            .collect();
        // Allow one extra address, because the peer interface may also have sent a frame.
        assert!(
            ["vmbr0 eno1 2", "vmbr0 eno1 3"].contains(&rows.join("; ").as_str()),
            "{rows:?}"
        );
    });
}

#[test]
#[ignore = "needs root"]
fn interfaces_of_guests_are_left_out() {
    in_namespace(|| {
        run("ip link add vmbr0v30 type bridge");
        run("ip link add ln_zone type veth peer name pr_zone");
        run("ip link add fwbr100i0 type bridge");
        run("ip link add fwln100i0 master fwbr100i0 type veth peer name fwpr100p0");
        run("ip link set fwpr100p0 master vmbr0v30");
        run("ip addr add 169.254.0.1/16 dev fwbr100i0");
        let found = links().unwrap();
        assert_eq!(found.problems.into_messages(), Vec::<String>::new());
        let has = |name: &str| found.value.iter().any(|link| link.name.as_str() == name);
        assert_eq!(["vmbr0v30", "ln_zone", "pr_zone"].map(has), [true; 3]);
        assert_eq!(["fwbr100i0", "fwln100i0", "fwpr100p0"].map(has), [false; 3]);
    });
}

#[test]
#[ignore = "needs root"]
fn lost_carrier_wakes_the_listener() {
    in_namespace(|| {
        run("ip link add eno1 type veth peer name eno1p");
        run("ip link set eno1 up");
        run("ip link set eno1p up");
        let carrier = || {
            let links = links().unwrap().value;
            let eno1 = links.iter().find(|link| link.name.as_str() == "eno1");
            eno1.unwrap().carrier
        };
        wait_until(|| carrier() == Some(true));
        let notices = listening(|notices| {
            let before = notices.lock().unwrap().len();
            run("ip link set eno1p down");
            wait_until(|| notices.lock().unwrap().len() > before);
            wait_until(|| carrier() == Some(false));
            let before = notices.lock().unwrap().len();
            run("ip addr add 10.0.0.1/24 dev eno1");
            run("ip -6 addr add fd00::1/64 dev eno1");
            wait_until(|| notices.lock().unwrap().len() > before);
        });
        let last = notices.last().unwrap();
        assert!(last.messages >= 3, "{last:?}");
        assert_eq!(last.passed_over, 0);
    });
}

#[test]
#[ignore = "needs root"]
fn flood_of_changes_is_rate_limited() {
    in_namespace(|| {
        let began = Instant::now();
        let notices = listening(|_| {
            let mut batch = String::new();
            for number in 0..2000 {
                batch.push_str(&format!("link set lo mtu {}\n", 1500 + number % 2));
            }
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(file.path(), batch).unwrap();
            run(&format!("ip -batch {}", file.path().display()));
        });
        let windows = began.elapsed().as_millis() / 100 + 1;
        let read = u128::from(notices.last().unwrap().messages);
        assert!(read <= windows * 128, "{read} in {windows} windows");
    });
}

/// Listens while `work` runs and returns the notices in order.
fn listening(work: impl FnOnce(&Mutex<Vec<KernelNotice>>)) -> Vec<KernelNotice> {
    let notices = Arc::new(Mutex::new(Vec::new()));
    let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
    let listener = thread::scope(|scope| {
        let writer = Arc::clone(&notices);
        // A new thread inherits its parent's namespace.
        let listener = scope.spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = &mut stopped => None,
                    error = listen(|what| writer.lock().unwrap().push(what), drop) => Some(error),
                }
            })
        });
        // Change the MTU until a notice arrives, which shows that the listener is ready.
        let mut mtu = 2000;
        wait_until(|| {
            mtu += 1;
            run(&format!("ip link set lo mtu {mtu}"));
            !notices.lock().unwrap().is_empty()
        });
        work(&notices);
        stop.send(()).unwrap();
        listener.join().unwrap()
    });
    assert!(listener.is_none(), "{listener:?}");
    let notices = notices.lock().unwrap();
    notices.clone()
}
