"""Prints how Python reads each body of a file: see `parsers.rs`."""

import json
import sys
from pathlib import Path


def text(value: object) -> str:
    if isinstance(value, str):
        return "s" + "".join(f"%{byte:02x}" for byte in value.encode(errors="surrogatepass"))
    return "none" if value is None else "other"


def number(value: object) -> str:
    if isinstance(value, float) or (type(value) is int and abs(value) < 2**53):
        return repr(float(value))
    return "none" if value is None else "other"


def member(value: object, name: str) -> object:
    """A list that stands for an object may be a batch, or have parameters by position."""
    if isinstance(value, dict):
        return value.get(name)
    return value if isinstance(value, list) and value else None


for line in Path(sys.argv[1]).read_text().splitlines():
    try:
        body = json.loads(bytes.fromhex(line))
    except ValueError:
        print("refused")
        continue
    name = member(member(body, "params"), "name")
    print(text(member(body, "task")), text(name), number(member(body, "max_tokens")))
