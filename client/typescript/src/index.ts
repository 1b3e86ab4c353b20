// The public interface. The middleware is in `tollgate-client/express` and `tollgate-client/fetch`.

export { TollgateAdmin } from "./admin.js";
export type * from "./admin-types.js";
export { Tollgate } from "./client.js";
export { RejectedError, TollgateError, UnavailableError } from "./errors.js";
export type * from "./types.js";
