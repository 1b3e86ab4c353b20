"""Several decisions on one request, and work that outlasts the response."""

import asyncio
from contextlib import aclosing
from unittest.mock import patch

from fastapi import BackgroundTasks, Depends, FastAPI, Request
from fastapi.responses import Response, StreamingResponse
from mock_node import ALLOWED, AUTHORIZE, DENIED, HELD, SETTLE, NodeTest, freeze
from test_middleware import Requests, ok, router
from tollgate import AsyncClient
from tollgate.fastapi import NotAllowedError, Protect, install
from tollgate.starlette import TollgateMiddleware, decision_of

BILLED = {**ALLOWED, "counted": "a", "refund_ticket": "refund"}
COUNTED = {**ALLOWED, "counted": None, "statuses": [], "response": {"status": 200}}
REFUND = {"ticket": "refund", "end": "not_started"}


class AppTest(Requests, NodeTest):
    def build(self, client=None):
        app = FastAPI(dependencies=[Depends(Protect("api"))])
        install(app, client or self.client)
        app.include_router(router)
        return app

    def wrap(self, *route, **options):
        self.app.add_middleware(TollgateMiddleware, protect=Protect(*route, **options))

    def change(self, **fields):
        self.app.add_middleware(lambda app: lambda scope, *rest: app(scope | fields, *rest))

    def asked(self, field):
        return [call.get(field) for call in self.node.calls(AUTHORIZE)]


class NestingTest(AppTest):
    def test_a_mounted_client_shares_decisions_only_with_the_same_token(self):
        self.node.on(AUTHORIZE, BILLED)
        other = AsyncClient(self.node.url, token="other")
        self.app.mount("/same", self.build(AsyncClient(self.node.url)))
        self.app.mount("/other", self.build(other))
        self.wrap("api")
        self.request("/same/ok")
        self.request("/other/ok", then=other.aclose)
        self.assertEqual(self.asked("path"), ["/same/ok", "/other/ok", "/other/ok"])
        self.assertEqual((self.asked("counted"), self.ends()), ([None] * 3, []))

    def test_any_changed_header_asks_again(self):
        self.node.on(AUTHORIZE, BILLED, COUNTED)
        self.change(headers=[(b"cookie", b"other")])
        self.wrap("api", values=lambda _: {"context:a": 1}, ip=lambda _: "::2")
        self.assertIn((b"ratelimit", b"r=1"), self.request("/ok")[0]["headers"])
        self.assertEqual(self.asked("counted"), [None, "a"])
        self.assertEqual(self.asked("values"), [{"context:a": "1"}] * 2)
        self.assertEqual(self.asked("ip"), ["::2"] * 2)

    def test_headers_show_every_limit_or_the_tightest(self):
        def with_remaining(count):
            status = {"verdict": "allowed", "remaining": count, "limit": {"limit": 9}}
            headers = {"ratelimit": str(count), "x-ratelimit-remaining": str(count)}
            return {
                **ALLOWED,
                "statuses": [status],
                "response": {"status": 200, "headers": headers},
            }

        self.node.on(AUTHORIZE, with_remaining(1), with_remaining(8))
        self.wrap("outer")
        expected = [(b"ratelimit", b"1"), (b"x-ratelimit-remaining", b"1"), (b"ratelimit", b"8")]
        self.assertEqual(self.request("/ok")[0]["headers"][2:], expected)

    def test_an_inner_refusal_or_error_refunds(self):
        self.app.get("/bug", dependencies=[Depends(Protect("x", values=lambda _: 1 / 0))])(ok)
        self.wrap("outer")
        rejected = (400, {"error": "bad_request", "message": ""})
        for inner in (DENIED, {**DENIED, "verdict": "unavailable"}, rejected, COUNTED):
            self.node.on(AUTHORIZE, BILLED, inner)
            self.request("/bug")
        self.assertEqual(self.node.calls(SETTLE), [REFUND] * 4)

    def test_leaving_the_inner_queue_refunds(self):
        self.node.on(AUTHORIZE, BILLED, {**HELD, "delay_seconds": 600})
        self.wrap("outer")
        with patch("tollgate._session.Session.keep", lambda *_: self.leave()):
            self.request("/ok")
        self.assertEqual(self.ends(), [("not_started", None)] * 2)

    def test_a_swallowed_denial_is_charged(self):
        self.node.on(AUTHORIZE, HELD, DENIED)
        self.app.add_exception_handler(NotAllowedError, lambda *_: Response())
        self.wrap("outer")
        self.request("/ok")
        self.assertEqual(self.ends(), [("complete", 200)])

    def test_a_subrequest_counts_by_itself(self):
        @self.app.get("/batch")
        async def batch(request: Request):
            for app in (self.app, self.app.router, self.app.router):
                await app({**request.scope, "path": "/ok"}, request.receive, asyncio.Queue().put)

        self.node.on(AUTHORIZE, BILLED, BILLED, BILLED, DENIED)
        self.assertEqual(self.request("/batch", raw_path=b"/batch")[0]["status"], 429)
        self.assertEqual(self.asked("path"), ["/batch", "/ok", "/ok", "/ok"])
        self.assertEqual((self.asked("counted"), self.ends()), ([None] * 4, []))

    def test_a_rewrite_meets_the_rules_of_both_paths(self):
        self.change(path="/ok", raw_path=b"/ok")
        for second, status in (
            (COUNTED, 201),
            (DENIED | {"reason": "no_route"}, 201),
            (DENIED, 429),
        ):
            self.node.on(AUTHORIZE, BILLED, second)
            self.assertEqual(self.request("/en/ok")[0]["status"], status)
        self.assertEqual(self.asked("path"), ["/en/ok", "/ok"] * 3)
        self.assertEqual(self.asked("counted"), [None, "a"] * 3)
        self.assertEqual(self.node.calls(SETTLE), [REFUND])

    def test_an_optional_root_path_is_a_rewrite(self):
        self.app.root_path = "/api"
        self.node.on(AUTHORIZE, BILLED)
        self.request("/ok")
        self.request("/api/ok", raw_path=b"/%61pi/ok")
        self.assertEqual(self.asked("path"), ["/ok", "/%61pi/ok", "/ok"])

    def test_a_slow_decision_reads_a_bounded_part_of_the_upload(self):
        async def main():
            inbox = asyncio.Queue()
            for _ in range(20):
                inbox.put_nowait({"type": "http.request", "body": bytes(2**16), "more_body": True})
            scope = {"type": "http", "method": "POST", "path": "/echo", "query_string": b""}
            async with aclosing(client := AsyncClient(self.node.url, timeout=0.2, on_error=id)):
                await self.build(client)({**scope, "headers": []}, inbox.get, asyncio.Queue().put)
            return inbox.qsize()

        self.node.on(AUTHORIZE, freeze)
        self.assertEqual(asyncio.run(main()), 3)


class LateWorkTest(AppTest):
    def test_a_background_task_keeps_the_slot_but_not_the_response(self):
        async def work(decision):
            await self.answered.wait()
            decision.report_usage(input=5)
            raise ZeroDivisionError

        @self.app.get("/later", status_code=204)
        async def later(request: Request, tasks: BackgroundTasks):
            tasks.add_task(work, decision_of(request))

        self.assertEqual(self.request("/later")[-1]["settled"], 0)
        self.assertEqual(self.ends(), [("complete", 204)])
        self.assertEqual(self.node.wait(SETTLE)["usage"], {"input": 5})

    def test_a_detached_handler_keeps_its_slot(self):
        def time_out(app):
            async def run(scope, receive, send):
                scope.update(started=asyncio.Event(), answered=self.answered)
                self.handler = asyncio.create_task(app(scope, receive, asyncio.Queue().put))
                await scope["started"].wait()
                await Response(status_code=503)(scope, receive, send)

            return run

        self.app.add_middleware(time_out)
        self.request("/slow", then=lambda: self.handler)
        self.assertEqual(self.node.wait(SETTLE)["usage"], {"input": 42})

    def test_an_aborted_generator_reports_in_its_finally(self):
        def lines(decision, loop):
            try:
                while True:
                    yield "line"
                    loop.call_soon_threadsafe(self.leave)
            finally:
                decision.report_usage(output=9)

        @self.app.get("/lines")
        async def stream(request: Request):
            decision = decision_of(request)
            return StreamingResponse(decision.keep(lines(decision, asyncio.get_running_loop())))

        self.request("/lines")
        self.assertEqual(self.ends(), [("cancelled", 200)])
        self.assertEqual(self.node.wait(SETTLE)["usage"], {"output": 9})

    def test_a_large_body_is_sent_before_the_settlement(self):
        self.app.get("/large")(lambda: Response(bytes(100_000)))
        sent = [(len(it["body"]), it["settled"]) for it in self.request("/large")[1:]]
        self.assertEqual(sent, [(99_999, 0), (0, 0), (1, 1)])

    def test_a_file_is_sent_before_the_settlement(self):
        class File(Response):
            async def __call__(self, scope, receive, send):
                await send({"type": "http.response.start", "status": 200})
                await send({"type": f"http.response.{self.body.decode()}"})

        self.app.get("/file")(lambda kind: File(kind))
        for earlier, kind in enumerate(("pathsend", "zerocopysend")):
            self.assertEqual(self.request(f"/file?kind={kind}")[1]["settled"], earlier)
        self.assertEqual(self.ends(), [("complete", 200)] * 2)

    @patch("tollgate._exchange.RETURN_MILLISECONDS", 20_000)
    def test_a_response_to_head_ends_with_its_headers(self):
        self.app.head("/head")(lambda: StreamingResponse(["line"]))
        self.assertEqual(self.request("/head", method="HEAD")[0]["settled"], 1)

    def test_asgi_2_0_accepts_a_websocket_without_headers(self):
        sent = self.request("/socket", type="websocket", asgi={"spec_version": "2.0"})
        self.assertFalse(sent[0]["headers"])
