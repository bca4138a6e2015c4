#!/usr/bin/env python3
"""Runs the campaigns, and keeps what each of them said.

usage: tests/evidence.py run [NAME...]     run these (default: all) and keep the results
       tests/evidence.py list              name what can be run, with the date and the commit of its record

`run` builds what it needs, and replaces the record of each name in tests/evidence.json (date, commit, command,
seconds, status, and what was printed in the end). A run that fails is recorded as
failed, and the exit status is 1. All of them take several hours on two cores; `fuzz` needs
cargo-fuzz, `syscalls` strace, `examples` SQLite, Redis, PostgreSQL and Git, `cluster` and `wine` root, and
`large` 15 GB beside the build.

Each call takes new seeds, unless FIRST_SEED is set. A run prints the command that repeats it.
CRASH_LAB_DIR is where stores are put; /dev/shm, if it is there, is fast.
"""

import base64
import datetime
import json
import os
import random
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

ROOT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
RECORDS = os.path.join(ROOT, "tests", "evidence.json")
# A record can name a commit only if these paths have no uncommitted changes.
SOURCES = ["src", "Cargo.toml", "Cargo.lock"]
FIRST_SEED = int(os.environ.get("FIRST_SEED") or random.randrange(1, 10**9))
RELEASE = "target/release/beach-crash"
# Only development builds have failpoints and know where their sources are.
DEVELOPMENT = "cargo run --bin beach-crash --"
OPTIMIZED_DEVELOPMENT = "cargo run --features full-tests --config tests/optimized.toml --bin beach-crash --"
FUZZ_DIR = ["--fuzz-dir", "fuzz/.package"]
FUZZ_SECONDS = int(os.environ.get("FUZZ_SECONDS", "60"))
# The targets that read whole files and stores first get this number of inputs, in a build without the costly checks.
FUZZ_INPUTS = 50_000
SLOW_TARGETS = ("archive", "foreign_file", "foreign_store", "log", "manifest", "store", "table")
FAST_BUILD = [
    *("--sanitizer", "none", "--no-trace-compares", "--no-default-features"),
    *("--codegen-units", "4", "--target-dir", "fuzz/.package/target/plain"),
]


def output_of(words, env=None):
    """Status and output of a command; its errors go where ours go."""
    done = subprocess.run(
        words, cwd=ROOT, env={**os.environ, **(env or {})}, stdout=subprocess.PIPE, text=True
    )
    return done.returncode, done.stdout


def target_dir():
    meta = ["cargo", "metadata", "--no-deps", "--format-version", "1"]
    return json.loads(output_of(meta)[1])["target_directory"]


def objects(text):
    return [json.loads(line) for line in text.splitlines() if line.startswith("{")]


# Campaigns that need a place for stores.
WITH_STORE = ("run", "bank", "server", "cluster")

# What is run. Each takes the words that a person would type, and gives status and what was found.


def campaign(*words, program=RELEASE):
    """A campaign of beach-crash: the summary, and the rows before it."""
    if words[0] != "mutants":
        words += ("--seed", str(FIRST_SEED))

    def run(_):
        scratch = tempfile.mkdtemp(dir=os.environ.get("CRASH_LAB_DIR", shm()))
        place = ["--dir", os.path.join(scratch, "store")] if words[0] in WITH_STORE else []
        if words[0] not in (*WITH_STORE, "crowd", "mutants"):
            place = ["--artifacts", scratch]
        start = [os.path.join(target_dir(), "release", "beach-crash")] if program == RELEASE else program.split()
        status, text = output_of([*start, *words, *place, "--json", "-q"])
        if status == 0:
            shutil.rmtree(scratch, ignore_errors=True)
        found = objects(text)
        kept = [row for row in found if row["t"] in ("damage", "place", "mutant")]
        for row in kept:
            row.pop("said", None)
        last = found[-1] if found and found[-1]["t"] == "summary" else {}
        return status, {"summary": last, "rows": kept}

    shown = [program, *words] + (["--dir DIR"] if words[0] in WITH_STORE else [])
    return {"command": " ".join(shown), "build": program == RELEASE, "run": run}


LARGE_STORE_BYTES = 3_500_000_000
LARGE_VALUE_SIZE = 1000


def fill_large_store(beach: str, store: str) -> None:
    """Loads random keys and values, so that the SSTables overlap and do not compress."""
    generator = random.Random(FIRST_SEED)
    with subprocess.Popen([beach, "-q", "--db", store, "load", "--format", "tsv"], stdin=subprocess.PIPE) as load:
        assert load.stdin is not None
        for _ in range(LARGE_STORE_BYTES // LARGE_VALUE_SIZE):
            value = base64.b64encode(generator.randbytes(LARGE_VALUE_SIZE * 3 // 4))
            load.stdin.write(b"%016x\t%s\n" % (generator.getrandbits(64), value))
    if load.returncode != 0:
        sys.exit("the large store could not be loaded")


def kill_compactions(beach: str, store: str, count: int) -> tuple[int, int]:
    """Kills full compactions at random moments. Returns a status, and how many were still running."""
    generator = random.Random(FIRST_SEED)
    original = store + ".original"
    status, _ = output_of([beach, "-q", "--db", store, "checkpoint", original])
    kills = 0
    for _ in range(count):
        with subprocess.Popen([beach, "-q", "--db", store, "compact"], stdout=subprocess.DEVNULL) as compaction:
            time.sleep(generator.uniform(0.05, 1.5))
            compaction.kill()
        kills += compaction.returncode == -signal.SIGKILL
        status = status or max(compaction.returncode, 0)
        status = status or output_of([beach, "-q", "check", store])[0]
        status = status or output_of([beach, "-q", "diff", original, store])[0]
    return status, kills


def large_store(_: str) -> tuple[int, dict]:
    """Kills writers and compactions in a store of over 3 GB, on the file system of the build."""
    beach = os.path.join(target_dir(), "release", "beach")
    with tempfile.TemporaryDirectory(dir=target_dir()) as scratch:
        store = os.path.join(scratch, "large")
        fill_large_store(beach, store)
        size = sum(entry.stat().st_size for entry in os.scandir(store) if entry.name.endswith(".sst"))

        words = ["run", "--db", store, "--dir", os.path.join(scratch, "tested"), "--cycles", "100"]
        status, text = output_of([f"{beach}-crash", *words, "--seed", str(FIRST_SEED), "--json", "-q"])
        if status != 0:
            return status, {"summary": {}}
        summary = objects(text)[-1]

        status, compaction_kills = kill_compactions(beach, store, 10)
    if size < 3_000_000_000 or compaction_kills == 0:
        print(f"this run proves nothing: {size} bytes, {compaction_kills} killed compactions")
        status = status or 1
    return status, {"summary": {**summary, "megabytes": size // 10**6, "compaction_kills": compaction_kills}}


def shm():
    return "/dev/shm" if os.path.isdir("/dev/shm") else None


def script(command, pattern, names, env=None, build=False):
    """Any other command; the last match of a pattern gives the figures, in the order of the names."""

    def run(_):
        words = ["python3", *command.split()] if command.startswith("tests/") else command.split()
        if build:
            words += ["--beach", os.path.join(target_dir(), "release", "beach")]
            words += ["--dir", shm()] if shm() else []
        status, text = output_of(words, env)
        sys.stdout.write(text[-2000:] if status == 0 else text)
        matches = re.findall(pattern, text)
        if not matches:
            return status or 1, {"summary": {}}
        figures = matches[-1] if isinstance(matches[-1], tuple) else (matches[-1],)
        return status, {"summary": {name: int(value) for name, value in zip(names, figures)}}

    prefix = "".join(f"{name}={value} " for name, value in (env or {}).items())
    return {"command": prefix + command, "build": build, "run": run}


# A filter that matches no test must not count as a clean run.
PASSED = r"test result: ok\. ([1-9]\d*) passed; (\d+) failed"


def fuzz_limits(target: str) -> list[str]:
    """Returns the limits on the size of an input and of an allocation, as fuzz/README.md states them."""
    length = 20000 if target in ("foreign_file", "foreign_store") else 4096
    megabytes = 512 if target.startswith("foreign_") else 64
    return [f"-max_len={length}", f"-malloc_limit_mb={megabytes}"]


def run_fuzzer(target: str, build: list[str], found: str, end: str) -> tuple[int, int]:
    """Fuzzes a target until the flag `end` stops it. Returns its inputs and edges, or zeros after a crash."""
    words = ["cargo", "fuzz", "run", *FUZZ_DIR, *build, target, found, f"fuzz/corpus/{target}"]
    # With thousands of edges, libFuzzer's default schedule and its naming of functions would take most of the time.
    flags = [end, f"-seed={FIRST_SEED}", "-timeout=20", "-entropic=0", "-print_funcs=0", *fuzz_limits(target)]
    env = {**os.environ, "RUSTC_BOOTSTRAP": "1"}
    done = subprocess.run(
        [*words, "--", *flags], cwd=ROOT, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    last = re.search(r"#(\d+)\s+DONE\s+cov: (\d+)", done.stdout)
    if done.returncode != 0 or not last:
        sys.stdout.write(done.stdout[-3000:])
        return 0, 0
    return int(last[1]), int(last[2])


def fuzz_target(name: str) -> dict:
    """Fuzzes one target, and returns its row of the table."""
    row: dict = {"target": name}
    with tempfile.TemporaryDirectory() as found:
        if name in SLOW_TARGETS:
            row["fast_runs"], _ = run_fuzzer(name, FAST_BUILD, found, f"-runs={FUZZ_INPUTS}")
        # This run first repeats every input that added coverage in the fast build.
        row["runs"], row["edges"] = run_fuzzer(name, [], found, f"-max_total_time={FUZZ_SECONDS}")
    print(row, flush=True)
    return row


def fuzz(_):
    names = output_of(["cargo", "fuzz", "list", *FUZZ_DIR])[1].split()
    if not names:
        sys.exit("cargo-fuzz listed no target; install it with: cargo install --locked cargo-fuzz")
    # A fuzzer uses one processor. The slow targets start first, so that none of them runs alone at the end.
    names.sort(key=lambda name: name not in SLOW_TARGETS)
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        rows = sorted(pool.map(fuzz_target, names), key=lambda row: row["target"])

    failed = sum(0 in row.values() for row in rows)
    runs = sum(row["runs"] + row.get("fast_runs", 0) for row in rows)
    return (1 if failed else 0), {"summary": {"targets": len(rows), "runs": runs, "crashes": failed}, "rows": rows}


def sameness_with_seed(seed: str) -> dict:
    return script(
        "cargo test-full --test it server::sameness::replies_match_redis -- --nocapture",
        r"compared (\d+) commands",
        ("commands",),
        {"BEACH_COMPARED": "1000000", "BEACH_SEED": seed},
    )


def sameness(name: str) -> tuple[int, dict]:
    """Compares the server with Redis in ten parts, because a test kills its servers after 20 minutes."""
    commands = 0
    for seed in range(FIRST_SEED, FIRST_SEED + 10):
        status, result = sameness_with_seed(str(seed))["run"](name)
        if status != 0:
            return status, result
        commands += result["summary"]["commands"]
    return 0, {"summary": {"commands": commands}}


RUNS = {
    "power": campaign("power", "--profile", "full"),
    "faults": campaign("faults", "--profile", "full"),
    "damage": campaign("damage", "--profile", "full"),
    "bits": campaign("damage", "--every-bit", "--profile", "full"),
    "repair": campaign("repair", "--profile", "full"),
    "variants": campaign("variants", "--profile", "full"),
    "mixed": campaign("mixed", "--duration", "180"),
    "crowd": campaign("crowd", "--profile", "full"),
    "run": campaign("run", "--profile", "full"),
    "failpoints": campaign("run", "--profile", "full", "--failpoints", program=OPTIMIZED_DEVELOPMENT),
    "large": {"command": f"FIRST_SEED={FIRST_SEED} tests/evidence.py run large", "build": True, "run": large_store},
    "bank": campaign("bank", "--profile", "full"),
    "server": campaign("server", "--cycles", "3000"),
    "cluster": campaign("cluster", "--servers", "5", "--networks", "--duration", "3600"),
    "simulation": script(
        "cargo test-full --lib cluster::simulation",
        PASSED,
        ("tests", "failed"),
        {"FIRST_SEED": str(FIRST_SEED), "SEEDS": "2000"},
    ),
    "sameness": {"command": sameness_with_seed("SEED")["command"], "build": False, "run": sameness},
    "mutants": campaign("mutants", program=DEVELOPMENT),
    "syscalls": script(
        "tests/kill_at_every_syscall.py",
        r"(\d+) kills at system calls, (\d+) not reached, (\d+) broken promises",
        ("kills", "not_reached", "violations"),
        build=True,
    ),
    "jobs": script(
        "cargo test --test it generated_jobs:: -- --ignored --nocapture",
        r"(\d+) jobs, of which (\d+) are faulty",
        ("jobs", "faulty"),
        {"BEACH_JOBS": f"{FIRST_SEED}..{FIRST_SEED + 300}", "BEACH_JOB_PAUSE": "3"},
    ),
    "routes": script(
        "cargo test --test it cluster::routes -- --ignored --nocapture",
        r"(\d+) commands, of which (\d+) succeeded",
        ("commands", "succeeded"),
        {"BEACH_ROUTES": f"{FIRST_SEED}..{FIRST_SEED + 80}"},
    ),
    "examples": script(
        "cargo test --test it real_programs::the_example_scripts -- --ignored --nocapture",
        r"(\d+) verdicts agree with the manual",
        ("verdicts",),
    ),
    "flips": script(
        "cargo test-full --test it inspect::check::campaign -- --nocapture",
        r"(\d+) flipped bits in (\d+) bytes of (\d+) files",
        ("flips", "bytes", "files"),
    ),
    "hostile": script(
        "cargo test-full --lib lab::fuzz::",
        PASSED,
        ("tests", "failed"),
        {"BEACH_HOSTILE_CASES": "20000", "BEACH_SEED": str(FIRST_SEED)},
    ),
    "orderings": script("cargo test-full --test engine orderings::", PASSED, ("tests", "failed")),
    "queue": script("cargo test-full --lib queue_tests", PASSED, ("tests", "failed")),
    "fuzz": {"command": "RUSTC_BOOTSTRAP=1 cargo fuzz run TARGET", "build": False, "run": fuzz},
    "asan": script(".ci/asan", PASSED, ("tests", "failed")),
    "wine": script(
        ".ci/wine",
        r"(?s)ok\. ([1-9]\d*) passed.*ok\. ([1-9]\d*) passed.*\n(\d+) stores and (\d+) files give the same dumps",
        ("unit_tests", "integration_tests", "stores", "files"),
    ),
}


def read_records():
    try:
        with open(RECORDS) as file:
            return json.load(file)
    except OSError:
        return {}


def is_current(commit):
    return output_of(["git", "diff", "--quiet", commit, "--", *SOURCES])[0] == 0


def run(names):
    commit = output_of(["git", "rev-parse", "--short=7", "HEAD"])[1].strip()
    if not is_current(commit):
        sys.exit("the sources have uncommitted changes, so a record could not name their commit")
    if any(RUNS[name]["build"] for name in names):
        build = ["cargo", "build", "--release", "--locked"]
        if output_of(build)[0] != 0:
            sys.exit("it does not build")
    failed = []
    for name in names:
        print(f"==> {name}: {RUNS[name]['command']}", flush=True)
        # This comes first, so that a run that hangs can be repeated too.
        print(f"==> to repeat it: FIRST_SEED={FIRST_SEED} tests/evidence.py run {name}", flush=True)
        began = time.monotonic()
        status, result = RUNS[name]["run"](name)
        took = round(time.monotonic() - began)
        records = read_records()
        records[name] = {
            "command": RUNS[name]["command"],
            "date": datetime.date.today().isoformat(),
            "commit": commit,
            "seconds": took,
            "status": status,
            **result,
        }
        with open(RECORDS, "w") as file:
            json.dump(records, file, indent=1, sort_keys=True)
            file.write("\n")
        print(f"==> {name}: status {status} after {took} s", flush=True)
        failed += [name] if status != 0 else []
    if failed:
        print(f"to repeat what failed: FIRST_SEED={FIRST_SEED} tests/evidence.py run {' '.join(failed)}", flush=True)
        sys.exit(f"failed: {', '.join(failed)}")


def main():
    words = sys.argv[1:]
    unknown = [name for name in words[1:] if name not in RUNS]
    if unknown:
        sys.exit(f"there is no run {', '.join(unknown)}; tests/evidence.py list names them")
    if words[:1] == ["run"]:
        run(words[1:] or list(RUNS))
    elif words == ["list"]:
        for name, what in RUNS.items():
            record = read_records().get(name)
            state = f"{record['date']} {record['commit']}" if record else "missing"
            print(f"{name:12}{state:20}{what['command']}")
    else:
        sys.exit(__doc__.strip())


if __name__ == "__main__":
    main()
