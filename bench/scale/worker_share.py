#!/usr/bin/env python3
"""worker_share.py: one node on a core of its own, with one worker's share of ten million clients.
It holds SESSIONS=125000 persistent sessions, nearly all offline, and exchanges 2,100 QoS 1 messages per second in each direction with PEERS=3
nodes, over plain TCP. Subscribers acknowledge after 50 ms. The peers, etcd and the load generator share the other core."""

import os
import socket
import subprocess

from kit import (
    HERE,
    build_mload,
    case,
    cluster,
    progress,
    rss,
    sized,
    started,
    text,
)

SESSIONS, PEERS = int(os.environ.get("SESSIONS", 125_000)), int(os.environ.get("PEERS", 3))
WINDOW = 500


def create_sessions(node, numbers):
    sockets = [socket.create_connection((HERE, node.port), 60) for _ in numbers]
    for number, each in zip(numbers, sockets):
        filters = b"".join(text(f"fleet/{number}/command/{index}") + b"\1" for index in range(10))
        each.sendall(b"\x10" + sized(text("MQTT") + b"\4\0\0\0" + text(f"device-{number}")) + b"\x82" + sized(b"\0\1" + filters))
    for each in sockets:
        with each, each.makefile("rb") as responses:
            assert responses.read(18).endswith(b"\1" * 10), "a session was refused"
            each.sendall(b"\xe0\0")


@case
def _():
    mload = build_mload()
    worker, *peers = cluster(1 + PEERS)
    for first in range(0, SESSIONS, WINDOW):
        create_sessions(worker, range(first, first + WINDOW))
        progress("created", first + WINDOW, SESSIONS)
    for process in started:
        core = "0" if process is worker.process else "1"
        subprocess.run(["taskset", "-a", "-c", "-p", core, str(process.pid)], check=True, capture_output=True)
    subscribers = ",".join(f"{worker.port},{peer.port}" for peer in peers)
    publishers = ",".join(f"{peer.port},{worker.port}" for peer in peers)
    flags = f"-p {subscribers} -x {publishers} -B {worker.process.pid} -S 4200 -P 4200 -m p2p -q 1 -k -A 50 -r 4200 -G 2 -W 25 -d 20"
    subprocess.run(["taskset", "-c", "1", mload, *flags.split()], check=True, timeout=200)
    print(f"MiB={rss(worker.process) >> 20}")
