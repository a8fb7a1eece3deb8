// The meaning of a typed name on the players' page: an id, a display name, or a name in the metadata of
// a row on the page. The service cannot search for the last kind.

import { pathOf, view } from "./boards.js";
import { given } from "./key.js";
import { isWhole, shownRows } from "./ranking.js";
import { ask, Problem } from "./service.js";
import { nameOf } from "./words.js";

/** @typedef {{ player: string, display_name: string | undefined, metadata: unknown }} Named */

const MATCHES_MAX = 8;
const TIE_PAGES_MAX = 10; // of 1,000 rows each

/** @param {string} name Without case, width and accents, as the service compares display names, and with single spaces. */
const fold = (name) => name.normalize("NFKD").replace(/\p{M}/gu, "").replace(/\s+/g, " ").toLowerCase();

/** @param {Named} row */
const foldedNames = (row) => [row.player, nameOf(row)].map(fold);

/**
 * The rows of this ranking that have the name (`areEqual`), or else those that have it as a part.
 * The service finds an id only as it is written. So the page also asks for its usual spellings, and
 * searches the rows that it shows. Unless these are all rows, the result may lack some: `isPartial`.
 * @param {string} name
 * @returns {Promise<{ rows: Named[], areEqual?: boolean, more?: boolean, isPartial?: boolean } | Problem>}
 */
export async function matches(name) {
  if (name === "") return { rows: [] };
  const [board, { season }] = [pathOf(view.board), view];
  const [found, spelt] = await Promise.all([
    search(`${board}/players`, { name, season }),
    readSpellings(board, name, season),
  ]);
  if (found instanceof Problem) return found;
  if (spelt instanceof Problem) return spelt;
  /** @type {Named[]} */
  const shown = shownRows().filter((/** @type {Named} */ row) => foldedNames(row).some((it) => it.includes(fold(name))));
  /** @type {Map<string, Named>} */
  const byId = new Map([...(found?.rows ?? []), ...(spelt?.players ?? []), ...shown].map((row) => [row.player, row]));
  const withId = byId.get(name);
  if (withId !== undefined) return { rows: [withId], areEqual: true };
  const equal = [...byId.values()].filter((row) => foldedNames(row).includes(fold(name)));
  const rows = equal.length > 0 ? equal : [...byId.values()];
  const mayHaveMore = found?.more && (equal.length === 0 || equal.length >= MATCHES_MAX);
  return {
    rows: rows.slice(0, MATCHES_MAX),
    areEqual: equal.length > 0,
    more: mayHaveMore || rows.length > MATCHES_MAX,
    isPartial: !isWhole(),
  };
}

/** How to find the players who are not on the page. That depends on the kind of names that the board has. */
export function howToFindOthers() {
  /** @type {Named[]} */
  const rows = shownRows();
  if (rows.some((row) => row.display_name)) {
    return "To find a player on another page, type the beginning of a word of the name, or the exact id.";
  }
  if (rows.some((row) => row.metadata && nameOf(row) !== row.player)) {
    return "The names on other pages cannot be searched. To find such a player, type the exact id.";
  }
  return "To find a player on another page, type the whole name exactly: with the same capitals, accents and apostrophes (' is not ’).";
}

/**
 * The place of a player in the list. The service tells only the rank, which many may share, so this
 * counts the rows of that rank. It is `null` if they are too many. Throws a `Problem`.
 * @param {{ player: string, rank: number }} row Of a ranking that is not dense.
 */
export async function placeOf({ player, rank }) {
  const board = pathOf(view.board);
  let next = `ranks?${new URLSearchParams({ from: `${rank}`, to: `${rank}`, season: view.season, consistency: "stale" })}`;
  let place = rank;
  for (let pages = 0; pages < TIE_PAGES_MAX; pages += 1) {
    /** @type {{ rows: Named[], next: string | null }} */
    const page = (await ask(`${board}/${next}`)).body;
    const at = page.rows.findIndex((row) => row.player === player);
    if (at >= 0) return place + at;
    if (page.next === null) return rank; // The player has moved meanwhile.
    place += page.rows.length;
    next = page.next;
  }
  return null;
}

/**
 * The rows whose ids are usual spellings of the name, as `read` tells them.
 * @param {string} board Its path.
 * @param {string} name
 * @param {string} season
 */
const readSpellings = (board, name, season) => read(`${board}/players:batchGet`, { season }, {
  method: "POST",
  headers: { "Content-Type": "application/json" },
  body: JSON.stringify({ players: spellings(name) }),
});

/** @param {string} name */
function spellings(name) {
  const spaced = name.replace(/\s+/g, " ");
  const lower = spaced.toLowerCase();
  const capitalise = (/** @type {RegExp} */ letters) => lower.replace(letters, (it) => it.toUpperCase());
  return [...new Set([spaced, lower, spaced.toUpperCase(), capitalise(/^./u), capitalise(/(?<!\p{L})\p{L}/gu)])];
}

/**
 * The players whom a score for this name may be meant for: a new one only if nobody has the name.
 * That one is `unsure` if the key may search only this board, and `resembles` a player of this board
 * whose id differs only in case, accents or spaces. In an outage, only the page is searched, and all have its `problem`.
 * @param {string} name
 * @returns {Promise<(Partial<Named> & { unsure?: boolean, resembles?: string, problem?: Problem })[]>}
 */
export async function recipients(name) {
  const [shown, board] = [called(name, shownRows()), pathOf(view.board)];
  if (shown[0]?.player === name) return shown;
  // The player may be new to this board, but not every key may search them all.
  const everywhere = await search("/v1/players", { name });
  const found = everywhere ?? await search(`${board}/players`, { name });
  if (found instanceof Problem) return (shown.length > 0 ? shown : [{ player: name }]).map((it) => ({ ...it, unsure: true, problem: found }));
  const equal = called(name, [...(found?.players ?? found?.rows ?? []), ...shown]);
  if (equal.length > 0) return equal;
  /** @type {Named[]} */
  const known = [...shownRows(), ...(await readSpellings(board, name, "all"))?.players ?? []];
  const resembles = known.find((row) => fold(row.player) === fold(name))?.player;
  // Visitors without a key never may search all boards, and add a new name with each first score.
  return [{ player: name, unsure: given() && everywhere === null && found !== null, resembles }];
}

/**
 * @param {string} name
 * @param {Named[]} rows Of two rows of a player, the later one counts.
 */
function called(name, rows) {
  const players = new Map(rows.map((row) => [row.player, row]));
  const withId = players.get(name);
  if (withId !== undefined) return [withId];
  // Case matters in ids: `Bob` is not `bob`.
  const named = [...players.values()].filter((row) => row.display_name || nameOf(row) !== row.player);
  return named.filter((row) => nameOf(row).toLowerCase() === name.toLowerCase());
}

/**
 * @param {string} path
 * @param {Record<string, string>} params
 */
const search = (path, params) => read(path, { ...params, n: `${MATCHES_MAX}` });

/**
 * The answer, a transient `Problem`, or `null` if the service refuses the search, as it does for some keys.
 * @param {string} path
 * @param {Record<string, string>} params
 */
async function read(path, params, request = {}) {
  // Without a leader too, when scores are still shown and typed.
  const query = new URLSearchParams({ ...params, consistency: "stale" });
  try {
    return (await ask(`${path}?${query}`, { ...request, quiet: true })).body;
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    return problem.transient && problem.status !== 501 ? problem : null;
  }
}
