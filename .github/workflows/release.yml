name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  # A manual run is a rehearsal: it builds and tries the files, but makes no release.
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  build:
    name: Build for ${{ matrix.name }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: linux-x86_64, runner: ubuntu-24.04 }
          - { name: linux-aarch64, runner: ubuntu-24.04-arm }
          - { name: macos-aarch64, runner: macos-15 }
          - { name: macos-x86_64, runner: macos-15-intel }
          - { name: windows-x86_64, runner: windows-2025 }
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - name: Check that the tag names the version of the crate
        if: github.ref_type == 'tag'
        run: test "$GITHUB_REF_NAME" = "v$(cargo pkgid | sed 's/.*[#@]//')"
      - run: cargo install --locked --features cli cargo-about@0.9.3
      - name: Install the tools for Linux
        if: runner.os == 'Linux'
        run: |
          sudo apt-get update -q
          sudo apt-get install -y -q debootstrap debian-archive-keyring libdeflate-tools strace valgrind
      - run: .ci/release
      - name: Try the files in a minimal root
        if: runner.os == 'Linux'
        run: sudo .ci/try-release
      - name: Run the tour and a crash test from the archive
        if: runner.os != 'Linux'
        run: |
          if [ "$RUNNER_OS" = Windows ]; then 7z x target/dist/*.zip; else tar -xf target/dist/*.tar.gz; fi
          cd beachdb-*/bin
          ./beach tour
          ./beach-crash run --dir killed --cycles 30
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: target/dist/*
          if-no-files-found: error

  draft:
    name: Make a draft of the release
    needs: build
    if: github.event_name == 'push'
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: dist
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "BeachDB ${GITHUB_REF_NAME#v}" --notes "See CHANGELOG.md." dist/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
