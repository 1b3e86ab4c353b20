"""The dependency and the middleware, which must behave alike."""

import asyncio
from contextlib import aclosing
from typing import Annotated
from unittest.mock import patch

from fastapi import (
    APIRouter,
    Depends,
    FastAPI,
    HTTPException,
    Request,
    Security,
    WebSocket,
)
from fastapi.responses import Response, StreamingResponse
from mock_node import ABANDON, ALLOWED, AUTHORIZE, DENIED, HELD, SETTLE, NodeTest
from tollgate import AsyncClient, Identity
from tollgate.fastapi import Decision, NotAllowedError, Protect, install
from tollgate.starlette import TollgateMiddleware, _warn_of_proxy, decision_of

router = APIRouter()


@router.get("/ok")
def ok():
    return Response("ok", 201, {"x-cost": "4"})


@router.get("/fail")
def fail(status: int = 0):
    raise HTTPException(status) if status else ZeroDivisionError


@router.get("/stream")
def stream(request: Request, then: str = ""):
    async def chunks():
        if then.startswith("fail"):
            yield "o" if then == "fail_late" else ""
            raise ZeroDivisionError
        yield "ok"
        decision_of(request).report_usage(output=7)
        if then == "wait":
            request.scope["leave"]()
            await asyncio.Event().wait()

    return StreamingResponse(chunks(), headers={"content-length": "2"})


@router.get("/leave")
async def leave(request: Request):
    request.scope["leave"]()
    await asyncio.sleep(0)
    raise ZeroDivisionError


@router.get("/slow")
async def slow(request: Request):
    request.scope["started"].set()
    await request.scope["answered"].wait()
    decision_of(request).report_usage(input=42)


@router.post("/echo")
async def echo(request: Request):
    return Response(await request.body())


@router.websocket("/socket")
async def socket(websocket: WebSocket):
    await websocket.accept()
    await websocket.close()


class Requests:
    def setUp(self):
        super().setUp()
        self.node.on(AUTHORIZE, HELD)
        self.client = AsyncClient(self.node.url, on_error=self.errors.append)
        self.app = self.build()

    def request(self, target, *, leaves=False, then=None, **scope):
        """Returns the messages that the application sends, each with the settlements before it."""
        path, _, query = target.partition("?")
        self.sent = sent = []
        self.answered = asyncio.Event()

        async def send(message):
            sent.append({**message, "settled": len(self.ends())})
            if "body" in message and not message.get("more_body"):
                self.answered.set()

        async def main():
            inbox = asyncio.Queue()
            first = "websocket.connect" if "type" in scope else "http.request"
            inbox.put_nowait({"type": first, "body": b"upload"})
            scope.update(path=path, query_string=query.encode(), root_path="")
            self.leave = scope["leave"] = lambda: inbox.put_nowait({"type": "http.disconnect"})
            if leaves:
                scope["leave"]()
            async with aclosing(self.client):
                defaults = {"type": "http", "method": "GET", "headers": []}
                try:
                    await self.app(defaults | scope, inbox.get, send)
                except Exception as error:
                    # Some versions of Starlette wrap a stream's exception in a group.
                    if "ZeroDivisionError" not in repr(error):
                        raise
                if then:
                    await then()

        asyncio.run(main())
        return sent


class Cases(Requests):
    def test_every_response_has_headers_and_settles_once(self):
        for target in ("/ok", "/fail?status=404", "/fail", "/stream"):
            self.assertIn((b"ratelimit", b"r=1"), self.request(target)[0]["headers"])
        expected = [("complete", 201), ("complete", 404), ("failed", None), ("complete", 200)]
        self.assertEqual(self.ends(), expected)
        self.assertEqual(self.node.wait(SETTLE)["values"], {"header:x-cost": "4"})

    def test_a_stream_settles_after_its_usage_and_before_its_last_byte(self):
        self.assertEqual([message["settled"] for message in self.request("/stream")], [0, 1, 1])
        self.assertEqual(self.node.wait(SETTLE)["usage"], {"output": 7})

    def test_a_failed_stream_has_a_status_only_after_output(self):
        self.request("/stream?then=fail_early")
        self.request("/stream?then=fail_late")
        self.assertEqual(self.ends(), [("failed", None), ("failed", 200)])

    def test_the_client_leaves_a_stream(self):
        self.request("/stream?then=wait")
        self.assertEqual(self.ends(), [("cancelled", 200)])

    def test_the_client_leaves_the_queue(self):
        self.node.on(AUTHORIZE, {**HELD, "delay_seconds": 600})
        # The hold is kept just before the wait begins.
        with patch("tollgate._session.Session.keep", lambda *_: self.leave()):
            self.request("/ok")
        self.assertEqual(self.ends(), [("not_started", None)])

    def test_the_client_leaves_before_the_decision(self):
        self.node.on(AUTHORIZE, ALLOWED, HELD)
        self.assertEqual(self.request("/ok", leaves=True)[0]["status"], 499)
        sent = self.request("/socket", type="websocket", leaves=True)
        self.assertEqual(sent[0]["type"], "websocket.close")
        self.assertEqual([call["sequences"] for call in self.node.calls(ABANDON)], [[1], [2]])

    def test_the_client_leaves_before_a_failure(self):
        self.request("/leave")
        self.assertEqual(self.ends(), [("cancelled", None)])

    def time_out(self, target, when):
        """Responds with 503 in the handler's place once `when` returns, and lets it run on."""

        def middleware(app):
            async def run(scope, receive, send):
                scope.update(started=asyncio.Event(), answered=asyncio.Event())
                handler = asyncio.create_task(app(scope, receive, asyncio.Queue().put))
                await when(scope)
                await Response(status_code=503)(scope, receive, send)
                scope["answered"].set()
                await handler

            return run

        self.app.add_middleware(middleware)
        return self.request(target)

    def test_a_timeout_before_the_decision_is_refunded(self):
        self.time_out("/ok", lambda scope: asyncio.sleep(0))
        self.assertEqual((len(self.node.calls(ABANDON)), self.ends()), (1, []))

    def test_a_handler_keeps_its_slot_after_a_timeout(self):
        self.time_out("/slow", lambda scope: scope["started"].wait())
        self.assertEqual(self.ends(), [("complete", 503)])
        self.assertEqual(self.node.wait(SETTLE)["usage"], {"input": 42})

    def test_a_repeated_route_counts_once(self):
        self.app.add_middleware(TollgateMiddleware, protect=Protect("api", include_claims=True))
        self.assertEqual(self.request("/ok")[0]["status"], 201)
        self.assertEqual(len(self.node.calls(AUTHORIZE)), 1)

    def test_usage_reaches_every_route(self):
        self.app.add_middleware(TollgateMiddleware, protect=Protect("outer"))
        self.request("/stream")
        self.assertEqual([call["usage"] for call in self.node.calls(SETTLE)], [{"output": 7}] * 2)

    def test_a_queued_request_keeps_its_body(self):
        self.node.on(AUTHORIZE, {**ALLOWED, "delay_seconds": 0.01})
        self.assertEqual(self.request("/echo", method="POST")[1]["body"], b"upload")
        self.assertEqual(self.ends(), [])

    def test_a_denial_is_unchanged(self):
        self.node.on(AUTHORIZE, DENIED)
        start, body, *_ = self.request("/ok")
        self.assertEqual((start["status"], body["body"]), (429, b"slow down"))
        self.assertEqual(start["headers"], [(b"retry-after", b"7"), (b"content-length", b"9")])

    def test_a_bad_token_gives_503(self):
        self.node.on(AUTHORIZE, (401, {"error": "unauthenticated", "message": ""}))
        self.assertEqual(self.request("/ok")[0]["status"], 503)
        self.assertEqual([error.code for error in self.errors], ["unauthenticated"])

    def test_protects_websockets(self):
        self.node.on(AUTHORIZE, HELD, DENIED)
        self.assertEqual(self.request("/socket", type="websocket")[0]["settled"], 0)
        self.assertEqual(self.ends(), [("complete", 101)])
        self.assertEqual(self.request("/socket", type="websocket")[0]["type"], "websocket.close")
        sent = self.request("/socket", type="websocket", extensions={"websocket.http.response": {}})
        self.assertEqual(sent[0]["status"], 429)

    def test_describes_the_raw_request(self):
        headers = [(b"cookie", b"\xff"), (b"forwarded", b"a")] * 2
        _warn_of_proxy.cache_clear()
        with self.assertLogs("tollgate"):
            self.request("/ok?a=%2F", raw_path=b"/%6Fk", headers=headers, client=("::1", 1))
        call = self.node.wait(AUTHORIZE)
        self.assertEqual((call["path"], call["ip"]), ("/%6Fk?a=%2F", "::1"))
        self.assertEqual(call["headers"], {"cookie": "\ufffd; \ufffd", "forwarded": "a, a"})


class MiddlewareTest(Cases, NodeTest):
    def build(self):
        app = FastAPI(routes=router.routes)
        install(app, self.client)
        app.add_middleware(TollgateMiddleware, protect=Protect("api"))
        return app

    def test_a_repeated_route_can_add_options(self):
        self.app.get("/more", dependencies=[Depends(Protect("api", values=lambda _: {"a": 1}))])(ok)
        self.request("/more")
        self.assertEqual(self.node.wait(AUTHORIZE, 2)["values"], {"a": "1"})


class DependencyTest(Cases, NodeTest):
    def build(self):
        app = FastAPI()
        install(app, self.client)
        app.include_router(router, dependencies=[Depends(Protect("api"))])

        @app.get("/me", dependencies=[Security(Protect("api"), scopes=["read"])])
        def me(decision: Annotated[Decision, Depends(Protect("api"))]):
            return decision.identity.client

        return app

    def test_a_repeated_dependency_counts_once(self):
        self.assertEqual(self.request("/me")[1]["body"], b'"acme"')
        self.assertEqual(len(self.node.calls(AUTHORIZE)), 1)
        self.assertNotIn("parameters", self.app.openapi()["paths"]["/me"]["get"])

    def test_can_be_overridden(self):
        decision = Decision("allowed", identity=Identity(client="test"))
        self.app.dependency_overrides[Protect("api")] = lambda: decision
        self.assertEqual(self.request("/me")[1]["body"], b'"test"')

    def test_a_handler_can_replace_a_denial(self):
        self.node.on(AUTHORIZE, DENIED)
        self.app.add_exception_handler(NotAllowedError, lambda *_: Response(status_code=418))
        self.assertEqual(self.request("/ok")[0]["status"], 418)


class DependencyBehindMiddlewareTest(DependencyTest):
    """`app.middleware` runs the handler in another task, and streams every response."""

    def build(self):
        app = super().build()
        app.middleware("http")(lambda request, call_next: call_next(request))
        return app
