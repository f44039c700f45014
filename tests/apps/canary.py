"""A canary in a lane, through a leader kill and a rollback. RocketMQ has no lanes, so rules judge it."""

import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from cluster import Failed

from .applications import RunningConsumer, RunningProducer
from .catalog import ALL, CONCURRENT, GO, GRPC_JAVA, GRPC_PYTHON, JAVA_4, JAVA_5, LITE, PUSH, SIMPLE
from .drivers import Drivers
from .history import ConsumerLog, History, Message
from .script import Consumer, Event, Kill, Plan, Script, Start, Topic
from .servers import FIRST, FURTHER, QUEUES
from .servers.raftmq import RaftMq

TOPIC = Topic("canary", JAVA_5)
# The lane takes the tags b and c. The new version fails c, in the libraries that have a listener.
LANE_FILTER = "TAGS <> 'a'"
BASE_TAG = "a"
FALLBACK = "15s"

SEND_INTERVAL_SECONDS = 0.05
PHASE_SECONDS = 15
WAIT_SECONDS = 120
# A killed member has not committed the messages of this time, so the base gets them too.
COMMIT_SECONDS = 15

KINDS = (
    (JAVA_4, CONCURRENT),
    (JAVA_5, LITE),
    (GO, CONCURRENT),
    (GRPC_JAVA, PUSH),
    (GRPC_PYTHON, SIMPLE),
)
BASE_PLAN: Plan = {Event.BEGINNING: (Start({TOPIC.name: ALL}),)}
LANE_PLAN: Plan = {Event.ROLLING_DEPLOY: (Start({TOPIC.name: ALL}, fail_tag="c"),), Event.ROLLBACK: (Kill(),)}
BASES = tuple(Consumer(library, kind, "base", BASE_PLAN) for library, kind in KINDS)
# By the name of the base.
LANES = {base.name: Consumer(base.library, base.kind, "lane", LANE_PLAN) for base in BASES}
SCRIPT = Script("canary", (TOPIC,), BASES, [])


def _wait_until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise Failed(f"timed out before {what}")
        time.sleep(1)


def run(bases: Sequence[Consumer], servers: RaftMq, drivers: Drivers) -> History:
    history = History()
    lanes = [LANES[base.name] for base in bases]
    running = [RunningConsumer(consumer, drivers, history) for consumer in (*bases, *lanes)]

    def go_through(event: Event) -> None:
        print(f"{history.now():4.0f} s  {event}", flush=True)
        with ThreadPoolExecutor(2) as pool:
            list(pool.map(lambda one: one.take(one.consumer.plan.get(event, ()), threading.Event()), running))
        history.events[event] = history.now()

    servers.add_broker_group()
    for group in (FIRST, FURTHER):
        servers.update_topic(TOPIC, group, QUEUES)
    servers.create_consumer_groups({base.name: False for base in bases})
    for base, lane in zip(bases, lanes, strict=True):
        servers.create_lane(lane.name, base.name, LANE_FILTER, FALLBACK)

    go_through(Event.BEGINNING)
    producer = RunningProducer(TOPIC, drivers, history)
    producer.start(SEND_INTERVAL_SECONDS)
    go_through(Event.ROLLING_DEPLOY)
    _wait_until("each lane had a message", lambda: all(history.consumers[lane.name].deliveries for lane in lanes))

    # Every broker group has opened the lanes by then.
    time.sleep(PHASE_SECONDS)
    go_through(Event.KILLED_LEADER)
    time.sleep(PHASE_SECONDS)
    servers.kill_leader()
    time.sleep(2 * PHASE_SECONDS)

    go_through(Event.ROLLBACK)
    time.sleep(2 * PHASE_SECONDS)
    producer.stop()

    deadline = time.monotonic() + WAIT_SECONDS
    while any(_missing(history, base.name) for base in bases) and time.monotonic() < deadline:
        time.sleep(1)
    return history


def _handled(log: ConsumerLog) -> dict[Message, float]:
    """When each message was first handled."""
    return {delivery.message: delivery.at for delivery in reversed(log.deliveries) if not delivery.rejected}


def _missing(history: History, base: str) -> set[Message]:
    sent = {message for message, send in history.producers[TOPIC.name].sends.items() if send.acknowledged}
    return sent - _handled(history.consumers[base]).keys() - _handled(history.consumers[LANES[base].name]).keys()


def _faults(history: History, base: str) -> dict[str, set[Message]]:
    sends = history.producers[TOPIC.name].sends
    of_base = _handled(history.consumers[base])
    lane_log = history.consumers[LANES[base].name]
    of_lane = _handled(lane_log)
    open_since = history.events[Event.KILLED_LEADER]
    rollback = history.events[Event.ROLLBACK]

    def was_taken_early(message: Message) -> bool:
        return message.tag != BASE_TAG and sends[message].at > open_since and of_base[message] < rollback

    return {
        "nobody handled": _missing(history, base),
        "the lane got against its filter": {one.message for one in lane_log.deliveries if one.message.tag == BASE_TAG},
        "the base took from the open lane": set(filter(was_taken_early, of_base)),
        "both handled": {one for one in of_lane.keys() & of_base.keys() if of_lane[one] < rollback - COMMIT_SECONDS},
    }


def judge(history: History) -> bool:
    failures = 0
    for base, lane in LANES.items():
        if base not in history.consumers:
            continue
        counts = (len(_handled(history.consumers[name])) for name in (base, lane.name))
        print("{}: the base handled {} messages, and the lane {}".format(base, *counts))

        for fault, messages in _faults(history, base).items():
            if messages:
                failures += 1
                print(f"FAILED {base}: {len(messages)} messages that {fault}: {sorted(one.number for one in messages)[:9]}")
    return failures == 0
