"""The loads, which are the same for every system.

A load is a set of settings for the Java driver in tests/clients/bench-load:

kind        selects the code in Driver.java
how         async, sync, selector, batches, transactions or oneway (Sender.java)
in_flight   sends in flight, or the threads of blocking sends
shape       the properties of a message (Messages.java)
size        bytes of a body
topics      the number of topics that take the messages in turn
most        ends a round before its time is over
rate        sends per second
backlog     messages to write to each topic before the first round, with the settings above
threads     the threads of blocking calls other than sends
"""

from collections.abc import Mapping
from typing import Any

KIB = 1024
MIB = 1024 * KIB


class Load:
    def __init__(self, title: str, kind: str, base: Mapping[str, Any] | None = None, **settings: object) -> None:
        self.title = title
        self.kind = kind
        self.settings: dict[str, Any] = {"size": KIB, **(base or {}), **settings}

    @property
    def is_grpc(self) -> bool:
        return self.kind.startswith("grpc")

    @property
    def has_backlog(self) -> bool:
        return "backlog" in self.settings

    @property
    def is_paced(self) -> bool:
        """Its rate is fixed, so systems are compared by their latency."""
        return "rate" in self.settings


ASYNC = {"in_flight": 256}
SYNC = {"how": "sync", "in_flight": 16}
BATCHES = {"how": "batches", "batch": 32, "in_flight": 16}
TRANSACTIONS = {"how": "transactions", "in_flight": 16}
SMALL = {**ASYNC, "size": 100}
MEDIUM = {"size": 16 * KIB, "in_flight": 64}
LARGE = {"size": 128 * KIB, "in_flight": 32}
HUGE = {"size": MIB, "in_flight": 8}

# Several loads read each of these backlogs.
TAGGED = {**BATCHES, "topic": "topic-tagged", "shape": "tagged", "backlog": 96_000}
RICH = {**BATCHES, "topic": "topic-rich", "shape": "rich", "backlog": 48_000}
INTERLEAVED = {**ASYNC, "topic": "topic-interleaved", "topics": 32, "backlog": 9000}

# Message 0 must match each filter.
TAG = "t0"
SQL = "amount = 0 AND region IN ('eu', 'us')"
OTHER_SQL = "TAGS IS NOT NULL AND (amount BETWEEN 0 AND 4 OR amount > 94) AND region <> 'asia'"

_SENDS = {
    "send-1k": Load("async sends", "send", ASYNC),
    "send-100": Load("async sends of 100 bytes", "send", SMALL),
    "send-16k": Load("async sends of 16 KiB, compressed", "send", MEDIUM),
    "send-128k": Load("async sends of 128 KiB", "send", LARGE),
    "send-1m": Load("async sends of 1 MiB", "send", HUGE),
    "send-props": Load("async sends with keys and properties", "send", ASYNC, shape="rich"),
    "send-sync": Load("sync sends from 16 threads", "send", SYNC),
    "send-one": Load("one send at a time", "send", SYNC, in_flight=1),
    "send-ordered": Load("ordered sends from 16 threads", "send", SYNC, how="selector", shape="ordered"),
    "send-batch": Load("batches of 32 messages", "send", BATCHES),
    "send-oneway": Load("one-way sends", "send", ASYNC, how="oneway"),
}
_LIVE = {
    "tail": Load("sends to a waiting consumer", "tail", in_flight=64),
    "fanout": Load("sends to 20 waiting consumer groups", "tail", in_flight=16, groups=20),
    "paced": Load("latency to a consumer, at 500 messages/s", "tail", in_flight=1000, rate=500),
    "trickle": Load("latency to a consumer, at 20 messages/s", "tail", in_flight=1000, rate=20),
    "timer": Load("timer messages, sent and delivered", "delayed", ASYNC, shape="timer"),
    "delay-level": Load("messages with a delay level, sent and delivered", "delayed", ASYNC, shape="delay-level"),
    "request": Load("request and reply", "request", threads=16),
}
_GRPC_SENDS = {
    "grpc-send": Load("gRPC async sends", "grpc-send", ASYNC),
    "grpc-128k": Load("gRPC async sends of 128 KiB", "grpc-send", LARGE),
    "grpc-one": Load("gRPC, one send at a time", "grpc-send", SYNC, in_flight=1),
    "grpc-fifo": Load("gRPC FIFO sends from 16 threads", "grpc-send", SYNC, type="FIFO"),
    "grpc-tail": Load("gRPC sends to a waiting push consumer", "grpc-tail", in_flight=64),
}
_DRAINS = {
    "drain-1k": Load("backlog of async sends", "drain", ASYNC, backlog=20_000),
    "drain-100": Load("backlog of 100-byte messages", "drain", SMALL, backlog=30_000),
    "drain-16k": Load("backlog of 16 KiB messages, compressed", "drain", MEDIUM, backlog=3000),
    "drain-128k": Load("backlog of 128 KiB messages", "drain", LARGE, backlog=256),
    "drain-1m": Load("backlog of 1 MiB messages", "drain", HUGE, backlog=32),
    "drain-props": Load("backlog with keys and properties", "drain", ASYNC, shape="rich", backlog=10_000),
    "drain-sync": Load("backlog of sync sends", "drain", SYNC, backlog=10_000),
    "drain-timer": Load("backlog of timer messages", "drain", ASYNC, shape="timer", backlog=20_000),
}
_CONSUMERS = {
    "drain-batched": Load("backlog of batches", "drain", TAGGED),
    "orderly": Load("orderly consumer over a backlog", "drain", TAGGED, orderly=True),
    "broadcast": Load("broadcast of a backlog to three consumers", "drain", TAGGED, broadcast=3),
    "lite-pull": Load("lite pull consumer over a backlog", "lite-pull", TAGGED),
    "pop": Load("POP consumer over a backlog", "pop", TAGGED),
    "tag": Load("tag filter over a backlog", "drain", TAGGED, tag=TAG),
    "sql": Load("SQL92 filter over a backlog", "drain", RICH, sql=SQL),
    "retry": Load("backlog of which a tenth is retried", "retry", RICH),
    "grpc-simple": Load("gRPC simple consumer over a backlog", "grpc-receive", TAGGED, threads=8),
    "grpc-tag": Load("gRPC tag filter over a backlog", "grpc-receive", TAGGED, threads=2, tag=TAG),
}
_TOOLS = {
    "query-key": Load("query by key", "query-key", RICH, threads=8),
    "query-id": Load("query by message id", "query-id", RICH, threads=8),
    "search-time": Load("search for an offset by time", "search-time", TAGGED, threads=8),
    "max-offset": Load("query of a queue's end offset", "max-offset", TAGGED, threads=8),
    "commit-offset": Load("offset commits by a tool", "commit-offset", TAGGED, threads=8),
    "export": Load("export of messages to a file", "export", RICH),
    "import": Load("import of messages from a file", "import", BATCHES, most=24_000),
}
_TRANSACTIONS = {
    "send-tx": Load("transactions from 16 threads", "send", TRANSACTIONS),
    "grpc-tx": Load("gRPC transactions from 16 threads", "grpc-send", SYNC, type="TRANSACTION"),
    "drain-tx": Load("backlog of transactions", "drain", TRANSACTIONS, backlog=5000),
}
_TOPICS = {
    "send-topics": Load("async sends to 1,000 topics", "send", ASYNC, topics=1000, queues=4),
    "create-topics": Load("creation of topics", "create-topics", threads=1, most=300),
}

# These loads run only if --loads names them.
_IDLE_PULLS = {
    "idle-pulls": Load("16,000 idle pulls", "idle-pulls", connections=40, queues=400),
}
_FURTHER = {
    "sql-other": Load("SQL92 filter with ranges over a backlog", "drain", RICH, sql=OTHER_SQL),
    "grpc-sync": Load("gRPC sync sends from 16 threads", "grpc-send", SYNC),
    "grpc-push": Load("gRPC push consumer over a backlog", "grpc-push", ASYNC, backlog=15_000),
    "grpc-push-fifo": Load("gRPC FIFO push consumer over a backlog", "grpc-push", ASYNC, backlog=15_000, type="FIFO"),
    "one-connection": Load("async sends on one connection", "connections", ASYNC, connections=1),
    "connections": Load("async sends on 2,000 connections", "connections", ASYNC, connections=2000),
    "scan": Load("pulls of a topic that was written alone", "scan", ASYNC, backlog=9000),
    "scan-shared": Load("pulls of one topic among 32", "scan", INTERLEAVED),
}
_COLD = {
    "scan-cold": Load("pulls of one topic among 32, from disk", "scan", INTERLEAVED, cold=True),
}

# A section has all its rounds before the next one begins, and their order matters. Idle pulls need
# new processes. Sends would push backlogs out of the page cache. Transactions and many topics raise
# RocketMQ's background work for good.
SECTIONS = (
    _IDLE_PULLS,
    {"idle": Load("no load", "idle")} | _SENDS,
    _LIVE | _GRPC_SENDS,
    _DRAINS,
    _CONSUMERS,
    _TOOLS,
    _FURTHER,
    _COLD,
    _TRANSACTIONS,
    _TOPICS,
)
LOADS = {name: load for section in SECTIONS for name, load in section.items()}
FEATURES = [name for name in LOADS if name not in _IDLE_PULLS | _FURTHER | _COLD]
