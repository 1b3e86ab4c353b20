"""Compares the CPU time of `authorize` and middleware with that of a request by httpx alone."""

import asyncio
import itertools
import json
import os
import secrets
import statistics
import time
from contextlib import aclosing, closing

import httpx
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.responses import PlainTextResponse
from starlette.routing import Route
from tollgate import AsyncClient, Client
from tollgate.starlette import Protect, TollgateMiddleware, decision_of, install

FORM_SECONDS = 5
ROUND_CALLS = 50
URL = os.environ["TOLLGATE_URL"].split(",")[0] + "/v1/authorize"
TOKEN = os.environ.get("TOLLGATE_TOKEN")
BARE = {"headers": {"authorization": f"Bearer {TOKEN}"} if TOKEN else {}, "trust_env": False}
REQUEST = {
    "route": "api",
    "method": "GET",
    "scheme": "http",
    "host": "example.com",
    "path": "/hello",
    "ip": "127.0.0.1",
    "headers": {"x-api-key": os.environ["API_KEY"], "accept": "*/*", "user-agent": "bench"},
}
SESSION = secrets.token_hex(16)
sequences = itertools.count(1)


def body():
    sequence = next(sequences)
    return {**REQUEST, "attempt": {"session": SESSION, "sequence": sequence, "oldest": sequence}}


async def compare(name, client, bare):
    rounds = {"client_us": [], "bare_us": []}
    end = time.monotonic() + FORM_SECONDS
    while time.monotonic() < end:
        for column, call in (("client_us", client), ("bare_us", bare)):
            start = time.process_time()
            for _ in range(ROUND_CALLS):
                if (verdict := await call()) != "allowed":
                    raise SystemExit(f"a call was {verdict}; API_KEY needs an ample quota on `api`")
            rounds[column].append((time.process_time() - start) / ROUND_CALLS * 1e6)
    medians = {column: round(statistics.median(times), 1) for column, times in rounds.items()}
    print(json.dumps({"name": name, **medians}), flush=True)


async def blocking():
    with closing(Client()) as tollgate, httpx.Client(**BARE) as http:

        async def client():
            return tollgate.authorize(**REQUEST).outcome

        async def bare():
            return http.post(URL, json=body()).json()["verdict"]

        await compare("python blocking", client, bare)


async def asynchronous():
    async with aclosing(AsyncClient()) as tollgate, httpx.AsyncClient(**BARE) as http:

        async def client():
            return (await tollgate.authorize(**REQUEST)).outcome

        async def bare():
            return (await http.post(URL, json=body())).json()["verdict"]

        await compare("python async", client, bare)


async def serve(app):
    """Returns the body of a response, without a server's cost."""
    headers = [(name.encode(), value.encode()) for name, value in REQUEST["headers"].items()]
    scope = {"type": "http", "method": "GET", "path": "/", "client": ("127.0.0.1", 1)}
    sent = []

    async def send(message):
        sent.append(message.get("body", b""))

    await app({**scope, "headers": headers}, asyncio.Event().wait, send)
    return b"".join(sent).decode()


async def middleware():
    async with aclosing(AsyncClient()) as tollgate, httpx.AsyncClient(**BARE) as http:

        async def hello(request):
            return PlainTextResponse(decision_of(request).outcome)

        async def by_hand(_):
            decision = (await http.post(URL, json=body())).json()
            return PlainTextResponse(decision["verdict"], headers=decision["response"]["headers"])

        protect = [Middleware(TollgateMiddleware, protect=Protect("api"))]
        app = Starlette(routes=[Route("/", hello, middleware=protect)])
        install(app, tollgate)
        bare = Starlette(routes=[Route("/", by_hand)])
        await compare("python middleware", lambda: serve(app), lambda: serve(bare))


if __name__ == "__main__":
    asyncio.run(blocking())
    asyncio.run(asynchronous())
    asyncio.run(middleware())
