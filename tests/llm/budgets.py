"""Checks that Tollgate charges what llama.cpp reports, at its edge and behind Envoy."""

import json
import tempfile
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

import anthropic
import openai
from sdk_calls import PROMPT, REPORTING_CALLS, STOP_AFTER, STORY, Caller
from servers import Servers, call, free_port, wait_for

BUDGET = 2_000_000
HOLD = 4096
SLOTS = 8
# The largest error in the charge of a stopped stream.
TOLERANCE = 0.35
# Shorter than a slot's term, so that an expired slot does not pass for a released one.
SETTLE_SECONDS = 10


@dataclass
class Account:
    """One client's limits, and the sum that it should have been charged."""

    port: int
    client: str
    charged: int = 0

    def decide(self, path: str, limit: str, hits: int = 1) -> int:
        """Returns the hits that remained before the call; even a peek subtracts its own."""
        subject = {"limit": {"name": limit, "values": {"client": self.client}}}
        status, body = call(self.port, path, {"subject": subject, "hits": hits})
        assert status in (200, 429), body
        result = json.loads(body)["statuses"][0]
        return int(result["remaining"]) + (hits if result["verdict"] == "allowed" else 0)

    def used(self) -> dict[str, int]:
        sizes = {"tokens": BUDGET, "streams": SLOTS}
        return {limit: size - self.decide("/v1/peek", limit) for limit, size in sizes.items()}

    def expect(self, name: str, tokens: int) -> None:
        self.charged += tokens
        expected = {"tokens": self.charged, "streams": 0}
        with suppress(TimeoutError):
            wait_for("the settlement", lambda: self.used() == expected, SETTLE_SECONDS)
        assert self.used() == expected, f"{self.client}, {name}: {self.used()}, not {expected}"
        print(f"ok  {self.client:8}  {name:27}  {tokens:4} tokens", flush=True)

    def expect_about(self, name: str, tokens: int) -> None:
        wait_for("the settlement", lambda: self.used()["streams"] == 0, SETTLE_SECONDS)
        charged = self.used()["tokens"] - self.charged
        error = charged / tokens - 1
        assert abs(error) <= TOLERANCE, f"{name}: {charged} for {tokens} tokens"
        self.expect(f"{name} {error:+.0%} of {tokens}", charged)


def check_reading_on(caller: Caller, account: Account, direct: Caller) -> None:
    for _ in range(5):
        caller.chat_left_at_finish_reason()
        account.expect("chat_left_at_finish_reason", direct.chat_stream())
    caller.message_left_at_stop_reason()
    account.expect("message_left_at_stop_reason", direct.message_stream())


def check_with_prompt(caller: Caller, account: Account, direct: Caller) -> None:
    caller.large_chat(is_streamed=True)
    account.expect("large_chat_stream", direct.large_chat())
    for prompt in (STORY, PROMPT):
        # llama.cpp sends one event for each token.
        processed = direct.prompt_tokens(prompt) + STOP_AFTER
        for stop in (caller.stopped_chat, caller.stopped_message):
            stop(prompt)
            account.expect_about(stop.__name__, processed)
    caller.timed_out_calls()
    account.expect("timed_out_calls", 0)
    check(caller, account, direct.chat_stream())


def check_denial(caller: Caller, account: Account) -> None:
    account.decide("/v1/check", "tokens", BUDGET - account.charged)
    account.charged = BUDGET
    for send in (caller.chat_stream, caller.message):
        with (
            mock.patch("time.sleep", side_effect=AssertionError("the SDK waits to retry")),
            suppress(openai.RateLimitError, anthropic.RateLimitError),
        ):
            send()
            raise AssertionError("an empty budget admitted a request")
        account.expect(f"denied {send.__name__}", 0)


def check(caller: Caller, account: Account, cost_without_usage: int) -> None:
    for send in REPORTING_CALLS:
        account.expect(send.__name__, send(caller))
    caller.chat_stream_without_usage()
    account.expect("chat_stream_without_usage", cost_without_usage)
    check_denial(caller, account)


def run(servers: Servers) -> None:
    llama = servers.llama()
    edge, grpc, http = free_port(), free_port(), free_port()
    servers.tollgate(
        edge=edge, grpc=grpc, http=http, llama=llama, budget=BUDGET, hold=HOLD, slots=SLOTS
    )
    direct = Caller(llama, "unused")
    caller, account = Caller(edge, servers.create_key("edge")), Account(http, "edge")
    check_reading_on(caller, account, direct)
    check_with_prompt(caller, account, direct)
    envoy = servers.envoy("envoy-ext-proc", grpc, llama)
    caller, account = Caller(envoy, servers.create_key("ext_proc")), Account(http, "ext_proc")
    check_with_prompt(caller, account, direct)
    # The Lua recipe neither shows the prompt, nor asks for the usage on the client's behalf.
    envoy = servers.envoy("envoy-budgets", grpc, llama)
    caller, account = Caller(envoy, servers.create_key("lua")), Account(http, "lua")
    caller.stopped_chat(PROMPT)
    account.expect("stopped_chat", HOLD)
    check(caller, account, HOLD)


def main() -> None:
    with tempfile.TemporaryDirectory() as folder, Servers(Path(folder)) as servers:
        try:
            run(servers)
        except Exception:
            for log in Path(folder).glob("*.log"):
                print(f"--- {log.name}", *log.read_text().splitlines()[-15:], sep="\n")
            raise


if __name__ == "__main__":
    main()
