#!/usr/bin/env python3
"""Times `beach-walDump` and `beach-sstDump` beside RocksDB's `ldb dump_wal` and `sst_dump`.

usage: benches/dumps.py [ROUNDS [FILE]]     (7 rounds by default)

FILE has one JSON object with an "id" on each line. Without it, there are three generated sets of data: JSON orders, tiny
values and binary values. Needs Linux, `ldb` and `sst_dump` (Debian's rocksdb-tools), and `cargo build --release`. BEACH can name another `beach`, beside its dump programs.
"""

import base64
import json
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

BEACH = Path(os.environ.get("BEACH", Path(__file__).parent.parent / "target/release/beach")).resolve()
GIB = 1 << 30
SSTABLE_DUMPS = ["beach-sstDump", "beach-sstDump --entries --pretty", "beach-sstDump --json"]
WAL_DUMPS = ["beach-walDump", "beach-walDump --pretty", "beach-walDump --json"]
PRODUCTS = ["folding beach chair", "striped cotton towel", "bucket and spade", "parasol with a sand anchor"]


@dataclass
class Data:
    title: str
    pairs: list[tuple[str, bytes]]
    is_binary: bool = False


def generated_orders(count: int) -> Iterator[str]:
    rng = random.Random(1)
    for _ in range(count):
        items = [
            {
                "sku": f"SKU-{rng.randrange(5000):05}",
                "name": rng.choice(PRODUCTS),
                "quantity": rng.randint(1, 5),
                "price": rng.randrange(100, 20_000) / 100,
            }
            for _ in range(rng.randint(1, 3))
        ]
        order = {
            "id": str(uuid.UUID(int=rng.getrandbits(128))),
            "customer": rng.randrange(10**6),
            "status": rng.choice(["open", "paid", "shipped", "delivered"]),
            "created_at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(rng.randrange(2**30, 2**31))),
            "currency": "EUR",
            "address": {"city": rng.choice(["Kiel", "Rostock"]), "zip": str(rng.randrange(10**5)), "country": "DE"},
            "items": items,
        }
        yield json.dumps(order, separators=(",", ":"))


def orders_by_id(title: str, orders: list[str]) -> Data:
    return Data(title, [(json.loads(order)["id"], order.encode()) for order in orders])


def generated_data() -> Iterator[Data]:
    rng = random.Random(2)
    yield orders_by_id("300,000 JSON orders", list(generated_orders(300_000)))
    yield Data("A million values of five digits", [(f"key:{n:07}", b"%05d" % rng.randrange(10**5)) for n in range(10**6)])
    yield Data("300,000 values of 200 random bytes", [(f"key:{n:07}", rng.randbytes(200)) for n in range(300_000)], is_binary=True)


def run(line: str, text: str = "") -> None:
    # A pipe can pause on a busy machine. `apply` then closes the store, and continues in another WAL.
    with tempfile.TemporaryFile("w+") as file:
        file.write(text)
        file.seek(0)
        subprocess.run(line.split(), stdin=file, stdout=subprocess.DEVNULL, check=True)


def keep_largest(pattern: str, name: str) -> None:
    os.link(max(Path().glob(pattern), key=lambda path: path.stat().st_size), name)


def write_beach_files(data: Data) -> None:
    """Writes beach.wal, with one put in each batch, and beach.sst."""
    run("beach -q --db beach config memtable=1G table-size=1G old-logs=1G")
    puts = [json.dumps({"op": "put", "key": key, "value_b64": base64.b64encode(value).decode()}) for key, value in data.pairs]
    run("beach -q --db beach apply --batch 1 --no-sync", "\n".join(puts))
    keep_largest("beach/*.wal*", "beach.wal")
    run("beach -q --db beach compact")
    keep_largest("beach/*.sst", "beach.sst")


def write_rocksdb_files(data: Data) -> None:
    """Writes rocks.log and rocks.sst, with the same contents."""
    ldb = f"ldb --db=rocks --write_buffer_size={GIB} --file_size={GIB} --compression_type=lz4"
    run(f"{ldb} --create_if_missing --value_hex load", "".join(f"{key} ==> 0x{value.hex()}\n" for key, value in data.pairs))
    keep_largest("rocks/*.log", "rocks.log")
    run(f"{ldb} compact")
    keep_largest("rocks/*.sst", "rocks.sst")


def seconds_of(line: str, pair_count: int) -> float:
    """Times a command whose output goes to `wc -l`, and checks that it has a line for each pair."""
    start = time.perf_counter()
    line_count = int(subprocess.check_output(["bash", "-o", "pipefail", "-c", f"{line} | wc -l"]))
    if line_count < pair_count:
        sys.exit(f"{line} printed only {line_count} lines")
    return time.perf_counter() - start


def compare(peer: str, commands: list[str], path: str, rounds: int, pair_count: int) -> None:
    lines = [peer] + [f"{command} {path}" for command in commands]
    times = [[seconds_of(line, pair_count) for line in lines] for _ in range(rounds)]
    peer_time, *own_times = (statistics.median(column) for column in zip(*times, strict=True))
    peer_name = " ".join(peer.split()[:2])
    for command, own_time in zip(commands, own_times, strict=True):
        print(f"| `{command}` | {own_time:.2f} | `{peer_name}` | {peer_time:.2f} | {peer_time / own_time:.2f} |")


def main() -> None:
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else 7
    sets = [orders_by_id(sys.argv[2], Path(sys.argv[2]).read_text().splitlines())] if len(sys.argv) > 2 else generated_data()
    os.environ["PATH"] = f"{BEACH.parent}{os.pathsep}{os.environ['PATH']}"
    # A width would shorten the values of --pretty.
    os.environ.pop("COLUMNS", None)

    for data in sets:
        with tempfile.TemporaryDirectory() as scratch:
            os.chdir(scratch)
            write_beach_files(data)
            write_rocksdb_files(data)
            # Without this option, the peer would print binary values raw, with their line ends.
            sst_dump = "sst_dump --command=scan --file=rocks.sst" + (" --output_hex" if data.is_binary else "")
            print(f"\n{data.title}\n\n| Command | Seconds | Peer | Seconds | Ratio |\n|---|---:|---|---:|---:|")
            compare(sst_dump, SSTABLE_DUMPS, "beach.sst", rounds, len(data.pairs))
            compare("ldb dump_wal --print_value --walfile=rocks.log", WAL_DUMPS, "beach.wal", rounds, len(data.pairs))


if __name__ == "__main__":
    main()
