"""Prints the result of a tool. It knows only the MCP server's URL, which is the argument."""

from __future__ import annotations

import asyncio
import sys

import httpx2
from mcp import Client
from mcp.client.oauth import Challenge, InMemoryOAuthStore, OAuthApp, UserAuth

CALLBACK = "http://127.0.0.1:9/"


async def log_in(auth: UserAuth, challenge: Challenge | None) -> None:
    """Follows the issuer's redirects, as the user's browser would."""
    url = (await auth.start_authorization(challenge)).url
    async with httpx2.AsyncClient(trust_env=False) as browser:
        while not url.startswith(CALLBACK):
            response = await browser.get(url)
            url = str(response.url.join(response.headers["location"]))
    await auth.finish_authorization(url)


async def main(url: str) -> None:
    app = OAuthApp(
        "test",
        store=InMemoryOAuthStore(),
        redirect_uri=CALLBACK + "{issuer_hash}",
        authorization_handler=log_in,
    )
    async with Client(url, auth=app.auth(url, user_id="me")) as client:
        print((await client.call_tool("whoami")).structured_content)


asyncio.run(main(sys.argv[1]))
