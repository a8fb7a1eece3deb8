// Client of the leaderboard service, for browsers and Node.js. `docs/clients.md` is its manual.
//
// Invariant: all attempts of a write carry one idempotency key, and an error has the outcome
// `not_applied` only if none of them can take effect. From the first attempt in doubt on, they also
// carry one `Idempotency-Since`, so that none counts after the key is dropped. `Leaderboard.#retry`
// enforces both.

/**
 * @typedef {object} Row
 * @property {number} rank
 * @property {string | null} player `null` for an erased player of a sealed season.
 * @property {string} [display_name] Missing if the player has none.
 * @property {number} score
 * @property {number} [time_ms] When the score was reached, in milliseconds since 1970, if that is known.
 * @property {any} [metadata] Integers beyond ±(2^53 − 1) arrive as strings.
 */
/** @typedef {{ player: string, score: number | bigint, metadata?: unknown, season?: string }} Score */
/**
 * @typedef {{ index: number, term: number, player: string, previous: number | null, score: number,
 *   improved: boolean, rank: number | null, of: number }} Receipt
 */
/** @typedef {{ player: string | null, error: { code: string, title: string, detail: string } }} Refusal */
/** @typedef {{ board: string, season: string, of: number }} Ranking */
/**
 * @typedef {object} List The first rows of a ranking.
 * @property {Row[]} rows
 * @property {boolean} live False while the stream reconnects: the rows may be old.
 * @property {number} index The log entry that the rows reflect.
 * @property {string} season
 * @property {boolean} ended
 * @property {boolean} sealed
 * @property {"ordinal" | "competition" | "dense"} ranking
 */
/** @typedef {{ season?: string, signal?: AbortSignal }} ReadOptions */
/**
 * @typedef {object} WriteOptions
 * @property {string} [key] The idempotency key, to repeat a write whose outcome is unknown.
 * @property {number} [since] The `since` of the error that has this `key`.
 * @property {AbortSignal} [signal]
 */
/** @typedef {Record<string, string | number | boolean | undefined>} Params */

const BACKOFF_FIRST_MS = 100;
const BACKOFF_MAX_MS = 3000;
/** A shorter attempt would hardly get an answer, and so only make the outcome unknown. */
const ATTEMPT_MIN_MS = 100;
/** The share of an attempt that the service may use, so that its verdict arrives in time. */
const SERVICE_SHARE = 0.8;
/** Half the time for which the cluster keeps the key of a score. Later, a repetition could count again. */
const DOUBT_MAX_MS = 300_000;
/** An older index may have expired, and a write in doubt cannot renew it. */
const INDEX_AGE_MAX_MS = 60_000;
const INDEX_REFRESH_MS = 1000;
/** One is enough, unless the cluster drops keys within a round trip. */
const RENEWALS_MAX = 3;
/** The limit of `setTimeout`. */
const DELAY_MAX_MS = 2 ** 31 - 1;
/** Browsers silently send a request again if a reused connection breaks. */
const MAY_RESEND = "location" in globalThis;
/** Statuses that refuse the content of a request, and so a copy that the browser has sent before. */
const INVALID_CONTENT = [400, 413, 422];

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
    this.code = code;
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

export class Leaderboard {
  #endpoints;
  #current = 0;
  /** @type {number | undefined} The highest log index of all answers. */
  #index;
  #indexSeenAt = 0;
  /**
   * Whether CORS lets `Idempotency-Since` pass, which that of release 0.1.1 does not. Until that is known, it is sent.
   * @type {boolean | undefined}
   */
  #sincePasses = MAY_RESEND ? undefined : true;
  #token;
  /** @type {Promise<string> | undefined} */
  #cachedToken;
  #timeoutMs;
  #attemptMs;
  #silenceMs;

  /**
   * @param {string | string[]} endpoints URLs of balancers or nodes of one cluster.
   * @param {object} [options]
   * @param {string | (() => string | Promise<string>)} [options.token] An API key or player token,
   *   or a function that fetches one: it is called again when the service refuses its result.
   * @param {number} [options.timeoutMs] The limit of a call with all its retries; default 30 s.
   * @param {number} [options.attemptMs] The limit of one attempt; default 6 s.
   * @param {number} [options.silenceMs] After this silence, a stream reconnects; default 8 s.
   */
  constructor(endpoints, { token, timeoutMs = 30_000, attemptMs = 6000, silenceMs = 8000 } = {}) {
    this.#endpoints = [endpoints].flat().map(parseEndpoint);
    if (this.#endpoints.length === 0) throw new TypeError("Give at least one endpoint.");
    if (!(timeoutMs > 0 && attemptMs > 0 && silenceMs > 0)) throw new RangeError("Time limits must be positive.");
    this.#token = typeof token === "string" ? checkToken(token) : token;
    this.#timeoutMs = timeoutMs;
    this.#attemptMs = attemptMs;
    this.#silenceMs = silenceMs;
  }

  /**
   * Submits a score, which counts at most once.
   * @param {string} board
   * @param {string} player
   * @param {number | bigint} score
   * @param {WriteOptions & { metadata?: unknown, season?: string }} [options]
   * @returns {Promise<Receipt>}
   */
  async submit(board, player, score, { metadata, season, key, since, signal } = {}) {
    const body = { player, score: exactScore(score), metadata, season };
    return this.request("POST", "/v1/boards/{board}/scores", { params: { board }, body, key, since, signal });
  }

  /**
   * Submits up to 1,000 scores. Each has its own result, in the same order.
   * @param {string} board
   * @param {Score[]} scores
   * @param {WriteOptions} [options]
   * @returns {Promise<(Receipt | Refusal)[]>}
   */
  async submitMany(board, scores, { key, since, signal } = {}) {
    const body = { scores: scores.map((row) => ({ ...row, score: exactScore(row.score) })) };
    return (await this.request("POST", "/v1/boards/{board}/scores", { params: { board }, body, key, since, signal })).results;
  }

  /**
   * Reads the first `n` rows.
   * @param {string} board
   * @param {ReadOptions & { n?: number }} [options]
   * @returns {Promise<Ranking & { rows: Row[] }>}
   */
  top(board, { signal, ...query } = {}) {
    return this.request("GET", "/v1/boards/{board}/top", { params: { ...query, board }, signal });
  }

  /**
   * Reads a player's score and rank. Fails with `unknown_player` if there is none.
   * @param {string} board
   * @param {string} player
   * @param {ReadOptions} [options]
   * @returns {Promise<Ranking & Row & { percentile: number }>}
   */
  player(board, player, { signal, ...query } = {}) {
    return this.request("GET", "/v1/boards/{board}/players/{player}", { params: { ...query, board, player }, signal });
  }

  /**
   * Calls any route that takes and returns JSON.
   * @param {string} method
   * @param {string} route As in `docs/interface.md`, such as `/v1/bans/{player}`.
   * @param {WriteOptions & { params?: Params, body?: unknown }} [options] `params` fill the route;
   *   the others go into the query.
   * @returns {Promise<any>}
   */
  async request(method, route, { params = {}, body, key, since, signal } = {}) {
    method = method.toUpperCase();
    const target = expandRoute(route, params);
    if (method === "GET" && body !== undefined) throw new TypeError("GET takes `params`, not a body.");
    const isWrite = method !== "GET" && !route.endsWith(":batchGet");
    if (key !== undefined && !(typeof key === "string" && /^[ -~]{1,128}$/.test(key))) {
      throw new TypeError("A key is a string of 1 to 128 printable ASCII characters.");
    }
    if (since !== undefined && !(key !== undefined && Number.isSafeInteger(since) && since >= 0)) {
      throw new TypeError("`since` is the log index of an error, and needs its `key`.");
    }
    // Requests for operators ignore keys.
    const isKeyed = isWrite && !/^\/v1\/(cluster|snapshots)/.test(route);
    // The caller may have used its own key before.
    const write = { key: key ?? randomKey(), isInDoubt: key !== undefined, isKeyed, since, mayMoveSince: isKeyed && since === undefined };
    const headers = {
      ...(isWrite && { "Idempotency-Key": write.key }),
      ...(body !== undefined && { "Content-Type": "application/json" }),
    };
    const init = { method, headers, body: JSON.stringify(body) };
    const deadline = performance.now() + this.#timeoutMs;
    if (write.mayMoveSince) await this.#refreshOldIndex(signal);
    return this.#retry(target, init, { write: isWrite ? write : undefined, signal, deadline }, async (response) => {
      const text = await response.text();
      const answer = parseJson(text);
      if (answer === undefined) throw unexpected(response);
      if (!matchesRequest(answer, route, params, body)) {
        const detail = "The answer is about another board or player. A proxy must pass on path and query unchanged.";
        throw new LeaderboardError("unexpected_response", detail, { outcome: "unknown", retry: "never" });
      }
      if (isWrite && write.isInDoubt && response.headers.get("Idempotency-Recorded") === "false") {
        throw new LeaderboardError("unexpected_response", `All scores were refused this time: ${text}`, { retry: "never" });
      }
      return answer;
    });
  }

  /**
   * Yields the first `n` rows whenever they change, until `signal` aborts or the loop is left.
   * Once it has a list, it reconnects without a time limit, and throws only if it is refused for good.
   * @param {string} board
   * @param {ReadOptions & { n?: number, metadata?: boolean }} [options]
   * @returns {AsyncGenerator<List, void, void>}
   */
  async *follow(board, { signal, ...query } = {}) {
    const target = expandRoute("/v1/boards/{board}/stream", { ...query, board });
    /** @type {List | undefined} */
    let list;
    let resumes = false;
    let deadline = performance.now() + this.#timeoutMs;
    for (let failures = 0; !signal?.aborted; failures++) {
      const init = { headers: { ...(list && resumes && { "Last-Event-ID": String(list.index) }) } };
      const stream = await this.#retry(target, init, { signal, deadline }, async (response) => {
        const { body, headers } = response;
        if (body && headers.get("Content-Type")?.startsWith("text/event-stream")) return { body, headers };
        throw unexpected(response);
      }).catch((error) => {
        if (!signal?.aborted) throw error;
      });
      if (!stream) return;
      const endpoint = this.#current;
      // An idle node may have no event for a resumed stream, but it always has a snapshot for a new one.
      resumes = false;
      for await (const [event, data] of readEvents(stream.body, this.#silenceMs, signal)) {
        // A node without a leader may be cut off from the others, which go on.
        if (event === "bookmark" && data.leader === null) break;
        const next = applyEvent(list, event, data);
        if (!next) continue;
        this.#recordIndex(next.index, stream.headers);
        const isNews = event !== "bookmark" || !list?.live;
        [list, resumes, deadline, failures] = [next, true, Infinity, 0];
        // A copy, because later deltas need the rows as they are.
        if (isNews) yield structuredClone(list);
      }
      if (signal?.aborted) return;
      if (list?.live) yield structuredClone((list = { ...list, live: false }));
      if (performance.now() > deadline) throw new LeaderboardError("no_answer", "The stream brought no list.");
      this.#failOver(endpoint);
      await sleep(backoff(failures + 1), signal);
    }
  }

  /**
   * Sends a request until it succeeds, is refused for good, or the time is over.
   * @template T
   * @param {string} target
   * @param {{ method?: string, headers: Record<string, string>, body?: string }} init
   * @param {{ write?: { key: string, isInDoubt: boolean, isKeyed: boolean, since?: number, mayMoveSince: boolean },
   *   signal?: AbortSignal, deadline: number }} call
   * @param {(response: Response) => Promise<T>} read Reads a successful response.
   * @returns {Promise<T>}
   */
  async #retry(target, init, { write, signal, deadline }, read) {
    let mayRefresh = typeof this.#token === "function";
    // By the wall clock, which also runs while the device sleeps.
    let doubtSince = Date.now();
    for (let failures = 0, renewals = 0; ; failures++) {
      const sentAt = Date.now();
      if (!write?.isInDoubt) doubtSince = sentAt;
      if (write?.mayMoveSince && this.#sincePasses !== false) write.since = this.#index;
      const headers = { ...init.headers, ...(write?.since !== undefined && { "Idempotency-Since": String(write.since) }) };
      const endpoint = this.#current;
      const limitMs = Math.min(this.#attemptMs, deadline - performance.now());
      try {
        return await this.#attempt(this.#endpoints[endpoint] + target, { ...init, headers }, limitMs, signal, read);
      } catch (error) {
        if (!(error instanceof LeaderboardError)) throw error;
        if (signal?.aborted) {
          Object.assign(error, { code: "aborted", message: "aborted: The caller has ended the request.", cause: signal.reason });
        }
        if (write) {
          // It may be CORS, after a step back or at another endpoint.
          if (error.code === "no_answer") this.#doubtThatSincePasses();
          // The index has expired. Had the browser sent a copy that counted, its key would be known, unless the device slept.
          const isRenewable = error.headers?.has("Idempotency-Since") && Date.now() - sentAt <= DOUBT_MAX_MS;
          const hasTime = performance.now() + ATTEMPT_MIN_MS <= deadline;
          if (write.mayMoveSince && isRenewable && hasTime && renewals++ < RENEWALS_MAX) continue;
          const mayBeResent = MAY_RESEND && error.status !== undefined && !INVALID_CONTENT.includes(error.status);
          // A later index would hide that this copy has counted.
          if (error.outcome === "unknown" || mayBeResent) [write.isInDoubt, write.mayMoveSince] = [true, false];
          // Only a recorded refusal also settles the earlier attempts.
          if (error.headers?.get("Idempotency-Recorded") === "true") write.isInDoubt = false;
          [error.key, error.since] = [write.key, write.since];
          if (write.isInDoubt && error.retry !== "never") error.retry = write.isKeyed ? "same_key_only" : "never";
        }
        error.outcome = write?.isInDoubt ? "unknown" : "not_applied";
        const refreshes = error.status === 401 && mayRefresh;
        mayRefresh = typeof this.#token === "function" && error.status !== 401;
        const waitMs = 1000 * (Number(error.headers?.get("Retry-After")) || 0) + backoff(failures);
        const isLate = performance.now() + waitMs + ATTEMPT_MIN_MS > deadline;
        if (signal?.aborted || isLate || (error.retry === "never" && !refreshes)) throw error;
        // Each endpoint has its own rate limit, which a client should not evade.
        if (!refreshes && error.status !== 429) this.#failOver(endpoint);
        await sleep(waitMs, signal);
        if (write?.isInDoubt && Date.now() - doubtSince > DOUBT_MAX_MS) throw error;
      }
    }
  }

  /**
   * Sends a request once. The outcome of its error is that of this attempt alone.
   * @template T
   * @param {string} url
   * @param {{ method?: string, headers: Record<string, string>, body?: string }} init
   * @param {number} limitMs
   * @param {AbortSignal | undefined} signal
   * @param {(response: Response) => Promise<T>} read
   * @returns {Promise<T>}
   */
  async #attempt(url, init, limitMs, signal, read) {
    if (signal?.aborted) throw new LeaderboardError("aborted", "Nothing was sent.");
    const attempt = new AbortController();
    const cancel = watchdog(limitMs, signal, () => attempt.abort(new Error("the time is over")));
    try {
      const timeout = Math.max(1, Math.min(60_000, Math.floor(limitMs * SERVICE_SHARE)));
      const headers = new Headers({ ...init.headers, "Request-Timeout": `${timeout}ms` });
      const token = this.#fetchToken();
      if (token) {
        const bearer = await Promise.race([token, rejectOnAbort(attempt.signal)]).catch((cause) => {
          if (!signal?.aborted) this.#forgetToken(token);
          throw new LeaderboardError("no_token", `The token function failed: ${cause}`, { cause });
        });
        headers.set("Authorization", `Bearer ${bearer}`);
      }
      // The service never redirects, and the token must not go anywhere else.
      const response = await fetch(url, { ...init, headers, redirect: "manual", signal: attempt.signal });
      this.#recordAnswer(response.headers);
      if (response.ok) return await read(response);
      if (response.status === 401) this.#forgetToken(token);
      const { code, detail, outcome, retry } = parseJson(await response.text()) ?? {};
      if (!code || !outcome || !retry) throw unexpected(response);
      throw new LeaderboardError(code, detail, { outcome, retry, status: response.status, headers: response.headers });
    } catch (cause) {
      attempt.abort();
      if (cause instanceof LeaderboardError) throw cause;
      // Node.js tells why; browsers don't, not even if CORS forbids the request.
      const reason = /** @type {{ cause?: { code?: string } }} */ (cause).cause?.code;
      const outcome = reason === "ECONNREFUSED" || reason === "ENOTFOUND" ? "not_applied" : "unknown";
      const hint = MAY_RESEND ? " Does the service run, and does its --cors-origin allow this page?" : "";
      throw new LeaderboardError("no_answer", `${new URL(url).origin} did not answer (${reason ?? cause}).${hint}`, { outcome, cause });
    } finally {
      cancel();
    }
  }

  /** @param {Headers} headers */
  #recordAnswer(headers) {
    const [offered, index] = ["Idempotency-Since", "Raft-Index"].map((name) => parseIndex(headers.get(name)));
    // An offer replaces a higher index too: that would be of another log.
    if (offered !== undefined) [this.#index, this.#indexSeenAt] = [offered, Date.now()];
    else if (index !== undefined) this.#recordIndex(index, headers);
  }

  /**
   * @param {number} index
   * @param {Headers} headers Of the answer that has it.
   */
  #recordIndex(index, headers) {
    if (headers.get("Raft-Cluster") === "unconfirmed") return;
    [this.#index, this.#indexSeenAt] = [Math.max(index, this.#index ?? 0), Date.now()];
  }

  /**
   * Asks once for a newer index after an idle time, by the wall clock, or to set `#sincePasses`.
   * A failure keeps the old one.
   * @param {AbortSignal | undefined} signal
   */
  async #refreshOldIndex(signal) {
    const isFresh = Date.now() - this.#indexSeenAt <= INDEX_AGE_MAX_MS;
    if (this.#index === undefined || (isFresh && this.#sincePasses)) return;
    const endpoint = this.#current;
    const attempt = new AbortController();
    // Most of the call's time is for the write.
    const limitMs = this.#sincePasses === undefined ? 3 * INDEX_REFRESH_MS : INDEX_REFRESH_MS;
    const cancel = watchdog(Math.min(limitMs, this.#attemptMs, this.#timeoutMs / 4), signal, () => attempt.abort());
    /** @param {Record<string, string>} headers */
    const ask = async (headers) => {
      const response = await fetch(`${this.#endpoints[endpoint]}/readyz?level=stale`, { headers, redirect: "manual", signal: attempt.signal });
      this.#recordAnswer(response.headers);
      await response.text();
    };
    const since = { "Idempotency-Since": "0" };
    const passes = () => ask(since).then(() => true, () => false);
    try {
      if (!MAY_RESEND) return await ask(since);
      // A browser does not tell a refusal by CORS from an outage. Only the first lets a request without
      // the header through, between two that fail with it.
      const isAllowed = (await passes()) || (this.#sincePasses !== false && (await ask({}).then(passes)));
      if (this.#sincePasses !== false) attempt.signal.throwIfAborted();
      this.#sincePasses = isAllowed;
    } catch {
      // There, the write would probably end in doubt, with the old index.
      if (!signal?.aborted) this.#failOver(endpoint);
      this.#doubtThatSincePasses();
    } finally {
      cancel();
    }
  }

  /** Makes the next write ask again. A known refusal stands until the header passes. */
  #doubtThatSincePasses() {
    if (MAY_RESEND && this.#sincePasses) this.#sincePasses = undefined;
  }

  /** Simultaneous requests share one call of the token function. */
  #fetchToken() {
    const token = this.#token;
    if (token === undefined) return undefined;
    return (this.#cachedToken ??= (async () => checkToken(typeof token === "function" ? await token() : token))());
  }

  /** @param {Promise<string> | undefined} token Another request may have replaced it already. */
  #forgetToken(token) {
    if (this.#cachedToken === token) this.#cachedToken = undefined;
  }

  /** @param {number} failed Another request may have left this endpoint already. */
  #failOver(failed) {
    if (this.#current === failed) this.#current = (failed + 1) % this.#endpoints.length;
  }
}

/** @param {string} endpoint */
function parseEndpoint(endpoint) {
  if (!/^https?:\/\/[^/?#@]+(\/[^?#]*)?$/i.test(endpoint)) throw new TypeError("An endpoint is a URL such as http://localhost:8080.");
  return new URL(endpoint).href.replace(/\/+$/, "");
}

/** @param {unknown} token The error leaves it out, because it is secret. */
function checkToken(token) {
  if (typeof token === "string" && /^[!-~]+$/.test(token.trim())) return token.trim();
  throw new TypeError("A token is a string of printable ASCII characters.");
}

/** @param {number | bigint} score */
function exactScore(score) {
  const number = typeof score === "bigint" ? Number(score) : score;
  if (Number.isSafeInteger(number)) return number;
  throw new RangeError(`A score is a whole number within ±(2^53 − 1), not the ${typeof score} ${score}.`);
}

/** Pages on plain HTTP lack `crypto.randomUUID`. */
function randomKey() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * @param {string} route
 * @param {Params} params
 */
function expandRoute(route, params) {
  if (!route.startsWith("/")) throw new TypeError("A route begins with a slash.");
  const query = { ...params };
  const path = route.replace(/\{(\w+)\}/g, (_, name) => {
    const value = String(params[name] ?? "");
    if (value === "") throw new TypeError(`The ${name} cannot be empty.`);
    // Proxies decode `%2F` and resolve `..`, so a name in the path could choose another route.
    if (name === "player") return "-";
    if (value.split(/[/\\]/).some((part) => part === "." || part === "..")) {
      throw new TypeError(`The ${name} cannot be "${value}": a path treats "." and ".." as steps. Choose another name.`);
    }
    delete query[name];
    return encodeURIComponent(value);
  });
  const pairs = Object.entries(query).flatMap(([name, value]) =>
    value === undefined ? [] : `${encodeURIComponent(name)}=${encodeURIComponent(value)}`);
  return pairs.length > 0 ? `${path}${path.includes("?") ? "&" : "?"}${pairs.join("&")}` : path;
}

/**
 * Whether an answer is about the board and the player of its request. A proxy that rewrites the
 * path, or ignores the query, brings another one.
 * @param {any} answer
 * @param {string} route
 * @param {Params} params
 * @param {any} body
 */
function matchesRequest(answer, route, params, body) {
  const namesBoard = route.endsWith("{board}") || (route.includes("{board}") && answer?.board !== undefined);
  if (namesBoard && answer?.board !== String(params.board)) return false;
  if (!route.includes("{player}")) return true;
  // A renamed player has the name in the body, and the service composes names.
  const asked = String(body?.player ?? params.player).normalize();
  const rows = Array.isArray(answer?.rows) ? answer.rows : [answer];
  return rows.some((/** @type {any} */ row) => typeof row?.player === "string" && row.player.normalize() === asked);
}

/** @param {string | null} text */
function parseIndex(text) {
  return /^\d{1,15}$/.test(text ?? "") ? Number(text) : undefined;
}

/**
 * Parses JSON without rounding integers: those that a number cannot hold become strings.
 * @param {string} text
 * @returns {any} `undefined` if the text is not JSON.
 */
function parseJson(text) {
  /** @param {string} token */
  const quote = (token) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token);
  try {
    return JSON.parse(/\d{16}/.test(text) ? text.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g, quote) : text);
  } catch {
    return undefined;
  }
}

/** @param {Response} response From something other than the service, such as a proxy. */
function unexpected({ ok, status, headers }) {
  const retry = ok || status >= 500 || status === 408 || status === 429 ? "safe" : "never";
  const detail = `The answer (${status ? `status ${status}` : "a redirect"}) is not the service's JSON.`;
  return new LeaderboardError("unexpected_response", detail, { outcome: "unknown", retry, status, headers });
}

/**
 * Yields server-sent events, until the connection ends, breaks or stays silent.
 * @param {ReadableStream<Uint8Array>} body
 * @param {number} silenceMs
 * @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<[string, any]>}
 */
async function* readEvents(body, silenceMs, signal) {
  const reader = body.getReader();
  const close = () => void reader.cancel().catch(() => {});
  const decoder = new TextDecoder();
  let rest = "";
  try {
    for (;;) {
      const cancel = watchdog(silenceMs, signal, close);
      const chunk = await reader.read().catch(() => undefined).finally(cancel);
      if (!chunk || chunk.done) return;
      const blocks = (rest + decoder.decode(chunk.value, { stream: true })).split("\n\n");
      rest = blocks.pop() ?? "";
      for (const block of blocks) {
        // Not `.` and `$`, which take U+2028 in a name for the end of the line.
        const [, event, text] = /^event: (\w+)\n(?:[^\n]*\n)*?data: ([^\n]*)/.exec(block) ?? [];
        if (!event) continue;
        const data = parseJson(text);
        if (!data || signal?.aborted) return;
        yield [event, data];
      }
    }
  } finally {
    close();
  }
}

/**
 * @param {List | undefined} list
 * @param {string} event
 * @param {any} data
 * @returns {List | undefined} Nothing for `resync`: a snapshot follows, or a refusal at the next connection.
 */
function applyEvent(list, event, data) {
  if (event === "snapshot") return { sealed: false, ...data, live: true };
  if (list && event === "bookmark") return { ...list, index: data.index, live: true };
  if (!list || event !== "delta") return undefined;
  const named = new Set([...data.gone, ...data.rows.map((/** @type {Row} */ row) => row.player)]);
  const rows = list.rows.filter((row) => !named.has(row.player));
  for (const { at, ...row } of data.rows) rows.splice(at, 0, row);
  rows.forEach((row, at) => {
    const above = rows[at - 1];
    if (above?.score === row.score && list.ranking !== "ordinal") row.rank = above.rank;
    else row.rank = above && list.ranking === "dense" ? above.rank + 1 : at + 1;
  });
  return { ...list, rows, index: data.index, live: true };
}

/** @param {number} failures Exponential backoff with full jitter. */
function backoff(failures) {
  return Math.random() * Math.min(BACKOFF_MAX_MS, BACKOFF_FIRST_MS * 2 ** failures);
}

/**
 * Calls `expire` after a time, or as soon as `signal` aborts. Returns a function that prevents it.
 * @param {number} ms
 * @param {AbortSignal | undefined} signal
 * @param {() => void} expire
 */
function watchdog(ms, signal, expire) {
  const fire = () => (cancel(), expire());
  const timer = setTimeout(fire, signal?.aborted ? 0 : Math.min(ms, DELAY_MAX_MS));
  const cancel = () => (clearTimeout(timer), signal?.removeEventListener("abort", fire));
  signal?.addEventListener("abort", fire);
  return cancel;
}

/**
 * @param {number} ms
 * @param {AbortSignal} [signal] Ends the sleep early.
 */
function sleep(ms, signal) {
  return new Promise((resolve) => watchdog(ms, signal, () => resolve(undefined)));
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<never>}
 */
function rejectOnAbort(signal) {
  return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
}
