// The connections and requests that the tabs of a browser may spend on lists.
import { IS_BROWSER, randomKey } from "./requests.js";
import { sleep, watchdog } from "./time.js";
/** @import { List } from "./events.js" */

/** Four requests a second: a token may send ten, and have 32 streams, of which closed ones count for 6 s. */
const REQUEST_GAP_MS = 250;
const POLL_VISIBLE_MS = 1000;
const POLL_HIDDEN_MS = 5000;
const HEARTBEAT_MS = 20_000;
/** Longer than the minute for which browsers delay the timers of hidden tabs. */
const TAB_SILENCE_MAX_MS = 90_000;

/**
 * @typedef {object} Follower The private state of one call of `follow`.
 * @property {string} target The stream.
 * @property {string} probe A small read that has the ranking's `ETag`.
 * @property {AbortSignal} [signal]
 * @property {number} streamsMax
 * @property {List} [list]
 * @property {string | null} [etag] The list is at least as new as this tag.
 * @property {boolean} resumes Whether the next stream continues from the list.
 * @property {number} failures
 * @property {() => void} [onBudgetChange]
 */

/**
 * Keeps lists from using up what a score needs: the browser's six HTTP/1.1 connections to a host, and the token's rate.
 *
 * Invariant: all tabs of an origin together hold `streamsMax` streams, and their lists average one request in `REQUEST_GAP_MS`.
 * Tabs only tell each other what they want, so none waits for another. Web Locks would need a secure context.
 */
class FollowBudget {
  /** Older tabs sort first, and get the streams. */
  #id = "";
  /** @type {Follower[]} */
  #followers = [];
  /** @type {Map<string, { streams: number, heardAt: number }>} The other tabs that follow lists. */
  #tabs = new Map();
  /** @type {BroadcastChannel | undefined} */
  #channel;
  #disconnect = () => {};
  #queue = Promise.resolve();
  #lastGrantAt = -Infinity;
  /** The requests since the last grant. */
  #spent = 0;

  /** @param {Follower} follower */
  join(follower) {
    if (this.#followers.push(follower) === 1) this.#connect();
    this.#announce();
  }

  /** @param {Follower} follower */
  leave(follower) {
    this.#followers = this.#followers.filter((it) => it !== follower);
    follower.onBudgetChange?.();
    this.#announce();
    if (this.#followers.length === 0) this.#disconnect();
  }

  /** @param {Follower} follower */
  mayStream(follower) {
    const place = this.#followers.indexOf(follower);
    const taken = [...this.#tabs].reduce((sum, [id, { streams }]) => sum + (id < this.#id ? streams : 0), 0);
    // A hidden tab may be frozen, and could then not give its stream back.
    return !isHidden() && place >= 0 && taken + place < follower.streamsMax;
  }

  /**
   * Waits until this tab may send a request.
   * @param {AbortSignal} [signal]
   * @returns {Promise<void>}
   */
  acquire(signal) {
    return new Promise((resolve) => {
      const cancel = watchdog(Infinity, signal, resolve);
      this.#queue = this.#queue.then(async () => {
        // With jitter, so that tabs that were opened together do not send in bursts.
        const gapMs = REQUEST_GAP_MS * (0.5 + Math.random());
        const waitMs = () => this.#lastGrantAt + gapMs * this.#spent * (this.#tabs.size + 1) - performance.now();
        while (!signal?.aborted && waitMs() > 0) await sleep(waitMs(), signal);
        if (!signal?.aborted) [this.#lastGrantAt, this.#spent] = [performance.now(), 1];
        cancel();
        resolve();
      });
    });
  }

  /** Counts a second request under one grant, which delays the next grant. */
  charge() {
    this.#spent += 1;
  }

  /**
   * Waits between two polls, or until the tab is shown.
   * @param {Follower} follower
   * @returns {Promise<void>}
   */
  rest(follower) {
    const wasHidden = isHidden();
    return new Promise((resolve) => {
      const cancel = watchdog(wasHidden ? POLL_HIDDEN_MS : POLL_VISIBLE_MS, follower.signal, resolve);
      follower.onBudgetChange = () => wasHidden && !isHidden() && (cancel(), resolve());
    });
  }

  #connect() {
    this.#id = `${Date.now()} ${randomKey()}`;
    this.#channel = globalThis.BroadcastChannel && new BroadcastChannel("raft-leaderboard-follow");
    this.#channel?.addEventListener("message", ({ data: { id, streams, isGone } }) => {
      const isNew = !this.#tabs.has(id);
      if (isGone) this.#tabs.delete(id);
      else this.#tabs.set(id, { streams, heardAt: performance.now() });
      if (isNew && !isGone) this.#announce();
      else this.#enforce();
    });
    const listeners = new AbortController();
    const { signal } = listeners;
    let isGone = false;
    for (const type of ["visibilitychange", "pagehide", "pageshow"]) {
      globalThis.addEventListener?.(type, () => {
        if (type !== "visibilitychange") isGone = type === "pagehide";
        this.#announce(isGone);
      }, { signal });
    }
    const heartbeat = setInterval(() => this.#announce(), HEARTBEAT_MS);
    this.#disconnect = () => {
      clearInterval(heartbeat);
      listeners.abort();
      this.#channel?.close();
      this.#channel = undefined;
      this.#tabs.clear();
    };
  }

  #announce(isGone = this.#followers.length === 0) {
    this.#channel?.postMessage({ id: this.#id, streams: isHidden() ? 0 : this.#followers.length, isGone });
    this.#enforce();
  }

  #enforce() {
    for (const [id, { heardAt }] of this.#tabs) if (performance.now() - heardAt > TAB_SILENCE_MAX_MS) this.#tabs.delete(id);
    for (const follower of this.#followers) follower.onBudgetChange?.();
  }
}

const budget = IS_BROWSER ? new FollowBudget() : undefined;

function isHidden() {
  return globalThis.document?.visibilityState === "hidden";
}

export { budget, FollowBudget };
