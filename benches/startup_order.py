#!/usr/bin/env python3
"""Rewrites src/bin/startup.ld, which places the functions of a short command next to each other.

usage: benches/startup_order.py

Needs `cargo build --release` (or the program in BEACH), and Valgrind. An outdated list is harmless: the linker skips the
names that no longer exist, and a function that is missing only costs a page fault.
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
KEY = "tenant/acme/orders/00001234"
COMMANDS = [["get", KEY], ["scan", "--from", KEY, "--limit", "20"], ["put", KEY, "paid"]]


def functions(store: Path, command: list[str]) -> set[str]:
    """Returns the symbols of the program's own functions that a command runs."""
    profile = store.parent / "profile"
    options = ["--tool=callgrind", "--demangle=no", "--compress-strings=no", f"--callgrind-out-file={profile}"]
    subprocess.run(["valgrind", "-q", *options, BEACH, "--db", str(store), *command], check=True, stdout=subprocess.DEVNULL)
    return set(re.findall(r"^fn=((?:_ZN|_R)[^'\n]+|main$)", profile.read_text(), re.MULTILINE))


def pattern(symbol: str) -> str:
    """Replaces the parts of a symbol that differ from build to build."""
    symbol = re.sub(r"\.llvm\.\d+$", "", symbol)
    if symbol.startswith("_ZN"):
        return re.sub(r"17h[0-9a-f]{16}E.*", "17h*", symbol)
    return re.sub(r"Cs[0-9A-Za-z]+_|B[0-9A-Za-z]*_", "*", symbol) + ("*" if symbol != "main" else "")


def profile_all(store: Path) -> set[str]:
    rows = "".join(f"tenant/acme/orders/{number * 7919 % 100_000:08}\tstatus=paid;total={number}\n" for number in range(100_000))
    subprocess.run([BEACH, "-q", "--db", str(store), "load"], input=rows.encode(), check=True)
    # The second round finds a write in the WAL.
    symbols = {symbol for command in COMMANDS * 2 for symbol in functions(store, command)}
    serve = [BEACH, "-q", "--db", str(store), "serve", "--listen", "127.0.0.1:0"]
    with subprocess.Popen(serve, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as server:
        while server.poll() is None and not any(path.is_socket() for path in store.iterdir()):
            time.sleep(0.05)
        try:
            return symbols.union(*(functions(store, command) for command in COMMANDS))
        finally:
            server.send_signal(signal.SIGTERM)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        patterns = sorted({pattern(symbol) for symbol in profile_all(Path(directory) / "store")})
    lines = "".join(f"    .text*.{first} .text*.{second}\n" for first, second in zip(patterns[::2], [*patterns[1::2], "main"]))
    script = f"{HEADER}SECTIONS {{\n  .text.startup : {{ *(\n{lines}  ) }}\n}} INSERT BEFORE .text;\n"
    (ROOT / "src/bin/startup.ld").write_text(script)


if __name__ == "__main__":
    main()
