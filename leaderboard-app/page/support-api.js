// The requests of the support page, and the shapes of their answers.

import { ask, askWithKey, expired, makeKey, Problem, untilSettled } from "./service.js";

/**
 * @typedef {{ reason: string, time_ms: number }} Hiding
 * @typedef {{ keep_scores: boolean, reason?: string, time_ms?: number }} Ban
 * @typedef {{ player: string, display_name?: string }} Person
 * @typedef {{ board: string, season: string, state: "open" | "ended" | "sealed", of: number,
 *   from_ms?: number, until_ms?: number, seal_at_ms?: number, format: "number" | "time", decimals: number }} Ranking
 * @typedef {{ score: number, rank: number, time_ms?: number, hidden_by: ("player" | "score" | "ban")[],
 *   hiding?: Hiding, would_drop?: Person & { score: number }, etag: string }} Entry
 * @typedef {Ranking & Entry & { metadata?: string }} Score Its metadata is JSON text.
 * @typedef {Person & { banned: boolean, ban?: Ban, hidden: Hiding | null, scores: Score[],
 *   etag?: string, staff_changed_ms?: number, board_changed_ms?: number }} Profile
 * @typedef {Record<string, string | undefined>} Params
 * @typedef {{ method: string, path: string, body?: object, headers?: Record<string, string> }} Request
 * @typedef {{ key: string, at: number, tries: number, triesInDoubt: number, answer?: { headers: Headers }, problem?: Problem }} Write
 */

const TRY_MS_MAX = 8000;
const PATIENCE_MS = 15_000; // somebody waits at a dialog

/** The codes of refusals that mean: the facts are no longer those that the question showed. */
const OVERTAKEN = new Set([
  "condition_failed", "season_sealed", "season_state", "unknown_board", "unknown_player", "unknown_season",
]);

/** The service's details for these codes are advice about headers. */
const KEY_WORDS = new Map([
  ["key_required", "Your key is not valid any more. Sign in again."],
  ["scope_required", "Your key does not allow this."],
]);

/** A change that was not made, or may not have been, with a message for people. */
export class Failure extends Error {
  /** @param {string} message */
  constructor(message, code = "") {
    super(message);
    this.code = code;
  }
}

/** A change that met other facts than its question showed. */
export class Overtaken extends Failure {
  /**
   * @param {string} message
   * @param {boolean} isPartial Whether earlier writes of the change were made.
   */
  constructor(message, isPartial) {
    super(message);
    this.isPartial = isPartial;
  }
}

/**
 * The headers with which the cluster makes a change only on the condition of this tag.
 * @param {string | undefined} etag A node of an older release gives a player none.
 */
export function ifMatch(etag) {
  if (etag === undefined) {
    throw new Failure("Not done. Until all nodes are upgraded, the cluster cannot check that no colleague has changed this player.");
  }
  return { "If-Match": etag };
}

/**
 * A player's tag for the next write of a change that takes several. The previous write was a change
 * by staff, so the old tag fails. A new read could pass over a colleague's change in between.
 * @param {string | undefined} etag That of the previous write. Its number is how far the log was seen.
 * @param {string | null} index That write's log index.
 */
export const tagAfter = (etag, index) => (index === null ? etag : etag?.replace(/^"p-\d+/, `"p-${index}`));

/** @param {Params} params */
export const query = (params) => new URLSearchParams(
  Object.entries(params).flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])),
);

/**
 * A player's id goes into `params`: in the path, a proxy could make another route of it.
 * @param {string[]} segments Those after `/v1`.
 * @param {Params} params
 */
export function route(segments, params = {}) {
  return `/v1/${segments.map(encodeURIComponent).join("/")}?${query(params)}`.replace(/\?$/, "");
}

/**
 * @param {string[]} segments
 * @param {Params} [params]
 */
export const read = async (segments, params) => (await ask(route(segments, params))).body;

/** @param {string | null} next The address of the next page, if there is one. */
export const cursorOf = (next) => new URLSearchParams(next?.split("?")[1]).get("cursor") ?? undefined;

/**
 * Reads all pages, because a ban must name every score that it deletes. An unknown id has an empty
 * profile: it may have had nothing but a ban that was lifted a moment ago.
 * @param {string} player
 * @param {string} [board] Only its scores are needed.
 * @returns {Promise<Profile>}
 */
export async function readProfile(player, board) {
  const pages = [];
  for (let cursor; ;) {
    let answer;
    try {
      answer = await ask(route(["players", "-"], { player, board, cursor }));
    } catch (problem) {
      if (!(problem instanceof Problem)) throw problem;
      if (problem.code === "unknown_player") return { player, banned: false, hidden: null, scores: [] };
      // The board may have been deleted, and a node of an older release lacks the parameter.
      if (board === undefined || !["unknown_board", "unknown_parameter"].includes(problem.code)) throw problem;
      return readProfile(player);
    }
    const page = JSON.parse(quoteMetadata(answer.text));
    pages.push(page);
    cursor = cursorOf(page.next);
    // The first page's tag is older than all rows, so it vouches for nothing that was not read.
    if (cursor === undefined) return { ...pages[0], scores: pages.flatMap((it) => it.scores) };
  }
}

/**
 * Turns each `metadata` into a string of its JSON. Parsing would round a 64-bit id in it.
 * @param {string} json
 */
function quoteMetadata(json) {
  let [quoted, copied, start, depth] = ["", 0, -1, 0];
  for (const { 0: token, index } of json.matchAll(/"(?:[^"\\]|\\.)*":?|[[\]{},]/g)) {
    if (start < 0) {
      if (token === '"metadata":') start = index + token.length;
    } else if (depth === 0 && ",}".includes(token)) {
      quoted += json.slice(copied, start) + JSON.stringify(json.slice(start, index));
      [copied, start] = [index, -1];
    } else {
      depth += Number("[{".includes(token)) - Number("]}".includes(token));
    }
  }
  return quoted + json.slice(copied);
}

/**
 * Makes a function that sends a write until it is settled, and throws a `Failure` unless it is made.
 * When a change is tried again, a write that was made is left out, and one whose outcome is unknown
 * keeps its idempotency key.
 * @param {(problem: Problem) => void} retrying
 * @returns {(request: Request) => Promise<string | null>} That returns the log index of the write.
 */
export function writer(retrying) {
  /** @type {Map<string, Write>} */
  const inDoubt = new Map();
  /** @type {Map<string, string | null>} A change may take several writes. */
  const made = new Map();
  return async ({ method, path, body, headers }) => {
    const about = JSON.stringify([method, path, body, headers]);
    if (made.has(about)) return made.get(about) ?? null;
    const write = inDoubt.get(about) ?? { key: makeKey(), at: Date.now(), tries: 0, triesInDoubt: 0 };
    const type = body !== undefined && { "Content-Type": "application/json" };
    const init = { method, body: JSON.stringify(body), headers: { ...type, ...headers }, timeout: TRY_MS_MAX, quiet: true };
    const progressed = () => write.problem && retrying(write.problem);
    const state = await untilSettled(write, () => askWithKey(write, path, init), progressed, PATIENCE_MS);
    inDoubt.delete(about);
    if (state === "committed") {
      const index = write.answer?.headers.get("Raft-Index") ?? null;
      made.set(about, index);
      return index;
    }
    const hasWritten = made.size > 0;
    const { code = "", retry } = write.problem ?? {};
    const [words, extent] = [messageOf(write.problem), hasWritten ? "Only partly done" : "Not done"];
    if (state === "refused" && OVERTAKEN.has(code)) {
      const why = code === "season_sealed" ? "a season has been sealed" : "something has changed";
      throw new Overtaken(`${extent}: ${why} meanwhile.`, hasWritten);
    }
    if (state === "refused") throw new Failure(`${extent}. ${words}`, code);
    inDoubt.set(about, write);
    const advice = retry === "never" || expired(write) ? "Cancel, and look whether it was."
      : "To try again is safe: it cannot happen twice.";
    throw new Failure(`It may have been done. ${words} ${advice}`);
  };
}

/** @param {unknown} error A bug is thrown on. */
export function messageOf(error) {
  if (error instanceof Problem && error.code === "score_out_of_bounds") return error.detail;
  if (error instanceof Problem) return KEY_WORDS.get(error.code) ?? error.words;
  if (error instanceof Failure) return error.message;
  throw error;
}
