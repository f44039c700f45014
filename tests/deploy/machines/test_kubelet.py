"""The chart and its image on a real kubelet, with containerd, kube-proxy, CoreDNS, volumes and memory limits."""

import json
import shutil
import unittest
from contextlib import ExitStack

import control_plane
import node
from control_plane import CORE, api
from java_load import Load, mqadmin
from kubelet import DOMAIN
from manual_blocks import blocks
from network import GATEWAY, Host, Names
from processes import ARCHIVE, TIMEOUT_SECONDS, WORK, eventually, run

PAGE = "docs/operations/kubernetes.md"
HOME = WORK / "kubelet-home"
ADDRESS = f"raftmq-namesrv.{DOMAIN}:9876"
BROKERS = [f"raftmq-broker-a-{number}" for number in (1, 2, 3)]
# What one small node needs, and the memory limits.
VALUES = {
    "minReadySeconds": 0,
    "broker": {"antiAffinity": "preferred", "resources": {"requests": {"cpu": "300m", "memory": "256Mi"}, "limits": {"memory": "256Mi"}}},
    "namesrv": {"replicas": 1, "resources": {"limits": {"memory": "128Mi"}}},
}


def shell(script):
    return run("env", "-C", HOME, "bash", "-e", stdin=script)


def kubectl_exec(pod, *command, stdin=""):
    return run("kubectl", "exec", "-i", pod, "--", *command, stdin=stdin)


def container(pod):
    return api(f"{CORE}/pods/{pod}")["status"]["containerStatuses"][0]


class Kubelet(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cleanup = ExitStack()
        cls.addClassCleanup(cleanup.close)
        HOME.mkdir()
        for part in ["bin", "deploy"]:
            (HOME / part).symlink_to(ARCHIVE / part)

        control_plane.start(cleanup, has_real_node=True)
        version = run("broker", "--version").split()[1]
        cls.guest = node.start(cleanup, f"example.com/raftmq:{version}", volumes=len(BROKERS))
        cleanup.callback(cls.save_logs)
        shell(f"{blocks(PAGE, 'Installation')[0].strip()} --set-json '{json.dumps(VALUES)}'")

        resolver = WORK / "kubelet-resolv.conf"
        resolver.write_text(f"nameserver {GATEWAY}\n")
        cls.clients = [*Host(Names("kubelet")).enter, "sh", "-ec", 'mount --bind "$0" /etc/resolv.conf; exec "$@"', resolver]
        cls.admin = mqadmin(cls.clients, ADDRESS, HOME / "security")

    @classmethod
    def save_logs(cls):
        logs = cls.guest.attempt("tail -n +1 /var/log/pods/*/*/*.log").stdout
        (WORK / "kubelet-pods.log").write_text(logs + run("kubectl", "get", "pods,pvc,events"))
        shutil.rmtree(WORK / "node-files")

    def load(self, topic):
        eventually("the topic is created", lambda: run(*self.admin, "updateTopic", "-t", topic, "-w", "2"))
        load = Load(self.clients, ADDRESS, topic, HOME / "security")
        self.addCleanup(load.stop)
        return load.classic("5.5.0", "sync", "push").settle()

    def leader(self):
        for pod in BROKERS:
            ip = api(f"{CORE}/pods/{pod}")["status"]["podIP"]
            if json.loads(run("curl", "-fsS", "--max-time", "5", f"http://{ip}:5557/status"))["role"] == "leader":
                return pod
        return None

    def test_a_job_applies_a_file(self):
        run("kubectl", "create", "secret", "generic", "raftmq-users", "--from-literal=shop=a-long-secret-key")
        (HOME / "mq.yaml").write_text("topics:\n  shop-orders: {retention: forever}\nusers:\n  shop: {}\n")
        (HOME / "users").mkdir()
        (HOME / "users/shop").write_text("a-long-secret-key")
        upgrade, show_log = blocks(PAGE, "Topics and users from a file")[0].splitlines()

        shell(f"{upgrade} --set specs.secretName=raftmq-users")

        self.assertIn("shop-orders", shell(show_log))
        self.assertIn("matches", run(*self.admin, "apply", "-f", HOME / "mq.yaml", "--secretsDir", HOME / "users", "--dryRun"))

    def test_a_killed_leader_comes_back_with_its_volume(self):
        load = self.load("killed")
        leader = eventually("there is a leader", self.leader)
        before = container(leader)

        self.guest.shell(f"ctr -n k8s.io tasks kill --signal SIGKILL {before['containerID'].removeprefix('containerd://')}")

        eventually("it is restarted", lambda: container(leader)["restartCount"] > before["restartCount"])
        eventually("it is ready", lambda: container(leader)["ready"])
        load.settle().stop()
        self.assertNotIn("replac", run("kubectl", "logs", leader))
        run(*self.admin, "verifyReplicas")

    def test_a_rollout_under_load_loses_nothing(self):
        load = self.load("rollout")
        load.failures.clear()
        before = {container(pod)["containerID"] for pod in BROKERS}

        shell("helm upgrade raftmq deploy/chart --reuse-values --no-hooks --set broker.podAnnotations.release=next")
        rollout = ["kubectl", "rollout", "status", "--timeout=60s", "statefulset/raftmq-broker-a"]
        eventually("the rollout is complete", lambda: run(*rollout), 2 * TIMEOUT_SECONDS)

        load.settle().stop()
        print(f"\n  {len(load.done['sync'])} acknowledged, {len(load.failures)} failed sends", end=" ", flush=True)
        for pod in BROKERS:
            self.assertNotIn(container(pod)["containerID"], before)
            self.assertEqual(container(pod)["restartCount"], 0)

    def test_mqadmin_in_a_pod_imports_from_a_pipe(self):
        eventually("the topic is created", lambda: kubectl_exec(BROKERS[0], "mqadmin", "updateTopic", "-t", "piped"))

        kubectl_exec(BROKERS[0], "mqadmin", "importMessages", "-t", "piped", "-f", "-", stdin="first\nsecond\n")

        consumed = run(*self.admin, "consumeMessage", "-t", "piped")
        self.assertTrue("first" in consumed and "second" in consumed, consumed)

    def test_buffers_shrink_to_the_memory_limits(self):
        for pod, program, size in [(BROKERS[0], "broker --dev", "64MiB"), ("raftmq-namesrv-1", "namesrv", "32MiB")]:
            self.assertIn(f'receive_bytes = "{size}"', kubectl_exec(pod, *program.split(), "--print-config"))
