"""The rules that both clients share, through the blocking one."""

import os
import unittest
import warnings
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, suppress
from unittest.mock import patch

from mock_node import (
    ABANDON,
    ALLOWED,
    AUTHORIZE,
    DENIED,
    HELD,
    OUTAGE,
    RESERVED,
    SETTLE,
    NodeTest,
    drip,
    freeze,
)
from tollgate import Client, Limit, RequestError
from tollgate.admin import Admin


class ClientTest(NodeTest):
    def client(self, urls=None, **options):
        client = Client(urls or self.node.url, on_error=self.errors.append, **options)
        self.addCleanup(client.close, 0)
        return client

    def test_only_an_allowed_decision_is_true(self):
        self.node.on(AUTHORIZE, ALLOWED, DENIED)
        client = self.client()
        allowed = client.authorize("api")
        self.assertTrue(allowed)
        self.assertEqual((allowed.identity.roles, allowed.remaining), (["admin"], 2**40))
        self.assertFalse(client.authorize("api"))
        client.close()
        self.assertEqual(list(self.node.received), [AUTHORIZE])

    def test_malformed_and_endless_responses_are_unavailable(self):
        replies = [b"", b"<html>", {}, [], (404, b"<html>"), (429, ALLOWED), (302, ALLOWED)]
        replies += [{**ALLOWED, "verdict": "new"}, {**ALLOWED, "identity": None}]
        replies += [{**ALLOWED, "padding": "a" * 2**20}]
        replies += [drip(b"HTTP/1.1 200 OK\r\nx: "), drip(b"HTTP/1.1 200 OK\r\n\r\n")]
        client = self.client(timeout=0.05)
        for reply in replies:
            self.node.on(AUTHORIZE, reply)
            decision = client.authorize("api")
            self.assertEqual((decision.outcome, decision.response.status), ("unavailable", 503))

    def test_fails_over_with_the_same_attempt_and_stays(self):
        frozen = self.start_node()
        frozen.on(AUTHORIZE, freeze)
        self.node.on(AUTHORIZE, ALLOWED)
        client = self.client([self.refusing_url(), frozen.url, self.node.url])
        self.assertTrue(client.authorize("api") and client.authorize("api"))
        [first] = frozen.calls(AUTHORIZE)
        retry, second = self.node.calls(AUTHORIZE)
        self.assertTrue(retry["attempt"].pop("is_retry"))
        self.assertEqual(retry, first)
        self.assertEqual(second["attempt"]["oldest"], 2)

    def test_abandons_only_calls_in_doubt(self):
        retryable = {**DENIED, "verdict": "unavailable", "retryable": True}
        doubt = {**retryable, "in_doubt": True}
        client = self.client()
        for replies in ((retryable, DENIED), (doubt, DENIED), (OUTAGE, DENIED), (doubt, ALLOWED)):
            self.node.on(AUTHORIZE, *replies)
            client.authorize("api")
            client.close()
        self.assertEqual([call["sequences"] for call in self.node.calls(ABANDON)], [[2], [3]])

    @patch("tollgate._session.QUEUE_MAX", 1)
    def test_a_queued_call_stays_the_oldest_and_overflow_is_reported(self):
        self.node.on(AUTHORIZE, {**DENIED, "in_doubt": True})
        self.node.on(ABANDON, OUTAGE)
        client = self.client()
        client.authorize("api")
        client.authorize("api")
        self.node.on(ABANDON, {})
        client.close()
        self.assertEqual(self.node.wait(AUTHORIZE, 2)["attempt"]["oldest"], 1)
        self.assertIn("queue_full", [error.code for error in self.errors])

    def test_only_an_outage_fails_open(self):
        down = self.client(self.refusing_url(), timeout=600)
        self.assertFalse(down.authorize("api") or down.check(Limit("daily")))
        result = down.check(Limit("daily"), fail_open=True)
        self.assertEqual((bool(result), result.outcome), (True, "unavailable"))
        self.node.on("/v1/check", (429, DENIED), (404, {"error": "unknown_limit", "message": ""}))
        self.assertFalse(self.client().check(Limit("daily"), fail_open=True))
        self.assertRaises(RequestError, self.client().check, Limit("daily"), fail_open=True)

    def test_a_huge_value_is_refused_and_never_fails_open(self):
        client, huge = self.client(), {"user": "é" * 2**19}
        self.assertRaises(RequestError, client.check, Limit("daily", huge), fail_open=True)
        self.assertRaises(RequestError, client.authorize, "api", values=huge)
        client.close()
        self.assertEqual(self.node.received, {})

    def test_abandons_a_backlog_in_batches(self):
        self.node.on(AUTHORIZE, {**DENIED, "in_doubt": True})
        self.node.on(ABANDON, OUTAGE)
        client = self.client()
        for _ in range(70):
            client.authorize("api")
        self.node.on(ABANDON, {})
        client.close()
        batches = [call["sequences"] for call in self.node.calls(ABANDON)]
        self.assertEqual(set().union(*batches), set(range(1, 71)))
        self.assertIn(max(map(len, batches)), range(2, 65))

    def test_a_scope_passes_on_every_exception(self):
        self.node.on(AUTHORIZE, HELD)
        for error in (StopIteration, StopAsyncIteration, GeneratorExit, KeyboardInterrupt):
            with self.assertRaises(error), self.client().protect("api"):
                raise error
        self.assertEqual(self.ends(), [("failed", None)] * 2 + [("cancelled", None)] * 2)

    def test_a_check_keeps_its_idempotency_key(self):
        self.node.on("/v1/check", (429, {}), ALLOWED)
        result = self.client().check(Limit("a", {"user": 7}), Limit("b", hits=2))
        self.assertEqual(result.response.headers, {"x-ratelimit-limit": "9"})
        first, retry = self.node.calls("/v1/check")
        self.assertEqual(first, retry)
        self.assertRegex(first["idempotency_key"], "^call:[0-9a-f]{32}:1:1$")
        self.assertEqual(first["subject"]["limits"][0], {"name": "a", "values": {"user": "7"}})

    def test_abandons_a_check_in_doubt_unless_its_work_proceeds(self):
        client = self.client(timeout=0.3)
        for last, fail_open in ((OUTAGE, False), (OUTAGE, True), (DENIED, True), (ALLOWED, False)):
            self.node.on("/v1/check", OUTAGE, last)
            client.check(Limit("daily"), fail_open=fail_open)
            client.close()
        self.assertEqual([call["sequences"] for call in self.node.calls(ABANDON)], [[1], [3]])

    def test_close_refuses_and_refunds_a_queued_request(self):
        self.node.on(AUTHORIZE, {**HELD, "delay_seconds": 600})
        client = self.client()
        with ThreadPoolExecutor() as pool:
            entered = pool.submit(client.protect("api").__enter__)
            while not entered.done():
                client.close()
        self.assertEqual(entered.result().cause.code, "closed")
        self.assertEqual(self.ends(), [("not_started", None)])

    def test_a_kept_future_postpones_the_settlement(self):
        self.node.on(AUTHORIZE, HELD)
        with closing(self.client()) as client:
            with client.protect("api") as decision:
                future = decision.keep(Future())
                self.assertRaises(TypeError, decision.keep, (line for line in "ab"))
            decision.report_usage(input=3)
            future.set_result(None)
        decision.report_usage(input=4)
        self.assertEqual(self.node.wait(SETTLE)["usage"], {"input": 3})
        self.assertEqual([error.code for error in self.errors], ["late_report"])

    def test_a_reservation_always_ends(self):
        self.node.on("/v1/reserve", RESERVED)
        for cost, fails in ((3, False), (0, True), (None, False), (None, True)):
            with suppress(KeyError), self.client().reserve(Limit("tokens"), hits=9) as reservation:
                reservation.cost = cost
                if fails:
                    raise KeyError
        self.assertEqual([call["hits"] for call in self.node.calls("/v1/commit")], [3, 0, 9])
        self.assertEqual(len(self.node.calls("/v1/cancel")), 1)

    @patch("tollgate._session.RENEW_SECONDS", 0.01)
    def test_renews_running_work(self):
        self.node.on(AUTHORIZE, HELD)
        self.node.on("/v1/reserve", RESERVED)
        client = self.client()
        with client.protect("api"), client.reserve(Limit("tokens")):
            self.assertEqual(self.node.wait("/v1/authorize/renew", 2), {"holds": ["h"]})
            self.assertEqual(self.node.wait("/v1/extend", 2), {"reservation": "r"})

    def test_repeats_a_settlement_without_its_invalid_usage(self):
        self.node.on(AUTHORIZE, HELD)
        self.node.on(SETTLE, (401, {"error": "unauthenticated", "message": ""}), OUTAGE, {})
        with (
            suppress(KeyError),
            closing(self.client()) as client,
            client.protect("api") as decision,
        ):
            decision.report_usage(input=1.5, output=-1, reasoning=float("nan"))
            raise KeyError
        expected = {"ticket": "secret-ticket", "end": "failed", "usage": {"input": 2}}
        self.assertEqual(self.node.calls(SETTLE), [expected] * 3)

    def test_hides_secrets(self):
        echo = {"error": "bad_request", "message": "secret-token secret-key"}
        self.node.on(AUTHORIZE, (400, echo), HELD)
        client = self.client(token="secret-token\n")
        with self.assertRaises(RequestError) as caught:
            client.authorize("api", headers={"Authorization": "Bearer secret-key"})
        self.assertIsNone(caught.exception.__context__)
        with client.protect("api") as decision:
            self.assertNotIn("secret", repr([caught.exception, vars(decision), vars(client)]))

    @unittest.skipUnless(hasattr(os, "fork"), "needs fork")
    def test_a_forked_child_has_its_own_session(self):
        self.node.on(AUTHORIZE, ALLOWED)
        client = self.client()
        client.authorize("api")
        with warnings.catch_warnings():
            warnings.simplefilter("ignore", DeprecationWarning)
            child = os.fork()
        try:
            client.authorize("api")
        finally:
            if child == 0:
                os._exit(0)
        os.waitpid(child, 0)
        self.assertEqual(len({c["attempt"]["session"] for c in self.node.calls(AUTHORIZE)}), 2)


class AdminTest(NodeTest):
    def setUp(self):
        super().setUp()
        self.admin = Admin(self.node.url)
        self.addCleanup(self.admin.close)

    def test_sends_only_the_given_fields(self):
        self.node.on("/v1/clients/a%2Fb", (409, {"error": "conflict", "message": ""}))
        self.assertRaises(RequestError, self.admin.upsert_client, "a/b", tier=None)
        self.assertEqual(self.node.calls("/v1/clients/a%2Fb"), [{"tier": None}])

    def test_retries_count_once_and_warnings_surface(self):
        self.node.on("/v1/credits", OUTAGE, {"balance": 5, "repeated": True, "warnings": ["who?"]})
        with self.assertLogs("tollgate"):
            self.assertEqual(self.admin.add_credits("acme", "credits", 5), 5)
        first, retry = self.node.calls("/v1/credits")
        self.assertEqual(first["id"], retry["id"])

    def test_hides_keys(self):
        self.node.on("/v1/keys", {"issued": {"id": "k"}, "key": "tg_secret"})
        self.node.on("/v1/keys/tg_secret", (404, {"error": "not_found", "message": "`tg_secret`"}))
        issued = self.admin.create_key("acme")
        with self.assertRaises(RequestError) as caught:
            self.admin.revoke_key(issued.key)
        self.assertNotIn("secret", repr([issued, caught.exception]))

    def test_reads_every_page(self):
        row = {"limit": "daily", "of": "", "hits": 1, "held": 0, "reset_after_seconds": 1}
        self.node.on(
            "/v1/usage?client=a",
            {"limits": [{**row, "number": 2**32 - 1, "number_64": 2**40}], "next": "n"},
        )
        self.node.on("/v1/usage?client=a&after=n", {"limits": [{**row, "unlimited": True}]})
        self.assertEqual([usage.get("number") for usage in self.admin.usage("a")], [2**40, None])
