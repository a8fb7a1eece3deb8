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
 */
export function save(key, value) {
  memory.set(key, value);
  try {
    localStorage.setItem(key, value);
  } catch {
    // It is in `memory`.
  }
}

/**
 * @param {string} login The URL of the login.
 * @param {string} name
 * @returns {Promise<{ client: Leaderboard, board: string, season: string, player: string, name: string }>}
 */
export async function logIn(login, name) {
  const url = new URL(login, location.href);
  // Games can share an origin, and one game's login must not get the secret of another.
  const key = `guest ${url.origin}${url.pathname}`;
  url.searchParams.set("name", name);
  const known = load(key);
  let secret = known ?? newSecret();
  // A device without a secret may have one in a cookie, which the answer then hands over.
  const answer = await post(url, secret, known ? "omit" : "same-origin");
  if (NO_LOGIN.includes(answer.status) && url.origin === location.origin && url.hostname === "localhost") {
    // A first trial, with a local cluster that has no keys.
    return { client: new Leaderboard("http://localhost:8080"), board: "default", season: "all", player: name, name };
  }
  const { service, board, player, token, secret: fromCookie } = await read(answer);
  // Another tab was quicker.
  if (load(key) !== known) return logIn(login, name);
  secret = fromCookie ?? secret;
  save(key, secret);
  const unused = [token];
  // The client calls this function again when the token has expired.
  const renew = async () => unused.pop() ?? (await read(await post(url, secret, "omit"))).token;
  return { client: new Leaderboard(service, { token: renew }), board, season: "week", player, name };
}

function newSecret() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * @param {URL} url
 * @param {string} secret In the body, because logs keep URLs.
 * @param {RequestCredentials} credentials
 */
function post(url, secret, credentials) {
  const body = JSON.stringify({ secret });
  // A redirect would take the secret elsewhere.
  return fetch(url, { method: "POST", body, credentials, redirect: "error", signal: AbortSignal.timeout(LOGIN_MS) }).catch(() => {
    throw new Error(`The login at ${url.origin}${url.pathname} does not answer. Try again later.`);
  });
}

/** @param {Response} answer */
async function read(answer) {
  const login = await answer.json().catch(() => undefined);
  if (answer.ok && login?.token) return login;
  const hint = answer.ok || NO_LOGIN.includes(answer.status) ? "Check its URL in index.html." : "Try again later.";
  throw new Error(`The login failed with status ${answer.status}. ${login?.detail ?? hint}`);
}
