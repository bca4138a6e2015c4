#!/usr/bin/env python3
"""Measures a cluster of three servers and a single one side by side, in rounds that take turns.

usage: benches/cluster.py [--rounds N]

All three share this machine's disk and processors with the single one and the load, which comes from redis-benchmark and goes to
the one that leads. Needs `cargo build --release` before. Prints medians: the table of docs/benchmarks.md.
"""

import argparse
import pathlib
import socket
import statistics
import subprocess
import tempfile
import time

BEACH = pathlib.Path(__file__).parent.parent / "target/release/beach"
# Clients, and how many requests there are in all.
LOADS = [(1, 4000), (50, 80_000)]


def free_address():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


def serve(store, address, *words):
    server = subprocess.Popen([BEACH, "--db", store, "-q", "serve", "--listen", address, *words], stdout=subprocess.PIPE)
    if not server.stdout.readline():
        raise SystemExit("a server did not start; it says why above")
    return server


def wait_for_votes(store):
    while True:
        words = [BEACH, "--db", store, "cluster", "status", "--json"]
        said = subprocess.run(words, capture_output=True, text=True, timeout=30).stdout
        if said.count('"follows"') == 2:
            return
        time.sleep(0.1)


def measure(address, clients, count):
    words = ["redis-benchmark", "-p", address.split(":")[1], "--csv", "-t", "set,get", "-c", str(clients)]
    words += ["-n", str(count), "-d", "100", "-r", "100000"]
    lines = subprocess.run(words, capture_output=True, text=True, check=True, timeout=120).stdout.splitlines()
    cells = [[cell.strip('"') for cell in line.split(",")] for line in lines[1:]]
    # A second; p50 and p99 in milliseconds.
    return {row[0]: (float(row[1]), float(row[4]), float(row[6])) for row in cells}


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=5)
    wanted = parser.parse_args()
    with tempfile.TemporaryDirectory() as home:
        addresses = {"one": free_address(), "three": free_address()}
        peers = [free_address() for _ in range(3)]
        servers = [serve(f"{home}/single", addresses["one"])]
        try:
            for number, peer in enumerate(peers, 1):
                listen = addresses["three"] if number == 1 else free_address()
                how = ["--bootstrap"] if number == 1 else ["--join", peers[0]]
                words = ["--node", str(number), "--peer-listen", peer, *how]
                servers.append(serve(f"{home}/n{number}", listen, *words))
            wait_for_votes(f"{home}/n1")
            compare(addresses, wanted.rounds)
        finally:
            for server in servers:
                server.terminate()
                server.wait()


def compare(addresses, rounds):
    print("| command, clients | one server, a second | p50, p99 ms | three, a second | p50, p99 ms |")
    print("|---|---|---|---|---|")
    for clients, count in LOADS:
        seen = {}
        for round_number in range(rounds):
            for name in sorted(addresses, reverse=round_number % 2 == 1):
                for test, figures in measure(addresses[name], clients, count).items():
                    seen.setdefault(test, {}).setdefault(name, []).append(figures)
        for test, both in seen.items():
            cells = []
            for name in addresses:
                rate, p50, p99 = (statistics.median(column) for column in zip(*both[name]))
                cells += [f"{rate:,.0f}", f"{p50:.2f}, {p99:.2f}"]
            print(f"| {test}, {clients} | {' | '.join(cells)} |", flush=True)


main()
