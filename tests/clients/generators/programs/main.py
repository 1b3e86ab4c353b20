"""Calls a node through the code of openapi-python-client."""

import os

from tollgate_client import AuthenticatedClient, models
from tollgate_client.api.decisions import authorize, check

url, token = os.environ["HTTP_URL"], os.environ["CALLER_TOKEN"]
client = AuthenticatedClient(url, token, httpx_args={"trust_env": False})

limit = models.NamedLimit("hourly", values=models.NamedLimitValues.from_dict({"user": "python"}))
result = check.sync(client=client, body=models.CheckRequest(models.Subject(limit=limit)))
assert isinstance(result, models.CheckResponse), result
assert result.verdict == "allowed" and result.statuses[0].remaining == 9, result

headers = models.AuthorizeRequestHeaders.from_dict({"x-api-key": os.environ["API_KEY"]})
decision = authorize.sync(client=client, body=models.AuthorizeRequest(route="api", headers=headers))
assert isinstance(decision, models.AuthorizeResponse), decision
assert decision.verdict == "allowed" and decision.identity, decision
assert decision.identity.client == "acme", decision

assert models.ClientChange(billing_day=1).to_dict() == {"billing_day": 1}
