// What a file would change in a ranking if it were added, and if it overwrote the scores.
//
// Overwriting is offered if a player of the ranking has another score than in the file, and all
// rows can be read.

import { element, paragraph } from "./dom.js";
import { button, isTotal, refusedRows, table, undoAdvice } from "./import-dialog.js";
import { drawQuestions } from "./import-questions.js";
import { number, plural, scoreText, visible } from "./words.js";

/** @import { RefusedRow } from "./import-dialog.js" */
/** @import { Asking } from "./import-questions.js" */

/**
 * @typedef {object} Target A ranking.
 * @property {string} board
 * @property {string} season Its own name, or `all`.
 * @property {number} of The number of its players.
 * @property {{ operator: string, capacity: number | null, format: string, decimals: number }} rules
 * @property {{ season: string, open: boolean, seal?: unknown }[]} seasons Those of the board.
 * @property {boolean} mayCorrect Whether the key allows that.
 */

/**
 * @typedef {object} Change
 * @property {string} player
 * @property {string} [display_name]
 * @property {string} [namesake]
 * @property {number | null} previous
 * @property {number} [time_ms]
 * @property {number | null} added
 * @property {number | null} overwritten
 * @property {string} [metadata] JSON.
 */

/**
 * @typedef {object} DryRun
 * @property {number} counted
 * @property {number} refused
 * @property {RefusedRow[]} rows
 * @property {number} players
 * @property {string} reading
 * @property {string} [namesakes]
 * @property {{ players: Change[], more: boolean, unchanged: number, unreadable: number,
 *   absent?: { count: number, first: string[] }, idempotency_key?: string, counted_index?: number, counted_key?: string }} changes
 */

/** @type {Record<string, string>} By the board's operator. */
const ADDING = {
  sum: "puts each row on top of its player’s score, also a row that was in an earlier file",
  best: "keeps each player’s better score",
  max: "keeps each player’s higher score",
  min: "keeps each player’s lower score",
  first: "keeps each player’s first score",
  latest: "keeps each player’s last score",
};

const PART_ROWS = 1000;

const moment = new Intl.DateTimeFormat("en", { dateStyle: "medium", timeStyle: "short" });

/** @param {Target} target */
export const rankingName = ({ season }) => (season === "all" ? "the ranking of all time" : `the season ${visible(season)}`);

/** @param {Change} change */
const isCorrection = ({ previous, overwritten }) => overwritten !== null && overwritten !== previous;

/** @param {DryRun} found The changes that overwriting makes, in the order of the file. */
export const corrections = (found) => found.changes.players.filter(isCorrection);

/**
 * The parts of the preview, and the buttons that belong below them.
 * @param {DryRun} found
 * @param {Target} target
 * @param {Asking} asking
 * @param {HTMLElement} other The form for another reading.
 */
export function drawPreview(found, target, asking, other) {
  const season = target.seasons.find((it) => it.season === target.season);
  const isOpen = season?.open ?? true;
  // For new players alone, adding does the same, and in all open rankings.
  const differs = corrections(found).some((it) => !isOpen || it.previous !== null) && !season?.seal;
  const shows = { add: isOpen && found.counted > 0, overwrite: differs && !found.changes.more && found.changes.unreadable === 0 };
  const [reading, ...notices] = found.reading.split("\n");
  const hasCounted = found.changes.counted_index !== undefined;
  const parts = [
    hasCounted && countedBefore(found, target),
    summary(found, target),
    shows.overwrite ? refusedByAdding(found, target) : refusedRows(found.refused, found.rows),
    found.rows.some(isTotal) && element("div", { class: "question" },
      button("import-totals", "Count the rows that sum up others as players", () => asking.answer({ totals: "keep" }))),
    namesakes(found.changes.players),
    found.namesakes && element("section", { id: "import-namesakes", class: "warning" }, ...drawQuestions(found.namesakes, asking)),
    shows.add && capacityWarning(found, target),
    element("section", { id: "import-reading" }, element("p", {}, `Read as ${reading}.`), ...drawQuestions(notices.join("\n"), asking), other),
    !isOpen && element("p", {}, "This season has ended, so nothing can be added to it."),
    shows.add && adding(found, target),
    shows.overwrite && overwriting(found, target),
    shows.overwrite && absentPlayers(found),
    differs && found.changes.unreadable > 0 && element("p", { id: "import-unreadable" },
      "To overwrite scores, first correct or delete the rows that cannot be read. Such a row may be part of a player’s score."),
    differs && found.changes.more && element("p", {},
      "The file has too many players to overwrite their scores here. Split it, or use the command “leaderboard import --overwrite”."),
    changeTable(found, target, shows),
  ];
  const { mayCorrect } = target;
  const offers = {
    add: shows.add && !hasCounted,
    complete: shows.add && hasCounted && mayBeIncomplete(found),
    countAgain: shows.add && hasCounted,
    overwrite: shows.overwrite && mayCorrect,
    signIn: shows.overwrite && !mayCorrect,
  };
  return { parts, offers };
}

/** @param {DryRun} found A long file counts in parts, and the service recognises it by the first. */
const mayBeIncomplete = ({ counted, refused }) => counted + refused > PART_ROWS;

/**
 * @param {DryRun} found
 * @param {Target} target
 */
function countedBefore(found, { board }) {
  return element("section", { id: "import-counted", class: "warning" },
    element("h3", {}, "This file has already counted on this board"),
    mayBeIncomplete(found) && element("p", {}, "If that import was interrupted, complete it: no row will count twice."),
    undoAdvice(board, found.changes.counted_index));
}

/**
 * @param {DryRun} found
 * @param {Target} target
 */
function summary({ counted, refused, players, changes }, target) {
  const fresh = changes.players.filter((it) => it.previous === null).length;
  const among = changes.more ? ` Only the first ${number(changes.players.length)} are compared with the board.` : "";
  return element("p", { id: "import-summary" },
    changes.counted_index === undefined && "Nothing counts yet. ",
    `The file has ${plural(counted + refused, "row", "rows")}, with scores of ${plural(players, "player", "players")}.${among} `,
    `${fresh === 0 ? "No player is" : plural(fresh, "player is", "players are")} new in ${rankingName(target)} of “${visible(target.board)}”.`,
    fresh > 0 && element("small", {}, "Names must match exactly: another capital or accent makes another player. Check the new ones below."));
}

/**
 * The limits of a submission don't apply to a correction, so overwriting may use these rows.
 * @param {DryRun} found
 * @param {Target} target
 */
function refusedByAdding(found, { rules }) {
  const scores = new Map(found.changes.players.map((it) => [it.player, it.overwritten]));
  const rows = found.rows.map((row) => {
    const score = scores.get(row.player) ?? null;
    const other = score === null ? "Overwrite refuses it too" : `With Overwrite it counts, and the player has ${scoreText(score, rules)}`;
    return { ...row, reason: `${row.reason.replace(/\.$/, "")}. ${other}` };
  });
  return refusedRows(found.refused, rows, `${plural(found.refused, "row", "rows")} cannot be added`);
}

/** @param {Change[]} players */
function namesakes(players) {
  const items = players.flatMap(({ player, namesake }) => (namesake === undefined ? [] : [element("li", {},
    element("bdi", {}, visible(player)), " is also the name of the player with the id ", element("bdi", {}, visible(namesake)), ".")]));
  return items.length > 0 && element("section", { id: "import-twins", class: "warning" },
    element("h3", {}, `${plural(items.length, "new player has", "new players have")} another player’s name`),
    element("ul", { tabindex: 0, "aria-label": "Names that another player has" }, ...items),
    element("p", {}, "If that is the same person, write the id into the file in place of the name. Otherwise the ranking may show the name twice."));
}

/**
 * @param {DryRun} found
 * @param {Target} target
 */
function capacityWarning({ changes }, { of, rules: { capacity } }) {
  const fresh = changes.players.filter((it) => it.previous === null).length;
  return capacity !== null && fresh > 0 && of + fresh > capacity && element("p", { class: "warning" },
    `The board keeps only its best ${plural(capacity, "player", "players")}. If you add the file, new players may push out the last ones, or find no room.`);
}

/**
 * @param {DryRun} found
 * @param {Target} target
 */
function adding({ counted, refused, changes }, { rules, seasons }) {
  const where = seasons.some((it) => it.open) ? ", in all open rankings" : "";
  const idle = changes.unchanged > 0 ? ` ${number(changes.unchanged)} of ${plural(counted, "row", "rows")} would change nothing here.` : "";
  const isKnown = refused === 0 && changes.players.every((it) => it.previous !== null && it.overwritten === it.previous);
  const known = isKnown ? " The ranking has exactly the file’s scores already." : "";
  const made = paragraph`${element("b", {}, changes.counted_index === undefined ? "Add" : "Count it again")} ${ADDING[rules.operator] ?? "follows the board’s rules"}${where}.${idle}${known}`;
  made.id = "import-adding";
  return made;
}

/**
 * @param {DryRun} found
 * @param {Target} target
 */
function overwriting(found, target) {
  const open = target.seasons.filter((it) => it.open && it.season !== target.season).map((it) => visible(it.season));
  const others = target.season === "all" ? open : ["all time", ...open];
  const keep = others.length > 0 ? ` These open rankings keep their scores: ${others.join(", ")}.` : "";
  const key = target.mayCorrect ? "" : " That needs an administrator’s key.";
  const isLeftOut = target.rules.capacity !== null && found.changes.players.some((it) => it.previous === null);
  const fresh = isLeftOut ? " It refuses new players, who could push out others: add them with a file of their own, or with “leaderboard players set”." : "";
  const players = plural(corrections(found).length, "player", "players");
  return element("section", { id: "import-overwriting", class: "warning" },
    paragraph`${element("b", {}, "Overwrite")} gives ${players} the score in this file, ${element("b", {}, "in place of all points from other files")},
      and changes only ${rankingName(target)}.${fresh}${keep}${key}`,
    paragraph`To correct one of several files, undo its import instead, with the command that was shown at its end. Then add the corrected file.`);
}

/** @param {DryRun} found A misspelt name that the file has corrected is among them. */
function absentPlayers({ changes: { absent } }) {
  if (absent === undefined || absent.count === 0) return null;
  const { count, first } = absent;
  const names = first.flatMap((player, at) => [at > 0 && ", ", element("bdi", {}, visible(player))]);
  return element("p", { id: "import-absent" },
    `${plural(count, "player of the ranking is not in the file, and stays", "players of the ranking are not in the file, and stay")}: `,
    ...names, count > first.length ? `, and ${number(count - first.length)} more.` : ".");
}

/**
 * The players who are new, or whose score changes in one of the ways that are shown.
 * @param {DryRun} found
 * @param {Target} target
 * @param {{ add: boolean, overwrite: boolean }} shows
 */
function changeTable({ changes }, { rules }, shows) {
  /**
   * @param {number | null} score
   * @param {number | null} previous
   */
  const after = (score, previous) => {
    if (score === null) return element("td", { class: "same" }, "refused");
    return score === previous ? element("td", { class: "same" }, "stays") : element("td", { class: "after" }, scoreText(score, rules));
  };
  const rows = changes.players
    .filter((it) => (shows.add && it.added !== it.previous) || (shows.overwrite && (it.overwritten === null || isCorrection(it))))
    .map(({ player, display_name: name, previous, time_ms: time, added, overwritten }) => element("tr", { "data-player": player },
      element("th", { scope: "row" }, element("bdi", {}, visible(name ?? player)), name && element("small", {}, visible(player))),
      previous === null
        ? element("td", { class: "new" }, "new")
        : element("td", {}, scoreText(previous, rules), time !== undefined && element("small", {}, moment.format(time))),
      shows.add && after(added, previous),
      shows.overwrite && after(overwritten, previous)));
  const headings = ["Player", "Now", ...(shows.add ? [changes.counted_index === undefined ? "Add" : "Again"] : []), ...(shows.overwrite ? ["Overwrite"] : [])];
  if (rows.length === 0) return element("p", { id: "import-changes" }, "No score changes in this ranking.");
  return element("div", { id: "import-changes" }, table(headings, rows));
}
