#!/usr/bin/env python3
"""many_topics.py: fills two nodes with TOPICS=10000000 retained messages, restarts one, adds a third, and reads every message from it."""

import contextlib
import json
import os
import re
import time

from kit import (
    HERE,
    Broker,
    Client,
    case,
    cluster,
    expect,
    fill,
    get,
    progress,
    read,
    rss,
    unsized,
)

TOPICS = int(os.environ.get("TOPICS", 10_000_000))
WINDOW = 500
LIMITS = {"messagesMax": 2 * TOPICS, "bytesMax": 200 * TOPICS}


@contextlib.contextmanager
def step(name, nodes):
    began = time.monotonic()
    yield
    print(f"{name}: {time.monotonic() - began:.0f} s, MiB={[rss(node.process) >> 20 for node in nodes]}", flush=True)


def read_all(node):
    """Returns the number of topics that arrived exactly once with the right value, and the longest wait of another client."""
    reader, bystander = Client(node.port, "reader", alive=0), Client(node.port, "bystander", alive=0)
    reader.subscribe("#", 0)
    reader.socket.settimeout(60)
    counts, total, stall, asked, data = bytearray(TOPICS), 0, 0, 0, reader.buffer
    while total < TOPICS:
        chunk = reader.socket.recv(1 << 20)
        assert chunk, f"disconnected after {total} messages"
        data, at = data + chunk, 0
        while len(data) - at > 4 and (bounds := unsized(data, at + 1))[1] <= len(data):
            start, at = bounds
            number = int(data[at - 100 : at])
            counts[number] += data[start + 2 : at - 101] == b"fleet/device-%d/status" % number
            total += 1
            progress("read", total, TOPICS)
        data = data[at:]
        if time.monotonic() - asked > 0.1:
            asked = time.monotonic()
            assert bystander.is_served(60)
            stall = max(stall, time.monotonic() - asked)
    return counts.count(1), stall


@case
def _():
    nodes = cluster(2, retained=LIMITS)
    writer = Client(nodes[0].port, "writer", alive=0)
    with step("fill", nodes):
        for first in range(0, TOPICS, WINDOW):
            fill(writer, range(first, min(TOPICS, first + WINDOW)))
            progress("published", first + WINDOW, TOPICS)
    with step("restart", nodes):
        nodes[1].stop()
        nodes[1].start(False)
        nodes[1].ready(600)
    expect(
        "the restarted node needed no repair",
        b"\ngrapevine_retained_repaired_total 0\n" in get(f"http://{HERE}:{nodes[1].admin}/metrics"),
        True,
    )
    with step("join", nodes):
        nodes.append(Broker("n2", False, coordination=json.loads(read("n0.yaml"))["coordination"], retained=LIMITS))
        nodes[2].ready(1200)
    with step("subscribe", nodes):
        count, stall = read_all(nodes[2])
    print(f"longest stall: {stall:.2f} s")
    expect("messages read", count, TOPICS)
    warnings = {event for node in nodes for event in re.findall(r'"level":"(?:warn|error|fatal)".*?"event":"(.*?)"', node.log())}
    print("warnings:", sorted(warnings))
    expect("lost leases", [event for event in warnings if re.search("lease|fenc", event)], [])
