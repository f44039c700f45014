"""The objects that remain after expiry, a topic's deletion and a sweep."""

from collections.abc import Iterator

from cluster import REPLICAS, Failed

from .scenario import Row, Setup, row

MESSAGES = 70_000
UNUSED_NONCE = "0" * 16


def run(setup: Setup) -> Iterator[Row]:
    def emptied() -> None:
        if left := setup.store.objects():
            raise Failed(f"{len(left)} objects are left, among them {left[0]}")

    group = setup.tiered_group("backup.keep=1s", "log.retention_grace=1s")
    for topic in ("expired", "deleted"):
        group.create_topics(topic)
        group.fill(topic, setup.scaled(MESSAGES))
    group.await_offload()
    if not (objects := setup.store.objects()):
        raise Failed("messages are offloaded, and the bucket is empty")
    # As from an upload that was never committed. The next leader sweeps it.
    setup.store.put(f"{objects[0].rpartition('-')[0]}-{UNUSED_NONCE}.tier", "orphan")
    group.admin("updateTopic", "-t", "expired", "--retentionMs", "3s")
    group.admin("deleteTopic", "-t", "deleted", "--yes")
    group.make_leader((group.leader() + 1) % len(REPLICAS))
    group.cluster.until(emptied)
    left = len(setup.store.objects())
    yield row("objects after expiry, deletion and a sweep, over before", left, len(objects) + 1)
