#!/usr/bin/env python3
"""Compares `beach` with `sqlite3` as a shell script uses them: one process for each command.

usage: benches/shell.py [ROWS [ROUNDS]]     (500,000 rows and 5 rounds by default)

Needs `sqlite3`, and two builds of `beach`: the ordinary one of `cargo build --release`, and the static one of
`.ci/release --programs`. BEACH and BEACH_STATIC can name other files. Each build has its own store.

SQLite has a WITHOUT ROWID table and its default journal, because its WAL is slower for a single write. Its import sorts
the rows first, and has as much memory as `beach`. The programs take turns, their outputs must be equal, and each figure
is a median. A ratio above 1 means that `beach` is faster.
"""

import contextlib
import itertools
import os
import platform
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
from typing import NamedTuple

TARGET = Path(__file__).parent.parent / "target"
STATIC_TARGET = TARGET / f"{platform.machine()}-unknown-linux-gnu"
# The program of each build, by the name of its store.
BUILDS = {
    "ordinary": str(Path(os.environ.get("BEACH", TARGET / "release/beach")).resolve()),
    "static": str(Path(os.environ.get("BEACH_STATIC", STATIC_TARGET / "release/beach")).resolve()),
}
SQLITE = shutil.which("sqlite3") or sys.exit("sqlite3 is not installed")
# How often a short command runs in each round.
REPEATS = 60
PUTS = 1000
SERVER_WRITES = 200_000

Command = list[str]


class Task(NamedTuple):
    """The same work for both programs."""

    # The arguments of `beach`, in which STORE stands for the build's store.
    beach_words: list[str]
    sqlite_command: Command
    # Whether both programs print the same text.
    has_same_output: bool = True


def key(number: int) -> str:
    return f"tenant/acme/orders/{number:08d}"


def value(rng: random.Random) -> str:
    status = rng.choice(["paid", "sent", "open"])
    return f"status={status};total={rng.randrange(10**5)};ref={rng.getrandbits(88):022x}"


def on_store(*words: str) -> list[str]:
    return ["--db", "STORE", *words]


def beach(store: str, words: list[str]) -> Command:
    return [BUILDS[store], *(word.replace("STORE", store) for word in words)]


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


def commands_of(task: Task) -> dict[str, Command]:
    commands = {store: beach(store, task.beach_words) for store in BUILDS}
    commands["sqlite3"] = task.sqlite_command
    return commands


def run_untimed(task: Task) -> None:
    for command in commands_of(task).values():
        run(command)


def compare(name: str, count: int, prepare: Callable[[], Task]) -> None:
    """Times `count` tasks with each program, and prints a row of the table."""
    programs = [*BUILDS, "sqlite3"]
    times: dict[str, list[float]] = {program: [] for program in programs}
    orders = itertools.cycle(itertools.permutations(programs))
    for order in itertools.islice(orders, count):
        task = prepare()
        commands = commands_of(task)
        outputs = set()
        for program in order:
            elapsed, output = run(commands[program])
            times[program].append(elapsed)
            outputs.add(output)
        if task.has_same_output and len(outputs) != 1:
            sys.exit(f"the outputs differ: {commands}")

    theirs = statistics.median(times["sqlite3"])
    digits = 2 if theirs < 100 else 0
    cells = [name, f"{theirs:,.{digits}f} ms"]
    for store in BUILDS:
        ours = statistics.median(times[store])
        cells.append(f"{ours:,.{digits}f} ms ({theirs / ours:.2f})")
    print(f"| {' | '.join(cells)} |", flush=True)


@contextlib.contextmanager
def server(store: str) -> Iterator[None]:
    """Serves a store, and stops the server cleanly afterwards."""
    command = beach(store, on_store("serve", "--listen", "127.0.0.1:0"))
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            while not any(path.is_socket() for path in Path(store).iterdir()):
                if process.poll() is not None:
                    sys.exit("the server did not start")
                time.sleep(0.05)
            yield
        finally:
            process.send_signal(signal.SIGTERM)


def evict(program: str) -> None:
    """Drops a program from the page cache, so that it is loaded as after a reboot.

    A file that `cp` has just written may be cached in larger pieces. It then starts a fifth faster, but only for a while.
    """
    with open(program, "rb") as file:
        os.fsync(file.fileno())
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def write_rows(name: str, numbers: list[int], rng: random.Random) -> None:
    with open(name, "w") as file:
        file.write("k,v\n")
        file.writelines(f"{key(number)},{value(rng)}\n" for number in numbers)


def measure(rows: int, rounds: int) -> None:
    rng, short = random.Random(1), rounds * REPEATS
    write_rows("rows.csv", rng.sample(range(rows), rows), rng)
    write_rows("more.csv", rng.sample(range(rows), min(rows, SERVER_WRITES)), rng)

    def load(name: str) -> Task:
        return Task(on_store("load", "--key", "k", "--value", "v", name), sqlite_import(name))

    def fresh_import() -> Task:
        for store in BUILDS:
            shutil.rmtree(store, ignore_errors=True)
        Path("store.db").unlink(missing_ok=True)
        return load("rows.csv")

    def get() -> Task:
        wanted = key(rng.randrange(rows))
        query = f"select v from kv where k = '{wanted}'"
        return Task(on_store("get", wanted), sqlite(query))

    def exists() -> Task:
        wanted = key(rng.randrange(rows))
        query = f"select 1 from kv where k = '{wanted}'"
        return Task(on_store("exists", wanted), sqlite(query), has_same_output=False)

    def scan() -> Task:
        first = key(rng.randrange(rows))
        query = f"select k, v from kv where k >= '{first}' order by k limit 20"
        return Task(on_store("scan", "--from", first, "--limit", "20"), sqlite(query))

    def export() -> Task:
        return Task(on_store("scan"), sqlite("select k, v from kv order by k"))

    def put() -> Task:
        wanted = key(rng.randrange(rows))
        new = value(rng)
        return Task(on_store("put", wanted, new), sqlite(f"replace into kv values ('{wanted}', '{new}')"))

    def incr() -> Task:
        statement = "insert into kv values ('count', 1) on conflict do update set v = v + 1 returning v"
        return Task(on_store("incr", "count"), sqlite(statement))

    def delete() -> Task:
        """Deletes a key that was just written, so that the gets of later rows find all their keys."""
        run_untimed(Task(on_store("put", "lock", "1"), sqlite("insert into kv values ('lock', '1')")))
        return Task(on_store("del", "lock"), sqlite("delete from kv where k = 'lock'"))

    def get_between_puts() -> Task:
        """Lets the WAL go through all its sizes, so that the figure does not depend on where the loop ended."""
        for _ in range(max(1, PUTS // short)):
            run_untimed(put())
        return get()

    print("| Command | `sqlite3` | `beach` from `cargo install` | `beach` from a release file |\n|---|---|---|---|")
    compare("import", rounds, fresh_import)
    compare("get after the import", short, get)
    for store in BUILDS:
        run(beach(store, on_store("flush")))
    compare("get after a flush", short, get)
    compare("`exists`", short, exists)
    compare("scan of 20 keys", short, scan)

    compare(f"durable put, in a loop of {PUTS:,}", PUTS, put)
    compare("durable `incr`", short, incr)
    compare("durable `del`", short, delete)
    compare("get after those writes", short, get_between_puts)
    compare("export with `scan`", rounds, export)

    with server("ordinary"), server("static"):
        run_untimed(load("more.csv"))
        compare(f"get beside a server that took {SERVER_WRITES:,} writes", short, get)
        compare("scan of 20 keys beside that server", short, scan)
    compare("get after that server stopped cleanly", short, get)


def main() -> None:
    rows = int(sys.argv[1]) if len(sys.argv) > 1 else 500_000
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 5
    for program in [*BUILDS.values(), SQLITE]:
        evict(program)
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        measure(rows, rounds)


if __name__ == "__main__":
    main()
