"""A Flask upstream that names the handler which it runs."""

import logging

from flask import Flask, Response, request
from werkzeug.serving import make_server

app = Flask(__name__)


@app.route("/api/admin/<path:name>", methods=["GET", "POST", "DELETE"])
@app.get("/api/reports", strict_slashes=False)
@app.get("/api/reports.<name>")
@app.delete("/api/orders/<name>")
def admin(name: str = "") -> Response:
    return Response(headers={"x-handler": "admin"})


@app.route("/<path:name>", methods=["GET", "POST"])
def user(name: str = "") -> Response:
    return Response(headers={"x-handler": "user"})


@app.get("/api/jobs")
def jobs() -> Response:
    return admin() if "purge" in request.args.getlist("action") else user()


logging.disable(logging.ERROR)
server = make_server("127.0.0.1", 0, app, threaded=True)
print(server.port, flush=True)
server.serve_forever()
