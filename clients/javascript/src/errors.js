// The error of a call, and what it suggests.
/** @import { ErrorCode } from "./schema.js" */

/** A request that was refused, or did not succeed in time. */
export class LeaderboardError extends Error {
  /**
   * @param {string} code
   * @param {string} detail
   * @param {{ outcome?: "not_applied" | "unknown", retry?: "never" | "safe" | "same_key_only",
   *   status?: number, headers?: Headers, cause?: unknown }} [more]
   */
  constructor(code, detail, { outcome = "not_applied", retry = "safe", status, headers, cause } = {}) {
    super(`${code}: ${detail}`, cause === undefined ? {} : { cause });
    this.name = "LeaderboardError";
    /** A code of `docs/errors.md`, or `no_answer`, `unexpected_response`, `no_token` or `aborted`. */
    this.code = /** @type {ErrorCode} */ (code);
    /** Covers all attempts. After `unknown`, repeat the write with `key` and `since`. */
    this.outcome = outcome;
    this.retry = retry;
    this.status = status;
    this.headers = headers;
    /** @type {string | undefined} The idempotency key of a write. */
    this.key = undefined;
    /** @type {number | undefined} A log index from before the write's first attempt in doubt. */
    this.since = undefined;
  }
}

/** @param {Response} response From something other than the service, such as a proxy. */
function unexpected({ ok, status, headers }) {
  const retry = ok || status >= 500 || status === 408 || status === 429 ? "safe" : "never";
  const detail = `The answer (${status ? `status ${status}` : "a redirect"}) is not the service's JSON.`;
  return new LeaderboardError("unexpected_response", detail, { outcome: "unknown", retry, status, headers });
}

/** @param {LeaderboardError | undefined} error */
function retryAfterMs(error) {
  return 1000 * (Number(error?.headers?.get("Retry-After")) || 0);
}

/** @param {LeaderboardError} error Of one attempt. */
function suggestsOtherEndpoint({ retry, outcome, status }) {
  // Each endpoint has its own rate limit, which a client should not evade.
  return (retry !== "never" || outcome === "unknown") && status !== 429;
}

export { retryAfterMs, suggestsOtherEndpoint, unexpected };
