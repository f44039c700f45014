"""Apache RocketMQ in controller mode with SYNC_FLUSH, the controller inside the NameServer."""

import functools
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import install
from cluster import HOST, NAME_SERVER, REPLICAS, Cluster
from security import OPERATOR, OPERATOR_SECRET, SecurityFiles

from . import (
    BINARY,
    CLASSIC,
    FRAMES,
    SHIPPED,
    SHIPPED_LOADS,
    Contender,
    Context,
    Remoting,
    System,
    connect_securely,
    install_java_clients,
)

CONTROLLER = 1
REPLICATION = 1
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
DURABILITY = "the master has fsynced, and one slave has it in memory"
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


def install_with_clients(work: Path) -> None:
    install.build("rocketmq", work)
    install_java_clients(work)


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
        self.cluster.await_line("namesrv", "boot success")

    def start_brokers(self, settings: Mapping[str, str]) -> None:
        for node in REPLICAS:
            name = f"node{node}"
            arguments = ["-c", self.broker_file(node, settings)]
            self.cluster.start_replica(name, self.command(name, "broker.BrokerStartup", arguments))

        for node in REPLICAS:
            self.cluster.await_line(f"node{node}", "boot success")

    def command(
        self, name: str, main: str, arguments: Sequence[object], flags: Sequence[str] = SERVER_JVM
    ) -> list[object]:
        home = f"ROCKETMQ_HOME={self.cluster.directory}"
        java = self.cluster.java(name, install.class_path("rocketmq", self.work))
        main_class = f"org.apache.rocketmq.{main}"
        return ["env", home, *java, *self.properties, *flags, main_class, *arguments]

    def broker_file(self, node: int, settings: Mapping[str, str]) -> Path:
        return self._file(f"node{node}", {**_broker(self.cluster, node), **settings})

    def _file(self, name: str, settings: Mapping[str, object]) -> Path:
        all_settings = {"bindAddress": HOST, **self.timeouts, **settings}
        return self.cluster.properties(f"{name}.conf", all_settings)


def tls_properties(files: SecurityFiles) -> list[str]:
    """Only clients use TLS: RocketMQ cannot encrypt its replication."""
    return [
        "-Dtls.test.mode.enable=false",
        f"-Dtls.server.certPath={files.certificate}",
        f"-Dtls.server.keyPath={files.key}",
    ]


def _start(client: Remoting, cluster: Cluster, context: Context) -> Contender:
    launcher = Launcher(cluster, context.work, [client.encoding_flag])
    launcher.start_name_server()
    launcher.start_brokers({})
    return client.connect(cluster, context)


def _start_secure(cluster: Cluster, context: Context) -> Contender:
    files = SecurityFiles.create(cluster, context.binaries)
    launcher = Launcher(cluster, context.work, [CLASSIC.encoding_flag, *tls_properties(files)])
    launcher.start_name_server()
    launcher.start_brokers(ACL)
    return connect_securely(cluster, context, *(NAME_SERVER for _ in REPLICAS))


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
        # Serve pulls of more than 32 messages.
        "maxTransferCountOnMessageInMemory": 256,
        "maxTransferBytesOnMessageInMemory": 1 << 20,
        # Otherwise a backlog that is followed by other loads' data is served 8 at a time.
        "accessMessageInMemoryMaxRatio": 100,
    }


SYSTEMS = {
    name: System(
        f"{client.title}; {DURABILITY}",
        client.loads,
        functools.partial(_start, client),
        install_with_clients,
    )
    for name, client in (
        ("rocketmq", CLASSIC),
        ("rocketmq-binary", BINARY),
        ("rocketmq-frames", FRAMES),
    )
}
SYSTEMS["rocketmq-secure"] = System(
    f"{SHIPPED}; {DURABILITY}", SHIPPED_LOADS, _start_secure, install_with_clients
)
