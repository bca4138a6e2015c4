name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

jobs:
  linux:
    name: Linters, quick tier and short campaigns, on Linux
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # The script installs Debian's packages, and the tests mount file systems and need ext4 for their temporary files.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev --volume /mnt:/tmp
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
      - uses: Swatinem/rust-cache@v2
      - run: .ci/run

  macos:
    name: Quick tier, on macOS
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - run: cargo test
      - run: .ci/slow-tests

  windows:
    name: The engine and the programs, on Windows
    runs-on: windows-2025
    timeout-minutes: 60
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - run: cargo test --lib --test engine --test it
      - run: .ci/slow-tests
      - run: cargo run -- tour
      - run: cargo run --bin beach-crash -- run --dir "$RUNNER_TEMP/crash" --cycles 130
