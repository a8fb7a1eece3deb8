// Transactions in IndexedDB, which order the tabs, and are on disk when they complete.
//
// A transaction waits until all earlier ones have ended, also those of other tabs. A tab can stand still inside
// its own for any time: in a dialog, in the back-forward cache, or suspended by a phone. So the wait for a turn has a limit.
//
// Invariant: a transaction that has given up writes nothing, even if its turn comes later. One that has had its turn
// never gives up, because it may commit. Only the browser's verdict ends it, however long the disk takes.
import { StoreBusyError, unlessThrown } from "./items.js";
import { isStopping, onStop } from "./lifecycle.js";

/** @typedef {{ name: string, text: string }} DatabaseRecord */

const DATABASE = "leaderboard outbox";
const OBJECT_STORE = "items";
/** A score is attempted within 3 s. This leaves one of them for fetching its index. */
const TURN_WAIT_MAX_MS = 2000;

/** @type {Promise<IDBDatabase> | undefined} All outboxes of a page share it, so their transactions run in the order of the calls. */
let connection;
/** Whether a wait has reached the limit, and no transaction has had its turn since. */
let hasStalled = false;
/** @type {Set<() => void>} Each ends a wait for the database. */
const waits = new Set();

function isDatabaseStalled() {
  return hasStalled;
}

/**
 * Waits for work that needs the database, but not while that is stalled.
 * @param {Promise<unknown>} work
 * @returns {Promise<void>}
 */
function waitUnlessStalled(work) {
  return new Promise((resolve) => {
    if (hasStalled) return resolve();

    const endWait = () => {
      waits.delete(endWait);
      resolve();
    };
    waits.add(endWait);
    work.then(endWait, endWait);
  });
}

/** All transactions of the page stand in one queue. They give up together, so that their waits do not add up. */
function stall() {
  hasStalled = true;
  for (const endWait of waits) endWait();
}

/**
 * Reads, and then writes, in one transaction. Resolves when that is on disk.
 * Rejects with a `StoreBusyError` if its turn does not come in time, or if the page stops.
 * @template T
 * @param {string | IDBKeyRange} names
 * @param {(records: DatabaseRecord[], store: IDBObjectStore) => T} act Runs at its turn.
 * @returns {Promise<T>}
 */
function readAndWrite(names, act) {
  return new Promise((resolve, reject) => {
    if (isStopping()) return reject(new StoreBusyError("The page is being left."));

    /** @type {IDBTransaction | undefined} */
    let transaction;
    /** @type {unknown} Why we have aborted it. */
    let failure;
    const ended = new AbortController();
    const timer = setTimeout(stall, TURN_WAIT_MAX_MS);

    const endWait = () => {
      clearTimeout(timer);
      waits.delete(giveUp);
    };
    /** @param {unknown} error */
    const fail = (error) => {
      endWait();
      ended.abort();
      reject(error);
    };
    /** @param {unknown} error */
    const abort = (error) => {
      failure ??= error;
      // It throws if the transaction is committing.
      unlessThrown(() => transaction?.abort());
      // Before its turn, it has written nothing, so we need no verdict.
      if (waits.has(giveUp)) fail(failure);
    };
    const giveUp = () => abort(new StoreBusyError("The database does not answer. Another tab may be blocking it."));

    waits.add(giveUp);
    // WebKit keeps a transaction open while its page is in the back-forward cache, and all others would wait for it.
    onStop(() => abort(new StoreBusyError("The page was left.")), ended.signal);

    /** @param {IDBDatabase} database */
    const begin = (database) => {
      if (ended.signal.aborted) return;
      const begun = database.transaction(OBJECT_STORE, "readwrite", { durability: "strict" });
      transaction = begun;
      begun.onabort = () => fail(failure ?? begun.error);

      const store = begun.objectStore(OBJECT_STORE);
      const request = store.getAll(names);
      request.onsuccess = () => {
        if (ended.signal.aborted) return;
        endWait();
        hasStalled = false;

        try {
          const result = act(request.result, store);
          begun.oncomplete = () => {
            ended.abort();
            resolve(result);
          };
        } catch (error) {
          abort(error);
        }
      };
    };
    withConnection(begin).catch(fail);
  });
}

/**
 * If the database cannot be opened or used, the next call opens it again.
 * @param {(database: IDBDatabase) => void} use
 */
async function withConnection(use) {
  const opening = (connection ??= openDatabase());
  try {
    use(await opening);
  } catch (error) {
    if (connection === opening) connection = undefined;
    throw error;
  }
}

/** @returns {Promise<IDBDatabase>} */
function openDatabase() {
  return new Promise((resolve, reject) => {
    const request = globalThis.indexedDB.open(DATABASE, 1);

    // The first visit creates the database in a transaction, which must end with its page like any other.
    const opened = new AbortController();
    onStop(() => unlessThrown(() => request.transaction?.abort()), opened.signal);
    request.onupgradeneeded = () => request.result.createObjectStore(OBJECT_STORE, { keyPath: "name" });

    request.onerror = () => {
      opened.abort();
      reject(request.error);
    };
    request.onsuccess = () => {
      opened.abort();
      const database = request.result;
      database.onversionchange = database.onclose = () => {
        database.close();
        connection = undefined;
      };
      resolve(database);
    };
  });
}

export { isDatabaseStalled, readAndWrite, waitUnlessStalled };
