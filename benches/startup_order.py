#!/usr/bin/env python3
"""Rewrites src/bin/startup.ld, which places the functions of a short command next to each other.

usage: benches/startup_order.py

Needs Valgrind, `nm`, and `cargo build --release` with the flags of .cargo/config.toml (or that program in BEACH).
An outdated list is harmless: the linker skips the names that no longer exist, and a missing function only costs a page fault.
"""

import os
import re
import signal
import subprocess
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
BEACH = str(Path(os.environ.get("BEACH", ROOT / "target/release/beach")).resolve())
HEADER = """/* The functions that a plain get, scan or put runs. Placed together, they take a few page faults instead of seventy.
   build.rs passes this script to the linker, and benches/startup_order.py writes it. */
"""
# A function with more names is listed under only one of them, to keep the script short.
ALIASES_MAX = 8
KEY = "tenant/acme/orders/00001234"
OLD_KEY = "tenant/acme/orders/00500000"
COMMANDS = [["get", KEY], ["scan", "--from", KEY, "--limit", "20"], ["put", KEY, "paid"]]


def functions(store: Path, command: list[str]) -> set[str]:
    """Returns the symbols of the program's own functions that a command runs."""
    profile = store.parent / "profile"
    options = ["--tool=callgrind", "--demangle=no", "--compress-strings=no", f"--callgrind-out-file={profile}"]
    subprocess.run(["valgrind", "-q", *options, BEACH, "--db", str(store), *command], check=True, stdout=subprocess.DEVNULL)
    return set(re.findall(r"^fn=(_R[^'\n]+|main$)", profile.read_text(), re.MULTILINE))


def aliases() -> dict[str, list[str]]:
    """Returns all names of each function. The compiler merges equal functions, and any of the names may be that of the section."""
    names: dict[str, list[str]] = {}
    for line in subprocess.run(["nm", "--defined-only", BEACH], check=True, capture_output=True, text=True).stdout.splitlines():
        address, _, name = line.split()
        names.setdefault(address, []).append(name)
    return {name: group for group in names.values() if len(group) <= ALIASES_MAX for name in group}


def pattern(symbol: str) -> str:
    """Replaces the parts of a symbol that differ from build to build: hashes and back references."""
    symbol = re.sub(r"\.llvm\.\d+$", "", symbol)
    return re.sub(r"(?:Cs[0-9A-Za-z]+_|B[0-9A-Za-z]{0,3}_)+", "*", symbol).rstrip("*") + ("*" if symbol != "main" else "")


def profile_all(store: Path) -> list[set[str]]:
    """Returns the functions of each command, alone and beside a server."""
    # Each load leaves a smaller SSTable, so that a read searches several runs of different shapes.
    for count in (1_000_000, 100_000, 8_000):
        rows = "".join(f"tenant/acme/orders/{number * 7919 % count:08}\tstatus=paid;total={number}\n" for number in range(count))
        subprocess.run([BEACH, "-q", "--db", str(store), "load"], input=rows.encode(), check=True)
    first = [functions(store, command) for command in COMMANDS]
    # The second round finds writes in the WAL, and reads a key that only the oldest SSTable has.
    for number in range(200):
        subprocess.run([BEACH, "--db", str(store), "put", f"{OLD_KEY}{number}", "sent"], check=True)
    second = [functions(store, [OLD_KEY if word == KEY else word for word in command]) for command in COMMANDS]
    serve = [BEACH, "-q", "--db", str(store), "serve", "--listen", "127.0.0.1:0"]
    with subprocess.Popen(serve, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        while server.poll() is None and not any(path.is_socket() for path in store.iterdir()):
            time.sleep(0.05)
        try:
            return [*map(set.union, first, second), *(functions(store, command) for command in COMMANDS)]
        finally:
            server.send_signal(signal.SIGTERM)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        profiles = profile_all(Path(directory) / "store")
    # Each command's own functions form a group, so that a get touches only the first group.
    placed: set[str] = set()
    groups = ""
    names = aliases()
    for symbols in profiles:
        patterns = sorted({pattern(name) for symbol in symbols for name in names.get(symbol, [symbol])} - placed)
        placed.update(patterns)
        lines = (" ".join(f".text*.{it}" for it in patterns[start : start + 2]) for start in range(0, len(patterns), 2))
        groups += "    *(\n" + "".join(f"      {line}\n" for line in lines) + "    )\n" if patterns else ""
    script = f"{HEADER}SECTIONS {{\n  .text.startup : {{\n{groups}  }}\n}} INSERT BEFORE .text;\n"
    (ROOT / "src/bin/startup.ld").write_text(script)


if __name__ == "__main__":
    main()
