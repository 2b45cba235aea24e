//! The node's load, read with the sysinfo crate, pressure stall information, which sysinfo lacks,
//! and the traffic of its ports.

use facts::name::{IfaceName, is_guest_interface};
use facts::report::read_error::ReadError;
use facts::report::reading::Reading;
use facts::system::host::{HostLoad, LoadAverage, Memory, PortTraffic, Pressure};
use sysinfo::{MemoryRefreshKind, System};

use crate::host::Host;
use crate::source::known_now;

const INTERFACES: &str = "sys/class/net";
/// The maximum number of ports whose traffic is reported. SR-IOV can create hundreds.
const MAX_PORTS: usize = 32;
/// Drivers count a frame that found no buffer in any of these, and some in two. `rx_dropped` is not
/// among them, because frames of unknown protocols raise it on healthy ports.
const OVERFLOW_COUNTERS: [&str; 3] = [
    "statistics/rx_missed_errors",
    "statistics/rx_fifo_errors",
    "statistics/rx_over_errors",
];

/// Reads the node's load and memory usage. Returns `Absent` when examining a capture instead of a
/// live node.
pub(crate) fn collect(host: &Host) -> Reading<HostLoad> {
    if host.is_captured() {
        return Reading::Absent;
    }
    match read_host_load(host) {
        Ok(load) => known_now(load),
        Err(error) => Reading::Failed(ReadError::other(error.to_string())),
    }
}

fn read_host_load(host: &Host) -> Result<HostLoad, sysinfo::Error> {
    let mut system = System::new()?;
    system.refresh_memory_specifics(MemoryRefreshKind::nothing().with_ram());
    let memory = Memory {
        total_bytes: system.total_memory(),
        available_bytes: system.available_memory(),
    };
    let load = System::load_average()?;
    let cpuinfo = host.read("proc/cpuinfo").ok().flatten();
    let processor = cpuinfo.map(|raw| facts::parse::proc::processor(&raw.text));
    let (cpu_threads, cpu_generation) = processor.unwrap_or_default();

    Ok(HostLoad {
        uptime_s: System::uptime()?,
        load: LoadAverage {
            over_1_min: load.one,
            over_5_min: load.five,
            over_15_min: load.fifteen,
        },
        // Some sandboxes hide the memory figures.
        memory: (memory.total_bytes > 0).then(|| with_zfs_arc_available(host, &memory)),
        pressure: pressure(host),
        cpu_threads,
        cpu_generation,
        has_kvm: host.exists("sys/class/misc/kvm"),
        traffic: traffic_of_all_ports(host),
    })
}

/// Counts ZFS's cache as available. The kernel does not, although ZFS gives it back on demand.
fn with_zfs_arc_available(host: &Host, memory: &Memory) -> Memory {
    let statistics = host.read("proc/spl/kstat/zfs/arcstats").ok().flatten();
    let arc_bytes = statistics.and_then(|raw| facts::parse::proc::reclaimable_arc_bytes(&raw.text));
    let available_bytes = memory
        .available_bytes
        .saturating_add(arc_bytes.unwrap_or(0));
    Memory {
        total_bytes: memory.total_bytes,
        available_bytes: available_bytes.min(memory.total_bytes),
    }
}

fn pressure(host: &Host) -> Option<Pressure> {
    Some(Pressure {
        cpu_percent: stalled_percent(host, "proc/pressure/cpu")?,
        io_percent: stalled_percent(host, "proc/pressure/io")?,
        memory_percent: stalled_percent(host, "proc/pressure/memory")?,
    })
}

/// Returns the lower of `avg60` and `avg300` in the first line:
/// `some avg10=1.62 avg60=1.02 avg300=0.91 total=2075318828`.
fn stalled_percent(host: &Host, path: &str) -> Option<f64> {
    let text = host.read(path).ok()??.text;
    let average = |key: &str| {
        let (_, tail) = text.lines().next()?.split_once(key)?;
        let share: f64 = tail.split(' ').next()?.parse().ok()?;
        share.is_finite().then_some(share)
    };
    Some(average(" avg60=")?.min(average(" avg300=")?))
}

fn traffic_of_all_ports(host: &Host) -> Vec<PortTraffic> {
    let names = host.list(INTERFACES).ok().flatten().unwrap_or_default();
    names
        .iter()
        .filter(|name| *name != "lo" && !is_guest_interface(name))
        .filter_map(|name| port_traffic(host, name))
        .take(MAX_PORTS)
        .collect()
}

/// Reads a port's traffic counters. Returns `None` for a virtual or an unused interface.
fn port_traffic(host: &Host, name: &str) -> Option<PortTraffic> {
    let read = |file: &str| {
        let found = host.read(&format!("{INTERFACES}/{name}/{file}")).ok()?;
        Some(found?.text)
    };
    // Bonds, bridges, VLANs and tunnels have a device type. Their traffic also crosses a port.
    if read("uevent")?.contains("DEVTYPE=") {
        return None;
    }

    let count = |file: &str| read(file)?.trim().parse::<u64>().ok();
    let rx_bytes = count("statistics/rx_bytes")?;
    let tx_bytes = count("statistics/tx_bytes")?;
    if rx_bytes == 0 && tx_bytes == 0 {
        return None;
    }

    Some(PortTraffic {
        name: IfaceName::new(name).ok()?,
        rx_bytes,
        tx_bytes,
        rx_packets: count("statistics/rx_packets").unwrap_or(0),
        tx_packets: count("statistics/tx_packets").unwrap_or(0),
        rx_missed: OVERFLOW_COUNTERS
            .into_iter()
            .filter_map(count)
            .max()
            .unwrap_or(0),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_local_memory_and_load() {
        let reading = collect(&Host::here());
        let value = reading.known().unwrap();
        let memory = value.memory.as_ref().unwrap();
        assert!(memory.total_bytes >= memory.available_bytes && memory.available_bytes > 0);
        assert!(value.cpu_threads.is_some());
        assert!(value.uptime_s > 0 && value.load.over_1_min.is_finite());
    }

    #[test]
    fn cache_of_zfs_is_available() {
        let dir = tempfile::tempdir().unwrap();
        let zfs = dir.path().join("proc/spl/kstat/zfs");
        std::fs::create_dir_all(&zfs).unwrap();
        std::fs::write(zfs.join("arcstats"), "c_min 4 2\nsize 4 32\n").unwrap();
        let memory = Memory {
            total_bytes: 64,
            available_bytes: 4,
        };
        let host = Host::captured(dir.path()).unwrap();
        assert_eq!(with_zfs_arc_available(&host, &memory).available_bytes, 34);
    }

    #[test]
    fn reports_the_traffic_of_used_ports_only() {
        let dir = tempfile::tempdir().unwrap();
        for (name, uevent, bytes) in [
            ("bond0", "DEVTYPE=bond\nINTERFACE=bond0\n", "7\n"),
            ("eno1", "INTERFACE=eno1\nIFINDEX=2\n", "7\n"),
            ("eno2", "INTERFACE=eno2\nIFINDEX=3\n", "0\n"),
            ("eno3", "INTERFACE=eno3\nIFINDEX=4\n", "many\n"),
            ("lo", "INTERFACE=lo\n", "7\n"),
            ("tap100i0", "INTERFACE=tap100i0\n", "7\n"),
        ] {
            let own = dir.path().join(INTERFACES).join(name);
            std::fs::create_dir_all(own.join("statistics")).unwrap();
            std::fs::write(own.join("uevent"), uevent).unwrap();
            std::fs::write(own.join("statistics/rx_bytes"), bytes).unwrap();
            std::fs::write(own.join("statistics/tx_bytes"), "0\n").unwrap();
            for (counter, count) in [
                ("packets", "5"),
                ("fifo_errors", "3"),
                ("over_errors", "3"),
                ("dropped", "90"),
            ] {
                std::fs::write(own.join(format!("statistics/rx_{counter}")), count).unwrap();
            }
        }
        let used = PortTraffic {
            name: IfaceName::new("eno1").unwrap(),
            rx_bytes: 7,
            tx_bytes: 0,
            rx_packets: 5,
            tx_packets: 0,
            rx_missed: 3,
        };
        assert_eq!(
            traffic_of_all_ports(&Host::captured(dir.path()).unwrap()),
            [used]
        );
    }

    #[test]
    fn pressure_must_be_both_lasting_and_current() {
        let dir = tempfile::tempdir().unwrap();
        for (minute, five) in [("90.00", "2.50"), ("2.50", "90.00")] {
            let text = format!("some avg10=1.62 avg60={minute} avg300={five} total=20\n");
            std::fs::write(dir.path().join("io"), text).unwrap();
            assert_eq!(
                stalled_percent(&Host::captured(dir.path()).unwrap(), "io"),
                Some(2.5)
            );
        }
    }
}
