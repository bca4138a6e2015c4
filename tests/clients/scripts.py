"""Libraries that send Lua, through a crash: scripts.py PORT. After the line "kill", a line comes in once the server is back."""

import sys
from concurrent.futures import ThreadPoolExecutor

import limits
import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry

PORT = int(sys.argv[1])
PATIENT = {"retry": Retry(ConstantBackoff(0.02), 3000)}
WORKERS = 4


def crash():
    print("kill", flush=True)
    sys.stdin.readline()


def together(work):
    with ThreadPoolExecutor(WORKERS) as pool:
        for worker in [pool.submit(work) for _ in range(WORKERS)]:
            worker.result()


def lock():
    """Tickets are sold under a lock. The server dies while one seller has it and the others ask for it."""
    client = redis.Redis(port=PORT, **PATIENT)

    def sell():
        for _ in range(25):
            with client.lock("till", timeout=600, sleep=0.002) as held:
                sold = int(client.get("sold") or 0)
                if sold == 40:
                    crash()
                    assert held.owned() and not client.lock("till").acquire(blocking=False)
                    assert held.extend(600) and client.ttl("till") > 600 and held.reacquire()
                client.set("sold", sold + 1)

    together(sell)
    assert client.get("sold") == b"100" and not client.exists("till")


def rate_limits():
    """A crash gives nobody more than the limit. A request whose answer was lost may count twice."""
    storage = limits.storage.storage_from_string(f"redis://127.0.0.1:{PORT}", **PATIENT)
    limit = limits.parse("100/hour")
    for strategy in (limits.strategies.FixedWindowRateLimiter, limits.strategies.SlidingWindowCounterRateLimiter):
        limiter, allowed, turns = strategy(storage), [], iter(range(1000))

        def ask():
            while limiter.hit(limit, "ada"):
                allowed.append(1)
                if next(turns) == 40:
                    crash()

        together(ask)
        assert 100 - WORKERS < len(allowed) <= 100, len(allowed)
        assert limiter.get_window_stats(limit, "ada").remaining == 0 and limiter.test(limit, "bob")
        assert storage.reset() == 1 and limiter.test(limit, "ada")


for part in (lock, rate_limits):
    part()
    print("ok:", part.__name__)
