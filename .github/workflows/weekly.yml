name: Weekly

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:
    inputs:
      first_seed:
        description: The first seed. Without it, each run takes new seeds.

permissions:
  contents: read

jobs:
  everything:
    name: Full tier, browser demo and other platforms
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev --volume /mnt:/tmp
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
      - run: .ci/run --all

  advisories:
    name: Security advisories of the dependencies
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
      - run: micromamba create -y -q -p /opt/deny -c conda-forge cargo-deny
      - run: /opt/deny/bin/cargo-deny --locked check --config .ci/deny.toml advisories

  list:
    name: List the long runs
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        shell: bash
        run: tests/evidence.py list | jq -Rnr '"names=\([inputs | split(" ")[0]])"' >> "$GITHUB_OUTPUT"

  long:
    name: ${{ matrix.name }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.list.outputs.names) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The cluster campaign creates network namespaces.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --volume /dev:/dev --volume /mnt:/tmp
    env:
      FIRST_SEED: ${{ inputs.first_seed }}
      CRASH_LAB_DIR: /dev/shm/stores
      # A test that lacks a program must fail, and not pass as skipped.
      BEACH_ALLOWED_SKIPS: ordinary-user,other-redis-versions
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
      - run: apt-get update -q && apt-get install -y -q --no-install-recommends iproute2 redis-server strace
      - if: matrix.name == 'examples'
        run: apt-get install -y -q --no-install-recommends postgresql sqlite3
      - if: matrix.name == 'fuzz'
        run: cargo install --locked cargo-fuzz
      - run: mkdir "$CRASH_LAB_DIR" && tests/evidence.py run ${{ matrix.name }}
      - name: Collect the counts, and the files of a failure
        if: always()
        run: tar -czf result.tar.gz --ignore-failed-read tests/evidence.json "$CRASH_LAB_DIR" fuzz/.package/artifacts
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: result.tar.gz
