// The ranking: draws its rows with what waits, and lets them glide when they move.
//
// Names come from strangers. They are set as text, never as markup, and each stands in its own
// `bdi`, so that no direction mark leaves its line.

import {
  $, calm, fromTemplate, nameOf, number, scoreText, setData, setText, signed,
} from "./words.js";

/** Rows on the page at a time. */
export const TOP = 50;
const NEWS_MS = 2500;

const rows = new Map(); // key -> row on the page
let ranking = null; // the last one received, kept while the service is away

/**
 * Takes a list as `follow` tells it, or `null` when another ranking is to come. The page shows `TOP`
 * rows from `start` on; the others only tell of ties.
 */
export function setRanking(list, start = 0) {
  ranking = list && {
    ...list,
    rows: list.rows.slice(start, start + TOP),
    ties: shared(list.rows),
    isWhole: start === 0 && list.rows.length <= TOP,
  };
  if (list !== null) return;
  // What is there stays, faded, until the first rows come: nothing jumps.
  setData($("rows"), { state: "loading" });
  $("rows").setAttribute("aria-busy", "true");
}

/** Rows without a name never move: their season is sealed. */
const keyOf = ({ player }, at) => player ?? at;

/** The rows on the page, without those of erased players. */
export const shownRows = () => ranking?.rows.filter(({ player }) => player !== null) ?? [];

/** Whether the page has all rows of the ranking. */
export const isWhole = () => ranking?.isWhole ?? false;

/** The log index that the rows reflect. */
export const shownIndex = () => ranking?.index ?? 0;

/** How many rows there are; `undefined` before they come. */
export const length = () => ranking?.rows.length;

/** How many players there are, if that was told with them. */
export const total = () => ranking?.of ?? 0;

/**
 * Draws the last ranking, which begins at the place `from`, and marks what waits (`waiting`: player
 * -> `{ name, words, note }`) and who is looking (`me`). Rows that move glide from where they were:
 * measure, change, measure again, play the difference back (FLIP).
 */
export function drawRanking({ waiting, me, rules, from }) {
  if (ranking === null) return;
  const list = $("rows");
  const first = list.dataset.state === "loading";
  const before = first ? new Map() : positions();
  if (first) {
    rows.clear();
    list.replaceChildren();
    list.removeAttribute("aria-busy");
    setData(list, { state: "live" });
  }
  // Further down, whoever is best is not there to compare with.
  const lane = from > 1 ? () => 0 : lanes(ranking.rows, rules.order);
  const written = ({ rank }) => rankText(rank, ranking.ties);
  const longest = Math.max(0, ...ranking.rows.map((entry) => written(entry).length));
  list.style.setProperty("--digits", longest);
  const items = ranking.rows.map((entry, at) => {
    const waits = waiting.get(entry.player)?.note;
    const row = drawRow(keyOf(entry, at), entry, { waits, first, rules });
    setText(row.rank, written(entry));
    row.fill.style.transform = `scaleX(${lane(entry.score)})`;
    setData(row.item, { me: entry.player === me ? "true" : null });
    return row.item;
  });
  const ranked = new Set(ranking.rows.map(keyOf));
  forget(ranked);
  for (const [player, waits] of waiting) {
    if (!ranked.has(player)) items.push(waitingRow(player, waits));
  }
  place(list, items);
  list.hidden = items.length === 0;
  $("empty").hidden = items.length > 0 || from > 1;
  glide(before);
}

/** How long a lane is, from 0 to 1: the best one is full, whether much is good or little. */
function lanes(entries, order) {
  const scores = entries.map((entry) => Math.max(0, entry.score));
  const best = order === "asc" ? Math.min(...scores) : Math.max(...scores);
  if (order === "asc") return (score) => (score <= 0 ? 1 : Math.min(1, best / score));
  return (score) => Math.max(0, score) / Math.max(1, best);
}

/** The ranks that more than one of them has. */
export function shared(entries) {
  const ranks = entries.map(({ rank }) => rank);
  return new Set(ranks.filter((rank, at) => rank === ranks[at - 1]));
}

/** A rank, with "=" if it is among the `ties`. */
export const rankText = (rank, ties) => `${ties.has(rank) ? "=" : ""}${number(rank)}`;

function drawRow(key, entry, { waits, first, rules }) {
  const { rank, player, score } = entry;
  let row = rows.get(key);
  if (row === undefined) {
    row = makeRow(player);
    rows.set(key, row);
    setData(row.item, { player, erased: player === null ? "true" : null });
    if (!first) row.item.classList.add("fresh");
  } else if (row.value !== score || row.place > rank) {
    showNews(row, score - row.value, row.place - rank, rules);
  }
  Object.assign(row, { value: score, place: rank });
  setText(row.name, nameOf(entry));
  setText(row.score, scoreText(score, rules));
  setText(row.note, waits ?? row.news);
  setData(row.item, { rank, score, pending: waits === undefined ? null : "true" });
  return row;
}

function makeRow(player) {
  const item = fromTemplate("row-template");
  const part = (name) => item.querySelector(`.${name}`);
  const [rank, name, note, score, fill] = ["rank", "name", "note", "score", "fill"].map(part);
  setText(name, nameOf({ player }));
  name.title = player ?? "";
  return { item, rank, name, note, score, fill, news: "" };
}

/** For a moment a row says what changed: places climbed, points gained. */
function showNews(row, gained, climbed, rules) {
  const words = [climbed > 0 ? `▲ ${climbed}` : "", gained === 0 ? "" : signed(gained, rules)];
  row.news = words.filter(Boolean).join("  ");
  const isWorse = rules.order === "asc" ? gained > 0 : gained < 0;
  setData(row.item, { news: isWorse && climbed <= 0 ? "fell" : "rose" });
  clearTimeout(row.newsEnd);
  row.newsEnd = setTimeout(() => {
    row.news = "";
    setData(row.item, { news: null });
    if (row.item.dataset.pending === undefined) setText(row.note, "");
  }, NEWS_MS);
}

/** A player who is not in the ranking, and whose points wait. Drawn as waiting. */
function waitingRow(player, { name: called, words }) {
  const { item, rank, name, note, score } = makeRow(player);
  setText(name, called);
  setData(item, { pendingPlayer: player, pending: "true" });
  setText(rank, "…");
  setText(note, "unconfirmed");
  setText(score, words);
  return item;
}

function forget(ranked) {
  for (const [player, row] of rows) {
    if (!ranked.has(player)) rows.delete(player);
    if (!ranked.has(player)) row.item.remove();
  }
}

function place(list, items) {
  items.forEach((item, at) => {
    if (list.children[at] !== item) list.insertBefore(item, list.children[at] ?? null);
  });
  while (list.children.length > items.length) list.lastElementChild.remove();
}

function positions() {
  return new Map([...rows.values()].map(({ item }) => [item, item.getBoundingClientRect().top]));
}

function glide(before) {
  if (calm.matches) return;
  const moves = [];
  for (const [item, top] of before) {
    if (!item.isConnected) continue;
    for (const running of item.getAnimations()) if (running.id === "glide") running.cancel();
    const by = top - item.getBoundingClientRect().top;
    if (Math.abs(by) > 1) moves.push([item, by]);
  }
  for (const [item, by] of moves) {
    const frames = [{ transform: `translateY(${by}px)` }, { transform: "none" }];
    item.animate(frames, { id: "glide", duration: 480, easing: "cubic-bezier(.2,.8,.2,1)" });
  }
}

/** Brings the row of a player into sight, if there is one. */
export function reveal(player) {
  const item = rows.get(player)?.item;
  if (item === undefined) return;
  item.scrollIntoView({ block: "nearest", behavior: calm.matches ? "auto" : "smooth" });
  item.classList.remove("spot");
  requestAnimationFrame(() => item.classList.add("spot"));
}
