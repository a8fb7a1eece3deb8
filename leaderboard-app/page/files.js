// The ranking as a file, and scores from a file.

import { ending, pathOf, rules, view } from "./boards.js";
import { reason } from "./reasons.js";
import { ask, askWithKey, download, makeKey, Problem } from "./service.js";
import { $, plural, setData, setText } from "./words.js";

/**
 * @typedef {object} Upload
 * @property {File} file
 * @property {string} board
 * @property {boolean} sums Whether the board adds scores up.
 * @property {{ key: string, triesInDoubt: number }} write
 * @property {() => void} settle
 */

const IMPORT_MS_MAX = 60_000;
const REFUSED_SHOWN = 3; // rows of a file
const OPTION =
  /\b((scale|header_lines|\w+_column)=[\d+]+|decimal_mark=[.,]|(separator|round|gaps|totals)=\w+|times=[hmsf:]+|(list|\w+_column)="[^"\\]*")/g;

/** @type {Map<string, Upload["write"]>} The keys of the files whose import has no definite answer. */
const unanswered = new Map();

export function start() {
  $("export").addEventListener("click", () => tellOf(async () => {
    const season = view.season === "all" ? "" : `&season=${encodeURIComponent(view.season)}`;
    const { body } = await download(`${pathOf(view.board)}/export?format=csv${season}`);
    return `${body.name} has ${plural(body.bytes, "byte", "bytes")}.`;
  }));
  $("import").addEventListener("click", () => $("import-file").click());
  $("import-file").addEventListener("change", () => {
    const [file] = $("import-file").files;
    $("import-file").value = ""; // so that the same file can be chosen again
    importFile(uploadOf(file, view.board), {});
  });
}

/**
 * A chosen file, with the idempotency key for all that follows from this choice. A file that is chosen
 * again before it is answered gets the same key, whatever else was chosen meanwhile.
 * @param {File} file
 * @param {string} board
 * @returns {Upload}
 */
function uploadOf(file, board) {
  const about = JSON.stringify([board, file.name, file.size, file.lastModified]);
  const write = unanswered.get(about) ?? { key: makeKey(), triesInDoubt: 0 };
  unanswered.set(about, write);
  const settle = () => {
    if (unanswered.get(about) === write) unanswered.delete(about);
  };
  return { file, board, sums: rules().operator === "sum", write, settle };
}

/**
 * Sends a file. Nothing counts if it has two readings, or a notice that is not yet accepted. The
 * options that the service names then become buttons.
 * @param {Upload} upload
 * @param {Record<string, string>} options
 */
async function importFile(upload, options, isAccepted = false) {
  if (ending().over) return;
  const { file, board, sums, write, settle } = upload;
  // The page itself asks before it adds to a board that sums.
  const query = sums ? { ...options, add: "true" } : options;
  const path = (more = {}) => `${pathOf(board)}/import?${new URLSearchParams({ ...query, ...more })}`;
  const request = {
    method: "POST",
    body: file,
    headers: { "Content-Type": "application/octet-stream" },
    timeout: IMPORT_MS_MAX,
  };
  /** @type {string | undefined} */
  let namesakes;
  let notice = "";
  // The cluster cannot tell a file from an earlier one, unless this is a retry with its key.
  const mayDouble = sums && write.triesInDoubt === 0;
  const problem = await tellOf(async () => {
    if (!isAccepted) {
      const { body } = await ask(path({ dry_run: true }), request);
      ({ namesakes } = body);
      notice = [namesakes, mayDouble && sumWords(upload, body)].filter(Boolean).join("\n");
      if (notice) return namesakes ? `${notice}\nChoose how to import the file.` : notice;
    }
    const { body } = await askWithKey(write, path(), request);
    settle();
    return importWords(body);
  });
  if (problem?.code === "idempotency_key_expired") {
    settle(); // No try with this key can settle it.
    setText($("file-told"), "The rows of this file may have counted. Look at the ranking before you add it again.");
  } else if (problem !== null && write.triesInDoubt > 0) {
    // The detail speaks only of the last try.
    setText($("file-told"), `${reason(problem)} The rows of this file may have counted. `
      + "Choose the file again before you leave this page: no row will count twice.");
  }
  const question = problem?.code === "unclear_file" ? problem.detail : namesakes ?? "";
  for (const [option] of question.matchAll(OPTION)) {
    const [, name, value] = option.replaceAll('"', "").match(/(\w+)=(.*)/) ?? [];
    const button = offer(`Use ${option}`, () => importFile(upload, { ...options, [name]: value }));
    setData(button, { option });
  }
  if (notice) {
    const words = namesakes ? "Count each name as one player" : "Add the scores";
    offer(words, () => importFile(upload, options, true)).id = "import-anyway";
  }
}

/**
 * Names the board, because the page may show another one by the time of the answer.
 * @param {Upload} upload
 * @param {{ counted: number }} dryRun
 */
function sumWords({ file, board }, { counted }) {
  return `Nothing is added yet. ${file.name} has ${plural(counted, "score", "scores")}, and the board `
    + `“${board}” adds scores up: a row that was in an earlier file would count twice.`;
}

/**
 * Adds a button to what is told of a file.
 * @param {string} textContent
 * @param {() => void} chosen
 */
function offer(textContent, chosen) {
  const button = Object.assign(document.createElement("button"), {
    type: "button", className: "plain", textContent,
  });
  button.addEventListener("click", chosen);
  $("file-told").append(" ", button);
  return button;
}

/** @param {{ counted: number, refused: number, reading: string, rows: { line: number, reason: string }[] }} body */
function importWords(body) {
  const refused = body.rows.slice(0, REFUSED_SHOWN).map((row) => `line ${row.line}: ${row.reason}`);
  const others = body.refused > refused.length ? ["…"] : [];
  const counted = `${plural(body.counted, "score counts", "scores count")}.`;
  const reading = `Read as ${body.reading}.`;
  if (body.refused === 0) return `${counted} ${reading}`;
  return `${counted} ${plural(body.refused, "row was", "rows were")} refused: `
    + `${[...refused, ...others].join("; ")}. ${reading}`;
}

/**
 * Shows what becomes of a file, and returns the problem if there is one.
 * @param {() => Promise<string>} task
 */
async function tellOf(task) {
  setText($("file-told"), "Under way…");
  try {
    setText($("file-told"), await task());
    return null;
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    // Only the service can say what is wrong with the content of a file.
    setText($("file-told"), [400, 413, 415, 422].includes(problem.status) ? problem.words : reason(problem));
    return problem;
  }
}
