#!/usr/bin/env python3
"""Compares `beach` with `sqlite3` as a shell script uses them: one process for each command.

usage: benches/shell.py [ROWS [ROUNDS]]     (500,000 rows and 5 rounds by default)

Needs `cargo build --release` (or the program in BEACH) and `sqlite3`. SQLite has a WITHOUT ROWID table and its default
journal, because its WAL is slower for a single write. Its import sorts the rows first, and has as much memory as `beach`.
The two programs take turns, their outputs must be equal, and each figure is a median. A ratio above 1 means that `beach`
is faster.
"""

import contextlib
import os
import random
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

BEACH = str(Path(os.environ.get("BEACH", Path(__file__).parent.parent / "target/release/beach")).resolve())
SQLITE = shutil.which("sqlite3") or sys.exit("sqlite3 is not installed")
# How often a short command runs in each round.
REPEATS = 60
PUTS = 1000
SERVER_WRITES = 200_000

Command = list[str]


def key(number: int) -> str:
    return f"tenant/acme/orders/{number:08d}"


def value(rng: random.Random) -> str:
    status = rng.choice(["paid", "sent", "open"])
    return f"status={status};total={rng.randrange(10**5)};ref={rng.getrandbits(88):022x}"


def beach(*words: str) -> Command:
    return [BEACH, "--db", "store", *words]


def sqlite(*statements: str) -> Command:
    return [SQLITE, "-tabs", "store.db", *statements]


def sqlite_import(name: str) -> Command:
    """This import is more than twice as fast as a plain `.import` into the table."""
    return sqlite(
        "pragma cache_size = -262144",
        "pragma temp_store = memory",
        "create table if not exists kv (k text primary key, v text) without rowid",
        "create temp table unsorted (k, v)",
        f".import --csv --skip 1 {name} unsorted",
        "replace into kv select * from unsorted order by k",
    )


def run(command: Command) -> tuple[float, bytes]:
    """Returns the milliseconds that a command takes, and its output."""
    with tempfile.TemporaryFile() as output, tempfile.TemporaryFile() as errors:
        actions = [(os.POSIX_SPAWN_DUP2, output.fileno(), 1), (os.POSIX_SPAWN_DUP2, errors.fileno(), 2)]
        start = time.perf_counter()
        _, status = os.waitpid(os.posix_spawn(command[0], command, os.environ, file_actions=actions), 0)
        elapsed = time.perf_counter() - start
        errors.seek(0)
        if status != 0:
            sys.exit(f"{command} failed: {errors.read().decode()}")
        output.seek(0)
        return elapsed * 1000, output.read()


def compare(name: str, count: int, prepare: Callable[[], tuple[Command, Command]]) -> None:
    """Times `count` pairs of commands, and prints a row of the table."""
    times: tuple[list[float], list[float]] = [], []
    for index in range(count):
        commands, outputs = prepare(), set()
        for side in (index % 2, 1 - index % 2):
            elapsed, output = run(commands[side])
            times[side].append(elapsed)
            outputs.add(output)
        if len(outputs) != 1:
            sys.exit(f"the outputs differ: {commands}")
    ours, theirs = map(statistics.median, times)
    digits = 2 if max(ours, theirs) < 100 else 0
    print(f"| {name} | {ours:,.{digits}f} ms | {theirs:,.{digits}f} ms | {theirs / ours:.2f} |", flush=True)


@contextlib.contextmanager
def server() -> Iterator[None]:
    """Serves the store, and stops the server cleanly afterwards."""
    with subprocess.Popen(beach("serve", "--listen", "127.0.0.1:0"), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            while not any(path.is_socket() for path in Path("store").iterdir()):
                if process.poll() is not None:
                    sys.exit("the server did not start")
                time.sleep(0.05)
            yield
        finally:
            process.send_signal(signal.SIGTERM)


def write_rows(name: str, numbers: list[int], rng: random.Random) -> None:
    with open(name, "w") as file:
        file.write("k,v\n")
        file.writelines(f"{key(number)},{value(rng)}\n" for number in numbers)


def measure(rows: int, rounds: int) -> None:
    rng, short = random.Random(1), rounds * REPEATS
    write_rows("rows.csv", rng.sample(range(rows), rows), rng)
    write_rows("more.csv", rng.sample(range(rows), min(rows, SERVER_WRITES)), rng)

    def load(name: str) -> Command:
        return beach("load", "--key", "k", "--value", "v", name)

    def fresh_import() -> tuple[Command, Command]:
        shutil.rmtree("store", ignore_errors=True)
        Path("store.db").unlink(missing_ok=True)
        return load("rows.csv"), sqlite_import("rows.csv")

    def get() -> tuple[Command, Command]:
        wanted = key(rng.randrange(rows))
        return beach("get", wanted), sqlite(f"select v from kv where k = '{wanted}'")

    def scan() -> tuple[Command, Command]:
        first = key(rng.randrange(rows))
        query = f"select k, v from kv where k >= '{first}' order by k limit 20"
        return beach("scan", "--from", first, "--limit", "20"), sqlite(query)

    def put() -> tuple[Command, Command]:
        wanted, new = key(rng.randrange(rows)), value(rng)
        return beach("put", wanted, new), sqlite(f"replace into kv values ('{wanted}', '{new}')")

    def get_between_puts() -> tuple[Command, Command]:
        """Lets the WAL go through all its sizes, so that the figure does not depend on where the loop ended."""
        for _ in range(max(1, PUTS // short)):
            for command in put():
                run(command)
        return get()

    print("| Command | `beach` | `sqlite3` | Ratio |\n|---|---|---|---|")
    compare("import", rounds, fresh_import)
    compare("get after the import", short, get)
    run(beach("flush"))
    compare("get after a flush", short, get)
    compare("scan of 20 keys", short, scan)
    compare(f"durable put, in a loop of {PUTS:,}", PUTS, put)
    compare("get after those puts", short, get_between_puts)
    compare("export with `scan`", rounds, lambda: (beach("scan"), sqlite("select k, v from kv order by k")))
    with server():
        run(load("more.csv"))
        run(sqlite_import("more.csv"))
        compare(f"get beside a server that took {SERVER_WRITES:,} writes", short, get)
        compare("scan of 20 keys beside that server", short, scan)
    compare("get after that server stopped cleanly", short, get)


def main() -> None:
    rows = int(sys.argv[1]) if len(sys.argv) > 1 else 500_000
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 5
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        measure(rows, rounds)


if __name__ == "__main__":
    main()
