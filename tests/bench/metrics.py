"""The numbers that are derived from one round."""

from collections.abc import Callable

from client import Sample
from loads import BODY_BYTES

Metric = Callable[[Sample], float]


def rate(sample: Sample) -> float:
    return sample.messages / sample.seconds


def p50_ms(sample: Sample) -> float:
    return sample.p50_ms


def p99_ms(sample: Sample) -> float:
    return sample.p99_ms


def server_us(sample: Sample) -> float:
    return 1e6 * sample.usage.server_cpu / sample.messages


def leader_us(sample: Sample) -> float:
    return 1e6 * sample.usage.leader.cpu / sample.messages


def core_percent(sample: Sample) -> float:
    return 100 * sample.usage.leader.core_cpu / sample.usage.leader.cpu


def client_us(sample: Sample) -> float:
    return 1e6 * sample.usage.client_cpu / sample.messages


def server_over_client(sample: Sample) -> float:
    return sample.usage.server_cpu / sample.usage.client_cpu


def per_entry(sample: Sample) -> float:
    return sample.messages / sample.log_entries if sample.log_entries else 0


def written(sample: Sample) -> float:
    return sample.usage.bytes_per_replica / sample.messages / BODY_BYTES


def read(sample: Sample) -> float:
    return sample.usage.leader.read / sample.messages / BODY_BYTES


def read_from_disk(sample: Sample) -> float:
    return sample.usage.leader.read_from_disk / sample.messages / BODY_BYTES


def peak_mib(sample: Sample) -> float:
    return sample.peak_mib


def kib_each(sample: Sample) -> float:
    return sample.usage.leader.memory / sample.messages / 1024
