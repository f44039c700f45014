"""Runs the script against one system. `python -m apps.trial DIRECTORY` needs a network namespace of its own."""

import pickle
import sys
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import isolation
from cluster import Cluster, Failed

from . import backlog, canary, figures
from .applications import RunningConsumer, RunningProducer
from .drivers import Drivers
from .history import History, Outage
from .script import Consumer, Event, Topic
from .servers import FIRST, FURTHER, QUEUES, Servers
from .servers.raftmq import RaftMq
from .servers.rocketmq import RocketMq

SETUP_FILE = "setup.pickle"
HISTORY_FILE = "history.pickle"
LIMIT_SECONDS = 2400

# More clients that start at once would miss their deadlines on a small machine.
STARTS_AT_ONCE = 4
# The consumers take their queues before the first message.
REBALANCE_SECONDS = 10
# In an event, the applications begin their steps this long before the servers are touched.
LEAD_SECONDS = 6
# The producer of a topic that is deleted stops this much earlier.
DRAIN_SECONDS = 3
DOWN_SECONDS = {Event.SHORT_OUTAGE: 15, Event.LONG_OUTAGE: 80}
# The time between the end of an event and the next one.
USUAL_CALM_SECONDS = 10
CALM_SECONDS = {
    Event.ROLLING_RESTART: 25,
    Event.KILLED_LEADER: 25,
    Event.SHORT_OUTAGE: 35,
    Event.LONG_OUTAGE: 25,
}
# After the last send, the run ends when no required message is outstanding or has come for this long.
QUIET_SECONDS = 65
LONGEST_END_SECONDS = 300
# Late repeats have at least this long to show.
END_POLL_SECONDS = 5


@dataclass(frozen=True)
class Setup:
    # The directory of RaftMQ's binaries, or None for RocketMQ.
    binaries: Path | None
    work: Path
    topics: Sequence[Topic]
    consumers: Sequence[Consumer]
    events: Sequence[Event]


class Trial:
    def __init__(self, setup: Setup, servers: Servers, drivers: Drivers) -> None:
        self.history = History()
        self._setup = setup
        self._servers = servers
        self._producers = [RunningProducer(topic, drivers, self.history) for topic in setup.topics]
        self._consumers = [RunningConsumer(consumer, drivers, self.history) for consumer in setup.consumers]
        self._pool = ThreadPoolExecutor(len(setup.topics) + len(setup.consumers))

    def run(self) -> History:
        self._begin()
        for event in self._setup.events:
            self._go_through(event)
        self._end()
        return self.history

    def _note(self, event: Event) -> None:
        self.history.events[event] = self.history.now()
        print(f"{self.history.now():4.0f} s  {event}", flush=True)

    def _begin(self) -> None:
        for topic in self._setup.topics:
            self._servers.update_topic(topic, FIRST, QUEUES)

        # A classic client's consumer group is created on first use.
        grpc_consumers = [consumer for consumer in self._setup.consumers if consumer.library.is_grpc]
        self._servers.create_consumer_groups({consumer.name: consumer.kind.ordered for consumer in grpc_consumers})

        def start(running: RunningConsumer) -> None:
            running.take(running.consumer.plan.get(Event.BEGINNING, ()), threading.Event())

        with ThreadPoolExecutor(STARTS_AT_ONCE) as pool:
            list(pool.map(start, self._consumers))
            time.sleep(REBALANCE_SECONDS)

            self.history.traffic_since = self.history.now()
            self._note(Event.BEGINNING)
            list(pool.map(RunningProducer.start, self._starting_producers(Event.BEGINNING)))
        time.sleep(USUAL_CALM_SECONDS)

    def _starting_producers(self, event: Event) -> list[RunningProducer]:
        return [producer for producer in self._producers if producer.topic.first_send == event]

    def _go_through(self, event: Event) -> None:
        self._note(event)
        servers_done = threading.Event()
        tasks = [self._pool.submit(producer.start) for producer in self._starting_producers(event)]
        for running in self._consumers:
            tasks.append(self._pool.submit(running.take, running.consumer.plan.get(event, ()), servers_done))

        time.sleep(LEAD_SECONDS)
        try:
            self._operate(event)
        finally:
            servers_done.set()

        for task in tasks:
            task.result()
        time.sleep(CALM_SECONDS.get(event, USUAL_CALM_SECONDS))

    def _operate(self, event: Event) -> None:
        """Does the event's work on the servers, if it has any."""
        servers = self._servers
        affected = [producer for producer in self._producers if producer.topic.changed_by == event]
        topics = [producer.topic for producer in affected]
        match event:
            case Event.RECREATED_TOPIC:
                for producer in affected:
                    self._recreate(producer)
            case Event.MORE_QUEUES:
                for topic in topics:
                    servers.update_topic(topic, FIRST, 2 * QUEUES)
            case Event.FURTHER_BROKER_GROUP:
                servers.add_broker_group()
                for topic in topics:
                    servers.update_topic(topic, FURTHER, QUEUES)
            case Event.MOVE:
                list(self._pool.map(servers.move_topic, topics))
            case Event.ROLLING_RESTART:
                servers.restart_in_turn()
            case Event.KILLED_LEADER:
                servers.kill_leader()
            case Event.SHORT_OUTAGE | Event.LONG_OUTAGE:
                self._take_down(DOWN_SECONDS[event])

    def _recreate(self, producer: RunningProducer) -> None:
        with producer.turn:
            time.sleep(DRAIN_SECONDS)
            self.history.deletions[producer.topic.name] = self.history.now()
            self._servers.delete_topic(producer.topic)
            self._servers.update_topic(producer.topic, FIRST, QUEUES)

    def _take_down(self, seconds: float) -> None:
        begin = self.history.now()
        self._servers.kill_brokers()
        time.sleep(seconds)
        self._servers.start_brokers()
        self.history.outages.append(Outage(begin, self.history.now()))

    def _outstanding(self) -> int:
        logs = self.history.consumers.values()
        return sum(len(figures.required(self.history, log).keys() - figures.handled(log)) for log in logs)

    def _end(self) -> None:
        list(self._pool.map(RunningProducer.stop, self._producers))

        began = last_progress = self.history.now()
        outstanding = self._outstanding()
        while self.history.now() < min(began + LONGEST_END_SECONDS, last_progress + QUIET_SECONDS):
            time.sleep(END_POLL_SECONDS)
            previous, outstanding = outstanding, self._outstanding()
            if outstanding == 0:
                break
            if outstanding < previous:
                last_progress = self.history.now()
        print(f"{self.history.now():4.0f} s  end", flush=True)


def _check_processes(servers: Servers, drivers: Drivers) -> None:
    crashed = [driver.name for driver in drivers.started if driver.has_crashed]
    if crashed:
        raise Failed(f"client processes have crashed: {crashed}")
    for cluster in servers.groups.values():
        # This fails if a server has ended.
        cluster.until(lambda: None)


def main(directory: Path) -> None:
    setup: Setup = pickle.loads((directory / SETUP_FILE).read_bytes())
    isolation.set_up(LIMIT_SECONDS)

    servers = RocketMq(directory, setup.work) if setup.binaries is None else RaftMq(directory, setup.binaries)
    clients = Cluster("clients", directory)
    with ExitStack() as cleanup:
        for cluster in (*servers.groups.values(), clients):
            cleanup.callback(cluster.close)

        servers.start()
        drivers = Drivers(clients, setup.work, servers.addresses)
        if backlog.TOPIC in setup.topics:
            history = backlog.run(setup.consumers, servers, drivers)
        elif canary.TOPIC in setup.topics and isinstance(servers, RaftMq):
            history = canary.run(setup.consumers, servers, drivers)
        else:
            history = Trial(setup, servers, drivers).run()

        _check_processes(servers, drivers)
        (directory / HISTORY_FILE).write_bytes(pickle.dumps(history))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
