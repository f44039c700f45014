"""A real Kubernetes control plane, for a real kubelet or with three nodes that have none."""

import json
import secrets
import shutil
import ssl
import urllib.request
from contextlib import ExitStack
from typing import Any

from network import GATEWAY, create_bridge
from processes import WORK, Process, eventually, run

SERVER = f"https://{GATEWAY}:6443"
SERVICE_SUBNET = "10.96.0.0/24"
NAMESPACE = "mq"
CORE = f"api/v1/namespaces/{NAMESPACE}"
CONTROLLERS = "statefulset,job,disruption,endpointslice,garbagecollector,pvc-protection"
TOKEN = secrets.token_hex()
# The API server signs its own certificate.
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE


def api(path: str, method: str = "GET", body: object = None) -> Any:
    kind = "application/strategic-merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(f"{SERVER}/{path}", data, headers, method=method)
    with urllib.request.urlopen(request, timeout=30, context=TLS) as response:
        return json.load(response)


def start(cleanup: ExitStack, has_real_node: bool = False) -> None:
    """Also writes the configuration of kubectl and Helm."""

    def spawn(*command: str) -> None:
        cleanup.callback(Process(command[0], command).stop)

    create_bridge()
    home = WORK / ".kube"
    shutil.rmtree(home, ignore_errors=True)
    for line in [
        f"set-cluster test --server={SERVER} --insecure-skip-tls-verify",
        f"set-credentials test --token={TOKEN}",
        f"set-context test --cluster=test --user=test --namespace={NAMESPACE}",
        "use-context test",
    ]:
        run("kubectl", "config", *line.split())
    (home / "tokens.csv").write_text(f"{TOKEN},admin,admin,system:masters\n")
    run("openssl", "genrsa", "-out", home / "accounts.key", "2048")
    spawn("etcd", f"--data-dir={home}/etcd", "--unsafe-no-fsync")
    spawn(
        "kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", f"--bind-address={GATEWAY}",
        f"--advertise-address={GATEWAY}", "--endpoint-reconciler-type=none", f"--cert-dir={home}",
        f"--token-auth-file={home}/tokens.csv", f"--service-account-key-file={home}/accounts.key",
        f"--service-account-signing-key-file={home}/accounts.key", "--service-account-issuer=test",
        f"--service-cluster-ip-range={SERVICE_SUBNET},fd00:96::/112", "--kubelet-preferred-address-types=InternalIP",
        "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition",
    )
    eventually("the API server is ready", lambda: run("kubectl", "get", "--raw=/readyz"))

    # Without a real node, claims stay unbound: the stand-in kubelet gives each a directory.
    controllers = f"{CONTROLLERS},persistentvolume-binder" if has_real_node else CONTROLLERS
    volume_plugins = [] if has_real_node else [{"name": name} for name in ["VolumeBinding", "VolumeZone", "NodeVolumeLimits"]]
    (home / "scheduler.json").write_text(json.dumps({
        "apiVersion": "kubescheduler.config.k8s.io/v1",
        "kind": "KubeSchedulerConfiguration",
        "clientConnection": {"kubeconfig": f"{home}/config"},
        "profiles": [{"plugins": {"multiPoint": {"disabled": volume_plugins}}}],
    }))
    alone = ["--leader-elect=false", "--secure-port=0"]
    spawn("kube-controller-manager", f"--kubeconfig={home}/config", f"--controllers={controllers}", *alone)
    spawn("kube-scheduler", f"--config={home}/scheduler.json", *alone)
    if has_real_node:
        return

    for node in ["node-1", "node-2", "node-3"]:
        api("api/v1/nodes", "POST", {
            "metadata": {"name": node, "labels": {"kubernetes.io/hostname": node}},
            "status": {"capacity": {"cpu": "8", "memory": "32Gi", "pods": "100"}},
        })
