"""Serves generated FastAPI applications, whose handlers name the keys that they would demand.

The arguments are a seed and the number of applications. `/app3/openapi.json` is the document of
one, and `/requests/3` lists requests for it.
"""

import random
import re
import socket
import sys

import uvicorn
from fastapi import FastAPI, Response, Security
from fastapi.security import APIKeyHeader

# Each segment of a path, with a rank that is lower for a narrower one.
SEGMENTS = {"docs": 0, "members": 0, "{}.json": 1, "{:int}": 2, "{}": 3}
VALUES = ["docs", "members", "acme", "7", "7.json"]
METHODS = ["GET", "DELETE"]
# Any one key of a guard suffices.
GUARDS = [[], [], ["staff"], ["partner"], ["staff", "partner"]]
SCHEMES = {
    name: APIKeyHeader(name=f"x-{name}", scheme_name=name, auto_error=False)
    for name in ["staff", "partner"]
}


def add_operation(app, method, segments, guard):
    path = "".join("/" + it.replace("{", f"{{p{at}") for at, it in enumerate(segments))
    parameters = [
        {
            "in": "path",
            "name": f"p{at}",
            "required": True,
            "schema": {"type": "integer" if segment == "{:int}" else "string"},
        }
        for at, segment in enumerate(segments)
        if "{" in segment
    ]

    async def handler():
        return Response(headers={"x-handler": f"{method} {path}", "x-guard": " ".join(guard)})

    app.add_api_route(
        path,
        handler,
        methods=[method],
        dependencies=[Security(SCHEMES[name]) for name in guard],
        openapi_extra={"parameters": parameters},
    )


def generate(rng):
    """Returns an application and requests for it."""
    by_shape = {}
    for _ in range(14):
        method = rng.choices(METHODS, [4, 1])[0]
        segments = rng.choices(list(SEGMENTS), [3, 3, 1, 2, 4], k=rng.choice([2, 2, 3]))
        shape = "/" + "/".join(segments).replace(":int", "")
        by_shape[method, shape] = segments

    # FastAPI takes the first route that matches. Any order will do in which each route has
    # requests, so the segments decide in a random order.
    positions = rng.sample(range(3), 3)

    def rank(operation):
        segments = operation[1]
        return [SEGMENTS[segments[at]] if at < len(segments) else 0 for at in positions]

    app = FastAPI(docs_url=None, redoc_url=None)
    for (method, _), segments in sorted(by_shape.items(), key=rank):
        add_operation(app, method, segments, rng.choice(GUARDS))

    requests = []
    for (method, _), segments in by_shape.items():
        for _ in range(4):
            path = "".join("/" + (rng.choice(VALUES) if "{" in it else it) for it in segments)
            templates = sum(
                own == method and re.fullmatch(shape.replace("{}", "[^/]+"), path) is not None
                for own, shape in by_shape
            )
            requests.append({"method": method, "path": path, "is_ambiguous": templates > 1})
    return app, requests


def main():
    rng = random.Random(int(sys.argv[1]))
    generated = [generate(rng) for _ in range(int(sys.argv[2]))]
    root = FastAPI()

    @root.get("/requests/{index}")
    async def requests(index: int):
        return generated[index][1]

    for index, (app, _) in enumerate(generated):
        root.mount(f"/app{index}", app)
    listener = socket.create_server(("127.0.0.1", 0))
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    print(listener.getsockname()[1], flush=True)
    uvicorn.Server(uvicorn.Config(root, log_level="error")).run([listener])


main()
