#!/usr/bin/env python3
"""Measures `beach serve` and `redis-server` side by side, in rounds that take turns.

usage: benches/redis.py [--durability sync|none] [--rounds N] [--tests set,get] [--keys N] [--memory SIZE]
       benches/redis.py --after-writes [--rounds N] [--memory SIZE]
       benches/redis.py --latency
       benches/redis.py --scripts [--durability sync|none] [--rounds N]

The load comes from redis-benchmark; with --latency from `beach bench --server`: requests at fixed times.
Needs redis-server and redis-benchmark, and `cargo build --release` before. With sync, Redis runs with `appendfsync always`;
with none, without any persistence. Prints the table of docs/reference/benchmarks.md: medians, and the geometric mean of the ratios.
"""

import argparse
import json
import os
import pathlib
import socket
import statistics
import subprocess
import tempfile
import time

BEACH = os.environ.get("BEACH", pathlib.Path(__file__).parent.parent / "target/release/beach")
# Clients, requests that each has on their way, and how many there are in all.
LOADS = [(1, 1, 4000), (50, 1, 50_000), (200, 1, 50_000), (1, 16, 40_000), (50, 16, 300_000), (200, 16, 300_000)]

# Requests a second, at times that do not wait for answers, and the rest of what `beach bench --server` is told.
RATES = [
    (2_000, ["--mix", "set"]),
    (20_000, ["--mix", "set"]),
    (40_000, ["--mix", "get=90,set=10", "--draw", "zipf"]),
]

# What libraries send: a script, and what follows its hash. Nearly every call writes, so that both servers have to sync.
SCRIPTS = {
    # Takes the lock if it is free, and releases it if it is ours.
    "lock": (
        """local owner = redis.call('get', KEYS[1])
        if not owner then redis.call('set', KEYS[1], ARGV[1], 'PX', ARGV[2]) return 1 end
        if owner == ARGV[1] then return redis.call('del', KEYS[1]) end
        return 0""",
        ["1", "lock:__rand_int__", "4f1c9a7e52d3b8604f1c9a7e52d3b860", "30000"],
    ),
    "rate limiter": (
        """redis.call('set', KEYS[1], 0, 'EX', ARGV[2], 'NX')
        local used = redis.call('incrby', KEYS[1], ARGV[1])
        return {used, redis.call('pttl', KEYS[1])}""",
        ["1", "rate:__rand_int__", "1", "60"],
    ),
}


def free_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return str(probe.getsockname()[1])


def wait_for(port):
    for _ in range(200):
        try:
            return socket.create_connection(("127.0.0.1", int(port))).close()
        except OSError:
            time.sleep(0.05)
    raise SystemExit(f"nobody listens on port {port}")


def measure(port, clients, pipeline, count, size, what, keys):
    words = ["redis-benchmark", "-p", port, "--csv"]
    words += ["-c", str(clients), "-P", str(pipeline), "-n", str(count), "-d", str(size)] + (["-r", str(keys)] if keys else [])
    lines = subprocess.run(words + what, capture_output=True, text=True, check=True, timeout=120).stdout.splitlines()
    cells = [[cell.strip('"') for cell in line.split(",")] for line in lines[1:]]
    return {row[0].split()[0]: (float(row[1]), float(row[6])) for row in cells}


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--durability", choices=["sync", "none"], default="sync")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--tests", default="set")
    parser.add_argument("--keys", type=int, help="so many at random, instead of one")
    parser.add_argument("--memory", default="256M")
    parser.add_argument("--latency", action="store_true")
    parser.add_argument("--scripts", action="store_true", help="EVALSHA of a lock and of a rate limiter")
    parser.add_argument("--after-writes", action="store_true", help="three runs of pipelined gets after random overwrites")
    parser.add_argument("--before", help="an earlier build of `beach`, which takes the place of Redis")
    wanted = parser.parse_args()
    with tempfile.TemporaryDirectory() as home:
        ports = {"BeachDB": free_port(), "Redis": free_port()}
        redis = ["redis-server", "--port", ports["Redis"], "--save", "", "--dir", home]
        redis += ["--appendonly", "yes" if wanted.durability == "sync" else "no", "--appendfsync", "always"]
        options = ["--durability", wanted.durability, "--memory", wanted.memory]
        beach = [BEACH, "--db", f"{home}/store", "serve", "--listen", f"127.0.0.1:{ports['BeachDB']}", *options]
        if wanted.before:
            redis = [wanted.before, "--db", f"{home}/before", "serve", "--listen", f"127.0.0.1:{ports['Redis']}", *options]
        quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        servers = [subprocess.Popen(words, **quiet) for words in (redis, beach)]
        try:
            for port in ports.values():
                wait_for(port)
            modes = [(wanted.latency, compare_latency), (wanted.scripts, compare_scripts), (wanted.after_writes, compare_after_writes)]
            next((mode for is_chosen, mode in modes if is_chosen), compare)(ports, wanted)
        finally:
            for server in servers:
                server.terminate()
                server.wait()


def wait_until_settled(ports: dict[str, str]) -> None:
    """Waits until neither server compacts or rewrites its files, for at most a minute."""

    def info(port: str) -> dict[str, str]:
        lines = subprocess.check_output(["redis-cli", "-p", port, "info", "server", "persistence"], text=True).split()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def ticks(process: str) -> int:
        return sum(map(int, pathlib.Path(f"/proc/{process}/stat").read_text().split()[13:15]))

    processes = [info(port)["process_id"] for port in ports.values()]
    for _ in range(200):
        before = sum(map(ticks, processes))
        time.sleep(0.3)
        is_rewriting = any(info(port).get("aof_rewrite_in_progress") == "1" for port in ports.values())
        if sum(map(ticks, processes)) - before <= 1 and not is_rewriting:
            return


def compare(ports, wanted):
    tests = wanted.tests.split(",")
    columns = [name for test in tests for name in (["GET after SET", "GET, settled"] if test == "get" else [test.upper()])]
    # INCR ignores the size of a value.
    ratios = {100: []} if tests == ["incr"] else {100: [], 4096: []}
    print(f"| Bytes in a value, clients, pipeline depth | {' | '.join(columns)} |\n" + "|---" * (len(columns) + 1) + "|")
    for size in ratios:
        for clients, pipeline, count in LOADS:
            count //= 1 if size == 100 else 4 if pipeline > 1 else 2
            seen = {}
            for round_number in range(wanted.rounds):
                for name in sorted(ports, reverse=round_number % 2 == 1):
                    for column in columns:
                        test = column.replace(",", " ").split()[0]
                        if column == "GET, settled":
                            wait_until_settled(ports)
                        # One MSET has ten pairs.
                        requests = max(count // 5, 2 * clients * pipeline) if test == "MSET" else count
                        figures = measure(ports[name], clients, pipeline, requests, size, ["-t", test.lower()], wanted.keys)
                        seen.setdefault(column, {}).setdefault(name, []).append(figures[test])
            cells = []
            for test in columns:
                ours, theirs = (statistics.median(rate for rate, _ in seen[test][name]) for name in ("BeachDB", "Redis"))
                ratios[size].append(ours / theirs)
                cells.append(f"{round(ours, -2):,.0f} ({ours / theirs:.2f})")
            print(f"| {size}, {clients}, {pipeline} | {' | '.join(cells)} |", flush=True)
    means = [f"{statistics.geometric_mean(found):.2f} with values of {size} bytes" for size, found in ratios.items()]
    print(f"\nThe geometric mean of the ratios is {', and '.join(means)}.")


def compare_after_writes(ports: dict[str, str], wanted: argparse.Namespace) -> None:
    """Each round overwrites a million keys at random, and then runs 50 clients with 16 pipelined gets three times."""
    runs = ["SET", "first run of GET", "second run", "third run"]
    seen = {name: [] for name in ports}
    for round_number in range(wanted.rounds):
        for name in sorted(ports, reverse=round_number % 2 == 1):
            sets = measure(ports[name], 50, 16, 1_000_000 if round_number else 3_000_000, 100, ["-t", "set"], 10**6)["SET"]
            gets = [measure(ports[name], 50, 16, 500_000, 100, ["-t", "get"], 10**6)["GET"] for _ in runs[1:]]
            seen[name].append([rate for rate, _ in (sets, *gets)])
    print("| run | BeachDB a second | Redis a second | ratio |")
    print("|---|---|---|---|")
    for run, ours, theirs in zip(runs, zip(*seen["BeachDB"]), zip(*seen["Redis"])):
        ratio = statistics.median(one / other for one, other in zip(ours, theirs))
        print(f"| {run} | {statistics.median(ours):,.0f} | {statistics.median(theirs):,.0f} | {ratio:.2f} |")


def compare_scripts(ports, wanted):
    print("| script, clients | BeachDB a second | Redis a second | ratio | p99 ms |")
    print("|---|---|---|---|---|")
    for what, (script, arguments) in SCRIPTS.items():
        for port in ports.values():
            sha = subprocess.check_output(["redis-cli", "-p", port, "script", "load", script], text=True).strip()
        for clients, pipeline, count in LOADS[:2]:
            seen = {name: [] for name in ports}
            for round_number in range(wanted.rounds):
                for name in sorted(ports, reverse=round_number % 2 == 1):
                    found = measure(ports[name], clients, pipeline, count, 1, ["EVALSHA", sha, *arguments], wanted.keys or 10_000)
                    seen[name].append(found["EVALSHA"])
            (ours, our_p99), (theirs, their_p99) = (map(statistics.median, zip(*seen[name])) for name in ("BeachDB", "Redis"))
            print(f"| {what}, {clients} | {ours:,.0f} | {theirs:,.0f} | {ours / theirs:.2f} | {our_p99:.1f} / {their_p99:.1f} |", flush=True)


def compare_latency(ports, wanted):
    print("| a second | load | server | p50 | p99 | p99.9 | p99.99 |")
    print("|---|---|---|---|---|---|---|")
    for rate, load in RATES:
        seen = {name: [] for name in ports}
        for round_number in range(wanted.rounds):
            for name in sorted(ports, reverse=round_number % 2 == 1):
                words = [BEACH, "bench", "--server", f"127.0.0.1:{ports[name]}", "--rate", str(rate), "--duration", "10", "--use-existing", "--json"]
                found = json.loads(subprocess.run([*words, *load], capture_output=True, check=True, timeout=120).stdout)
                seen[name].append([found[f"{part}_us"] / 1000 for part in ("p50", "p99", "p999", "p9999")])
        for name, rounds in seen.items():
            middles = " | ".join(f"{statistics.median(column):.1f}" for column in zip(*rounds))
            print(f"| {rate:,} | `{' '.join(load)}` | {name} | {middles} |", flush=True)


main()
