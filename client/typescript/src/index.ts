// The public interface. The middleware is in `tollgate-client/express` and `tollgate-client/fetch`.

export * from "./admin.js";
export { Tollgate } from "./client.js";
export { RejectedError, TollgateError, UnavailableError } from "./errors.js";
export type * from "./types.js";
