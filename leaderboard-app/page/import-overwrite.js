// Overwrites scores in lists, each score on the condition that its player still has the one that was shown.
// The lists share an `Import-Id`, so the history has one line for them, and one index undoes them all.

import { pathOf } from "./boards.js";
import { askWithKey, makeKey, untilSettled } from "./service.js";
import { scoreText } from "./words.js";

/** @import { RefusedRow } from "./import-dialog.js" */
/** @import { Change, Target } from "./import-preview.js" */
/** @import { Problem } from "./service.js" */

/**
 * @typedef {object} Outcome
 * @property {number} changed
 * @property {number} [index] Of the first list that has changed a score.
 * @property {RefusedRow[]} refused
 * @property {number} inDoubt
 * @property {Problem | null} problem What has stopped the rest.
 */

/** @typedef {{ index: number, changed: number, refused: { position: number, error: { code: string, detail: string } }[] }} ListResult */

const LIST_SCORES_MAX = 1000;
const LIST_BYTES_MAX = 512 << 10; // half of what a request may have
const TRY_MS_MAX = 10_000;
const RETRY_MS_MAX = 30_000;

/**
 * @param {Target} target
 * @param {Change[]} changes In the order of the file, in which equal scores will rank.
 * @param {AbortSignal} signal Stops it after the list that is under way.
 * @param {(count: number) => void} progressed Called after each list, with its length.
 */
export async function overwrite({ board, season, rules }, changes, signal, progressed) {
  /** @type {Outcome} */
  const outcome = { changed: 0, refused: [], inDoubt: 0, problem: null };
  const path = `${pathOf(board)}/scores:overwrite?${new URLSearchParams({ season })}`;
  const importId = makeKey();
  for (const list of lists(changes)) {
    if (signal.aborted) break;

    const headers = { "Content-Type": "application/json", "Import-Id": importId, "Import-Offset": String(outcome.changed) };
    const request = { method: "POST", headers, body: `{"scores":[${list.map(itemOf).join()}]}`, timeout: TRY_MS_MAX };
    /** @type {{ key: string, at: number, tries: number, triesInDoubt: number, answer?: any, problem?: any }} */
    const write = { key: makeKey(), at: Date.now(), tries: 0, triesInDoubt: 0 };
    const state = await untilSettled(write, () => askWithKey(write, path, request), () => {}, RETRY_MS_MAX);
    if (state !== "committed") return { ...outcome, problem: write.problem, inDoubt: state === "unknown" ? list.length : 0 };

    /** @type {ListResult} */
    const { index, changed, refused } = write.answer.body;
    outcome.changed += changed;
    if (changed > 0) outcome.index ??= index;
    for (const { position, error } of refused) {
      const { player, overwritten } = list[position];
      const reason = error.code === "condition_failed" ? "The player’s score has changed since it was shown." : error.detail;
      outcome.refused.push({ player, score: scoreText(overwritten, rules), reason });
    }
    progressed(list.length);
  }
  return outcome;
}

/** @param {Change[]} changes */
function* lists(changes) {
  const encoder = new TextEncoder();
  let start = 0;
  let bytes = 0;
  for (const [at, change] of changes.entries()) {
    bytes += encoder.encode(itemOf(change)).length;
    const end = at + 1;
    if (end - start === LIST_SCORES_MAX || bytes >= LIST_BYTES_MAX || end === changes.length) {
      yield changes.slice(start, end);
      start = end;
      bytes = 0;
    }
  }
}

/** @param {Change} change Its metadata goes as text, so that its numbers keep their digits. */
function itemOf({ player, previous, overwritten: score, metadata }) {
  const fields = JSON.stringify({ player, score, if_score: previous ?? undefined });
  return metadata === undefined ? fields : `${fields.slice(0, -1)},"metadata":${metadata}}`;
}
