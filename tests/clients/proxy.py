"""A proxy between one app and a node, which loses responses or sends an HTML page.

It speaks just enough HTTP/2 to do the same to a gRPC client.
"""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from http.client import parse_headers
from io import BufferedReader

from waiting import Failure

PAGE = b"<html><body><h1>Down for maintenance</h1></body></html>\n"
PAGE_STATUSES = {"html_200": b"200", "html_502": b"502"}

# RFC 9113, sections 3.4, 4.1 and 6.
PREFACE_BYTES = 24
FRAME_HEADER_BYTES = 9
DATA, HEADERS, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 4, 6, 8
END_STREAM, ACK, END_HEADERS = 1, 1, 4
CONNECTION = bytes(4)


class Proxy:
    def __init__(self, node_port: int, is_http2: bool) -> None:
        self._node_port = node_port
        self._is_http2 = is_http2
        self._fault = ""
        self._has_struck = False
        self._clients: list[socket.socket] = []
        self._lock = threading.Lock()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    @contextmanager
    def injecting(self, fault: str) -> Iterator[None]:
        """Applies `lose_one`, `lose_all` or one of PAGE_STATUSES, which must hit some call."""
        self._has_struck = False
        self._switch(fault)
        try:
            yield
        finally:
            self._switch("")
        if not self._has_struck:
            raise Failure(f"the proxy's fault {fault} hit no call")

    def _switch(self, fault: str) -> None:
        with self._lock:
            # A connection either leads to the node or serves pages.
            if fault in PAGE_STATUSES or self._fault in PAGE_STATUSES:
                while self._clients:
                    disconnect(self._clients.pop())
            self._fault = fault

    def _accept(self) -> None:
        while True:
            client, _ = self._listener.accept()
            threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with self._lock:
            self._clients.append(client)
            status = PAGE_STATUSES.get(self._fault)
        with suppress(OSError), client, client.makefile("rb") as requests:
            if status is None:
                self._forward(client)
            elif self._is_http2:
                self._send_http2_pages(client, requests, status)
            else:
                self._send_pages(client, requests, status)

    def _forward(self, client: socket.socket) -> None:
        node = socket.create_connection(("127.0.0.1", self._node_port))
        upload = threading.Thread(target=copy, args=[client, node], daemon=True)
        upload.start()
        with node, node.makefile("rb") as responses:
            try:
                while data := read_frame(responses) if self._is_http2 else responses.read1():
                    is_response = not self._is_http2 or data[3] == HEADERS
                    if is_response and self._loses_response():
                        self._has_struck = True
                        return
                    client.sendall(data)
            finally:
                disconnect(client)
                upload.join()

    def _loses_response(self) -> bool:
        return self._fault == "lose_all" or (self._fault == "lose_one" and not self._has_struck)

    def _send_pages(self, client: socket.socket, requests: BufferedReader, status: bytes) -> None:
        head = b"HTTP/1.1 %s \r\ncontent-type: text/html\r\ncontent-length: %d\r\n\r\n"
        while requests.readline():
            requests.read(int(parse_headers(requests).get("content-length", 0)))
            self._has_struck = True
            client.sendall(head % (status, len(PAGE)) + PAGE)

    def _send_http2_pages(
        self, client: socket.socket, requests: BufferedReader, status: bytes
    ) -> None:
        head = literal_header(b":status", status) + literal_header(b"content-type", b"text/html")
        requests.read(PREFACE_BYTES)
        client.sendall(frame(SETTINGS, 0, CONNECTION, b""))
        client.sendall(frame(WINDOW_UPDATE, 0, CONNECTION, (1 << 30).to_bytes(4, "big")))
        while data := read_frame(requests):
            kind, flags, stream = data[3], data[4], data[5:FRAME_HEADER_BYTES]
            if kind == SETTINGS and not flags & ACK:
                client.sendall(frame(SETTINGS, ACK, stream, b""))
            elif kind == PING:
                client.sendall(frame(PING, ACK, stream, data[FRAME_HEADER_BYTES:]))
            elif kind == HEADERS:
                self._has_struck = True
                client.sendall(frame(HEADERS, END_HEADERS, stream, head))
                client.sendall(frame(DATA, END_STREAM, stream, PAGE))


def copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    disconnect(target)


def disconnect(connection: socket.socket) -> None:
    """Unlike `close`, this wakes a thread that reads the socket."""
    with suppress(OSError):
        connection.shutdown(socket.SHUT_RDWR)


def read_frame(source: BufferedReader) -> bytes:
    header = source.read(FRAME_HEADER_BYTES)
    if len(header) < FRAME_HEADER_BYTES:
        return b""
    return header + source.read(int.from_bytes(header[:3], "big"))


def frame(kind: int, flags: int, stream: bytes, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream + payload


def literal_header(name: bytes, value: bytes) -> bytes:
    """RFC 7541, section 6.2.2, for names and values below 127 bytes."""
    return bytes([0, len(name)]) + name + bytes([len(value)]) + value
