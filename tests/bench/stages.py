"""The stages of a run. The systems of a stage take turns under load."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from loads import LOADS
from systems import MANY_CLIENTS, SCANS, ZONES, kafka, nats, raftmq, rocketmq, rocketmq_proxy

SYSTEMS = raftmq.SYSTEMS | nats.SYSTEMS | kafka.SYSTEMS | rocketmq.SYSTEMS | rocketmq_proxy.SYSTEMS


class Case(NamedTuple):
    stage: str
    system: str
    load: str

    def on_baseline(self) -> Case:
        """A peer's case stays as it is."""
        return self._replace(system=raftmq.BASELINES.get(self.system, self.system))


@dataclass(frozen=True)
class Stage:
    title: str
    # Ours is first, and decides the loads.
    systems: Sequence[str]
    only: Sequence[str] = tuple(LOADS)
    # Of --limit, kept from earlier stages for this one's start, backlogs and warm-up.
    reserve_seconds: float = 75


FRAMES = ("raftmq-frames", "rocketmq-frames")
STAGES = {
    "shipped": Stage(
        "As shipped: classic Java clients with TLS and users",
        ("raftmq-haproxy", "rocketmq-secure", "raftmq-service"),
    ),
    "shipped-grpc": Stage(
        "As shipped: Java gRPC clients with TLS and users",
        ("raftmq-grpc", "rocketmq-grpc-local", "raftmq-grpc-spread", "rocketmq-grpc-cluster"),
        reserve_seconds=300,
    ),
    "classic": Stage(
        "Classic Java client",
        ("raftmq-remoting", "rocketmq", "raftmq-spread", "raftmq-follower", "nats-fsync"),
    ),
    "binary": Stage("Classic Java client, binary headers", ("raftmq-binary", "rocketmq-binary")),
    "zones": Stage(f"Classic Java client, {ZONES}", ("raftmq-zones", "nats-zones")),
    "unary": Stage("Unary gRPC", ("raftmq-unary", "raftmq-forwarded", "echo"), reserve_seconds=5),
    "java": Stage("Official Java gRPC client", ("raftmq-java",)),
    "sharing": Stage("Many topics, groups and connections", FRAMES, (*SCANS, *MANY_CLIENTS)),
    # On new processes: memory that an earlier load has freed would hide the growth. So would a
    # JVM's heap.
    "idle": Stage("Idle pulls", ("raftmq-frames",), ("idle",), reserve_seconds=15),
    "sdk": Stage("SDK, beside peers with fsync", ("raftmq-sdk", "kafka-fsync", "nats-fsync")),
    "no-fsync": Stage("SDK, beside peers without fsync", ("raftmq-sdk", "kafka", "nats")),
}


def select(systems: Sequence[str], loads: Sequence[str]) -> list[Case]:
    """Leaves out a stage whose cases all run in another."""
    chosen = [case for case in _cases() if case.system in systems and case.load in loads]
    work = {name: {case[1:] for case in chosen if case.stage == name} for name in STAGES}
    for name in reversed(STAGES):
        if any(work[name] <= cases for other, cases in work.items() if other != name):
            del work[name]
    return [case for case in chosen if case.stage in work]


def _cases() -> Iterator[Case]:
    for name, stage in STAGES.items():
        for load in stage.only:
            for system in stage.systems:
                if all(load in SYSTEMS[it].loads for it in (stage.systems[0], system)):
                    case = Case(name, system, load)
                    yield from dict.fromkeys((case, case.on_baseline()))
