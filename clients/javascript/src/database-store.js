// An outbox's items in IndexedDB.
//
// A page that is being left cannot wait for a transaction, so it puts its last writes into `localStorage`.
// Any tab moves them into the database. `localStorage` has only these items:
//
//   PREFIX staged KEY   Such a write.
//   PREFIX KEY          A score that the client of 0.2.0 has stored.
//   PREFIX copied KEY   A mark that the client of 0.3.0 has written after that item. If only the mark is left, a tab of 0.2.0 has ended the score.
//
// `localStorage` reaches the disk up to a minute late, so a crash can undo any write or removal there.
// Invariant: the database overrules these items, and keeps a score's item until their removal is on disk.
import { isDatabaseStalled, readAndWrite, waitUnlessStalled } from "./database.js";
import { furthest, isOutcome, isUnsent, keyIn, parseItem, StoreBusyError, toOutcome, unlessThrown } from "./items.js";
import { onStop } from "./lifecycle.js";
/** @import { Change, ItemStore, StoredItem } from "./items.js" */

const STAGED = "staged ";
const COPIED = "copied ";
/** Ten times the delay of `localStorage`. */
const OUTCOME_AGE_MIN_MS = 600_000;
/** So many stay for longer, for tabs that sleep. A tab that misses an outcome may report `gone` or `unknown`. */
const OUTCOMES_KEPT = 100;

/** @implements {ItemStore} */
class DatabaseStore {
  #prefix;
  isStalled = isDatabaseStalled;
  waitUnlessStalled = waitUnlessStalled;
  onStop = onStop;

  /** @param {string} prefix Of the names of its items. */
  constructor(prefix) {
    this.#prefix = prefix;
  }

  /** @param {(items: Map<string, StoredItem>) => void} use */
  async read(use) {
    const names = globalThis.IDBKeyRange.bound(this.#prefix, `${this.#prefix}\uffff`);
    const items = await this.#transact(names, (stored) => this.#planTidying(stored)).catch((error) => {
      if (error instanceof StoreBusyError) throw error;
      // A full disk must not hide the scores that the database has.
      return this.#transact(names, () => new Map());
    });
    use(items);
  }

  /**
   * @param {string} key
   * @param {Change} change
   */
  async update(key, change) {
    const items = await this.#transact(this.#prefix + key, () => new Map([[key, change]]));
    return items.get(key);
  }

  /**
   * @param {string} key
   * @param {(staged: StoredItem | undefined) => StoredItem} change
   */
  stage(key, change) {
    const name = this.#prefix + STAGED + key;
    try {
      globalThis.localStorage.setItem(name, JSON.stringify(change(parseItem(readLocal(name)))));
      return true;
    } catch {
      return false;
    }
  }

  readStaged() {
    /** @type {Map<string, StoredItem>} */
    const items = new Map();
    for (const name of localNames()) {
      const [key] = keyIn(this.#prefix + STAGED, name);
      const item = key && parseItem(readLocal(name));
      if (item) items.set(key, item);
    }
    return items;
  }

  /**
   * @param {() => void} onOutcome
   * @param {AbortSignal | undefined} signal
   */
  watch(onOutcome, signal) {
    const channel = unlessThrown(() => new BroadcastChannel(this.#prefix));
    channel?.addEventListener("message", onOutcome);
    signal?.addEventListener("abort", () => channel?.close());
  }

  #announce() {
    const channel = new BroadcastChannel(this.#prefix);
    channel.postMessage(null);
    channel.close();
  }

  /**
   * Reads items, and changes those that `plan` names, in one transaction.
   * @param {string | IDBKeyRange} names
   * @param {(items: Map<string, StoredItem>) => Map<string, Change>} plan
   * @returns {Promise<Map<string, StoredItem>>} The items as they are on disk then.
   */
  async #transact(names, plan) {
    /** @type {Map<string, StoredItem>} */
    const items = new Map();
    const sequels = await readAndWrite(names, (records, store) => {
      for (const { name, text } of records) {
        const [key] = keyIn(this.#prefix, name);
        const item = parseItem(text);
        if (key && item) items.set(key, item);
      }
      return Array.from(plan(items), ([key, change]) => this.#change(store, items, key, change));
    });

    for (const sequel of sequels) sequel();
    return items;
  }

  /**
   * Moves in what `localStorage` has, and drops old outcomes.
   * @param {Map<string, StoredItem>} items
   * @returns {Map<string, Change>}
   */
  #planTidying(items) {
    /** @type {Map<string, Change>} */
    const plan = new Map();

    const outcomes = [...items].flatMap(([key, item]) => (isOutcome(item) ? [{ key, age: Date.now() - item.settledAt }] : []));
    outcomes.sort((a, b) => a.age - b.age);
    for (const { key, age } of outcomes.slice(OUTCOMES_KEPT)) {
      if (age > OUTCOME_AGE_MIN_MS) plan.set(key, () => undefined);
    }

    // This comes second, so that an outcome stays while `localStorage` has an item of its score.
    for (const name of localNames()) {
      const [key] = ["", STAGED, COPIED].flatMap((kind) => keyIn(this.#prefix + kind, name));
      if (key) plan.set(key, (item) => item);
    }
    return plan;
  }

  /**
   * @param {IDBObjectStore} store
   * @param {Map<string, StoredItem>} items
   * @param {string} key
   * @param {Change} change Gets the item with all that `localStorage` adds to it.
   * @returns {() => void} What remains to do when the transaction has completed.
   */
  #change(store, items, key, change) {
    const name = this.#prefix + key;
    const stagedName = this.#prefix + STAGED + key;
    const markName = this.#prefix + COPIED + key;
    const stagedText = readLocal(stagedName);
    const old = parseItem(readLocal(name));
    const local = furthest(parseItem(stagedText), old);
    const before = items.get(key);

    let known = furthest(before, local);
    if (known && !isOutcome(known) && known.isCopy && !old) {
      // Without the mark, the original is lost, perhaps with the index of an attempt. The index 0 precedes every attempt.
      known = readLocal(markName) ? toOutcome("gone") : { ...known, since: known.since ?? 0 };
    }

    let item = change(known);
    if (!item && local) throw new Error("The score cannot leave the device: a crash could bring it back from localStorage.");
    // The outcome must outlast the removal below, which has yet to reach the disk.
    if (isOutcome(item) && local) item = { ...item, settledAt: Date.now() };

    const text = JSON.stringify(item);
    const isChanged = text !== JSON.stringify(before);
    if (item) {
      if (isChanged) store.put({ name, text });
      items.set(key, item);
    } else {
      if (isChanged) store.delete(name);
      items.delete(key);
    }

    return () => {
      // The staged item of an unsent score stays, so that the refusal above sees it. A newer one has yet to be moved in.
      if (stagedText && !isUnsent(item) && readLocal(stagedName) === stagedText) removeLocal(stagedName);
      if (!isOutcome(item)) return;

      // No earlier, because a tab of 0.3.0 takes the removal for the end of the score.
      removeLocal(name);
      removeLocal(markName);
      if (isChanged) unlessThrown(() => this.#announce());
    };
  }
}

function localNames() {
  return unlessThrown(() => Object.keys(globalThis.localStorage)) ?? [];
}

/** @param {string} name */
function readLocal(name) {
  return unlessThrown(() => globalThis.localStorage.getItem(name));
}

/** @param {string} name */
function removeLocal(name) {
  unlessThrown(() => globalThis.localStorage.removeItem(name));
}

export { DatabaseStore };
