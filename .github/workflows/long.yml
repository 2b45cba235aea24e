# Runs `cargo xtask test --long` once a week, and for every release.
name: Long tests

on:
  schedule:
    - cron: "43 1 * * 6"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  long:
    name: cargo xtask test --long ${{ matrix.part }}
    runs-on: ubuntu-24.04
    # GitHub ends a job after six hours, so each part has a job of its own.
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        part: [tests, release, undo, trials]
    container:
      # Packages are built on the oldest supported Debian. Test clusters need namespaces and mounts.
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup component add clippy rustfmt
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo xtask test --long ${{ matrix.part }}
      - name: Pack the test logs
        if: failure()
        run: tar --ignore-failed-read -czf test-logs.tar.gz target/test target/trial
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: test-logs-${{ matrix.part }}
          path: test-logs.tar.gz
