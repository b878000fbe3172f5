#!/usr/bin/env python3
"""reconnect.py [tcp] [tls] [roam]: the cost of a reconnect, for 1,000 persistent clients with ten subscriptions, from the project's root.
tcp, tls: each client has its own loopback address and returns to its node, which has WORKERS=4 workers. TLS sessions are not resumed.
CURVE=X25519 makes the clients offer only that key exchange, instead of those that the machine's OpenSSL configuration prefers.
roam: each client returns to another of three nodes. Prints the CPU time of all brokers and etcd, and the etcd writes, per reconnect."""

import json
import os
import re
import shutil
import socket
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from kit import (
    Client,
    case,
    cluster,
    cpu,
    end,
    expect,
    get,
    path,
    port,
    read,
    server_files,
    started,
    tls,
)

CLIENTS, source, connect = 1000, threading.local(), socket.create_connection
socket.create_connection = lambda address, *rest, **more: connect(address, *rest[:1], source_address=getattr(source, "address", None))


def measure(kind):
    secure = port()
    nodes = (
        cluster(3)
        if kind == "roam"
        else cluster(1, node={"workers": int(os.environ.get("WORKERS", 4))}, mqtt={"tls": {"port": secure, **server_files()}})
    )
    context = tls() if kind == "tls" else None
    if context and "CURVE" in os.environ:
        context.set_ecdh_curve(os.environ["CURVE"])
    etcd = json.loads(read("n0.yaml"))["coordination"]["etcd"]["endpoints"][0]

    def puts():
        return int(float(re.search(r"(?m)^etcd_(?:debugging_)?mvcc_put_total (\S+)", get(etcd + "/metrics").decode())[1]))

    def visit(k):
        source.address = (f"127.0.{1 + k // 250}.{1 + k % 250}", 0)
        client = Client(secure if context else nodes[(k + round) % len(nodes)].port, f"device-{k}", keep=True, tls=context)
        if not client.resumed:
            for each in range(10):
                client.subscribe(f"fleet/{k}/{each}")
        client.leave()
        return client.resumed

    resumed = 0
    for round in range(6):  # create, warm up twice, measure three times
        if round == 3:
            before, resumed = (cpu(), puts()), 0
        with ThreadPoolExecutor(32) as pool:
            resumed += sum(pool.map(visit, range(CLIENTS)))
        time.sleep(1)
    print(f"{kind} ms={(cpu() - before[0]) * 1000 / CLIENTS / 3:.2f} writes={(puts() - before[1]) / CLIENTS / 3:.2f}", flush=True)
    expect(f"{kind} sessions resumed", resumed, 3 * CLIENTS)
    while started:
        end(started.pop())
    for folder in "etcd", "n0", "n1", "n2":
        shutil.rmtree(path(folder), ignore_errors=True)


@case
def _():
    for kind in sys.argv[1:] or ["tcp", "tls", "roam"]:
        measure(kind)
