#!/usr/bin/env python3
"""Compares the verdicts of `beach check` and `beach scan` with those of LevelDB or RocksDB itself.

usage: tests/verdicts.py leveldb|rocksdb [--is-installed]

The engine's shared library writes small stores. The script cuts, extends, removes and corrupts each of
their files in turn, and lets both the engine and `beach` read a copy. It prints every disagreement that
docs/other-databases.md does not explain, and then exits with 1. It needs `beach` on PATH.
"""

import collections
import ctypes
import ctypes.util
import json
import random
import shutil
import struct
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

Pairs = dict[tuple[str, str], str]
CORRUPT = 3


class EngineError(Exception):
    """The engine has refused a store, or a read."""


class Store:
    """An open store of the engine. The two engines' C interfaces differ only in their prefix."""

    def __init__(self, engine: str, path: Path, families: list[str], create: bool) -> None:
        self.engine = engine
        self.library = ctypes.CDLL(ctypes.util.find_library(engine))
        options = self.call("options_create")
        self.call("options_set_create_if_missing", options, create)
        self.handles: dict[str, list[ctypes.c_void_p]] = {"default": []}
        self.suffix = ""
        if engine == "leveldb":
            self.db = self.checked("open", options, bytes(path))
            return

        self.call("options_set_create_missing_column_families", options, create)
        count = len(families)
        names = (ctypes.c_char_p * count)(*[name.encode() for name in families])
        each_options = (ctypes.c_void_p * count)(*[options] * count)
        handles = (ctypes.c_void_p * count)()
        self.db = self.checked("open_column_families", options, bytes(path), count, names, each_options, handles)
        self.handles = {name: [ctypes.c_void_p(handles[index])] for index, name in enumerate(families)}
        self.suffix = "_cf"

    def call(self, name: str, *arguments: object) -> ctypes.c_void_p:
        function = getattr(self.library, f"{self.engine}_{name}")
        function.restype = ctypes.c_ubyte if name == "iter_valid" else ctypes.c_void_p
        return ctypes.c_void_p(function(*[ctypes.c_size_t(it) if isinstance(it, int) else it for it in arguments]))

    def checked(self, name: str, *arguments: object) -> ctypes.c_void_p:
        error = ctypes.c_char_p()
        result = self.call(name, *arguments, ctypes.byref(error))
        if error.value:
            raise EngineError(error.value.decode(errors="replace"))
        return result

    def put(self, family: str, key: bytes, value: bytes) -> None:
        options = self.call("writeoptions_create")
        self.checked(f"put{self.suffix}", self.db, options, *self.handles[family], key, len(key), value, len(value))

    def flush(self, family: str) -> None:
        if self.engine == "leveldb":
            self.call("compact_range", self.db, None, 0, None, 0)
        else:
            self.checked("flush_cf", self.db, self.call("flushoptions_create"), *self.handles[family])

    def text(self, name: str, iterator: ctypes.c_void_p) -> str:
        size = ctypes.c_size_t()
        start = self.call(name, iterator, ctypes.byref(size))
        return ctypes.string_at(start, size.value).decode(errors="replace")

    def pairs(self) -> Pairs:
        options = self.call("readoptions_create")
        self.call("readoptions_set_verify_checksums", options, True)
        found = {}
        for family, handle in self.handles.items():
            iterator = self.call(f"create_iterator{self.suffix}", self.db, options, *handle)
            self.call("iter_seek_to_first", iterator)
            while self.call("iter_valid", iterator):
                found[family, self.text("iter_key", iterator)] = self.text("iter_value", iterator)
                self.call("iter_next", iterator)
            try:
                self.checked("iter_get_error", iterator)
            finally:
                self.call("iter_destroy", iterator)
        return found

    def close(self) -> None:
        for handle in self.handles.values():
            if handle:
                self.call("column_family_handle_destroy", *handle)
        self.call("close", self.db)


def write_store(engine: str, path: Path, families: list[str]) -> Pairs:
    """Writes two SSTables and a WAL. A second column family is never flushed, which keeps older WALs live."""
    generator = random.Random(1)
    store = Store(engine, path, families, create=True)
    for part in range(3):
        if part > 0:
            store.flush("default")
        for number in range(60):
            for family in families:
                store.put(family, b"key%d-%02d" % (part, number), generator.randbytes(60).hex().encode())
    pairs = store.pairs()
    store.close()
    return pairs


def record_ends(content: bytes) -> list[int]:
    """Returns the offsets between the records of a WAL or a manifest that is smaller than a block."""
    ends = [0]
    while ends[-1] < len(content):
        ends.append(ends[-1] + 7 + struct.unpack_from("<H", content, ends[-1] + 4)[0])
    return ends


def changes(name: str, content: bytes) -> Iterator[tuple[str, bytes | None]]:
    """Yields the description and the result of each change to a file."""
    size = len(content)
    yield "remove", None
    yield "extend with zeros", content + bytes(100)
    yield "extend with noise", content + random.Random(2).randbytes(100)
    if size == 0:
        return
    yield "cut everything", b""
    if name.startswith(("LOG", "OPTIONS")):
        return

    for offset in [3, size // 2 + 1, size - 1]:
        yield f"cut inside at {offset}", content[:offset]
    if name.endswith(".log") or name.startswith("MANIFEST"):
        for offset in record_ends(content)[1:-1][-3:]:
            yield f"cut between records at {offset}", content[:offset]
    for offset in sorted({0, 5, size // 3, size * 9 // 10, max(size - 70, 0), size - 3}):
        yield f"flip a bit at {offset}", content[:offset] + bytes([content[offset] ^ 0x40]) + content[offset + 1 :]
        yield f"zero 16 bytes at {offset}", (content[:offset] + bytes(16) + content[offset + 16 :])[:size]


@dataclass
class Trial:
    file: str
    change: str
    is_newest_wal: bool
    written: Pairs
    # The engine's listing, or its error.
    engine: Pairs | str
    check_status: int
    scan_status: int
    scanned: Pairs


def judge(trial: Trial) -> str:
    """Returns the kind of a trial's outcome. A disagreement without an explanation begins with WRONG."""
    if trial.check_status == 0 and trial.scan_status != 0:
        return "WRONG: check passes, but scan fails"
    loses_whole_records = trial.change.startswith(("remove", "cut everything", "cut between"))
    if trial.check_status == 0 and trial.file.endswith(".log") and not trial.is_newest_wal and loses_whole_records:
        return "the loss of whole records from an older WAL looks like writes without a WAL"
    if trial.scan_status == 0 and trial.scanned not in (trial.written, trial.engine):
        return "WRONG: scan silently lists other keys than the engine"
    if trial.check_status not in (0, CORRUPT):
        return "WRONG: check gives no verdict"

    if trial.engine == trial.written:
        if trial.check_status == 0:
            return "both read everything"
        return "WRONG: check fails an unchanged store" if trial.change == "none" else "only check sees harmless corruption"
    if trial.check_status == CORRUPT:
        return "both see corruption"
    if isinstance(trial.engine, str):
        return "WRONG: the engine refuses a store that check passes"
    if trial.is_newest_wal and trial.change.startswith("cut"):
        return "both drop a torn tail"
    return "WRONG: the engine drops keys, but check passes"


def beach(path: Path, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(["beach", "--db", path, *words], capture_output=True, text=True, timeout=120, check=False)


def scan(path: Path, families: list[str]) -> tuple[int, Pairs]:
    status = 0
    pairs = {}
    for family in families:
        listing = beach(path, "scan", "--json", "--keyspace", family)
        status = max(status, listing.returncode)
        for entry in map(json.loads, listing.stdout.splitlines()):
            if "key" in entry:
                pairs[family, entry["key"]] = entry.get("value")
    return status, pairs


def read_with_engine(engine: str, path: Path, families: list[str]) -> Pairs | str:
    try:
        store = Store(engine, path, families, create=False)
        try:
            return store.pairs()
        finally:
            store.close()
    except EngineError as error:
        return str(error)


def trials(engine: str, families: list[str], home: Path) -> Iterator[Trial]:
    original = home / "original"
    copy = home / "copy"
    written = write_store(engine, original, families)
    newest_wal = max(original.glob("*.log"))

    for file in sorted(original.iterdir()):
        intact = file.read_bytes()
        control = [("none", intact)] if file == newest_wal else []
        for change, content in [*control, *changes(file.name, intact)]:
            shutil.copytree(original, copy)
            (copy / file.name).unlink()
            if content is not None:
                (copy / file.name).write_bytes(content)

            # The engine reads last, because it changes the store.
            check_status = beach(copy, "check").returncode
            scan_status, scanned = scan(copy, families)
            listed = read_with_engine(engine, copy, families)
            yield Trial(file.name, change, file == newest_wal, written, listed, check_status, scan_status, scanned)
            shutil.rmtree(copy)


def main() -> int:
    engine = sys.argv[1]
    if "--is-installed" in sys.argv:
        return 0 if ctypes.util.find_library(engine) else 1

    outcomes: collections.Counter[str] = collections.Counter()
    for families in [["default"]] if engine == "leveldb" else [["default"], ["default", "unflushed"]]:
        with tempfile.TemporaryDirectory() as home:
            for trial in trials(engine, families, Path(home)):
                outcome = judge(trial)
                outcomes[outcome] += 1
                if outcome.startswith("WRONG"):
                    found = trial.engine if isinstance(trial.engine, str) else f"{len(trial.engine)} keys"
                    print(f"{outcome}: {trial.file}, {trial.change}, in a store of {len(trial.written)} keys")
                    print(f"  check: {trial.check_status}; scan: {trial.scan_status}, {len(trial.scanned)} keys; {engine}: {found}")

    for outcome, count in outcomes.most_common():
        print(f"{count:4} {outcome}")
    return int(any(outcome.startswith("WRONG") for outcome in outcomes))


if __name__ == "__main__":
    sys.exit(main())
