// The view of a season's top before its seal: who would win, who is hidden, how much time is left.

import { element, paragraph, phrase } from "./dom.js";
import { given } from "./key.js";
import { Failure, ifMatch, read, route } from "./support-api.js";
import { banWords } from "./support-bans.js";
import { playerButton, scoreButtons, unhidePlayer } from "./support-changes.js";
import { actionButton, textField } from "./support-dialog.js";
import {
  address, badge, deadline, effect, hiddenNote, isHidden, isolated, moment, note, playerLink, seasonLabel,
  staffChange, stateWords, title, where, whoExactly,
} from "./support-parts.js";
import { nameOf, number, plural, scoreText } from "./words.js";

/** @import { Ban, Person, Ranking, Score } from "./support-api.js" */
/** @import { Place } from "./support-outcome.js" */
/**
 * @typedef {Person & Score & { banned: boolean, ban?: Ban, staff_changed_ms?: number }} Row
 * @typedef {Ranking & { seal_etag: string, rows: Row[], hidden: Row[] }} Review
 * @typedef {{ season: string, open: boolean, seal: object | null, players: number }} Season
 */

const SIZES = [20, 100, 1000];
const WINNERS = 3;
const CHECKED_ROWS = "100"; // as many as the condition of a seal covers
const BOARDS_AGE_MS_MAX = 60_000; // the list of boards is long

/** @type {{ board: string, players: number }[]} */
let boards = [];
let listedAt = 0;

/**
 * @param {string} [board] By default one with players.
 * @param {string} [season] By default one that waits for its seal.
 */
export async function reviewView(board, season, n = String(SIZES[0])) {
  const { hash } = location;
  if (Date.now() - listedAt > BOARDS_AGE_MS_MAX) {
    ({ boards } = await read(["boards"]));
    listedAt = Date.now();
  }
  board ??= (boards.find((it) => it.players > 0) ?? boards.at(0))?.board ?? "default";
  /** @type {Season[] | undefined} */
  const seasons = await read(["boards", board, "seasons"]).then((it) => it.seasons, (problem) => {
    if (problem.code !== "unknown_board") throw problem;
  });
  if (seasons === undefined) return missingBoardView(board);
  season ??= defaultSeason(hash, seasons);
  const review = await readReview(board, season, n).catch((problem) => {
    if (problem.code !== "unknown_season") throw problem;
  });
  if (review === undefined) return missingSeasonView({ board, season }, seasons);
  const more = SIZES.find((size) => size > Number(n));
  const isCut = review.of > review.rows.length || review.hidden.length >= Number(n);
  const draw = () => [
    pickers(review, seasons),
    head(review),
    bannedWarning(review),
    ...(hasHiddenWinner(review) ? [hiddenPanel(review), rankedPanel(review)] : [rankedPanel(review), hiddenPanel(review)]),
    isCut && more !== undefined && element("a",
      { href: address({ board, season, n: String(more) }), "data-focus": "more" }, `Show the first ${number(more)}`),
  ];
  return { data: [review, seasons, boards.length], draw };
}

/** @param {string} board One that was deleted, or never made. */
function missingBoardView(board) {
  listedAt = 0;
  const draw = () => [
    element("div", { class: "pickers" }, boardPicker(board)),
    title(isolated(board)),
    note(boards.length > 0 ? "There is no such board. Choose another." : "There is no board yet."),
  ];
  return { data: [board, boards], draw };
}

/**
 * @param {Place} place
 * @param {Season[]} seasons
 */
function missingSeasonView(place, seasons) {
  const draw = () => [pickers(place, seasons), title(where(place)), note("The board has no such season. Choose another.")];
  return { data: [place, seasons, boards.length], draw };
}

/** @type {{ hash?: string, season?: string }} */
let chosen = {};

/**
 * Stays the same for an address, or a season would leave the screen with its seal.
 * @param {string} hash
 * @param {Season[]} seasons
 */
function defaultSeason(hash, seasons) {
  const best = seasons.find((it) => hash === chosen.hash && it.season === chosen.season)
    ?? seasons.find((it) => !it.open && !it.seal && it.players > 0) ?? seasons.at(0);
  chosen = { hash, season: best?.season };
  return chosen.season ?? "all";
}

/**
 * @param {string} board
 * @param {string} season
 * @param {string} n
 * @returns {Promise<Review>}
 */
async function readReview(board, season, n) {
  const [{ format = "number", decimals = 0 }, { rows, hidden, ...rest }] =
    await Promise.all([read(["boards", board]), read(["boards", board, "review"], { season, n })]);
  const ranking = { ...rest, format, decimals };
  /** @param {object} row */
  const complete = (row) => ({ ...ranking, hidden_by: [], ...row });
  return { ...ranking, rows: rows.map(complete), hidden: hidden.map(complete) };
}

/**
 * @param {Place} place
 * @param {Season[]} seasons
 */
function pickers({ board, season }, seasons) {
  /** @param {string} name */
  const option = (name) => new Option(seasonLabel(name), address({ board, season: name }));
  const groups = Object.entries({
    Open: seasons.filter((it) => it.open),
    "Ended, not sealed": seasons.filter((it) => !it.open && !it.seal),
    Sealed: seasons.filter((it) => it.seal),
  }).map(([label, some]) =>
    some.length > 0 && element("optgroup", { label }, ...some.map((it) => option(it.season))));
  const isMissing = season !== "all" && !seasons.some((it) => it.season === season);
  return element("div", { class: "pickers" },
    boardPicker(board),
    picker("Season", address({ board, season }), [isMissing && option(season), option("all"), ...groups]));
}

/** @param {string} board */
function boardPicker(board) {
  const names = new Set([...boards.map((it) => it.board), board]);
  return picker("Board", address({ board }), [...names].map((it) => new Option(it, address({ board: it }))));
}

/**
 * @param {string} label
 * @param {string} value
 * @param {import("./dom.js").Child[]} options Their values are addresses.
 */
function picker(label, value, options) {
  const id = label.toLowerCase();
  const select = element("select", { id, "data-focus": id }, ...options);
  select.value = value;
  select.addEventListener("change", () => { location.hash = select.value; });
  return element("div", {}, element("label", { for: id }, label), select);
}

/** @param {Review} review */
function head(review) {
  const { season, state, of, seal_at_ms: sealAt } = review;
  return element("div", { id: "review", class: "hero", "data-state": state },
    element("div", {},
      title(where(review)),
      element("p", { class: "state" }, stateWords(review)),
      note(plural(of, "ranked player", "ranked players"), review.hidden.length > 0 && ", and hidden ones"),
      state !== "sealed" && sealAt !== undefined && note("Final on ", deadline(sealAt))),
    state === "ended" && element("div", { class: "actions" },
      actionButton("seal", "Seal now", season, () => seal(review)), given() && note("Needs an admin’s key")));
}

/** @param {Review} review */
function bannedWarning({ state, rows }) {
  const { length } = rows.filter((it) => it.banned);
  return state === "ended" && length > 0 && element("p", { id: "warning" },
    `${plural(length, "banned player is", "banned players are")} still ranked here, and will be sealed unless hidden.`);
}

/**
 * @param {string} id
 * @param {string} heading
 * @param {Row[]} rows
 */
const rowsPanel = (id, heading, rows) => rows.length > 0 && element("div", { class: "panel" },
  element("h3", {}, heading), element("ol", { id }, ...rows.map(reviewRow)));

/** @param {Review} review */
const rankedPanel = ({ state, rows }) => rowsPanel("ranked", state === "sealed" ? "Final ranks" : "Ranked", rows);

/** @param {Review} review */
const hiddenPanel = ({ hidden }) => rowsPanel("unranked", "Hidden, with the ranks that they would have", hidden);

/** @param {Review} review */
const hasHiddenWinner = ({ hidden }) => hidden.some((it) => it.rank <= WINNERS);

/** @param {Row} row */
function reviewRow(row) {
  const { player, rank, banned } = row;
  const data = { "data-player": player, "data-rank": rank, "data-banned": banned, "data-hidden": isHidden(row) };
  return element("li", { class: "entry", ...data },
    element("div", { class: "subject placed" },
      element("span", { class: "rank" }, number(rank)),
      element("div", {}, player === null ? "(erased)" : playerLink(row), " ", banned && badge("Banned"), publicNameNote(row))),
    element("div", { class: "result" }, element("strong", {}, scoreText(row.score, row))),
    element("p", { class: "when sub" }, moment(row.time_ms)),
    scoreButtons(row, row, row.hidden_by.includes("player") && playerButton("unhide", "Unhide player", row, unhidePlayer)),
    hiddenNote(row),
    row.ban && element("p", { class: "why sub" }, "Banned. ", banWords(row.ban)),
    row.staff_changed_ms !== undefined && staffChange(row));
}

/** @param {Row} row Without a display name, the players' page takes a name from the metadata. */
function publicNameNote({ player, display_name: displayName, metadata }) {
  const [name, plain] = [metadata, null].map((it) => nameOf({ player, display_name: displayName, metadata: it }));
  return name !== plain && note("Shown as ", isolated(name));
}

/**
 * @param {Place} place
 * @returns {Promise<import("./support-dialog.js").Question>}
 */
async function seal({ board, season }) {
  const review = await readReview(board, season, CHECKED_ROWS);
  const { rows, hidden } = review;
  if (review.state !== "ended") throw new Failure(`The season is ${review.state} by now.`);
  const field = textField("admin-key", "Admin’s key, unless you signed in with one");
  field.input.type = "password";
  return {
    title: phrase`Seal ${where(review)}?`,
    body: [
      paragraph`The ranks become final. Nobody can correct, hide or unhide a score afterwards.`,
      effect("shows", "The first ranks", rows.filter((it) => it.rank <= WINNERS), whoExactly),
      effect("banned", "Banned, but sealed with a rank", rows.filter((it) => it.banned), whoExactly),
      effect("hides", "Hidden for good", hidden, whoExactly),
      given() && field.node,
    ],
    verb: "Seal for good",
    grave: true,
    subject: { about: "season", board, season },
    again: () => seal(review),
    async run(write) {
      const key = field.input.value.replace(/[^!-~]/g, "");
      const headers = { ...ifMatch(review.seal_etag), ...(key !== "" && { Authorization: `Bearer ${key}` }) };
      const path = `${route(["boards", board, "seasons", season])}:seal`;
      await write({ method: "POST", path, headers }).catch((error) => {
        const lacksKey = ["key_required", "scope_required"].includes(error.code);
        throw lacksKey ? field.invalid("Not sealed: that needs an admin’s key.") : error;
      });
    },
  };
}
