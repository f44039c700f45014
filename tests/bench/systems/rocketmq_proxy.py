"""RocketMQ for gRPC clients: the brokers of `rocketmq-secure`, with the proxy in either mode."""

import json
from pathlib import Path

from cluster import HOST, NAME_SERVER, REPLICAS, Cluster
from security import SecurityFiles

from . import GRPC_LOADS, SHIPPED_GRPC, Contender, Context, System, connect_grpc, rocketmq

# In addresses, the uses of a proxy's ports.
GRPC = 3
REMOTING = 4
MAIN = "proxy.ProxyStartup"
STARTED = "startup successfully"
# A proxy reads users and policies from a broker, and caches them.
PROXY_ACL = {
    "authenticationEnabled": True,
    "authorizationEnabled": True,
    "authenticationMetadataProvider": (
        "org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider"
    ),
    "authorizationMetadataProvider": (
        "org.apache.rocketmq.proxy.auth.ProxyAuthorizationMetadataProvider"
    ),
}


def _local_mode(cluster: Cluster, context: Context) -> Contender:
    files = SecurityFiles.create(cluster, context.binaries)
    launcher = rocketmq.Launcher(cluster, context.work, rocketmq.tls_properties(files))
    launcher.start_name_server()

    # The first broker becomes the master, and only the master's proxy takes sends.
    for node in REPLICAS:
        name = f"node{node}"
        broker_file = launcher.broker_file(node, rocketmq.ACL)
        arguments = ["-pm", "local", "-pc", _proxy_file(cluster, node, files), "-bc", broker_file]
        cluster.start_replica(name, launcher.command(name, MAIN, arguments))
        cluster.await_line(name, STARTED)

    master = REPLICAS[0]
    return connect_grpc(cluster, context, [cluster.address(master, GRPC) for _ in REPLICAS])


def _cluster_mode(cluster: Cluster, context: Context) -> Contender:
    files = SecurityFiles.create(cluster, context.binaries)
    launcher = rocketmq.Launcher(cluster, context.work, rocketmq.tls_properties(files))
    launcher.start_name_server()

    # The brokers only store the users, so that no request pays for two checks.
    unchecked = {"authenticationEnabled": "false", "authorizationEnabled": "false"}
    launcher.start_brokers(rocketmq.ACL | unchecked)

    arguments = ["-pm", "cluster", "-pc", _proxy_file(cluster, NAME_SERVER, files)]
    cluster.start_server("proxy", launcher.command("proxy", MAIN, arguments))
    cluster.await_line("proxy", STARTED)

    return connect_grpc(cluster, context, [cluster.address(NAME_SERVER, GRPC) for _ in REPLICAS])


def _proxy_file(cluster: Cluster, node: int, files: SecurityFiles) -> Path:
    settings = {
        "namesrvAddr": cluster.address(NAME_SERVER),
        "localServeAddr": HOST,
        "remotingAccessAddr": HOST,
        "grpcServerPort": cluster.port(node, GRPC),
        "remotingListenPort": cluster.port(node, REMOTING),
        "tlsTestModeEnable": False,
        "tlsCertPath": str(files.certificate),
        "tlsKeyPath": str(files.key),
        **PROXY_ACL,
    }
    return cluster.file(f"proxy{node}.json", json.dumps(settings))


SYSTEMS = {
    "rocketmq-grpc-local": System(
        f"{SHIPPED_GRPC}, at the proxy inside the master; {rocketmq.DURABILITY}",
        GRPC_LOADS,
        _local_mode,
        rocketmq.install_with_clients,
    ),
    "rocketmq-grpc-cluster": System(
        f"{SHIPPED_GRPC}, at a separate proxy; {rocketmq.DURABILITY}",
        GRPC_LOADS,
        _cluster_mode,
        rocketmq.install_with_clients,
    ),
}
