// Calls a node through the types of openapi-typescript.

import createClient from "openapi-fetch";
import type { paths } from "./api.js";

declare const process: { env: Record<string, string> };

const client = createClient<paths>({ baseUrl: process.env.HTTP_URL });

const result = await client.POST("/v1/check", {
  body: { subject: { limit: { name: "hourly", values: { user: "typescript" } } } },
});
if (result.data?.verdict !== "allowed" || result.data.statuses[0].remaining !== 9) {
  throw new Error(`check: ${JSON.stringify(result)}`);
}

const decision = await client.POST("/v1/authorize", {
  body: { route: "api", headers: { "x-api-key": process.env.API_KEY } },
});
if (decision.data?.verdict !== "allowed" || decision.data.identity?.client !== "acme") {
  throw new Error(`authorize: ${JSON.stringify(decision)}`);
}

// @ts-expect-error The subject is typed, so a limit needs its name.
await client.POST("/v1/check", { body: { subject: { limit: {} } } });
