// The parts of requests and answers, and their checks.
import { isRecord } from "./options.js";
/** @import { Consistency } from "./schema.js" */

/** @typedef {{ season?: string, signal?: AbortSignal }} ReadOptions */
/**
 * @typedef {object} WriteOptions
 * @property {string | undefined} [key] The idempotency key, to repeat a write whose outcome is unknown.
 * @property {number | undefined} [since] The `since` of the error that has this `key`.
 * @property {AbortSignal | undefined} [signal]
 */
/**
 * @typedef {object} QueryOptions
 * @property {Consistency | undefined} [consistency] With `session`, the answer reflects all that this client has written or read.
 * @property {number | undefined} [minIndex] The answer also reflects this `index`, for example of another client's receipt.
 * @property {AbortSignal | undefined} [signal]
 */
/**
 * @typedef {object} Condition
 * @property {string} [ifMatch] An `etag`. If it is out of date, the write fails with `condition_failed`.
 */
/** @typedef {WriteOptions & QueryOptions & Condition & { body?: unknown, ifNoneMatch?: string, withEtag?: boolean }} RequestOptions */
/** @typedef {Record<string, string | string[] | number | boolean | undefined>} Params A list repeats its parameter. */

/** Browsers enforce CORS, have few connections, and silently send a request again if a reused connection breaks. */
const IS_BROWSER = "location" in globalThis;

/**
 * Whether an endpoint answers, but not so that this page may read the answer.
 * @param {string} endpoint
 * @param {AbortSignal} signal
 */
async function isUnreadable(endpoint, signal) {
  if (new URL(endpoint).origin === globalThis.location?.origin) return false;
  /** @param {"cors" | "no-cors"} mode */
  const answers = (mode) => fetch(`${endpoint}/livez`, { mode, signal, cache: "no-store" }).then(() => true, () => false);
  return (await answers("no-cors")) && !(await answers("cors")) && !signal.aborted;
}

/**
 * The entity tag as the service has sent it. All its tags are strong, and a weak one never matches `If-Match`.
 * But a proxy that compresses an answer marks its tag as weak, with `W/`.
 * @param {unknown} etag
 */
function strongEtag(etag) {
  if (typeof etag === "string" && /^[ -~]+$/.test(etag)) return etag.replace(/(^|, *)W\//g, "$1");
  throw new TypeError("A condition is the `etag` of an answer.");
}

/** @param {string} endpoint */
function parseEndpoint(endpoint) {
  try {
    if (/^https?:\/\/[^/?#@]+(\/[^?#]*)?$/i.test(endpoint)) return new URL(endpoint).href.replace(/\/+$/, "");
  } catch {
    // That error quotes the URL, which may have a password.
  }
  throw new TypeError("An endpoint is a URL such as http://localhost:8080.");
}

/** @param {string} endpoint */
function isPlaintextNetwork(endpoint) {
  const { protocol, hostname } = new URL(endpoint);
  return protocol === "http:" && !/^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);
}

/**
 * @param {unknown} token The errors leave it out, because it is secret.
 * @param {boolean} exposesKey
 */
function checkToken(token, exposesKey) {
  if (typeof token !== "string" || !/^[!-~]+$/.test(token.trim())) throw new TypeError("A token is a string of printable ASCII characters.");
  // As for the service, a player token is one with three parts.
  if (exposesKey && token.split(".").length !== 3) {
    throw new TypeError("An API key goes over http:// only to this machine. Use https://, or set `allowPlaintext: true` on a network that you trust.");
  }
  return token.trim();
}

/** @param {number | bigint} score */
function exactScore(score) {
  const number = typeof score === "bigint" ? Number(score) : score;
  if (Number.isSafeInteger(number)) return number;
  throw new RangeError(`A score is a whole number within ±(2^53 − 1), not the ${typeof score} ${score}.`);
}

/** Pages on plain HTTP lack `crypto.randomUUID`. */
function randomKey() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * @param {string} route
 * @param {Params} params
 */
function expandRoute(route, params) {
  if (!route.startsWith("/")) throw new TypeError("A route begins with a slash.");
  const query = { ...params };
  // The `next` of a page is a URL. Only its cursor is used, so that no answer chooses the route.
  if (typeof query.cursor === "string") query.cursor = new URLSearchParams(query.cursor.split("?")[1]).get("cursor") ?? query.cursor;
  const path = route.replace(/\{(\w+)\}/g, (_, name) => {
    if (isRecord(params[name])) throw new TypeError(`The ${name} is a string, not an object. Options come last.`);
    if (Array.isArray(params[name])) throw new TypeError(`The ${name} is a string, not a list.`);
    const value = String(params[name] ?? "");
    if (value === "") throw new TypeError(`The ${name} cannot be empty.`);
    // Proxies decode `%2F` and resolve `..`, so a name in the path could choose another route.
    if (name === "player") return "-";
    if (value.split(/[/\\]/).some((part) => part === "." || part === "..")) {
      throw new TypeError(`The ${name} cannot be "${value}": a path treats "." and ".." as steps. Choose another name.`);
    }
    delete query[name];
    return encodeURIComponent(value);
  });
  const pairs = Object.entries(query).flatMap(([name, value]) => queryPairs(name, value));
  return pairs.length > 0 ? `${path}${path.includes("?") ? "&" : "?"}${pairs.join("&")}` : path;
}

/**
 * @param {string} name
 * @param {Params[string]} value
 */
function queryPairs(name, value) {
  if (value === undefined) return [];
  const items = Array.isArray(value) ? value : [value];
  // Without the parameter, the service would choose all.
  if (items.length === 0) throw new TypeError(`The list \`${name}\` cannot be empty.`);
  return items.map((item) => `${encodeURIComponent(name)}=${encodeURIComponent(item)}`);
}

/**
 * Whether an answer is about the board and the player of its request. A proxy that rewrites the
 * path, or ignores the query, brings another one.
 * @param {any} answer
 * @param {string} route
 * @param {Params} params
 * @param {any} body
 */
function matchesRequest(answer, route, params, body) {
  const namesBoard = route.endsWith("{board}") || (route.includes("{board}") && answer?.board !== undefined);
  if (namesBoard && answer?.board !== String(params.board)) return false;
  if (!route.includes("{player}")) return true;
  // A renamed player has the name in the body, and the service composes names.
  const asked = String(body?.player ?? params.player).normalize();
  const rows = Array.isArray(answer?.rows) ? answer.rows : [answer];
  return rows.some((/** @type {any} */ row) => typeof row?.player === "string" && row.player.normalize() === asked);
}

/** @param {string | null} text */
function parseIndex(text) {
  return /^\d{1,15}$/.test(text ?? "") ? Number(text) : undefined;
}

/**
 * Parses JSON without rounding integers: those that a number cannot hold become strings.
 * @param {string} text
 * @returns {any} `undefined` if the text is not JSON.
 */
function parseJson(text) {
  /** @param {string} token */
  const quote = (token) => (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token);
  // Only where a number can begin, because the cursor of a page has long runs of digits too.
  const mayRound = /(?:^|[\s:,[-])\d{16}/.test(text);
  try {
    return JSON.parse(mayRound ? text.replace(/"(?:[^"\\]|\\.)*"|-?\d[\d.eE+-]*/g, quote) : text);
  } catch {
    return undefined;
  }
}

export { checkToken, exactScore, expandRoute, IS_BROWSER, isPlaintextNetwork, isUnreadable, matchesRequest, parseEndpoint, parseIndex, parseJson, randomKey, strongEtag };
