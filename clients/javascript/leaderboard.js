// Client of the leaderboard service, for browsers and Node.js. `docs/clients.md` is its manual.
//
// Invariant: all attempts of a write carry one idempotency key, and an error has the outcome
// `not_applied` only if none of them can take effect. From the first attempt in doubt on, they also
// carry one `Idempotency-Since`, so that none counts after the key is dropped. `Leaderboard.#retry`
// enforces both.

/** @typedef {{ player: string, score: number | bigint, metadata?: unknown, season?: string }} Score */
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
 * @property {string | undefined} [key] The idempotency key, to repeat a write whose outcome is unknown.
 * @property {number | undefined} [since] The `since` of the error that has this `key`.
 * @property {AbortSignal | undefined} [signal]
 */
/**
 * @typedef {object} QueryOptions
 * @property {Consistency | undefined} [consistency] With `session`, the answer reflects all that this client has written or read.
 * @property {number | undefined} [minIndex] The answer also reflects this `index`, for example of another client's receipt.
 * @property {AbortSignal | undefined} [signal]
 */
/**
 * @typedef {object} Condition
 * @property {string} [ifMatch] An `etag`. If it is out of date, the write fails with `condition_failed`.
 */
/** @typedef {WriteOptions & QueryOptions & Condition & { body?: unknown, ifNoneMatch?: string, withEtag?: boolean }} RequestOptions */
/** @typedef {Record<string, string | number | boolean | undefined>} Params */
/**
 * @typedef {object} OutboxEntry A score in an outbox.
 * @property {string} key Its idempotency key, which identifies it in all tabs.
 * @property {string} board
 * @property {string} player
 * @property {number} score
 * @property {number} madeAt Milliseconds since 1970, by the device's clock.
 * @property {any} note What the caller has stored with it.
 * @property {"waiting" | "counted" | "refused" | "unknown" | "gone"} state Covers all attempts of all tabs.
 * @property {boolean} isStored False if the score would not survive this page.
 * @property {Receipt | undefined} [receipt] Once it has counted.
 * @property {Headers | undefined} [headers] Of the answer with the receipt.
 * @property {LeaderboardError | undefined} [error] Why the last attempt failed, perhaps that of the score before this one.
 *   Its `outcome` covers only that attempt.
 */
/**
 * @typedef {object} OutboxOptions
 * @property {((entry: OutboxEntry) => void) | undefined} [onChange] Called for each new or stored score, and after each attempt.
 * @property {Pick<Storage, "length" | "key" | "getItem" | "setItem" | "removeItem"> | undefined} [storage] By default `localStorage`.
 * @property {AbortSignal | undefined} [signal] Closes the outbox. Its scores stay for the next outbox of this owner.
 */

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
/** Browsers enforce CORS, have few connections, and silently send a request again if a reused connection breaks. */
const IS_BROWSER = "location" in globalThis;
/** Statuses that refuse the content of a request, and so a copy that the browser has sent before. */
const INVALID_CONTENT = [400, 413, 422];
/** The codes that blame a score itself. Others with these statuses, such as `tls_required`, can come of the route or an older node. */
const INVALID_SCORE = ["malformed_json", "wrong_type", "body_too_large", "invalid_name", "metadata_too_long", "out_of_range"];
/** A proxy's error page looks like a refusal by CORS, so the refusal must last this long. */
const CORS_PATIENCE_MS = 2000;
/** Four requests a second: a token may send ten, and have 32 streams, of which closed ones count for 6 s. */
const TURN_MS = 250;
const POLL_VISIBLE_MS = 1000;
const POLL_HIDDEN_MS = 5000;
const HEARTBEAT_MS = 20_000;
/** Longer than the minute for which browsers delay the timers of hidden tabs. */
const TAB_SILENCE_MAX_MS = 90_000;
const OUTBOX_SCORES_MAX = 100;
/** An outbox never gives up, and a page may stay open for days. */
const OUTBOX_BACKOFF_MAX_MS = 15_000;
/** How often an outbox looks for scores that another tab has left. */
const OUTBOX_SCAN_MS = 10_000;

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

export class Leaderboard {
  #endpoints;
  #current = 0;
  /** @type {number | undefined} The highest log index of all answers. */
  #index;
  #indexSeenAt = 0;
  /** The index that a `session` read must reflect. Unlike `#index`, it never falls. */
  #sessionIndex = 0;
  /** Whether an answer has been readable, which rules out CORS as the cause of later failures. */
  #corsPasses = !IS_BROWSER;
  /** @type {Set<string>} Endpoints at which the last attempt looked like a refusal by CORS. */
  #corsSuspects = new Set();
  #hasWarnedOfCors = false;
  #streamsMax;
  #token;
  /** @type {Promise<string> | undefined} */
  #cachedToken;
  /** Whether an API key would cross a network in plaintext, although the caller has not allowed that. */
  #exposesKey;
  #timeoutMs;
  #attemptMs;
  #silenceMs;

  /**
   * @param {string | string[]} endpoints URLs of balancers or nodes of one cluster.
   * @param {object} [options]
   * @param {string | (() => string | Promise<string>) | undefined} [options.token] An API key or player token,
   *   or a function that fetches one: it is called again when the service refuses its result.
   * @param {boolean | undefined} [options.allowPlaintext] Lets an API key go over `http://` to another machine.
   * @param {number | undefined} [options.timeoutMs] The limit of a call with all its retries; default 30 s.
   * @param {number | undefined} [options.attemptMs] The limit of one attempt; default 10 s.
   * @param {number | undefined} [options.silenceMs] After this silence, a stream reconnects; default 8 s.
   * @param {number | undefined} [options.streamsMax] How many lists of all tabs of a browser get a stream; default 2.
   *   The others poll. Raise it only with HTTP/2.
   */
  constructor(endpoints, { token, allowPlaintext = false, timeoutMs = 30_000, attemptMs = 10_000, silenceMs = 8000, streamsMax = 2 } = {}) {
    this.#endpoints = [endpoints].flat().map(parseEndpoint);
    if (this.#endpoints.length === 0) throw new TypeError("Give at least one endpoint.");
    if (!(timeoutMs > 0 && attemptMs > 0 && silenceMs > 0)) throw new RangeError("Time limits must be positive.");
    if (!(streamsMax >= 0)) throw new RangeError("`streamsMax` must be 0 or more.");
    this.#streamsMax = streamsMax;
    this.#exposesKey = !allowPlaintext && this.#endpoints.some(isPlaintextNetwork);
    this.#token = typeof token === "string" ? checkToken(token, this.#exposesKey) : token;
    this.#timeoutMs = timeoutMs;
    this.#attemptMs = attemptMs;
    this.#silenceMs = silenceMs;
  }

  /**
   * Submits a score, which counts at most once.
   * @param {string} board
   * @param {string} player
   * @param {number | bigint} score
   * @param {WriteOptions & Condition & { metadata?: unknown, season?: string, seasonRanks?: boolean }} [options]
   *   With `seasonRanks`, the receipt also has the ranks in the open seasons.
   * @returns {Promise<Receipt>}
   */
  async submit(board, player, score, { metadata, season, seasonRanks, ifMatch, key, since, signal } = {}) {
    const body = { player, score: exactScore(score), metadata, season, season_ranks: seasonRanks };
    return this.request("POST", "/v1/boards/{board}/scores", { params: { board }, body, ifMatch, key, since, signal });
  }

  /**
   * Submits up to 1,000 scores. Each has its own result, in the same order.
   * @param {string} board
   * @param {Score[]} scores
   * @param {WriteOptions & Condition & { season?: string, seasonRanks?: boolean }} [options]
   * @returns {Promise<(Receipt | Refusal)[]>}
   */
  async submitMany(board, scores, { season, seasonRanks, ifMatch, key, since, signal } = {}) {
    const body = { scores: scores.map((row) => ({ ...row, score: exactScore(row.score) })), season, season_ranks: seasonRanks };
    return (await this.request("POST", "/v1/boards/{board}/scores", { params: { board }, body, ifMatch, key, since, signal })).results;
  }

  /**
   * Opens an outbox, which keeps scores on the device, and repeats each until it is settled.
   * @param {string} owner The player who is logged in. The stored scores of other owners are left alone.
   *   An owner must never switch between a player token and an API key, or a score could count twice.
   * @param {OutboxOptions} [options]
   */
  outbox(owner, options = {}) {
    if (typeof owner !== "string") throw new TypeError("The owner of an outbox is a string, such as the player's id.");
    const { signal } = options;
    // Games can share an origin, and one game's cluster must not get the scores of another.
    const prefix = `leaderboard outbox ${JSON.stringify([this.#endpoints[0], owner])} `;
    return new Outbox(prefix, (target, init, read) => this.#attemptOnce(target, init, signal, read), options);
  }

  /**
   * Yields a whole ranking, in pages of `n` rows.
   * @param {string} board
   * @param {QueryOptions & { season?: string, n?: number }} [options]
   * @returns {AsyncGenerator<Page, void, void>}
   */
  async *pages(board, options = {}) {
    let page = await this.top(board, options);
    yield page;
    // By the season's name, because an alias may move on.
    while (page.next) yield (page = await this.top(board, { ...options, season: page.season, cursor: page.next }));
  }

  /**
   * Like `request`, with the parameters among the options.
   * @param {string} method
   * @param {string} route
   * @param {RequestOptions & Record<string, any>} options
   */
  #call(method, route, { body, key, since, signal, consistency, minIndex, ifMatch, ifNoneMatch, withEtag, ...params }) {
    return this.request(method, route, { params, body, key, since, signal, consistency, minIndex, ifMatch, ifNoneMatch, withEtag });
  }

  /**
   * Calls any route that takes and returns JSON.
   * @param {string} method
   * @param {string} route As in `docs/interface.md`, such as `/v1/bans/{player}`.
   * @param {RequestOptions & { params?: Params }} [options] `params` fill the route;
   *   the others go into the query. `withEtag` adds the field `etag` to the answer.
   * @returns {Promise<any>} `null` if a read still has the tag in `ifNoneMatch`.
   */
  async request(method, route, { params = {}, body, key, since, signal, consistency, minIndex, ifMatch, ifNoneMatch, withEtag } = {}) {
    method = method.toUpperCase();
    const target = expandRoute(route, { consistency, ...params });
    if (consistency === "session") minIndex = Math.max(minIndex ?? 0, this.#sessionIndex);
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
    const isInDoubt = key !== undefined;
    const write = isWrite ? { key: key ?? randomKey(), isInDoubt, isKeyed, since, mayMoveSince: isKeyed && since === undefined } : undefined;
    const headers = {
      ...(write && { "Idempotency-Key": write.key }),
      ...(body !== undefined && { "Content-Type": "application/json" }),
      ...(minIndex !== undefined && { "Raft-Min-Index": `${minIndex};seen` }),
      ...(ifMatch !== undefined && { "If-Match": checkEtag(ifMatch) }),
      ...(ifNoneMatch !== undefined && { "If-None-Match": checkEtag(ifNoneMatch) }),
    };
    const init = { method, headers, body: JSON.stringify(body) };
    const deadline = performance.now() + this.#timeoutMs;
    if (write?.mayMoveSince) await this.#refreshOldIndex(signal);
    return this.#retry(target, init, { write, signal, deadline }, async (response) => {
      if (response.status === 304) return null;
      const text = await response.text();
      const answer = parseJson(text);
      if (answer === undefined) throw unexpected(response);
      if (!matchesRequest(answer, route, params, body)) {
        const detail = "The answer is about another board or player. A proxy must pass on path and query unchanged.";
        throw new LeaderboardError("unexpected_response", detail, { outcome: "unknown", retry: "never" });
      }
      if (write?.isInDoubt && response.headers.get("Idempotency-Recorded") === "false") {
        throw new LeaderboardError("unexpected_response", `All scores were refused this time: ${text}`, { retry: "never" });
      }
      return withEtag ? { ...answer, etag: response.headers.get("ETag") } : answer;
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
    const probe = expandRoute("/v1/boards/{board}/top", { board, season: query.season, n: 1 });
    /** @type {Follower} */
    const follower = { target, probe, signal, streamsMax: this.#streamsMax, resumes: false, failures: 0 };
    const leave = () => budget?.leave(follower);
    budget?.join(follower);
    signal?.addEventListener("abort", leave);
    try {
      await budget?.turn(signal);
      const deadline = performance.now() + this.#timeoutMs;
      while (!signal?.aborted) {
        const isHealthy = yield* this.#update(follower, deadline);
        if (signal?.aborted) return;
        if (!isHealthy && follower.list?.live) yield structuredClone((follower.list = { ...follower.list, live: false }));
        if (!follower.list && performance.now() > deadline) throw new LeaderboardError("no_answer", "The stream brought no list.");
        await (isHealthy ? budget?.rest(follower) : sleep(backoff(++follower.failures), signal));
        await budget?.turn(signal);
      }
    } catch (error) {
      if (!signal?.aborted) throw error;
    } finally {
      signal?.removeEventListener("abort", leave);
      leave();
    }
  }

  /**
   * Streams for as long as the budget allows that. Otherwise polls once: if the ranking has a new `ETag`, takes a snapshot.
   * @param {Follower} follower
   * @param {number} deadline For the first list.
   * @returns {AsyncGenerator<List, boolean, void>} Returns false if the list may be old.
   */
  async *#update(follower, deadline) {
    const { list, signal } = follower;
    if (!list) return yield* this.#stream(follower, {}, deadline);
    // A list that counts as live must learn of an outage soon.
    deadline = list.live ? performance.now() + this.#attemptMs : Infinity;
    try {
      if (!budget || budget.mayStream(follower)) {
        return yield* this.#stream(follower, follower.resumes ? { "Last-Event-ID": String(list.index) } : {}, deadline);
      }
      // This read is linearizable, so a node that is cut off cannot confirm an old list.
      const { headers } = await this.#retry(follower.probe, { headers: {} }, { signal, deadline, budget }, async (it) => (await it.text(), it));
      const [etag, index] = [headers.get("ETag"), headers.get("Raft-Index")];
      if (list.live && etag && etag === follower.etag) return true;
      budget.charge();
      const isHealthy = yield* this.#stream(follower, index ? { "Raft-Min-Index": index } : {}, deadline);
      if (follower.list !== list) follower.etag = etag;
      return isHealthy;
    } catch (error) {
      if (list.live && error instanceof LeaderboardError) return false;
      throw error;
    }
  }

  /**
   * Yields the lists of one connection.
   * @param {Follower} follower
   * @param {Record<string, string>} headers
   * @param {number} deadline
   * @returns {AsyncGenerator<List, boolean, void>} Returns true if the budget has ended the stream, and false after a fault.
   */
  async *#stream(follower, headers, deadline) {
    const { target, signal } = follower;
    const stream = await this.#retry(target, { headers }, { signal, deadline, budget }, async (response) => {
      const { body, headers } = response;
      if (body && headers.get("Content-Type")?.startsWith("text/event-stream")) return { reader: body.getReader(), headers };
      throw unexpected(response);
    });
    const endpoint = this.#current;
    let isReleased = false;
    const enforceBudget = () => {
      if (!budget || budget.mayStream(follower)) return;
      isReleased = true;
      stream.reader.cancel().catch(() => {});
    };
    // An idle node may have no event for a resumed stream, but it always has a snapshot for a new one.
    follower.resumes = false;
    if ("Last-Event-ID" in headers) (follower.onBudgetChange = enforceBudget)();
    for await (const [event, data] of readEvents(stream.reader, this.#silenceMs, signal)) {
      // A node without a leader may be cut off from the others, which go on.
      if (event === "bookmark" && data.leader === null) break;
      const list = applyEvent(follower.list, event, data);
      if (!list) continue;
      this.#recordIndex(list.index, stream.headers);
      const isNews = event === "delta" || JSON.stringify({ ...follower.list, index: list.index }) !== JSON.stringify(list);
      Object.assign(follower, { list, resumes: true, failures: 0, onBudgetChange: enforceBudget });
      // Before the caller gets control, which it may keep for long.
      enforceBudget();
      // A copy, because later deltas need the rows as they are.
      if (isNews) yield structuredClone(list);
    }
    if (!isReleased && !signal?.aborted) this.#failOver(endpoint);
    return isReleased;
  }

  /**
   * Sends a request until it succeeds, is refused for good, or the time is over.
   * @template T
   * @param {string} target
   * @param {{ method?: string, headers: Record<string, string>, body?: string }} init
   * @param {{ write?: { key: string, isInDoubt: boolean, isKeyed: boolean, since?: number, mayMoveSince: boolean },
   *   signal?: AbortSignal, deadline: number, budget?: FollowBudget }} call With a `budget`, each retry waits for its turn.
   * @param {(response: Response) => Promise<T>} read Reads a successful response.
   * @returns {Promise<T>}
   */
  async #retry(target, init, { write, signal, deadline, budget }, read) {
    const startedAt = performance.now();
    let mayRefresh = typeof this.#token === "function";
    // By the wall clock, which also runs while the device sleeps.
    let doubtSince = Date.now();
    for (let failures = 0, renewals = 0; ; failures++) {
      const sentAt = Date.now();
      if (!write?.isInDoubt) doubtSince = sentAt;
      if (write?.mayMoveSince) write.since = this.#index;
      const headers = { ...init.headers, ...(write?.since !== undefined && { "Idempotency-Since": String(write.since) }) };
      const endpoint = this.#current;
      const limitMs = Math.min(this.#attemptMs, deadline - performance.now());
      try {
        return await this.#attempt(this.#endpoints[endpoint], target, { ...init, headers }, limitMs, signal, read);
      } catch (error) {
        if (!(error instanceof LeaderboardError)) throw error;
        const isCancelled = signal?.aborted && signal.reason?.name !== "TimeoutError";
        const failsOver = suggestsOtherEndpoint(error) && !isCancelled;
        if (signal?.aborted) {
          Object.assign(error, { code: "aborted", message: "aborted: The caller has ended the request.", cause: signal.reason });
        }
        if (write) {
          // The index has expired. Had the browser sent a copy that counted, its key would be known, unless the device slept.
          const isRenewable = error.headers?.has("Idempotency-Since") && Date.now() - sentAt <= DOUBT_MAX_MS;
          const hasTime = performance.now() + ATTEMPT_MIN_MS <= deadline;
          if (write.mayMoveSince && isRenewable && hasTime && renewals++ < RENEWALS_MAX) continue;
          const mayBeResent = IS_BROWSER && error.status !== undefined && !INVALID_CONTENT.includes(error.status);
          // A later index would hide that this copy has counted.
          if (error.outcome === "unknown" || mayBeResent) [write.isInDoubt, write.mayMoveSince] = [true, false];
          // Only a recorded refusal also settles the earlier attempts.
          if (error.headers?.get("Idempotency-Recorded") === "true") write.isInDoubt = false;
          [error.key, error.since] = [write.key, write.since];
          if (write.isInDoubt && error.retry !== "never") error.retry = write.isKeyed ? "same_key_only" : "never";
        }
        // Also if this call ends here, so that the next one does not wait for the same endpoint.
        if (failsOver) this.#failOver(endpoint);
        error.outcome = write?.isInDoubt ? "unknown" : "not_applied";
        const refreshes = error.status === 401 && mayRefresh;
        mayRefresh = typeof this.#token === "function" && error.status !== 401;
        const waitMs = retryAfterMs(error) + backoff(failures);
        const isLate = performance.now() + waitMs + ATTEMPT_MIN_MS > deadline;
        const isForbidden = this.#endpoints.every((it) => this.#corsSuspects.has(it));
        // A proxy's error page looks the same, so a write keeps trying.
        if (!write && isForbidden && performance.now() - startedAt > CORS_PATIENCE_MS) throw error;
        if (signal?.aborted || isLate || (error.retry === "never" && !refreshes)) throw error;
        if (write && isForbidden && !this.#hasWarnedOfCors) {
          this.#hasWarnedOfCors = true;
          console.warn(`Leaderboard: ${error.message} The write keeps trying.`);
        }
        await sleep(waitMs, signal);
        await budget?.turn(signal);
        if (budget && performance.now() + ATTEMPT_MIN_MS > deadline) throw error;
        if (write?.isInDoubt && Date.now() - doubtSince > DOUBT_MAX_MS) throw error;
      }
    }
  }

  /**
   * Like `#retry`, for a caller that repeats the request itself.
   * @template T
   * @param {string} target
   * @param {{ method?: string, headers: Record<string, string>, body?: string }} init
   * @param {AbortSignal | undefined} signal
   * @param {(response: Response) => Promise<T>} read
   * @returns {Promise<T>}
   */
  #attemptOnce(target, init, signal, read) {
    const endpoint = this.#current;
    return this.#attempt(this.#endpoints[endpoint], target, init, this.#attemptMs, signal, read).catch((error) => {
      if (suggestsOtherEndpoint(error) && !signal?.aborted) this.#failOver(endpoint);
      throw error;
    });
  }

  /**
   * Sends a request once. The outcome of its error is that of this attempt alone.
   * @template T
   * @param {string} endpoint
   * @param {string} target
   * @param {{ method?: string, headers: Record<string, string>, body?: string }} init
   * @param {number} limitMs
   * @param {AbortSignal | undefined} signal
   * @param {(response: Response) => Promise<T>} read
   * @returns {Promise<T>}
   */
  async #attempt(endpoint, target, init, limitMs, signal, read) {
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
      const response = await fetch(endpoint + target, { ...init, headers, redirect: "manual", signal: attempt.signal });
      this.#recordAnswer(response.headers);
      if (response.ok || (response.status === 304 && headers.has("If-None-Match"))) return await read(response);
      if (response.status === 401) this.#forgetToken(token);
      const { code, detail, outcome, retry } = parseJson(await response.text()) ?? {};
      if (!code || !outcome || !retry) throw unexpected(response);
      throw new LeaderboardError(code, detail, { outcome, retry, status: response.status, headers: response.headers });
    } catch (cause) {
      const mayBeCors = !this.#corsPasses && cause instanceof TypeError && (await isUnreadable(endpoint, attempt.signal));
      this.#corsSuspects[mayBeCors ? "add" : "delete"](endpoint);
      attempt.abort();
      if (cause instanceof LeaderboardError) throw cause;
      // Node.js tells why; browsers don't, not even if CORS forbids the request.
      const reason = /** @type {{ cause?: { code?: string } }} */ (cause).cause?.code;
      const outcome = reason === "ECONNREFUSED" || reason === "ENOTFOUND" ? "not_applied" : "unknown";
      const what = mayBeCors
        ? `answers, but CORS forbids this page to read it. Start the service with --cors-origin ${globalThis.location.origin}, or check its proxy`
        : `did not answer (${reason ?? cause})`;
      throw new LeaderboardError("no_answer", `${new URL(endpoint).origin} ${what}.`, { outcome, cause });
    } finally {
      cancel();
    }
  }

  /** @param {Headers} headers */
  #recordAnswer(headers) {
    this.#corsPasses = true;
    this.#corsSuspects.clear();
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
    this.#sessionIndex = Math.max(index, this.#sessionIndex);
    [this.#index, this.#indexSeenAt] = [Math.max(index, this.#index ?? 0), Date.now()];
  }

  /**
   * Asks once for a newer index after an idle time, by the wall clock. A failure keeps the old one.
   * @param {AbortSignal | undefined} signal
   */
  async #refreshOldIndex(signal) {
    const isFresh = Date.now() - this.#indexSeenAt <= INDEX_AGE_MAX_MS;
    if (this.#index === undefined || isFresh) return;
    const endpoint = this.#current;
    const attempt = new AbortController();
    // Most of the call's time is for the write.
    const cancel = watchdog(Math.min(INDEX_REFRESH_MS, this.#attemptMs, this.#timeoutMs / 4), signal, () => attempt.abort());
    try {
      const response = await fetch(`${this.#endpoints[endpoint]}/readyz?level=stale`, { redirect: "manual", signal: attempt.signal });
      this.#recordAnswer(response.headers);
      await response.text();
    } catch {
      // There, the write would probably end in doubt, with the old index.
      if (!signal?.aborted) this.#failOver(endpoint);
    } finally {
      cancel();
    }
  }

  /** Simultaneous requests share one call of the token function. */
  #fetchToken() {
    const token = this.#token;
    if (token === undefined) return undefined;
    return (this.#cachedToken ??= (async () => checkToken(typeof token === "function" ? await token() : token, this.#exposesKey))());
  }

  /** @param {Promise<string> | undefined} token Another request may have replaced it already. */
  #forgetToken(token) {
    if (this.#cachedToken === token) this.#cachedToken = undefined;
  }

  /** @param {number} failed Another request may have left this endpoint already. */
  #failOver(failed) {
    if (this.#current === failed) this.#current = (failed + 1) % this.#endpoints.length;
  }

  // #region Generated by `clients/generate.py`: methods
  /**
   * Reads the first `n` rows. With a page's `next` as `cursor`, reads on.
   * @param {string} board
   * @param {QueryOptions & { season?: string, n?: number, cursor?: string }} [options]
   * @returns {Promise<Page>}
   */
  async top(board, options = {}) {
    return this.#call("GET", "/v1/boards/{board}/top", { ...options, board });
  }

  /**
   * Reads a range of ranks, with all tied players.
   * @param {string} board
   * @param {QueryOptions & { season?: string, from?: number, to?: number, by?: "rank" | "position", n?: number, cursor?: string
   *   }} [options]
   * @returns {Promise<Page>}
   */
  async ranks(board, options = {}) {
    return this.#call("GET", "/v1/boards/{board}/ranks", { ...options, board });
  }

  /**
   * Reads a player's score and rank, or fails with `unknown_player`.
   * @param {string} board
   * @param {string} player
   * @param {QueryOptions & { season?: string }} [options]
   * @returns {Promise<Standing>}
   */
  async player(board, player, options = {}) {
    return this.#call("GET", "/v1/boards/{board}/players/{player}", { ...options, board, player });
  }

  /**
   * Reads a player's row, and the rows `above` and `below` it.
   * @param {string} board
   * @param {string} player
   * @param {QueryOptions & { season?: string, above?: number, below?: number }} [options]
   * @returns {Promise<Around>}
   */
  async around(board, player, options = {}) {
    return this.#call("GET", "/v1/boards/{board}/players/{player}/around", { ...options, board, player });
  }

  /**
   * Ranks up to 1,000 players among each other.
   * @param {string} board
   * @param {Array<string>} players
   * @param {QueryOptions & { season?: string }} [options]
   * @returns {Promise<Group>}
   */
  async friends(board, players, options = {}) {
    return this.#call("POST", "/v1/boards/{board}/players:batchGet", { ...options, board, body: { players } });
  }

  /**
   * Finds rows by an id, or by a word of a display name.
   * @param {string} board
   * @param {string} name
   * @param {QueryOptions & { n?: number, season?: string }} [options]
   * @returns {Promise<FoundRows>}
   */
  async search(board, name, options = {}) {
    return this.#call("GET", "/v1/boards/{board}/players", { ...options, board, name });
  }

  /**
   * Reads a histogram of the scores.
   * @param {string} board
   * @param {QueryOptions & { season?: string, buckets?: number }} [options]
   * @returns {Promise<Distribution>}
   */
  async distribution(board, options = {}) {
    return this.#call("GET", "/v1/boards/{board}/distribution", { ...options, board });
  }

  /**
   * Lists the boards.
   * @param {QueryOptions & { n?: number, cursor?: string }} [options]
   * @returns {Promise<Boards>}
   */
  async boards(options = {}) {
    return this.#call("GET", "/v1/boards", { ...options });
  }

  /**
   * Reads a board's rules, and its `etag` for conditional writes.
   * @param {string} board
   * @param {QueryOptions} [options]
   * @returns {Promise<TaggedBoard>}
   */
  async board(board, options = {}) {
    return this.#call("GET", "/v1/boards/{board}", { ...options, board, withEtag: true });
  }

  /**
   * Creates a board, or fails with `board_exists`.
   * @param {string} board
   * @param {Rules} rules
   * @param {WriteOptions} [options]
   * @returns {Promise<BoardSet>}
   */
  async createBoard(board, rules, options = {}) {
    return this.#call("PUT", "/v1/boards/{board}", { ...options, board, body: rules, ifNoneMatch: "*" });
  }

  /**
   * Changes the given rules, and keeps the others.
   * @param {string} board
   * @param {Rules} rules
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<BoardSet>}
   */
  async updateBoard(board, rules, options = {}) {
    return this.#call("PATCH", "/v1/boards/{board}", { ...options, board, body: rules });
  }

  /**
   * Deletes a board and its scores.
   * @param {string} board
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<BoardDeleted>}
   */
  async deleteBoard(board, options = {}) {
    return this.#call("DELETE", "/v1/boards/{board}", { ...options, board });
  }

  /**
   * Lists a board's seasons.
   * @param {string} board
   * @param {QueryOptions} [options]
   * @returns {Promise<Seasons>}
   */
  async seasons(board, options = {}) {
    return this.#call("GET", "/v1/boards/{board}/seasons", { ...options, board });
  }

  /**
   * Ends a named season.
   * @param {string} board
   * @param {string} season
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<SeasonChanged>}
   */
  async endSeason(board, season, options = {}) {
    return this.#call("POST", "/v1/boards/{board}/seasons/{season}:end", { ...options, board, season });
  }

  /**
   * Reopens a named season that is not sealed.
   * @param {string} board
   * @param {string} season
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<SeasonChanged>}
   */
  async reopenSeason(board, season, options = {}) {
    return this.#call("POST", "/v1/boards/{board}/seasons/{season}:reopen", { ...options, board, season });
  }

  /**
   * Makes the ranks of an ended season final.
   * @param {string} board
   * @param {string} season
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<SeasonChanged>}
   */
  async sealSeason(board, season, options = {}) {
    return this.#call("POST", "/v1/boards/{board}/seasons/{season}:seal", { ...options, board, season });
  }

  /**
   * Reads the top of a season, with bans and hidden rows.
   * @param {string} board
   * @param {QueryOptions & { season?: string, n?: number }} [options]
   * @returns {Promise<Review>}
   */
  async review(board, options = {}) {
    return this.#call("GET", "/v1/boards/{board}/review", { ...options, board });
  }

  /**
   * Sets the name that all rankings show.
   * @param {string} player
   * @param {string} displayName
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<NamedPlayer>}
   */
  async setDisplayName(player, displayName, options = {}) {
    return this.#call("PUT", "/v1/players/{player}/name", { ...options, player, body: { display_name: displayName } });
  }

  /**
   * Removes a player's display name.
   * @param {string} player
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<NamedPlayer>}
   */
  async removeDisplayName(player, options = {}) {
    return this.#call("DELETE", "/v1/players/{player}/name", { ...options, player });
  }

  /**
   * Finds players of all boards by id or display name.
   * @param {string} name
   * @param {QueryOptions & { n?: number }} [options]
   * @returns {Promise<FoundPlayers>}
   */
  async findPlayers(name, options = {}) {
    return this.#call("GET", "/v1/players", { ...options, name });
  }

  /**
   * Reads a player's standing, and scores on all boards.
   * @param {string} player
   * @param {QueryOptions & { cursor?: string }} [options]
   * @returns {Promise<Profile>}
   */
  async profile(player, options = {}) {
    return this.#call("GET", "/v1/players/{player}", { ...options, player });
  }

  /**
   * Corrects a score in one ranking.
   * @param {string} board
   * @param {string} player
   * @param {number} score
   * @param {WriteOptions & Condition & { season?: string, ifScore?: number, metadata?: any }} [options]
   * @returns {Promise<Receipt>}
   */
  async setScore(board, player, score, { ifScore, metadata, ...options } = {}) {
    return this.#call("PUT", "/v1/boards/{board}/players/{player}", { ...options, board, player, body: { if_score: ifScore, metadata, score: exactScore(score) } });
  }

  /**
   * Removes a player from a board, or from one season.
   * @param {string} board
   * @param {string} player
   * @param {WriteOptions & Condition & { season?: string }} [options]
   * @returns {Promise<RemovedPlayer>}
   */
  async removeScore(board, player, options = {}) {
    return this.#call("DELETE", "/v1/boards/{board}/players/{player}", { ...options, board, player });
  }

  /**
   * Hides a player's rows on a board, or in one season.
   * @param {string} board
   * @param {string} player
   * @param {string} reason
   * @param {WriteOptions & Condition & { season?: string }} [options]
   * @returns {Promise<ScoresHidden>}
   */
  async hideScore(board, player, reason, options = {}) {
    return this.#call("PUT", "/v1/boards/{board}/hidden/{player}", { ...options, board, player, body: { reason } });
  }

  /**
   * Shows hidden rows again.
   * @param {string} board
   * @param {string} player
   * @param {WriteOptions & Condition & { season?: string }} [options]
   * @returns {Promise<ScoresHidden>}
   */
  async unhideScore(board, player, options = {}) {
    return this.#call("DELETE", "/v1/boards/{board}/hidden/{player}", { ...options, board, player });
  }

  /**
   * Hides a player on all boards.
   * @param {string} player
   * @param {string} reason
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<PlayerHidden>}
   */
  async hidePlayer(player, reason, options = {}) {
    return this.#call("PUT", "/v1/hidden/{player}", { ...options, player, body: { reason } });
  }

  /**
   * Shows a hidden player again.
   * @param {string} player
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<PlayerHidden>}
   */
  async unhidePlayer(player, options = {}) {
    return this.#call("DELETE", "/v1/hidden/{player}", { ...options, player });
  }

  /**
   * Lists the hidden players.
   * @param {QueryOptions & { cursor?: string }} [options]
   * @returns {Promise<HiddenPlayers>}
   */
  async hiddenPlayers(options = {}) {
    return this.#call("GET", "/v1/hidden", { ...options });
  }

  /**
   * Refuses new scores. Hides the present ones, or deletes them.
   * @param {string} player
   * @param {WriteOptions & Condition & { keepScores?: boolean, reason?: string }} [options]
   * @returns {Promise<Banned>}
   */
  async ban(player, { keepScores = true, reason, ...options } = {}) {
    return this.#call("PUT", "/v1/bans/{player}", { ...options, player, body: { keep_scores: keepScores, reason } });
  }

  /**
   * Lifts a ban.
   * @param {string} player
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<Unbanned>}
   */
  async unban(player, options = {}) {
    return this.#call("DELETE", "/v1/bans/{player}", { ...options, player });
  }

  /**
   * Lists the banned players.
   * @param {QueryOptions & { cursor?: string }} [options]
   * @returns {Promise<Bans>}
   */
  async bans(options = {}) {
    return this.#call("GET", "/v1/bans", { ...options });
  }

  /**
   * Gives a player another id on all boards.
   * @param {string} player
   * @param {string} newPlayer
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<RenamedPlayer>}
   */
  async renamePlayer(player, newPlayer, options = {}) {
    return this.#call("PATCH", "/v1/players/{player}", { ...options, player, body: { player: newPlayer } });
  }

  /**
   * Removes a player from all boards and seasons.
   * @param {string} player
   * @param {WriteOptions & Condition} [options]
   * @returns {Promise<RemovedPlayer>}
   */
  async erasePlayer(player, options = {}) {
    return this.#call("DELETE", "/v1/players/{player}", { ...options, player });
  }
  // #endregion
}

/**
 * @typedef {object} StoredScore
 * @property {string} board
 * @property {{ player: string, score: number }} body The whole body of the request.
 * @property {number | null} since Null until the first attempt.
 * @property {number} madeAt
 * @property {unknown} note
 */
/** @typedef {StoredScore & Pick<OutboxEntry, "key" | "state"> & { triedAt: number }} HeldScore */

/** @type {Map<string, string>} The items of all outboxes that the storage has refused. They last as long as the page. */
const unstored = new Map();

/**
 * Keeps each score on the device until its outcome is known. `Leaderboard.outbox` opens one.
 *
 * Invariant: a score's key and `Idempotency-Since` are stored before its first attempt, and never change.
 * So any tab may send any score at any time, and a tab may die at any point: the cluster counts at most one copy.
 * Each score is an item of its own in the storage, so tabs need no lock. No tab sends a score whose item is gone.
 */
export class Outbox {
  #prefix;
  #attempt;
  #onChange;
  #storage;
  #signal;
  /** @type {Map<string, HeldScore>} The scores that are waiting or unknown, by key. */
  #held = new Map();
  #isSending = false;
  /** Ends the pause between two attempts. */
  #pause = new AbortController();

  /**
   * @param {string} prefix Of the names of its items.
   * @param {<T>(target: string, init: { method?: string, headers: Record<string, string>, body?: string },
   *   read: (response: Response) => Promise<T>) => Promise<T>} attempt Sends a request once.
   * @param {OutboxOptions} options
   */
  constructor(prefix, attempt, { onChange, storage = IS_BROWSER ? unlessThrown(() => globalThis.localStorage) : undefined, signal }) {
    this.#prefix = prefix;
    this.#attempt = attempt;
    this.#onChange = onChange;
    this.#storage = storage;
    this.#signal = signal;
    if (signal?.aborted) return;
    const scans = IS_BROWSER ? setInterval(() => this.#scan(), OUTBOX_SCAN_MS) : undefined;
    globalThis.addEventListener?.("online", () => this.retry(), { signal });
    signal?.addEventListener("abort", () => (clearInterval(scans), this.#pause.abort()));
    this.#scan();
  }

  /**
   * Stores a score, and begins to send it. Throws a `RangeError` if the outbox is full.
   * @param {string} board
   * @param {string} player
   * @param {number | bigint} score
   * @param {{ metadata?: unknown, season?: string, seasonRanks?: boolean, note?: unknown }} [options]
   *   `note` is JSON that stays on the device.
   * @returns {string} The score's key.
   */
  add(board, player, score, { metadata, season, seasonRanks, note } = {}) {
    this.#signal?.throwIfAborted();
    this.#scan();
    if (this.#held.size >= OUTBOX_SCORES_MAX) throw new RangeError(`The outbox is full, with ${OUTBOX_SCORES_MAX} scores.`);
    // Later than the others, even if the clock is set back.
    const madeAt = Math.max(Date.now(), ...Array.from(this.#held.values(), (it) => it.madeAt + 1));
    const body = { player, score: exactScore(score), metadata, season, season_ranks: seasonRanks };
    const stored = parseStoredScore(JSON.stringify({ board, body, since: null, madeAt, note }));
    if (!stored) throw new TypeError("A score needs the name of a board, and a player's id as a string.");
    const key = randomKey();
    this.#store(key, stored);
    this.#hold(key, stored);
    this.retry();
    return key;
  }

  /** Makes the next attempt now, without waiting for its time. */
  retry() {
    this.#pause.abort();
  }

  /**
   * Forgets a score that is `unknown` or `waiting`, so that no tab sends it again. It may have counted, or may yet.
   * @param {string} key
   */
  dismiss(key) {
    this.#held.delete(key);
    unstored.delete(this.#prefix + key);
    try {
      this.#storage?.removeItem(this.#prefix + key);
    } catch {
      // Hides the item from later scans.
      unstored.set(this.#prefix + key, "");
    }
  }

  /** Takes up the scores of earlier pages and other tabs. An item that is no score is left alone. */
  #scan() {
    const storage = this.#storage;
    const names = unlessThrown(() => Array.from({ length: storage?.length ?? 0 }, (_, at) => storage?.key(at) ?? "")) ?? [];
    for (const name of [...names, ...unstored.keys()]) {
      const key = name.slice(this.#prefix.length);
      if (!name.startsWith(this.#prefix) || !/^[0-9a-f]{32}$/.test(key) || this.#held.has(key)) continue;
      const stored = unlessThrown(() => this.#load(key));
      if (stored) this.#hold(key, stored);
    }
  }

  /** @param {string} key Throws if the storage does. */
  #load(key) {
    return parseStoredScore(unstored.get(this.#prefix + key) ?? this.#storage?.getItem(this.#prefix + key));
  }

  /** @param {string} key A storage that throws tells nothing. */
  #isGone(key) {
    return unlessThrown(() => this.#load(key) === undefined) ?? false;
  }

  /**
   * @param {string} key
   * @param {StoredScore} stored
   */
  #store(key, { board, body, since, madeAt, note }) {
    const name = this.#prefix + key;
    // Room for the index, which a storage that has filled up meanwhile must still take.
    const room = since === null ? " ".repeat(String(Number.MAX_SAFE_INTEGER).length) : "";
    const text = JSON.stringify({ board, body, since, madeAt, note }) + room;
    try {
      if (!this.#storage) throw new Error("There is no storage.");
      this.#storage.setItem(name, text);
      unstored.delete(name);
    } catch {
      // An item without its `since` would pass for unsent. If it cannot be removed either, nothing is sent.
      if (since !== null && !unstored.has(name)) this.#storage?.removeItem(name);
      unstored.set(name, text);
    }
  }

  /**
   * @param {string} key
   * @param {StoredScore} stored
   */
  #hold(key, stored) {
    /** @type {HeldScore} */
    const score = { ...stored, key, state: "waiting", triedAt: 0 };
    this.#held.set(key, score);
    this.#report(score, {});
    if (this.#isSending) return;
    this.#isSending = true;
    // After the scan, which finds the scores in any order.
    queueMicrotask(() => this.#sendAll());
  }

  async #sendAll() {
    for (let failures = 0, score; !this.#signal?.aborted && (score = this.#next()); ) {
      this.#pause = new AbortController();
      score.triedAt = performance.now();
      const { state, ...result } = await this.#send(score);
      if (this.#signal?.aborted || !this.#held.has(score.key)) continue;
      score.state = state;
      if (state === "counted" || state === "refused") this.dismiss(score.key);
      if (state === "gone") this.#held.delete(score.key);
      for (const it of state === "waiting" ? this.#queueOf(score) : [score]) this.#report(it, result);
      failures = state === "waiting" ? failures + 1 : 0;
      if (failures === 0) continue;
      await sleep(retryAfterMs(result.error), this.#signal);
      await sleep(backoff(failures, OUTBOX_BACKOFF_MAX_MS), this.#pause.signal);
    }
    this.#isSending = false;
  }

  /** The queues take turns, so that a score that is stuck holds up no other player or board. */
  #next() {
    const firsts = [...this.#held.values()].filter((it) => it === this.#queueOf(it)[0]);
    return firsts.sort((a, b) => a.triedAt - b.triedAt).at(0);
  }

  /**
   * The waiting scores of this player on this board. They go in order, because the operator may be `latest`.
   * @param {HeldScore} score
   */
  #queueOf({ board, body: { player } }) {
    const queue = [...this.#held.values()].filter((it) => it.state === "waiting" && it.board === board && it.body.player === player);
    return queue.sort((a, b) => a.madeAt - b.madeAt);
  }

  /**
   * @param {HeldScore} score
   * @returns {Promise<Pick<OutboxEntry, "state" | "receipt" | "headers" | "error">>}
   */
  async #send(score) {
    if (this.#isGone(score.key)) return { state: "gone" };
    try {
      score.since ??= await this.#chooseSince(score);
    } catch (cause) {
      const error = cause instanceof LeaderboardError ? cause : new LeaderboardError("no_answer", `The storage failed: ${cause}`, { cause });
      return { state: "waiting", error };
    }
    if (score.since === null) return { state: "gone" };
    const headers = { "Content-Type": "application/json", "Idempotency-Key": score.key, "Idempotency-Since": String(score.since) };
    return this.#attempt(scoresPath(score.board), { method: "POST", headers, body: JSON.stringify(score.body) }, async (response) => {
      const receipt = parseJson(await response.text());
      if (!Number.isInteger(receipt?.index)) throw unexpected(response);
      return { state: /** @type {const} */ ("counted"), receipt, headers: response.headers };
    }).catch((error) => ({ state: stateAfter(error), error }));
  }

  /**
   * The index comes from the service just before the first attempt, so a score that was made offline is never in doubt.
   * @param {HeldScore} score
   * @returns {Promise<number | null>} Null if the score is gone by then.
   */
  async #chooseSince(score) {
    const index = await this.#attempt("/readyz?level=stale", { headers: {} }, async (response) => {
      await response.text();
      const index = parseIndex(response.headers.get("Raft-Index"));
      if (index === undefined || response.headers.get("Raft-Cluster") === "unconfirmed") throw unexpected(response);
      return index;
    });
    // Read after the index: if no tab has stored one by now, this index precedes every attempt.
    const stored = this.#load(score.key);
    if (!stored) return null;
    if (stored.since === null) this.#store(score.key, { ...stored, since: index });
    return stored.since ?? index;
  }

  /**
   * @param {HeldScore} score
   * @param {Pick<OutboxEntry, "receipt" | "headers" | "error">} result
   */
  #report({ key, board, body: { player, score }, madeAt, note, state }, result) {
    const isStored = Boolean(unlessThrown(() => this.#storage?.getItem(this.#prefix + key)));
    // Later, so that the callback can use the outbox, and its exceptions stop no score.
    queueMicrotask(() => this.#onChange?.({ key, board, player, score, madeAt, note, state, isStored, ...result }));
  }
}

/**
 * What a failed attempt tells of all attempts of a score.
 * @param {LeaderboardError} error
 * @returns {OutboxEntry["state"]}
 */
function stateAfter({ code, headers }) {
  if (code === "idempotency_key_expired" || code === "idempotency_key_reused") return "unknown";
  if (headers?.get("Idempotency-Recorded") === "true") return "refused";
  // All copies have the same content. Any other refusal, such as that of a token, can pass.
  return INVALID_SCORE.includes(code) ? "refused" : "waiting";
}

/**
 * @param {string | null | undefined} text
 * @returns {StoredScore | undefined} Nothing if it cannot be sent.
 */
function parseStoredScore(text) {
  const { board, body, since, madeAt, note } = unlessThrown(() => JSON.parse(text ?? "")) ?? {};
  const hasBoard = typeof board === "string" && unlessThrown(() => scoresPath(board));
  if (!hasBoard || typeof body?.player !== "string" || !Number.isSafeInteger(body.score)) return undefined;
  // 0 precedes every attempt.
  const isValid = since === null || (Number.isSafeInteger(since) && since >= 0);
  return { board, body, since: isValid ? since : 0, madeAt: Number.isSafeInteger(madeAt) ? madeAt : 0, note };
}

/** @param {string} board */
function scoresPath(board) {
  return expandRoute("/v1/boards/{board}/scores", { board });
}

/**
 * Browsers throw at any use of a storage that they deny.
 * @template T
 * @param {() => T} action
 */
function unlessThrown(action) {
  try {
    return action();
  } catch {
    return undefined;
  }
}

/**
 * @typedef {object} Follower The private state of one call of `follow`.
 * @property {string} target The stream.
 * @property {string} probe A small read that has the ranking's `ETag`.
 * @property {AbortSignal} [signal]
 * @property {number} streamsMax
 * @property {List} [list]
 * @property {string | null} [etag] The list is at least as new as this tag.
 * @property {boolean} resumes Whether the next stream continues from the list.
 * @property {number} failures
 * @property {() => void} [onBudgetChange]
 */

/**
 * Keeps lists from using up what a score needs: the browser's six HTTP/1.1 connections to a host, and the token's rate.
 *
 * Invariant: all tabs of an origin together hold `streamsMax` streams, and their lists average one request in `TURN_MS`.
 * Tabs only tell each other what they want, so none waits for another. Web Locks would need a secure context.
 */
class FollowBudget {
  /** Older tabs sort first, and get the streams. */
  #id = "";
  /** @type {Follower[]} */
  #followers = [];
  /** @type {Map<string, { streams: number, heardAt: number }>} The other tabs that follow lists. */
  #tabs = new Map();
  /** @type {BroadcastChannel | undefined} */
  #channel;
  #disconnect = () => {};
  #queue = Promise.resolve();
  #lastTurnAt = -Infinity;
  /** The requests since the last turn began. */
  #spent = 0;

  /** @param {Follower} follower */
  join(follower) {
    if (this.#followers.push(follower) === 1) this.#connect();
    this.#announce();
  }

  /** @param {Follower} follower */
  leave(follower) {
    this.#followers = this.#followers.filter((it) => it !== follower);
    follower.onBudgetChange?.();
    this.#announce();
    if (this.#followers.length === 0) this.#disconnect();
  }

  /** @param {Follower} follower */
  mayStream(follower) {
    const place = this.#followers.indexOf(follower);
    const taken = [...this.#tabs].reduce((sum, [id, { streams }]) => sum + (id < this.#id ? streams : 0), 0);
    // A hidden tab may be frozen, and could then not give its stream back.
    return !isHidden() && place >= 0 && taken + place < follower.streamsMax;
  }

  /**
   * Waits until this tab may send a request.
   * @param {AbortSignal} [signal]
   * @returns {Promise<void>}
   */
  turn(signal) {
    return new Promise((resolve) => {
      const cancel = watchdog(Infinity, signal, resolve);
      this.#queue = this.#queue.then(async () => {
        // With jitter, so that tabs that were opened together do not send in bursts.
        const gapMs = TURN_MS * (0.5 + Math.random());
        const waitMs = () => this.#lastTurnAt + gapMs * this.#spent * (this.#tabs.size + 1) - performance.now();
        while (!signal?.aborted && waitMs() > 0) await sleep(waitMs(), signal);
        if (!signal?.aborted) [this.#lastTurnAt, this.#spent] = [performance.now(), 1];
        cancel();
        resolve();
      });
    });
  }

  /** Counts a second request of a turn, which delays the next turn. */
  charge() {
    this.#spent += 1;
  }

  /**
   * Waits between two polls, or until the tab is shown.
   * @param {Follower} follower
   * @returns {Promise<void>}
   */
  rest(follower) {
    const wasHidden = isHidden();
    return new Promise((resolve) => {
      const cancel = watchdog(wasHidden ? POLL_HIDDEN_MS : POLL_VISIBLE_MS, follower.signal, resolve);
      follower.onBudgetChange = () => wasHidden && !isHidden() && (cancel(), resolve());
    });
  }

  #connect() {
    this.#id = `${Date.now()} ${randomKey()}`;
    this.#channel = globalThis.BroadcastChannel && new BroadcastChannel("raft-leaderboard-follow");
    this.#channel?.addEventListener("message", ({ data: { id, streams, isGone } }) => {
      const isNew = !this.#tabs.has(id);
      if (isGone) this.#tabs.delete(id);
      else this.#tabs.set(id, { streams, heardAt: performance.now() });
      if (isNew && !isGone) this.#announce();
      else this.#enforce();
    });
    const listeners = new AbortController();
    const { signal } = listeners;
    let isGone = false;
    for (const type of ["visibilitychange", "pagehide", "pageshow"]) {
      globalThis.addEventListener?.(type, () => {
        if (type !== "visibilitychange") isGone = type === "pagehide";
        this.#announce(isGone);
      }, { signal });
    }
    const heartbeat = setInterval(() => this.#announce(), HEARTBEAT_MS);
    this.#disconnect = () => {
      clearInterval(heartbeat);
      listeners.abort();
      this.#channel?.close();
      this.#channel = undefined;
      this.#tabs.clear();
    };
  }

  #announce(isGone = this.#followers.length === 0) {
    this.#channel?.postMessage({ id: this.#id, streams: isHidden() ? 0 : this.#followers.length, isGone });
    this.#enforce();
  }

  #enforce() {
    for (const [id, { heardAt }] of this.#tabs) if (performance.now() - heardAt > TAB_SILENCE_MAX_MS) this.#tabs.delete(id);
    for (const follower of this.#followers) follower.onBudgetChange?.();
  }
}

const budget = IS_BROWSER ? new FollowBudget() : undefined;

function isHidden() {
  return globalThis.document?.visibilityState === "hidden";
}

/**
 * Whether an endpoint answers, but not so that this page may read the answer.
 * @param {string} endpoint
 * @param {AbortSignal} signal
 */
async function isUnreadable(endpoint, signal) {
  if (new URL(endpoint).origin === globalThis.location?.origin) return false;
  /** @param {"cors" | "no-cors"} mode */
  const answers = (mode) => fetch(`${endpoint}/livez`, { mode, signal, cache: "no-store" }).then(() => true, () => false);
  return (await answers("no-cors")) && !(await answers("cors")) && !signal.aborted;
}

/** @param {unknown} etag */
function checkEtag(etag) {
  if (typeof etag === "string" && /^[ -~]+$/.test(etag)) return etag;
  throw new TypeError("A condition is the `etag` of an answer.");
}

/** @param {string} endpoint */
function parseEndpoint(endpoint) {
  try {
    if (/^https?:\/\/[^/?#@]+(\/[^?#]*)?$/i.test(endpoint)) return new URL(endpoint).href.replace(/\/+$/, "");
  } catch {
    // That error quotes the URL, which may have a password.
  }
  throw new TypeError("An endpoint is a URL such as http://localhost:8080.");
}

/** @param {string} endpoint */
function isPlaintextNetwork(endpoint) {
  const { protocol, hostname } = new URL(endpoint);
  return protocol === "http:" && !/^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);
}

/**
 * @param {unknown} token The errors leave it out, because it is secret.
 * @param {boolean} exposesKey
 */
function checkToken(token, exposesKey) {
  if (typeof token !== "string" || !/^[!-~]+$/.test(token.trim())) throw new TypeError("A token is a string of printable ASCII characters.");
  // As for the service, a player token is one with three parts.
  if (exposesKey && token.split(".").length !== 3) {
    throw new TypeError("An API key goes over http:// only to this machine. Use https://, or set `allowPlaintext: true` on a network that you trust.");
  }
  return token.trim();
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
  // The `next` of a page is a URL. Only its cursor is used, so that no answer chooses the route.
  if (typeof query.cursor === "string") query.cursor = new URLSearchParams(query.cursor.split("?")[1]).get("cursor") ?? query.cursor;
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
  // Only where a number can begin, because the cursor of a page has long runs of digits too.
  const mayRound = /(?:^|[\s:,[-])\d{16}/.test(text);
  try {
    return JSON.parse(mayRound ? text.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g, quote) : text);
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
 * @param {ReadableStreamDefaultReader<Uint8Array>} reader
 * @param {number} silenceMs
 * @param {AbortSignal} [signal]
 * @returns {AsyncGenerator<[string, any]>}
 */
async function* readEvents(reader, silenceMs, signal) {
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
function backoff(failures, maxMs = BACKOFF_MAX_MS) {
  return Math.random() * Math.min(maxMs, BACKOFF_FIRST_MS * 2 ** failures);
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

// #region Generated by `clients/generate.py`: types
/**
 * @typedef {"aborted" | "board_exists" | "board_not_empty" | "board_of_votes" | "body_too_large" | "change_in_progress" |
 *   "clocks_apart" | "condition_failed" | "conflicting_parameters" | "cross_origin" | "deadline_passed" | "disk_full" |
 *   "duplicate_parameter" | "head_too_large" | "idempotency_key_expired" | "idempotency_key_reused" | "incomplete_body" |
 *   "internal" | "interrupted" | "invalid_address" | "invalid_cursor" | "invalid_header" | "invalid_name" | "invalid_rules" |
 *   "key_required" | "last_voter" | "leader_changed" | "loading" | "log_missing" | "lost_directory" | "malformed_json" |
 *   "malformed_parameters" | "malformed_request" | "memory_full" | "metadata_too_long" | "method_not_allowed" |
 *   "missing_parameter" | "no_answer" | "no_leader" | "no_node_reachable" | "no_snapshot" | "no_successor" | "no_token" |
 *   "nodes_differ" | "not_a_member" | "not_a_voter" | "not_caught_up" | "not_the_leader" | "out_of_range" | "overloaded" |
 *   "player_banned" | "player_exists" | "scope_required" | "score_out_of_bounds" | "season_over" | "season_sealed" |
 *   "season_state" | "shutting_down" | "slow_request" | "stalled" | "tls_required" | "too_many_boards" | "too_many_players" |
 *   "too_many_requests" | "unclear_file" | "unexpected_response" | "unknown_board" | "unknown_member" | "unknown_parameter" |
 *   "unknown_path" | "unknown_player" | "unknown_season" | "unsupported_media_type" | "would_lose_quorum" | "wrong_cluster" |
 *   "wrong_type"} ErrorCode
 */
/** @typedef {"linearizable" | "leader" | "session" | "stale"} Consistency */
/** @typedef {{ season: string, kind: string, score: number, rank: number, of: number }} SeasonRank */
/**
 * @typedef {{ index: number, term: number, player: string, previous: number | null, score: number, improved: boolean, rank:
 *   number | null, of: number, seasons?: Array<SeasonRank> }} Receipt
 */
/** @typedef {{ code: ErrorCode, title: string, detail: string }} Reason */
/** @typedef {{ player: string | null, error: Reason }} Refusal */
/**
 * @typedef {{ rank: number, player: string | null, score: number, display_name?: string, metadata?: any, time_ms?: number }}
 *   Row
 */
/** @typedef {{ board: string, season: string, of: number, rows: Array<Row>, next?: string | null }} Page */
/**
 * @typedef {{ board: string, season: string, of: number, rank: number, player: string | null, score: number, percentile:
 *   number, display_name?: string, metadata?: any, time_ms?: number }} Standing
 */
/** @typedef {{ board: string, season: string, of: number, rows: Array<Row> }} Around */
/**
 * @typedef {{ rank: number, player: string | null, score: number, rank_among: number, display_name?: string, metadata?: any,
 *   time_ms?: number }} Among
 */
/** @typedef {{ board: string, season: string, of: number, players: Array<Among>, unknown: Array<string> }} Group */
/** @typedef {{ board: string, season: string, of: number, rows: Array<Row>, more: boolean }} FoundRows */
/** @typedef {{ from: number, to: number, players: number }} Bucket */
/** @typedef {{ percentile: number, score: number }} Percentile */
/**
 * @typedef {{ board: string, season: string, of: number, buckets: Array<Bucket>, percentiles: Array<Percentile> }}
 *   Distribution
 */
/** @typedef {{ min: number, max: number }} Bounds */
/**
 * @typedef {{ board: string, operator: "best" | "latest" | "sum" | "min" | "max" | "first", order: "desc" | "asc", ranking:
 *   "ordinal" | "competition" | "dense", capacity: number | null, bounds: Bounds, metadata_bytes_max: number, windows:
 *   Array<"day" | "week" | "month">, season: string | null, seasons_kept: number, utc_offset_minutes: number, week_start:
 *   "monday" | "sunday" | "saturday" | "friday" | "thursday" | "wednesday" | "tuesday", season_until_ms: number | null,
 *   seal_after_seconds: number | null, submission_bounds: Bounds, format: "number" | "time", decimals: number, players:
 *   number, created_index: number, time_zone?: string }} Board
 */
/** @typedef {{ boards: Array<Board>, next?: string }} Boards */
/**
 * @typedef {{ board: string, operator: "best" | "latest" | "sum" | "min" | "max" | "first", order: "desc" | "asc", ranking:
 *   "ordinal" | "competition" | "dense", capacity: number | null, bounds: Bounds, metadata_bytes_max: number, windows:
 *   Array<"day" | "week" | "month">, season: string | null, seasons_kept: number, utc_offset_minutes: number, week_start:
 *   "monday" | "sunday" | "saturday" | "friday" | "thursday" | "wednesday" | "tuesday", season_until_ms: number | null,
 *   seal_after_seconds: number | null, submission_bounds: Bounds, format: "number" | "time", decimals: number, players:
 *   number, created_index: number, etag: string, time_zone?: string }} TaggedBoard
 */
/** @typedef {{ max?: number, min?: number }} Limits */
/**
 * @typedef {{ bounds?: Limits, capacity?: number | null, decimals?: number, format?: "number" | "time", metadata_bytes_max?:
 *   number, operator?: "best" | "latest" | "sum" | "min" | "max" | "first", order?: "desc" | "asc", ranking?: "ordinal" |
 *   "competition" | "dense", seal_after_seconds?: number | null, season?: string | null, season_until_ms?: number | null,
 *   seasons_kept?: number, submission_bounds?: Limits, time_zone?: string | null, utc_offset_minutes?: number, week_start?:
 *   "monday" | "sunday" | "saturday" | "friday" | "thursday" | "wednesday" | "tuesday", windows?: Array<"day" | "week" |
 *   "month"> }} Rules
 */
/** @typedef {{ board: string, created: boolean, discarded?: Array<string>, ended?: Array<string> }} BoardSet */
/** @typedef {{ board: string, deleted: boolean }} BoardDeleted */
/** @typedef {{ index: number, digest: string }} Seal */
/**
 * @typedef {{ season: string, kind: string, open: boolean, from_ms: number, until_ms: number | null, players: number, seal:
 *   Seal | null }} Season
 */
/** @typedef {{ board: string, seasons: Array<Season> }} Seasons */
/**
 * @typedef {{ board: string, season: string, banned?: Array<string>, discarded?: Array<string>, ended?: Array<string> }}
 *   SeasonChanged
 */
/** @typedef {{ reason: string, time_ms: number }} Hiding */
/**
 * @typedef {{ rank: number, player: string | null, score: number, hidden_by: Array<"player" | "score" | "ban">, etag: string,
 *   banned: boolean, display_name?: string, hiding?: Hiding, metadata?: any, time_ms?: number }} ReviewedRow
 */
/**
 * @typedef {{ board: string, season: string, of: number, state: "open" | "ended" | "sealed", format: "number" | "time",
 *   decimals: number, rows: Array<ReviewedRow>, hidden: Array<ReviewedRow>, seal_at_ms?: number }} Review
 */
/** @typedef {{ player: string, display_name: string | null }} NamedPlayer */
/** @typedef {{ player: string, banned: boolean, hidden: boolean, display_name?: string }} FoundPlayer */
/** @typedef {{ players: Array<FoundPlayer>, more: boolean }} FoundPlayers */
/** @typedef {{ keep_scores: boolean, reason?: string, time_ms?: number }} Ban */
/**
 * @typedef {{ board: string, season: string, of: number, state: "open" | "ended" | "sealed", format: "number" | "time",
 *   decimals: number, rank: number, player: string | null, score: number, hidden_by: Array<"player" | "score" | "ban">, etag:
 *   string, display_name?: string, hiding?: Hiding, metadata?: any, seal_at_ms?: number, time_ms?: number }} ProfileScore
 */
/**
 * @typedef {{ player: string, banned: boolean, hidden: Hiding | null, scores: Array<ProfileScore>, next: string | null, ban?:
 *   Ban, display_name?: string }} Profile
 */
/** @typedef {{ player: string, boards: number }} RemovedPlayer */
/** @typedef {{ player: string, scores: number }} ScoresHidden */
/** @typedef {{ player: string, boards: number }} PlayerHidden */
/** @typedef {{ player: string, reason: string, time_ms: number, display_name?: string }} HiddenPlayer */
/** @typedef {{ players: Array<HiddenPlayer>, next: string | null }} HiddenPlayers */
/** @typedef {{ board: string, season: string, rank: number }} EndedRank */
/** @typedef {{ player: string, boards: number, hidden_in?: Array<EndedRank>, still_ranked_in?: Array<EndedRank> }} Banned */
/** @typedef {{ player: string }} Unbanned */
/**
 * @typedef {{ players: Array<string>, next: string | null, bans?: Record<string, any>, display_names?: Record<string, any> }}
 *   Bans
 */
/** @typedef {{ player: string, boards: number }} RenamedPlayer */
// #endregion
