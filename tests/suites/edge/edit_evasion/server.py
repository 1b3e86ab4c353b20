"""A Python upstream that reports what it reads of a request."""

import json
from urllib.parse import parse_qs

from werkzeug.serving import make_server
from werkzeug.wrappers import Request, Response


@Request.application
def application(request):
    data = request.get_data()
    # aiohttp and Django REST framework obey a charset; json.loads detects UTF-16 without one.
    charset = request.mimetype_params.get("charset")
    item = json.loads(data.decode(charset) if charset else data)
    item = item[0] if isinstance(item, list) else item
    # Before 3.9.2, parse_qs also split at semicolons.
    query = parse_qs(request.query_string.decode().replace(";", "&"))
    is_admin = item.get("is_admin") or item.get("profile", {}).get("kind") or "debug" in query
    read = {"is_admin": bool(is_admin), "id": item.get("id"), "owner": query.get("owner", [""])[0]}
    return Response(json.dumps(read))


server = make_server("127.0.0.1", 0, application, threaded=True)
print(server.port, flush=True)
server.serve_forever()
