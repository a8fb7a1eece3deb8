// The meaning of a typed name on the players' page: an id, a display name, or a name in the metadata of
// a row on the page. The service cannot search for the last kind.

import { pathOf, view } from "./boards.js";
import { shownRows } from "./ranking.js";
import { ask, Problem } from "./service.js";
import { nameOf } from "./words.js";

/** @typedef {{ player: string, display_name: string | undefined, metadata: unknown }} Named */

const MATCHES_MAX = 8;

/**
 * The rows of this ranking that have the name, or else those whose names begin so.
 * @param {string} name
 * @returns {Promise<{ rows: Named[], more: boolean } | Problem>}
 */
export async function matches(name) {
  if (name === "") return { rows: [], more: false };
  const found = await search(`${pathOf(view.board)}/players`, { name, season: view.season });
  if (found instanceof Problem) return found;
  const rows = found?.rows ?? [];
  const equal = called(name, [...rows, ...shownRows()]);
  if (equal.length === 0) return { rows, more: found?.more ?? false };
  return { rows: equal, more: equal.length >= MATCHES_MAX && found?.more };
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
 * The answer, a passing `Problem`, or `null` if the key does not allow the search.
 * @param {string} path
 * @param {Record<string, string>} params
 */
async function search(path, params) {
  // Without a leader too, when scores are still shown and typed.
  const query = new URLSearchParams({ ...params, n: `${MATCHES_MAX}`, consistency: "stale" });
  try {
    return (await ask(`${path}?${query}`, { quiet: true })).body;
  } catch (problem) {
    if (!(problem instanceof Problem)) throw problem;
    return problem.passing && problem.status !== 501 ? problem : null;
  }
}
