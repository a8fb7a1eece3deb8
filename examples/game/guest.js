// One guest for each device: the device keeps a random secret, and `server.py` gives a token for it.
// Never put an API key into a page.
import { Leaderboard } from "./leaderboard.js";

const LOGIN_MS = 10_000;
/** The statuses with which servers of static files refuse a POST. */
const NO_LOGIN = [403, 404, 405, 501];

/** @type {Map<string, string>} If the browser denies storage, the guest lasts as long as the page. */
const memory = new Map();

/** @param {string} key */
export function load(key) {
  try {
    return localStorage.getItem(key) ?? memory.get(key);
  } catch {
    return memory.get(key);
  }
}

/**
 * @param {string} key
 * @param {string} value
 * @returns {boolean} Whether the value outlasts the page.
 */
export function save(key, value) {
  memory.set(key, value);
  try {
    localStorage.setItem(key, value);
    return true;
  } catch {
    return false;
  }
}

/**
 * @typedef {object} Session
 * @property {Leaderboard} client
 * @property {string} board
 * @property {string} season
 * @property {string} player
 * @property {string} owner Of the outbox.
 * @property {string} name
 * @property {string} warning Tells the player when this browser will forget the guest. Otherwise it is empty.
 * @property {(name: string) => Session} withName Needs no answer: the new client logs in at its first request.
 */

/**
 * Its errors are for developers.
 * @param {string} login The URL of the login.
 * @param {string} name
 * @returns {Promise<Session>}
 */
export async function logIn(login, name) {
  const url = new URL(login, location.href);
  const key = keyOf("guest", url);
  const known = load(key);
  const posted = known ?? newSecret();
  // A device that has lost its secret may have it in a cookie, which the answer then hands over.
  const answer = await post(url, name, { secret: posted, stored: known !== undefined });
  if (NO_LOGIN.includes(answer.status) && url.origin === location.origin && url.hostname === "localhost") return trial(name);
  const { service, board, player, token, secret = posted } = await read(answer);
  // Another tab was quicker.
  if (load(key) !== known) return logIn(login, name);
  const warning = warningOf(save(key, secret), url);
  save(keyOf("last login", url), JSON.stringify({ service, board, player }));
  /** @type {(name: string, unused?: string[]) => Session} */
  const withName = (name, unused = []) => {
    // The token carries the name. The client calls this function again when the token has expired.
    const renew = async () => unused.pop() ?? (await read(await post(url, name, { secret, stored: true }))).token;
    return { client: new Leaderboard(service, { token: renew }), board, season: "week", player, owner: player, name, warning, withName };
  };
  return withName(name, [token]);
}

/**
 * The session of the last visit, if there was one. Its client has no token, so its outbox shows scores, but sends none.
 * @param {string} login The URL of the login.
 * @returns {Session | undefined}
 */
export function lastSession(login) {
  try {
    const { service, board, player } = JSON.parse(load(keyOf("last login", new URL(login, location.href))) ?? "");
    const client = new Leaderboard(service, { token: () => Promise.reject(new Error("The login has not answered yet.")) });
    /** @type {Session} */
    const session = { client, board, season: "week", player, owner: `${player}`, name: "", warning: "", withName: () => session };
    return session;
  } catch {
    return undefined;
  }
}

/**
 * Games can share an origin, and each has its own guest.
 * @param {string} what
 * @param {URL} login
 */
function keyOf(what, login) {
  return `${what} ${login.origin}${login.pathname}`;
}

/**
 * A first trial, with a local cluster that has no keys. Each name is a player, and all share one outbox.
 * @param {string} name
 * @returns {Session}
 */
function trial(name) {
  const client = new Leaderboard("http://localhost:8080");
  return { client, board: "default", season: "all", player: name, owner: "", name, warning: "", withName: trial };
}

/**
 * @param {boolean} isStored
 * @param {URL} login
 */
function warningOf(isStored, login) {
  if (!isStored) return "This browser lets the game store nothing here. When you leave or reload the page, you may lose your rank.";
  // WebKit clears the storage later, and no call tells that. Only the cookie of a login on this site outlasts it.
  if (navigator.vendor !== "Apple Computer, Inc.") return "";
  const isOnOtherSite = [...location.ancestorOrigins].some((it) => it !== location.origin);
  if (isOnOtherSite) return "Inside another site, this browser forgets you when it closes. You then lose your rank.";
  return login.origin === location.origin ? "" : "This browser forgets you if you do not play for a week. You then lose your rank.";
}

function newSecret() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * @param {URL} login
 * @param {string} name
 * @param {{ secret: string, stored: boolean }} guest In the body, because logs keep URLs. A stored secret overrules the cookie.
 */
function post(login, name, guest) {
  const url = new URL(login);
  url.searchParams.set("name", name);
  // The path names the cookie, and a proxy may hide it from the login.
  const body = JSON.stringify({ ...guest, path: url.pathname });
  // A redirect would take the secret elsewhere.
  return fetch(url, { method: "POST", body, redirect: "error", signal: AbortSignal.timeout(LOGIN_MS) }).catch(() => {
    throw new Error(`The login at ${url.origin}${url.pathname} does not answer.`);
  });
}

/** @param {Response} answer */
async function read(answer) {
  const login = await answer.json().catch(() => undefined);
  if (answer.ok && login?.token) return login;
  const hint = answer.ok || NO_LOGIN.includes(answer.status) ? "Check its URL in index.html." : "Try again later.";
  throw new Error(`The login failed with status ${answer.status}. ${login?.detail ?? hint}`);
}
