// Talking to the service: one request, what may be wrong with its answer, and asking again.

import { credentials, missed } from "./key.js";

/** @type {number} */
const POLL_MS = 1000;
const POLL_MS_MAX = 8000; // after repeated failures
const REQUEST_MS_MAX = 3000;
// How much longer than the service we wait, so that it can still tell why it was late.
const GRACE_MS = 2000;
const DOWNLOAD_MS_MAX = 10 * 60_000;
const PATIENCE_MS_MAX = 60_000; // whatever `Retry-After` says
const KEY_LIFE_MS = 9 * 60_000; // the service remembers a key for ten minutes: never ask later
const RENEWALS_MAX = 3; // one is enough, unless the cluster drops keys within a round trip
const LIMITED_POLL_MS = 15_000; // under a rate limit
// Behind a proxy's password, this turns a 401 into a 403, after which the browser keeps the password.
const FROM_PAGE = { "X-Requested-With": "fetch" };

/** A proxy may have the service below any path. The page's own address may have a password, which `fetch` refuses. */
export const SERVICE_URL = new URL(".", location.origin + location.pathname).href;

const sentWith = new WeakMap(); // response -> the API key at the time of its request
let latestIndex = null; // the highest log index of all answers
let limitedUntil = 0; // some minutes after the last 429

/** An answer that is not a success, or no answer at all (`status` 0), in the words of RFC 9457. */
export class Problem extends Error {
  constructor(status, body, { retryAfterMs = 0, id = "", recorded = false, renewable = false } = {}) {
    super(body.title);
    this.status = status;
    this.title = String(body.title);
    this.detail = String(body.detail ?? "");
    this.code = String(body.code ?? "");
    this.retryAfterMs = retryAfterMs;
    this.id = id; // of the request, by which it is found in the logs
    this.recorded = recorded; // under the idempotency key, so it holds for earlier tries too
    this.renewable = renewable; // this try had no effect, and `latestIndex` suits another
    this.at = Date.now();
    // What a reply does not say is assumed as badly as its status allows.
    const mine = status >= 400 && status < 500; // the fault of the request
    this.outcome = body.outcome ?? (mine ? "not_applied" : "unknown");
    this.retry = body.retry ?? (mine && status !== 429 ? "never" : "same_key_only");
  }

  get noLeader() {
    return this.status === 503 && /no.?(leader|quorum)/i.test(`${this.code} ${this.title}`);
  }

  /** Whether it may be gone by itself in a moment. */
  get transient() {
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }

  /** How long the service wants to be left alone from now on. */
  get restMs() {
    return Math.max(0, this.at + this.retryAfterMs - Date.now());
  }

  get words() {
    return [this.title, this.detail].filter(Boolean).map(sentence).join(" ");
  }
}

/** The text with a capital and a full stop. A node such as `n2` keeps its spelling. */
export function sentence(text) {
  const end = /[.!?]$/.test(text) ? "" : ".";
  const start = /^n\d/.test(text) ? text[0] : text[0].toUpperCase();
  return start + text.slice(1) + end;
}

/**
 * Sends one request, which the service has `timeout` milliseconds for: `{ body, text, headers }`
 * of a success, or throws a `Problem`. The refusal of a `quiet` one does not ask for an API key.
 */
export async function ask(path, { timeout = REQUEST_MS_MAX, quiet = false, headers, ...init } = {}) {
  const signal = AbortSignal.timeout(timeout + GRACE_MS);
  const within = { ...headers, "Request-Timeout": `${timeout}ms` };
  const response = await reach(path, { signal, headers: within, ...init });
  // Not for streams: their 429 may mean too many viewers, and then polls must be quick.
  if (response.status === 429) limitedUntil = Date.now() + 20 * LIMITED_POLL_MS;
  const text = await response.text().catch(() => { throw unreached(signal); });
  const body = parsed(text);
  if (response.ok && body !== null) return { body, text, headers: response.headers };
  throw refusal(response, body, quiet);
}

/**
 * Like `ask`, for one try of the write `{ key, since, triesInDoubt }`. From its first try in doubt
 * on, `since` stays: with a later index, it could count again once the cluster has dropped its key.
 */
export async function askWithKey(write, path, { headers, ...init }) {
  for (let renewals = 0; ; renewals += 1) {
    if (write.triesInDoubt === 0) write.since = latestIndex;
    write.triesInDoubt += 1;
    const keyed = { ...headers, "Idempotency-Key": write.key };
    if (Number.isInteger(write.since)) keyed["Idempotency-Since"] = String(write.since);
    try {
      return await ask(path, { ...init, headers: keyed });
    } catch (problem) {
      const renews = problem.renewable && write.triesInDoubt === 1 && renewals < RENEWALS_MAX;
      if (renews || problem.outcome === "not_applied") write.triesInDoubt -= 1;
      if (!renews) throw problem;
    }
  }
}

/** A new idempotency key. */
export function makeKey() {
  // Not `randomUUID`: that needs a secure context, and this page may be opened over plain HTTP.
  const random = crypto.getRandomValues(new Uint8Array(16));
  return `page-${[...random].map((b) => b.toString(16).padStart(2, "0")).join("")}`;
}

/** Whether the service may have dropped the key of a write that was made `at` some time. */
export const expired = ({ at }) => Date.now() - at > KEY_LIFE_MS;

/**
 * Repeats `send`, one try of the write, until an answer settles it, or the time or the key runs
 * out: "committed", "refused" or "unknown". Sets the write's `tries`, and its `answer` or `problem`.
 */
export async function untilSettled(write, send, progressed, timeoutMs) {
  const began = Date.now();
  for (let round = 0; !expired(write); round += 1) {
    write.tries += 1;
    progressed(write);
    try {
      write.answer = await send(write);
      return "committed";
    } catch (problem) {
      if (!(problem instanceof Problem)) throw problem;
      write.problem = problem;
      // Once a try may have counted, a later "not applied" only speaks for itself; only a refusal
      // that is recorded under the key also tells that no earlier try got through.
      if (problem.retry === "never" && problem.recorded) return "refused";
      if (problem.retry === "never" || Date.now() - began > timeoutMs) break;
      progressed(write);
      await backOff(round, problem);
    }
  }
  return write.triesInDoubt > 0 ? "unknown" : "refused";
}

function backOff(round, problem) {
  const backoff = Math.min(300 * 1.7 ** round, 5000) * (0.8 + Math.random() * 0.4);
  return new Promise((done) => setTimeout(done, Math.max(backoff, problem.restMs)));
}

/** Takes note of a log index that came in the answer with these headers. */
export function recordIndex(index, headers) {
  if (!Number.isSafeInteger(index) || headers.get("Raft-Cluster") === "unconfirmed") return;
  latestIndex = Math.max(index, latestIndex ?? 0);
}

function recordAnswer({ headers }) {
  const offered = Number(headers.get("Idempotency-Since") ?? NaN);
  // It replaces a higher one too: that would be of another log.
  if (Number.isSafeInteger(offered)) latestIndex = offered;
  else recordIndex(Number(headers.get("Raft-Index") ?? NaN), headers);
}

/**
 * Has the browser keep a file, and tells its `{ body: { name, bytes } }`. A link would do the same,
 * but cannot show the API key.
 */
export async function download(path) {
  const signal = AbortSignal.timeout(DOWNLOAD_MS_MAX);
  const response = await reach(path, { signal });
  if (!response.ok) throw refusal(response, parsed(await response.text().catch(() => "")));
  const file = await response.blob().catch(() => { throw unreached(signal); });
  // Behind a proxy that speaks HTTP/1.0, a cut looks like the end. The first line has no row.
  const rows = Number(response.headers.get("Export-Rows") ?? NaN);
  if ((await file.text()).split("\n").length - 2 < rows) throw unreached(signal);
  const link = document.createElement("a");
  const disposition = response.headers.get("Content-Disposition") ?? "";
  const encoded = /filename\*=UTF-8''([^;]+)/.exec(disposition)?.[1] ?? "";
  link.download = decodeURIComponent(encoded) || (/filename="([^"]+)"/.exec(disposition)?.[1] ?? "");
  link.href = URL.createObjectURL(file);
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), DOWNLOAD_MS_MAX);
  return { body: { name: link.download, bytes: file.size } };
}

/** A response whose head is there, or a `Problem`. */
export async function reach(path, { headers, ...init }) {
  try {
    const { Authorization } = credentials();
    const response = await fetch(new URL(`.${path}`, SERVICE_URL), {
      cache: "no-store", headers: { ...FROM_PAGE, ...credentials(), ...headers }, ...init,
    });
    sentWith.set(response, Authorization);
    recordAnswer(response);
    return response;
  } catch {
    throw unreached(init.signal);
  }
}

const unreached = (signal) => new Problem(0, signal.aborted
  ? { title: "No answer in time", detail: "The service may be busy, or the network slow." }
  : { title: "The service does not answer", detail: "Is it running, and are you online?" });

/** What a response says that is not what was asked for. */
export function refusal(response, body, quiet = false) {
  const told = body !== null && typeof body === "object" ? body : {};
  // Behind a proxy's password, a missing key gets 403: after a 401, the browser would forget the password.
  if (told.code === "scope_required" && sentWith.get(response) === undefined) told.code = "key_required";
  // A late refusal of the previous key says nothing about this one.
  if (!quiet && sentWith.get(response) === credentials().Authorization) missed(told.code);
  const title = response.ok ? "The answer could not be understood" : `Error ${response.status}`;
  const wait = Number.parseFloat(response.headers.get("Retry-After") ?? "0") * 1000;
  const retryAfterMs = Number.isFinite(wait) ? Math.min(Math.max(0, wait), PATIENCE_MS_MAX) : 0;
  const id = response.headers.get("X-Request-Id") ?? "";
  const recorded = response.headers.has("Idempotency-Recorded");
  const renewable = response.headers.has("Idempotency-Since");
  // The service's detail is advice about headers, for programs.
  if (told.code === "idempotency_key_expired") told.detail = "";
  return new Problem(response.status, { title, ...told }, { retryAfterMs, id, recorded, renewable });
}

export function parsed(text) {
  try {
    return JSON.parse(text);
  } catch {
    return null; // For instance the error page of a proxy: the status says enough.
  }
}

/** The rest between reads in the background. A rate limit must leave room for what the visitor does. */
export const paced = (restMs) => (Date.now() < limitedUntil ? Math.max(restMs, LIMITED_POLL_MS) : restMs);

/** How long to rest after so many failures, by a little chance: not all pages come back at once. */
export function backoffMs(failures, problem = null) {
  const backoff = Math.min(POLL_MS * 1.6 ** failures, POLL_MS_MAX);
  return Math.max(backoff * (0.85 + Math.random() * 0.3), problem?.restMs ?? 0);
}

/**
 * Runs `task` every `every()` milliseconds while the page is visible, never twice at once, and ever
 * less often while it throws a `Problem`, which is given to `failed`. The result of `poller` runs
 * it at once.
 */
export function poller(task, { every = () => POLL_MS, failed = () => {} } = {}) {
  let timer = 0;
  let failures = 0;
  let running = false;
  let again = false;

  async function run() {
    clearTimeout(timer);
    again = running;
    if (running || document.hidden) return;
    running = true;
    let rest = POLL_MS_MAX;
    try {
      await task();
      failures = 0;
      rest = every();
    } catch (problem) {
      if (!(problem instanceof Problem)) throw problem;
      failures += 1;
      rest = backoffMs(failures, problem);
      failed(problem);
    } finally {
      running = false;
      timer = setTimeout(run, again ? 0 : rest);
    }
  }

  document.addEventListener("visibilitychange", run);
  return run;
}
