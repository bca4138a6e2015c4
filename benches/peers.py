#!/usr/bin/env python3
"""BeachDB beside RocksDB, fjall and LMDB, with the same keys and values, in rounds that take turns. Linux only.

usage: benches/peers.py SETTING [--rounds N] [--dir DIR]

The script builds benches/peers itself. It links against the RocksDB in $ROCKSDB_PREFIX. Without that variable, it
installs RocksDB from conda-forge with micromamba. The settings with a memory limit need root.
It prints a table of docs/reference/benchmarks.md: medians, and the medians of the ratios within a round. The figures of
each run go to standard error.
"""

import argparse
import collections
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile

PEERS = pathlib.Path(__file__).resolve().parent / "peers"
CGROUPS = pathlib.Path("/sys/fs/cgroup")
# Version 1 of control groups has a directory for each controller.
GROUP, LIMIT = (CGROUPS / "memory/beachdb", "memory.limit_in_bytes") if (CGROUPS / "memory").is_dir() else (CGROUPS / "beachdb", "memory.max")
REALISTIC = {"fill": 2 * 10**6, "get": 10**6, "seek": 50_000, "cold-scan": 1, "cold-reverse": 1, "ycsb-a": 500_000, "ycsb-e": 50_000}

# Each of these workloads begins with an empty store. For the queue, the number of keys is its backlog.
ORDERED = dict.fromkeys(["series-1", "series-16", "series-1000", "series-100000", "queue"], 4 * 10**6)

# `memory` limits a control group, which counts the page cache too. All sizes in MiB, but that of values.
Setting = collections.namedtuple("Setting", "engines keys size memory cache memtable workloads")
SETTINGS = {
    "orders": Setting("beachdb beachdb-zstd rocksdb rocksdb-dictionary fjall", 2 * 10**6, "orders", None, 192, 64, REALISTIC),
    "text": Setting("beachdb beachdb-zstd rocksdb rocksdb-dictionary fjall", 2 * 10**6, "text", None, 192, 64, REALISTIC),
    "overwritten": Setting("beachdb rocksdb", 2 * 10**6, "orders", None, 192, 64, {"seek-unsettled": 20_000, "seek-settled": 20_000}),
    "scans": Setting("beachdb lmdb", 10**6, 100, None, 256, 64, {"fill": 10**6, "hot": 10**6, "ycsb-a": 500_000, "ycsb-e": 200_000, "ycsb-e-deleted": 200_000}),
    "series": Setting("beachdb rocksdb fjall", 500_000, 200, None, 64, 16, ORDERED),
    "durable": Setting("beachdb fjall rocksdb", 10**6, 100, None, 256, 64, {"durable": 4000}),
    "memory": Setting("beachdb lmdb rocksdb fjall", 2 * 10**6, 100, None, 256, 64, {"fill": 2 * 10**6, "hot": 2 * 10**6, "hot100": 2 * 10**6}),
    "beyond": Setting("beachdb rocksdb", 36 * 10**6, 100, 512, 64, 16,
                      {"fill": 36 * 10**6, "get": 100_000, "many": 100_000, "disk": 100_000, "seek": 20_000, "overwrite": 7_200_000}),
    "large": Setting("beachdb rocksdb rocksdb-blobs", 600_000, 4096, 1024, 256, 64, {"fill": 600_000, "overwrite": 300_000, "get": 50_000}),
}
ENGINES = {
    "beachdb": "BeachDB",
    "beachdb-zstd": "BeachDB, zstd",
    "rocksdb": "RocksDB",
    "rocksdb-zstd": "RocksDB, zstd without a dictionary",
    "rocksdb-dictionary": "RocksDB, zstd",
    "rocksdb-blobs": "RocksDB, blob files",
    "fjall": "fjall",
    "lmdb": "LMDB",
    "before": "BeachDB before",
}
WORKLOADS = {
    "fill": "Random puts",
    "overwrite": "Overwrites",
    "durable": "Durable puts",
    "get": "Random gets",
    "many": "Gets in groups of 100",
    "hot": "Random gets with a warm cache",
    "hot100": "Gets in groups of 100 with a warm cache",
    "disk": "Raw reads of 4 KiB from 32 threads",
    "seek": "Seeks that read 50 pairs",
    "seek-unsettled": "Short scans directly after the overwrites",
    "seek-settled": "Short scans after the compactions",
    "cold-scan": "Pairs in a full scan from the disk",
    "cold-reverse": "Pairs in a reverse scan from the disk",
    "ycsb-a": "YCSB A: half gets, half puts",
    "ycsb-e": "YCSB E: short scans, 5% puts",
    "ycsb-e-deleted": "YCSB E after 500,000 deletes",
    "series-1": "Readings of 1 device",
    "series-16": "Readings of 16 devices",
    "series-1000": "Readings of 1,000 devices",
    "series-100000": "Readings of 100,000 devices",
    "queue": "Jobs through a queue",
}


def forget(store):
    """Whoever reads next finds nothing of the store in memory."""
    os.sync()
    for path in filter(pathlib.Path.is_file, store.rglob("*")):
        with open(path) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def warm_up(store: pathlib.Path) -> None:
    """Reads the store into the page cache, and waits for the writes of the engine before it."""
    os.sync()
    for path in filter(pathlib.Path.is_file, store.rglob("*")):
        subprocess.run(["cat", path], stdout=subprocess.DEVNULL, check=True)


def build() -> pathlib.Path:
    """Builds the program that runs one workload, and returns its path."""
    target = PEERS / "target"
    prefix = os.environ.get("ROCKSDB_PREFIX", str(target / "rocksdb"))
    if "ROCKSDB_PREFIX" not in os.environ and not os.path.exists(prefix):
        subprocess.run(["micromamba", "create", "-y", "-q", "-p", prefix, "-c", "conda-forge", "rocksdb=11.8.1"], check=True)
    subprocess.run(["cargo", "build", "--release", "--locked", "--target-dir", target], cwd=PEERS, env=os.environ | {"ROCKSDB_PREFIX": prefix}, check=True)
    return target / "release/peers"


def run(program, engine, store, workload, setting):
    enter = None
    if setting.memory:
        GROUP.mkdir(exist_ok=True)
        (GROUP / LIMIT).write_text(str(setting.memory << 20))
        enter = lambda: (GROUP / "cgroup.procs").write_text(str(os.getpid()))
    if setting.memory or workload.startswith("cold"):
        forget(store)
    else:
        warm_up(store)
    numbers = [setting.keys, setting.size, setting.workloads[workload], setting.cache, setting.memtable]
    words = [program, engine, store, workload, *map(str, numbers)]
    result = json.loads(subprocess.run(words, stdout=subprocess.PIPE, check=True, preexec_fn=enter).stdout)
    figures = {WORKLOADS[workload]: result["rate"]}
    if workload in ("fill", "overwrite"):
        what = "puts" if workload == "fill" else "overwrites"
        figures[f"Seconds of flushing and compaction after the {what}"] = result["settling"]
        figures[f"MiB that the {what} wrote to the disk"] = result["written"] >> 20
        figures[f"MiB in the directory after the {what}"] = sum(path.stat().st_blocks for path in store.rglob("*")) >> 11
        tables = [path for path in store.rglob("*") if path.suffix in (".sst", ".blob") or path.parent.name == "tables"]
        figures[f"MiB of SSTables after the {what}"] = sum(path.stat().st_blocks for path in tables) >> 11
    if workload in ORDERED:
        what = WORKLOADS[workload].lower()
        figures[f"MiB written for the {what}"] = result["issued"] >> 20
        figures[f"MiB in the directory after the {what}"] = sum(path.stat().st_blocks for path in store.rglob("*")) >> 11
        shutil.rmtree(store)
    if workload in ("seek-unsettled", "seek-settled"):
        figures[WORKLOADS[workload].replace("Short scans", "Sorted runs")] = result["runs"]
    if workload == "get":
        figures["MiB of peak memory during the gets"] = result["peak_kib"] >> 10
    print(engine, workload, result, file=sys.stderr)
    return figures, result["seen"]


def rounded(figure: float) -> str:
    """Keeps three significant digits of a large figure, and one decimal of a small one."""
    return f"{float(f'{figure:.3g}'):,.0f}" if figure >= 100 else f"{figure:.1f}"


def cell(row: str, name: str, figures: dict[str, list[float]]) -> str:
    """Formats an engine's median. A peer also gets a ratio to BeachDB with the same compression, where above 1 favours BeachDB."""
    median = statistics.median(figures[name])
    text = f"{median:,.0f}" if row.startswith(("MiB", "Sorted")) else rounded(median)
    if name.startswith("beachdb") or median == 0:
        return text
    ours = figures["beachdb-zstd" if name in ("rocksdb-zstd", "rocksdb-dictionary") and "beachdb-zstd" in figures else "beachdb"]
    pairs = zip(figures[name], ours) if row.startswith(("MiB", "Seconds", "Sorted")) else zip(ours, figures[name])
    return f"{text} ({statistics.median(one / max(other, 1e-9) for one, other in pairs):.2f})"


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("setting", choices=SETTINGS)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--dir", default=".", help="on the disk to measure")
    parser.add_argument("--program", help="a build of benches/peers to use")
    parser.add_argument("--engines", nargs="+", help="the engines to compare with beachdb")
    parser.add_argument("--workloads", nargs="+", help="the workloads to run, beginning with fill")
    parser.add_argument("--before", help="another build of it, as one more engine")
    wanted = parser.parse_args()
    setting = SETTINGS[wanted.setting]
    program = wanted.program or build()
    engines = {name: (program, name) for name in ["beachdb", *(wanted.engines or setting.engines.split())]}
    engines |= {"before": (wanted.before, "beachdb")} if wanted.before else {}
    rows = collections.defaultdict(lambda: collections.defaultdict(list))
    for number in range(wanted.rounds):
        with tempfile.TemporaryDirectory(dir=wanted.dir) as home:
            for workload in wanted.workloads or setting.workloads:
                answers = set()
                for name in list(engines)[:: -1 if number % 2 else 1]:
                    figures, seen = run(*engines[name], pathlib.Path(home, name), workload, setting)
                    answers.add(seen)
                    for row, figure in figures.items():
                        rows[row][name].append(figure)
                assert len(answers) == 1, f"{workload}: the engines answer differently"
    print("| Measurement | " + " | ".join(ENGINES[name] for name in engines) + " |\n" + "|---" * (len(engines) + 1) + "|")
    for row, figures in rows.items():
        print(f"| {row} | " + " | ".join(cell(row, name, figures) for name in engines) + " |")


if __name__ == "__main__":
    main()
