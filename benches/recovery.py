#!/usr/bin/env python3
"""Measures how long a server needs to start on a store whose writer was killed under full load.

usage: benches/recovery.py

Prints the table of docs/reference/benchmarks.md. Needs `cargo build --release`.
"""

import os
import socket
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

BEACH = os.environ.get("BEACH", str(Path(__file__).parent.parent / "target/release/beach"))

# The writer is killed after each of these numbers of seconds, so that the memtables differ in how full they are.
KILL_TIMES = [2.0, 2.3, 2.6, 2.9, 3.2]


def kill_writer(beach: list[str], value_size: int, seconds: float) -> None:
    load = ["bench", "overwrite", "--use-existing", "--duration", "60", "--value-size", str(value_size)]
    with subprocess.Popen([*beach, *load]) as writer:
        time.sleep(seconds)
        assert writer.poll() is None, "the writer ended before the kill"
        writer.kill()


def seconds_until_first_write(beach: list[str]) -> float:
    began = time.monotonic()
    with subprocess.Popen([*beach, "serve", "--listen", "0"], stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout is not None
            port = int(server.stdout.readline().rpartition(":")[2])
            with socket.create_connection(("127.0.0.1", port), timeout=60) as client:
                client.sendall(b"SET tide low\r\n")
                assert client.recv(100) == b"+OK\r\n"
            return time.monotonic() - began
        finally:
            server.terminate()


def main() -> None:
    print("| Memtable, MiB | Bytes in a value | Median seconds | Longest seconds |")
    print("|---:|---:|---:|---:|")
    for memtable_mib, value_size in [(64, 16), (64, 1000), (8, 16)]:
        times = []
        with tempfile.TemporaryDirectory() as store:
            beach = [BEACH, "-q", "--db", store]
            subprocess.run([*beach, "config", f"memtable={memtable_mib}M"], check=True)
            for seconds in KILL_TIMES:
                kill_writer(beach, value_size, seconds)
                times.append(seconds_until_first_write(beach))
        print(f"| {memtable_mib} | {value_size:,} | {statistics.median(times):.2f} | {max(times):.2f} |")


if __name__ == "__main__":
    main()
