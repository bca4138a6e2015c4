#!/usr/bin/env python3
"""Runs the lives, the dumps and the fixed workloads with two builds, and prints their costs side by side.

usage: benches/compare.py EARLIER [lives] [dumps] [workloads]     (all three by default)

EARLIER is a directory with the programs of an earlier `cargo build --release`. It is compared with target/release, or
with the directory of BEACH. Needs Linux and valgrind, and TMPDIR must be on a disk. The figures are counts of bytes and
of instructions outside the kernel, so other work on the machine affects only the timing of the background jobs.
The exit status is 1 if a row is over 10 % worse than before.
"""

import contextlib
import json
import os
import random
import re
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import dumps
import lives

# A row is worse if its figure has grown by more than this factor.
RATIO_MAX = 1.1
MIB = 1 << 20
MILLION = 10**6

ORDERS = 30_000
KEYS = 200_000
# Instructions are counted with a memtable that never fills, so that no job depends on the timing of the threads.
LARGE_SIZES = ["memtable=128M"]
# Small memtables and SSTables cause many compactions. Their bytes depend on that timing, so each figure is a median.
SMALL_SIZES = ["memtable=2M", "table-size=1M"]
ROUNDS = 5

# Each list of workloads shares a store.
WORKLOADS = [["A"], ["fillrandom"], ["filluniquerandom", "readrandom", "B", "C"], ["series"], ["queue"]]

# Each figure has a name, and is better when it is lower.
Figures = dict[str, float]


def count_instructions(command: list[str]) -> int:
    """Runs a command, and returns the instructions of all its threads."""
    valgrind = ["valgrind", "--tool=cachegrind", "--cache-sim=no", "--fair-sched=yes", "--cachegrind-out-file=counts"]
    subprocess.run([*valgrind, *command], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)
    summary = re.search(r"^summary: (\d+)", Path("counts").read_text(), re.MULTILINE)
    if not summary:
        sys.exit(f"valgrind counted nothing for {command}")
    return int(summary[1])


def measure_lives() -> Figures:
    figures = {}
    for life, count in lives.LIVES.items():
        cost = lives.Cost()
        with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch):
            for writes in life(random.Random(1), count):
                lives.run_beach("beach", cost, writes)
            size = lives.disk_size(Path("store").iterdir())
            stats = json.loads(subprocess.check_output(["beach", "--json", "--db", "store", "stats"]).splitlines()[-1])

        figures[f"Life `{life.__name__}`: MiB read"] = cost.read / MIB
        figures[f"Life `{life.__name__}`: MiB written"] = cost.written / MIB
        figures[f"Life `{life.__name__}`: MiB on disk"] = size / MIB
        # A build that skips its compactions writes less, and makes later reads pay.
        figures[f"Life `{life.__name__}`: sorted runs and memtable"] = stats["read_amplification"] + 1
    return figures


def measure_dumps() -> Figures:
    figures = {}
    dumps.write_beach_files(dumps.orders_by_id("orders", list(dumps.generated_orders(ORDERS))))
    for path, commands in [("beach.sst", dumps.SSTABLE_DUMPS), ("beach.wal", dumps.WAL_DUMPS)]:
        for command in commands:
            instructions = count_instructions([*command.split(), path])
            figures[f"`{command}`: million instructions"] = instructions / MILLION
    return figures


def bench_commands(settings: list[str]) -> Iterator[tuple[str, list[str]]]:
    """Yields the name and the command of each workload, in the order in which they must run."""
    for workloads in WORKLOADS:
        with tempfile.TemporaryDirectory() as scratch:
            beach = ["beach", "-q", "--json", "--db", f"{scratch}/store"]
            subprocess.run([*beach, "config", *settings], stdout=subprocess.DEVNULL, check=True)
            for workload in workloads:
                options = ["--use-existing", "--no-verify", "--num", str(KEYS), "--ops", str(KEYS)]
                yield workload, [*beach, "bench", *options, workload, "flush", "waitcompact"]


def measure_workloads() -> Figures:
    figures = {}
    for workload, command in bench_commands(LARGE_SIZES):
        figures[f"Workload `{workload}`: million instructions"] = count_instructions(command) / MILLION

    written: dict[str, list[int]] = {}
    for _ in range(ROUNDS):
        for workload, command in bench_commands(SMALL_SIZES):
            reports = map(json.loads, subprocess.check_output(command).splitlines())
            size = sum(report["written_bytes"] for report in reports if report["t"] == "workload")
            written.setdefault(workload, []).append(size)
    for workload, sizes in written.items():
        if min(sizes) > 0:
            figures[f"Workload `{workload}`: MiB written"] = statistics.median(sizes) / MIB
    return figures


BENCHMARKS = {"lives": measure_lives, "dumps": measure_dumps, "workloads": measure_workloads}


def measure(benchmark: Callable[[], Figures], build: Path) -> Figures:
    """Runs a benchmark in an empty directory, with the programs of one build."""
    path = os.environ["PATH"]
    os.environ["PATH"] = f"{build}{os.pathsep}{path}"
    with tempfile.TemporaryDirectory() as scratch, contextlib.chdir(scratch):
        figures = benchmark()
    os.environ["PATH"] = path
    return figures


def main() -> None:
    names = sys.argv[2:] or list(BENCHMARKS)
    if len(sys.argv) < 2 or not BENCHMARKS.keys() >= set(names):
        sys.exit(__doc__)
    builds = [Path(sys.argv[1]).resolve(), dumps.BEACH.parent]
    for build in builds:
        for program in ["beach", "beach-sstDump", "beach-walDump"]:
            if not (build / program).is_file():
                sys.exit(f"{build} does not have the program {program}")
    # A width would shorten the values of --pretty.
    os.environ.pop("COLUMNS", None)

    has_worse_row = False
    print("| Measurement | Before | Now | Now, of before |\n|---|---:|---:|---:|")
    for name in names:
        before, now = (measure(BENCHMARKS[name], build) for build in builds)
        for row in now:
            ratio = now[row] / before[row]
            is_worse = ratio > RATIO_MAX
            has_worse_row |= is_worse
            cell = f"**{ratio:.2f}**" if is_worse else f"{ratio:.2f}"
            print(f"| {row} | {before[row]:,.1f} | {now[row]:,.1f} | {cell} |", flush=True)
    sys.exit(int(has_worse_row))


if __name__ == "__main__":
    main()
