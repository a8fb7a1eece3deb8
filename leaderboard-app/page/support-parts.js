// How the support page writes players, rankings, times and standings.

import { element, phrase } from "./dom.js";
import { query } from "./support-api.js";
import { duration, number, scoreText, setText, visible } from "./words.js";

/** @import { Child } from "./dom.js" */
/** @import { Hiding, Params, Person, Profile, Ranking, Score } from "./support-api.js" */

const calendar = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "short" });
const zonedCalendar = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "long" });

/** @param {Params} params The address of a view. */
export const address = (params) => `#${query(params)}`;

/** @param {string} text From a stranger: its direction marks must not reorder our words. */
export const isolated = (text) => element("bdi", {}, visible(text));

/** @param {Person} person */
export const who = (person) => isolated(person.display_name ?? person.player);

/** @param {Person} person Display names are not unique, so a question also has the id. */
export function whoExactly(person) {
  const id = element("span", { class: "id" }, "(", isolated(person.player), ")");
  return person.display_name === undefined ? who(person) : phrase`${who(person)} ${id}`;
}

/** @param {Person} person */
export function playerLink(person) {
  const { player } = person;
  return element("span", { class: "person" },
    element("a", { href: address({ player }), "data-focus": `player ${player}` }, who(person)), " ",
    person.display_name !== undefined && element("code", {}, isolated(player)));
}

/** @param {string} season */
export const seasonLabel = (season) => (season === "all" ? "All time" : season);

/** @param {{ board: string, season: string }} ranking */
export const where = ({ board, season }) => phrase`${isolated(board)} · ${isolated(seasonLabel(season))}`;

/** @param {Child} words */
export const title = (words) => element("h2", { id: "view-title" }, words);

/** @param {Child[]} words */
export const note = (...words) => element("p", { class: "sub" }, ...words);

/** @param {"Hidden" | "Banned"} standing */
export const badge = (standing) => element("span", { class: `badge ${standing.toLowerCase()}` }, standing);

/** @param {number | undefined} ms Shown in the reader's time zone. */
export function moment(ms, format = calendar) {
  const date = new Date(ms ?? NaN);
  if (Number.isNaN(date.getTime())) return "";
  return element("time", { datetime: date.toISOString(), title: date.toString() }, format.format(date));
}

/** @param {number} ms Names the time zone, because staff pass a deadline on to others. */
export const deadline = (ms) => moment(ms, zonedCalendar);

/** @param {number} ms */
const timeLeft = (ms) => (ms > Date.now() ? `in ${duration(ms - Date.now())}` : "any moment now");

/** @param {number} ms */
export const countdown = (ms) => element("span", { "data-until": ms }, timeLeft(ms));

/** @param {number} ms */
const timeSince = (ms) => `${duration(Date.now() - ms)} ago`;

/** @param {number} ms */
export const elapsed = (ms) => element("span", { "data-since": ms }, timeSince(ms));

export function updateDurations() {
  for (const it of document.querySelectorAll("[data-until]")) {
    setText(it, timeLeft(Number(it.getAttribute("data-until"))));
  }
  for (const it of document.querySelectorAll("[data-since]")) {
    setText(it, timeSince(Number(it.getAttribute("data-since"))));
  }
}

/** @typedef {{ staff_changed_ms?: number, board_changed_ms?: number }} Changed */

/**
 * When staff last changed the player, or the rows of the whole board for which the profile was read.
 * @param {Changed} player
 */
export function lastStaffChange({ staff_changed_ms: ofPlayer, board_changed_ms: ofBoard }) {
  return ofBoard === undefined ? ofPlayer : Math.max(ofPlayer ?? 0, ofBoard);
}

/** @param {Changed} player The rows alone do not tell a colleague's change from the player's scores. */
export function staffChange(player) {
  const at = lastStaffChange(player);
  if (at === undefined) return element("p", { class: "staff sub" }, "No change by staff is known.");
  const what = at === player.staff_changed_ms ? "Last changed by staff " : "This board was overwritten, restored or cut ";
  return element("p", { class: "staff", "data-changed": at },
    what, element("strong", {}, elapsed(at)), ", on ", moment(at));
}

/** @param {Ranking} ranking */
export function stateWords({ state, seal_at_ms: sealAt }) {
  if (state !== "ended") return state === "open" ? "Open" : "Sealed";
  return sealAt === undefined ? "Ended, not sealed" : phrase`Ended, seals ${countdown(sealAt)}`;
}

/** @param {Hiding} hiding */
export const reasonWords = ({ reason, time_ms: at }) =>
  phrase`${element("q", {}, isolated(reason))} ${moment(at)}`;

/**
 * @param {Profile} profile
 * @param {{ board: string, season: string }} ranking
 */
export const scoreIn = ({ scores }, { board, season }) => scores.find((it) => it.board === board && it.season === season);

/** @param {Profile} profile Whether anything is stored about this id. */
export const isKnown = ({ scores, banned, hidden, display_name: name }) =>
  scores.length > 0 || banned || hidden !== null || name !== undefined;

/** @param {Profile} profile A ban or a hiding of a former id would miss its player. */
export const noScoreWords = ({ scores }) =>
  scores.length === 0 && "This id has no score. If the player has got a new id, find the player again.";

/** @param {Score} score */
export const isHidden = (score) => score.hidden_by.length > 0;

/** @param {Score} score */
export const rankWords = (score) => `${isHidden(score) ? "would be rank" : "rank"} ${number(score.rank)}`;

/** @param {Score} score */
export const isUnsealed = (score) => score.state !== "sealed";

/** @param {{ operator: string, order: string }} rules */
export const keepsLower = ({ operator, order }) => operator === "min" || (operator === "best" && order === "asc");

/** @param {Score} score Whether it would stay hidden without a hiding or a ban of its player. */
export const isHiddenItself = (score) => score.hidden_by.includes("score");

/** @param {Score["hidden_by"]} causes What has to happen before a score is ranked again. */
export function untilWords(causes) {
  const ends = { player: "the player is unhidden", score: "the score is unhidden", ban: "the ban is lifted" };
  return `until ${causes.map((it) => ends[it]).join(" and ")}`;
}

/** @param {Score} score */
export function hiddenNote(score) {
  const causes = { player: "with the player", score: "this score", ban: "by the ban" };
  const why = isUnsealed(score) ? score.hidden_by.map((it) => causes[it]).join(", ") : "for good";
  return isHidden(score) && element("p", { class: "why sub" },
    badge("Hidden"), ` ${why}`, score.hiding && phrase`: ${reasonWords(score.hiding)}`);
}

/**
 * The scores on which a change has one effect; nothing if there are none.
 * @template {Score} Row
 * @param {string} name
 * @param {string} heading
 * @param {Row[]} scores
 * @param {(score: Row) => Child} label
 */
export function effect(name, heading, scores, label = where) {
  return scores.length > 0 && element("div", { "data-effect": name },
    element("h3", {}, heading),
    element("ul", {}, ...scores.map((it) => element("li", {},
      element("span", {}, label(it)),
      element("span", {}, `${scoreText(it.score, it)}, ${rankWords(it)}`)))));
}

/**
 * What the return of hidden scores does. A full ranking drops its last score, which may be the one
 * that returns. Other players' scores fail no condition, so that may be another by the time of the write.
 * @param {Person} person
 * @param {Score[]} scores
 */
export function returnEffects({ player }, scores) {
  const items = scores.flatMap((it) => {
    const dropped = it.would_drop;
    if (dropped === undefined) return [];
    const whose = dropped.player === player ? "this player’s own score" : phrase`the last score, now that of ${whoExactly(dropped)}`;
    return [element("li", {}, element("span", {}, where(it), ": ", whose), element("span", {}, scoreText(dropped.score, it)))];
  });
  return [
    effect("shows", "Returns to", scores.filter((it) => it.would_drop?.player !== player)),
    items.length > 0 && element("div", { "data-effect": "deletes" },
      element("h3", {}, "Deletes, because the ranking is full"), element("ul", {}, ...items)),
    scores.length > 0 && element("p", { id: "last-may-differ", class: "sub" }, items.length > 0
      ? "If the ranking changes until you confirm, it loses the score that is last then, which may be another player’s."
      : "If a ranking with a limit of players is full by the time you confirm, it loses its last score."),
  ];
}

/** @param {Score} score Whether its return deletes a score. */
export const drops = (score) => score.would_drop !== undefined;
