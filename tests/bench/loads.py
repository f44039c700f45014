"""The loads: the same for every system."""

from dataclasses import dataclass

BODY_BYTES = 1024


@dataclass(frozen=True)
class Load:
    title: str
    kind: str
    # Messages in a request. The consumers of the peers' clients have settings of their own.
    batch: int = 1
    in_flight: int = 256
    # The number of connections, groups, topics or tags.
    spread: int | None = None
    queues: int = 8
    # The load that writes the messages which this one reads.
    backlog: Load | None = None
    # Of a load that writes a backlog: its size as a part of --backlog.
    share: float = 1
    cold: bool = False
    fifo: bool = False


BATCH = Load("batches of 64, 32 in flight", "produce", 64, 32)
PROBE = Load("unmeasured sends after a pause", "produce", in_flight=4)
# A scan of either of the first two delivers the same number of messages.
ONE_TOPIC = Load("one topic", "fill-topics", spread=1, share=1 / 64)
TOPICS = Load("32 interleaved topics", "fill-topics", spread=32, share=1 / 2)
TAGS = Load("20 interleaved tags", "fill-tags", spread=20, share=1 / 2)
# Every pass consumes all of these, at one ack call a message.
NUMBERED = Load("numbered messages", "fill-numbered", share=1 / 20)
NUMBERED_FIFO = Load("numbered FIFO messages", "fill-numbered", share=1 / 20, fifo=True)

# In the order in which they run.
LOADS = {
    "single": Load("async sends, 256 in flight", "produce"),
    "single-queue": Load("async sends to one queue or partition", "produce", queues=1),
    "sync": Load("sync sends from 16 threads", "sync", in_flight=16),
    "sync-keyed": Load("sync sends with a sharding key", "sync-keyed", in_flight=16),
    "latency": Load("one send at a time", "produce", in_flight=1),
    "trickle": Load("10 sends/s, each until it is consumed", "trickle"),
    "round-trip": Load("send, receive and ack at once", "round-trip"),
    "batch": BATCH,
    "receive-32": Load("backlog, each acknowledged, 32 a call", "receive", 32, 64, backlog=BATCH),
    "receive": Load("backlog, each acknowledged", "receive", 1024, 8, backlog=BATCH),
    "pull-default": Load("backlog, default push consumer", "pull-default", backlog=BATCH),
    "pull": Load("backlog, large pulls", "pull", 1024, 8, backlog=BATCH),
    "push": Load("backlog, default gRPC push consumer", "push", backlog=NUMBERED),
    "push-fifo": Load("backlog, FIFO gRPC push consumer", "push", backlog=NUMBERED_FIFO),
    "scan": Load("a topic alone", "scan", backlog=ONE_TOPIC),
    "scan-shared": Load("one topic among 32", "scan", backlog=TOPICS),
    "scan-tag": Load("one tag of 20", "scan-tag", backlog=TAGS),
    "scan-cold": Load("one topic among 32, from disk", "scan", backlog=TOPICS, cold=True),
    "paced": Load("200 sends/s", "paced", spread=0),
    "groups": Load("200 sends/s beside 50 groups", "paced", spread=50),
    "one-connection": Load("async sends on one connection", "produce", spread=1),
    "connections": Load("async sends on 2,000 connections", "produce", spread=2000),
    "idle": Load("16,000 idle pulls", "idle", in_flight=400, spread=40, queues=400),
}
