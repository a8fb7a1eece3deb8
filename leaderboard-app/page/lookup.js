// The meaning of a typed name on the players' page: an id, a display name, or a name in the metadata of
// a row on the page. The service cannot search for the last kind.

import { pathOf, view } from "./boards.js";
import { shownRows } from "./ranking.js";
import { ask, Problem } from "./service.js";
import { nameOf } from "./words.js";

/** @typedef {{ player: string, display_name: string | undefined, metadata: unknown }} Named */

const MATCHES_MAX = 8;

/** @param {string} name Without case, width and accents, as the service compares display names. */
const fold = (name) => name.normalize("NFKD").replace(/\p{M}/gu, "").toLowerCase();

/**
 * The rows of this ranking that have the name, or else those whose names begin so.
 * The service finds an id only as it is written. So the page also asks for its usual spellings, and
 * searches the rows that it shows.
 * @param {string} name
 * @returns {Promise<{ rows: Named[], more: boolean } | Problem>}
 */
export async function matches(name) {
  if (name === "") return { rows: [], more: false };
  const [players, { season }] = [`${pathOf(view.board)}/players`, view];
  const [found, spelt] = await Promise.all([
    search(players, { name, season }),
    read(`${players}:batchGet`, { season }, {
      method: "POST",
      headers: { "Content-Type": "application/json" },
      body: JSON.stringify({ players: spellings(name) }),
    }),
  ]);
  if (found instanceof Problem) return found;
  if (spelt instanceof Problem) return spelt;
  /** @type {Named[]} */
  const shown = shownRows().filter((/** @type {Named} */ row) => fold(nameOf(row)).startsWith(fold(name)));
  /** @type {Map<string, Named>} */
  const byId = new Map([...(found?.rows ?? []), ...(spelt?.players ?? []), ...shown].map((row) => [row.player, row]));
  const withId = byId.get(name);
  if (withId !== undefined) return { rows: [withId], more: false };
  const equal = [...byId.values()].filter((row) => [row.player, nameOf(row)].map(fold).includes(fold(name)));
  const rows = equal.length > 0 ? equal : [...byId.values()];
  const mayHaveMore = found?.more && (equal.length === 0 || equal.length >= MATCHES_MAX);
  return { rows: rows.slice(0, MATCHES_MAX), more: mayHaveMore || rows.length > MATCHES_MAX };
}

/** @param {string} name */
function spellings(name) {
  const lower = name.toLowerCase();
  const capitalise = (/** @type {RegExp} */ letters) => lower.replace(letters, (it) => it.toUpperCase());
  return [...new Set([lower, name.toUpperCase(), capitalise(/^./u), capitalise(/(?<!\p{L})\p{L}/gu)])];
}

/**
 * The players whom a score for this name may be meant for: a new one only if nobody has the name.
 * That one is `unsure` if only this board could be searched.
 * @param {string} name
 * @returns {Promise<(Partial<Named> & { unsure?: boolean })[] | Problem>}
 */
export async function recipients(name) {
  const [shown, board] = [called(name, shownRows()), pathOf(view.board)];
  if (shown[0]?.player === name) return shown;
  // The player may be new to this board, but not every key may search them all.
  const everywhere = await search("/v1/players", { name });
  const found = everywhere ?? await search(`${board}/players`, { name });
  if (found instanceof Problem) return found;
  const equal = called(name, [...(found?.players ?? found?.rows ?? []), ...shown]);
  return equal.length > 0 ? equal : [{ player: name, unsure: everywhere === null && found !== null }];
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
 * The answer, a passing `Problem`, or `null` if the service refuses the search, as it does for some keys.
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
    return problem.passing && problem.status !== 501 ? problem : null;
  }
}
