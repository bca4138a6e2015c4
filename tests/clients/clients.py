"""Talks to a server as applications in Python do: clients.py PORT. Needs what requirements.txt names."""

import sys
import threading

import redis

PORT = int(sys.argv[1])
URL = f"redis://127.0.0.1:{PORT}"


def pools_and_pipelines():
    for protocol in (2, 3):
        client = redis.Redis(port=PORT, protocol=protocol, decode_responses=True)
        assert client.set("greeting", "hello", ex=100, nx=True) is True
        assert client.set("greeting", "again", nx=True) is None
        assert 0 < client.ttl("greeting") <= 100
        with client.pipeline() as pipeline:
            pipeline.set("count", 1).incr("count").get("count").mget("count", "none")
            assert pipeline.execute() == [True, 2, "2", ["2", None]]
        assert client.getdel("greeting") == "hello"
        client.mset({f"page:{number}": number for number in range(500)})
        assert len(set(client.scan_iter("page:*"))) == 500
        assert client.info("server")["redis_version"] >= "7"
        assert client.client_info()["resp"] == str(protocol)
        assert client.delete(*client.keys("page:*")) == 500


def long_pipelines():
    """As bulk imports do: everything is sent before the first reply is read."""
    client = redis.Redis(port=PORT)
    with client.pipeline(transaction=False) as pipeline:
        for number in range(2_000_000):
            pipeline.set(f"import:{number}", number)
        assert pipeline.execute() == [True] * 2_000_000
    assert client.get("import:1999999") == b"1999999" and len(client.command()) == client.command_count()


def optimistic_locking():
    def count(rounds):
        client = redis.Redis(port=PORT)
        for _ in range(rounds):
            client.transaction(lambda pipe: add(pipe), "tickets")

    def add(pipe):
        sold = int(pipe.get("tickets") or 0)
        pipe.multi()
        pipe.set("tickets", sold + 1)

    threads = [threading.Thread(target=count, args=(100,)) for _ in range(5)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert redis.Redis(port=PORT).get("tickets") == b"500"


def django_cache_and_sessions():
    from django.conf import settings

    backend = "django.core.cache.backends.redis.RedisCache"
    settings.configure(
        CACHES={"default": {"BACKEND": backend, "LOCATION": URL}},
        SESSION_ENGINE="django.contrib.sessions.backends.cache",
        SECRET_KEY="for tests",
    )
    from django.contrib.sessions.backends.cache import SessionStore
    from django.core.cache import cache

    cache.set("front page", {"title": "sand"}, timeout=60)
    assert cache.get("front page") == {"title": "sand"}
    assert cache.add("front page", 1) is False and cache.add("visits", 1) is True
    assert cache.incr("visits", 5) == 6 and cache.touch("visits", 100)
    cache.set_many({"a": 1, "b": 2})
    assert cache.get_many(["a", "b", "c"]) == {"a": 1, "b": 2}
    cache.delete_many(["a", "b"])
    assert cache.get("a") is None
    session = SessionStore()
    session["user"] = "ada"
    session.save()
    assert SessionStore(session.session_key)["user"] == "ada"
    session.delete()
    assert not SessionStore().exists(session.session_key)


def flask_sessions():
    import flask
    import flask_session

    app = flask.Flask("sand")
    app.config.update(SESSION_TYPE="redis", SESSION_REDIS=redis.Redis(port=PORT))
    flask_session.Session(app)

    @app.route("/count")
    def count():
        flask.session["count"] = flask.session.get("count", 0) + 1
        return str(flask.session["count"])

    visitor, other = app.test_client(), app.test_client()
    assert [visitor.get("/count").text for _ in range(3)] == ["1", "2", "3"]
    assert other.get("/count").text == "1"


for part in (pools_and_pipelines, long_pipelines, optimistic_locking, django_cache_and_sessions, flask_sessions):
    redis.Redis(port=PORT).flushall()
    part()
    print("ok:", part.__name__.replace("_", " "))
