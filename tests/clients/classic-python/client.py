"""Scenarios of the classic C++ client: `client.py NAMESRV SCENARIO`. Prints `ok SCENARIO`.

Each scenario has a topic of its name, with one queue, and a consumer group of its name. The
wheel has no transactions.
"""

import json
import os
import socket
import struct
import sys
import time

from rocketmq.client import Message, Producer, PullConsumer, PushConsumer, RecvMessage
from rocketmq.ffi import MessageModel

NAME_SERVER, NAME = sys.argv[1:3]
TIMEOUT_S = 60
QUERY_OFFSET, RESET_OFFSET = 14, 222
CONSUME_SUCCESS, RECONSUME_LATER = 0, 1
# The library shuts a client down when it is collected.
CLIENTS = []


def until(what, probe, expected):
    end = time.monotonic() + TIMEOUT_S
    while (found := probe()) != expected:
        assert time.monotonic() < end, f"{what}: expected {expected}, found {found}"
        time.sleep(0.05)


def request(code, **fields):
    """Makes a request that the library does not offer, and returns the response's fields."""
    header = json.dumps({"code": code, "extFields": {"topic": NAME, **fields}}).encode()
    host, port = NAME_SERVER.split(":")
    with socket.create_connection((host, int(port)), TIMEOUT_S) as connection:
        connection.sendall(struct.pack(">II", len(header) + 4, len(header)) + header)
        stream = connection.makefile("rb")
        response = json.loads(stream.read(struct.unpack(">II", stream.read(8))[1]))
    assert response["code"] == 0, response
    return response["extFields"]


def committed():
    return int(request(QUERY_OFFSET, consumerGroup=NAME, queueId=0)["offset"])


def reset(timestamp):
    request(RESET_OFFSET, group=NAME, timestamp=timestamp)


def start(client):
    client.set_namesrv_addr(NAME_SERVER)
    client.start()
    CLIENTS.append(client)
    return client


def producer():
    return start(Producer(NAME, timeout=20_000))


def message(body, tag="a"):
    made = Message(NAME)
    made.set_body(body)
    made.set_tags(tag)
    return made


def consume(see=lambda it: it.body.decode(), expression="*", **options):
    """Starts a push consumer, and returns the list of what `see` returns. None is a failure."""
    seen, consumer = [], PushConsumer(NAME, **options)

    def listen(_consumer, handle):
        if (outcome := see(RecvMessage(handle))) is None:
            return RECONSUME_LATER
        seen.append(outcome)
        return CONSUME_SUCCESS

    consumer.subscribe(NAME, None, expression)
    # The wheel's own listener raises instead of returning a failure, so its result is undefined.
    consumer._register_callback(listen)
    start(consumer)
    return seen


def sends():
    sender = producer()
    first = message("sync")
    first.set_keys("key")
    first.set_property("colour", "red")
    assert sender.send_sync(first).offset == 0
    assert sender.send_batch([message("batch-1"), message("batch-2")]).offset == 1
    assert sender.send_orderly(message("selected"), 5).offset == 3
    sender.send_sync(message("compressed" + " " * 9000))
    sender.send_sync(message("filtered", "b"))
    sender.send_oneway(message("one-way"))
    delayed = message("delayed")
    delayed.set_delay_time_level(1)
    sender.send_sync(delayed)
    seen = consume(lambda it: (it.body.decode().strip(), it.keys, it["colour"]), "a || c")
    plain = ["batch-1", "batch-2", "compressed", "delayed", "one-way", "selected"]
    expected = [(body, b"", b"") for body in plain] + [("sync", b"key", b"red")]
    until("messages", lambda: sorted(seen), expected)
    until("the offset", committed, 8)


def pull():
    sender = producer()
    for body, tag in [("0", "a"), ("1", "b"), ("2", "a")]:
        sender.send_sync(message(body, tag))
    assert [it.body for it in start(PullConsumer(NAME)).pull(NAME, "a")] == [b"0", b"2"]


def retries():
    producer().send_sync(message("again"))
    seen = consume(lambda it: (it.body, it.reconsume_times) if it.reconsume_times else None)
    until("the retry", lambda: seen, [(b"again", 1)])


def orderly():
    attempts = []

    def fail_on_bad(it):
        if it.body == b"bad":
            attempts.append(it.queue_offset)
            return None
        return it.body.decode()

    sender, bodies = producer(), [str(number) for number in range(40)]
    for body in [*bodies, "bad", "skipped"]:
        sender.send_orderly(message(body), 0)
    seen = consume(fail_on_bad, orderly=True)
    until("the first messages", lambda: seen, bodies)
    until("a second attempt", lambda: len(attempts) > 1, True)
    reset(-1)
    began = time.monotonic()
    sender.send_orderly(message("new"), 0)
    until("the new message", lambda: seen, [*bodies, "new"])
    print(f"resumed after {time.monotonic() - began:.1f} s")
    until("the offset", committed, 43)


def broadcast():
    seen, sender = consume(message_model=MessageModel.BROADCASTING), producer()
    # It starts at the queue's end, at a moment that the library does not tell.
    until("a message", lambda: sender.send_sync(message("probe")) and bool(seen), True)
    sender.send_sync(message("twice"))
    until("the message", lambda: seen.count("twice"), 1)
    reset(1)
    until("the replay", lambda: seen.count("twice"), 2)


{it.__name__: it for it in [sends, pull, retries, orderly, broadcast]}[NAME]()
print("ok", NAME, flush=True)
# A shutdown waits for the library's long polls.
os._exit(0)
