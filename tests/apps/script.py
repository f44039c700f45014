"""The terms in which applications and events are described, and the order of the events."""

import random
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

# Raise this after a change of the runner or the drivers that affects the figures. It invalidates
# the records of the references, as any change of the catalog does by itself.
VERSION = 1
# A topic's messages take these tags, and its message groups, in turn.
TAGS = ("a", "b", "c")
MESSAGE_GROUPS = 4
SEND_INTERVAL_SECONDS = 1.0


class Event(StrEnum):
    BEGINNING = "beginning"
    ROLLING_DEPLOY = "rolling-deploy"
    STOP_AND_START = "stop-and-start"
    KILLED_APPLICATION = "killed-application"
    WIDER_FILTER = "wider-filter"
    NARROWER_FILTER = "narrower-filter"
    DROPPED_TOPIC = "dropped-topic"
    ROLLBACK = "rollback"
    RECREATED_TOPIC = "recreated-topic"
    MORE_QUEUES = "more-queues"
    FURTHER_BROKER_GROUP = "further-broker-group"
    MOVE = "move"
    ROLLING_RESTART = "rolling-restart"
    KILLED_LEADER = "killed-leader"
    SHORT_OUTAGE = "down-15s"
    LONG_OUTAGE = "down-80s"


# The events that a seed puts in order.
EVENTS: list[Event] = [event for event in Event if event != Event.BEGINNING]


class Library(StrEnum):
    JAVA_4 = "java4"
    JAVA_5 = "java5"
    GO = "go"
    GRPC_JAVA = "grpc-java"
    GRPC_GO = "grpc-go"
    GRPC_PYTHON = "grpc-python"

    @property
    def is_grpc(self) -> bool:
        return self.startswith("grpc")


class TopicType(StrEnum):
    NORMAL = "NORMAL"
    FIFO = "FIFO"
    TRANSACTION = "TRANSACTION"


@dataclass(frozen=True)
class Topic:
    """A topic and its only producer."""

    name: str
    library: Library
    type: TopicType = TopicType.NORMAL
    # The event that re-creates, enlarges, extends or moves it.
    changed_by: Event | None = None
    first_send: Event = Event.BEGINNING
    vip: bool = False

    @property
    def producer(self) -> str:
        return f"{self.library}-sends-{self.name}"


@dataclass(frozen=True)
class Start:
    """Starts a further instance of a consumer."""

    # The tag expression for each topic.
    subscriptions: Mapping[str, str]
    # The instance fails every message with this tag.
    fail_tag: str | None = None


@dataclass(frozen=True, kw_only=True)
class SlowStart(Start):
    """Starts an instance whose listener takes this long for each message."""

    work_ms: int


@dataclass(frozen=True)
class Stop:
    """Shuts the oldest instance down."""


@dataclass(frozen=True)
class Kill:
    """Kills the process of all instances."""


@dataclass(frozen=True)
class Wait:
    seconds: float


@dataclass(frozen=True)
class AwaitServers:
    """Waits until the event's work on the servers is done."""


@dataclass(frozen=True)
class Look:
    """A lite pull consumer of the same consumer group reads the topic, and commits nothing."""

    topic: str
    filter: str
    seconds: float


Step = Start | Stop | Kill | Wait | AwaitServers | Look
Plan = Mapping[Event, tuple[Step, ...]]


@dataclass(frozen=True)
class Kind:
    """How a consumer reads."""

    name: str
    # The driver's command that starts an instance, and its further fields.
    command: str
    options: Mapping[str, object] = field(default_factory=dict)
    ordered: bool = False


@dataclass(frozen=True)
class Consumer:
    """An application with its own consumer group, which has the application's name."""

    library: Library
    kind: Kind
    story: str
    plan: Plan

    @property
    def name(self) -> str:
        return f"{self.library}-{self.kind.name}-{self.story}"

    @property
    def steps(self) -> list[Step]:
        return [step for steps in self.plan.values() for step in steps]

    @property
    def topics(self) -> set[str]:
        return {topic for step in self.steps if isinstance(step, Start) for topic in step.subscriptions}


@dataclass(frozen=True)
class Script:
    """The applications and events of one run. The references have a record for each name."""

    name: str
    topics: tuple[Topic, ...]
    consumers: tuple[Consumer, ...]
    events: list[Event]


def order(seed: int) -> list[Event]:
    """Every event after the beginning, once. The move comes after its broker group was added."""
    generator = random.Random(seed)
    # Only `random()` gives the same numbers in every version of Python.
    events = sorted(EVENTS, key=lambda _event: generator.random())

    first, second = sorted(map(events.index, (Event.FURTHER_BROKER_GROUP, Event.MOVE)))
    events[first] = Event.FURTHER_BROKER_GROUP
    events[second] = Event.MOVE
    return events
