"""Protects an endpoint with API keys and a plan. Run it with `uvicorn app:app`."""

from typing import Annotated

from fastapi import Depends, FastAPI
from tollgate.fastapi import Decision, Protect, install

app = FastAPI()
install(app)


@app.get("/hello")
async def hello(decision: Annotated[Decision, Depends(Protect("api"))]) -> dict[str, object]:
    return {"client": decision.identity.client, "tier": decision.identity.tier}
