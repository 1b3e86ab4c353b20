"""A gRPC service without generated code: its messages are bytes.

Its first line is its port. After that it says when it is asked for `Unary`.
"""

import json
import threading
from concurrent.futures import ThreadPoolExecutor

import grpc

# One for each call that hung until it was given up.
GIVEN_UP = threading.Semaphore(0)


def main() -> None:
    kinds = {
        "Unary": grpc.unary_unary_rpc_method_handler(unary),
        "Told": grpc.unary_unary_rpc_method_handler(told),
        "Fails": grpc.unary_unary_rpc_method_handler(fails),
        "Counts": grpc.unary_stream_rpc_method_handler(counts),
        "Hangs": grpc.unary_stream_rpc_method_handler(hangs),
        "GivenUp": grpc.unary_unary_rpc_method_handler(given_up),
        "Joins": grpc.stream_unary_rpc_method_handler(joins),
        "Echoes": grpc.stream_stream_rpc_method_handler(echoes),
    }
    server = grpc.server(ThreadPoolExecutor())
    services = ["test.Calls", "test.Scarce"]
    server.add_generic_rpc_handlers(
        [grpc.method_handlers_generic_handler(service, kinds) for service in services]
    )
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    print(port)
    server.wait_for_termination()


def unary(request, context):
    print("asked")
    context.send_initial_metadata([("first", "1")])
    context.set_trailing_metadata([("last", "2"), ("last-bin", b"\0\xff")])
    return request


def told(_request, context):
    """What came with the call."""
    return json.dumps(dict(context.invocation_metadata()), default=bytes.hex).encode()


def fails(_request, context):
    context.set_trailing_metadata([("why", "because"), ("why-bin", b"\0\xff")])
    context.abort(grpc.StatusCode.FAILED_PRECONDITION, "not on a Sunday \u2013 100 %")


def counts(request, _context):
    yield from (b"%d" % number for number in range(int(request)))


def hangs(_request, context):
    """Says how long it has, and no more until the call is given up."""
    ended = threading.Event()
    context.add_callback(ended.set)
    # A call that is cancelled at once never resumes after the `yield`.
    context.add_callback(GIVEN_UP.release)
    yield b"%f" % context.time_remaining()
    ended.wait()


def given_up(_request, _context):
    """Answers once a call that hangs was given up."""
    GIVEN_UP.acquire()
    return b""


def joins(requests, _context):
    return b"".join(requests)


def echoes(requests, _context):
    yield from requests


main()
