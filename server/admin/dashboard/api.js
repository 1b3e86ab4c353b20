// Calls the admin API with the session. Paths are relative, for proxies that add a prefix.

/** @import { Activity } from "./types.js" */

const SESSION_KEY = "tollgate.session";

/** A node sends an event at least every two seconds. */
const SILENCE_MAX_MS = 6000;
const RECONNECT_MS = 1000;

/** Time for a browser to start saving a download. */
const DOWNLOAD_MS = 60_000;

/** A refusal of the API, with its message. */
export class ApiError extends Error {
  /** @param {number} status @param {string} message */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/** Stores a value of this origin, for this page alone where the browser has no storage. */
export const stored = {
  fallback: new Map(),
  /** @param {string} name @returns {string | null | undefined} */
  get(name) {
    try {
      return localStorage.getItem(name);
    } catch {
      return this.fallback.get(name);
    }
  },
  /** @param {string} name @param {string | null} value */
  set(name, value) {
    try {
      if (value) localStorage.setItem(name, value);
      else localStorage.removeItem(name);
    } catch {
      this.fallback.set(name, value);
    }
  },
};

/** @param {string} path @param {RequestInit} options */
async function send(path, { headers, ...options }) {
  const session = stored.get(SESSION_KEY);
  const all = { ...headers, ...(session && { "x-tollgate-session": session }) };
  const response = await fetch(path, { ...options, headers: all, cache: "no-store" });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new ApiError(response.status, body.message ?? `The node returned HTTP ${response.status}`);
}

/** One call; `path` is below /v1/. @param {string} method @param {string} path @param {object} [body] */
export async function call(method, path, body) {
  const response = await send(`../v1/${path}`, { method, body: body && JSON.stringify(body) });
  return parse(await response.text());
}

/**
 * Saves a response as a file, and returns its warning. A plain link cannot send the session's header.
 * @param {string} path
 * @param {string} name
 */
export async function download(path, name) {
  const response = await send(`../v1/${path}`, { method: "GET" });
  const href = URL.createObjectURL(await response.blob());
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_MS);
  return response.headers.get("tollgate-warning");
}

/** Reads JSON in which `NAME_64` has the full number of a saturated field. @param {string} text */
function parse(text) {
  return JSON.parse(text, function (name, value) {
    return value === 2 ** 32 - 1 ? (this[`${name}_64`] ?? value) : value;
  });
}

/** A query string of the values that are not empty. @param {Record<string, unknown>} values */
export function query(values) {
  const given = Object.entries(values).filter(([, value]) => value);
  return new URLSearchParams(given.map(([name, value]) => [name, String(value)])).toString();
}

/** @typedef {{who: string | null, role: string | null}} Session */

/** Who is signed in: by a session, or by a client certificate. @returns {Promise<Session>} */
export async function currentSession() {
  const session = await (await send("session", { method: "GET" })).json();
  if (session.role || !stored.get(SESSION_KEY)) return session;
  stored.set(SESSION_KEY, null);
  return currentSession();
}

/** @param {{link: string} | {token: string}} credential @returns {Promise<Session>} */
export async function signIn(credential) {
  const session = await (
    await send("session", { method: "POST", body: JSON.stringify(credential) })
  ).json();
  stored.set(SESSION_KEY, session.session);
  return session;
}

export async function signOut() {
  await send("session", { method: "DELETE" });
  stored.set(SESSION_KEY, null);
}

/**
 * Follows /v1/activity until `signal` aborts, and reconnects where it left off. `EventSource` would
 * do that too, but it cannot send the session's header.
 * @param {Record<string, unknown>} parameters Its `after` moves on with the stream.
 * @param {AbortSignal} signal
 * @param {(activity: Activity) => void} onActivity
 * @param {(error: unknown) => void} onError
 */
export async function follow(parameters, signal, onActivity, onError) {
  while (!signal.aborted) {
    const silence = new AbortController();
    let timer = 0;
    const expectEvent = () => {
      clearTimeout(timer);
      timer = setTimeout(() => silence.abort(), SILENCE_MAX_MS);
    };
    try {
      expectEvent();
      const options = {
        headers: { accept: "text/event-stream" },
        signal: AbortSignal.any([signal, silence.signal]),
      };
      const response = await send(`../v1/activity?${query(parameters)}`, options);
      let count = 0;
      for await (const activity of events(response)) {
        if (signal.aborted) return;
        expectEvent();
        count += 1;
        if (/decisions|events/.test(String(parameters.show))) parameters.after = activity.cursor;
        onActivity(activity);
      }
      // A stream ends by itself twice a minute; one that a draining node ends at once is no reason to hurry.
      if (count > 1) continue;
    } catch (error) {
      if (!signal.aborted) onError(error);
    } finally {
      clearTimeout(timer);
    }
    await new Promise((resolve) => setTimeout(resolve, RECONNECT_MS));
  }
}

/** The data of each server-sent event. @param {Response} response */
async function* events(response) {
  if (!response.body) return;
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let pending = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = (pending + chunk.value).split("\n");
    pending = lines.pop() ?? "";
    for (const line of lines) {
      if (line.startsWith("data: ")) yield parse(line.slice("data: ".length));
    }
  }
}
