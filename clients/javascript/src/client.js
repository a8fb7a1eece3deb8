// The client, which retries requests and follows lists.
//
// Invariant: all attempts of a write carry one idempotency key, and an error has the outcome
// `not_applied` only if none of them can take effect. From the first attempt in doubt on, they also
// carry one `Idempotency-Since`, so that none counts after the key is dropped. `Leaderboard.#retry`
// enforces both.
import { budget } from "./budget.js";
import { LeaderboardError, retryAfterMs, suggestsOtherEndpoint, unanswered, unexpected } from "./errors.js";
import { applyEvent, readEvents } from "./events.js";
import { Methods } from "./methods.js";
import { isRecord, takeOptions } from "./options.js";
import { Outbox } from "./outbox.js";
import { checkToken, exactScore, expandRoute, IS_BROWSER, isPlaintextNetwork, isUnreadable, matchesRequest, parseEndpoint, parseIndex, parseJson, randomKey, strongEtag } from "./requests.js";
import { backoff, rejectOnAbort, sleep, watchdog } from "./time.js";
/** @import { FollowBudget, Follower } from "./budget.js" */
/** @import { List } from "./events.js" */
/** @import { OutboxOptions } from "./outbox.js" */
/** @import { Condition, Params, QueryOptions, ReadOptions, RequestOptions, WriteOptions } from "./requests.js" */
/** @import { Page, Receipt, Refusal } from "./schema.js" */

/** @typedef {{ player: string, score: number | bigint, metadata?: unknown }} Score */
/** @typedef {{ board: string, season: string, of: number }} Ranking */
/**
 * @typedef {object} SubmitOptions
 * @property {string} [season] The score counts only while this season is open.
 * @property {boolean} [seasonRanks] The receipt also has the ranks in the open seasons.
 * @property {boolean} [allTimeOnly] The score counts in no season: for old data.
 */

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
/** Statuses that refuse the content of a request, and so a copy that the browser has sent before. */
const INVALID_CONTENT = [400, 413, 422];
/** A proxy's error page looks like a refusal by CORS, so the refusal must last this long. */
const CORS_PATIENCE_MS = 2000;

export class Leaderboard extends Methods {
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
   * @param {never[]} surplus
   */
  constructor(endpoints, options = {}, ...surplus) {
    super((method, route, requestOptions) => this.request(method, route, requestOptions));
    const { token, allowPlaintext = false, timeoutMs = 30_000, attemptMs = 10_000, silenceMs = 8000, streamsMax = 2 } =
      takeOptions("Leaderboard", options, surplus, ["token", "allowPlaintext", "timeoutMs", "attemptMs", "silenceMs", "streamsMax"]);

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
   * @param {WriteOptions & Condition & SubmitOptions & { metadata?: unknown }} [options]
   * @param {never[]} surplus
   * @returns {Promise<Receipt>}
   */
  async submit(board, player, score, options = {}, ...surplus) {
    const { metadata, season, seasonRanks, allTimeOnly, ...common } =
      takeOptions("submit", options, surplus, ["metadata", "season", "seasonRanks", "allTimeOnly", "key", "since", "ifMatch", "signal"]);

    const body = { player, score: exactScore(score), metadata, season, season_ranks: seasonRanks, all_time_only: allTimeOnly };
    return this.request("POST", "/v1/boards/{board}/scores", { ...common, params: { board }, body });
  }

  /**
   * Submits up to 1,000 scores. Each has its own result, in the same order.
   * @param {string} board
   * @param {Score[]} scores
   * @param {WriteOptions & Condition & SubmitOptions} [options]
   * @param {never[]} surplus
   * @returns {Promise<(Receipt | Refusal)[]>}
   */
  async submitMany(board, scores, options = {}, ...surplus) {
    const { season, seasonRanks, allTimeOnly, ...common } =
      takeOptions("submitMany", options, surplus, ["season", "seasonRanks", "allTimeOnly", "key", "since", "ifMatch", "signal"]);

    const rows = scores.map((row) => ({ ...row, score: exactScore(row.score) }));
    const body = { scores: rows, season, season_ranks: seasonRanks, all_time_only: allTimeOnly };
    const answer = await this.request("POST", "/v1/boards/{board}/scores", { ...common, params: { board }, body });
    return answer.results;
  }

  /**
   * Opens an outbox, which keeps scores on the device, and repeats each until it is settled.
   * @param {string} owner The player who is logged in. The stored scores of other owners are left alone.
   *   An owner must never switch between a player token and an API key, or a score could count twice.
   *   The service keeps their idempotency keys apart.
   * @param {OutboxOptions} [options]
   * @param {never[]} surplus
   */
  outbox(owner, options = {}, ...surplus) {
    options = takeOptions("outbox", options, surplus, ["onChange", "storage", "signal"]);
    if (typeof owner !== "string") throw new TypeError("The owner of an outbox is a string, such as the player's id.");
    const { signal } = options;
    // Games can share an origin, and one game's cluster must not get the scores of another.
    const prefix = `leaderboard outbox ${JSON.stringify([this.#endpoints[0], owner])} `;
    return new Outbox(prefix, (target, init, read) => this.#attemptOnce(target, init, signal, read), options);
  }

  /**
   * Yields a whole ranking, in pages of `n` rows. With a page's `next` as `cursor`, yields the pages after it.
   * @param {string} board
   * @param {QueryOptions & { season?: string, n?: number, cursor?: string }} [options]
   * @param {never[]} surplus
   * @returns {AsyncGenerator<Page, void, void>}
   */
  async *pages(board, options = {}, ...surplus) {
    options = takeOptions("pages", options, surplus, ["season", "n", "cursor", "consistency", "minIndex", "signal"]);

    let page = await this.top(board, options);
    yield page;
    // By the season's name, because an alias may move on.
    while (page.next) yield (page = await this.top(board, { ...options, season: page.season, cursor: page.next }));
  }

  /**
   * Calls any route that takes and returns JSON.
   * @param {string} method
   * @param {string} route As in `docs/interface.md`, such as `/v1/bans/{player}`.
   * @param {RequestOptions & { params?: Params }} [options] `params` fill the route;
   *   the others go into the query. `withEtag` adds the field `etag` to the answer.
   * @param {never[]} surplus
   * @returns {Promise<any>} `null` if a read still has the tag in `ifNoneMatch`.
   */
  async request(method, route, options = {}, ...surplus) {
    options = takeOptions("request", options, surplus, [
      "params", "body", "key", "since", "consistency", "minIndex", "ifMatch", "ifNoneMatch", "withEtag", "signal",
    ]);
    const { params = {}, body, key, since, signal, consistency, ifMatch, ifNoneMatch, withEtag } = options;
    method = method.toUpperCase();
    const isWrite = method !== "GET" && !route.endsWith(":batchGet");

    if (!isRecord(params)) throw new TypeError("`params` is an object, such as { board, n }.");
    if (body !== undefined && !isRecord(body)) throw new TypeError("`body` is an object, which the client sends as JSON.");
    if (consistency !== undefined && params.consistency !== undefined) throw new TypeError("Give `consistency` only once.");
    if (method === "GET" && body !== undefined) throw new TypeError("GET takes `params`, not a body.");
    if (!isWrite && key !== undefined) throw new TypeError("Only a write takes a `key`.");
    if (key !== undefined && !(typeof key === "string" && /^[ -~]{1,128}$/.test(key))) {
      throw new TypeError("A key is a string of 1 to 128 printable ASCII characters.");
    }
    if (since !== undefined && !(key !== undefined && Number.isSafeInteger(since) && since >= 0)) {
      throw new TypeError("`since` is the log index of an error, and needs its `key`.");
    }

    const level = consistency ?? params.consistency;
    const target = expandRoute(route, { ...params, consistency: level });
    const minIndex = level === "session" ? Math.max(options.minIndex ?? 0, this.#sessionIndex) : options.minIndex;
    // Requests for operators ignore keys.
    const isKeyed = isWrite && !/^\/v1\/(cluster|snapshots)/.test(route);
    // The caller may have used its own key before.
    const isInDoubt = key !== undefined;
    const write = isWrite ? { key: key ?? randomKey(), isInDoubt, isKeyed, since, mayMoveSince: isKeyed && since === undefined } : undefined;
    const headers = {
      ...(write && { "Idempotency-Key": write.key }),
      ...(body !== undefined && { "Content-Type": "application/json" }),
      ...(minIndex !== undefined && { "Raft-Min-Index": `${minIndex};seen` }),
      ...(ifMatch !== undefined && { "If-Match": strongEtag(ifMatch) }),
      ...(ifNoneMatch !== undefined && { "If-None-Match": strongEtag(ifNoneMatch) }),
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
   * @param {never[]} surplus
   * @returns {AsyncGenerator<List, void, void>}
   */
  async *follow(board, options = {}, ...surplus) {
    const { signal, ...query } = takeOptions("follow", options, surplus, ["season", "n", "metadata", "signal"]);

    const target = expandRoute("/v1/boards/{board}/stream", { ...query, board });
    const probe = expandRoute("/v1/boards/{board}/top", { board, season: query.season, n: 1 });
    /** @type {Follower} */
    const follower = { target, probe, signal, streamsMax: this.#streamsMax, resumes: false, failures: 0 };
    const leave = () => budget?.leave(follower);
    budget?.join(follower);
    signal?.addEventListener("abort", leave);
    try {
      await budget?.acquire(signal);
      const deadline = performance.now() + this.#timeoutMs;
      while (!signal?.aborted) {
        const isHealthy = yield* this.#update(follower, deadline);
        if (signal?.aborted) return;
        if (!isHealthy && follower.list?.live) yield structuredClone((follower.list = { ...follower.list, live: false }));
        if (!follower.list && performance.now() > deadline) throw new LeaderboardError("no_answer", "The stream brought no list.");
        await (isHealthy ? budget?.rest(follower) : sleep(backoff(++follower.failures), signal));
        await budget?.acquire(signal);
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
      const call = { signal, deadline, budget, waitsForTrust: true };
      // This read is linearizable, so a node that is cut off cannot confirm an old list.
      const { headers } = await this.#retry(follower.probe, { headers: {} }, call, async (it) => (await it.text(), it));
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
    const waitsForTrust = follower.list !== undefined;
    const stream = await this.#retry(target, { headers }, { signal, deadline, budget, waitsForTrust }, async (response) => {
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
   * Sends a request until it succeeds, is refused for good, has found no endpoint to trust, or the time is over.
   * @template T
   * @param {string} target
   * @param {{ method?: string, headers: Record<string, string>, body?: string }} init
   * @param {{ write?: { key: string, isInDoubt: boolean, isKeyed: boolean, since?: number, mayMoveSince: boolean },
   *   signal?: AbortSignal, deadline: number, budget?: FollowBudget, waitsForTrust?: boolean }} call
   *   With a `budget`, each retry waits for it. `waitsForTrust` is for a list that has had a trusted certificate:
   *   an untrusted one is then a fault that may pass, such as a captive portal.
   * @param {(response: Response) => Promise<T>} read Reads a successful response.
   * @returns {Promise<T>}
   */
  async #retry(target, init, { write, signal, deadline, budget, waitsForTrust }, read) {
    const startedAt = performance.now();
    let mayRefresh = typeof this.#token === "function";
    // By the wall clock, which also runs while the device sleeps.
    let doubtSince = Date.now();
    /** @type {Set<number>} The endpoints of the latest attempts in a row that have met an untrusted certificate. */
    const untrusted = new Set();
    for (let failures = 0, renewals = 0; ; failures++) {
      const sentAt = Date.now();
      if (!write?.isInDoubt) doubtSince = sentAt;
      if (write?.mayMoveSince) write.since = this.#index;
      const headers = { ...init.headers, ...(write?.since !== undefined && { "Idempotency-Since": String(write.since) }) };
      const endpoint = this.#endpointExcept(untrusted);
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

        // Waiting mends no wrong set-up. But any other failure may pass, so after one the count begins again.
        if (error.code === "untrusted_certificate" && !waitsForTrust) untrusted.add(endpoint);
        else untrusted.clear();
        if (untrusted.size === this.#endpoints.length) error.retry = "never";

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
        const waitMs = untrusted.size > 0 ? 0 : retryAfterMs(error) + backoff(failures);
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
        await budget?.acquire(signal);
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
      throw unanswered(endpoint, cause, mayBeCors);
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

  /**
   * The current endpoint, or the next that is not excluded. Other requests move the current one too, perhaps back.
   * @param {Set<number>} excluded Not all.
   */
  #endpointExcept(excluded) {
    let endpoint = this.#current;
    while (excluded.has(endpoint)) endpoint = (endpoint + 1) % this.#endpoints.length;
    return endpoint;
  }

  /** @param {number} failed Another request may have left this endpoint already. */
  #failOver(failed) {
    if (this.#current === failed) this.#current = (failed + 1) % this.#endpoints.length;
  }
}
