"""Adds up 1 to 12 over a connection that loses answers: counting.py WAY PORT HTTP_PORT."""

import http.client
import json
import pathlib
import sys

import redis

manual = (pathlib.Path(__file__).parents[2] / "docs/server/recipes.md").read_text()
exec(manual.split("## Counting exactly once")[1].split("```python")[1].split("```")[0])


def plainly(client, offset, amount):
    client.pipeline().incrby("total", amount).set("offset", offset + 1).execute()


def over_http(_, offset, amount):
    batch = [
        {"op": "expect", "key": "offset", "value": str(offset)},
        {"op": "incr", "key": "total", "by": amount},
        {"op": "put", "key": "offset", "value": str(offset + 1)},
    ]
    while True:
        try:
            connection = http.client.HTTPConnection("127.0.0.1", int(sys.argv[3]))
            connection.request("POST", "/v1/batch", "\n".join(map(json.dumps, batch)))
            assert connection.getresponse().status in (200, 412)
            return
        except ConnectionError:
            pass


client = redis.Redis("127.0.0.1", int(sys.argv[2]))
while (offset := int(client.get("offset"))) < 12:
    try:
        globals()[sys.argv[1]](client, offset, offset + 1)
    except redis.exceptions.ExecAbortError:
        pass  # The first try has counted it.
