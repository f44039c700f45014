"""The chart as Argo CD applies it, on IPv6-only pods, with OpenShift's users and cert-manager's kind of Secret."""

import json
import ssl
import unittest
from contextlib import ExitStack

import control_plane
from image import shipped_image
from java_load import Load, mqadmin
from kubelet import ASSIGNED_ID, DOMAIN, Kubelet
from manual_blocks import blocks
from network import Host
from processes import ARCHIVE, WORK, eventually, run

SECURITY = WORK / "rendered-security"
ADDRESS = f"raftmq-namesrv.{DOMAIN}:9876"
BROKERS = "statefulset/raftmq-broker-a"


def issue_certificate():
    """With cert-manager's defaults: an RSA key in PKCS #1, and no subject."""
    run("env", "-C", SECURITY, "bash", "-e", stdin=f"""
        openssl genrsa -traditional -out tls.key 2048
        openssl req -x509 -CA ca.pem -CAkey ca.key -key tls.key -subj / -days 90 -out tls.crt \\
            -addext basicConstraints=CA:FALSE -addext 'subjectAltName=critical,DNS:*.raftmq-nodes.{DOMAIN},DNS:*.{DOMAIN}'
        kubectl create secret generic raftmq-tls --type=kubernetes.io/tls --from-file=tls.crt,tls.key,ca.crt=ca.pem \\
            --dry-run=client -o yaml | kubectl apply -f -
    """)
    return (SECURITY / "tls.crt").read_text()


def sync(replicas):
    documented = "".join(blocks("docs/operations/kubernetes.md", heading)[-1] for heading in ["OpenShift", "cert-manager"])
    values = {
        "minReadySeconds": 0,
        "groups": {"broker-a": {"replicas": replicas}},
        "service": {"ipFamilies": ["IPv6"]},
        "namesrv": {"replicas": 1},
        "broker": {"quorumWaitSeconds": 0, "config": {"log.disk_high": 100, "log.disk_full": 100, "shutdown.forward_for": "1s"}},
    }
    rendered = run("helm", "template", "raftmq", ARCHIVE / "deploy/chart", "-f", "-", "--set-json", json.dumps(values), stdin=documented)
    run("kubectl", "apply", "-f", "-", stdin=rendered)


class Rendered(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cleanup = ExitStack()
        cls.addClassCleanup(cleanup.close)
        shipped_image()
        control_plane.start(cleanup)
        kubelet = Kubelet(ipv6=True)
        cleanup.callback(kubelet.stop)
        cls.pods, cls.client = kubelet.pods, Host(kubelet.names, ipv6=True)
        run("mqadmin", "initSecurity", "--dir", SECURITY, "--hosts", "localhost")
        run("kubectl", "create", "namespace", "mq")
        run("kubectl", "label", "namespace", "mq", "pod-security.kubernetes.io/enforce=restricted")
        run("kubectl", "create", "secret", "generic", "raftmq-security", f"--from-file={SECURITY}/cluster.secret,{SECURITY}/admin.yml")
        issue_certificate()
        sync(1)
        cls.admin = mqadmin(cls.client.enter, ADDRESS, SECURITY)
        for topic in ["ipv6", "kept"]:
            eventually("the topic is created", lambda: run(*cls.admin, "updateTopic", "-t", topic, "-w", "2"))

    def broker(self, number):
        return eventually("the pod exists", lambda: self.pods.get(f"raftmq-broker-a-{number}"))

    def status(self, number):
        return json.loads(self.broker(number).get("/status"))

    def test_java_clients_and_the_console_work(self):
        load = Load(self.client.enter, ADDRESS, "ipv6", SECURITY)
        self.addCleanup(load.stop)
        load.classic("4.9.8", "sync", "push").classic("5.5.0", "selector", "orderly").grpc().settle()
        console = f"https://raftmq-console.{DOMAIN}:9880/login"
        self.assertIn("password", run(*self.client.enter, "curl", "-fsS", "--cacert", SECURITY / "ca.pem", console))
        self.assertEqual(int(run(*self.broker(1).enter, "stat", "-c%u", "data")), ASSIGNED_ID)

    def test_a_renewed_secret_is_served_without_a_restart(self):
        wanted = issue_certificate()
        for pod, port in [(self.pods["raftmq-namesrv-1"], 9876), (self.broker(1), 8081)]:
            eventually(f"{pod.name} reloads", lambda: ssl.get_server_certificate((pod.host.ip, port), timeout=5) == wanted)
            self.assertEqual(pod.restarts, 0)

    def test_replicas_change_and_the_broker_group_stays_the_same(self):
        run(*self.admin, "sendMessage", "-t", "kept", "-p", "survivor")
        group = self.status(1)["group_id"]
        run("kubectl", "scale", BROKERS, "--replicas=2")
        eventually("the unlisted pod exits", lambda: "advertises its address in raft_peers" in self.broker(2).process.log.read_text())
        run("kubectl", "scale", BROKERS, "--replicas=1")
        run("kubectl", "wait", "--for=delete", "pod/raftmq-broker-a-2")

        sync(3)
        eventually("the new pods wait", lambda: all(self.status(number).get("waits_to_be_added") for number in (2, 3)))
        added = sorted(self.status(number)["node_id"] for number in (2, 3))
        for command, node in [(command, node) for command in ["addLearner", "promote"] for node in added]:
            eventually(command, lambda: run(*self.admin, command, "-b", "broker-a", "-i", str(node)))
        run("kubectl", "rollout", "status", BROKERS)

        sync(1)
        eventually("the quorum is lost", lambda: self.status(1).get("quorum_lost"))
        sync(3)
        run("kubectl", "rollout", "status", BROKERS)
        eventually("the message is there", lambda: "survivor" in run(*self.admin, "consumeMessage", "-t", "kept"))
        eventually("all are in the first group", lambda: all(self.status(number).get("group_id") == group for number in (1, 2, 3)))
