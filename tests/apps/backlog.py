"""A second script, without faults: consumer groups drain a backlog, and one member of each is slow.

Its load would disturb the other applications, so it has a cluster and records of its own.
"""

import threading
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from cluster import Failed

from . import figures
from .applications import RunningConsumer, RunningProducer
from .catalog import ALL, GRPC, JAVA_5, PUSH
from .drivers import Drivers
from .history import ConsumerLog, History
from .script import Consumer, Event, Script, SlowStart, Start, Stop, Topic
from .servers import FIRST, QUEUES, Servers

MESSAGES = 12_000
TOPIC = Topic("backlog", JAVA_5)
FAST = Start({TOPIC.name: ALL})
SLOW = SlowStart({TOPIC.name: ALL}, work_ms=500)
CONSUMERS = tuple(Consumer(library, PUSH, "slow-member", {Event.BEGINNING: (SLOW, FAST, FAST)}) for library in GRPC)
# The name has the size, so that another size needs other records.
SCRIPT = Script(f"backlog-{MESSAGES}", (TOPIC,), CONSUMERS, events=[])

# A new consumer group has chosen its offsets after this time.
SUBSCRIBE_SECONDS = 10
# A drain ends when no message is outstanding or has come for this long.
QUIET_SECONDS = 65
LONGEST_DRAIN_SECONDS = 300
# Late repeats have at least this long to show.
POLL_SECONDS = 5


def run(consumers: Sequence[Consumer], servers: Servers, drivers: Drivers) -> History:
    history = History()
    servers.update_topic(TOPIC, FIRST, QUEUES)
    servers.create_consumer_groups({consumer.name: False for consumer in consumers})
    applications = [RunningConsumer(consumer, drivers, history) for consumer in consumers]

    # A consumer group that first starts behind the backlog may skip it.
    for application in applications:
        application.take([FAST], threading.Event())
    time.sleep(SUBSCRIBE_SECONDS)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda application: application.take([Stop()], threading.Event()), applications))

    history.traffic_since = history.now()
    RunningProducer(TOPIC, drivers, history).send_backlog(MESSAGES)
    if not any(send.acknowledged for send in history.producers[TOPIC.name].sends.values()):
        raise Failed("no message of the backlog was sent")

    # One at a time, so that the fast members have the machine to themselves.
    for application in applications:
        _drain(application, history)
    return history


def _drain(application: RunningConsumer, history: History) -> None:
    log = history.consumers[application.consumer.name]
    starts = application.consumer.steps
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda start: application.take([start], threading.Event()), starts))
    log.resumed_at = history.now()

    required = figures.required(history, log).keys()
    while history.now() < log.resumed_at + LONGEST_DRAIN_SECONDS:
        time.sleep(POLL_SECONDS)
        last_progress = log.deliveries[-1].at if log.deliveries else log.resumed_at
        if required <= figures.handled(log) or history.now() > last_progress + QUIET_SECONDS:
            break

    application.take([Stop()] * len(starts), threading.Event())
    print(f"{history.now():4.0f} s  {application.consumer.name}: {_shares(log)}", flush=True)


def _shares(log: ConsumerLog) -> str:
    """The messages of each member, and its highest rate."""
    shares = []
    for member, total in Counter(delivery.member for delivery in log.deliveries).most_common():
        by_second = Counter(int(delivery.at) for delivery in log.deliveries if delivery.member == member)
        shares.append(f"{total} messages at up to {max(by_second.values())}/s")
    return ", ".join(shares)
