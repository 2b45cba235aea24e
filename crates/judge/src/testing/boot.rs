//! A node with a healthy boot, for tests. It is not based on a real boot.

use crate::testing::{ClusterFixture, iface, known, value};
use facts::proxmox::packages::Packages;
use facts::report::NodeReport;
use facts::system::boot::{Initrd, SinceBoot};
use facts::system::kernel::{Card, Kernels, Loader, LoaderKind, Naming, NextDriver, NextKernel};
use facts::system::units::{UnitStart, Units};

pub(crate) const TARGET: &str = "pve-03";

/// Returns the kernels after an ordinary update.
pub(crate) fn healthy_kernels() -> Kernels {
    let card = |name| Card {
        name: iface(name),
        mac: None,
        naming: Naming::Automatic,
        module: "ixgbe".to_owned(),
        is_out_of_tree: false,
        next_driver: Some(NextDriver::Same),
    };
    Kernels {
        running: "6.8.12-9-pve".to_owned(),
        running_initrd_bytes: Some(60 << 20),
        next: Some(NextKernel {
            version: "6.8.12-10-pve".to_owned(),
            image_bytes: Some(14 << 20),
            loads_initrd: true,
            initrd_bytes: Some(59 << 20),
            has_modules: true,
            has_zfs: true,
        }),
        loader: Loader {
            kind: LoaderKind::Grub,
            is_uefi: true,
            booted_by_grub: true,
            ..Loader::default()
        },
        // eno4 is a spare.
        cards: ["eno1", "eno2", "eno3", "eno4"].map(card).into(),
        ..Kernels::default()
    }
}

/// Returns a cluster whose [`TARGET`] has had an ordinary kernel update, and then `change`.
pub(crate) fn updated(change: impl FnOnce(&mut NodeReport)) -> ClusterFixture {
    let mut fixture = crate::check::tests::ordinary(5);
    fixture.edit(TARGET, |report| {
        value(&mut report.boot).kernels = Some(Box::new(healthy_kernels()));
        value(&mut report.boot).since_boot = Some(SinceBoot {
            initrd: Initrd::Complete,
            ..SinceBoot::default()
        });
        report.packages = known(Packages::default());
        install(report, "grub-efi-amd64", "2.06-13+pmx7");
        change(report);
    });
    fixture
}

pub(crate) fn kernels(report: &mut NodeReport) -> &mut Kernels {
    value(&mut report.boot).kernels.as_mut().unwrap()
}

pub(crate) fn next(report: &mut NodeReport) -> &mut NextKernel {
    kernels(report).next.as_mut().unwrap()
}

pub(crate) fn units(report: &mut NodeReport) -> &mut Units {
    value(&mut report.boot).units.as_mut().unwrap()
}

pub(crate) fn set_unit(report: &mut NodeReport, name: &str, start: UnitStart) {
    let all = &mut units(report).at_boot;
    all.insert(format!("{name}.service"), start);
}

pub(crate) fn install(report: &mut NodeReport, package: &str, version: &str) {
    let versions = &mut value(&mut report.packages).versions;
    versions.insert(package.to_owned(), version.to_owned());
}
