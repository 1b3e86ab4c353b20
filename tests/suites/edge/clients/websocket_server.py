"""A WebSocket server that gives back what it gets.

Its first line is its port. After that it says who came, and how they left.
"""

from websockets.exceptions import ConnectionClosed
from websockets.sync.server import serve

# For a pong.
BOUND_SECONDS = 20


def main() -> None:
    told = {"subprotocols": ["echo"], "process_request": came, "max_size": None}
    with serve(answer, "127.0.0.1", 0, **told) as server:
        print(server.socket.getsockname()[1])
        server.serve_forever()


def came(_connection, request) -> None:
    print("came:", request.headers.get("x-user-id"))


def answer(connection) -> None:
    try:
        while True:
            message = connection.recv()
            if message == "ping me":
                message = "ponged" if connection.ping().wait(BOUND_SECONDS) else "silent"
            elif message == "leave me":
                return connection.close(4002, "as you wish")
            connection.send(message)
    except ConnectionClosed as closed:
        print("left:", closed.rcvd and (closed.rcvd.code, closed.rcvd.reason))


main()
