// The error of a call, and what it suggests.
/** @import { ErrorCode } from "./schema.js" */

/** How Node.js reports a certificate that fails verification: OpenSSL's codes, and its own for another host's. */
const CERTIFICATE_FAULTS = [
  "CERT_CHAIN_TOO_LONG", "CERT_HAS_EXPIRED", "CERT_NOT_YET_VALID", "CERT_REJECTED", "CERT_REVOKED", "CERT_SIGNATURE_FAILURE",
  "CERT_UNTRUSTED", "DEPTH_ZERO_SELF_SIGNED_CERT", "ERROR_IN_CERT_NOT_AFTER_FIELD", "ERROR_IN_CERT_NOT_BEFORE_FIELD",
  "ERR_TLS_CERT_ALTNAME_INVALID", "HOSTNAME_MISMATCH", "INVALID_CA", "INVALID_PURPOSE", "PATH_LENGTH_EXCEEDED",
  "SELF_SIGNED_CERT_IN_CHAIN", "UNABLE_TO_DECODE_ISSUER_PUBLIC_KEY", "UNABLE_TO_DECRYPT_CERT_SIGNATURE", "UNABLE_TO_GET_ISSUER_CERT",
  "UNABLE_TO_GET_ISSUER_CERT_LOCALLY", "UNABLE_TO_VERIFY_LEAF_SIGNATURE", "UNSPECIFIED",
];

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
    /** A code of `docs/errors.md`, or `no_answer`, `untrusted_certificate`, `unexpected_response`, `no_token` or `aborted`. */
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

/**
 * The error of an attempt that has brought no answer.
 * @param {string} endpoint
 * @param {unknown} cause What `fetch` has thrown.
 * @param {boolean} mayBeCors
 */
function unanswered(endpoint, cause, mayBeCors) {
  const { origin } = new URL(endpoint);
  // Node.js tells why; browsers don't, not even if CORS forbids the request.
  const reason = /** @type {{ cause?: { code?: string } }} */ (cause).cause?.code;

  if (reason !== undefined && CERTIFICATE_FAULTS.includes(reason)) {
    const detail = `The certificate of ${origin} is not trusted (${reason}). It must be current, name this host, and come from ` +
      "a trusted authority. To trust your own, start Node.js with NODE_EXTRA_CA_CERTS=ca.pem.";
    // The handshake comes before the request, so nothing was sent.
    return new LeaderboardError("untrusted_certificate", detail, { outcome: "not_applied", cause });
  }

  const outcome = reason === "ECONNREFUSED" || reason === "ENOTFOUND" ? "not_applied" : "unknown";
  const what = mayBeCors
    ? `answers, but CORS forbids this page to read it. Start the service with --cors-origin ${globalThis.location.origin}, or check its proxy`
    : `did not answer (${reason ?? cause})`;
  return new LeaderboardError("no_answer", `${origin} ${what}.`, { outcome, cause });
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

export { retryAfterMs, suggestsOtherEndpoint, unanswered, unexpected };
