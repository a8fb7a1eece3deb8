// Pauses and time limits.

const BACKOFF_FIRST_MS = 100;
const BACKOFF_MAX_MS = 3000;
/** The limit of `setTimeout`. */
const DELAY_MAX_MS = 2 ** 31 - 1;

/** @param {number} failures Exponential backoff with full jitter. */
function backoff(failures, maxMs = BACKOFF_MAX_MS) {
  return Math.random() * Math.min(maxMs, BACKOFF_FIRST_MS * 2 ** failures);
}

/**
 * Calls `expire` after a time, or as soon as `signal` aborts. Returns a function that prevents it.
 * @param {number} ms
 * @param {AbortSignal | undefined} signal
 * @param {() => void} expire
 */
function watchdog(ms, signal, expire) {
  const fire = () => (cancel(), expire());
  const timer = setTimeout(fire, signal?.aborted ? 0 : Math.min(ms, DELAY_MAX_MS));
  const cancel = () => (clearTimeout(timer), signal?.removeEventListener("abort", fire));
  signal?.addEventListener("abort", fire);
  return cancel;
}

/**
 * @param {number} ms
 * @param {AbortSignal} [signal] Ends the sleep early.
 */
function sleep(ms, signal) {
  return new Promise((resolve) => watchdog(ms, signal, () => resolve(undefined)));
}

/**
 * @param {AbortSignal} signal
 * @returns {Promise<never>}
 */
function rejectOnAbort(signal) {
  return new Promise((_, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
}

export { backoff, rejectOnAbort, sleep, watchdog };
