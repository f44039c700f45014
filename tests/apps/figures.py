"""Counts every message of a history, and gives each application its figures."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import pairwise

from .history import ConsumerLog, Error, History, Message, ProducerLog, Send, Version

FIGURES = ("missing", "unwanted", "repeated", "reordered", "pause", "errors")
# A consumer group that first starts under traffic may choose its offsets this much later.
FIRST_START_SECONDS = 35
# A new filter counts for the messages that are sent this long after its instance has started.
NEW_FILTER_SECONDS = 2
# Messages this recent may still be unread when their tag or topic is dropped or deleted.
UNREAD_SECONDS = 40
# After an outage, calls may fail until the clients have refreshed their routes.
RECOVERY_SECONDS = 35


@dataclass(frozen=True)
class Finding:
    """One thing that adds to a figure, or for a pause its length."""

    at: float
    text: str
    amount: int = 1


@dataclass
class Findings:
    by_figure: dict[str, list[Finding]] = field(default_factory=lambda: {figure: [] for figure in FIGURES})
    # The messages that a consumer had to get, or that a producer has sent.
    messages: int = 0

    def figures(self) -> dict[str, int]:
        return {figure: sum(finding.amount for finding in found) for figure, found in self.by_figure.items()}


def _wants(version: Version, message: Message) -> bool:
    expression = version.start.subscriptions.get(message.topic, "")
    return expression == "*" or message.tag in expression.split(" || ")


def _is_required(history: History, log: ConsumerLog, message: Message, send: Send) -> bool:
    """Whether the consumer must get it. It may also get others that one of its versions wants."""
    if not send.acknowledged or send.rolled_back or not log.versions:
        return False

    first_start = log.versions[0].at
    if first_start > history.traffic_since and history.uptime(first_start, send.at) < FIRST_START_SECONDS:
        return False

    deleted_at = history.deletions.get(message.topic)
    if deleted_at is not None and 0 <= deleted_at - send.at < UNREAD_SECONDS:
        return False

    established = [version for version in log.versions if version.at <= send.at - NEW_FILTER_SECONDS]
    arriving = [version for version in log.versions if -NEW_FILTER_SECONDS < version.at - send.at < UNREAD_SECONDS]
    return all(_wants(version, message) for version in (*established[-1:], *arriving))


def required(history: History, log: ConsumerLog) -> dict[Message, Send]:
    """The messages that a consumer must handle, among them all that it has asked to get again."""
    rejected = {delivery.message for delivery in log.deliveries if delivery.rejected}
    topics = {topic for version in log.versions for topic in version.start.subscriptions}
    return {
        message: send
        for topic in sorted(topics)
        for message, send in history.producers[topic].sends.items()
        if message in rejected or _is_required(history, log, message, send)
    }


def handled(log: ConsumerLog) -> set[Message]:
    return {delivery.message for delivery in log.deliveries if not delivery.rejected}


def _is_unwanted(history: History, log: ConsumerLog, message: Message) -> bool:
    if not any(_wants(version, message) for version in log.versions):
        return True

    producer = history.producers[message.topic]
    send = producer.sends.get(message)
    return send is None or (send.rolled_back and message not in producer.checked)


def _repeats(log: ConsumerLog) -> list[Finding]:
    times = Counter[Message]()
    found = []
    for delivery in log.deliveries:
        times[delivery.message] += not delivery.rejected
        if not delivery.rejected and times[delivery.message] > 1:
            found.append(Finding(delivery.at, delivery.message.body))
    return found


def _reordered(first_deliveries: dict[Message, float], must_get: dict[Message, Send]) -> list[Finding]:
    """The required messages that first came after a later one of their message group."""
    highest: dict[str, int] = {}
    found = []
    for message, at in first_deliveries.items():
        if message in must_get and message.number < highest.get(message.message_group, 0):
            found.append(Finding(at, message.body))
        highest[message.message_group] = max(message.number, highest.get(message.message_group, 0))
    return found


def _gaps(history: History, times: Sequence[float], text: str) -> list[Finding]:
    return [Finding(earlier, text, round(history.uptime(earlier, later))) for earlier, later in pairwise(times)]


def _longest(pauses: Sequence[Finding]) -> list[Finding]:
    return sorted(pauses, key=lambda pause: pause.amount)[-1:]


def _errors(history: History, errors: Sequence[Error]) -> list[Finding]:
    def is_expected(at: float) -> bool:
        return any(outage.begin <= at <= outage.end + RECOVERY_SECONDS for outage in history.outages)

    return [Finding(error.at, error.text) for error in errors if not is_expected(error.at)]


def of_consumer(history: History, log: ConsumerLog) -> Findings:
    must_get = required(history, log)
    done = handled(log)
    first_deliveries: dict[Message, float] = {}
    for delivery in log.deliveries:
        first_deliveries.setdefault(delivery.message, delivery.at)

    # A wait shows one queue that stalls. A gap also shows the time in which no send succeeded.
    gaps = _gaps(history, list(first_deliveries.values()), "no new message came")
    due = {message: max(send.at, log.resumed_at) for message, send in must_get.items()}
    waits = [
        Finding(since, message.body, max(0, round(history.uptime(since, first_deliveries[message]))))
        for message, since in due.items()
        if message in first_deliveries
    ]
    by_figure = {
        "missing": [Finding(send.at, message.body) for message, send in must_get.items() if message not in done],
        "unwanted": [
            Finding(at, message.body) for message, at in first_deliveries.items() if _is_unwanted(history, log, message)
        ],
        "repeated": _repeats(log),
        "reordered": _reordered(first_deliveries, must_get) if log.ordered else [],
        "pause": _longest([*gaps, *waits]),
        "errors": _errors(history, log.errors),
    }
    return Findings(by_figure, len(must_get))


def of_producer(history: History, log: ProducerLog) -> Findings:
    successes = [send.at for send in log.sends.values() if send.acknowledged]
    gaps = _gaps(history, [*successes, log.stopped_at], "no send succeeded")

    findings = Findings(messages=len(successes))
    findings.by_figure["pause"] = _longest(gaps)
    findings.by_figure["errors"] = _errors(history, log.errors)
    return findings
