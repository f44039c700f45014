"""The set-up and the result rows that all scenarios share."""

import argparse
from contextlib import ExitStack, closing

import report
from cluster import Cluster
from systems import Context

from . import store
from .group import Group
from .relay import Relay

Row = dict[str, str]
ROUNDS = range(3)
# In addresses, the use of the relay's port.
RELAY = 5


class Setup:
    """A new MinIO, its relay and the client JVMs. They and the broker groups end with `stack`."""

    def __init__(self, name: str, args: argparse.Namespace, stack: ExitStack) -> None:
        self._name, self._args, self._stack = name, args, stack
        # The measured time of a round of sends.
        self.seconds: float = max(8 * args.scale, 2)
        minio = self._cluster("minio")
        self.store = store.Store(minio, args.minio)
        self.relay = stack.enter_context(closing(Relay(minio.port(0, RELAY), minio.port(0))))
        self._context = Context(args.binaries, args.work, self._cluster("clients"))

    def scaled(self, count: int) -> int:
        return int(count * self._args.scale)

    def local_group(self) -> Group:
        return Group(self._cluster("local"), self._context)

    def tiered_group(self, *settings: str, delayed: bool = False) -> Group:
        url = store.url(self.relay.address if delayed else self.store.address)
        tier = (f"tier.url={url}", "tier.local_time=2s")
        return Group(self._cluster("tiered"), self._context, *tier, *settings)

    def _cluster(self, name: str) -> Cluster:
        cluster = Cluster(f"tier/{self._name}/{name}", self._args.work)
        return self._stack.enter_context(closing(cluster))


def row(measure: str, value: float, base: float | None = None) -> Row:
    return {
        "measure": measure,
        "value": f"{value:,}" if isinstance(value, int) else report.number(value),
        "base": "" if base is None else report.number(base),
        "ratio": report.number(value / base) if base else "",
    }
