#!/usr/bin/env python3
"""Copies mixed keys from a real Redis with `import`, and compares every one.

Usage: tests/redis/import.py PROGRAM [KEYS]

Also compares what `export` and `export --from` bring back, and prints the time and memory of each step.
From a million keys on, which need an optimised program, `import` may take twice as long as `restore`.
"""

import contextlib
import itertools
import json
import os
import select
import socket
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

PROGRAM = str(Path(sys.argv[1]).resolve())
KEYS = int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
DATABASES = (0, 3)
MAX_MEMORY_MIB = 200
ENVIRONMENT = {"PATH": os.environ["PATH"]}
READS = {
    "string": ["GET"],
    "hash": ["HGETALL"],
    "list": ["LRANGE", 0, -1],
    "set": ["SMEMBERS"],
    "zset": ["ZRANGE", 0, -1, "WITHSCORES"],
    "stream": ["XRANGE", "-", "+"],
}
KINDS = [*READS, *["string"] * 5]


class Redis:
    def __init__(self, port):
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.replies = self.socket.makefile("rb")

    def __call__(self, *command):
        return self.pipeline([command])[0]

    def pipeline(self, commands):
        parts = []
        for command in commands:
            words = [it if isinstance(it, bytes) else str(it).encode() for it in command]
            parts += [b"*%d\r\n" % len(words), *(b"$%d\r\n%s\r\n" % (len(it), it) for it in words)]
        self.socket.sendall(b"".join(parts))
        return [self.reply() for _ in commands]

    def reply(self):
        line = self.replies.readline()
        mark, rest = line[:1], line[1:-2]
        if mark == b"$":
            return None if rest == b"-1" else self.replies.read(int(rest) + 2)[:-2]
        if mark == b"*":
            return [self.reply() for _ in range(int(rest))]
        assert mark in (b"+", b":"), line
        return int(rest) if mark == b":" else rest


def pages(database):
    """The keys of a database, some at a time: number, name and kind. Every 13th is in the second one."""
    numbers = (it for it in range(KEYS) if (it % 13 == 12) == (database > 0))
    while page := list(itertools.islice(numbers, 200)):
        yield [(it, b"key:%d" % it + b"\xff\r\n" * (it % 17 == 0), KINDS[it % len(KINDS)]) for it in page]


def writes(number, name, kind):
    """The first two keys of each kind are large."""
    count = max(1200, KEYS // 10) if number < 2 * len(KINDS) else 1 + number % 8
    items = [(it, b"%d.%d" % (number, it) + b"\0\xfe" * (number % 3)) for it in range(count)]
    if kind == "string":
        yield ["SET", name, items[0][1] * (number % 20)]
    elif kind == "stream":
        yield from (["XADD", name, f"{it + 1}-{it % 2}", "field", item] for it, item in items)
    elif kind == "hash":
        yield ["HSET", name, *(word for it, item in items for word in (item, it))]
    elif kind == "zset":
        yield ["ZADD", name, *(word for it, item in items for word in (it % 50 / 7 or "-inf", item))]
    else:
        yield ["RPUSH" if kind == "list" else "SADD", name, *(item for _, item in items)]
    if number % 4 == 0:
        yield ["EXPIRE", name, 100_000 + number % 7 * 100_000]


def comparable(kind, value):
    if kind == "hash":
        return sorted(zip(value[::2], value[1::2], strict=True))
    if kind == "zset":
        return value[::2], [float(score) for score in value[1::2]]
    return sorted(value) if kind == "set" else value


def compare(source, copy):
    for database in DATABASES:
        sizes = [it.pipeline([["SELECT", database], ["DBSIZE"]]) for it in (source, copy)]
        assert sizes[0] == sizes[1], sizes
        for page in pages(database):
            reads = [[READS[kind][0], name, *READS[kind][1:]] for _, name, kind in page]
            for key, theirs, ours in zip(page, source.pipeline(reads), copy.pipeline(reads), strict=True):
                assert comparable(key[2], theirs) == comparable(key[2], ours), key
            reads = [["TTL", name] for _, name, _ in page]
            for key, theirs, ours in zip(page, source.pipeline(reads), copy.pipeline(reads), strict=True):
                assert abs(theirs - ours) < 10_000 and (theirs < 0) == (ours < 0), key


@contextlib.contextmanager
def running(*words):
    with subprocess.Popen(words, stdout=subprocess.PIPE, env=ENVIRONMENT, text=True) as process:
        try:
            yield process.stdout
        finally:
            process.kill()


@contextlib.contextmanager
def node(swarm):
    up = "--format json up --in-memory --port 0 --redis 127.0.0.1:0 --redis-timeout 60s"
    with running(PROGRAM, "--runtime-dir", swarm, *up.split()) as lines:
        events = {}
        while not {"redis", "created"} <= events.keys():
            event = json.loads(next(lines))
            events[event["event"]] = event
        yield Redis(int(events["redis"]["address"].split(":")[1]))


def run(swarm, line, output=os.devnull, code=0):
    """Runs a command. Returns its seconds and its error output."""
    words = [PROGRAM, "--runtime-dir", swarm, "--timeout", "60s", *line.split()]
    began, memory = time.monotonic(), 0
    with open(output, "wb") as out, open("errors", "wb") as errors:
        process = subprocess.Popen(words, stdout=out, stderr=errors, env=ENVIRONMENT)
    while process.poll() is None:
        with contextlib.suppress(OSError, IndexError):
            memory = int(Path(f"/proc/{process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) // 1024
        time.sleep(0.01)
    seconds, said = time.monotonic() - began, Path("errors").read_text()
    print(f"{seconds:7.2f} s {memory:5} MiB  {line}", flush=True)
    assert process.returncode == code, said
    assert memory <= MAX_MEMORY_MIB or line.startswith("restore")
    return seconds, said


def copies(source, server):
    for database in DATABASES:
        source("SELECT", database)
        for page in pages(database):
            source.pipeline([write for key in page for write in writes(*key)])
    with node("imported") as copy:
        imported, said = run("imported", f"import redis://reader@{server} --password-file password")
        assert "may be old" in said, said
        run("imported", "backup all.rtb")
        run("imported", "export --database all", "live.jsonl")
        compare(source, copy)
    with node("restored"):
        restored, _ = run("restored", "restore all.rtb")
    print(f"import takes {imported / restored:.1f} times as long as restore")
    run("none", "export --from all.rtb --database all", "saved.jsonl")
    for swarm in ("live", "saved"):
        with node(swarm) as copy:
            run(swarm, f"import {swarm}.jsonl")
            compare(source, copy)
    return imported / restored


def refusals(source, server):
    source.pipeline([["FLUSHALL"], ["SELECT", 16], ["SET", "far", 1], ["SELECT", 5], ["SET", "five", 5], ["SELECT", 0]])
    source("MSET", "fine", 1, "long", b"x" * (2 << 20), "huge", b"x" * (17 << 20), "", 1)
    source("RPUSH", "late", *range(200), b"x" * (4 << 20))
    source.pipeline([["XADD", "events", "5-1", "a", 1], ["XDEL", "events", "5-1"], ["XGROUP", "CREATE", "events", "g", 0]])
    with node("refused") as copy:
        assert "--password-file" in run("refused", f"import redis://{server}", code=1)[1]
        assert "WRONGPASS" in run("refused", f"import redis://{server} --password-file password", code=1)[1]
        run("refused", f"import redis://reader@{server}/5 --password-file password")
        assert copy.pipeline([["SELECT", 5], ["GET", "five"], ["SELECT", 0], ["DBSIZE"]]) == [b"OK", b"5", b"OK", 0]
        _, said = run("refused", f"import redis://reader@{server} --password-file password", code=1)
        assert all(f"left out `{name}`" in said for name in ("far", "long", "huge", "", "late")), said
        assert "left out 5 keys" in said and "groups of `events`" in said and "incomplete" in said, said
        assert sorted(copy("KEYS", "*")) == [b"events", b"fine"]
        assert copy("XADD", "events", "5-*", "a", 1) == b"5-2"
        source("SAVE")
        assert "redis-server" in run("refused", "import dump.rdb", code=1)[1]


@contextlib.contextmanager
def rotating(port, keys):
    """The address of a relay to the server. It rotates these lists before it passes on anything that a client sends."""

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            user, client = Redis(port), self.request
            user("AUTH", "admin")
            with socket.create_connection(("127.0.0.1", port)) as server:
                while True:
                    sender = select.select([client, server], [], [])[0][0]
                    if not (data := sender.recv(1 << 16)):
                        return
                    if sender is client:
                        user.pipeline([["RPOPLPUSH", key, key] for key in keys])
                    (server if sender is client else client).sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        threading.Thread(target=relay.serve_forever).start()
        try:
            yield f"127.0.0.1:{relay.server_address[1]}"
        finally:
            relay.shutdown()


def busy_lists(source, server):
    """A list that changes all the time is copied at one moment. If it is too large for that, it is named."""
    jobs = [b"%d" % it for it in range(5000)]
    source.pipeline([["FLUSHALL"], ["RPUSH", "queue", *jobs], ["RPUSH", "heavy", *(it * 600 for it in jobs)]])
    source("RPUSH", "still", *(it * 600 for it in jobs))
    line = f"import redis://reader@{server} --password-file password"
    with node("busy") as copy:
        copy("SET", "heavy", "mine")
        _, said = run("busy", line, code=1)
        assert "left out `heavy`" in said and "stop its writers" in said, said
        assert sorted(copy("KEYS", "*")) == [b"heavy", b"queue", b"still"] and copy("GET", "heavy") == b"mine"
        assert sorted(copy("LRANGE", "queue", 0, -1)) == sorted(jobs)
        source("ACL", "SETUSER", "reader", "-@transaction")
        _, said = run("busy", line, code=1)
        assert "not imported" in said and "allow WATCH, MULTI and EXEC" in said, said


def main():
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    options = f"--bind 127.0.0.1 --port {port} --databases 17 --requirepass admin"
    with running("redis-server", *options.split(), "--save", "") as lines:
        next(line for line in lines if "Ready to accept" in line)
        source = Redis(port)
        source("AUTH", "admin")
        # The import gets no right to change anything.
        source("ACL", "SETUSER", "reader", "on", ">two words", "~*", "+@read", "+info", "+select")
        Path("password").write_bytes(b"two words\r\n")
        source("ACL", "SETUSER", "reader", "+@transaction")
        ratio = copies(source, f"127.0.0.1:{port}")
        refusals(source, f"127.0.0.1:{port}")
        with rotating(port, ["queue", "heavy"]) as relay:
            busy_lists(source, relay)
    print(f"{KEYS} keys are equal")
    assert KEYS < 1_000_000 or ratio <= 2, "import is too slow"


with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    main()
