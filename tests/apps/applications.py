"""The running producers and consumers. They write what they do and see into the history."""

import itertools
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from functools import partial

from cluster import Failed

from .drivers import Driver, Drivers, Report
from .history import ConsumerLog, Delivery, Error, History, Message, ProducerLog, Send, Version
from .script import (
    SEND_INTERVAL_SECONDS,
    AwaitServers,
    Consumer,
    Kill,
    Look,
    SlowStart,
    Start,
    Step,
    Stop,
    Topic,
    TopicType,
    Wait,
)

# A supervisor starts an application again if its client cannot start.
START_ATTEMPTS = 40
START_RETRY_SECONDS = 5
# A transactional producer takes these in turn. Its checker commits an open transaction.
ENDINGS = ("open", "commit", "commit", "rollback")
# A simple consumer has no defaults for these.
AWAIT_MS = 5000
INVISIBLE_MS = 15_000
RECEIVE_SIZE = 16
RECEIVE_RETRY_SECONDS = 1
BACKLOG_SENDS_AT_ONCE = 16


def _keep_starting(start: Callable[[], object], history: History, errors: list[Error]) -> None:
    for _ in range(START_ATTEMPTS):
        try:
            start()
            return
        except Failed as error:
            errors.append(Error(history.now(), f"start: {error}"))
            time.sleep(START_RETRY_SECONDS)
    raise Failed(f"an application never started: {errors[-1].text}")


class RunningProducer:
    """Sends a topic's messages, one at a time. It does not repeat a send that failed."""

    def __init__(self, topic: Topic, drivers: Drivers, history: History) -> None:
        self.topic = topic
        # An operator holds this to keep the producer from sending.
        self.turn = threading.Lock()
        self._driver = drivers.shared(topic.library)
        self._history = history
        self._log = history.producers.setdefault(topic.name, ProducerLog())
        self._stopping = threading.Event()

    def start(self, interval_seconds: float = SEND_INTERVAL_SECONDS) -> None:
        self._start_client()
        threading.Thread(target=self._send_until_stopped, args=[interval_seconds], daemon=True).start()

    def send_backlog(self, count: int) -> None:
        """Sends this many messages as fast as it can, and stops."""
        self._start_client()
        with ThreadPoolExecutor(BACKLOG_SENDS_AT_ONCE) as pool:
            list(pool.map(self._send, (Message(self.topic.name, number) for number in range(count))))
        self.stop()

    def _start_client(self) -> None:
        name = self.topic.producer
        verdict = "commit" if self.topic.type == TopicType.TRANSACTION else None
        fields = {"group": name, "instance": name, "topics": [self.topic.name], "vip": self.topic.vip}

        self._driver.listeners[name] = lambda check: self._log.checked.add(Message.parse(check["message"]["body"]))
        _keep_starting(
            lambda: self._driver.call("producer", client=name, verdict=verdict, **fields),
            self._history,
            self._log.errors,
        )

    def stop(self) -> None:
        """Ends the sends. The producer still responds to transaction checks."""
        self._stopping.set()
        self._log.stopped_at = self._history.now()
        with self.turn:
            pass

    def _send_until_stopped(self, interval_seconds: float) -> None:
        for number in itertools.count():
            with self.turn:
                if self._stopping.is_set():
                    return
                self._send(Message(self.topic.name, number))
            time.sleep(interval_seconds)

    def _send(self, message: Message) -> None:
        ending = ENDINGS[message.number % len(ENDINGS)] if self.topic.type == TopicType.TRANSACTION else None
        message_group = message.message_group if self.topic.type == TopicType.FIFO else None
        fields = {"topic": message.topic, "body": message.body, "tag": message.tag, "message_group": message_group}

        acknowledged = True
        try:
            self._driver.call("send", client=self.topic.producer, transaction=ending, **fields)
        except Failed as error:
            acknowledged = False
            self._log.errors.append(Error(self._history.now(), f"send: {error}"))
        self._log.sends[message] = Send(self._history.now(), acknowledged, rolled_back=ending == "rollback")


@dataclass
class _Instance:
    name: str
    driver: Driver
    stopping: threading.Event = field(default_factory=threading.Event)
    # The thread that makes a simple consumer's calls.
    receiver: threading.Thread | None = None


class RunningConsumer:
    """Takes the steps of a consumer's plan."""

    def __init__(self, consumer: Consumer, drivers: Drivers, history: History) -> None:
        self.consumer = consumer
        self._drivers = drivers
        self._history = history
        self._log = history.consumers.setdefault(consumer.name, ConsumerLog(consumer.kind.ordered))
        self._instances: list[_Instance] = []
        self._numbers = itertools.count()

    def take(self, steps: Sequence[Step], servers_done: threading.Event) -> None:
        for step in steps:
            match step:
                case Start():
                    _keep_starting(partial(self._start, step), self._history, self._log.errors)
                case Stop():
                    self._stop(self._instances.pop(0))
                case Kill():
                    self._kill()
                case Wait():
                    time.sleep(step.seconds)
                case AwaitServers():
                    servers_done.wait()
                case Look():
                    self._look(step)

    def _new_instance(self) -> _Instance:
        name = f"{self.consumer.name}-{next(self._numbers)}"
        if Kill() in self.consumer.steps:
            return _Instance(name, self._drivers.start(self.consumer.library, name))
        return _Instance(name, self._drivers.shared(self.consumer.library))

    def _start(self, start: Start) -> None:
        kind = self.consumer.kind
        instance = self._new_instance()
        instance.driver.listeners[instance.name] = self._on_report

        # Instances share a process, and need a client id each, as they would have on their own
        # hosts. A broadcasting consumer finds its stored offsets by that id. A job gets a new one
        # for each run, by default.
        client_id = {"broadcasting": self.consumer.name, "job": None}.get(kind.name, instance.name)
        work = {"work_ms": start.work_ms} if isinstance(start, SlowStart) else {}
        topic, expression = next(iter(start.subscriptions.items()))
        instance.driver.call(
            kind.command,
            client=instance.name,
            instance=client_id,
            group=self.consumer.name,
            topic=topic,
            filter=expression,
            subscriptions=start.subscriptions,
            fail_tag=start.fail_tag,
            await_ms=AWAIT_MS,
            **kind.options,
            **work,
        )
        self._log.versions.append(Version(self._history.now(), start))
        self._instances.append(instance)

        if kind.command == "simple":
            instance.receiver = threading.Thread(target=self._receive, args=[instance], daemon=True)
            instance.receiver.start()

    def _stop(self, instance: _Instance) -> None:
        instance.stopping.set()
        if instance.receiver is not None:
            instance.receiver.join()

        try:
            instance.driver.call("close", client=instance.name)
        except Failed as error:
            self._note_error(f"close: {error}")

    def _kill(self) -> None:
        for instance in self._instances:
            instance.stopping.set()
            instance.driver.kill()
        self._instances.clear()

    def _look(self, look: Look) -> None:
        """The reader has no listener, so its messages do not count as the application's."""
        reader = self._new_instance()
        reader.driver.call("assign", client=reader.name, group=self.consumer.name, topic=look.topic, filter=look.filter)
        time.sleep(look.seconds)
        self._stop(reader)

    def _receive(self, instance: _Instance) -> None:
        call = partial(instance.driver.call, client=instance.name)
        while not instance.stopping.is_set():
            try:
                batch = call("receive", max=RECEIVE_SIZE, invisible_ms=INVISIBLE_MS)
                for message in batch["messages"]:
                    self._log.deliveries.append(Delivery(self._history.now(), Message.parse(message["body"])))
                    call("ack", token=message["token"])
            except Failed as error:
                if not instance.driver.killed:
                    self._note_error(f"receive or ack: {error}")
                    time.sleep(RECEIVE_RETRY_SECONDS)

    def _on_report(self, report: Report) -> None:
        if report["event"] == "failed":
            self._note_error(report["error"])
        else:
            message = Message.parse(report["message"]["body"])
            rejected = report.get("rejected", False)
            self._log.deliveries.append(Delivery(self._history.now(), message, rejected, report["client"]))

    def _note_error(self, text: str) -> None:
        self._log.errors.append(Error(self._history.now(), text))
