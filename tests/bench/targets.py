"""The ratios and sizes that a run reports, and the value that each should reach."""

from dataclasses import dataclass
from functools import partial

import metrics
from metrics import Metric, rate
from stages import Case


@dataclass(frozen=True)
class Target:
    title: str
    metric: Metric
    ours: Case
    # The divisor, if this is a ratio of two cases.
    reference: Case | None = None
    # The least value of a rate, and the largest of any other metric.
    bound: float | None = None


_classic = partial(Case, "classic", "raftmq-remoting")
_binary = partial(Case, "binary", "raftmq-binary")
_frames = partial(Case, "sharing", "raftmq-frames")
_java = partial(Case, "java", "raftmq-java")
_sdk = partial(Case, "sdk", "raftmq-sdk")
_ZONES = Case("zones", "raftmq-zones", "single")
_UNARY = Case("unary", "raftmq-unary", "single")


def _over(title: str, ours: Case, peer: str, bound: float | None = None) -> Target:
    return Target(f"{title}: rate over {peer}", rate, ours, ours._replace(system=peer), bound)


def _cpu(title: str, load: str, bound: float) -> Target:
    title += ": servers' CPU time over the client's"
    return Target(title, metrics.server_over_client, _classic(load), bound=bound)


def _peak(title: str, case: Case) -> Target:
    return Target(f"peak memory of a broker, {title}, MiB", metrics.peak_mib, case, bound=128)


HEADLINE = (
    _over("classic async sends", _classic("single"), "rocketmq", 2.5),
    _over("classic async sends", _classic("single"), "nats-fsync", 1.5),
    _over("classic sync sends, 16 threads", _classic("sync"), "rocketmq"),
    _cpu("classic async sends", "single", 1.3),
    _cpu("classic sync sends, 16 threads", "sync", 1.6),
    _cpu("classic drain, default settings", "pull-default", 0.6),
    _over("classic drain, default settings", _classic("pull-default"), "rocketmq", 1),
    _over("classic drain, 256 a pull", _classic("pull"), "rocketmq", 1.1),
    Target(
        "one topic among 32: bytes read per body byte delivered",
        metrics.read,
        _frames("scan-shared"),
        bound=1.5,
    ),
    Target(
        "one topic among 32, cold: bytes from disk per body byte delivered",
        metrics.read_from_disk,
        _frames("scan-cold"),
    ),
    Target(
        "one topic among 32: CPU time over that of a topic alone",
        metrics.server_us,
        _frames("scan-shared"),
        _frames("scan"),
        1.3,
    ),
    _over("unary gRPC sends", _UNARY, "echo", 0.7),
    _over("Java gRPC async sends", _java("single"), "baseline-java"),
    _over("Java gRPC receive, one ack call a message", _java("receive-32"), "baseline-java", 1.6),
    # The client takes much of the shared cores, which pulls the ratio of rates towards 1.
    Target(
        "Java gRPC receive, one ack call a message: servers' CPU time over baseline-java",
        metrics.server_us,
        _java("receive-32"),
        _java("receive-32").on_baseline(),
    ),
    _over("SDK pull", _sdk("pull"), "kafka-fsync", 0.8),
    Target(
        "send p99 beside 50 consumer groups, over p99 without them",
        metrics.p99_ms,
        _frames("groups"),
        _frames("paced"),
        2,
    ),
    Target(
        "leader's CPU time for a send: 2,000 connections over one",
        metrics.leader_us,
        _frames("connections"),
        _frames("one-connection"),
        1.5,
    ),
    _peak("classic async sends", _classic("single")),
    _peak("classic drain", _classic("pull")),
    _peak("SDK pull", _sdk("pull")),
    Target(
        "memory for each idle pull, KiB",
        metrics.kib_each,
        Case("idle", "raftmq-frames", "idle"),
        bound=1,
    ),
)

FURTHER = (
    _over("classic async sends across zones", _ZONES, "nats-zones", 1.5),
    Target(
        "classic async sends across zones: p99 over nats-zones",
        metrics.p99_ms,
        _ZONES,
        _ZONES._replace(system="nats-zones"),
        1,
    ),
    _over("classic async sends, binary headers", _binary("single"), "rocketmq-binary", 2.5),
    _over("classic drain, 256 a pull, binary headers", _binary("pull"), "rocketmq-binary", 1.1),
    _over("unary gRPC sends", _UNARY, "baseline", 1.5),
    _over("forwarded sends", _UNARY._replace(system="raftmq-forwarded"), "raftmq-unary", 0.85),
    _over("SDK async sends", _sdk("single"), "nats-fsync", 1.3),
    _over("SDK async sends, one queue", _sdk("single-queue"), "kafka-fsync"),
    Target(
        "SDK, one send at a time: p50 over nats-fsync",
        metrics.p50_ms,
        _sdk("latency"),
        Case("sdk", "nats-fsync", "latency"),
        0.8,
    ),
    _over("SDK send, receive and ack at once", _sdk("round-trip"), "nats-fsync", 1.5),
    _over("SDK batches", Case("no-fsync", "raftmq-sdk", "batch"), "kafka", 1.5),
    Target(
        "SDK receive, 32 a call: rate over kafka-fsync",
        rate,
        _sdk("receive-32"),
        Case("sdk", "kafka-fsync", "receive"),
        0.6,
    ),
    _over("SDK receive", _sdk("receive"), "kafka-fsync", 1),
)


def headline_cases() -> set[Case]:
    cases = {case for it in HEADLINE for case in (it.ours, it.reference) if case}
    return cases | {case.on_baseline() for case in cases}
