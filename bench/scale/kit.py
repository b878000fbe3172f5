"""Starts real nodes and MQTT clients for the scripts in this folder. Everything listens on loopback, from port $PORT (16100) on."""

import contextlib
import itertools
import json
import os
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
import time
import traceback
import urllib.request

GRAPEVINE = ["node_modules/.bin/node", "bin/grapevine.js"]
HERE = "127.0.0.1"
DIR = tempfile.mkdtemp(prefix="grapevine-scale-")
port = itertools.count(int(os.environ.get("PORT", 16100))).__next__
started, checks = [], []


def path(name):
    return os.path.join(DIR, name)


def read(name):
    return open(path(name)).read()


def write(name, content):
    with open(path(name), "w") as file:
        file.write(content)
    return path(name)


def spawn(command, log):
    started.append(subprocess.Popen(command, stdout=open(path(log), "a"), stderr=subprocess.STDOUT, start_new_session=True))
    return started[-1]


def end(process):
    if process.poll() is None:
        workers = open(f"/proc/{process.pid}/task/{process.pid}/children").read().split()  # each has a process group of its own
        os.killpg(process.pid, signal.SIGKILL)
        for pid in workers:
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        if workers:
            time.sleep(0.5)
    process.wait()


def expect(what, actual, expected):
    checks.append((actual == expected, f"{what}: {actual!r}" + ("" if actual == expected else f", expected {expected!r}")))
    print(("  ok    " if checks[-1][0] else "  WRONG ") + checks[-1][1], flush=True)


def case(body):
    """Runs `body`, stops every process, and exits with 0 on success, 1 if a check failed, or 2 on an error."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    try:
        body()
        wrong = [line for good, line in checks if not good]
        code, line = (1, "WRONG: " + "; ".join(wrong)) if wrong else (0, f"{len(checks)} checks passed")
    except Exception as error:
        traceback.print_exc()
        code, line = 2, f"failed to run: {error!r}"
    finally:
        for process in started:
            end(process)
        if os.environ.get("LOGS"):
            for name in sorted(os.listdir(DIR)):
                if name.endswith(".log") and name != "etcd.log":
                    print(name, read(name)[-int(os.environ["LOGS"]) :])
        shutil.rmtree(DIR, ignore_errors=True)
    print(line)
    sys.exit(code)


def until(condition, seconds=30):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        try:
            if value := condition():
                return value
        except OSError:
            pass
        time.sleep(0.1)


def get(url):
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=5).read()


class Broker:
    def __init__(self, name="n0", wait=True, **config):
        self.name, self.admin = name, port()
        config = json.loads(json.dumps(config))
        config.setdefault("auth", {"anonymous": True})
        config.setdefault("node", {}).update(id=name, dataDir=path(name))
        config.update(admin={"host": HERE, "port": self.admin}, mesh={"host": HERE, "port": [port() for _ in range(5)][0]})
        mqtt = config.setdefault("mqtt", {})
        self.port = mqtt.setdefault("port", port())
        for each in [mqtt, *(mqtt[kind] for kind in ("tls", "ws", "wss") if kind in mqtt), *mqtt.get("listeners", [])]:
            if each.get("host") not in ("::1", "localhost"):
                each["host"] = HERE
        self.file = write(name + ".yaml", json.dumps(config))
        self.start(wait)

    def start(self, wait=True):
        self.process = spawn(GRAPEVINE + ["start", "--config", self.file], self.name + ".log")
        if wait:
            self.ready()

    def ready(self, seconds=60):
        is_up = until(lambda: self.process.poll() is not None or get(f"http://{HERE}:{self.admin}/ready"), seconds)
        assert is_up and self.process.poll() is None, self.log()[-600:]

    def log(self):
        return read(self.name + ".log")

    def stop(self):
        self.process.terminate()
        self.process.wait(60)


def cluster(count, **config):
    url, peer = f"http://{HERE}:{port()}", f"http://{HERE}:{port()}"
    spawn(
        [
            "etcd",
            "--data-dir",
            path("etcd"),
            "--listen-client-urls",
            url,
            "--advertise-client-urls",
            url,
            "--listen-peer-urls",
            peer,
            "--initial-advertise-peer-urls",
            peer,
            "--initial-cluster",
            "default=" + peer,
        ],
        "etcd.log",
    )
    assert until(lambda: get(url + "/health"))
    nodes = [Broker(f"n{k}", False, coordination={"store": "etcd", "etcd": {"endpoints": [url]}}, **config) for k in range(count)]
    for node in nodes:
        node.ready()
    if count > 1:
        time.sleep(15)  # until the replicas are in sync and the leader's census has ended
    for node in nodes:
        node.ready()
    return nodes


def openssl(*words):
    return subprocess.run(["openssl", *words], cwd=DIR, check=True, capture_output=True, text=True).stdout


def certificate(name, by=None, authority=False):
    openssl(
        "req",
        "-x509",
        "-newkey",
        "ec",
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-nodes",
        "-days",
        "2",
        "-subj",
        "/CN=" + name,
        "-keyout",
        name + ".key",
        "-out",
        name + ".pem",
        "-addext",
        f"basicConstraints=critical,CA:{str(authority or not by).upper()}",
        "-addext",
        "subjectAltName=IP:" + HERE,
        *(["-CA", by + ".pem", "-CAkey", by + ".key"] if by else []),
    )
    return path(name + ".pem")


def server_files():
    certificate("root")
    return {"certFile": certificate("server", "root"), "keyFile": path("server.key")}


def tls():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(path("root.pem"))
    return context


def text(value):
    return struct.pack(">H", len(value.encode())) + value.encode()


def sized(data):
    return varint(len(data)) + data


def varint(n):
    return bytes([n]) if n < 128 else bytes([n & 127 | 128]) + varint(n >> 7)


def unsized(data, at):
    """Start and end of what follows the variable length at `at`."""
    size = 0
    for shift in itertools.count(0, 7):
        size |= (data[at] & 127) << shift
        at += 1
        if data[at - 1] < 128:
            return at, at + size


class Client:
    """A blocking MQTT client of version `v`. `code` is CONNACK's reason code, or 'closed'. `keep` makes the session persistent."""

    def __init__(self, at, name, v=5, keep=False, alive=60, tls=None):
        self.none, self.buffer, self.last, self.early = b"\0" * (v == 5), b"", 0, []
        body = (
            text("MQTT")
            + struct.pack(">BBH", v, 0 if keep else 2, alive)
            + (sized(b"\x11\0\0\x10\0" * keep) if v == 5 else b"")
            + text(name)
        )
        try:
            self.socket = socket.create_connection((HERE, at), 10)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if tls:
                self.socket = tls.wrap_socket(self.socket, server_hostname=HERE)
            self.send(0x10, body)
            answer = self.next(2, 15)
        except OSError:
            answer = None
        self.code, self.resumed = (answer[1][1], answer[1][0] == 1) if answer else ("closed", False)

    def send(self, head, body=b""):
        self.socket.settimeout(20)
        self.socket.sendall(bytes([head]) + sized(body))

    def next(self, kind, seconds=5):
        deadline = time.monotonic() + seconds
        while True:
            for packet in self.early:
                if packet[0] >> 4 == kind:
                    self.early.remove(packet)
                    return packet
            try:
                start, stop = unsized(self.buffer, 1)
            except IndexError:
                stop = None
            if stop and stop <= len(self.buffer):
                self.early.append((self.buffer[0], self.buffer[start:stop]))
                self.buffer = self.buffer[stop:]
                continue
            try:
                self.socket.settimeout(max(0.001, deadline - time.monotonic()))
                chunk = self.socket.recv(65536)
            except TimeoutError:
                return None
            except OSError:
                chunk = b""
            if not chunk:
                return None
            self.buffer += chunk

    def number(self):
        self.last += 1
        return struct.pack(">H", self.last)

    def subscribe(self, topic, qos=1):
        self.send(0x82, self.number() + self.none + text(topic) + bytes([qos]))
        assert self.code == 0, f"CONNACK {self.code}"
        return self.next(9, 20)[1][-1]

    def publish(self, topic, payload, qos=1, retain=False, wait=True):
        """The reason code of PUBACK, with 0 for every success."""
        self.send(0x30 | qos << 1 | retain, text(topic) + (self.number() if qos else b"") + self.none + payload.encode())
        if qos and wait and (answer := self.next(4, 20)):
            return code if (code := (answer[1] + b"\0")[2]) >= 128 else 0

    def messages(self, quiet=1, most=1000):
        got = []
        while len(got) != most and (packet := self.next(3, quiet)):
            head, body = packet
            at = 2 + struct.unpack(">H", body[:2])[0]
            if head & 6:
                self.send(0x40, body[at : at + 2])
                at += 2
            got.append(body[unsized(body, at)[1] if self.none else at :].decode())
        return got

    def is_served(self, seconds=3):
        try:
            self.send(0xC0)
            return self.next(13, seconds) is not None
        except OSError:
            return False

    def leave(self):
        self.send(0xE0)
        self.socket.close()

    def drop(self):
        self.socket.close()


def family(pid):
    children = [child for task in os.listdir(f"/proc/{pid}/task") for child in open(f"/proc/{pid}/task/{task}/children").read().split()]
    return [str(pid)] + [each for child in children for each in family(child)]


def rss(process):
    return sum(
        int(line.split()[1]) * 1024 for pid in family(process.pid) for line in open(f"/proc/{pid}/status") if line.startswith("RssAnon")
    )


def cpu():
    """Returns the CPU seconds of all started processes and their children, including those that have exited."""
    stats = [open(f"/proc/{pid}/stat").read().split(") ")[1].split() for process in started for pid in family(process.pid)]
    return sum(int(ticks) for stat in stats for ticks in stat[11:15]) / 100


def build_mload():
    subprocess.run(["gcc", "-O2", "-w", "-o", path("mload"), os.path.join(os.path.dirname(__file__), "mload.c")], check=True)
    return path("mload")


def progress(what, count, total):
    if count * 10 % total == 0:
        print(f"{what} {count} of {total}", file=sys.stderr, flush=True)


def fill(client, numbers, retain=True):
    client.socket.settimeout(60)
    client.socket.sendall(
        b"".join(
            bytes([0x32 | retain]) + sized(text(f"fleet/device-{k}/status") + struct.pack(">H", k % 60000 + 1) + b"\0" + b"%0100d" % k)
            for k in numbers
        )
    )
    assert all((client.next(4, 60)[1] + b"\0")[2] < 128 for _ in numbers), f"refused near topic {numbers[0]}"
