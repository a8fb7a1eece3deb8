// Overwrites scores, each on the condition that its player still has the score that was shown.

import { pathOf } from "./boards.js";
import { reason } from "./reasons.js";
import { askWithKey, makeKey, untilSettled } from "./service.js";
import { scoreText } from "./words.js";

/** @import { RefusedRow } from "./import-dialog.js" */
/** @import { Change, Target } from "./import-preview.js" */
/** @import { Problem } from "./service.js" */

/**
 * @typedef {object} Outcome
 * @property {number} changed
 * @property {RefusedRow[]} refused
 * @property {number} inDoubt
 * @property {Problem | null} problem What has stopped the rest.
 */

// A browser has six connections to a server, and the ranking needs some.
const REQUESTS_AT_ONCE = 4;
const RETRY_MS_MAX = 30_000;

/** The refusals that concern only one row, besides `condition_failed`. */
const OF_ONE_ROW = ["player_banned", "score_out_of_bounds", "invalid_name", "malformed_json", "metadata_too_long", "too_many_players"];

/**
 * @param {Target} target
 * @param {Change[]} changes In the order of the file.
 * @param {AbortSignal} signal Stops it after the writes that are under way.
 * @param {() => void} progressed Called after each change.
 */
export async function overwrite(target, changes, signal, progressed) {
  /** @type {Outcome} */
  const outcome = { changed: 0, refused: [], inDoubt: 0, problem: null };
  // Equal scores go one after another, so that they rank in the order of the file.
  const ties = Map.groupBy(changes, (it) => it.overwritten).values();
  const work = async () => {
    for (const tie of ties) {
      for (const change of tie) {
        if (signal.aborted || outcome.problem !== null) return;
        await setScore(target, change, outcome);
        progressed();
      }
    }
  };
  await Promise.all(Array.from({ length: REQUESTS_AT_ONCE }, work));
  return outcome;
}

/**
 * @param {Target} target
 * @param {Change} change
 * @param {Outcome} outcome
 */
async function setScore({ board, season, rules }, { player, previous, overwritten: score, metadata }, outcome) {
  const path = `${pathOf(board)}/players/-?${new URLSearchParams({ player, season })}`;
  const fields = JSON.stringify({ score, if_score: previous ?? undefined });
  const request = {
    method: "PUT",
    headers: { "Content-Type": "application/json", ...(previous === null && { "If-None-Match": "*" }) },
    // As text, so that its numbers keep their digits.
    body: metadata === undefined ? fields : `${fields.slice(0, -1)},"metadata":${metadata}}`,
  };
  /** @type {{ key: string, at: number, tries: number, triesInDoubt: number, answer?: any, problem?: any }} */
  const write = { key: makeKey(), at: Date.now(), tries: 0, triesInDoubt: 0 };
  const state = await untilSettled(write, () => askWithKey(write, path, request), () => {}, RETRY_MS_MAX);
  const refuse = (/** @type {string} */ why) => outcome.refused.push({ player, score: scoreText(score, rules), reason: why });
  if (state === "committed" && write.answer.body.rank === null) refuse("The board is full of better scores.");
  else if (state === "committed") outcome.changed += 1;
  else if (state === "refused" && write.problem.code === "condition_failed") refuse("The player’s score has changed since it was shown.");
  else if (state === "refused" && OF_ONE_ROW.includes(write.problem.code)) refuse(reason(write.problem));
  else outcome.problem = write.problem;
  if (state === "unknown") outcome.inDoubt += 1;
}
