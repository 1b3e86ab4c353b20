"""The scenarios' application: `app.py fastapi`, `app.py starlette` or `app.py blocking`."""

import asyncio
import json
import os
import signal
import socket
import sys
import time
from contextlib import aclosing, closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Annotated
from urllib.parse import parse_qsl, urlsplit

import uvicorn
from fastapi import Depends, FastAPI
from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.requests import Request
from starlette.responses import JSONResponse, StreamingResponse
from starlette.routing import Route
from tollgate import AsyncClient, Client, Decision, Limit, RequestError
from tollgate.admin import Admin, AsyncAdmin
from tollgate.fastapi import Protect
from tollgate.starlette import TollgateMiddleware, decision_of, install

ROUTES = ("api", "admin", "slots", "budget", "billed", "queue")
LINE_SECONDS = 0.05
BACKLOG = 1024
OPTIONS = {
    "timeout": int(os.environ.get("TIMEOUT_MS") or 2000) / 1000,
    "on_error": lambda error: print(error, file=sys.stderr, flush=True),
}
ADMIN = {"endpoints": os.environ.get("ADMIN_URL", ""), "token": os.environ.get("ADMIN_TOKEN")}


class HandlerError(Exception):
    """The failure that a scenario asks for."""


def act(action, query, decision):
    """Returns the body, status and headers of `ok`."""
    if "usage" in query:
        decision.report_usage(input=float(query["usage"]))
    if action == "fail":
        raise HandlerError
    body = {name: getattr(decision.identity, name) for name in ("client", "tier", "key_id")}
    headers = {"x-cost": query["cost"]} if "cost" in query else {}
    return body, int(query.get("status", 200)), headers


def call(method, body):
    options = {name: body[name] for name in ("hits", "fail_open") if name in body}
    return method(*(Limit(**limit) for limit in body["limits"]), **options)


def summary(result):
    remaining = [status.remaining for status in result.statuses]
    return {"outcome": result.outcome, "proceed": bool(result), "remaining": remaining}


def rejected(error):
    OPTIONS["on_error"](error)
    return {"outcome": "error", "proceed": False, "remaining": []}


def work(reservation, body):
    reservation.cost = body.get("cost")
    if body.get("fail"):
        raise HandlerError


async def lines():
    while True:
        yield "line\n"
        await asyncio.sleep(LINE_SECONDS)


def respond(request, decision):
    action = request.path_params["action"]
    response = act(action, request.query_params, decision)
    return StreamingResponse(lines()) if action == "stream" else JSONResponse(*response)


async def post(request):
    client = request.app.state.tollgate
    body = await request.json()
    if request.url.path == "/billing":
        return JSONResponse(await bill_async(body))
    try:
        if request.url.path == "/check":
            result = await call(client.check, body)
        else:
            with suppress(HandlerError):
                async with call(client.reserve, body) as result:
                    work(result, body)
    except RequestError as error:
        return JSONResponse(rejected(error))
    return JSONResponse(summary(result))


async def bill_async(body):
    name = body["client"]
    async with aclosing(AsyncAdmin(**ADMIN)) as admin:
        await admin.upsert_client(name, tier=body["tier"])
        await admin.add_credits(name, "credits", body["credits"])
        rotated = await admin.rotate_key((await admin.create_key(name)).id)
        revoked = await admin.create_key(name)
        await admin.revoke_key(revoked.id)
        await admin.usage(name)
    return {"key": rotated.key, "revoked": revoked.key}


def bill(body):
    name = body["client"]
    with closing(Admin(**ADMIN)) as admin:
        admin.upsert_client(name, tier=body["tier"])
        admin.add_credits(name, "credits", body["credits"])
        rotated = admin.rotate_key(admin.create_key(name).id)
        revoked = admin.create_key(name)
        admin.revoke_key(revoked.id)
        admin.usage(name)
    return {"key": rotated.key, "revoked": revoked.key}


def fastapi_app():
    app = FastAPI()
    for route in ROUTES:

        @app.get(f"/{route}/{{action}}")
        async def get(request: Request, decision: Annotated[Decision, Depends(Protect(route))]):
            return respond(request, decision)

    return app


def starlette_app():
    async def get(request):
        return respond(request, decision_of(request))

    routes = [
        Route(
            f"/{route}/{{action}}", get, middleware=[Middleware(TollgateMiddleware, Protect(route))]
        )
        for route in ROUTES
    ]
    return Starlette(routes=routes)


def serve_asgi(app):
    install(app, AsyncClient(**OPTIONS))
    app.router.add_route("/{call}", post, methods=["POST"])
    listener = socket.create_server(("127.0.0.1", 0), backlog=BACKLOG)
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    print(listener.getsockname()[1], flush=True)
    # By default uvicorn trusts the forwarding headers of a client on loopback.
    config = uvicorn.Config(
        app, log_level="error", proxy_headers=False, timeout_graceful_shutdown=1
    )
    uvicorn.Server(config).run([listener])


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        url = urlsplit(self.path)
        route, _, action = url.path[1:].partition("/")
        scope = self.server.tollgate.protect(
            route,
            method="GET",
            scheme="http",
            host=self.headers["host"],
            path=self.path,
            headers=self.headers,
            ip=self.client_address[0],
        )
        # The response follows the scope, so that the slot is free before the next request.
        try:
            with scope as decision:
                response = self.run(action, dict(parse_qsl(url.query)), decision)
        except HandlerError:
            response = ("", 500, decision.response.headers)
        except RequestError as error:
            response = (json.dumps(rejected(error)), 503, {})
        except ConnectionError:
            return
        self.reply(*response)

    def run(self, action, query, decision):
        if not decision:
            return decision.response.body, decision.response.status, decision.response.headers
        body, status, headers = act(action, query, decision)
        decision.report_response(status, headers)
        if action == "stream":
            self.start(status, {**decision.response.headers, "connection": "close"})
            while True:
                self.wfile.write(b"line\n")
                time.sleep(LINE_SECONDS)
        return json.dumps(body), status, {**decision.response.headers, **headers}

    def do_POST(self):
        client = self.server.tollgate
        body = json.loads(self.rfile.read(int(self.headers["content-length"])))
        try:
            if self.path == "/billing":
                result = bill(body)
            elif self.path == "/check":
                result = summary(call(client.check, body))
            else:
                with suppress(HandlerError), call(client.reserve, body) as reservation:
                    work(reservation, body)
                result = summary(reservation)
        except RequestError as error:
            result = rejected(error)
        self.reply(json.dumps(result), 200, {})

    def start(self, status, headers):
        self.send_response_only(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()

    def reply(self, body, status, headers):
        self.start(status, {**headers, "content-length": len(body.encode())})
        self.wfile.write(body.encode())


class Server(ThreadingHTTPServer):
    request_queue_size = BACKLOG


def serve_blocking():
    with Server(("127.0.0.1", 0), Handler) as server, closing(Client(**OPTIONS)) as server.tollgate:
        print(server.server_port, flush=True)
        server.serve_forever()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    if sys.argv[1] == "blocking":
        serve_blocking()
    else:
        serve_asgi({"fastapi": fastapi_app, "starlette": starlette_app}[sys.argv[1]]())
