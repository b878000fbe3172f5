"""Runs Paho devices with default reconnect options until standard input closes, and prints "ID up" or "ID down" on each change.

Arguments: the broker's port on loopback, and a JSON list of {id, version, isClean}.
"""
import json
import os
import sys

import paho.mqtt.client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties


def start(port, client_id, version, is_clean):
    topic = f"status/{client_id}"

    def report(state):
        # One system call per line keeps the output of the clients' threads apart.
        os.write(1, f"{client_id} {state}\n".encode())

    def on_connect(client, _userdata, _flags, code, *_):
        if code == 0:
            client.publish(topic, "online", qos=1, retain=True)
            report("up")

    client = mqtt.Client(client_id=client_id, protocol=version, clean_session=None if version == 5 else is_clean)
    client.will_set(topic, "offline", qos=1, retain=True)
    client.on_connect = on_connect
    client.on_disconnect = lambda *_: report("down")
    session = {}
    if version == 5:
        properties = Properties(PacketTypes.CONNECT)
        properties.SessionExpiryInterval = 0 if is_clean else 3600
        session = {"clean_start": is_clean, "properties": properties}
    client.connect_async("127.0.0.1", port, **session)
    client.loop_start()


for device in json.loads(sys.argv[2]):
    start(int(sys.argv[1]), device["id"], device["version"], device["isClean"])
sys.stdin.read()
