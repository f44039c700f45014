"""Evicts one cluster's files from the page cache, and leaves the rest of the machine alone."""

import contextlib
import ctypes
import os
from pathlib import Path

from cluster import Cluster, Failed

SYS_PIDFD_OPEN = 434
SYS_PROCESS_MADVISE = 440
MADV_PAGEOUT = 21


def evict(cluster: Cluster) -> None:
    os.sync()
    # posix_fadvise skips pages that are mapped.
    for pid in cluster.replicas:
        for line in Path(f"/proc/{pid}/maps").read_text().splitlines():
            if str(cluster.directory / "node") in line:
                start, end = (int(address, 16) for address in line.split()[0].split("-"))
                _page_out(pid, start, end - start)
    for path in filter(Path.is_file, cluster.directory.glob("node*/**/*")):
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def _page_out(pid: int, start: int, length: int) -> None:
    syscall = ctypes.CDLL(None, use_errno=True).syscall
    vector = (ctypes.c_size_t * 2)(start, length)

    # Not every build of Python has os.pidfd_open.
    process = syscall(SYS_PIDFD_OPEN, pid, 0)
    if process < 0:
        raise Failed(f"failed to open process {pid}: {os.strerror(ctypes.get_errno())}")

    try:
        if syscall(SYS_PROCESS_MADVISE, process, vector, ctypes.c_size_t(1), MADV_PAGEOUT, 0) < 0:
            reason = os.strerror(ctypes.get_errno())
            raise Failed(f"failed to evict a mapped file, which needs root: {reason}")
    finally:
        os.close(process)
