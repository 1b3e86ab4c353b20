"""An MCP server without authentication, on a free port, which it prints."""

import socket

import uvicorn
from mcp.server import MCPServer
from mcp.server.mcpserver import Context

server = MCPServer("tools")


@server.tool()
def whoami(context: Context) -> str:
    """Returns the user that the proxy has named."""
    return (context.headers or {})["x-user-id"]


listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1])
uvicorn.Server(uvicorn.Config(server.streamable_http_app(), log_level="error")).run([listener])
