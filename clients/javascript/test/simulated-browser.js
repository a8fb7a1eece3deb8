// A browser and a service in simulated time: pages that run the real client, with a fake IndexedDB, `localStorage` and network.
// The fakes take every freedom that some engine takes, such as a commit that wins against an abort.
import { setMaxListeners } from "node:events";
import { setImmediate as drainMicrotasks } from "node:timers/promises";

/** @typedef {{ at: number, run: () => void, page: Page | undefined }} Task */
/** @typedef {{ key: string, state: string, isStored: boolean, error?: Error }} Report */
/** @typedef {{ add: (board: string, player: string, score: number) => string, dismiss: (key: string) => void, retry: () => void }} Outbox */

const SERVICE = "http://localhost:8080";
export const PREFIX = `leaderboard outbox ["${SERVICE}","owner"] `;
/** How late `localStorage` may reach the disk. */
export const LOCAL_DELAY_MS = 60_000;
const GLOBALS = ["globalThis", "setTimeout", "clearTimeout", "setInterval", "clearInterval", "performance", "Date", "Math", "crypto", "fetch", "BroadcastChannel"];

/**
 * Turns a client's file into a function of the globals that it uses, so that each page gets its own instance.
 * @param {string} source
 */
export function compile(source) {
  return new Function(...GLOBALS, `"use strict"; ${source.replace(/^export /gm, "")}; return Leaderboard;`);
}

export class World {
  now = 0;
  /** @type {Task[]} By their times. */
  #tasks = [];
  #state;
  /** @type {Page[]} */
  pages = [];
  database = new Database(this);
  local = new LocalStorage(this);
  service = new Service(this);

  /** @param {number} seed */
  constructor(seed) {
    this.#state = Math.imul(seed, 0x9e3779b1) | 1;
  }

  /** Xorshift, between 0 and 1. */
  random() {
    this.#state ^= this.#state << 13;
    this.#state ^= this.#state >>> 17;
    this.#state ^= this.#state << 5;
    return (this.#state >>> 0) / 2 ** 32;
  }

  /**
   * @template T
   * @param {T[]} choices
   */
  pick(choices) {
    return choices[Math.floor(this.random() * choices.length)];
  }

  /**
   * Returns a function that cancels the task.
   * @param {number} ms
   * @param {() => void} run
   * @param {Page} [page] The task waits while this page stands still, and dies with it.
   */
  after(ms, run, page) {
    const task = { at: this.now + ms, run, page };
    this.#tasks.splice(this.#tasks.findLastIndex((other) => other.at <= task.at) + 1, 0, task);
    return () => void (task.run = () => {});
  }

  /** @param {number} ms */
  async run(ms) {
    const end = this.now + ms;
    await drainMicrotasks();
    for (let task; (task = this.#takeNext(end)); ) {
      this.now = Math.max(this.now, task.at);
      task.run();
      await drainMicrotasks();
    }
    this.now = end;
  }

  /** @param {number} end */
  #takeNext(end) {
    this.#tasks = this.#tasks.filter((task) => task.page?.state !== "dead");
    const at = this.#tasks.findIndex((task) => task.at <= end && (task.page?.state ?? "running") === "running");
    return at < 0 ? undefined : this.#tasks.splice(at, 1)[0];
  }

  /** The browser is killed. The database keeps what it has committed. */
  crash() {
    for (const page of this.pages) page.kill();
    this.local.fallBack();
  }
}

export class Page {
  /** @type {"running" | "still" | "away" | "dead"} A page stands still without notice. It is away after `pagehide` or `freeze`. */
  state = "running";
  /** @type {Report[]} */
  reports = [];
  /** @type {Set<{ name: string, events: EventTarget }>} */
  channels = new Set();
  #world;
  #events = new EventTarget();
  #window;

  /**
   * @param {World} world
   * @param {Function} client From `compile`.
   * @param {(report: Report) => void} [onChange]
   */
  constructor(world, client, onChange) {
    this.#world = world;
    world.pages.push(this);
    // Browsers have no such limit.
    setMaxListeners(0, this.#events);
    this.#window = {
      location: { origin: SERVICE },
      window: this.#events,
      document: { hidden: false },
      /** @type {{ type: string, target: object } | undefined} */
      event: undefined,
      localStorage: world.local.storage,
      indexedDB: { open: () => world.database.open(this) },
      IDBKeyRange: { bound: (/** @type {string} */ lower) => ({ lower }) },
      addEventListener: this.#events.addEventListener.bind(this.#events),
    };

    const globals = this.#globals();
    const Leaderboard = client(...GLOBALS.map((name) => globals[name]));
    /** @param {Report} report */
    const record = (report) => {
      this.reports.push(report);
      onChange?.(report);
    };
    /** @type {Outbox} */
    this.outbox = new Leaderboard(SERVICE).outbox("owner", { onChange: record });
  }

  /** @returns {Record<string, unknown>} */
  #globals() {
    const world = this.#world;
    /** @type {(run: () => void, ms: number) => () => void} */
    const setTimeout = (run, ms) => world.after(ms, run, this);
    /** @type {(run: () => void, ms: number) => void} */
    const setInterval = (run, ms) => void setTimeout(() => (setInterval(run, ms), run()), ms);
    const { channels } = this;

    return {
      globalThis: this.#window,
      setTimeout,
      clearTimeout: (/** @type {() => void} */ cancel) => cancel(),
      setInterval,
      performance: { now: () => world.now },
      Date: { now: () => world.now },
      Math: Object.create(Math, { random: { value: () => world.random() } }),
      crypto: { getRandomValues: (/** @type {Uint8Array} */ bytes) => bytes.map(() => world.random() * 256) },
      fetch: (/** @type {string} */ _, /** @type {RequestInit} */ init) => world.service.fetch(this, init),
      BroadcastChannel: function (/** @type {string} */ name) {
        const channel = { name, events: new EventTarget() };
        channels.add(channel);
        return {
          addEventListener: channel.events.addEventListener.bind(channel.events),
          close: () => channels.delete(channel),
          postMessage() {
            for (const page of world.pages) {
              for (const other of page.channels) world.after(1, () => other.events.dispatchEvent(new Event("message")), page);
            }
          },
        };
      },
    };
  }

  /**
   * @param {string} type
   * @param {() => void} [last] A listener of the game, which runs after those of the client.
   */
  async dispatch(type, last) {
    this.#window.event = { type, target: this.#events };
    this.#events.dispatchEvent(new Event(type));
    last?.();
    await drainMicrotasks();
    this.#window.event = undefined;
  }

  /**
   * @param {boolean} isHidden
   * @param {() => void} [last]
   */
  setHidden(isHidden, last) {
    this.#window.document.hidden = isHidden;
    return this.dispatch("visibilitychange", last);
  }

  /**
   * As in WebKit, the transactions that the page does not abort stay open.
   * @param {"pagehide" | "freeze"} type
   * @param {() => void} [last]
   */
  async stop(type, last) {
    await this.dispatch(type, last);
    this.state = "away";
  }

  /** @param {"pageshow" | "visibilitychange"} type The only event that tells a page of its return. */
  async resume(type = "pageshow") {
    const wasAway = this.state === "away";
    this.state = "running";
    if (wasAway) await (type === "pageshow" ? this.dispatch(type) : this.setHidden(false));
    // The events that have waited for the page come before any new one.
    await this.#world.run(0);
  }

  kill() {
    this.state = "dead";
    this.channels.clear();
    this.#world.database.disconnect(this);
  }
}

class Database {
  /** @type {Map<string, string>} What is on disk. */
  records = new Map();
  /** @type {Map<string, number>} By name, until when it may have held a record. A write counts until it is aborted. */
  heldUntil = new Map();
  /** @type {Map<string, Page | undefined>} By name, the last page that has deleted a score without an outcome. */
  withdrawn = new Map();
  /** @type {Set<string>} The names whose write has failed for lack of space, as far as its page has learned. */
  refused = new Set();
  isDenied = false;
  isFull = false;
  openMs = 5;
  commitMs = 5;
  /** @type {Transaction[]} The first has its turn. */
  #queue = [];
  #world;

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
  }

  /** @param {Page} page */
  open(page) {
    if (this.isDenied) throw new Error("The database is denied.");
    const request = { result: { transaction: () => this.begin(page) }, onsuccess: () => {} };
    this.#world.after(this.openMs, () => request.onsuccess(), page);
    return request;
  }

  /** @param {Page} [page] Without one, the transaction stands still until it is aborted. */
  begin(page) {
    const transaction = new Transaction(this.#world, page);
    if (this.#queue.push(transaction) === 1) transaction.start();
    return transaction;
  }

  /** @param {Transaction} transaction */
  end(transaction) {
    const at = this.#queue.indexOf(transaction);
    this.#queue.splice(at, 1);
    if (at === 0) this.#queue[0]?.start();
  }

  /** @param {Page} page */
  disconnect(page) {
    for (const transaction of this.#queue.toReversed()) {
      if (transaction.page === page && transaction.state === "open") transaction.abort();
    }
  }
}

class Transaction {
  /** @type {"open" | "committing" | "ended"} */
  state = "open";
  error = new Error("The transaction was aborted.");
  oncomplete = () => {};
  onabort = () => {};
  #world;
  /** @type {string | { lower: string }} */
  #names = "";
  #request = { result: [{ name: "", text: "" }], onsuccess: () => {} };
  /** @type {Map<string, string | undefined>} */
  #writes = new Map();

  /**
   * @param {World} world
   * @param {Page | undefined} page
   */
  constructor(world, page) {
    this.#world = world;
    this.page = page;
  }

  objectStore() {
    return {
      getAll: (/** @type {string | { lower: string }} */ names) => {
        this.#names = names;
        return this.#request;
      },
      put: (/** @type {{ name: string, text: string }} */ { name, text }) => {
        this.#writes.set(name, text);
        this.#world.database.heldUntil.set(name, Infinity);
      },
      delete: (/** @type {string} */ name) => this.#writes.set(name, undefined),
    };
  }

  start() {
    if (this.page) this.#world.after(1, () => this.#read(), this.page);
  }

  #read() {
    if (this.state !== "open") return;
    const { database } = this.#world;
    const names = this.#names;
    const records = [...database.records].filter(([name]) => (typeof names === "string" ? name === names : name.startsWith(names.lower)));
    this.#request.result = records.map(([name, text]) => ({ name, text }));
    this.#request.onsuccess();

    // The page asks for the commit in a later task, and can stand still before that.
    this.#world.after(1, () => {
      if (this.state !== "open") return;
      this.state = "committing";
      this.#world.after(this.#writes.size > 0 ? database.commitMs : 1, () => this.#commit());
    }, this.page);
  }

  #commit() {
    const { database } = this.#world;
    if (database.isFull && [...this.#writes.values()].some(Boolean)) {
      this.#world.after(1, () => this.#writes.forEach((_, name) => database.refused.add(name)), this.page);
      return this.#rollBack();
    }

    for (const [name, text] of this.#writes) {
      if (!text && database.records.get(name)?.includes('"since"')) database.withdrawn.set(name, this.page);
      if (text) database.records.set(name, text);
      else database.records.delete(name);
    }
    this.#end(() => this.oncomplete());
  }

  abort() {
    if (this.state === "open") return this.#rollBack();
    // A commit wins against an abort, and the caller may not learn that.
    if (this.#world.random() < 0.5) throw new Error("The transaction has finished.");
  }

  #rollBack() {
    const { database, now } = this.#world;
    for (const name of this.#writes.keys()) {
      if (!database.records.has(name)) database.heldUntil.set(name, now);
    }
    this.#end(() => this.onabort());
  }

  /** @param {() => void} notify */
  #end(notify) {
    this.state = "ended";
    this.#world.after(1, notify, this.page);
    this.#world.database.end(this);
  }
}

class LocalStorage {
  /** @type {Record<string, string>} Its methods are inherited, as those of the real one. */
  storage;
  /** @type {{ at: number, before: Record<string, string> }[]} */
  #changes = [];
  #world;

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
    const remember = () => this.#changes.push({ at: world.now, before: { ...this.storage } });
    this.storage = Object.create({
      getItem: (/** @type {string} */ name) => this.storage[name] ?? null,
      setItem: (/** @type {string} */ name, /** @type {string} */ text) => (remember(), (this.storage[name] = text)),
      removeItem: (/** @type {string} */ name) => name in this.storage && (remember(), delete this.storage[name]),
    });
  }

  /** As a game may do. */
  clear() {
    this.#changes.push({ at: this.#world.now, before: { ...this.storage } });
    for (const name of Object.keys(this.storage)) delete this.storage[name];
  }

  /** Goes back to any moment that may be the last on disk. */
  fallBack() {
    const recent = this.#changes.filter(({ at }) => at > this.#world.now - LOCAL_DELAY_MS);
    const items = this.#world.pick([...recent.map(({ before }) => before), { ...this.storage }]);
    for (const name of Object.keys(this.storage)) delete this.storage[name];
    Object.assign(this.storage, items);
    this.#changes = [];
  }
}

/** Decides about idempotency keys as the cluster does. */
class Service {
  /** @type {"up" | "down" | "loses answers" | "slow"} */
  network = "up";
  index = 1;
  /** @type {{ key: string, since: number, at: number, index: number }[]} `index` is that of the log when it was sent. */
  attempts = [];
  /** @type {string[]} The key of each score that has counted. */
  counted = [];
  /** @type {Set<string>} The keys that were refused as expired. */
  expired = new Set();
  /** @type {Set<string>} */
  #keys = new Set();
  #droppedUpTo = 0;
  #world;

  /** @param {World} world */
  constructor(world) {
    this.#world = world;
  }

  dropKeys() {
    this.#keys.clear();
    this.#droppedUpTo = ++this.index;
  }

  /**
   * @param {Page} page
   * @param {RequestInit} init
   */
  fetch(page, init) {
    const world = this.#world;
    const { network } = this;
    const headers = new Headers(init.headers);
    const key = headers.get("Idempotency-Key");
    const since = Number(headers.get("Idempotency-Since"));
    if (key) this.attempts.push({ key, since, at: world.now, index: this.index });

    return new Promise((resolve, reject) => {
      init.signal?.addEventListener("abort", () => reject(new Error("Aborted")));
      const fail = () => world.after(20, () => reject(new TypeError("Offline")), page);
      if (network === "down") return fail();

      world.after(network === "slow" ? 15_000 * world.random() : 20, () => {
        const { status, body } = key ? this.#submit(key, since) : { status: 200, body: {} };
        if (key && network === "loses answers") return fail();
        const answer = { ok: status === 200, status, headers: new Headers({ "Raft-Index": `${this.index}` }), text: async () => JSON.stringify(body) };
        world.after(20, () => resolve(answer), page);
      });
    });
  }

  /**
   * @param {string} key
   * @param {number} since
   */
  #submit(key, since) {
    if (!this.#keys.has(key)) {
      if (since < this.#droppedUpTo) {
        this.expired.add(key);
        return { status: 409, body: { code: "idempotency_key_expired", detail: "", outcome: "unknown", retry: "never" } };
      }
      this.#keys.add(key);
      this.counted.push(key);
      this.index++;
    }
    return { status: 200, body: { index: this.index } };
  }
}
