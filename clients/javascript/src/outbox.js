// The outbox, which sends the scores that a device keeps.
import { LeaderboardError, retryAfterMs, unexpected } from "./errors.js";
import { exactScore, expandRoute, IS_BROWSER, parseIndex, parseJson, randomKey } from "./requests.js";
import { backoff, sleep } from "./time.js";
/** @import { Receipt } from "./schema.js" */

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

/** The codes that blame a score itself. Others with these statuses, such as `tls_required`, can come of the route or an older node. */
const INVALID_SCORE = ["malformed_json", "wrong_type", "body_too_large", "invalid_name", "metadata_too_long", "out_of_range"];
const OUTBOX_SCORES_MAX = 100;
/** An outbox never gives up, and a page may stay open for days. */
const OUTBOX_BACKOFF_MAX_MS = 15_000;
/** How often an outbox looks for scores that another tab has left. */
const OUTBOX_SCAN_MS = 10_000;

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
