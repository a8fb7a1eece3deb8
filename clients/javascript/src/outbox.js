// The outbox, which sends the scores that a device keeps.
import { DatabaseStore } from "./database-store.js";
import { Device } from "./device.js";
import { LeaderboardError, retryAfterMs, unexpected } from "./errors.js";
import { fromOutcome, isOutcome, isScoreKey, parseItem, scoresPath, toOutcome } from "./items.js";
import { takeOptions } from "./options.js";
import { exactScore, IS_BROWSER, parseIndex, parseJson, randomKey } from "./requests.js";
import { StorageStore } from "./storage-store.js";
import { backoff, sleep } from "./time.js";
/** @import { ItemStore, SendResult, StoredItem, StoredScore } from "./items.js" */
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
 * @property {boolean} isStored Whether the score is on the device, and would survive this page and a crash of the browser.
 *   In a browser, it is false in the first report, and a further report tells when it changes.
 * @property {Receipt | undefined} [receipt] Once it has counted.
 * @property {Headers | undefined} [headers] Of the answer with the receipt.
 * @property {LeaderboardError | undefined} [error] Why the last attempt failed, perhaps that of the score before this one.
 *   Its `outcome` covers only that attempt.
 */
/**
 * @typedef {object} OutboxOptions
 * @property {((entry: OutboxEntry) => void) | undefined} [onChange] Called for each new or stored score, after each attempt,
 *   and when `isStored` changes.
 * @property {Pick<Storage, "length" | "key" | "getItem" | "setItem" | "removeItem"> | undefined} [storage] Takes the place of IndexedDB.
 * @property {AbortSignal | undefined} [signal] Closes the outbox. Its scores stay for the next outbox of this owner.
 */
/**
 * @typedef {StoredScore & { key: string, triedAt: number, result: SendResult, wasStored?: boolean }} HeldScore
 *   `result` and `wasStored` are those of its last report.
 */

/** The codes that blame a score itself. Others with their statuses, such as `tls_required`, can come of the route or an older node. */
const INVALID_SCORE = ["malformed_json", "wrong_type", "body_too_large", "invalid_name", "metadata_too_long", "out_of_range"];
const OUTBOX_SCORES_MAX = 100;
/** An outbox never gives up, and a page may stay open for days. */
const OUTBOX_BACKOFF_MAX_MS = 15_000;
/** How often an outbox looks for scores that another tab has left, and repeats failed writes. */
const OUTBOX_SCAN_MS = 10_000;

/**
 * Keeps each score on the device until its outcome is known. `Leaderboard.outbox` opens one.
 *
 * Invariant: a score's key and `Idempotency-Since` are fixed before its first attempt, and never change. `Device` sees to that.
 * So any tab may send any score at any time, and a tab may die at any point: the cluster counts at most one copy.
 * No tab sends a score once it has read that its item is gone, or has become an outcome.
 */
export class Outbox {
  #attempt;
  #onChange;
  /** @type {ItemStore} */
  #store;
  #device;
  #signal;
  /** @type {Map<string, HeldScore>} The scores that are waiting or unknown, by key. */
  #held = new Map();
  #isRunning = false;
  /** @type {HeldScore | undefined} */
  #inFlight;
  /** Ends the pause between two attempts. */
  #pause = new AbortController();

  /**
   * @param {string} prefix Of the names of its items.
   * @param {<T>(target: string, init: { method?: string, headers: Record<string, string>, body?: string },
   *   read: (response: Response) => Promise<T>) => Promise<T>} attempt Sends a request once.
   * @param {OutboxOptions} options
   */
  constructor(prefix, attempt, { onChange, storage, signal }) {
    if (onChange !== undefined && typeof onChange !== "function") throw new TypeError("`onChange` is a function.");
    if (storage !== undefined && typeof storage?.setItem !== "function") throw new TypeError("`storage` needs the methods of `localStorage`.");

    this.#attempt = attempt;
    this.#onChange = onChange;
    this.#store = IS_BROWSER && storage === undefined ? new DatabaseStore(prefix) : new StorageStore(prefix, storage);
    this.#device = new Device(prefix, this.#store);
    this.#signal = signal;
    if (signal?.aborted) return;

    const scans = IS_BROWSER ? setInterval(() => this.#scan().then(() => this.#resumeWrites()), OUTBOX_SCAN_MS) : undefined;
    this.#store.watch?.(() => this.#scan(), signal);
    globalThis.addEventListener?.("online", () => this.retry(), { signal });
    signal?.addEventListener("abort", () => (clearInterval(scans), this.#pause.abort()));
    this.#run();
  }

  /**
   * Begins to store a score, and then sends it. Throws a `RangeError` if the outbox is full.
   * @param {string} board
   * @param {string} player
   * @param {number | bigint} score
   * @param {{ metadata?: unknown, season?: string, seasonRanks?: boolean, allTimeOnly?: boolean, note?: unknown }} [options]
   *   `note` is JSON that stays on the device. The others are those of `submit`.
   * @param {never[]} surplus
   * @returns {string} The score's key.
   */
  add(board, player, score, options = {}, ...surplus) {
    const { metadata, season, seasonRanks, allTimeOnly, note } =
      takeOptions("outbox.add", options, surplus, ["metadata", "season", "seasonRanks", "allTimeOnly", "note"]);
    this.#signal?.throwIfAborted();

    this.#scan();
    // Right after the outbox has opened, the stored scores are not held yet, and so do not count.
    if (this.#held.size >= OUTBOX_SCORES_MAX) throw new RangeError(`The outbox is full, with ${OUTBOX_SCORES_MAX} scores.`);

    // Later than the others, even if the clock is set back.
    const madeAt = Math.max(Date.now(), ...Array.from(this.#held.values(), (held) => held.madeAt + 1));
    const body = { player, score: exactScore(score), metadata, season, season_ranks: seasonRanks, all_time_only: allTimeOnly };
    const item = parseItem(JSON.stringify({ board, body, since: null, madeAt, note }));
    if (!item || isOutcome(item)) throw new TypeError("A score needs the name of a board, and a player's id as a string.");

    const key = randomKey();
    // The write begins first: a `storage` completes it at once, so that the first report can tell.
    this.#device.add(key, item).then(() => this.#reportStorage());
    this.#hold(key, item);
    this.retry();
    this.#run();
    return key;
  }

  /** Makes the next attempt now, without waiting for its time. */
  retry() {
    this.#pause.abort();
  }

  /**
   * Forgets a score that is `unknown` or `waiting`. It may have counted, or may yet: this outbox does not send it again,
   * but another tab does until it can read of the dismissal, which a blocked or full database delays.
   * @param {string} key
   * @param {never[]} surplus
   */
  dismiss(key, ...surplus) {
    if (!isScoreKey(key) || surplus.length > 0) throw new TypeError("`outbox.dismiss` takes only the `key` of a score.");
    this.#held.delete(key);
    this.#device.settle(key, toOutcome("gone"));
  }

  /** Takes up the scores of earlier pages and other tabs, and learns their outcomes. */
  async #scan() {
    await this.#device.read((items, isComplete) => {
      for (const [key, item] of items) this.#takeUp(key, item);

      // A store that fails tells nothing of its scores.
      if (!isComplete) return;
      for (const score of this.#held.values()) {
        // An attempt brings a better answer.
        if (!items.has(score.key) && score !== this.#inFlight) this.#report(score, { state: "gone" });
      }
    });
  }

  async #resumeWrites() {
    await this.#device.resumeWrites();
    this.#reportStorage();
  }

  /**
   * @param {string} key
   * @param {StoredItem} item
   */
  #takeUp(key, item) {
    const score = this.#held.get(key);
    if (isOutcome(item)) {
      if (score && (item.state !== "gone" || score !== this.#inFlight)) this.#report(score, fromOutcome(item));
    } else if (score) {
      score.since ??= item.since;
    } else {
      this.#hold(key, item);
      this.#run();
    }
  }

  /**
   * Holds a score, and reports it.
   * @param {string} key
   * @param {StoredScore} item
   */
  #hold(key, item) {
    /** @type {HeldScore} */
    const score = { ...item, key, triedAt: 0, result: { state: "waiting" } };
    this.#held.set(key, score);
    this.#report(score, score.result);
  }

  /** Sends until no score is waiting. */
  async #run() {
    if (this.#isRunning) return;
    this.#isRunning = true;
    // After the caller, which may be a scan.
    await undefined;
    for (let failures = 0; !this.#signal?.aborted; ) {
      this.#pause = new AbortController();
      // The device may have earlier scores, which go first. But a stalled store must not hold up the others.
      const scan = this.#scan();
      await (this.#store.waitUnlessStalled?.(scan) ?? scan);
      const score = this.#next();
      if (!score || this.#signal?.aborted) break;

      score.triedAt = performance.now();
      this.#inFlight = score;
      const result = await this.#send(score);
      this.#inFlight = undefined;
      if (this.#signal?.aborted || !this.#held.has(score.key)) continue;

      const { state, error } = result;
      if (state === "counted" || state === "refused") this.#device.settle(score.key, toOutcome(state, result));
      for (const it of state === "waiting" ? this.#queueOf(score) : [score]) this.#report(it, result);

      failures = state === "waiting" ? failures + 1 : 0;
      if (failures === 0) continue;

      // Not before an attempt, which would have to wait for the write.
      this.#resumeWrites();
      await sleep(retryAfterMs(error), this.#signal);
      await sleep(backoff(failures, OUTBOX_BACKOFF_MAX_MS), this.#pause.signal);
    }
    this.#isRunning = false;
  }

  /** The queues are served in turn, so that a score that is stuck holds up no other player or board. */
  #next() {
    const firsts = [...this.#held.values()].filter((it) => it === this.#queueOf(it)[0]);
    return firsts.sort((a, b) => a.triedAt - b.triedAt).at(0);
  }

  /**
   * The waiting scores of this player on this board. They go in order, because the operator may be `latest`.
   * @param {HeldScore} score
   */
  #queueOf({ board, body: { player } }) {
    const waiting = [...this.#held.values()].filter((it) => it.result.state === "waiting");
    return waiting.filter((it) => it.board === board && it.body.player === player).sort((a, b) => a.madeAt - b.madeAt);
  }

  /**
   * @param {HeldScore} score
   * @returns {Promise<SendResult>}
   */
  async #send(score) {
    try {
      if (score.since === null) {
        const item = await this.#device.assignIndex(score.key, await this.#fetchIndex());
        if (isOutcome(item)) return fromOutcome(item);
        if (!item || !this.#held.has(score.key)) return { state: "gone" };
        score.since = item.since;
        // The page may have to stay open from now on, and the attempt may take long.
        this.#reportStorage();
      }
    } catch (cause) {
      const error = cause instanceof LeaderboardError ? cause : new LeaderboardError("no_answer", `The storage failed: ${cause}`, { cause });
      return { state: "waiting", error };
    }

    const headers = { "Content-Type": "application/json", "Idempotency-Key": score.key, "Idempotency-Since": String(score.since) };
    return this.#attempt(scoresPath(score.board), { method: "POST", headers, body: JSON.stringify(score.body) }, async (response) => {
      const receipt = parseJson(await response.text());
      if (!Number.isInteger(receipt?.index)) throw unexpected(response);
      return { state: /** @type {const} */ ("counted"), receipt, headers: response.headers };
    }).catch((error) => ({ state: stateAfter(error), error }));
  }

  /** The index comes from the service just before the first attempt, so a score that was made offline is never in doubt. */
  #fetchIndex() {
    // A cluster without a leader gives an index too. So a score from such an outage can end as
    // `unknown` at a much later visit, although it never counted.
    return this.#attempt("/readyz?level=stale", { headers: {} }, async (response) => {
      await response.text();
      const index = parseIndex(response.headers.get("Raft-Index"));
      if (index === undefined || response.headers.get("Raft-Cluster") === "unconfirmed") throw unexpected(response);
      return index;
    });
  }

  /** Reports again the scores whose `isStored` has changed. */
  #reportStorage() {
    for (const score of this.#held.values()) {
      // Without `wasStored`, a report is on its way.
      if (score.wasStored === !this.#device.isStored(score.key)) this.#report(score, score.result);
    }
  }

  /**
   * Takes on the result's state, and tells the caller.
   * @param {HeldScore} held
   * @param {SendResult} result
   */
  #report(held, result) {
    const { key, board, body: { player, score }, madeAt, note } = held;
    held.result = result;
    held.wasStored = undefined;
    const staysHeld = result.state === "waiting" || result.state === "unknown";
    if (!staysHeld) this.#held.delete(key);
    if (this.#signal?.aborted) return;

    // Later, so that the callback can use the outbox, and its exceptions stop no score.
    queueMicrotask(() => {
      // It was dismissed or settled meanwhile.
      if (staysHeld && !this.#held.has(key)) return;

      const isStored = staysHeld && this.#device.isStored(key);
      held.wasStored = isStored;
      this.#onChange?.({ key, board, player, score, madeAt, note, isStored, ...result });
    });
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
