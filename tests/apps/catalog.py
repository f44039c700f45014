"""The topics and the applications."""

from .script import (
    AwaitServers,
    Consumer,
    Event,
    Kill,
    Kind,
    Library,
    Look,
    Plan,
    Script,
    Start,
    Step,
    Stop,
    Topic,
    TopicType,
    Wait,
    order,
)

JAVA_4, JAVA_5, GO, GRPC_JAVA, GRPC_GO, GRPC_PYTHON = Library
JAVA = (JAVA_4, JAVA_5)
CLASSIC = (*JAVA, GO)
GRPC = (GRPC_JAVA, GRPC_GO, GRPC_PYTHON)

CONCURRENT = Kind("concurrent", "push")
ORDERLY = Kind("orderly", "push", {"orderly": True}, ordered=True)
BROADCASTING = Kind("broadcasting", "push", {"broadcasting": True})
SLOW = Kind("slow", "push", {"work_ms": 3000})
VIP = Kind("vip", "push", {"vip": True})
LITE = Kind("lite", "lite")
ASSIGN = Kind("assign", "assign")
JOB = Kind("job", "job")
# It subscribes as a lite pull consumer does, but never commits.
LOOKER = Kind("looker", "lite", {"never_commits": True})
PUSH = Kind("push", "push")
SIMPLE = Kind("simple", "simple")
FIFO = Kind("fifo", "push", ordered=True)
SIMPLE_FIFO = Kind("simple-fifo", "simple", ordered=True)

ALL = "*"
NARROW = "a"
WIDE = "a || b"
OVERLAP = Wait(8)
DOWNTIME = Wait(3)
# Long enough for every classic client to refresh its routes.
ROUTE_REFRESH = Wait(35)

TRANSACTION_TOPICS = (
    *(Topic(f"transactions-{library}", library, TopicType.TRANSACTION) for library in Library),
    # These libraries open their Telemetry stream again every five minutes. A producer that has
    # just started waits the longest for that.
    *(
        Topic(f"new-transactions-{library}", library, TopicType.TRANSACTION, first_send=Event.SHORT_OUTAGE)
        for library in (GRPC_GO, GRPC_PYTHON)
    ),
)
TOPICS = (
    Topic("plain", JAVA_4),
    Topic("second", GRPC_PYTHON),
    Topic("vip", JAVA_4, vip=True),
    Topic("ordered", JAVA_5, TopicType.FIFO),
    Topic("fifo", GRPC_JAVA, TopicType.FIFO),
    Topic("recreated", JAVA_5, changed_by=Event.RECREATED_TOPIC),
    Topic("enlarged", GO, changed_by=Event.MORE_QUEUES),
    Topic("extended", GRPC_GO, changed_by=Event.FURTHER_BROKER_GROUP),
    Topic("moved", JAVA_4, changed_by=Event.MOVE),
    Topic("moved-fifo", GRPC_JAVA, TopicType.FIFO, changed_by=Event.MOVE),
    *TRANSACTION_TOPICS,
)

Client = tuple[Library, Kind]


def _each(libraries: tuple[Library, ...], *kinds: Kind) -> list[Client]:
    return [(library, kind) for library in libraries for kind in kinds]


def _usual_topic(library: Library, kind: Kind) -> str:
    if kind.ordered:
        return "fifo" if library.is_grpc else "ordered"
    return "vip" if kind == VIP else "plain"


def _readers(story: str, topic: str, clients: list[Client]) -> list[Consumer]:
    """Consumers with one instance, which runs throughout."""
    plan: Plan = {Event.BEGINNING: (Start({topic: ALL}),)}
    return [Consumer(library, kind, story, plan) for library, kind in clients]


def _latecomers(story: str, topic: str, event: Event, wait: Step, clients: list[Client]) -> list[Consumer]:
    plan: Plan = {event: (wait, Start({topic: ALL}))}
    return [Consumer(library, kind, story, plan) for library, kind in clients]


def _deployed(story: str, event: Event, first: str, steps: list[Step | str], clients: list[Client]) -> list[Consumer]:
    """Consumers of their usual topic. A string among the steps starts an instance with that filter."""
    consumers = []
    for library, kind in clients:
        topic = _usual_topic(library, kind)
        deploy = tuple(Start({topic: step}) if isinstance(step, str) else step for step in steps)
        plan = {Event.BEGINNING: (Start({topic: first}),), event: deploy}
        consumers.append(Consumer(library, kind, story, plan))
    return consumers


def _steady() -> list[Consumer]:
    """Only the events of the whole cluster reach these."""
    clients = [
        *_each(CLASSIC, CONCURRENT, ORDERLY, BROADCASTING, SLOW),
        *_each(JAVA, VIP, LITE, ASSIGN, JOB),
        *_each(GRPC, PUSH, SIMPLE),
        *_each((GRPC_JAVA, GRPC_GO), FIFO),
        (JAVA_5, LOOKER),
    ]
    consumers = []
    for library, kind in clients:
        # A second orderly Go instance can wait a minute for its locks, depending on when it starts.
        is_shared = kind == CONCURRENT or (kind == ORDERLY and library != GO)
        instances = 2 if is_shared else 1
        start = Start({_usual_topic(library, kind): ALL})
        consumers.append(Consumer(library, kind, "steady", {Event.BEGINNING: (start,) * instances}))

    for topic in TRANSACTION_TOPICS:
        consumers += _readers(topic.name, topic.name, [(JAVA_5, CONCURRENT)])
    return consumers


def _redeploys() -> list[Consumer]:
    rolled = [(JAVA_4, ORDERLY), (JAVA_5, CONCURRENT), (JAVA_5, LITE), (GO, CONCURRENT), (GRPC_JAVA, PUSH)]
    restarted = [(JAVA_4, BROADCASTING), (JAVA_4, ASSIGN), (JAVA_5, ORDERLY), (GO, ORDERLY), (GRPC_GO, SIMPLE)]
    killed = [(JAVA_4, CONCURRENT), (GO, CONCURRENT), (GRPC_GO, PUSH)]
    return [
        *_deployed("rolled", Event.ROLLING_DEPLOY, ALL, [ALL, OVERLAP, Stop()], rolled),
        *_deployed("restarted", Event.STOP_AND_START, ALL, [Stop(), DOWNTIME, ALL], restarted),
        *_deployed("killed", Event.KILLED_APPLICATION, ALL, [Kill(), DOWNTIME, ALL], killed),
    ]


def _wider_filters() -> list[Consumer]:
    widened = [(JAVA_4, CONCURRENT), (JAVA_5, ORDERLY), (GO, CONCURRENT), (GRPC_JAVA, PUSH), (GRPC_GO, FIFO)]
    looked_at: list[Step | str] = [WIDE, DOWNTIME, Look("plain", "c", seconds=8), Stop()]
    through_outage: list[Step | str] = [WIDE, AwaitServers(), OVERLAP, Stop()]
    while_extended: Plan = {
        Event.BEGINNING: (Start({"extended": NARROW}),),
        Event.FURTHER_BROKER_GROUP: (Start({"extended": WIDE}), AwaitServers(), ROUTE_REFRESH, Stop()),
    }
    return [
        *_deployed("widened", Event.WIDER_FILTER, NARROW, [WIDE, OVERLAP, Stop()], widened),
        *_deployed("widened-and-looked-at", Event.WIDER_FILTER, NARROW, looked_at, [(JAVA_5, CONCURRENT)]),
        *_deployed("widened-in-outage", Event.LONG_OUTAGE, NARROW, through_outage, [(JAVA_5, ORDERLY)]),
        Consumer(JAVA_5, CONCURRENT, "widened-while-extended", while_extended),
    ]


def _narrower_filters() -> list[Consumer]:
    event = Event.NARROWER_FILTER
    rolled = [(JAVA_5, CONCURRENT), (JAVA_5, ORDERLY), (GO, ORDERLY), (GRPC_JAVA, FIFO)]
    restarted = [(JAVA_4, ORDERLY), (JAVA_5, ORDERLY), (GRPC_GO, FIFO)]
    killed = [(GRPC_JAVA, SIMPLE_FIFO), (GRPC_GO, FIFO), (GRPC_GO, PUSH)]

    # Each version adds a tag of its own, which no message has.
    changes: list[Step | str] = []
    for version in range(11):
        changes += [f"{NARROW} || v{version}", Wait(2), Stop()]

    rollback: list[Step | str] = [WIDE, OVERLAP, Stop(), NARROW, DOWNTIME, Stop()]
    rolled_back = [(JAVA_4, ORDERLY), (JAVA_5, CONCURRENT), (GRPC_GO, PUSH)]
    return [
        *_deployed("narrowed-rolling", event, WIDE, [NARROW, OVERLAP, Stop()], rolled),
        *_deployed("narrowed-restarting", event, WIDE, [Stop(), DOWNTIME, NARROW], restarted),
        *_deployed("narrowed-after-kill", event, WIDE, [Kill(), DOWNTIME, NARROW], killed),
        *_deployed("changed-often", event, NARROW, changes, [(JAVA_5, ORDERLY)]),
        *_deployed("rolled-back", Event.ROLLBACK, NARROW, rollback, rolled_back),
    ]


def _dropped_topics() -> list[Consumer]:
    """The second version widens a filter and fails the new messages. The third drops that topic."""
    first = Start({"plain": NARROW, "second": NARROW})
    failing = Start({"plain": NARROW, "second": WIDE}, fail_tag="b")
    third = Start({"plain": NARROW})
    plan: Plan = {
        Event.BEGINNING: (first,),
        Event.DROPPED_TOPIC: (failing, DOWNTIME, Stop(), Wait(12), Stop(), third),
    }
    # Go has a listener for each topic, so it cannot handle the retries of one that it has dropped.
    return [Consumer(library, CONCURRENT, "drops-topic", plan) for library in JAVA]


def _changed_topics() -> list[Consumer]:
    usual = [(JAVA_4, CONCURRENT), (JAVA_5, LITE), (GO, CONCURRENT), (GRPC_JAVA, PUSH)]
    return [
        *_readers("recreated", "recreated", [*usual, (JAVA_5, BROADCASTING)]),
        *_readers("enlarged", "enlarged", [*usual, (JAVA_5, ASSIGN)]),
        *_readers("extended", "extended", usual),
        *_readers("moved", "moved", [*usual, (JAVA_5, LOOKER)]),
        *_readers("moved", "moved-fifo", [(JAVA_5, ORDERLY), (GRPC_GO, FIFO)]),
    ]


def _late_starts() -> list[Consumer]:
    after = AwaitServers()
    own_offsets = [*_each((JAVA_4,), BROADCASTING, ASSIGN), *_each(JAVA, JOB), (JAVA_5, CONCURRENT)]
    pushing = [(JAVA_4, CONCURRENT), (GO, CONCURRENT), (GRPC_JAVA, PUSH)]
    return [
        *_latecomers("after-recreation", "recreated", Event.RECREATED_TOPIC, after, own_offsets),
        *_latecomers("after-move", "moved", Event.MOVE, after, [(JAVA_5, LOOKER), (JAVA_4, CONCURRENT)]),
        *_latecomers("in-outage", "plain", Event.LONG_OUTAGE, Wait(70), pushing),
        *_latecomers("in-rolling-restart", "plain", Event.ROLLING_RESTART, Wait(10), pushing),
        # It still has the topic's backlog in its buffer when the leader dies.
        *_latecomers("with-backlog", "plain", Event.KILLED_LEADER, Wait(0), [(JAVA_4, SLOW)]),
    ]


CONSUMERS = (
    *_steady(),
    *_redeploys(),
    *_wider_filters(),
    *_narrower_filters(),
    *_dropped_topics(),
    *_changed_topics(),
    *_late_starts(),
)


def script_of(seed: int) -> Script:
    return Script(f"seed-{seed}", TOPICS, CONSUMERS, order(seed))
