// The environment and timers.

/** A limit this long only guards against stuck work, and must not delay the exit of a process. */
const LAST_RESORT_MS = 30_000;

export function environment(name: string): string | undefined {
  return "process" in globalThis ? globalThis.process.env[name] || undefined : undefined;
}

/** Other runtimes imitate `process`. Not all of them have `navigator`. */
export function isNode(): boolean {
  if ("navigator" in globalThis) return /^Node\.js\b/.test(globalThis.navigator.userAgent);
  return "process" in globalThis && !("EdgeRuntime" in globalThis);
}

/** Lets the process exit while the timer runs. Outside Node, a timer may be a number. */
export function unref<Timer extends number | { unref(): unknown }>(timer: Timer): Timer {
  if (typeof timer === "object") timer.unref();
  return timer;
}

/** The Edge Runtime of Next.js lacks `AbortSignal.any`. */
export function anySignal(signals: AbortSignal[]): AbortSignal {
  if (typeof AbortSignal.any === "function") return AbortSignal.any(signals);
  const any = new AbortController();
  for (const signal of signals) {
    if (signal.aborted) any.abort(signal.reason);
    signal.addEventListener("abort", () => any.abort(signal.reason));
  }
  return any.signal;
}

/** Settles as `work` does, or with undefined after `ms` or as soon as a signal aborts. */
export function wait<T>(ms: number, work?: Promise<T>, ...signals: (AbortSignal | undefined)[]) {
  return new Promise<T | undefined>((resolve, reject) => {
    const stop = () => {
      clearTimeout(timer);
      for (const signal of signals) signal?.removeEventListener("abort", stop);
      resolve(undefined);
    };
    const timer = setTimeout(stop, Math.max(0, Math.ceil(ms)));
    if (work && ms >= LAST_RESORT_MS) unref(timer);
    for (const signal of signals) signal?.addEventListener("abort", stop);
    if (signals.some((signal) => signal?.aborted)) stop();
    void work?.then(resolve, reject).then(stop);
  });
}
