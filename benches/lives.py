#!/usr/bin/env python3
"""Measures what whole lives of a store cost, beside `sqlite3`, with one process for each command.

usage: benches/lives.py [LENGTH...] [LIFE...]     (length 1 and all lives by default)

Needs Linux, `sqlite3` and `cargo build --release`. BEACH can name another program. Both programs have their default
settings. The bytes read are those of all read calls, including the command's input and hits in the page cache. The bytes
written are those that the kernel charges to the process, so TMPDIR must be on a disk. The number of sorted runs is the
highest of about fifty readings.
"""

import contextlib
import json
import os
import random
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

BEACH = str(Path(os.environ.get("BEACH", Path(__file__).parent.parent / "target/release/beach")).resolve())
MIB = 1 << 20

# In BeachDB, the keys with this prefix have a TTL of one second.
EXPIRING_PREFIX = "session:"

# One command writes these pairs. None deletes the key.
Writes = dict[str, str | None]
Life = Callable[[random.Random, int], Iterator[Writes]]


def text(rng: random.Random, size: int) -> str:
    """Returns text that LZ4 cannot compress."""
    return rng.randbytes(size // 2).hex()


def counters(rng: random.Random, count: int) -> Iterator[Writes]:
    for number in range(count):
        yield {f"count:{rng.randrange(100)}": str(number)}


def cache(rng: random.Random, count: int) -> Iterator[Writes]:
    for _ in range(count):
        yield {f"page:{rng.randrange(400)}:html": text(rng, 100_000)}


def queue(rng: random.Random, count: int) -> Iterator[Writes]:
    backlog = 200
    for number in range((count + backlog) // 2):
        yield {f"job:{number:08}": text(rng, 50_000)}
        if number >= backlog:
            yield {f"job:{number - backlog:08}": None}


def files(rng: random.Random, count: int) -> Iterator[Writes]:
    for number in range(count):
        if number % 10 == 0:
            yield {f"file:{rng.randrange(20)}.pdf": text(rng, 5_000_000)}
        else:
            yield {"status": str(number)}


def updates(rng: random.Random, count: int) -> Iterator[Writes]:
    for _ in range(count):
        yield {f"user:{number:06}": text(rng, 500) for number in rng.sample(range(60_000), 4000)}


def inserts(rng: random.Random, count: int) -> Iterator[Writes]:
    for _ in range(count):
        yield {text(rng, 16): text(rng, 1000) for _ in range(6000)}


def mixed(rng: random.Random, count: int) -> Iterator[Writes]:
    """Small commands update 50 MB of documents, and work on a queue that is drained after every fifty commands."""
    yield {f"doc:{number:06}": text(rng, 1000) for number in range(50_000)}
    jobs: list[str] = []
    for command in range(1, count):
        writes: Writes = {f"doc:{number:06}": text(rng, 1000) for number in rng.sample(range(50_000), 100)}
        for number in range(50):
            writes[f"{EXPIRING_PREFIX}{command:06}:{number}"] = text(rng, 200)
        if command % 50 == 40:
            writes.update(dict.fromkeys(jobs))
            jobs.clear()
        for number in range(300):
            jobs.append(f"job:{command:06}:{number:03}")
            writes[jobs[-1]] = text(rng, 1000)
        yield writes


# Each life, and its number of commands at length 1.
LIVES: dict[Life, int] = {counters: 1000, cache: 1500, queue: 1500, files: 400, updates: 50, inserts: 30}

# The mixed life runs under each strategy.
MIXED_COMMANDS = 100
STRATEGIES = ["hybrid", "leveled", "tiered"]


@dataclass
class Cost:
    read: int = 0
    written: int = 0
    slowest: float = 0

    def run(self, command: list[str], stdin: str) -> None:
        """Runs a command, and adds its cost."""
        Path("input").write_text(stdin)
        with open("input") as file:
            start = time.perf_counter()
            process = subprocess.Popen(command, stdin=file, stdout=subprocess.DEVNULL)
        # The counters of a process exist until it is reaped.
        os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOWAIT)
        self.slowest = max(self.slowest, time.perf_counter() - start)
        counts = dict(line.split(": ") for line in Path(f"/proc/{process.pid}/io").read_text().splitlines())
        self.read += int(counts["rchar"])
        self.written += int(counts["write_bytes"])
        if process.wait() != 0:
            sys.exit(f"{command} failed")
        os.remove("input")


def operation(key: str, value: str | None) -> str:
    """Returns one line for `beach apply`."""
    if value is None:
        return f'{{"op":"del","key":"{key}"}}\n'
    ttl = ',"ttl":"1s"' if key.startswith(EXPIRING_PREFIX) else ""
    return f'{{"op":"put","key":"{key}","value":"{value}"{ttl}}}\n'


def run_beach(program: str, cost: Cost, writes: Writes) -> None:
    beach = [program, "-q", "--db", "store"]
    key, value = next(iter(writes.items()))
    if len(writes) > 1:
        lines = [operation(key, value) for key, value in writes.items()]
        cost.run([*beach, "apply", "--batch", str(len(writes))], "".join(lines))
    elif value is None:
        cost.run([*beach, "del", key], "")
    else:
        cost.run([*beach, "put", key, "--value-file", "-"], value)


def run_sqlite(cost: Cost, writes: Writes) -> None:
    statements = ["begin", "create table if not exists kv (k text primary key, v)"]
    for key, value in writes.items():
        if value is None:
            statements.append(f"delete from kv where k = '{key}'")
        else:
            statements.append(f"replace into kv values ('{key}', '{value}')")
    cost.run(["sqlite3", "store.db"], ";\n".join([*statements, "commit;"]))


def disk_size(paths: Iterator[Path]) -> int:
    return sum(path.stat().st_blocks * 512 for path in paths)


def measure(life: Life, count: int, strategy: str | None) -> list[str]:
    if strategy:
        Cost().run([BEACH, "-q", "--db", "store", "config", f"strategy={strategy}"], "")

    ours = Cost()
    theirs = Cost()
    put = 0
    runs = 0
    for number, writes in enumerate(life(random.Random(1), count)):
        run_beach(BEACH, ours, writes)
        run_sqlite(theirs, writes)
        put += sum(len(key) + len(value) for key, value in writes.items() if value is not None)

        # An odd interval does not keep step with the merges.
        if number % (count // 50 | 1) == 0:
            stats = json.loads(subprocess.check_output([BEACH, "--json", "--db", "store", "stats"]).splitlines()[-1])
            runs = max(runs, stats["read_amplification"])

    first_job = Cost()
    first_job.run([BEACH, "-q", "--db", "store", "scan", "--prefix", "job:", "--limit", "1"], "")

    def pair(one: float, other: float, unit: float = MIB) -> str:
        return f"{one / unit:,.0f} ({other / unit:,.0f})"

    return [
        f"{life.__name__}, {strategy}" if strategy else life.__name__,
        f"{count:,}",
        f"{put / MIB:,.0f}",
        pair(ours.read, theirs.read),
        pair(ours.written, theirs.written),
        pair(disk_size(Path("store").iterdir()), disk_size(Path().glob("store.db"))),
        pair(ours.slowest, theirs.slowest, unit=0.001),
        str(runs),
        f"{first_job.read / MIB:.1f}" if life in (queue, mixed) else "",
    ]


def main() -> None:
    if not shutil.which("sqlite3"):
        sys.exit("sqlite3 is not installed")
    lengths = [int(word) for word in sys.argv[1:] if word.isdigit()] or [1]
    rows: list[tuple[Life, int, str | None]] = [(life, count, None) for life, count in LIVES.items()]
    rows += [(mixed, MIXED_COMMANDS, strategy) for strategy in STRATEGIES]
    chosen = [row for row in rows if row[0].__name__ in sys.argv] or rows
    print(
        "| Workload | Commands | MiB put | MiB read | MiB written | MiB on disk | Slowest command, ms | Sorted runs"
        " | MiB read for the first job |"
    )
    print("|---" + "|---:" * 8 + "|")
    for life, count, strategy in chosen:
        for length in lengths:
            with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
                print(f"| {' | '.join(measure(life, length * count, strategy))} |", flush=True)


if __name__ == "__main__":
    main()
