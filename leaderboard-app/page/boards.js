// Which ranking is looked at: a board, one of its seasons, and from which rank on. That stands in
// the address of the page, so that it can be kept, passed on and gone back to.

import { may } from "./access.js";
import { ask, poller, Problem } from "./service.js";
import { $, duration, setData, setText, visible } from "./words.js";

const EVERY_MS = 20_000; // boards and seasons come and go slowly
const BOARDS_MAX = 100; // a game may have a board for each league; the others have an address
const TABS_MAX = 5; // the others are in a list
const PEEK = 48; // pixels of the tab before the one that is chosen, where not all fit
const DEFAULT = "default";
const DRILL = "load"; // `leaderboard cluster` counts the scores of this board: nobody should add any
const OPEN = { day: "Today", week: "Week", month: "Month" };
const KINDS = ["named", "day", "week", "month"]; // in the order of their tabs

let boards = []; // as `/v1/boards` tells them
let isListed = false;
let own = null; // the rules of the board that is looked at
let seasons = []; // of that board
let shown = {}; // which season the rows are of: `{ season, ended, sealed }`
// Where the address names no ranking, the page may choose a better one than an empty board of votes.
let choosing = !["board", "season", "from"].some((it) => new URLSearchParams(location.search).has(it));
let wake = () => {};
let arrive = () => {};

/** What is looked at: `{ board, season, from }`. */
export const view = seen();

function seen() {
  const asked = new URLSearchParams(location.search);
  const from = Math.trunc(Number(asked.get("from")));
  return {
    board: asked.get("board") || DEFAULT,
    season: asked.get("season") || "all",
    from: from > 1 && Number.isSafeInteger(from) ? from : 1,
  };
}

/** Where the service has a board. */
export const pathOf = (board) => `/v1/boards/${encodeURIComponent(board)}`;

/** The address of another view; what is not said is as it is now. */
export function address(change) {
  const { board, season, from } = { ...view, from: 1, ...change };
  const asked = new URLSearchParams();
  if (board !== DEFAULT || firstBoard() !== DEFAULT) asked.set("board", board);
  if (season !== "all") asked.set("season", season);
  if (from > 1) asked.set("from", from);
  return asked.size > 0 ? `./?${asked}` : "./";
}

/** The board to begin with: that of votes, unless it is empty and there are others. */
function firstBoard() {
  const votes = [own, ...boards].find((it) => it?.board === DEFAULT);
  const others = boards.filter(({ board }) => board !== DEFAULT && board !== DRILL);
  if (votes?.players > 0 || others.length === 0) return DEFAULT;
  return (others.find((it) => it.players > 0) ?? others[0]).board;
}

/** Whether another board may still take the place of this one. */
export const isChoosing = () => choosing;

function choose() {
  // Behind a lock, the choice waits for the key.
  if (!choosing || (!isListed && !$("key-form").hidden)) return;
  choosing = false;
  if (firstBoard() === view.board) return;
  history.replaceState(null, "", address({ board: firstBoard() }));
  arrive();
}

/** The rules of the board; until they are known, those of votes. */
export const rules = () => own ?? boards.find(({ board }) => board === view.board) ?? {
  operator: "sum", order: "desc", players: undefined,
};

/** Whether the rules are known, after asking if need be: a typed score means nothing without. */
export async function hasRules() {
  if (own === null) await unlessRefused(lookAtRules()).catch(() => {});
  return own !== null;
}

/** How many players there are at least, as far as the boards tell. */
export const players = () => (view.season === "all" ? rules() : season())?.players;

/** When the season ends, in words, and whether it is over. */
export function ending() {
  const { until_ms: until, open, seal } = season() ?? {};
  if (shown.sealed || seal) return { over: true, sealed: true, words: " · sealed" };
  if (shown.ended ?? open === false) return { over: true, words: " · ended" };
  if (!until) return { over: false, words: "" };
  return { over: false, words: ` · ends in ${duration(until - Date.now())}` };
}

/** The own name of the season whose rows are shown; `undefined` for all time. */
export const seasonName = () => (shown.season === "all" ? undefined : shown.season);

/** The rows know first that a season has rolled over, ended or been sealed. */
export function follow({ season: name, ended, sealed }) {
  if (name === shown.season && ended === shown.ended && sealed === shown.sealed) return;
  shown = { season: name, ended, sealed };
  draw();
  if (name !== "all") wake();
}

/** When no season follows the one that has ended, stays with that one. Whether it does. */
export function stay() {
  if (seasonName() === undefined || seasonName() === view.season) return false;
  history.replaceState(null, "", address({ season: seasonName() }));
  arrive();
  return true;
}

const season = () => seasons.find((s) => (shown.season === undefined
  ? [valueOf(s), s.season].includes(view.season) : s.season === shown.season));
/** One that is open is called by its kind: the next one takes its place. */
const valueOf = ({ season: name, kind, open }) => {
  if (!open) return name;
  return kind === "named" ? "current" : kind;
};

/** Shows the view at an `address`. */
export function go(to) {
  const { pathname, search } = new URL(to, location);
  if (pathname + search === location.pathname + location.search) return;
  history.pushState(null, "", to);
  arrive();
  // The pager is below the rows, and the new rows begin at the top.
  if ($("pager").contains(document.activeElement)) $("ranking").focus({ preventScroll: true });
  if ($("ranking").getBoundingClientRect().top < 0) $("ranking").scrollIntoView();
}

/** Draws the tabs and follows the boards; `changed` runs when another ranking is looked at. */
export function start(changed) {
  arrive = () => {
    choosing = false;
    const before = view.board;
    Object.assign(view, seen());
    if (view.board !== before) [own, seasons] = [null, []];
    shown = {};
    draw();
    changed();
    wake();
  };
  wake = poller(look, { every: () => EVERY_MS });
  document.addEventListener("click", (event) => {
    const link = event.target.closest("a[data-view]");
    const plain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.button !== 0);
    if (link === null || !plain) return;
    event.preventDefault();
    go(link.getAttribute("href"));
  });
  for (const list of [$("boards"), $("seasons")]) {
    list.addEventListener("change", (event) => event.target.value && go(event.target.value));
  }
  $("jump").addEventListener("submit", (event) => {
    event.preventDefault();
    const rank = $("jump-rank").valueAsNumber;
    if (rank >= 1) go(address({ from: Math.min(rank, Number.MAX_SAFE_INTEGER) }));
    $("jump-rank").value = "";
  });
  window.addEventListener("popstate", arrive);
  draw();
  wake();
  return wake;
}

async function look() {
  const looks = [lookAtRules(), lookAtSeasons(), lookAtBoards()];
  await Promise.all(looks.map(unlessRefused)).then(choose).finally(draw);
}

/** The ranking itself tells that there is no such board. */
const unlessRefused = (asking) => asking.catch((problem) => {
  if (!(problem instanceof Problem) || problem.transient) throw problem;
});

async function lookAtRules() {
  const { board } = view;
  // Without a leader too, when scores are still shown and typed.
  const { body } = await ask(`${pathOf(board)}?consistency=stale`);
  if (board === view.board) own = body;
}

async function lookAtSeasons() {
  const { board } = view;
  const { body } = await askEvenWithoutLeader(`${pathOf(board)}/seasons`);
  if (board === view.board) ({ seasons } = body);
}

async function lookAtBoards() {
  ({ boards } = (await askEvenWithoutLeader("/v1/boards", { n: BOARDS_MAX }, { quiet: true })).body);
  isListed = true;
}

/** The rows are shown in an outage too, and without their tabs they would pass for another ranking's. */
async function askEvenWithoutLeader(path, params = {}, options = {}) {
  const read = (consistency) => ask(`${path}?${new URLSearchParams({ ...params, consistency })}`, options);
  try {
    return await read("linearizable");
  } catch (problem) {
    if (!(problem.status >= 500)) throw problem;
    return read("stale");
  }
}

export function draw() {
  const isDefault = view.board === DEFAULT;
  setText($("ranking-title"), isDefault ? "Ranking" : visible(view.board));
  document.title = isDefault ? "Leaderboard" : `${visible(view.board)} · Leaderboard`;
  const ranking = new URLSearchParams({ board: view.board });
  if (seasonName() !== undefined) ranking.set("season", seasonName());
  $("support-link").href = `support#${ranking}`;
  // There is always a board of votes. Unused, it comes last, and only for those who could vote.
  const names = new Set([DEFAULT, ...boards.map(({ board }) => board), own?.board ?? DEFAULT]);
  if (firstBoard() !== DEFAULT) names.delete(DEFAULT);
  if (isDefault || may.submit) names.add(DEFAULT);
  drawTabs($("boards"), [...names].map((board) => ({
    label: visible(board),
    to: address({ board, season: "all" }),
    current: board === view.board,
  })));
  // The name of the board is among the tabs, then, for those who see them.
  $("ranking-title").classList.toggle("sr", !$("boards").hidden);
  const open = seasons.filter((s) => s.open)
    .sort((a, b) => KINDS.indexOf(a.kind) - KINDS.indexOf(b.kind));
  const ended = seasons.filter((s) => !s.open);
  const tab = (s) => ({
    label: (s.open && OPEN[s.kind]) || `${visible(s.season)}${s.seal ? " (sealed)" : ""}`,
    title: s.season,
    to: address({ season: valueOf(s) }),
    current: s === season(),
    later: !s.open,
  });
  const all = { label: "All time", to: address({ season: "all" }), current: view.season === "all" };
  drawTabs($("seasons"), [all, ...[...open, ...ended].map(tab)], "Earlier…");
}

/** Links, and a list for those that are too many. One alone is no choice and is not shown. */
function drawTabs(nav, tabs, more = "More…") {
  nav.hidden = tabs.length < 2;
  const now = JSON.stringify(tabs);
  if (nav.drawn === now) return;
  nav.drawn = now;
  const first = tabs.filter((tab, at) => !tab.later && at < TABS_MAX);
  const links = first.map(({ label, title, to, current }) => {
    const link = document.createElement("a");
    link.href = to;
    link.textContent = label;
    if (title !== undefined) link.title = title;
    setData(link, { view: "" });
    if (current) link.setAttribute("aria-current", "true");
    return link;
  });
  const others = tabs.filter((tab) => !first.includes(tab));
  const focused = nav.contains(document.activeElement);
  nav.replaceChildren(...links, ...(others.length > 0 ? [select(others, more)] : []));
  const current = nav.querySelector("[aria-current], [data-current]");
  if (focused) current?.focus();
  if (current !== null) nav.scrollLeft = current.offsetLeft - nav.offsetLeft - PEEK;
}

function select(tabs, more) {
  const list = document.createElement("select");
  list.setAttribute("aria-label", more.replace("…", ""));
  list.add(new Option(more, ""));
  for (const { label, to, current } of tabs) list.add(new Option(label, to, current, current));
  setData(list, { current: tabs.some((tab) => tab.current) ? "true" : null });
  return list;
}
