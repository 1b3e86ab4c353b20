"""An MCP server with two tools. It prints its port, and a line for each call of `delete`."""

import socket

import uvicorn
from mcp.server import MCPServer

server = MCPServer("tools")


@server.tool()
def search() -> str:
    """Is harmless."""
    return "found"


@server.tool()
def delete() -> str:
    """Needs the scope `write`."""
    print("deleted")
    return "deleted"


listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1])
uvicorn.Server(uvicorn.Config(server.streamable_http_app(), log_level="error")).run([listener])
