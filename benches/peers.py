#!/usr/bin/env python3
"""BeachDB beside RocksDB, fjall and LMDB, with the same keys and values, in rounds that take turns. As root, on Linux.

usage: benches/peers.py SETTING [--rounds N] [--dir DIR]

Build benches/peers first, with RocksDB's library where the linker finds it:
    cargo build --release --manifest-path benches/peers/Cargo.toml
Prints the tables of docs/benchmarks.md: medians with least and most, and the median of the ratios within a round.
"""

import argparse
import collections
import json
import os
import pathlib
import statistics
import subprocess
import tempfile

PEERS = pathlib.Path(__file__).parent / "peers/target/release/peers"
GROUP = pathlib.Path("/sys/fs/cgroup/memory/beachdb")

# `memory` limits a control group, which counts the page cache too. All sizes in MiB, but that of values.
Setting = collections.namedtuple("Setting", "engines keys size memory cache memtable workloads")
SETTINGS = {
    "durable": Setting("beachdb fjall rocksdb", 10**6, 100, None, 256, 64, {"durable": 4000}),
    "memory": Setting("beachdb lmdb rocksdb fjall", 2 * 10**6, 100, None, 256, 64, {"fill": 2 * 10**6, "hot": 2 * 10**6, "hot100": 2 * 10**6}),
    "beyond": Setting("beachdb rocksdb", 36 * 10**6, 100, 512, 64, 16,
                      {"fill": 36 * 10**6, "get": 100_000, "many": 100_000, "disk": 100_000, "seek": 20_000, "overwrite": 7_200_000}),
    "large": Setting("beachdb rocksdb", 600_000, 4096, 1024, 256, 64, {"fill": 600_000, "overwrite": 300_000, "get": 50_000}),
}


def forget(store):
    """Whoever reads next finds nothing of the store in memory."""
    os.sync()
    for path in filter(pathlib.Path.is_file, store.rglob("*")):
        with open(path) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def run(program, engine, store, workload, setting):
    enter = None
    if setting.memory:
        GROUP.mkdir(exist_ok=True)
        (GROUP / "memory.limit_in_bytes").write_text(str(setting.memory << 20))
        enter = lambda: (GROUP / "cgroup.procs").write_text(str(os.getpid()))
        forget(store)
    numbers = [setting.keys, setting.size, setting.workloads[workload], setting.cache, setting.memtable]
    words = [program, engine, store, workload, *map(str, numbers)]
    result = json.loads(subprocess.run(words, stdout=subprocess.PIPE, check=True, preexec_fn=enter).stdout)
    figures = {f"{workload}, a second": result["rate"]}
    if workload in ("fill", "overwrite"):
        figures[f"{workload}, seconds until settled"] = result["seconds"]
        figures[f"{workload}, MiB written"] = result["written"] >> 20
        figures[f"{workload}, MiB afterwards"] = sum(path.stat().st_blocks for path in store.rglob("*")) >> 11
    return figures, result["seen"]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("setting", choices=SETTINGS)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--dir", default=".", help="on the disk to measure")
    parser.add_argument("--program", default=PEERS)
    parser.add_argument("--before", help="another build of it, as one more engine")
    wanted = parser.parse_args()
    setting = SETTINGS[wanted.setting]
    engines = {name: (wanted.program, name) for name in setting.engines.split()}
    engines |= {"before": (wanted.before, "beachdb")} if wanted.before else {}
    rows = collections.defaultdict(lambda: collections.defaultdict(list))
    for number in range(wanted.rounds):
        with tempfile.TemporaryDirectory(dir=wanted.dir) as home:
            for workload in setting.workloads:
                answers = set()
                for name in list(engines)[:: -1 if number % 2 else 1]:
                    figures, seen = run(*engines[name], pathlib.Path(home, name), workload, setting)
                    answers.add(seen)
                    for row, figure in figures.items():
                        rows[row][name].append(figure)
                assert len(answers) == 1, f"{workload}: the engines answer differently"
    print("| | " + " | ".join(engines) + " |\n" + "|---" * (len(engines) + 1) + "|")
    for row, figures in rows.items():
        cells = []
        for name in engines:
            median, least, most = (f"{pick(figures[name]):,.0f}" for pick in (statistics.median, min, max))
            ratio = statistics.median(ours / max(theirs, 1e-9) for ours, theirs in zip(figures["beachdb"], figures[name]))
            cells.append(f"{median} ({least} to {most})" + (f", ratio {ratio:.2f}" if name != "beachdb" else ""))
        print(f"| {row} | " + " | ".join(cells) + " |")


if __name__ == "__main__":
    main()
