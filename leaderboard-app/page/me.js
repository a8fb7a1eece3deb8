// Where one player stands: rank, neighbours, and among all scores. It is whoever last added a score
// here or was looked for.

import { address, go, hasRules, pathOf, rules, view } from "./boards.js";
import { howToFindOthers, matches, placeOf } from "./lookup.js";
import { rankText, shared, shownRows } from "./ranking.js";
import { reason } from "./reasons.js";
import { ask, paced, Problem } from "./service.js";
import {
  $, fromTemplate, nameOf, number, plural, points, scoreText, setData, setText, typed, visible,
} from "./words.js";

const STORE = "leaderboard.me";
const NAME_STORE = "leaderboard.me.name";
const NEIGHBOURS = 2; // on each side
const BUCKETS = 24;
const REST_MS = 1500; // between two looks, however fast scores come
const AGAIN_MS = 4000; // after a look that had no answer

let player = recalled(STORE);
let label = recalled(NAME_STORE) || player; // the name by which people know the player
let of = 0; // how many players the ranking has
let due = 0;
let looked = 0; // when
let looks = 0; // an answer that a later look has overtaken is dropped
let searches = 0; // likewise

/** Who it is; `""` if nobody is known. */
export const me = () => player;
/** How many players the ranking has, as far as is known. */
export const size = () => of;

const written = (score) => scoreText(score, rules());

function recalled(item) {
  try {
    return localStorage.getItem(item) ?? "";
  } catch {
    return "";
  }
}

function remember(id, called) {
  [player, label] = [id, called];
  try {
    localStorage.setItem(STORE, player);
    localStorage.setItem(NAME_STORE, label);
  } catch {
    // Where nothing may be stored, a reload forgets.
  }
}

/** From now on it is this one, whom people know as `called`. */
export function become(id, called = id) {
  const isOther = id !== player;
  remember(id, called);
  $("matches").hidden = true;
  // Only now, or it would be written over what somebody is about to look for.
  if ($("find-player") !== document.activeElement) $("find-player").value = called;
  if (isOther && id !== "") drawUnranked(null, "Looking for ", label, "…");
  return look();
}

/** The ranking has changed: looks again, but not more often than anybody can read. */
export function changed(rest = REST_MS) {
  if (due !== 0) return;
  due = setTimeout(() => {
    due = 0;
    look();
  }, Math.max(0, looked + paced(rest) - Date.now()));
}

/** Another ranking is looked at. */
export function moved() {
  of = 0;
  searches += 1;
  $("matches").hidden = true;
  $("spread").hidden = true;
  setData($("found"), { player: null });
  look();
}

export async function look() {
  const generation = (looks += 1);
  looked = Date.now();
  const name = player;
  if (name === "") $("found").hidden = true;
  $("forget").hidden = name === "";
  const board = pathOf(view.board);
  const season = `season=${encodeURIComponent(view.season)}`;
  // With one more on each side, for a tie with somebody who is not shown.
  const around = `around?above=${NEIGHBOURS + 1}&below=${NEIGHBOURS + 1}&${season}`;
  const [spread, standing] = await Promise.all([
    answer(`${board}/distribution?buckets=${BUCKETS}&${season}`),
    name === "" ? null : standingOf(name, `${board}/players/-/${around}`),
    hasRules(),
  ]);
  if (generation !== looks) return;
  if (spread.transient || standing?.transient) changed(AGAIN_MS);
  if (!(spread instanceof Problem)) of = spread.of;
  const row = standing?.row;
  if (row !== undefined && nameOf(row) !== label) remember(name, nameOf(row));
  if (name !== "") drawStanding(name, standing, row);
  if (!standing?.transient) drawYou(row);
  // What is there stays while the service is away: its age is that of the ranking.
  if (!(spread instanceof Problem)) drawSpread(spread, row);
}

async function answer(path) {
  try {
    return (await ask(path)).body;
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    return problem;
  }
}

/** The name goes into the query: in the path, a browser or a proxy could make another route of it. */
async function standingOf(name, path) {
  const standing = await answer(`${path}&player=${encodeURIComponent(name)}`);
  if (standing instanceof Problem) return standing;
  const called = (wanted) => standing.rows?.find((entry) => entry.player === wanted);
  const row = called(name) ?? called(name.normalize());
  if (row !== undefined) return { ...standing, row };
  console.warn("The answer is about another player. A proxy must pass on path and query unchanged.");
  return new Problem(200, { title: "The answer is about another player" });
}

function drawStanding(name, standing, row) {
  const found = $("found");
  if (standing instanceof Problem) {
    if (standing.status !== 404 && found.dataset.player === name) return;
    if (standing.code === "unknown_player") drawUnranked(name, "No score for ", label, " was found here.");
    else drawUnranked(null, "", label, ` cannot be looked up. ${reason(standing)}`);
    return;
  }
  found.hidden = false;
  setData(found, { rank: row.rank, player: name });
  const place = `rank ${number(row.rank)} of ${number(standing.of)}`;
  const score = points(row.score, rules());
  say("", nameOf(row), ` has ${place}, with ${score}. ${distance(standing.rows, row)}`);
  drawNeighbours(standing.rows, row);
  // The list goes by places, and a dense rank does not tell the place.
  $("to-place").hidden = isListed(name) || rules().ranking === "dense";
  $("to-place").onclick = () => showInList(row);
  setText($("to-place"), `Show rank ${number(row.rank)} in the list`);
}

/** Turns to the page that has the player's row. */
async function showInList(row) {
  const generation = (searches += 1);
  const place = await placeOf(row).catch((problem) => problem);
  if (generation !== searches) return;
  if (place instanceof Error) {
    if (!(place instanceof Problem)) throw place;
    drawMatches(`${reason(place)} Try again.`, []);
    return;
  }

  go(address({ from: (place ?? row.rank) - NEIGHBOURS }));
  if (place === null) drawMatches("Too many players share this rank to find one among them. The list shows the first of them.", []);
}

const isListed = (id) => shownRows().some((row) => row.player === id);

/** Takes away all that belongs to a rank. `name` is the player, if it is certain that there is no rank. */
function drawUnranked(name, ...words) {
  $("found").hidden = false;
  setData($("found"), { rank: null, player: name });
  say(...words);
  $("neighbours").hidden = true;
  $("to-place").hidden = true;
  drawYou(undefined);
  setText($("spread-words"), "");
  for (const bar of $("bars").children) setData(bar, { here: null });
}

function say(before, name = "", after = "") {
  const bdi = document.createElement("bdi");
  bdi.textContent = name === "" ? "" : visible(name);
  $("found-words").replaceChildren(before, bdi, after);
}

/** What is missing to whoever is next. */
function distance(rows, row) {
  const next = rows.slice(0, rows.indexOf(row)).findLast((entry) => entry.rank < row.rank);
  if (next === undefined) return row.rank === 1 ? "Nobody is better." : "";
  const missing = Math.abs(next.score - row.score);
  const who = `rank ${number(next.rank)}`;
  if (missing === 0) return `The same as ${who}, who had it first.`;
  return `That is ${points(missing, rules())} behind ${who}.`;
}

/** The row that stays in sight on a small screen. */
function drawYou(row) {
  $("you").hidden = row === undefined;
  if (row === undefined) return;
  const part = (name) => $("you").querySelector(`.${name}`);
  setText(part("rank"), number(row.rank));
  setText(part("name"), nameOf(row));
  setText(part("score"), written(row.score));
}

function drawNeighbours(around, me) {
  const [list, ties, middle] = [$("neighbours"), shared(around), around.indexOf(me)];
  const rows = around.filter((_, at) => Math.abs(at - middle) <= NEIGHBOURS);
  while (list.children.length > rows.length) list.lastElementChild.remove();
  rows.forEach((entry, at) => {
    if (list.children[at] === undefined) list.append(fromTemplate("neighbour-template"));
    const item = list.children[at];
    setText(item.querySelector(".rank"), rankText(entry.rank, ties));
    setText(item.querySelector(".name"), nameOf(entry));
    setText(item.querySelector(".score"), written(entry.score));
    setData(item, { me: entry === me ? "true" : null });
    setData(item, { erased: entry.player === null ? "true" : null });
  });
  list.hidden = false;
}

/** Bars: how many players have how many points, and where the player is among them. */
function drawSpread({ buckets, of: all }, row) {
  $("spread").hidden = all < 3 || buckets.length < 3;
  if ($("spread").hidden) return;
  const most = Math.max(...buckets.map((bucket) => bucket.players));
  const bars = $("bars");
  while (bars.children.length > buckets.length) bars.lastElementChild.remove();
  buckets.forEach(({ from, to, players }, at) => {
    if (bars.children[at] === undefined) bars.append(document.createElement("i"));
    const bar = bars.children[at];
    bar.style.setProperty("--part", players / most);
    bar.title = `${written(from)} to ${written(to)}: ${plural(players, "player", "players")}`;
    const here = row !== undefined && row.score >= from && row.score <= to;
    setData(bar, { here: here ? "true" : null, empty: players === 0 ? "true" : null });
  });
  const [low, high] = [buckets[0].from, buckets.at(-1).to];
  setText($("low"), written(low));
  setText($("high"), written(high));
  const most1 = buckets.find((bucket) => bucket.players === most);
  const words = `Scores from ${written(low)} to ${written(high)}; most players have between `
    + `${written(most1.from)} and ${written(most1.to)}.`;
  const here = row === undefined ? "" : ` ${nameOf(row)} has ${written(row.score)}.`;
  bars.setAttribute("aria-label", words + here);
  setText($("spread-words"), row === undefined ? "" : better(row, all));
}

function better({ rank }, all) {
  const top = Math.max(1, Math.ceil((rank / all) * 100));
  return top > 50 ? "" : `top ${top}%`;
}

/** The question for the result of a search, with what the search has left out. */
function question({ rows, areEqual, more, isPartial }) {
  if (rows.length === 0) return `No name on this page contains that. ${howToFindOthers()}`;
  const words = [rows.length === 1 ? "This player?" : "Which one?"];
  if (more) words.push("More names match.");
  if (isPartial && !areEqual) words.push("The list may lack players who are not on this page.", howToFindOthers());
  return words.join(" ");
}

/** Lets the visitor choose: display names are not unique, and a part of a name may mean somebody else. */
function drawMatches(words, rows, choose) {
  setText($("matches-words"), words);
  setText($("announce"), words);
  $("match-list").replaceChildren(...rows.map((row) => {
    const item = fromTemplate("match-template");
    setText(item.querySelector(".rank"), number(row.rank));
    setText(item.querySelector(".name"), nameOf(row));
    setText(item.querySelector(".score"), written(row.score));
    setData(item, { player: row.player });
    item.querySelector("button").addEventListener("click", () => {
      $("me").focus();
      choose(row);
    });
    return item;
  }));
  $("matches").hidden = false;
  $("me").scrollIntoView({ block: "nearest" });
}

/** Answers the search form. */
export function start(found) {
  $("find-player").value = label;
  const choose = async (row) => {
    await become(row.player, nameOf(row));
    // Only the answer to a question is read aloud, not each change of it.
    setText($("announce"), $("found").hidden ? "" : $("found-words").textContent);
    if (!isListed(player)) $("me").scrollIntoView({ block: "nearest" });
    found(player);
  };
  $("find").addEventListener("submit", async (event) => {
    event.preventDefault();
    const generation = (searches += 1);
    const name = typed($("find-player"));
    const result = await matches(name);
    if (generation !== searches) return;
    if (result instanceof Problem) drawMatches(`${reason(result)} Try again.`, [], choose);
    else if (result.rows.length === 1 && result.areEqual) await choose(result.rows[0]);
    else if (result.rows.length === 0 && !result.isPartial) await choose({ player: name });
    else drawMatches(question(result), result.rows, choose);
  });
  $("forget").addEventListener("click", async () => {
    $("find-player").value = "";
    await become("");
    found("");
    $("find-player").focus();
  });
}
