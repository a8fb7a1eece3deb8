// An outbox's items in its option `storage`.
//
// Here `isStored` means that `setItem` has returned. A score that another tab settles is `gone`.
import { isOutcome, keyIn, parseItem } from "./items.js";
/** @import { Change, ItemStore, StoredItem } from "./items.js" */
/** @import { OutboxOptions } from "./outbox.js" */

/**
 * Each call has done its work when it returns. The storage keeps no outcomes: a settled score leaves it.
 * @implements {ItemStore}
 */
class StorageStore {
  #prefix;
  #storage;

  /**
   * @param {string} prefix Of the names of its items.
   * @param {OutboxOptions["storage"]} storage Without it, each score is refused.
   */
  constructor(prefix, storage) {
    this.#prefix = prefix;
    this.#storage = storage;
  }

  /** @param {(items: Map<string, StoredItem>) => void} use */
  async read(use) {
    const names = Array.from({ length: this.#storage?.length ?? 0 }, (_, at) => this.#storage?.key(at) ?? "");
    const items = new Map();
    for (const key of names.flatMap((name) => keyIn(this.#prefix, name))) {
      const item = this.#load(key);
      if (item) items.set(key, item);
    }
    use(items);
  }

  /**
   * @param {string} key
   * @param {Change} change
   */
  async update(key, change) {
    const before = this.#load(key);
    const item = change(before);
    if (item !== before) this.#save(key, item);
    return item;
  }

  /** @param {string} key */
  #load(key) {
    return parseItem(this.#storage?.getItem(this.#prefix + key));
  }

  /**
   * @param {string} key
   * @param {StoredItem | undefined} item
   */
  #save(key, item) {
    if (!item || isOutcome(item)) return this.#storage?.removeItem(this.#prefix + key);
    if (!this.#storage) throw new Error("There is no storage.");
    // Room for the index, which a storage that has filled up meanwhile must still take.
    const room = item.since === null ? " ".repeat(String(Number.MAX_SAFE_INTEGER).length) : "";
    this.#storage.setItem(this.#prefix + key, JSON.stringify(item) + room);
  }
}

export { StorageStore };
