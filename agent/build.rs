//! Linker options for the agent.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // Packed relative relocations (glibc 2.36): 170 kB less to read and to keep in memory.
    println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
}
