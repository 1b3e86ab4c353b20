// The client's errors. None chains an error of `fetch`, which may quote a request's credentials.

/** The base of the client's errors. Match on `code`, not on the message. */
export class TollgateError extends Error {
  override name = "TollgateError";
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

/** The call itself is at fault, as with a bad token or an unknown limit. It never fails open. */
export class RejectedError extends TollgateError {
  override readonly name = "RejectedError";
  readonly status: number;

  constructor(code: string, message: string, status: number) {
    super(code, message);
    this.status = status;
  }
}

/**
 * No endpoint gave a usable response in time. `code` is `unreachable`, `connection`, `timeout`,
 * `bad_response`, or one of Tollgate's, such as `no_leader`.
 */
export class UnavailableError extends TollgateError {
  override readonly name = "UnavailableError";
}

export type OnError = (error: TollgateError) => void;

/** An outage fails every request, and would otherwise flood the log. */
const LOG_INTERVAL_MS = 10_000;

/** Returns a callback that never throws, so that a broken logger cannot lose a settlement. */
export function errorReporter(onError?: (error: TollgateError) => unknown): OnError {
  const quietUntil = new Map<string, number>();
  const log: OnError = ({ code, message }) => {
    if (performance.now() < (quietUntil.get(code) ?? 0)) return;
    quietUntil.set(code, performance.now() + LOG_INTERVAL_MS);
    console.warn(`tollgate: ${code}: ${message}`);
  };
  if (!onError) return log;
  return (error) => {
    new Promise((resolve) => resolve(onError(error))).catch(() => log(error));
  };
}
