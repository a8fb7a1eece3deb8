// What a device has of one owner's scores: the items in its store, and those that so far only the page has.
//
// A score counts once if all its attempts carry an `Idempotency-Since` that precedes them all. Any tab, today or in a year,
// gives a fresh index to a score that it finds without one. Hence:
//
// Invariant: when a score is attempted, no other page can find it without its index, now or after a crash.
//
// So a score gets its index in the store, in a transaction. The one exception is a *private* score, of which no copy can exist
// outside this page. It can be sent while the store is stalled, full or denied. A score stops being private when its write
// gets its turn, or when it is staged. That is why it is staged only when the page departs, and not when it is added.
import { furthest, isUnsent, StoreBusyError } from "./items.js";
/** @import { Change, ItemStore, StoredItem, StoredOutcome, StoredScore } from "./items.js" */

/**
 * @typedef {object} Unstored An item that the store has not confirmed.
 * @property {StoredItem} item
 * @property {"none" | "possible" | "staged"} copy Whether the score has a copy outside this page. With `none`, it is private.
 * @property {"pending" | "postponed" | "refused"} write A write is postponed if the store was busy, and is then repeated.
 * @property {AbortController} forgotten
 */

/** @type {Map<string, Map<string, Unstored>>} By prefix and key. They outlast an outbox, for the next one in this page. */
const unstoredItems = new Map();

class Device {
  #store;
  /** @type {Map<string, Unstored>} */
  #unstored;

  /**
   * @param {string} prefix Of the names of its items.
   * @param {ItemStore} store
   */
  constructor(prefix, store) {
    this.#store = store;
    this.#unstored = unstoredItems.get(prefix) ?? new Map();
    unstoredItems.set(prefix, this.#unstored);
  }

  /** @param {string} key Of a score that the device has. */
  isStored(key) {
    return !this.#unstored.has(key);
  }

  /**
   * Calls `use` with all items. If the store fails, they are only those of the page, and `isComplete` is false.
   * @param {(items: Map<string, StoredItem>, isComplete: boolean) => void} use
   */
  async read(use) {
    /** @param {Map<string, StoredItem>} items */
    const withUnstored = (items) => {
      for (const [key, { item }] of this.#unstored) items.set(key, furthest(items.get(key), item));
      return items;
    };

    try {
      await this.#store.read((items) => use(withUnstored(items), true));
    } catch {
      use(withUnstored(new Map()), false);
    }
  }

  /**
   * Resolves when the store has taken the score, or has failed to.
   * @param {string} key
   * @param {StoredScore} item
   */
  add(key, item) {
    this.#keep(key, item, "none");
    return this.#write(key);
  }

  /**
   * @param {string} key
   * @param {StoredOutcome} outcome
   */
  async settle(key, outcome) {
    const wasPrivate = this.#isPrivate(key);
    const unstored = this.#unstored.get(key) ?? this.#keep(key, outcome, "possible");
    unstored.item = furthest(unstored.item, outcome);
    // Whatever becomes of this page, the next one must not send the score's copy.
    if (!wasPrivate) this.#stage(key, unstored);

    await this.#write(key);
    // If the store has failed, it has nothing that the outcome must overrule.
    if (wasPrivate) this.#forget(key);
  }

  /** Repeats the writes for which the store was busy. */
  async resumeWrites() {
    if (this.#store.isStalled?.()) return;
    const postponed = [...this.#unstored].filter(([, unstored]) => unstored.write === "postponed");
    await Promise.all(postponed.map(([key]) => this.#write(key)));
  }

  /**
   * Gives a score this index, unless it has one. Rejects if a copy without an index may remain: the score must then wait.
   * @param {string} key
   * @param {number} index Was fetched before this call. So if the score has none by now, it precedes every attempt.
   * @returns {Promise<StoredItem | undefined>} The item as it is then.
   */
  async assignIndex(key, index) {
    /** @type {<T extends StoredItem | undefined>(item: T) => T} */
    const withIndex = (item) => (isUnsent(item) ? { ...item, since: index } : item);

    // A private score whose write is pending or postponed must not wait for the store a second time.
    const skipsStore = this.#isPrivate(key) && this.#unstored.get(key)?.write !== "refused";
    if (!skipsStore) {
      try {
        return await this.#update(key, withIndex);
      } catch (error) {
        const unstored = this.#unstored.get(key);
        if (unstored?.copy === "staged" || (unstored?.copy !== "none" && error instanceof StoreBusyError)) throw error;
      }
    }

    // The store refuses the index, but a full one may still let the score go.
    if (!this.#isPrivate(key)) {
      const stored = await this.#withdraw(key);
      if (!this.#isPrivate(key)) return stored;
    }

    // A write that gets its turn later will find the item with its index.
    const unstored = /** @type {Unstored} */ (this.#unstored.get(key));
    unstored.item = withIndex(unstored.item);
    return unstored.item;
  }

  /**
   * Takes an unsent score out of the store, which makes it private again.
   * @param {string} key
   * @returns {Promise<StoredItem | undefined>} What the store keeps, because another tab has sent or settled the score.
   */
  async #withdraw(key) {
    /** @type {StoredItem | undefined} */
    let found;
    const kept = await this.#store.update(key, (stored) => {
      found = stored;
      return isUnsent(stored) ? undefined : stored;
    });
    if (kept) return kept;

    const unstored = this.#unstored.get(key) ?? (found && this.#keep(key, found, "none"));
    if (unstored && unstored.copy !== "staged") {
      unstored.copy = "none";
      unstored.write = "refused";
    }
    return undefined;
  }

  /** @param {string} key */
  #isPrivate(key) {
    return this.#unstored.get(key)?.copy === "none";
  }

  /**
   * @param {string} key
   * @param {StoredItem} item
   * @param {Unstored["copy"]} copy
   */
  #keep(key, item, copy) {
    /** @type {Unstored} */
    const unstored = { item, copy, write: "pending", forgotten: new AbortController() };
    this.#unstored.set(key, unstored);

    this.#store.onDeparture?.(() => {
      // A staged score needs the store for its index, so one that the store refuses would never be sent.
      if (unstored.write === "refused") return;
      // Only once: another tab may have settled it since, and dropped the outcome.
      if (unstored.copy !== "staged") this.#stage(key, unstored);
    }, unstored.forgotten.signal);
    return unstored;
  }

  /**
   * @param {string} key
   * @param {Unstored} unstored
   */
  #stage(key, unstored) {
    if (this.#store.stage?.(key, unstored.item)) unstored.copy = "staged";
  }

  /** @param {string} key */
  #forget(key) {
    this.#unstored.get(key)?.forgotten.abort();
    this.#unstored.delete(key);
  }

  /**
   * Stores the page's item. If that fails, the item stays in the page.
   * @param {string} key
   */
  async #write(key) {
    await this.#update(key, (item) => item).catch(() => {});
  }

  /**
   * Stores what the page knows of a score, with a change.
   * @param {string} key
   * @param {Change} change
   */
  async #update(key, change) {
    const unstored = this.#unstored.get(key);
    if (!unstored) return this.#store.update(key, change);

    /** @type {StoredItem | undefined} */
    let written;
    unstored.write = "pending";
    try {
      const result = await this.#store.update(key, (stored) => {
        // An earlier transaction has stored it.
        if (unstored.forgotten.signal.aborted) return change(stored);

        written = unstored.item;
        if (unstored.copy === "none") unstored.copy = "possible";
        // The staged copy has vanished, perhaps after other tabs have sent it. The index 0 precedes every attempt.
        if (unstored.copy === "staged" && !stored && isUnsent(written)) return change({ ...written, since: 0 });
        return change(furthest(stored, written));
      });

      // An outcome that has come meanwhile has its own write.
      if (unstored.item === written) this.#forget(key);
      return result;
    } catch (error) {
      unstored.write = error instanceof StoreBusyError ? "postponed" : "refused";
      throw error;
    }
  }
}

export { Device };
