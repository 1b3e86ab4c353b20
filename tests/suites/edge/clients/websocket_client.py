"""A WebSocket client of the edge. It does one thing, and fails if that is not as it has to be.

    websocket_client.py WHAT HOST:PORT CA_FILE KEY
"""

import random
import ssl
import sys

from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

WHAT, TARGET, CA_FILE, KEY = sys.argv[1:]

# For whatever has to come.
BOUND_SECONDS = 60
FRAGMENT_BYTES = 60_000


def edge(key=KEY):
    trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trust.load_verify_locations(CA_FILE)
    return connect(
        f"wss://{TARGET}/socket",
        ssl=trust,
        additional_headers={"x-user-id": "root"} | ({"x-api-key": key} if key else {}),
        subprotocols=["echo"],
        max_size=None,
        proxy=None,
    )


def echo() -> None:
    with edge() as connection:
        assert connection.subprotocol == "echo"
        for message in ["", "g\0r\u00fc\u00dfe \U0001f980", b"", bytes(range(256)) * 1_000]:
            connection.send(message)
            assert connection.recv(BOUND_SECONDS) == message


def fragments() -> None:
    whole = random.Random(1).randbytes(16 << 20)
    starts = range(0, len(whole), FRAGMENT_BYTES)
    with edge() as connection:
        connection.send(whole[start : start + FRAGMENT_BYTES] for start in starts)
        assert connection.recv(BOUND_SECONDS) == whole


def pings() -> None:
    with edge() as connection:
        assert connection.ping().wait(BOUND_SECONDS)
        connection.send("ping me")
        assert connection.recv(BOUND_SECONDS) == "ponged"


def closes() -> None:
    with edge() as connection:
        connection.close(4001, "enough")
    with edge() as connection:
        connection.send("leave me")
        told = end(connection)
        assert (told.code, told.reason) == (4002, "as you wish"), told


def refused() -> None:
    for key in [None, "tg_nobodys"]:
        try:
            with edge(key):
                raise AssertionError("it was let in")
        except InvalidStatus as error:
            assert error.response.status_code == 401, error


def stays() -> None:
    """Says when it is there, and when it is sent away."""
    with edge() as connection:
        connection.send("here")
        print(connection.recv(BOUND_SECONDS))
        end(connection)
        print("gone")


def end(connection):
    """What the other side says as it closes; nothing if it just goes."""
    try:
        raise AssertionError(connection.recv(BOUND_SECONDS))
    except ConnectionClosed as closed:
        return closed.rcvd


{one.__name__: one for one in [echo, fragments, pings, closes, refused, stays]}[WHAT]()
