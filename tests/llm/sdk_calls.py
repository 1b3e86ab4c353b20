"""Calls through the vendors' SDKs. Each returns the tokens that the server reported."""

from contextlib import suppress
from itertools import islice

import anthropic
import openai
from anthropic.types import MessageParam, Usage
from openai.types.chat import ChatCompletionMessageParam
from servers import HOST, MODEL, WAIT_SECONDS

PROMPT = "Tell a long story about a bridge."
CHAT: list[ChatCompletionMessageParam] = [{"role": "user", "content": PROMPT}]
MESSAGES: list[MessageParam] = [{"role": "user", "content": PROMPT}]
# The model always reaches this cap, so equal requests have equal usage.
CAP = 6
STORY = (
    "Continue this story. The old bridge had stood over the river for three hundred years, and "
    "nobody in the village could remember a day on which it was closed. Farmers drove their sheep "
    "across it in spring, children fished from its walls in summer, and in winter the keeper "
    "scattered sand on the frozen stones. One morning a stranger arrived with a letter from the "
    "government. It said that engineers had examined the foundations, that the repairs would cost "
    "more than the whole valley earned in a decade, and that every traveller must now pay a toll. "
    "The baker laughed, the priest frowned, and the keeper's daughter, who had never been afraid "
    "of anything, asked to see the engineers' report. The stranger opened his bag and hesitated."
)
# The events with text after which a stream is stopped.
STOP_AFTER = 40
# The model's context has room for none of this. Its template leaves out an earlier turn's reasoning.
REASONING = "Think about bridges. " * 150_000


class Caller:
    """Both SDKs with one API key, and with their default retries."""

    def __init__(self, port: int, key: str) -> None:
        url = f"http://{HOST}:{port}"
        self.openai = openai.OpenAI(base_url=f"{url}/v1", api_key=key, timeout=WAIT_SECONDS)
        self.anthropic = anthropic.Anthropic(base_url=url, api_key=key, timeout=WAIT_SECONDS)

    def chat(self) -> int:
        reply = self.openai.chat.completions.create(model=MODEL, messages=CHAT, max_tokens=CAP)
        assert reply.usage
        return reply.usage.total_tokens

    def chat_stream(self) -> int:
        *_, last = self.openai.chat.completions.create(
            model=MODEL,
            messages=CHAT,
            max_tokens=CAP,
            stream=True,
            stream_options={"include_usage": True},
        )
        assert last.usage
        return last.usage.total_tokens

    def chat_stream_without_usage(self) -> None:
        stream = self.openai.chat.completions.create(
            model=MODEL, messages=CHAT, max_tokens=CAP, stream=True
        )
        assert "".join(chunk.choices[0].delta.content or "" for chunk in stream)

    def large_chat(self, *, is_streamed: bool = False) -> int:
        """A request of 3 MB. A stream reports no tokens, because it does not ask for them."""
        earlier = {"role": "assistant", "content": "No.", "reasoning_content": REASONING}
        body = {"messages": [*CHAT, earlier, *CHAT]}
        create = self.openai.chat.completions.create
        if is_streamed:
            stream = create(model=MODEL, messages=[], max_tokens=CAP, stream=True, extra_body=body)
            assert "".join(chunk.choices[0].delta.content or "" for chunk in stream)
            return 0
        reply = create(model=MODEL, messages=[], max_tokens=CAP, extra_body=body)
        assert reply.usage
        return reply.usage.total_tokens

    def large_message_stream(self) -> int:
        earlier: MessageParam = {
            "role": "assistant",
            "content": [
                {"type": "thinking", "thinking": REASONING, "signature": ""},
                {"type": "text", "text": "No."},
            ],
        }
        with self.anthropic.messages.stream(
            model=MODEL, messages=[*MESSAGES, earlier, *MESSAGES], max_tokens=CAP
        ) as stream:
            return total(stream.get_final_message().usage)

    def chat_left_at_finish_reason(self) -> None:
        with self.openai.chat.completions.create(
            model=MODEL, messages=CHAT, max_tokens=CAP, stream=True
        ) as stream:
            assert any(chunk.choices[0].finish_reason for chunk in stream)

    def message_left_at_stop_reason(self) -> None:
        with self.anthropic.messages.create(
            model=MODEL, messages=MESSAGES, max_tokens=CAP, stream=True
        ) as stream:
            assert any(event.type == "message_delta" for event in stream)

    def prompt_tokens(self, prompt: str) -> int:
        reply = self.openai.chat.completions.create(
            model=MODEL, messages=[{"role": "user", "content": prompt}], max_tokens=1
        )
        assert reply.usage
        return reply.usage.prompt_tokens

    def stopped_chat(self, prompt: str) -> None:
        with self.openai.chat.completions.create(
            model=MODEL,
            messages=[{"role": "user", "content": prompt}],
            max_tokens=1000,
            stream=True,
            extra_body={"ignore_eos": True},
        ) as stream:
            texts = (chunk for chunk in stream if chunk.choices[0].delta.content)
            assert len(list(islice(texts, STOP_AFTER))) == STOP_AFTER

    def stopped_message(self, prompt: str) -> None:
        with self.anthropic.messages.stream(
            model=MODEL, messages=[{"role": "user", "content": prompt}], max_tokens=1000
        ) as stream:
            assert len(list(islice(stream.text_stream, STOP_AFTER))) == STOP_AFTER

    def timed_out_calls(self) -> None:
        """The route gives the model too little time, and each SDK tries three times."""
        late = {"x-late": "1"}
        with suppress(openai.InternalServerError):
            self.openai.chat.completions.create(
                model=MODEL, messages=CHAT, max_tokens=200, extra_headers=late
            )
            raise AssertionError("the chat did not time out")
        with suppress(anthropic.InternalServerError):
            self.anthropic.messages.create(
                model=MODEL, messages=MESSAGES, max_tokens=200, extra_headers=late
            )
            raise AssertionError("the message did not time out")

    def rejected_chat(self) -> int:
        try:
            self.openai.chat.completions.create(
                model=MODEL, messages=CHAT, extra_body={"messages": 1}
            )
        except openai.BadRequestError:
            return 0
        raise AssertionError("the server accepted an invalid request")

    def response(self) -> int:
        reply = self.openai.responses.create(model=MODEL, input=PROMPT, max_output_tokens=CAP)
        assert reply.usage
        return reply.usage.total_tokens

    def response_stream(self) -> int:
        *_, last = self.openai.responses.create(
            model=MODEL, input=PROMPT, max_output_tokens=CAP, stream=True
        )
        assert last.type == "response.completed" or last.type == "response.incomplete"
        assert last.response.usage
        return last.response.usage.total_tokens

    def embedding(self) -> int:
        return self.openai.embeddings.create(model=MODEL, input=PROMPT).usage.total_tokens

    def message(self) -> int:
        reply = self.anthropic.messages.create(model=MODEL, messages=MESSAGES, max_tokens=CAP)
        return total(reply.usage)

    def message_stream(self) -> int:
        with self.anthropic.messages.stream(
            model=MODEL, messages=MESSAGES, max_tokens=CAP
        ) as stream:
            return total(stream.get_final_message().usage)


def total(usage: Usage) -> int:
    cached = (usage.cache_read_input_tokens or 0) + (usage.cache_creation_input_tokens or 0)
    return usage.input_tokens + cached + usage.output_tokens


REPORTING_CALLS = [
    Caller.chat,
    Caller.chat_stream,
    Caller.rejected_chat,
    Caller.response,
    Caller.response_stream,
    Caller.message,
    Caller.message_stream,
    Caller.embedding,
    Caller.large_chat,
    Caller.large_message_stream,
]
