#!/usr/bin/env python3
"""How the speed of a store depends on the number of its keys, at the default memory.

usage: benches/sizes.py PICTURE.svg [MILLIONS...]

Fills a store of each size, reads it, prints a table and draws it. Needs `cargo build --release`,
and for a hundred million keys 10 GB in the temporary directory and as much memory for the page cache.
"""

import json
import math
import os
import pathlib
import subprocess
import sys
import tempfile

from plot import BOTTOM, FAINT, HEIGHT, INK, LEFT, RIGHT, TOP, WIDTH, page, short, text

BEACH = os.environ.get("BEACH", pathlib.Path(__file__).parent.parent / "target/release/beach")
CURVES = {
    "filluniquerandom": ("puts", "#c05621"),
    "readrandom": ("gets", "#1f6f8b"),
    "readmissing": ("gets of absent keys", "#2f855a"),
    "seekrandom": ("seeks", "#6b46c1"),
}


def bench(store, millions, words):
    """The row of the first workload."""
    words = [BEACH, "--db", store, "bench", "--json", "--no-verify", "--num", str(millions * 10**6), *words.split()]
    return json.loads(subprocess.run(words, check=True, stdout=subprocess.PIPE).stdout.splitlines()[1])


def from_page_cache(store, millions, workload):
    """Virtual machines may give up their page cache at any time: a run that has read much from the disk does not count."""
    for _ in range(5):
        subprocess.run(["cat", *store.glob("*.sst")], check=True, stdout=subprocess.DEVNULL)
        row = bench(store, millions, f"--use-existing --duration 3 {workload}")
        if workload == "readrandom" and row["found"] != row["ops"]:
            sys.exit(f"{row['ops'] - row['found']} keys were not found")
        if row["disk_read_bytes"] < 8 << 20:
            return row
    print(f"{workload} has read {row['disk_read_bytes']:,} bytes from the disk", file=sys.stderr)
    return row


def measure(millions):
    """The row of each workload."""
    fill, *reads = CURVES
    with tempfile.TemporaryDirectory() as place:
        store = pathlib.Path(place, "store")
        rows = [bench(store, millions, f"{fill} flush waitcompact")]
        return rows + [from_page_cache(store, millions, workload) for workload in reads]


def draw(rows):
    """Both axes are logarithmic."""
    right, bottom = WIDTH - RIGHT, HEIGHT - BOTTOM
    rates = [rate for row in rows.values() for rate in row]
    low, high = math.floor(math.log10(min(rates))), math.ceil(math.log10(max(rates)))
    x = lambda size: LEFT + (right - LEFT) * math.log(size / min(rows)) / math.log(max(rows) / min(rows))
    y = lambda rate: bottom - (bottom - TOP) * (math.log10(rate) - low) / (high - low)
    parts = []
    for rate in (10**power for power in range(low, high + 1)):
        parts.append(f'<path d="M{LEFT} {y(rate):.1f}H{right}" stroke="{FAINT}"/>')
        parts.append(text(LEFT - 8, y(rate) + 4, short(rate), 'text-anchor="end"'))
    for size in rows:
        parts.append(f'<path d="M{x(size):.1f} {bottom}v5" stroke="{INK}"/>')
        parts.append(text(x(size), bottom + 20, str(size), 'text-anchor="middle"'))
    label = 0
    for (name, color), curve in sorted(zip(CURVES.values(), zip(*rows.values())), key=lambda it: -it[1][-1]):
        label = max(label + 15, y(curve[-1]) + 4)
        points = "L".join(f"{x(size):.1f} {y(rate):.1f}" for size, rate in zip(rows, curve))
        parts.append(f'<path d="M{points}" fill="none" stroke="{color}" stroke-width="2"/>')
        parts.append(text(right + 8, label, name, f'style="fill:{color}"'))
    return page("Speed by the number of keys", "one thread, 256 MiB of memory", "millions of keys", parts)


def main():
    if len(sys.argv) < 2 or len(sys.argv) == 3 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    print("| Keys, millions |", " | ".join(name.capitalize() for name, _ in CURVES.values()), "| Peak memory, MiB |")
    print("|---" * (len(CURVES) + 2) + "|")
    rows = {}
    for size in sorted(map(int, sys.argv[2:])) or [1, 2, 4, 10, 25, 50, 100]:
        found = measure(size)
        rows[size] = [row["ops_per_second"] for row in found]
        memory = max(row["rss_peak_bytes"] for row in found) >> 20
        print(f"| {size} |", " | ".join(f"{round(rate, -3):,.0f}" for rate in rows[size]), f"| {memory} |", flush=True)
    pathlib.Path(sys.argv[1]).write_text(draw(rows))


if __name__ == "__main__":
    main()
