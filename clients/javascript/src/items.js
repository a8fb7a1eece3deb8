// What a device keeps of a score: an item, whose name ends with the score's key, and whose value is JSON.
import { LeaderboardError } from "./errors.js";
import { expandRoute } from "./requests.js";
/** @import { OutboxEntry } from "./outbox.js" */

/** @typedef {Pick<OutboxEntry, "state" | "receipt" | "headers" | "error">} SendResult */
/**
 * @typedef {object} StoredScore
 * @property {string} board
 * @property {{ player: string, score: number }} body The whole body of the request.
 * @property {number | null} since Null until the first attempt.
 * @property {number} madeAt
 * @property {unknown} note
 * @property {true | undefined} [isCopy] The client of 0.3.0 has copied it from an item of 0.2.0 in `localStorage`.
 */
/**
 * @typedef {object} StoredOutcome Takes the place of a score that no tab may send again.
 * @property {"counted" | "refused" | "gone"} state
 * @property {number} settledAt
 * @property {OutboxEntry["receipt"]} [receipt]
 * @property {{ code: string, detail: string } & Partial<Pick<LeaderboardError, "outcome" | "retry" | "status">> | undefined} [error]
 * @property {[string, string][] | undefined} [headers] Of the answer with the receipt or the error.
 */
/** @typedef {StoredScore | StoredOutcome} StoredItem */
/** @typedef {(item: StoredItem | undefined) => StoredItem | undefined} Change Without a result, the item is removed. */
/**
 * @typedef {object} ItemStore The items of one owner on the device, by key. A call that rejects has changed none.
 * @property {(use: (items: Map<string, StoredItem>) => void) => Promise<void>} read Calls `use` as soon as it has them.
 * @property {(key: string, change: Change) => Promise<StoredItem | undefined>} update Calls `change` at its turn, and never after it has rejected.
 * @property {(onOutcome: () => void, signal: AbortSignal | undefined) => void} [watch]
 * @property {() => boolean} [isStalled] Only a store that takes its time has this and the following.
 * @property {(work: Promise<unknown>) => Promise<void>} [waitUnlessStalled]
 * @property {(listener: (event?: Event) => void, signal: AbortSignal) => void} [onStop] Tells when the page runs its last code.
 * @property {(key: string, change: (staged: StoredItem | undefined) => StoredItem) => boolean} [stage] Leaves a write to any tab, at once.
 *   Returns whether that has worked.
 * @property {() => Map<string, StoredItem>} [readStaged] Works even while the other calls fail.
 */

/** A store has neither done a call nor refused it, so it may do it later. */
class StoreBusyError extends Error {}

/**
 * @param {StoredItem | undefined} item
 * @returns {item is StoredOutcome}
 */
function isOutcome(item) {
  return item !== undefined && "state" in item;
}

/**
 * @param {StoredItem | undefined} item
 * @returns {item is StoredScore & { since: null }}
 */
function isUnsent(item) {
  return item !== undefined && !isOutcome(item) && item.since === null;
}

/**
 * Of two items of a score, the one that tells more. A score may count although it was dismissed.
 * @template {StoredItem | undefined} T
 * @param {StoredItem | undefined} stored
 * @param {T} written
 * @returns {StoredItem | T}
 */
function furthest(stored, written) {
  if (!stored || !written) return stored ?? written;
  if (isOutcome(stored) && stored.state !== "gone") return stored;
  if (isOutcome(written)) return written;
  return isUnsent(stored) && !isUnsent(written) ? written : stored;
}

/**
 * @param {StoredOutcome["state"]} state
 * @param {Omit<SendResult, "state">} [result]
 * @returns {StoredOutcome}
 */
function toOutcome(state, { receipt, error, headers = error?.headers } = {}) {
  const detail = error?.message.slice(`${error.code}: `.length) ?? "";
  const plainError = error && { code: error.code, detail, outcome: error.outcome, retry: error.retry, status: error.status };
  return { state, settledAt: Date.now(), receipt, error: plainError, headers: headers && [...headers] };
}

/**
 * @param {StoredOutcome} outcome
 * @returns {SendResult}
 */
function fromOutcome({ state, receipt, error, headers: pairs }) {
  const headers = unlessThrown(() => new Headers(pairs));
  if (error) return { state, error: new LeaderboardError(error.code, error.detail, { ...error, headers }) };
  return receipt ? { state, receipt, headers } : { state };
}

/**
 * @param {string | null | undefined} text
 * @returns {StoredItem | undefined} Nothing if it is damaged beyond use.
 */
function parseItem(text) {
  const item = unlessThrown(() => JSON.parse(text ?? "")) ?? {};
  if (["counted", "refused", "gone"].includes(item.state)) return item;
  const { board, body, since, madeAt, note, isCopy } = item;
  const hasBoard = typeof board === "string" && unlessThrown(() => scoresPath(board));
  if (!hasBoard || typeof body?.player !== "string" || !Number.isSafeInteger(body.score)) return undefined;
  // 0 precedes every attempt.
  const isValid = since === null || (Number.isSafeInteger(since) && since >= 0);
  return { board, body, since: isValid ? since : 0, madeAt: Number.isSafeInteger(madeAt) ? madeAt : 0, note, isCopy };
}

/**
 * @param {string} prefix
 * @param {string} name
 * @returns {string[]} The key in the name, if it is that of an item.
 */
function keyIn(prefix, name) {
  const key = name.slice(prefix.length);
  return name.startsWith(prefix) && isScoreKey(key) ? [key] : [];
}

/** @param {unknown} key */
function isScoreKey(key) {
  return typeof key === "string" && /^[0-9a-f]{32}$/.test(key);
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

export { fromOutcome, furthest, isOutcome, isScoreKey, isUnsent, keyIn, parseItem, scoresPath, StoreBusyError, toOutcome, unlessThrown };
