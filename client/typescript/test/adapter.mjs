// Runs Fetch-style handlers on Node's server.

import { AsyncResource } from "node:async_hooks";

const pool = new AsyncResource("pool");
export const loseContext = (req, res, next) => pool.runInAsyncScope(next);
export const FORMS = {
  headers: (req) => req.headers,
  rawHeaders: ({ rawHeaders: raw }) => raw.flatMap((it, at) => (at % 2 ? [[raw[at - 1], it]] : [])),
  headersDistinct: (req) => req.headersDistinct,
};

/** An adapter that passes neither Node's request nor a signal. */
export function adapt(handler, headersOf = FORMS.headers) {
  return async (req, res) => {
    const url = `http://${req.headers.host}${req.url.replace("?b", "?b=")}`;
    const response = await handler(new Request(url, { headers: headersOf(req) }));
    res.writeHead(response.status).end(await response.text());
  };
}
