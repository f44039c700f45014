"""MinIO with one bucket, and requests to it by another client than the one under test."""

import os
import re
from pathlib import Path

from client import run_tool
from cluster import Cluster

BUCKET = "tier"
USER = "raftmq"
SECRET = "raftmq-secret"


def set_environment() -> None:
    """Child processes get static keys, and none of the caller's endpoints, keys or proxies."""
    for name in list(os.environ):
        if re.search("^AWS_|^MINIO_|_PROXY$", name.upper()) and name != "AWS_UNSIGNED_PAYLOAD":
            del os.environ[name]
    os.environ.update(
        AWS_ACCESS_KEY_ID=USER,
        AWS_SECRET_ACCESS_KEY=SECRET,
        MINIO_ROOT_USER=USER,
        MINIO_ROOT_PASSWORD=SECRET,
        MINIO_UPDATE="off",
        MINIO_BROWSER="off",
    )


def url(address: str) -> str:
    return f"s3://{BUCKET}/mq?endpoint=http://{address}"


class Store:
    def __init__(self, cluster: Cluster, binary: Path) -> None:
        self.cluster, self.address = cluster, cluster.address(0)
        command = ["env", f"HOME={cluster.directory}", binary, "server", "data"]
        cluster.start_replica("minio", [*command, "--address", self.address])
        cluster.until(lambda: self._request("", "-XPUT"))

    def objects(self) -> list[str]:
        """The first thousand keys, without the OWNER objects, which stay."""
        keys = re.findall("<Key>(.*?)</Key>", self._request(""))
        return [key for key in keys if not key.endswith("/OWNER")]

    def put(self, key: str, text: str) -> None:
        self._request(f"/{key}", "-T", self.cluster.file("upload", text))

    def _request(self, path: str, *flags: object) -> str:
        curl = ["curl", "-fsS", f"-u{USER}:{SECRET}", "--aws-sigv4", "aws:amz:us-east-1:s3"]
        curl.append("-Hx-amz-content-sha256: UNSIGNED-PAYLOAD")
        return run_tool(self.cluster, *curl, *flags, f"http://{self.address}/{BUCKET}{path}")
