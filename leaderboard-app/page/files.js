// The ranking as a file, and scores from a file: the steps from its choice to its outcome. The import-*.js
// draw them.

import { pathOf, view } from "./boards.js";
import { byId, element } from "./dom.js";
import { button, openDialog, refusedRows, undoAdvice } from "./import-dialog.js";
import { overwrite } from "./import-overwrite.js";
import { corrections, drawPreview, rankingName } from "./import-preview.js";
import { drawQuestions, otherReading } from "./import-questions.js";
import { askFor, missed, wouldHelp } from "./key.js";
import { reason } from "./reasons.js";
import { ask, askWithKey, download, makeKey, Problem } from "./service.js";
import { number, plural, setText } from "./words.js";

/** @import { Dialog } from "./import-dialog.js" */
/** @import { DryRun, Target } from "./import-preview.js" */
/** @import { Options } from "./import-questions.js" */

/**
 * @typedef {object} Upload
 * @property {Blob} file A copy, so that what counts is what was shown.
 * @property {string} name
 * @property {string} id The same file has the same one when it is chosen again for the same board.
 * @property {{ board: string, season: string }} view
 * @property {Dialog} dialog
 */

/** @typedef {{ key: string, since?: number, triesInDoubt: number, query: Options, target: Target }} Addition */

const IMPORT_MS_MAX = 60_000;
const FILE_BYTES_MAX = 1 << 20;

/** @type {Map<string, Addition>} By the id of the upload: those that have no definite answer. */
const unanswered = new Map();

/** @type {{ upload: Upload, answers: Options[] } | null} The file whose preview has sent the visitor to sign in. */
let interrupted = null;

export function start() {
  byId("export").addEventListener("click", exportRanking);
  const field = /** @type {HTMLInputElement} */ (byId("import-file"));
  byId("import").addEventListener("click", () => field.click());
  field.addEventListener("change", () => {
    const file = field.files?.[0];
    field.value = ""; // so that the same file can be chosen again
    if (file) importFile(file);
  });
}

/** @param {string} words They stay when the dialog is closed. */
const tell = (words) => setText(byId("file-told"), words);

async function exportRanking() {
  tell("Under way…");
  const season = view.season === "all" ? "" : `&season=${encodeURIComponent(view.season)}`;
  const saved = await download(`${pathOf(view.board)}/export?format=csv${season}`).catch(asProblem);
  tell(saved instanceof Problem ? reason(saved) : `${saved.body.name} has ${plural(saved.body.bytes, "byte", "bytes")}.`);
}

/** @param {unknown} error */
function asProblem(error) {
  if (error instanceof Problem) return error;
  throw error;
}

/** @param {File} chosen */
async function importFile(chosen) {
  const { name, size, lastModified } = chosen;
  const [dialog, id] = [openDialog(name), JSON.stringify([view.board, name, size, lastModified])];
  const shown = { board: view.board, season: view.season };
  interrupted = null;
  tell("");
  const file = await copyOf(chosen);
  if (typeof file === "string") return dialog.show("failed", [element("p", {}, file)], [dialog.closer("Close")]);
  const [upload, earlier] = [{ file, name, id, view: shown, dialog }, unanswered.get(id)];
  // A preview would show its own rows as earlier scores.
  await (earlier ? add(upload, earlier) : preview(upload, [{}]));
}

/**
 * The content of a file, or why the page cannot take it.
 * @param {File} file
 */
async function copyOf(file) {
  if (file.size > FILE_BYTES_MAX) {
    return "The file is larger than 1 MB. Split it, or give it to the command “leaderboard import”.";
  }
  const copy = await file.arrayBuffer().then((bytes) => new Blob([bytes]), () => null);
  if (copy === null) return "The file cannot be opened. Choose it again.";
  const text = await copy.text();
  if (text.startsWith("PK\u0003\u0004")) return "This is a workbook or an archive. Save the scores as CSV, and choose that file.";
  return text.trim() === "" ? "The file is empty." : copy;
}

/**
 * @param {Upload} upload
 * @param {Options} query
 * @returns {[string, { headers: Record<string, string>, timeout: number }]}
 */
function requestOf({ file, view: { board } }, query) {
  const request = { method: "POST", body: file, headers: { "Content-Type": "application/octet-stream" }, timeout: IMPORT_MS_MAX };
  return [`${pathOf(board)}/import?${new URLSearchParams(query)}`, request];
}

/**
 * The ranking that the page showed, as it is now.
 * @param {Upload["view"]} shown
 * @returns {Promise<Target>}
 */
async function fetchTarget({ board, season }) {
  const [path, query] = [pathOf(board), new URLSearchParams({ n: "1", season })];
  const [rules, list, top, review] = await Promise.all([
    ask(path), ask(`${path}/seasons`), ask(`${path}/top?${query}`),
    // No route tells the scope of a key. This one needs that of a correction.
    ask(`${path}/review?${query}`, { quiet: true }).catch(asProblem),
  ]);
  if (review instanceof Problem && !wouldHelp(review.code)) throw review;
  const [{ seasons }, { season: name, of }] = [list.body, top.body];
  return { board, season: name, of, rules: rules.body, seasons, mayCorrect: !(review instanceof Problem) };
}

/**
 * Has the service read the file, and compare it with the ranking.
 * @param {Upload} upload
 * @param {Target} target
 * @param {Options} options
 */
async function dryRun(upload, { season }, options) {
  /** @param {Options} query */
  const send = async (query) => {
    const { body } = await ask(...requestOf(upload, { ...query, dry_run: "true", changes: "true" }));
    return { query, found: /** @type {DryRun} */ (body) };
  };
  const query = season === "all" ? options : { ...options, season };
  // Without `add`, the rows count only if a board that sums is still as empty as it was shown.
  return send(query).catch((error) => {
    if (asProblem(error).code !== "board_not_empty") throw error;
    return send({ ...query, add: "true" });
  });
}

/**
 * Shows a question about the file, or what it would change. Nothing counts.
 * @param {Upload} upload
 * @param {Options[]} answers The options after each answer so far.
 */
async function preview(upload, answers, notice = "") {
  const { dialog, file } = upload;
  const options = answers[answers.length - 1];
  tell(notice);
  dialog.show("reading", [element("p", {}, "Reading the file…")], [dialog.closer("Cancel")]);
  const target = await fetchTarget(upload.view).catch(asProblem);
  const again = button("import-retry", "Try again", () => preview(upload, answers));
  if (target instanceof Problem) return fail(upload, `${reason(target)} Nothing was added.`, target.transient && again);
  const read = await dryRun(upload, target, options).catch(asProblem);
  /** @param {Options} more */
  const answer = (more) => preview(upload, [...answers, { ...options, ...more }]);
  const asking = { rules: target.rules, bytes: await file.arrayBuffer(), answer };
  const other = otherReading(options, (all) => preview(upload, [...answers, all]));
  const leave = [
    answers.length > 1 && button("import-back", "Back", () => preview(upload, answers.slice(0, -1))),
    dialog.closer("Cancel"),
  ];
  if (read instanceof Problem) {
    if (!["unclear_file", "wrong_type"].includes(read.code)) return fail(upload, `${reason(read)} Nothing was added.`, read.transient && again);
    const questions = drawQuestions(read.detail, asking);
    other.open = !questions.some((question) => question.querySelector("button"));
    return dialog.show("question", [element("p", { class: "sub" }, "Nothing counts yet."), ...questions, other], leave);
  }
  const { query, found } = read;
  const { parts, offers } = drawPreview(found, target, asking, other);
  const { idempotency_key: ownKey, counted_key: countedKey = "", counted_index: countedIndex = 0 } = found.changes;
  // With the file's own key, it counts once, also from another tab. A node of an older release offers none.
  const addOnce = () => add(upload, { key: ownKey ?? makeKey(), triesInDoubt: 0, query, target }, answers);
  // The earlier import is a try in doubt: if the cluster has dropped the key of a part since, it must refuse.
  const complete = () => add(upload, { key: countedKey, since: countedIndex - 1, triesInDoubt: 1, query, target }, answers);
  dialog.show("preview", [notice && element("p", { class: "warning" }, notice), ...parts], [
    ...leave,
    offers.add && button("import-add", "Add", addOnce),
    offers.complete && button("import-complete", "Complete it", complete),
    offers.countAgain && button("import-again", "Count it again", addOnce),
    offers.signIn && button("import-sign", "Sign in to overwrite", () => signIn(upload, answers)),
    offers.overwrite && button("import-overwrite", "Overwrite", () => correct(upload, target, found, answers)),
  ]);
}

/**
 * The form for the key lies behind the dialog, so that closes until `resume`.
 * @param {Upload} upload
 * @param {Options[]} answers
 */
function signIn(upload, answers) {
  upload.dialog.close();
  interrupted = { upload, answers };
  tell(`${upload.name} opens again when you have signed in with an administrator’s key.`);
  missed("scope_required");
  askFor("scope_required");
}

/** Somebody has signed in: shows the file again that waits for that, as it was read. */
export function resume() {
  if (interrupted === null) return;
  const { upload, answers } = interrupted;
  interrupted = null;
  preview({ ...upload, dialog: openDialog(upload.name) }, answers);
}

/**
 * @param {Upload} upload
 * @param {Addition} addition
 * @param {Options[]} answers
 */
async function add(upload, addition, answers = [{}]) {
  const { dialog, id } = upload;
  dialog.show("writing", [element("p", {}, "Adding the scores…")], []);
  unanswered.set(id, addition);
  const answer = await askWithKey(addition, ...requestOf(upload, addition.query)).catch(asProblem);
  if (!(answer instanceof Problem)) {
    unanswered.delete(id);
    const { counted, unchanged, refused, rows, index } = answer.body;
    const idle = unchanged > 0 ? ` ${number(unchanged)} of them changed nothing in ${rankingName(addition.target)}.` : "";
    const left = refused > 0 ? ` ${plural(refused, "row was", "rows were")} refused.` : "";
    return finish(upload, `${plural(counted, "row has", "rows have")} counted.${idle}${left}`, index, refusedRows(refused, rows));
  }
  // A refusal under the key holds for the earlier tries too.
  if (answer.recorded && answer.outcome === "not_applied") addition.triesInDoubt = 0;
  // No try with an expired key can settle it.
  if (addition.triesInDoubt === 0 || answer.code === "idempotency_key_expired") unanswered.delete(id);
  const again = button("import-retry", "Try again", () => add(upload, addition, answers));
  const doubt = "The rows of this file may have counted.";
  if (unanswered.has(id)) {
    return fail(upload, `${reason(answer)} ${doubt} Try again, or choose the file again before you leave this page: no row will count twice.`, again);
  }
  if (addition.triesInDoubt > 0) return fail(upload, `${doubt} Look at the ranking before you add it again.`);
  const hasChanged = ["board_not_empty", "season_over", "unclear_file"].includes(answer.code);
  if (hasChanged) return preview(upload, answers, "Nothing was added, because the board has changed since the preview.");
  fail(upload, `${reason(answer)} Nothing was added.`, button("import-retry", "Try again", () => preview(upload, answers)));
}

/**
 * @param {Upload} upload
 * @param {Target} target
 * @param {DryRun} found
 * @param {Options[]} answers
 */
async function correct(upload, target, found, answers) {
  const { dialog } = upload;
  const [changes, stop] = [corrections(found), new AbortController()];
  const bar = element("progress", { max: changes.length, value: 0, "aria-label": "Scores that are done" });
  dialog.show("writing", [element("p", {}, "Overwriting the scores…"), bar], [button("import-stop", "Stop", () => stop.abort())]);
  const signal = AbortSignal.any([stop.signal, dialog.closed]);
  const { changed, index, refused, inDoubt, problem } = await overwrite(target, changes, signal, (count) => { bar.value += count; });
  const equal = found.changes.players.filter((it) => it.previous !== null && it.overwritten === it.previous).length;
  const leftOut = found.changes.players.filter((it) => it.overwritten === null).length;
  const left = changes.length - changed - refused.length - inDoubt;
  const words = [
    problem && reason(problem),
    `${plural(changed, "score was", "scores were")} overwritten in ${rankingName(target)}.`,
    equal > 0 && `${plural(equal, "was", "were")} right already.`,
    refused.length > 0 && `${plural(refused.length, "change was", "changes were")} refused.`,
    leftOut > 0 && `${plural(leftOut, "player was", "players were")} left out, as shown.`,
    inDoubt > 0 && `${number(inDoubt)} may have been overwritten.`,
    left > 0 && `${plural(left, "is", "are")} still to do.`,
  ].filter(Boolean).join(" ");
  const again = changed < changes.length && button("import-retry", "Compare again", () => preview(upload, answers));
  // Not the refused rows of the preview: the limits of a submission don't apply to a correction.
  finish(upload, words, index, refusedRows(refused.length, refused), again);
}

/**
 * @param {Upload} upload
 * @param {string} words
 * @param {number | undefined} index The one that undoes what has counted.
 * @param {HTMLElement | null} refusals
 * @param {HTMLElement | false} [again]
 */
function finish({ dialog, name, view: { board } }, words, index, refusals, again) {
  tell(`${name}: ${words}${index === undefined ? "" : ` The import is entry ${index}.`}`);
  dialog.show("done", [element("p", { id: "import-outcome" }, words), refusals, undoAdvice(board, index)], [again, dialog.closer("Close")]);
}

/**
 * @param {Upload} upload
 * @param {string} words
 * @param {HTMLElement | false} [again]
 */
function fail({ dialog, name }, words, again) {
  tell(`${name}: ${words}`);
  dialog.show("failed", [element("p", { id: "import-outcome" }, words)], [dialog.closer("Close"), again]);
}
