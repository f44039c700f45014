"""Debian's Docker engine and Compose in a virtual machine, with the release archive unpacked."""

import shutil
from contextlib import ExitStack
from pathlib import Path

from guest import FILES, Guest
from processes import ARCHIVE, CACHE, WORK, eventually, run

UNPACKED = f"{FILES}/raftmq"
# For clients outside the guest. Only the tests' network namespace reaches it.
DOCKER_HOST = f"tcp://{Guest.ip}:2375"
BASE_IMAGE = "debian:12-slim"
# The owner of the unpacked archive, who is neither root nor the image's user.
OWNER = 1000


def start(cleanup: ExitStack) -> Guest:
    """The engine has one image: a base from debootstrap under Debian's name, because no registry is in reach."""
    files = _collect_files()
    guest = Guest("docker", files, memory_mib=3072)
    cleanup.callback(guest.remove)
    cleanup.callback(guest.save_journal)
    shutil.rmtree(files)

    guest.write("/etc/default/docker", f'DOCKER_OPTS="--host={DOCKER_HOST} --tls=false"\n')
    guest.shell(f"""
        mkdir -p .docker/cli-plugins
        ln -s {FILES}/docker-compose .docker/cli-plugins
        ln -s /opt/apparmor_parser /sbin
        systemctl start docker
    """)
    guest.shell(f"docker import {FILES}/base.tar {BASE_IMAGE}")
    return guest


def forward_ports(guest: Guest, ports: list[int]) -> None:
    """Makes these ports of the guest's loopback interface appear on the tests' own."""
    forwards = [f"-L127.0.0.1:{port}:127.0.0.1:{port}" for port in ports]
    eventually("the ports are forwarded", lambda: run(*guest.ssh, "-O", "forward", *forwards) == "")


def _collect_files() -> Path:
    files = WORK / "docker-files"
    shutil.copytree(ARCHIVE, files / "raftmq")
    run("chown", "-R", str(OWNER), files / "raftmq")
    shutil.copy(CACHE / "tools/bin/docker-compose", files)

    # The slim image lacks these too, and the guest unpacks slowly.
    excluded = [f"--exclude=./usr/share/{name}/*" for name in ["doc", "info", "locale", "man"]]
    run("tar", "-cf", files / "base.tar", "-C", CACHE / "base", *excluded, ".")
    return files
