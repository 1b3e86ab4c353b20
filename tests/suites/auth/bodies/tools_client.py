"""Calls both tools in each protocol version. The arguments are the server's URL and a token."""

import asyncio
import sys
from collections.abc import Generator

import httpx2
from mcp import Client, MCPError
from mcp.client import session
from mcp_types.version import KNOWN_PROTOCOL_VERSIONS, MODERN_PROTOCOL_VERSIONS


class Token(httpx2.Auth):
    """Sends the token, whatever the responses are."""

    def auth_flow(
        self, request: httpx2.Request
    ) -> Generator[httpx2.Request, httpx2.Response]:
        request.headers["authorization"] = f"Bearer {sys.argv[2]}"
        yield request


async def call(client: Client, tool: str) -> str:
    try:
        return (await client.call_tool(tool)).content[0].text
    except MCPError:
        return "refused"


async def main() -> None:
    for version in KNOWN_PROTOCOL_VERSIONS:
        is_modern = version in MODERN_PROTOCOL_VERSIONS
        if not is_modern:
            # The package has no setting for the version that its handshake offers.
            session.LATEST_HANDSHAKE_VERSION = version
        mode = version if is_modern else "legacy"
        async with Client(sys.argv[1], auth=Token(), mode=mode) as client:
            assert client.protocol_version == version, client.protocol_version
            await client.list_tools()
            print(version, await call(client, "search"), await call(client, "delete"))


asyncio.run(main())
