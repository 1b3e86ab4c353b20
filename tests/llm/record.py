"""Records llama.cpp's responses as the fixtures of `edge/usage`, with the usage in them."""

import json
import tempfile
from pathlib import Path
from typing import Any

from servers import MODEL, ROOT, Servers, call

FOLDER = ROOT / "edge/usage/fixtures/recorded"
PROMPT = "Name three colours."
CHAT = {"messages": [{"role": "user", "content": PROMPT}], "max_tokens": 4}
RESPONSES = {"input": PROMPT, "max_output_tokens": 4}
STREAM = {"stream": True}
WITH_USAGE = {"stream": True, "stream_options": {"include_usage": True}}
REQUESTS: dict[str, tuple[str, dict[str, Any]]] = {
    "openai_chat.json": ("/v1/chat/completions", CHAT),
    "openai_chat.sse": ("/v1/chat/completions", CHAT | WITH_USAGE),
    "openai_responses.json": ("/v1/responses", RESPONSES),
    "openai_responses.sse": ("/v1/responses", RESPONSES | STREAM),
    "anthropic.json": ("/v1/messages", CHAT),
    "anthropic.sse": ("/v1/messages", CHAT | STREAM),
    "openai_chat.legacy.sse": (
        "/v1/completions",
        {"prompt": "One, two,", "max_tokens": 4} | WITH_USAGE,
    ),
    "openai_embeddings.json": ("/v1/embeddings", {"input": PROMPT, "encoding_format": "base64"}),
}


def reported_usage(body: bytes) -> dict[str, object]:
    usage: dict[str, Any] = {}
    events = [line[6:] for line in body.splitlines() if line.startswith(b"data: {")]
    for document in map(json.loads, events or [body]):
        usage |= document.get("response", document.get("message", document)).get("usage") or {}
    details = usage.get("prompt_tokens_details", usage.get("input_tokens_details", {}))
    inputs = ["prompt_tokens", "input_tokens", "cache_read_input_tokens"]
    return {
        "input": sum(usage.get(name, 0) for name in inputs),
        "output": usage.get("completion_tokens", usage.get("output_tokens", 0)),
        "cache_read": details.get("cached_tokens", usage.get("cache_read_input_tokens", 0)),
        "model": MODEL,
    }


def main() -> None:
    expected = {}
    with tempfile.TemporaryDirectory() as folder, Servers(Path(folder)) as servers:
        port = servers.llama()
        for name, (path, request) in REQUESTS.items():
            status, body = call(port, path, request | {"model": MODEL})
            assert status == 200, body
            (FOLDER / name).write_bytes(body)
            expected[name] = reported_usage(body)
    (FOLDER / "expected.json").write_text(json.dumps(expected, indent=2) + "\n")


if __name__ == "__main__":
    main()
