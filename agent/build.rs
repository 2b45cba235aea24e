//! Linker options for the agent.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Pack relative relocations (needs glibc 2.36). This makes the binary 170 kB smaller.
    println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
}
