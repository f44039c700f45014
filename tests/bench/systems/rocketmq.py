"""Apache RocketMQ in controller mode with SYNC_FLUSH, the controller inside the NameServer."""

import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import install
import usage
from client import Driver
from cluster import HOST, NAME_SERVER, REPLICAS, Cluster
from loads import LOADS, MIB
from security import OPERATOR, OPERATOR_SECRET, SecurityFiles

from . import SECURE_LOADS, Context, System

# In addresses, the uses of a server's further ports. The last two are a proxy's.
CONTROLLER = 1
REPLICATION = 1
GRPC = 3
REMOTING = 4
BROKER_MAIN = "broker.BrokerStartup"
BOOTED = "boot success"
PROXY_MAIN = "proxy.ProxyStartup"
PROXY_STARTED = "startup successfully"
LOWEST_PRIORITY = 19
NAME_SERVER_JVM = ("-Xmx256m", "-XX:TieredStopAtLevel=1")
SERVER_JVM = ("-Xms1g", "-Xmx2g", "-XX:+UseG1GC")
DAY_SECONDS = 86_400
# A pause must not look like a failure: a new master's JVM would be cold. Each server takes the
# keys that it knows.
TIMEOUTS = {
    "scanNotActiveBrokerInterval": 1000 * DAY_SECONDS,
    "brokerNotActiveTimeoutMillis": 1000 * DAY_SECONDS,
    "controllerHeartBeatTimeoutMills": 1000 * DAY_SECONDS,
    "haHousekeepingInterval": 1000 * DAY_SECONDS,
    "haMaxTimeSlaveNotCatchup": 1000 * DAY_SECONDS,
    "serverChannelMaxIdleTimeSeconds": DAY_SECONDS,
    "clientChannelMaxIdleTimeSeconds": DAY_SECONDS,
    "clientCloseSocketIfTimeout": "false",
    # A poll of the controller that expires in a pause closes the connection, and ends a mastership.
    "syncBrokerMetadataPeriod": 1000 * DAY_SECONDS,
    "syncControllerMetadataPeriod": 1000 * DAY_SECONDS,
}
BENCHMARK_SETTINGS = {
    "enablePropertyFilter": "true",
    "mappedFileSizeCommitLog": 128 * MIB,
    "mappedFileSizeConsumeQueue": 600_000,
    "diskMaxUsedSpaceRatio": 95,
}
ACL = {
    "authenticationEnabled": "true",
    "authorizationEnabled": "true",
    "authenticationMetadataProvider": (
        "org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider"
    ),
    "authorizationMetadataProvider": (
        "org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider"
    ),
    "initAuthenticationUser": json.dumps({"username": OPERATOR, "password": OPERATOR_SECRET}),
    "innerClientAuthenticationCredentials": json.dumps(
        {"accessKey": OPERATOR, "secretKey": OPERATOR_SECRET}
    ),
}
# A proxy reads users and policies from a broker, and caches them.
PROXY_ACL = {
    "authenticationEnabled": True,
    "authorizationEnabled": True,
    "authenticationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider",
    "authorizationMetadataProvider": "org.apache.rocketmq.proxy.auth.ProxyAuthorizationMetadataProvider",
}


@dataclass(frozen=True)
class Launcher:
    """Starts the JVMs of one cluster."""

    cluster: Cluster
    # The directory into which RocketMQ was installed.
    work: Path
    # Every JVM gets these system properties.
    properties: Sequence[str]
    # Every server gets these settings.
    timeouts: Mapping[str, object] = field(default_factory=lambda: TIMEOUTS)

    def start_name_server(self) -> None:
        file = self._file("namesrv", _name_server(self.cluster))
        command = self.command("namesrv", "namesrv.NamesrvStartup", ["-c", file], NAME_SERVER_JVM)
        self.cluster.start_server("namesrv", command)
        self.cluster.await_line("namesrv", BOOTED)

    def start_brokers(self, settings: Mapping[str, object], nodes: Sequence[int] = REPLICAS) -> None:
        for node in nodes:
            name = f"node{node}"
            arguments = ["-c", self.broker_file(node, settings)]
            self.cluster.start_replica(name, self.command(name, BROKER_MAIN, arguments))

        for node in nodes:
            self.cluster.await_line(f"node{node}", BOOTED)

    def command(
        self, name: str, main: str, arguments: Sequence[object], flags: Sequence[str] = SERVER_JVM
    ) -> list[object]:
        home = f"ROCKETMQ_HOME={self.cluster.directory}"
        java = self.cluster.java(name, install.class_path("rocketmq", self.work))
        main_class = f"org.apache.rocketmq.{main}"
        return ["env", home, *java, *self.properties, *flags, main_class, *arguments]

    def broker_file(self, node: int, settings: Mapping[str, object]) -> Path:
        return self._file(f"node{node}", {**_broker(self.cluster, node), **settings})

    def _file(self, name: str, settings: Mapping[str, object]) -> Path:
        all_settings = {"bindAddress": HOST, **self.timeouts, **settings}
        return self.cluster.properties(f"{name}.conf", all_settings)


def _install(work: Path) -> None:
    install.build("rocketmq", work)


def _start_name_server(cluster: Cluster, context: Context, files: SecurityFiles | None) -> Launcher:
    # Only clients use TLS, because RocketMQ cannot encrypt its replication.
    properties = []
    if files:
        properties = [
            "-Dtls.test.mode.enable=false",
            f"-Dtls.server.certPath={files.certificate}",
            f"-Dtls.server.keyPath={files.key}",
        ]

    launcher = Launcher(cluster, context.work, properties)
    launcher.start_name_server()
    return launcher


def _local_mode(cluster: Cluster, context: Context, files: SecurityFiles | None = None) -> Driver:
    """The proxy runs inside the master, which is the first broker to start."""
    master, *slaves = REPLICAS
    name = f"node{master}"
    settings = {**BENCHMARK_SETTINGS, **(ACL if files else {})}
    launcher = _start_name_server(cluster, context, files)

    broker_file = launcher.broker_file(master, settings)
    arguments = ["-pm", "local", "-pc", _proxy_file(cluster, master, files), "-bc", broker_file]
    cluster.start_replica(name, launcher.command(name, PROXY_MAIN, arguments))
    cluster.await_line(name, PROXY_STARTED)
    launcher.start_brokers(settings, slaves)

    _demote_spinners(cluster)
    return context.connect(cluster, grpc=[cluster.address(master, GRPC)], is_secure=files is not None)


def _secure(cluster: Cluster, context: Context) -> Driver:
    return _local_mode(cluster, context, SecurityFiles.create(cluster, context.binaries))


def _cluster_mode(cluster: Cluster, context: Context) -> Driver:
    files = SecurityFiles.create(cluster, context.binaries)
    launcher = _start_name_server(cluster, context, files)

    # The brokers only store the users, so that no request pays for two checks.
    unchecked = {"authenticationEnabled": "false", "authorizationEnabled": "false"}
    launcher.start_brokers({**BENCHMARK_SETTINGS, **ACL, **unchecked})

    arguments = ["-pm", "cluster", "-pc", _proxy_file(cluster, NAME_SERVER, files)]
    cluster.start_server("proxy", launcher.command("proxy", PROXY_MAIN, arguments))
    cluster.await_line("proxy", PROXY_STARTED)

    _demote_spinners(cluster)
    return context.connect(cluster, grpc=[cluster.address(NAME_SERVER, GRPC)], is_secure=True)


def _demote_spinners(cluster: Cluster) -> None:
    for pid in cluster.replicas:
        for thread in usage.threads(pid, usage.SPINNING_THREAD):
            os.setpriority(os.PRIO_PROCESS, thread, LOWEST_PRIORITY)


def _proxy_file(cluster: Cluster, node: int, files: SecurityFiles | None) -> Path:
    settings: dict[str, object] = {
        "namesrvAddr": cluster.address(NAME_SERVER),
        "localServeAddr": HOST,
        "remotingAccessAddr": HOST,
        "grpcServerPort": cluster.port(node, GRPC),
        "remotingListenPort": cluster.port(node, REMOTING),
    }
    if files:
        tls = {"tlsTestModeEnable": False, "tlsCertPath": str(files.certificate), "tlsKeyPath": str(files.key)}
        settings |= tls | PROXY_ACL
    return cluster.file("proxy.json", json.dumps(settings))


def _name_server(cluster: Cluster) -> dict[str, object]:
    return {
        "listenPort": cluster.port(NAME_SERVER),
        "enableControllerInNamesrv": "true",
        "controllerDLegerGroup": "controller",
        "controllerDLegerSelfId": "n0",
        "controllerDLegerPeers": f"n0-{cluster.address(NAME_SERVER, CONTROLLER)}",
        "controllerStorePath": cluster.directory / "controller",
    }


def _broker(cluster: Cluster, node: int) -> dict[str, object]:
    return {
        "brokerName": "broker-a",
        "brokerIP1": HOST,
        "brokerIP2": HOST,
        "namesrvAddr": cluster.address(NAME_SERVER),
        "listenPort": cluster.port(node),
        "haListenPort": cluster.port(node, REPLICATION),
        "storePathRootDir": cluster.directory / f"node{node}",
        "enableControllerMode": "true",
        "controllerAddr": cluster.address(NAME_SERVER, CONTROLLER),
        "brokerId": -1,
        "brokerRole": "SLAVE",
        "flushDiskType": "SYNC_FLUSH",
        "totalReplicas": 3,
        "inSyncReplicas": 2,
        "minInSyncReplicas": 2,
        # Queue sends instead of refusing them after 200 ms.
        "waitTimeMillsInSendQueue": 5000,
        "osPageCacheBusyTimeOutMills": 5000,
        # Otherwise a backlog that is followed by other loads' data is served 8 at a time.
        "accessMessageInMemoryMaxRatio": 100,
    }


_GRPC_LOADS = [name for name, load in LOADS.items() if load.is_grpc]
SYSTEMS = {
    "rocketmq": System(_local_mode, LOADS, _install),
    "rocketmq-secure": System(_secure, SECURE_LOADS, _install, is_secure=True),
    "rocketmq-proxy": System(_cluster_mode, _GRPC_LOADS, _install, is_secure=True),
}
