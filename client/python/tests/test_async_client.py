"""Cancellation, and event loops that block or end."""

import asyncio
import gc
import warnings
from unittest.mock import patch

import anyio
import httpx
from mock_node import ABANDON, ALLOWED, AUTHORIZE, HELD, SETTLE, NodeTest, drip, freeze
from tollgate import AsyncClient


class AsyncClientTest(NodeTest):
    def run_with(self, work, **options):
        async def main():
            async with AsyncClient(self.node.url, on_error=self.errors.append, **options) as client:
                return await work(client)

        return asyncio.run(main())

    def cancel_during(self, path):
        async def request(client):
            async with client.protect("api"):
                pass

        async def work(client):
            task = asyncio.create_task(request(client))
            await asyncio.to_thread(self.node.wait, path)
            task.cancel()
            await asyncio.wait([task])

        self.node.on(path, freeze, {})
        self.run_with(work)

    def test_abandons_a_cancelled_call(self):
        self.cancel_during(AUTHORIZE)
        self.assertEqual(self.node.calls(ABANDON)[0]["sequences"], [1])

    def test_repeats_a_cancelled_settlement(self):
        self.node.on(AUTHORIZE, HELD)
        self.cancel_during(SETTLE)
        self.assertEqual(self.ends(), [("complete", None)] * 2)

    def test_settles_inside_a_cancelled_scope(self):
        async def work(client):
            with anyio.CancelScope() as scope:
                async with client.protect("api"):
                    scope.cancel()
                    await anyio.sleep_forever()
            self.assertEqual(self.ends(), [("cancelled", None)])

        self.node.on(AUTHORIZE, HELD)
        self.run_with(work)

    @patch("tollgate._session.RENEW_SECONDS", 0.01)
    def test_renews_while_the_loop_is_blocked(self):
        async def work(client):
            async with client.protect("api"):
                self.node.wait("/v1/authorize/renew")

        self.node.on(AUTHORIZE, HELD)
        self.run_with(work)

    def test_the_deadline_covers_the_body(self):
        self.node.on(AUTHORIZE, drip(b"HTTP/1.1 200 OK\r\n\r\n"))
        decision = self.run_with(lambda client: client.authorize("api"), timeout=0.1)
        self.assertEqual(decision.cause.code, "timeout")

    def test_background_calls_use_the_given_transport(self):
        paths = []

        def respond(request):
            paths.append(request.url.path)
            return httpx.Response(200, json={})

        transport = httpx.MockTransport(respond)
        self.run_with(lambda client: client.authorize("api"), timeout=0.01, transport=transport)
        self.assertEqual(paths, [AUTHORIZE, ABANDON])

    def test_outlives_an_event_loop(self):
        async def last():
            async with client:
                return await client.authorize("api")

        self.node.on(AUTHORIZE, ALLOWED)
        client = AsyncClient(self.node.url)
        # Only the garbage collector can close the connections of a loop that has ended.
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", ResourceWarning)
            self.assertTrue(asyncio.run(client.authorize("api")) and asyncio.run(last()))
            gc.collect()
