// An outbox's items in IndexedDB, whose transactions order the tabs, and are on disk when they complete.
//
// `localStorage` reaches the disk up to a minute late, so a crash can undo any write or removal there. It has only these items:
//
//   PREFIX KEY          A score of the client of 0.2.0, whose tabs may still be open. It stays until the score is settled.
//   PREFIX copied KEY   Is written after that item. If only the item is missing, such a tab has removed it, and no crash.
//   PREFIX staged KEY   A write whose transaction has not ended. Leaving the page would abort that.
//
// A score that the client of 0.2.0 has stored is copied into the database, and waits while the
// database takes no writes. It counts once. If a tab of 0.2.0 settles it, the others report `gone`.
//
// Invariant: the database overrules these items, and keeps a score's outcome until their removal is on disk.
import { isOutcome, isUnsent, keyIn, parseItem, toOutcome, unlessThrown } from "./items.js";
/** @import { Change, ItemStore, StoredItem } from "./items.js" */

const DATABASE = "leaderboard outbox";
const OBJECT_STORE = "items";
const [COPIED, STAGED] = ["copied ", "staged "];
/** Ten times the delay of `localStorage`. */
const OUTCOME_AGE_MIN_MS = 600_000;
/** So many stay for longer, for tabs that sleep. A tab that misses an outcome reports `gone`. */
const OUTCOMES_KEPT = 100;

/** @implements {ItemStore} */
class DatabaseStore {
  #prefix;

  /** @param {string} prefix Of the names of its items. */
  constructor(prefix) {
    this.#prefix = prefix;
  }

  /** @param {(items: Map<string, StoredItem>) => void} use */
  async read(use) {
    /** @param {(items: Map<string, StoredItem>) => Map<string, Change>} plan */
    const readAll = (plan) => this.#transact(globalThis.IDBKeyRange.bound(this.#prefix, `${this.#prefix}\uffff`), plan);
    // A full disk must not hide the scores that the database has.
    use(await readAll((items) => this.#planTidying(items)).catch(() => readAll(() => new Map())));
  }

  /**
   * @param {string} key
   * @param {StoredItem} item
   */
  write(key, item) {
    const [name, text] = [this.#prefix + STAGED + key, JSON.stringify(item)];
    unlessThrown(() => globalThis.localStorage.setItem(name, text));
    return this.update(key, (stored) => furthest(stored, item)).finally(() => removeLocal(name, text));
  }

  /**
   * @param {string} key
   * @param {Change} change
   */
  async update(key, change) {
    return (await this.#transact(this.#prefix + key, () => new Map([[key, change]]))).get(key);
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
        const [[key], item] = [keyIn(this.#prefix, name), parseItem(text)];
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
    const outcomes = [...items].flatMap(([key, item]) => (isOutcome(item) ? [{ key, age: Date.now() - item.settledAt }] : []));
    const old = outcomes.sort((a, b) => a.age - b.age).slice(OUTCOMES_KEPT).filter((it) => it.age > OUTCOME_AGE_MIN_MS);
    /** @type {Map<string, Change>} */
    const plan = new Map(old.map(({ key }) => [key, () => undefined]));
    for (const name of unlessThrown(() => Object.keys(globalThis.localStorage)) ?? []) {
      for (const key of ["", COPIED, STAGED].flatMap((kind) => keyIn(this.#prefix + kind, name))) plan.set(key, (it) => it);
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
    const [name, stagedName] = [this.#prefix + key, this.#prefix + STAGED + key];
    const [before, staged, old] = [items.get(key), readLocal(stagedName), parseItem(readLocal(name))];
    let item = change(this.#withOldItem(key, furthest(before, parseItem(staged)), old));
    // Their removal has yet to reach the disk.
    if (isOutcome(item) && (old || staged)) item = { ...item, settledAt: Date.now() };
    // Before any attempt, or a tab of 0.2.0 would choose a later index.
    if (isUnsent(old) && item && !isOutcome(item) && item.since !== null) {
      globalThis.localStorage.setItem(name, JSON.stringify({ ...old, since: item.since }));
    }
    const text = JSON.stringify(item);
    const isChanged = text !== JSON.stringify(before);
    if (isChanged && item) store.put({ name, text });
    if (isChanged && !item) store.delete(name);
    if (item) items.set(key, item);
    else items.delete(key);
    return () => {
      if (staged) removeLocal(stagedName, staged);
      if (item ? isOutcome(item) : isChanged) for (const it of [name, this.#prefix + COPIED + key]) removeLocal(it);
      if (isOutcome(item) && isChanged) unlessThrown(() => this.#announce());
    };
  }

  /**
   * Adds what the client of 0.2.0 has done with the score.
   * @param {string} key
   * @param {StoredItem | undefined} item
   * @param {StoredItem | undefined} old That client's item.
   * @returns {StoredItem | undefined}
   */
  #withOldItem(key, item, old) {
    if (isOutcome(item)) return item;
    const mark = this.#prefix + COPIED + key;
    if (old && !isOutcome(old)) {
      unlessThrown(() => globalThis.localStorage.setItem(mark, "1"));
      return { ...(item ?? old), since: item?.since ?? old.since, isCopy: true };
    }
    if (!item?.isCopy) return item;
    // Without the mark, the item is lost, perhaps with the index of an attempt. 0 precedes every attempt.
    return readLocal(mark) ? toOutcome("gone") : { ...item, since: item.since ?? 0 };
  }
}

/**
 * Of two items of a score, the one that tells more. A score may count although it was dismissed.
 * @param {StoredItem | undefined} stored
 * @param {StoredItem | undefined} written
 */
function furthest(stored, written) {
  if (isOutcome(stored) && stored.state !== "gone") return stored;
  return isOutcome(written) ? written : (stored ?? written);
}

/** @param {string} name */
function readLocal(name) {
  return unlessThrown(() => globalThis.localStorage.getItem(name));
}

/**
 * @param {string} name
 * @param {string} [text] If the item has another value by now, it stays.
 */
function removeLocal(name, text) {
  if (text === undefined || readLocal(name) === text) unlessThrown(() => globalThis.localStorage.removeItem(name));
}

/** @type {Promise<IDBDatabase> | undefined} All outboxes of a page share it, so their transactions run in the order of the calls. */
let connection;

/** @returns {Promise<IDBDatabase>} */
function openDatabase() {
  return new Promise((resolve, reject) => {
    const request = globalThis.indexedDB.open(DATABASE, 1);
    request.onupgradeneeded = () => request.result.createObjectStore(OBJECT_STORE, { keyPath: "name" });
    request.onerror = () => reject(request.error);
    request.onsuccess = () => {
      const database = request.result;
      database.onversionchange = database.onclose = () => (database.close(), (connection = undefined));
      resolve(database);
    };
  });
}

/**
 * Reads, and then writes, in one transaction. Resolves when that is on disk.
 * @template T
 * @param {string | IDBKeyRange} names
 * @param {(records: { name: string, text: string }[], store: IDBObjectStore) => T} act
 * @returns {Promise<T>}
 */
async function readAndWrite(names, act) {
  const opening = (connection ??= openDatabase());
  let transaction;
  try {
    transaction = (await opening).transaction(OBJECT_STORE, "readwrite", { durability: "strict" });
  } catch (error) {
    if (connection === opening) connection = undefined;
    throw error;
  }
  const store = transaction.objectStore(OBJECT_STORE);
  const request = store.getAll(names);
  return new Promise((resolve, reject) => {
    /** @type {unknown} */
    let failure;
    request.onsuccess = () => {
      try {
        const result = act(request.result, store);
        transaction.oncomplete = () => resolve(result);
      } catch (error) {
        failure = error;
        transaction.abort();
      }
    };
    transaction.onabort = () => reject(failure ?? transaction.error);
  });
}

export { DatabaseStore };
