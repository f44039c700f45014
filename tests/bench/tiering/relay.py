"""A relay that delays each HTTP/1.1 request, or holds all of them."""

import contextlib
import socket
import threading
import time
from collections.abc import Callable, Iterator

from cluster import HOST

DELAY_SECONDS = 0.03
BUFFER_BYTES = 2**20


class Relay:
    def __init__(self, port: int, server_port: int) -> None:
        self.address = f"{HOST}:{port}"
        self._server_port = server_port
        self._listener = socket.create_server((HOST, port))
        self._available = threading.Event()
        self._available.set()
        threading.Thread(target=self._accept, daemon=True).start()

    @contextlib.contextmanager
    def outage(self) -> Iterator[None]:
        self._available.clear()
        try:
            yield
        finally:
            self._available.set()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            for client, _ in iter(self._listener.accept, None):
                threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        # Requests are not pipelined, so the first bytes after a response begin the next one.
        responded = threading.Event()
        responded.set()

        def delay() -> None:
            self._available.wait()
            if responded.is_set():
                responded.clear()
                time.sleep(DELAY_SECONDS)

        with contextlib.suppress(OSError), client, socket.socket() as server:
            server.connect((HOST, self._server_port))
            requests = threading.Thread(target=_copy, args=[client, server, delay], daemon=True)
            requests.start()
            _copy(server, client, responded.set)
            requests.join()


def _copy(source: socket.socket, sink: socket.socket, before_write: Callable[[], None]) -> None:
    buffer = memoryview(bytearray(BUFFER_BYTES))
    with contextlib.suppress(OSError):
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while size := source.recv_into(buffer):
            before_write()
            sink.sendall(buffer[:size])
    with contextlib.suppress(OSError):
        sink.shutdown(socket.SHUT_RDWR)
