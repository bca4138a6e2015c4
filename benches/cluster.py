#!/usr/bin/env python3
"""Measures a cluster of three servers, a single one and a cluster of etcd side by side, in rounds that take turns.

usage: benches/cluster.py [--rounds N]

All servers share this machine's disk and processors with the load, which goes to the leader. The load comes from redis-benchmark
for BeachDB, and from h2load for etcd's gRPC interface. The script needs those programs, etcd, etcdctl and `cargo build --release`.
It prints medians: the table of docs/reference/benchmarks.md.
"""

import argparse
import json
import os
import pathlib
import resource
import socket
import statistics
import subprocess
import tempfile
import time

BEACH = os.environ.get("BEACH") or pathlib.Path(__file__).parent.parent / "target/release/beach"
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


def start_etcd(home: str, servers: list[subprocess.Popen[bytes]]) -> str:
    """Starts three members with the default settings, which fsync every write, and returns the leader's address."""
    clients, peers = ([f"http://{free_address()}" for _ in range(3)] for _ in range(2))
    members = ",".join(f"e{number}={peer}" for number, peer in enumerate(peers))
    for number, (client, peer) in enumerate(zip(clients, peers)):
        words = ["etcd", "--name", f"e{number}", "--data-dir", f"{home}/e{number}", "--initial-cluster", members]
        words += ["--listen-client-urls", client, "--advertise-client-urls", client]
        words += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        servers.append(subprocess.Popen(words, stderr=subprocess.DEVNULL))
    subprocess.run(["etcdctl", "--endpoints", clients[0], "--command-timeout", "30s", "put", "key", "0"], check=True, capture_output=True)
    return next(client for client in clients if (status := etcd_status(client))["leader"] == status["header"]["member_id"])


def etcd_status(address: str) -> dict:
    words = ["etcdctl", "--endpoints", address, "endpoint", "status", "-w", "json"]
    return json.loads(subprocess.run(words, capture_output=True, check=True).stdout)[0]["Status"]


def load_etcd(address: str, method: str, message: bytes, connections: int, clients: int, count: int) -> tuple[float, float, float]:
    """Calls a gRPC method, and returns the calls a second, and p50 and p99 in milliseconds."""
    with tempfile.TemporaryDirectory() as home:
        pathlib.Path(home, "body").write_bytes(b"\0" + len(message).to_bytes(4, "big") + message)
        words = ["h2load", "-n", str(count), "-c", str(connections), "-m", str(clients // connections), "-d", f"{home}/body"]
        words += ["-H", "content-type: application/grpc", "-H", "te: trailers", "--log-file", f"{home}/log"]
        before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        subprocess.run([*words, f"{address}/etcdserverpb.KV/{method}"], capture_output=True, check=True, timeout=300)
        busy = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before
        calls = [[int(cell) for cell in line.split()] for line in pathlib.Path(home, "log").read_text().splitlines()]
    seconds = (max(start + took for start, _, took in calls) - min(start for start, _, _ in calls)) / 1e6
    if [status for _, status, _ in calls] != [200] * count or busy > seconds / 2:
        raise SystemExit("h2load has lost requests, or was busy for more than half of the time")
    percentiles = statistics.quantiles([took / 1000 for _, _, took in calls], n=100)
    return count / seconds, percentiles[49], percentiles[98]


def measure_etcd(address: str, clients: int, count: int) -> dict[str, tuple[float, float, float]]:
    """Every request has the same key. The faster of one connection for each client and one shared connection counts."""
    key, value, count = b"\x0a\x10key:000000000000", b"\x12\x64" + b"x" * 100, count // 4
    revision = etcd_status(address)["header"]["revision"]
    figures = {
        test: max(load_etcd(address, method, message, connections, clients, count) for connections in {1, clients})
        for test, method, message in [("SET", "Put", key + value), ("GET", "Range", key)]
    }
    if etcd_status(address)["header"]["revision"] != revision + count * len({1, clients}):
        raise SystemExit("etcd has not applied every put")
    return figures


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=5)
    wanted = parser.parse_args()
    with tempfile.TemporaryDirectory() as home:
        addresses = {"one": free_address(), "three": free_address()}
        peers = [free_address() for _ in range(3)]
        servers = [serve(f"{home}/single", addresses["one"])]
        try:
            subprocess.run([BEACH, "-q", "cluster", "init", f"{home}/n1"], check=True)
            for number, peer in enumerate(peers, 1):
                listen = addresses["three"] if number == 1 else free_address()
                words = ["--node", str(number), "--peer-listen", peer, "--join", peers[0]]
                servers.append(serve(f"{home}/n{number}", listen, *words))
            wait_for_votes(f"{home}/n1")
            addresses["etcd"] = start_etcd(home, servers)
            compare(addresses, wanted.rounds)
        finally:
            for server in servers:
                server.terminate()
                server.wait()


def compare(addresses, rounds):
    print("| Command, clients | One server | p50, p99 in ms | Three servers | p50, p99 in ms | etcd | p50, p99 in ms |")
    print("|---|---|---|---|---|---|---|")
    for clients, count in LOADS:
        seen = {}
        for round_number in range(rounds):
            for name in sorted(addresses, reverse=round_number % 2 == 1):
                for test, figures in (measure_etcd if name == "etcd" else measure)(addresses[name], clients, count).items():
                    seen.setdefault(test, {}).setdefault(name, []).append(figures)
        for test, both in seen.items():
            cells = []
            for name in addresses:
                rate, p50, p99 = (statistics.median(column) for column in zip(*both[name]))
                cells += [f"{rate:,.0f}", f"{p50:.2f}, {p99:.2f}"]
            print(f"| {test}, {clients} | {' | '.join(cells)} |", flush=True)


main()
