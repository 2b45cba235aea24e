name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    # New advisories appear without a commit.
    - cron: "17 4 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  quick:
    name: cargo xtask ${{ matrix.task }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        task: [test, lint]
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install 1.100 --profile default && rustup default 1.100
      - run: cargo xtask ${{ matrix.task }}

  all:
    name: cargo xtask test --all
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      # Packages are built on the oldest supported Debian. Test clusters need namespaces and mounts.
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
      - run: rustup component add clippy rustfmt
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run
      - name: Pack the test logs
        if: failure()
        run: tar -czf test-logs.tar.gz target/test
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-logs
          path: test-logs.tar.gz

  deny:
    name: cargo deny check
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v5
      - uses: EmbarkStudios/cargo-deny-action@v2
        with:
          rust-version: "1.100"
