#!/usr/bin/env python3
"""Runs the benchmarks, and replaces the tables of docs/reference/benchmarks.md and benches/README.md with their results.

usage: benches/tables.py [NAME...]     (all tables by default)

Each table gets a caption with its command, the commit and the processor. The header of each
benchmark's script names the programs that it needs. Nothing else should run on the machine meanwhile.
"""

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
PAGE = ROOT / "docs/reference/benchmarks.md"
# A caption can name a commit only if these paths have no uncommitted changes.
SOURCES = ["src", "benches", ":!benches/README.md", "Cargo.toml", "Cargo.lock", ".cargo"]


class Table(NamedTuple):
    # This command prints the table.
    command: str
    # This installed program is the peer. benches/peers pins the versions of the other engines itself.
    peer: str | None = None
    page: Path = PAGE


TABLES = {
    "shell": Table("benches/shell.py 500000 9", peer="sqlite3"),
    "dumps": Table("benches/dumps.py 9", peer="ldb"),
    "lives": Table("benches/lives.py 1", peer="sqlite3"),
    "slow-writers": Table("cargo bench -q --no-default-features --bench slow_writers", page=ROOT / "benches/README.md"),
    "orders": Table("benches/peers.py orders"),
    "overwritten": Table("benches/peers.py overwritten"),
    "large": Table("benches/peers.py large"),
    "durable": Table("benches/peers.py durable --rounds 9"),
    "scans": Table("benches/peers.py scans"),
    "strategies": Table("benches/strategies.py 300000"),
    "recovery": Table("benches/recovery.py"),
    "server": Table("benches/redis.py --tests set,get,mset --keys 100000 --memory 1G", peer="redis-server"),
    "cluster": Table("benches/cluster.py --rounds 3", peer="etcd"),
}


def output_of(*words: str) -> str:
    return subprocess.run(words, cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def first_match(pattern: str, text: str) -> str:
    found = re.search(pattern, text)
    return found[1] if found else "unknown"


def current_commit() -> str:
    if output_of("git", "status", "--porcelain", "--", *SOURCES):
        sys.exit("the sources have uncommitted changes, so a table could not name its commit")
    return output_of("git", "rev-parse", "--short=7", "HEAD")


def caption(table: Table, commit: str) -> str:
    processor = first_match(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    text = f"`{table.command}` measured commit {commit} on {os.cpu_count()} cores ({processor})."
    if table.peer:
        version = first_match(r"(\d+\.\d+\.\d+)", output_of(table.peer, "--version"))
        text += f" The peer was `{table.peer}` {version}."
    return text


def replace_table(page: Path, name: str, text: str) -> None:
    before, start, rest = page.read_text().partition(f"<!-- {name}: benches/tables.py -->\n")
    _, end, after = rest.partition(f"<!-- end of {name} -->")
    if not end:
        sys.exit(f"{page} has no place for this table:\n{text}")
    page.write_text(f"{before}{start}{text}\n{end}{after}")


def main() -> None:
    names = sys.argv[1:] or list(TABLES)
    if not TABLES.keys() >= set(names):
        sys.exit(f"{__doc__}\nThe names are {', '.join(TABLES)}.")
    for variable in ("BEACH", "BEACH_STATIC"):
        if variable in os.environ:
            sys.exit(f"{variable} would replace the build of this commit with another program; unset it")
    output_of("cargo", "build", "--release", "--locked")
    if "shell" in names:
        output_of(".ci/release", "--programs")
    for name in names:
        table, commit = TABLES[name], current_commit()
        print(f"==> {table.command}", flush=True)
        text = f"{output_of(*table.command.split())}\n\n{caption(table, commit)}"
        print(text, flush=True)
        replace_table(table.page, name, text)
    print("Now check that the sentences of that page and of the README still follow from the tables.")


if __name__ == "__main__":
    main()
