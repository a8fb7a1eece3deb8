// What a device has of one owner's scores: the items in its store, and those that so far only the page has.
//
// A score counts once if all its attempts carry an `Idempotency-Since` that precedes them all. Any tab, today or in a year,
// gives a fresh index to a score that it finds without one. Hence:
//
// Invariant: when a score is attempted, no other page can find it without its index, now or after a crash.
//
// So a score gets its index in the store, in a transaction. The one exception is a *private* score, of which no copy can exist
// outside this page. It can be sent while the store is stalled, full or denied. A score is not private from the turn of its
// write on, unless that fails, and never again once it is staged.
//
// So a score is staged only when its page stops, and not when it is added or the page is hidden: staged without an index,
// it waits for the store, and the player's later scores wait behind it.
//
// Against loss, there is one rule: a page keeps its own copy of a score until the store has confirmed the score or its outcome,
// and stages that copy whenever it is left. A staged copy confirms nothing, because a game may clear `localStorage`.
import { furthest, isOutcome, isUnsent, StoreBusyError } from "./items.js";
/** @import { Change, ItemStore, StoredItem, StoredOutcome, StoredScore } from "./items.js" */

/**
 * @typedef {object} Unstored An item that the store has not confirmed.
 * @property {StoredItem} item
 * @property {number} copies How many writes may have put the score into the store: they have had their turn, and have not failed.
 * @property {boolean} isStaged
 * @property {boolean} hasFailed Whether its write must be repeated.
 * @property {boolean} wasRefused Whether a write has failed although the store was not busy.
 * @property {AbortController} forgotten
 */

/** @type {Map<string, Map<string, Unstored>>} By prefix and key. They outlast an outbox, for the next one in this page. */
const unstoredItems = new Map();

class Device {
  #store;
  /** @type {Map<string, Unstored>} */
  #unstored;
  /** @type {Set<string>} The keys of the unsent scores that were added here, and have never been staged. */
  #neverStaged = new Set();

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
   * Calls `use` with all items. If the store fails, they are only the staged ones and those of the page, and `isComplete` is false.
   * @param {(items: Map<string, StoredItem>, isComplete: boolean) => void} use
   */
  async read(use) {
    /** @param {Map<string, StoredItem>} items */
    const withUnstored = (items) => {
      this.#addStaged(items);
      for (const [key, { item }] of this.#unstored) items.set(key, furthest(items.get(key), item));
      return items;
    };

    try {
      await this.#store.read((stored) => {
        const items = withUnstored(stored);
        for (const key of this.#neverStaged) {
          if (!isUnsent(items.get(key))) this.#neverStaged.delete(key);
        }
        use(items, true);
      });
    } catch {
      use(withUnstored(new Map()), false);
    }
  }

  /**
   * Adds the staged items that need not wait until the store takes them in: outcomes, and scores that got their index while private.
   * @param {Map<string, StoredItem>} items
   */
  #addStaged(items) {
    for (const [key, item] of this.#store.readStaged?.() ?? []) {
      if (isOutcome(item)) {
        items.set(key, furthest(items.get(key), item));
        continue;
      }

      // The index 0 stands in for a copy without an index, which a crash could bring back.
      const hasOwnIndex = item.since !== null && item.since > 0;
      if (!hasOwnIndex || items.has(key) || this.#unstored.has(key)) continue;

      const unstored = this.#keep(key, item, { copies: 1 });
      unstored.hasFailed = true;
    }
  }

  /**
   * Resolves when the store has taken the score, or has failed to.
   * @param {string} key
   * @param {StoredScore} item
   */
  add(key, item) {
    this.#neverStaged.add(key);
    this.#keep(key, item, { copies: 0 });
    return this.#write(key);
  }

  /**
   * @param {string} key
   * @param {StoredOutcome} outcome
   */
  async settle(key, outcome) {
    const wasPrivate = this.#isPrivate(key);
    const unstored = this.#unstored.get(key) ?? this.#keep(key, outcome, { copies: 1 });
    unstored.item = furthest(unstored.item, outcome);
    // Whatever becomes of this page, the next one must not send the score's copy.
    if (!wasPrivate) this.#stage(key, unstored);

    await this.#write(key);
    // If the store has failed, it has nothing that the outcome must overrule.
    if (wasPrivate) this.#forget(key);
  }

  /** Repeats the writes that have failed. A store that was busy or full, or had lost its connection, may take them now. */
  async resumeWrites() {
    if (this.#store.isStalled?.()) return;
    const failed = [...this.#unstored].filter(([, unstored]) => unstored.hasFailed);
    await Promise.all(failed.map(([key]) => this.#write(key)));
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

    if (!this.#isPrivate(key)) {
      try {
        return await this.#update(key, withIndex);
      } catch (error) {
        // The score's own write may have failed meanwhile, and left it private.
        const mustWait = this.#unstored.has(key) ? !this.#isPrivate(key) : error instanceof StoreBusyError || !this.#mayWithdraw(key);
        if (mustWait) throw error;
      }
    }

    // The store refuses the index, but a full one may still let the score go.
    if (!this.#isPrivate(key)) {
      const stored = await this.#withdraw(key);
      if (stored || !this.#unstored.has(key)) return stored;
      if (!this.#isPrivate(key)) throw new StoreBusyError("The score is staged, and waits for the database.");
    }

    // A write that gets its turn later will find the item with its index.
    const unstored = /** @type {Unstored} */ (this.#unstored.get(key));
    unstored.item = withIndex(unstored.item);
    return unstored.item;
  }

  /**
   * A crash can bring back a staged copy that was cleared. Only the page that has added a score knows that there never was one.
   * @param {string} key
   */
  #mayWithdraw(key) {
    return !this.#store.stage || this.#neverStaged.has(key);
  }

  /**
   * Takes an unsent score out of the store, which makes it private again.
   * @param {string} key
   * @returns {Promise<StoredItem | undefined>} What the store keeps, because another tab has sent or settled the score.
   */
  async #withdraw(key) {
    /** @type {Unstored | undefined} */
    let taken;
    try {
      const kept = await this.#store.update(key, (stored) => {
        if (!isUnsent(stored)) return stored;

        // The page may stop before it learns of the commit, so it takes its copy first.
        if (!this.#unstored.has(key)) taken = this.#keep(key, stored, { copies: 1 });
        return undefined;
      });

      if (taken) {
        taken.copies--;
        taken.hasFailed = true;
        taken.wasRefused = true;
      }
      return kept;
    } catch (error) {
      // The store still has the score. An outcome that has come meanwhile has its own write.
      if (isUnsent(taken?.item)) this.#forget(key);
      throw error;
    }
  }

  /** @param {string} key */
  #isPrivate(key) {
    const unstored = this.#unstored.get(key);
    return unstored?.copies === 0 && !unstored.isStaged;
  }

  /**
   * @param {string} key
   * @param {StoredItem} item
   * @param {Pick<Unstored, "copies">} state
   */
  #keep(key, item, { copies }) {
    /** @type {Unstored} */
    const unstored = { item, copies, isStaged: false, hasFailed: false, wasRefused: false, forgotten: new AbortController() };
    this.#unstored.set(key, unstored);

    this.#store.onStop?.((event) => {
      // A frozen page usually resumes. It can then send a private score, while a staged one would wait for a store that refuses it.
      const wouldBeStuck = unstored.wasRefused && isUnsent(unstored.item) && !unstored.isStaged;
      if (event?.type === "freeze" && wouldBeStuck) return;

      this.#stage(key, unstored);
    }, unstored.forgotten.signal);
    return unstored;
  }

  /**
   * @param {string} key
   * @param {Unstored} unstored
   */
  #stage(key, unstored) {
    const hasWorked = this.#store.stage?.(key, (staged) => mergeCopies(staged, unstored));
    if (!hasWorked) return;

    unstored.isStaged = true;
    this.#neverStaged.delete(key);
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
    unstored.hasFailed = false;
    try {
      const result = await this.#store.update(key, (stored) => {
        // An earlier transaction has stored it.
        if (unstored.forgotten.signal.aborted) return change(stored);

        written = unstored.item;
        unstored.copies++;
        return change(mergeCopies(stored, unstored));
      });

      // An outcome that has come meanwhile has its own write.
      if (unstored.item === written) this.#forget(key);
      return result;
    } catch (error) {
      if (written) unstored.copies--;
      unstored.hasFailed = true;
      if (!(error instanceof StoreBusyError)) unstored.wasRefused = true;
      throw error;
    }
  }
}

/**
 * What a page writes over the item that it finds, in the store or among the staged ones.
 * @param {StoredItem | undefined} found
 * @param {Unstored} unstored
 * @returns {StoredItem}
 */
function mergeCopies(found, { item, isStaged }) {
  // The staged copy has vanished. Either it was cleared, or another tab has sent the score, and the page cannot tell which.
  // The index 0 precedes every attempt, so the cluster decides: it counts the score only if it cannot have counted before.
  if (isStaged && !found && isUnsent(item)) return { ...item, since: 0 };

  return furthest(found, item);
}

export { Device };
