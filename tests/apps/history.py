"""Everything that the applications did and saw in one run. Times are seconds since its start."""

import time
from dataclasses import dataclass, field

from .script import MESSAGE_GROUPS, TAGS, Event, Start


@dataclass(frozen=True)
class Message:
    topic: str
    number: int

    @classmethod
    def parse(cls, body: str) -> Message:
        topic, _, number = body.partition("/")
        return cls(topic, int(number))

    @property
    def body(self) -> str:
        return f"{self.topic}/{self.number}"

    @property
    def tag(self) -> str:
        return TAGS[self.number % len(TAGS)]

    @property
    def message_group(self) -> str:
        return str(self.number % MESSAGE_GROUPS)


@dataclass(frozen=True)
class Send:
    # When the call returned.
    at: float
    acknowledged: bool
    rolled_back: bool = False


@dataclass(frozen=True)
class Delivery:
    at: float
    message: Message
    # The listener failed, and asked for a retry.
    rejected: bool = False
    # The instance whose listener got it.
    member: str = ""


@dataclass(frozen=True)
class Error:
    at: float
    text: str


@dataclass(frozen=True)
class Version:
    """An instance of a consumer, with the time at which its start returned."""

    at: float
    start: Start


@dataclass(frozen=True)
class Outage:
    """From the kill of all brokers until every broker group serves again."""

    begin: float
    end: float


@dataclass
class ProducerLog:
    sends: dict[Message, Send] = field(default_factory=dict)
    # The messages of transaction checks. The producer commits them all.
    checked: set[Message] = field(default_factory=set)
    errors: list[Error] = field(default_factory=list)
    stopped_at: float = 0


@dataclass
class ConsumerLog:
    ordered: bool = False
    versions: list[Version] = field(default_factory=list)
    deliveries: list[Delivery] = field(default_factory=list)
    errors: list[Error] = field(default_factory=list)
    # When it began to drain a backlog. The wait for a message counts from then at the earliest.
    resumed_at: float = 0


@dataclass
class History:
    # By topic.
    producers: dict[str, ProducerLog] = field(default_factory=dict)
    # By application.
    consumers: dict[str, ConsumerLog] = field(default_factory=dict)
    events: dict[Event, float] = field(default_factory=dict)
    outages: list[Outage] = field(default_factory=list)
    # When a topic was deleted.
    deletions: dict[str, float] = field(default_factory=dict)
    # When the first producer started.
    traffic_since: float = 0
    origin: float = field(default_factory=time.monotonic)

    def now(self) -> float:
        return time.monotonic() - self.origin

    def event_at(self, at: float) -> Event:
        """The last event that had begun by then."""
        begun = [event for event, since in self.events.items() if since <= at]
        return begun[-1] if begun else Event.BEGINNING

    def uptime(self, begin: float, end: float) -> float:
        """The seconds between two times, without those of outages."""
        down = sum(max(0, min(end, outage.end) - max(begin, outage.begin)) for outage in self.outages)
        return end - begin - down
