"""Cancellation, and event loops that block or end."""

import asyncio
import gc
import warnings
from contextlib import aclosing
from unittest.mock import patch

import anyio
from mock_node import (
    ABANDON,
    ALLOWED,
    AUTHORIZE,
    HELD,
    RESERVED,
    SETTLE,
    NodeTest,
    drip,
    freeze,
)
from tollgate import AsyncClient, Limit


class AsyncClientTest(NodeTest):
    def run_with(self, work, **options):
        async def main():
            client = AsyncClient(self.node.url, on_error=self.errors.append, **options)
            async with aclosing(client):
                return await work(client)

        return asyncio.run(main())

    def cancel_during(self, path, then=None, scope=lambda client: client.protect("api")):
        async def request(client):
            async with scope(client):
                pass

        async def work(client):
            task = asyncio.create_task(request(client))
            await asyncio.to_thread(self.node.wait, path)
            task.cancel()
            await asyncio.wait([task])

        self.node.on(path, freeze, then or {})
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

    def test_frees_a_reservation_that_was_cancelled_in_flight(self):
        self.cancel_during("/v1/reserve", RESERVED, lambda client: client.reserve(Limit("slot")))
        first, repeated = self.node.calls("/v1/reserve")
        self.assertEqual(first, repeated)
        self.assertEqual(self.node.wait("/v1/cancel")["reservation"], "r")

    def test_outlives_an_event_loop(self):
        async def last():
            async with aclosing(client):
                return await client.authorize("api")

        self.node.on(AUTHORIZE, ALLOWED)
        client = AsyncClient(self.node.url)
        # Only the garbage collector can close the connections of a loop that has ended.
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", ResourceWarning)
            self.assertTrue(asyncio.run(client.authorize("api")) and asyncio.run(last()))
            gc.collect()
