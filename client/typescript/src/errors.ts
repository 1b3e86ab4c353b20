// The client's errors. None chains an error of `fetch`, which may quote a request's credentials.

/** The base of the client's errors. Match on `code`, not on the message. */
export class TollgateError extends Error {
  override name = "TollgateError";

  constructor(
    readonly code: string,
    message: string,
  ) {
    super(message);
  }
}

/** Tollgate rejected the call itself, as with a bad token or an unknown limit. No retry helps. */
export class RejectedError extends TollgateError {
  override name = "RejectedError";

  constructor(
    code: string,
    message: string,
    readonly status: number,
  ) {
    super(code, message);
  }
}

/**
 * No endpoint gave a usable response in time. `code` is `unreachable`, `connection`, `timeout`,
 * `bad_response`, or one of Tollgate's, such as `no_leader`.
 */
export class UnavailableError extends TollgateError {
  override name = "UnavailableError";
}

export type OnError = (error: TollgateError) => void;

/** An outage fails every request, and would otherwise flood the log. */
const LOG_INTERVAL_MS = 10_000;

/** Returns a callback that never throws, so that a broken logger cannot lose a settlement. */
export function errorReporter(onError?: (error: TollgateError) => unknown): OnError {
  const loggedAt = new Map<string, number>();
  const log: OnError = (error) => {
    const now = performance.now();
    for (const [code, at] of loggedAt) if (now - at >= LOG_INTERVAL_MS) loggedAt.delete(code);
    if (loggedAt.has(error.code)) return;
    loggedAt.set(error.code, now);
    console.warn(`tollgate: ${error.code}: ${error.message}`);
  };
  if (!onError) return log;
  return (error) => {
    new Promise((resolve) => resolve(onError(error))).catch(() => log(error));
  };
}
