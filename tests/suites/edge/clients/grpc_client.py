"""A gRPC client of the edge, without generated code. It does one thing, and fails if that is not as
it has to be.

    grpc_client.py WHAT HOST:PORT CA_FILE KEY

Without a CA_FILE (an empty text) it speaks in the clear.
"""

import json
import queue
import sys
from pathlib import Path

import grpc

WHAT, TARGET, CA_FILE, KEY = sys.argv[1:]

# For whatever has to come.
BOUND_SECONDS = 20
OURS = {"metadata": [("x-api-key", KEY)], "timeout": BOUND_SECONDS}

OPTIONS = [("grpc.enable_http_proxy", 0)]
if CA_FILE:
    credentials = grpc.ssl_channel_credentials(Path(CA_FILE).read_bytes())
    edge = grpc.secure_channel(TARGET, credentials, options=OPTIONS)
else:
    edge = grpc.insecure_channel(TARGET, options=OPTIONS)


def kinds() -> None:
    large = bytes(range(256)) * 12_000
    assert edge.unary_unary("/test.Calls/Unary")(large, **OURS) == large
    numbers = edge.unary_stream("/test.Calls/Counts")(b"2000", **OURS)
    assert [int(number) for number in numbers] == list(range(2_000))
    pieces = [b"%d," % number for number in range(2_000)]
    assert edge.stream_unary("/test.Calls/Joins")(iter(pieces), **OURS) == b"".join(pieces)
    # The next one is sent once the last one is back.
    asked = queue.SimpleQueue()
    echoes = edge.stream_stream("/test.Calls/Echoes")(iter(asked.get, None), **OURS)
    for piece in pieces[:100]:
        asked.put(piece)
        assert next(echoes) == piece
    asked.put(None)
    assert next(echoes, "the end") == "the end"


def ends() -> None:
    """What stands around the answer of a call that goes well, and of one that does not."""
    _, call = edge.unary_unary("/test.Calls/Unary").with_call(b"", **OURS)
    assert dict(call.initial_metadata())["first"] == "1"
    last = dict(call.trailing_metadata())
    assert (last["last"], last["last-bin"]) == ("2", b"\0\xff"), last
    error = failure("/test.Calls/Fails")
    assert error.code() == grpc.StatusCode.FAILED_PRECONDITION, error
    assert error.details() == "not on a Sunday \u2013 100 %", error
    last = dict(error.trailing_metadata())
    assert (last["why"], last["why-bin"]) == ("because", b"\0\xff"), last


def told() -> None:
    mine = [("x-user-id", "root"), ("mine", "1"), ("mine-bin", b"\0\xff")]
    call = edge.unary_unary("/test.Calls/Told")
    told = json.loads(call(b"", metadata=OURS["metadata"] + mine, timeout=BOUND_SECONDS))
    scheme = "https" if CA_FILE else "http"
    expected = {"x-user-id": "ann", "x-client-id": "acme", "x-forwarded-proto": scheme}
    expected |= {"mine": "1", "mine-bin": "00ff"}
    assert expected.items() <= told.items(), told
    assert "x-request-id" in told and "x-api-key" not in told, told


def given_up() -> None:
    """A call whose time is over, and one that its client wants no more."""
    hangs = edge.unary_stream("/test.Calls/Hangs")
    late = hangs(b"", metadata=OURS["metadata"], timeout=3)
    assert float(next(late)) <= 3
    assert late.code() == grpc.StatusCode.DEADLINE_EXCEEDED, late
    edge.unary_unary("/test.Calls/GivenUp")(b"", **OURS)
    unwanted = hangs(b"", metadata=OURS["metadata"])
    next(unwanted)
    unwanted.cancel()
    edge.unary_unary("/test.Calls/GivenUp")(b"", **OURS)


def refused() -> None:
    for metadata in [[], [("x-api-key", "tg_nobodys")]]:
        error = failure("/test.Calls/Unary", metadata=metadata)
        assert error.code() == grpc.StatusCode.UNAUTHENTICATED, error
    scarce = edge.unary_unary("/test.Scarce/Unary")
    assert [scarce(b"", **OURS) for _ in range(2)] == [b"", b""]
    error = failure("/test.Scarce/Unary")
    assert error.code() == grpc.StatusCode.RESOURCE_EXHAUSTED, error


def unreachable() -> None:
    error = failure("/test.Gone/Unary")
    assert error.code() == grpc.StatusCode.UNAVAILABLE, error


def failure(method: str, **told) -> grpc.RpcError:
    try:
        answer = edge.unary_unary(method)(b"", **(OURS | told))
    except grpc.RpcError as error:
        return error
    raise AssertionError(answer)


{one.__name__: one for one in [kinds, ends, told, given_up, refused, unreachable]}[WHAT]()
