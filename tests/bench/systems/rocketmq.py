"""Apache RocketMQ in controller mode with SYNC_FLUSH, the controller inside the NameServer."""

import functools
import json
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


def _install(work: Path) -> None:
    install.build("rocketmq", work)
    install_java_clients(work)


def _start(client: Remoting, cluster: Cluster, context: Context) -> Contender:
    _start_servers(cluster, context, [client.encoding_flag], {})
    return client.connect(cluster, context)


def _start_secure(cluster: Cluster, context: Context) -> Contender:
    """Only clients use TLS: RocketMQ cannot encrypt its replication."""
    files = SecurityFiles.create(cluster, context.binaries)
    tls = [
        "-Dtls.test.mode.enable=false",
        f"-Dtls.server.certPath={files.certificate}",
        f"-Dtls.server.keyPath={files.key}",
    ]
    _start_servers(cluster, context, [CLASSIC.encoding_flag, *tls], ACL)
    return connect_securely(cluster, context, *(NAME_SERVER for _ in REPLICAS))


def _start_servers(
    cluster: Cluster, context: Context, properties: list[str], broker_settings: dict[str, str]
) -> None:
    def command(name: str, flags: str, main: str, settings: dict[str, object]) -> list[object]:
        java = cluster.java(name, install.class_path("rocketmq", context.work))
        java += properties
        file = cluster.properties(f"{name}.conf", {"bindAddress": HOST, **TIMEOUTS, **settings})
        home = f"ROCKETMQ_HOME={cluster.directory}"
        return ["env", home, *java, *flags.split(), f"org.apache.rocketmq.{main}", "-c", file]

    settings = _name_server(cluster)
    flags = "-Xmx256m -XX:TieredStopAtLevel=1"
    cluster.start_server("namesrv", command("namesrv", flags, "namesrv.NamesrvStartup", settings))
    cluster.await_line("namesrv", "boot success")
    for node in REPLICAS:
        name, flags = f"node{node}", "-Xms1g -Xmx2g -XX:+UseG1GC"
        settings = {**_broker(cluster, node), **broker_settings}
        cluster.start_replica(name, command(name, flags, "broker.BrokerStartup", settings))
    for node in REPLICAS:
        cluster.await_line(f"node{node}", "boot success")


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
        _install,
    )
    for name, client in (
        ("rocketmq", CLASSIC),
        ("rocketmq-binary", BINARY),
        ("rocketmq-frames", FRAMES),
    )
}
SYSTEMS["rocketmq-secure"] = System(
    f"{SHIPPED}; {DURABILITY}", SHIPPED_LOADS, _start_secure, _install
)
