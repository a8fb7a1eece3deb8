// The receipts of the scores that were added on this device. The client's outbox keeps and sends
// the scores; this module shows what it reports.

import { rules, view } from "./boards.js";
import { credentials, missed, tokenPlayer } from "./key.js";
import { Leaderboard } from "./leaderboard.js";
import { TOP } from "./ranking.js";
import { reason } from "./reasons.js";
import { SERVICE_URL } from "./service.js";
import { drawId } from "./status.js";
import {
  $, fromTemplate, known, node, number, points, scoreText, setData, setText, signed, visible,
} from "./words.js";

/** @import { Outbox, OutboxEntry } from "./leaderboard.js" */
/** @typedef {{ name: string, operator: string, order: string, format: string, decimals: number, season?: string }} Note */
/**
 * A score is `paused` while no outbox of its owner is open.
 * @typedef {Omit<OutboxEntry, "note" | "state"> & { state: OutboxEntry["state"] | "paused", note: Note,
 *   holder: Outbox, item: HTMLElement, changedAt: number }} Score
 */

const COUNTED_MAX = 3; // receipts of other scores stay until they are dismissed
const SHOWN_WITHIN_MS = 5000; // a score that counts is in the ranking by then
const DECIMALS_MAX = 15;
/** The `data-state` of a receipt. */
const STATES = {
  waiting: "pending", counted: "committed", refused: "refused", unknown: "unknown", gone: "unknown", paused: "unknown",
};
const LOOK_FIRST = "Look at the ranking before you add it again.";

/** @type {Map<string, Score>} By key. */
const scores = new Map();
/** @type {Outbox | undefined} */
let outbox;
/** @type {Set<string>} The keys of the scores that were made under the present credential. */
const added = new Set();
let closing = new AbortController();
/** @type {(counted?: Score) => void} */
let onChange = () => {};

/** @param {typeof onChange} changed Runs whenever a receipt changes, with its score if that has counted. */
export function start(changed) {
  onChange = changed;
}

/** Begins to send, also what earlier visits have left. Only for a visitor who may add scores. */
export function open() {
  if (outbox !== undefined) return outbox;
  const token = credentials().Authorization?.replace("Bearer ", "");
  // The service keeps idempotency keys apart for each token's player, and together for all API keys.
  // So a score counts once only among the credentials of one owner. An outbox never changes its credential.
  // The service has sent this page over the same scheme, so plaintext is its operator's choice.
  const opened = new Leaderboard(SERVICE_URL, { token, allowPlaintext: true })
    .outbox(tokenPlayer(), { onChange: (entry) => update(entry, opened), signal: closing.signal });
  outbox = opened;
  return opened;
}

/** Stops sending with the previous key. The scores stay for their owner. */
export function close() {
  closing.abort();
  added.clear();
  [outbox, closing] = [undefined, new AbortController()];
  for (const score of scores.values()) if (score.state === "waiting") show({ ...score, state: "paused" });
}

/** The service is back: no score should sit out its pause. */
export const wake = () => outbox?.retry();

/**
 * Tells whether there was room for the score.
 * @param {string} board
 * @param {string} player
 * @param {number} score
 * @param {{ season?: string, metadata?: unknown, note: Note }} options
 */
export function add(board, player, score, options) {
  const note = { ...options.note, season: options.season ?? "all" };
  try {
    added.add(open().add(board, player, score, { ...options, note }));
    return true;
  } catch (error) {
    if (error instanceof RangeError) return false;
    throw error;
  }
}

const oldestFirst = () => [...scores.values()].sort((a, b) => a.madeAt - b.madeAt);

/**
 * What waits on the board that is looked at, by player. A score that counts waits until the ranking
 * as of its index is on the page.
 * @param {number} index Of the ranking on the page.
 */
export function waiting(index) {
  /** @param {Score} score Who has no room on the page will not be seen there. */
  const isUnseen = ({ receipt, changedAt }) => receipt !== undefined && receipt.index > index
    && (receipt.rank ?? Infinity) < view.from + TOP && Date.now() - changedAt < SHOWN_WITHIN_MS;
  /** @type {Map<string, { name: string, score: number, words: string, note: string }>} */
  const waits = new Map();
  for (const it of oldestFirst()) {
    if (it.board !== view.board || !(it.state === "waiting" || isUnseen(it))) continue;
    const score = it.score + (rules().operator === "sum" ? waits.get(it.player)?.score ?? 0 : 0);
    const words = written(score, rules());
    // The ranking can show a score before its receipt comes, and the page cannot tell whether it does.
    const note = rules().operator === "sum" ? `unconfirmed: may include ${words}` : `${words} unconfirmed`;
    waits.set(it.player, { name: it.note.name, score, words, note });
  }
  return waits;
}

/** @type {(score: number, style: Note) => string} */
const written = (score, style) => (style.operator === "sum" ? signed : scoreText)(score, style);

/**
 * @param {OutboxEntry} entry
 * @param {Outbox} holder
 */
function update(entry, holder) {
  const item = scores.get(entry.key)?.item ?? makeItem(entry.key);
  const score = { ...entry, note: noteOf(entry), holder, item, changedAt: Date.now() };
  const { state, error } = entry;
  missed(error?.code);
  // If it waited, the next visitor with more rights would send it unasked. But an earlier credential
  // may have had the right, so its scores stay.
  const isForbidden = state === "waiting" && error?.status === 403 && error.code !== "unexpected_response";
  if (isForbidden && added.has(entry.key)) stop(score);
  else show(score);
}

/** @param {Score} score No tab sends it again. */
function stop(score) {
  score.holder.dismiss(score.key);
  show({ ...score, state: "gone" });
}

/** @type {(score: Score) => boolean} */
const mayBeSent = ({ state }) => state === "waiting" || state === "paused";

/** @param {Score} score */
function show(score) {
  scores.set(score.key, score);
  draw(score);
  if (score.state !== "waiting") {
    setText($("announce"), `${score.note.name} ${written(score.score, score.note)}: ${outcomeOf(score).line}`);
  }
  arrange();
  onChange(score.state === "counted" ? score : undefined);
}

/**
 * The note comes from the storage, where it may have been damaged.
 * @param {OutboxEntry} entry
 * @returns {Note}
 */
function noteOf({ note, player }) {
  const isWhole = typeof note?.name === "string" && Number.isInteger(note.decimals)
    && note.decimals >= 0 && note.decimals <= DECIMALS_MAX;
  return isWhole ? note : { name: player, operator: "", order: "desc", format: "number", decimals: 0 };
}

/** @param {string} key */
function makeItem(key) {
  const item = fromTemplate("receipt-template");
  item.querySelector(".receipt-head").after(Object.assign(document.createElement("p"), { className: "receipt-place" }));
  item.querySelector(".dismiss").addEventListener("click", () => {
    const score = /** @type {Score} */ (scores.get(key));
    if (mayBeSent(score)) return stop({ ...score, error: undefined });
    score.holder.dismiss(key);
    remove(key);
    $("new-score").focus();
    arrange();
    onChange();
  });
  return item;
}

/** @param {string} key */
function remove(key) {
  scores.get(key)?.item.remove();
  scores.delete(key);
}

/** Puts the newest receipt first, and drops the oldest of those that have counted. */
function arrange() {
  const counted = [...scores.values()].filter((it) => it.state === "counted");
  for (const { key } of counted.sort((a, b) => a.changedAt - b.changedAt).slice(0, -COUNTED_MAX)) remove(key);
  const list = $("receipts");
  oldestFirst().reverse().forEach(({ item }, at) => {
    if (at === 0) item.id = "receipt";
    else item.removeAttribute("id");
    if (list.children[at] !== item) list.insertBefore(item, list.children[at] ?? null);
  });
}

/** @param {Score} score */
function draw(score) {
  const { item, state, player, note, receipt, headers, error } = score;
  const part = (/** @type {string} */ name) => /** @type {HTMLElement} */ (item.querySelector(`.${name}`));
  const { line, advice = "" } = outcomeOf(score);
  setData(item, { state: STATES[state], player });
  setText(part("name"), note.name);
  setText(part("delta"), written(score.score, note));
  setText(part("receipt-place"), placeOf(score));
  setText(part("receipt-line"), line);
  setText(part("receipt-advice"), advice);
  part("dismiss").hidden = state === "counted" || (state === "waiting" && error === undefined);
  setText(part("dismiss"), mayBeSent(score) ? "Stop sending" : "Dismiss");
  drawId(part("request"), state === "waiting" ? "" : error?.headers?.get("X-Request-Id"));
  if (receipt === undefined) return;
  const { index, term, rank } = receipt;
  const [by, leader] = [headers?.get("Raft-Node"), headers?.get("Raft-Leader")];
  const replayed = headers?.get("Idempotency-Replayed") === "true";
  setData(item, { total: receipt.score, rank, index, term, by, leader, replayed });
  const proof = [`entry ${number(index)}`, `term ${number(term)}`];
  if (known(by)) proof.push(`told by ${node(by)}`);
  if (replayed) proof.push("an earlier try had counted, this one did not");
  setText(part("receipt-proof"), proof.join(" · "));
}

/**
 * The ranking that a receipt is about, which may not be the one on the page.
 * @param {Score} score
 */
function placeOf({ board, note: { season } }) {
  const named = `Board “${visible(board)}”`;
  if (typeof season !== "string") return named;
  return `${named}, ${season === "all" ? "all time" : `season ${visible(season)}`}`;
}

/**
 * Words the state, which covers all tries. The error only adds why.
 * @param {Score} score
 * @returns {{ line: string, advice?: string }}
 */
function outcomeOf({ state, score, note, receipt, error, isStored }) {
  if (receipt !== undefined) {
    const place = receipt.rank === null ? "no room on the board" : `rank ${number(receipt.rank)}`;
    const stays = note.operator !== "sum" && !receipt.improved && score !== receipt.score;
    return { line: `${points(receipt.score, note)}${stays ? " (the earlier score stays)" : ""}, ${place}` };
  }
  if (state === "unknown") return { line: "It may have counted, but the service can no longer tell.", advice: LOOK_FIRST };
  if (state === "gone" && error === undefined) return { line: "It is not sent again, but it may have counted.", advice: LOOK_FIRST };
  if (state === "gone" && error !== undefined) {
    return { line: `Refused. ${reason(error)}`, advice: "It is not sent again. If there was an earlier try, that may have counted." };
  }
  if (state === "paused") {
    const advice = isStored ? "It is sent again when you sign in as before." : `It is not stored on this device. ${LOOK_FIRST}`;
    return { line: "Not confirmed. It may have counted.", advice };
  }
  if (error === undefined) return { line: "Saving…" };
  if (state === "refused") return { line: `Not counted. ${reason(error)}` };
  return {
    line: `Not confirmed yet. ${reason(error)}`,
    advice: `${isStored ? "It stays on this device" : "Keep this page open"}, and is sent again. `
      + "It may have counted already, and cannot count twice.",
  };
}
