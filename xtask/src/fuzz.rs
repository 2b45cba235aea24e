//! `cargo xtask fuzz`: checks that no input makes a parser or message decoder panic, hang, or use
//! unbounded memory.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::thread;

use anyhow::{Context as _, Result, ensure};

use crate::shell;

/// The coverage flags for libFuzzer. There is no sanitizer: it needs a nightly compiler, and unsafe
/// code is forbidden anyway.
const COVERAGE: &str = "--cfg fuzzing -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";
/// Maximum size of a fuzzer input in bytes. It is enough for every fixture; the benchmark covers
/// longer texts.
const MAX_LEN: &str = "65536";
/// Memory limit of a fuzzer in MB. Exceeding it on a 64 KiB input counts as unbounded growth.
const MEMORY_MB: u32 = 512;

/// Fuzz the fact parsers and the collector's message decoders
#[derive(Debug, Clone, clap::Args)]
pub struct Fuzz {
    /// Time to spend on each target
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Seed for the fuzzer [default: random]
    #[arg(long)]
    seed: Option<u32>,
    /// Use a debug build: it compiles faster and detects overflows, but runs far fewer inputs
    #[arg(long)]
    debug: bool,
    /// Run only this target; see tests/fuzz/src/main.rs for the names
    #[arg(long)]
    parser: Option<String>,
}

pub(crate) fn run(args: &Fuzz) -> Result<()> {
    shell::need(&[("g++", "g++")])?;
    let host = shell::output(Command::new("rustc").args(["--print", "host-tuple"]))?;
    let (profile, dir) = if args.debug {
        ("dev", "debug")
    } else {
        ("release", "release")
    };
    let program = Path::new("tests/fuzz/target")
        .join(host.trim())
        .join(dir)
        .join("quorate-fuzz");
    let mut build = shell::cargo();
    build.args(["build", "--locked", "--profile", profile]);
    build.args(["--manifest-path", "tests/fuzz/Cargo.toml"]);
    // Pass an explicit target, so that `RUSTFLAGS` does not apply to build scripts.
    build
        .args(["--target", host.trim()])
        .env("RUSTFLAGS", COVERAGE);
    shell::run(&mut build).context("cannot build the fuzzer")?;
    // Without a parser name, the program lists all parsers.
    let parsers = shell::output(&mut Command::new(&program))?;
    let parsers = parsers.lines().map(str::to_owned);
    let wanted = |name: &String| args.parser.as_ref().is_none_or(|parser| parser == name);
    let waiting: Mutex<VecDeque<String>> = Mutex::new(parsers.filter(wanted).collect());
    let done = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(parser) = waiting.lock().ok().and_then(|mut queue| queue.pop_front())
                {
                    let result = feed(&program, &parser, args);
                    if let Ok(mut done) = done.lock() {
                        done.push(result);
                    }
                }
            });
        }
    });
    let done = done.into_inner().context("a fuzzer's thread panicked")?;
    let done = done.into_iter().collect::<Result<Vec<Fuzzed>>>()?;
    ensure!(
        !done.is_empty(),
        "tests/fuzz/src/main.rs has no such parser"
    );
    println!(
        "{} seconds for each of {} parsers: {} runs, at most {} MB, nothing found",
        args.seconds,
        done.len(),
        done.iter().map(|one| one.runs).sum::<u64>(),
        done.iter().map(|one| one.memory_mb).max().unwrap_or(0)
    );
    Ok(())
}

struct Fuzzed {
    runs: u64,
    memory_mb: u64,
}

fn feed(program: &Path, parser: &str, args: &Fuzz) -> Result<Fuzzed> {
    let corpus = PathBuf::from("tests/fuzz/corpus").join(parser);
    let findings = PathBuf::from("tests/fuzz/artifacts").join(parser);
    std::fs::create_dir_all(&corpus)?;
    std::fs::create_dir_all(&findings)?;
    let mut fuzzer = Command::new(program);
    fuzzer
        .env("PARSER", parser)
        .arg(format!("-max_total_time={}", args.seconds))
        // With a seed of 0, libFuzzer picks a random one.
        .arg(format!("-seed={}", args.seed.unwrap_or(0)))
        .arg(format!("-max_len={MAX_LEN}"))
        .arg(format!("-rss_limit_mb={MEMORY_MB}"))
        .args(["-timeout=20", "-print_final_stats=1"])
        .arg(format!("-artifact_prefix={}/", findings.display()))
        .arg(&corpus);
    // Seed the corpus with real texts. libFuzzer writes only to the first directory.
    let fixtures = PathBuf::from("crates/facts/fixtures").join(parser);
    if fixtures.is_dir() {
        fuzzer.arg(fixtures);
    }
    let output = fuzzer
        .output()
        .with_context(|| format!("cannot run {}", program.display()))?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{parser} failed; the input is in {}:\n{}",
        findings.display(),
        said.lines()
            .rev()
            .take(30)
            .collect::<Vec<_>>()
            .into_iter()
            .rev()
            .collect::<Vec<_>>()
            .join("\n")
    );
    let stat = |name: &str| {
        let value = said.lines().find_map(|line| line.strip_prefix(name));
        let value =
            value.with_context(|| format!("{name} is missing from the output of {parser}"))?;
        value.trim().parse::<u64>().context("no number")
    };
    let fuzzed = Fuzzed {
        runs: stat("stat::number_of_executed_units:")?,
        memory_mb: stat("stat::peak_rss_mb:")?,
    };
    println!(
        "{parser}: {} runs, at most {} MB",
        fuzzed.runs, fuzzed.memory_mb
    );
    Ok(fuzzed)
}
