"""A virtual machine with Debian and systemd on the tests' bridge. Its data directory is on XFS."""

import os
import shlex
import subprocess
from pathlib import Path

from network import SUBNET, create_bridge
from processes import CACHE, TIMEOUT_SECONDS, WORK, Process, eventually, run

DISK = CACHE / "guest"
DATA_SIZE = "4G"
# Where the guest sees the files that it was given.
FILES = "/mnt"
TAP = "guest"


class Guest:
    """Only one runs at a time."""

    # As in build-disk.
    ip = f"{SUBNET}.200"

    def __init__(self, name: str, files: Path, memory_mib: int) -> None:
        create_bridge()
        self.name = name
        self.memory_mib = memory_mib
        self.disks = {disk: WORK / f"{name}-{disk}.img" for disk in ["root", "data", "files"]}
        self.ssh = [
            "ssh", "-F", "none", "-i", str(DISK / "key"), "-o", "BatchMode=yes", "-o", "LogLevel=error",
            "-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null", "-o", "ConnectTimeout=30",
            "-o", "ServerAliveInterval=10", "-o", "ServerAliveCountMax=12",
            "-o", "KexAlgorithms=curve25519-sha256", "-o", "ControlPath=/run/guest.ssh", f"root@{self.ip}",
        ]

        run("qemu-img", "create", "-f", "qcow2", "-F", "raw", "-b", DISK / "root.img", self.disks["root"])
        run("truncate", "--size", DATA_SIZE, self.disks["data"])
        run("mkfs.xfs", "-L", "data", self.disks["data"])
        # Much faster than a copy over SSH.
        run("mkfs.ext4", "-L", "files", "-d", files, self.disks["files"], DATA_SIZE)
        run("ip", "tuntap", "add", TAP, "mode", "tap")
        run("ip", "link", "set", TAP, "master", "switch", "up")
        self.power_on()

    def power_on(self) -> None:
        has_kvm = os.environ["KVM"] != "0" and os.access("/dev/kvm", os.R_OK | os.W_OK)
        cpu = ["-accel", "kvm", "-cpu", "host"] if has_kvm else ["-accel", "tcg", "-cpu", "Westmere"]
        # With random addresses, qemu would translate each program again every time it starts.
        kernel = f"root=/dev/nvme0n1 rw console=ttyS0 quiet mitigations=off norandmaps net.ifnames=0 systemd.hostname={self.name}"

        self.qemu = Process(self.name, [
            "qemu-system-x86_64", *cpu, "-smp", "2", "-m", str(self.memory_mib), "-nodefaults", "-nographic",
            "-serial", "stdio", "-kernel", DISK / "kernel", "-append", kernel, "-device", "virtio-rng-pci",
            "-drive", f"id=root,if=none,format=qcow2,file={self.disks['root']}", "-device", "nvme,serial=root,drive=root",
            "-drive", f"if=virtio,format=raw,file={self.disks['data']}",
            "-drive", f"if=virtio,format=raw,file={self.disks['files']}",
            "-netdev", f"tap,id=lan,ifname={TAP},script=no,downscript=no", "-device", "virtio-net-pci,netdev=lan,romfile=",
        ])
        self._connect()

    def _connect(self) -> None:
        eventually("the guest has booted", lambda: self.shell("echo up"), TIMEOUT_SECONDS)

        # Later commands share this connection, which saves each a handshake.
        Path("/run/guest.ssh").unlink(missing_ok=True)
        self.connection = Process(f"{self.name}-ssh", [*self.ssh, "-M", "-N"])
        self.shell(f"mount LABEL=files {FILES}")

    def cut_power(self) -> None:
        """Loses everything that the guest has not written to its disks."""
        self.qemu.stop()
        self.connection.stop()

    def reboot(self) -> None:
        self.shell("systemd-run --quiet --no-block systemctl reboot")
        self.connection.wait(TIMEOUT_SECONDS)
        self._connect()

    def remove(self) -> None:
        self.cut_power()
        run("ip", "link", "delete", TAP)

    def shell(self, script: str) -> str:
        """Runs a script in /root, which must succeed."""
        return run(*self.ssh, f"bash -ec {shlex.quote(script)}")

    def attempt(self, script: str) -> subprocess.CompletedProcess[str]:
        """Runs a script that may fail. Its stdout has both streams."""
        command = [*self.ssh, f"bash -ec {shlex.quote(script)} 2>&1"]
        return subprocess.run(command, input="", capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)

    def write(self, path: str, text: str) -> None:
        run(*self.ssh, f"mkdir -p {os.path.dirname(path)} && cat >{path}", stdin=text)

    def save_journal(self) -> None:
        (WORK / f"{self.name}-journal.log").write_text(self.attempt("journalctl --no-pager -o short-precise").stdout)
