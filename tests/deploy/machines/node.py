"""A Kubernetes node in a virtual machine: containerd, kubelet and kube-proxy. CoreDNS runs outside it."""

import json
import shutil
from contextlib import ExitStack
from pathlib import Path

from control_plane import SERVICE_SUBNET, api
from guest import DISK, FILES, Guest
from image import BUILDAH, shipped_image
from network import GATEWAY
from processes import CACHE, TIMEOUT_SECONDS, WORK, Process, eventually, run

NAME = "node-1"
POD_SUBNET = "10.244.0.0/24"
TOOLS = CACHE / "node-tools/bin"
SANDBOX_IMAGE = "localhost/pause:1"
PAUSE = "#include <unistd.h>\nint main(void) { for (;;) pause(); }\n"

CONTAINERD = f"""version = 2
root = "{FILES}/containerd"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{SANDBOX_IMAGE}"
cni.bin_dir = "/usr/lib/cni"
"""
NETWORK = {
    "cniVersion": "0.4.0",
    "name": "pods",
    "plugins": [{
        "type": "bridge", "bridge": "pods", "isDefaultGateway": True, "hairpinMode": True,
        "ipam": {"type": "host-local", "subnet": POD_SUBNET},
    }],
}
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDomain": "cluster.local",
    "clusterDNS": [GATEWAY],
    "runtimeRequestTimeout": "5m",
}


def start(cleanup: ExitStack, image: str, volumes: int) -> Guest:
    """Joins the running control plane. The node has `image`, and local volumes on XFS."""
    guest = Guest(NAME, _collect_files(image), memory_mib=3072)
    cleanup.callback(guest.remove)
    cleanup.callback(guest.save_journal)
    for subnet in [POD_SUBNET, SERVICE_SUBNET]:
        run("ip", "route", "add", subnet, "via", guest.ip)
        cleanup.callback(run, "ip", "route", "delete", subnet)
    _start_dns(cleanup)

    guest.write("/etc/containerd/config.toml", CONTAINERD)
    guest.write("/etc/cni/net.d/pods.conflist", json.dumps(NETWORK))
    guest.write("/etc/kubelet.json", json.dumps(KUBELET))
    guest.shell("""
        modprobe br_netfilter
        sysctl net.ipv4.ip_forward=1
        systemctl start containerd
    """)
    common = f"--kubeconfig={FILES}/kubeconfig --hostname-override={NAME}"
    guest.shell(f"""
        systemd-run --unit=kubelet {FILES}/kubelet {common} --config=/etc/kubelet.json --node-ip={guest.ip}
        systemd-run --unit=kube-proxy {FILES}/kube-proxy {common} --proxy-mode=nftables
    """)

    for number in range(volumes):
        _add_volume(guest, f"volume-{number}")
    ready = ["kubectl", "wait", "--for=condition=Ready", f"node/{NAME}"]
    eventually("the node is ready", lambda: run(*ready), TIMEOUT_SECONDS)
    return guest


def _collect_files(image: str) -> Path:
    files = WORK / "node-files"
    files.mkdir()
    for program in ["kubelet", "kube-proxy"]:
        shutil.copy(TOOLS / program, files)
    shutil.copy(WORK / ".kube/config", files / "kubeconfig")

    archives = [WORK / "raftmq.tar", WORK / "pause.tar"]
    shipped_image().export(image, archives[0])
    _build_sandbox_image(archives[1])
    _import_images(archives, files / "containerd")
    return files


def _build_sandbox_image(archive: Path) -> None:
    """No registry is in reach."""
    run("cc", "-static", "-xc", "-", "-o", WORK / "pause", stdin=PAUSE)
    container = run(*BUILDAH, "from", "scratch").strip()
    run(*BUILDAH, "add", container, WORK / "pause", "/pause")
    run(*BUILDAH, "config", "--entrypoint", '["/pause"]', container)
    run(*BUILDAH, "commit", "--rm", container, f"docker-archive:{archive}:{SANDBOX_IMAGE}")


def _import_images(archives: list[Path], root: Path) -> None:
    """Fills containerd's directory on the host. An emulated guest would need five minutes."""
    config = WORK / "containerd.toml"
    config.write_text(f"""version = 2
        root = "{root}"
        disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]
    """)
    containerd = Process("containerd", [DISK / "containerd", "--config", config])

    for archive in archives:
        eventually("the image is imported", lambda: run(DISK / "ctr", "-n", "k8s.io", "images", "import", archive))
    containerd.terminate()
    containerd.wait(TIMEOUT_SECONDS)


def _start_dns(cleanup: ExitStack) -> None:
    corefile = WORK / "Corefile"
    corefile.write_text(f""".:53 {{
        bind {GATEWAY}
        kubernetes cluster.local {{
            kubeconfig {WORK}/.kube/config test
        }}
    }}
    """)
    cleanup.callback(Process("coredns", [TOOLS / "coredns", "-conf", corefile]).stop)


def _add_volume(guest: Guest, name: str) -> None:
    path = f"/var/lib/raftmq/{name}"
    on_node = {"key": "kubernetes.io/hostname", "operator": "In", "values": [NAME]}

    guest.shell(f"mkdir {path}")
    api("api/v1/persistentvolumes", "POST", {
        "metadata": {"name": name},
        "spec": {
            "capacity": {"storage": "50Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": path},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [on_node]}]}},
        },
    })
