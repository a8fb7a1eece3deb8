// The views that list players: the results of a search, the hidden, and the banned.

import { element, phrase } from "./dom.js";
import { cursorOf, read } from "./support-api.js";
import { banWords, unban } from "./support-bans.js";
import { playerButton, unhidePlayer } from "./support-changes.js";
import { address, badge, isolated, moment, note, playerLink, reasonWords, title, where } from "./support-parts.js";
import { number, scoreText } from "./words.js";

/** @import { Child } from "./dom.js" */
/** @import { Ban, Hiding, Person, Score } from "./support-api.js" */

const PROFILES_MAX = 30;
const RESULTS = 100;
const RESULTS_MAX = 1000;

/** @param {string} name */
export async function searchView(name, n = String(RESULTS)) {
  /** @type {{ players: (Person & { hidden: boolean, banned: boolean })[], more: boolean }} */
  const data = await read(["players"], { name, n });
  const activity = await readActivity(data.players);
  const draw = () => [
    title(phrase`Players for “${isolated(name)}”`),
    note("Find looks for an exact id, with its capitals, and for the beginnings of words in display names. ",
      "It does not search names in a score’s metadata: look for those under Seasons."),
    list(data.players.map((it) => row(it, activity.has(it.player) && activityNote(activity.get(it.player) ?? []),
      it.hidden && badge("Hidden"), it.banned && badge("Banned"))),
      data.more ? "No match among the names that were searched." : "No id and no display name matches."),
    data.more && note("There may be more. Write more of the name or the id, or look under Seasons."),
    data.more && Number(n) < RESULTS_MAX && element("a",
      { href: address({ name, n: String(RESULTS_MAX) }), "data-focus": "more" }, `Show the first ${number(RESULTS_MAX)}`),
  ];
  return { data: [data, [...activity]], draw };
}

/**
 * The scores of the first results, by which a moderator tells namesakes apart.
 * @param {Person[]} players
 * @returns {Promise<Map<string, Score[]>>}
 */
async function readActivity(players) {
  const profiles = players.slice(0, PROFILES_MAX).map(({ player }) => read(["players", "-"], { player }));
  // A player may have been erased meanwhile.
  const found = (await Promise.allSettled(profiles)).flatMap((it) => (it.status === "fulfilled" ? [it.value] : []));
  return new Map(found.map((it) => [it.player, it.scores]));
}

/** @param {Score[]} scores */
function activityNote(scores) {
  if (scores.length === 0) return note("No scores");
  const last = scores.reduce((best, it) => ((it.time_ms ?? 0) > (best.time_ms ?? 0) ? it : best));
  return note(where(last), `: ${scoreText(last.score, last)}, rank ${number(last.rank)}`,
    last.time_ms !== undefined && " · ", last.time_ms !== undefined && moment(last.time_ms));
}

/** @param {string} [cursor] */
export async function hiddenView(cursor) {
  /** @type {{ players: (Person & Hiding)[], next: string | null }} */
  const data = await read(["hidden"], { cursor });
  const draw = () => [
    title("Hidden players"),
    note("Their scores count out of sight. Single hidden scores are listed with their season."),
    list(data.players.map((it) => row(it, note(reasonWords(it)), playerButton("unhide", "Unhide", it, unhidePlayer))),
      "Nobody is hidden."),
    nextLink("hidden", data.next),
  ];
  return { data, draw };
}

/** @param {string} [cursor] */
export async function bannedView(cursor) {
  /** @type {{ players: string[], display_names?: Record<string, string>, bans?: Record<string, Ban>, next: string | null }} */
  const data = await read(["bans"], { cursor });
  const names = new Map(Object.entries(data.display_names ?? {}));
  const bans = new Map(Object.entries(data.bans ?? {}));
  const players = data.players.map((player) => ({ player, display_name: names.get(player) }));
  const draw = () => [
    title("Banned players"),
    note("Their new scores are refused."),
    list(players.map((it) => row(it, note(banWords(bans.get(it.player))), playerButton("unban", "Lift ban", it, unban))),
      "Nobody is banned."),
    nextLink("banned", data.next),
  ];
  return { data, draw };
}

/**
 * @param {Child[]} rows
 * @param {string} none
 */
const list = (rows, none) => (rows.length === 0 ? element("p", { id: "nobody", class: "panel" }, none)
  : element("ul", { id: "players", class: "panel" }, ...rows));

/**
 * @param {Person} person
 * @param {Child} below
 * @param {Child[]} beside
 */
const row = (person, below, ...beside) => element("li", { "data-player": person.player },
  element("div", {}, playerLink(person), below), element("div", { class: "actions" }, ...beside));

/**
 * @param {string} view
 * @param {string | null} next
 */
const nextLink = (view, next) => next && element("a", { href: address({ view, cursor: cursorOf(next) }) }, "Next page");
