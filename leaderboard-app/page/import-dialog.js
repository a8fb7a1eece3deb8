// The dialog of one file, and the parts that several of its steps have.

import { element, fill } from "./dom.js";
import { number, plural, visible } from "./words.js";

/** @import { Child } from "./dom.js" */
/** @typedef {ReturnType<typeof openDialog>} Dialog */
/** @typedef {{ line?: number, player: string, score: string, reason: string }} RefusedRow */

/** The reason of a total ends in advice for the file in which the command line lists refused rows. */
const TOTAL_ADVICE = "; if it is a player, delete this reason";

/** @param {RefusedRow} row */
export const isTotal = (row) => row.reason.includes(TOTAL_ADVICE);

/**
 * Each file has a dialog of its own, so a late answer cannot show in that of another.
 * @param {string} name Of the file.
 */
export function openDialog(name) {
  document.getElementById("import-dialog")?.dispatchEvent(new Event("close"));
  const title = element("h2", { id: "import-title" }, "Scores from ", element("bdi", {}, name));
  const body = element("div", { id: "import-body", tabindex: 0, role: "group", "aria-labelledby": "import-title" });
  const choice = element("div", { class: "choice" });
  const dialog = element("dialog", { id: "import-dialog", "aria-labelledby": "import-title" }, title, body, choice);
  const closing = new AbortController();
  dialog.addEventListener("close", () => {
    dialog.remove();
    closing.abort();
  });
  // The second half of a double click would hit a button of the next step, which nobody has read.
  dialog.addEventListener("click", (event) => {
    if (event.detail > 1 && event.target instanceof HTMLButtonElement) event.stopPropagation();
  }, { capture: true });
  document.body.append(dialog);
  dialog.showModal();
  const close = () => dialog.close();
  return {
    close,
    closed: closing.signal,
    /** @param {string} words */
    closer: (words) => button("import-close", words, close),
    /**
     * @param {"reading" | "question" | "preview" | "writing" | "done" | "failed"} step
     * @param {Child[]} parts
     * @param {Child[]} buttons
     */
    show(step, parts, buttons) {
      dialog.dataset.step = step;
      fill(body, parts);
      fill(choice, buttons);
      body.scrollTop = 0;
      body.focus();
    },
  };
}

/**
 * @param {string} id
 * @param {string} words
 * @param {() => void} pressed
 */
export function button(id, words, pressed) {
  const made = element("button", { type: "button", id }, words);
  made.addEventListener("click", pressed);
  return made;
}

/**
 * @param {string[]} headings
 * @param {HTMLElement[]} rows
 */
export function table(headings, rows) {
  const head = element("tr", {}, ...headings.map((it) => element("th", { scope: "col" }, it)));
  return element("table", {}, element("thead", {}, head), element("tbody", {}, ...rows));
}

/**
 * @param {number} count Of all, also those that the service does not list.
 * @param {RefusedRow[]} rows
 */
export function refusedRows(count, rows, title = `${plural(count, "row does", "rows do")} not count`) {
  if (count === 0) return null;
  const items = rows.map(({ line, player, score, reason }) => element("li", {},
    line !== undefined && `Line ${number(line)}: `,
    element("bdi", {}, visible(player)), " ", element("bdi", {}, score),
    element("small", {}, reason.replace(TOTAL_ADVICE, "").replace(/\.$/, ""))));
  return element("section", { id: "import-refused", class: "warning" },
    element("h3", {}, title),
    element("ul", { tabindex: 0, "aria-label": "Refused rows" }, ...items),
    count > rows.length && element("p", {}, `These are the first ${number(rows.length)}.`));
}

/**
 * The way to take an import back, with all its rows and nothing else.
 * @param {string} board
 * @param {number} [index] Missing if nothing has counted.
 */
export function undoAdvice(board, index) {
  if (index === undefined) return null;
  const options = `--undo ${index} --replace`;
  // A shell must read the name as one word, and the program not as an option. Fish obeys a backslash within quotes.
  const word = /^[\w.:@/+-]+$/.test(board) ? board : `'${board.replace(/['\\]/g, "'\\$&'")}'`;
  const rest = board.startsWith("-") ? `${options} -- ARCHIVE ${word}` : `ARCHIVE ${word} ${options}`;
  return element("section", { id: "import-undo" },
    element("p", {}, `The import is entry ${index}. To take it back, for example before you add a corrected file, `,
      "an administrator runs this, with the continuous backup as ARCHIVE:"),
    element("code", {}, `leaderboard backup restore-board ${rest}`));
}
