// The requests of the support page, and the shapes of their answers.

import { ask, askWithKey, expired, makeKey, Problem, untilSettled } from "./service.js";

/**
 * @typedef {{ reason: string, time_ms: number }} Hiding
 * @typedef {{ keep_scores: boolean, reason?: string, time_ms?: number }} Ban
 * @typedef {{ player: string, display_name?: string }} Person
 * @typedef {{ board: string, season: string, state: "open" | "ended" | "sealed", of: number,
 *   seal_at_ms?: number, format: "number" | "time", decimals: number }} Ranking
 * @typedef {{ score: number, rank: number, time_ms?: number, etag: string,
 *   hidden_by: ("player" | "score" | "ban")[], hiding?: Hiding }} Entry
 * @typedef {Ranking & Entry & { metadata?: string }} Score Its metadata is JSON text.
 * @typedef {Person & { banned: boolean, ban?: Ban, hidden: Hiding | null, scores: Score[] }} Profile
 * @typedef {Record<string, string | undefined>} Params
 * @typedef {{ method: string, path: string, body?: string, headers?: Record<string, string> }} Request
 * @typedef {{ key: string, at: number, tries: number, triesInDoubt: number, problem?: Problem,
 *   answer?: { body: any } }} Write
 */

const TRY_MS_MAX = 8000;
const PATIENCE_MS = 15_000; // somebody waits at a dialog
// The first is also the code for a ban or a hiding that is not there.
const OVERTAKEN = ["unknown_player", "season_sealed"];

/** A change that was not made, or may not have been, with a message for people. */
export class Failure extends Error {
  /** @param {string} message */
  constructor(message, code = "") {
    super(message);
    this.code = code;
  }
}

/** A change that met another state than its question showed, so that the question is void. */
export class Overtaken extends Failure {}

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
 * @returns {Promise<Profile>}
 */
export async function readProfile(player) {
  const scores = [];
  for (let cursor; ;) {
    const answer = await ask(route(["players", "-"], { player, cursor })).catch((problem) => {
      if (problem.code !== "unknown_player") throw problem;
    });
    if (!answer) return { player, banned: false, hidden: null, scores: [] };
    const page = JSON.parse(quoteMetadata(answer.text));
    scores.push(...page.scores);
    cursor = cursorOf(page.next);
    if (cursor === undefined) return { ...page, scores };
  }
}

/**
 * Throws if another ban or hiding is in force, which a change would replace or lift unseen. It may be
 * a colleague's, or the moderator's own, whose answer was lost.
 * @param {Ban | Hiding | null | undefined} found As it has just been read.
 * @param {Partial<Ban> | null | undefined} known The one that the question shows, or the one that it
 *   sends: an attempt whose answer was lost may have made it.
 */
export function expectSanction(found, known) {
  if (!found) return;
  const fields = new Map(Object.entries(found));
  if (known && Object.entries(known).every(([name, value]) => fields.get(name) === value)) return;
  throw new Overtaken(`Not done: another decision is in force${found.reason ? `, with the reason “${found.reason}”` : ""}.`);
}

/**
 * Turns each `metadata` into a string of its JSON. A correction sends it back, and parsing would
 * round a 64-bit id in it.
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
 * Makes a function that sends a write until it is settled, and returns its answer or throws a
 * `Failure`. A write whose outcome is unknown keeps its idempotency key when it is sent again.
 * @param {(problem: Problem) => void} retrying
 * @returns {(request: Request) => Promise<any>}
 */
export function writer(retrying) {
  /** @type {Map<string, Write>} */
  const inDoubt = new Map();
  let hasWritten = false; // a change may take several writes
  return async ({ method, path, body, headers }) => {
    const about = JSON.stringify([method, path, body, headers]);
    const write = inDoubt.get(about) ?? { key: makeKey(), at: Date.now(), tries: 0, triesInDoubt: 0 };
    const type = body !== undefined && { "Content-Type": "application/json" };
    const init = { method, body, headers: { ...type, ...headers }, timeout: TRY_MS_MAX, quiet: true };
    const progressed = () => write.problem && retrying(write.problem);
    const state = await untilSettled(write, () => askWithKey(write, path, init), progressed, PATIENCE_MS);
    inDoubt.delete(about);
    hasWritten ||= state === "committed";
    if (state === "committed") return write.answer?.body;
    const { words, code, retry } = write.problem ?? {};
    const extent = hasWritten ? "Only partly done" : "Not done";
    if (state === "refused" && OVERTAKEN.includes(code ?? "")) throw new Overtaken(`${extent}: something has changed meanwhile.`);
    if (state === "refused") throw new Failure(`${extent}. ${words}`, code);
    inDoubt.set(about, write);
    const advice = retry === "never" || expired(write) ? "Cancel, and look whether it was."
      : "To try again is safe: it cannot happen twice.";
    throw new Failure(`It may have been done. ${words} ${advice}`);
  };
}

/** @param {unknown} error A bug is thrown on. */
export function messageOf(error) {
  if (error instanceof Problem) return error.words;
  if (error instanceof Failure) return error.message;
  throw error;
}
