// When a page stops running.
//
// After `pagehide` or `freeze`, a page runs no more: for ever, or until it returns, as from the back-forward cache.
// A page that is only hidden runs on.

const STOP_EVENTS = ["pagehide", "freeze"];
const RESUME_EVENTS = ["pageshow", "resume"];

/** @type {boolean | undefined} Undefined until we listen for the events. */
let hasStopped;

/** Whether the page has been left or frozen, and runs its last code. */
function isStopping() {
  if (hasStopped === undefined) {
    hasStopped = false;
    listenTo(STOP_EVENTS, () => (hasStopped = true));
    listenTo(RESUME_EVENTS, () => (hasStopped = false));
    // A page can return without either event.
    listenTo(["visibilitychange"], () => {
      if (!globalThis.document.hidden) hasStopped = false;
    });
  }
  // A game may add a score in its own listener, which can run before ours.
  return hasStopped || isPageEvent(globalThis.event, STOP_EVENTS);
}

/**
 * @param {(event?: Event) => void} listener Called when the page is left or frozen. If that is happening now, also at once, without an event.
 * @param {AbortSignal} signal Removes the listener.
 */
function onStop(listener, signal) {
  listenTo(STOP_EVENTS, listener, signal);
  if (isStopping()) listener();
}

/**
 * @param {string[]} types
 * @param {(event: Event) => void} listener
 * @param {AbortSignal} [signal]
 */
function listenTo(types, listener, signal) {
  /** @param {Event} event */
  const onEvent = (event) => {
    if (isPageEvent(event, types)) listener(event);
  };
  // `freeze` and `resume` go to the document and do not bubble, so the window gets them only by capture.
  for (const type of types) globalThis.addEventListener(type, onEvent, { capture: true, signal });
}

/**
 * A game's elements may have events of the same names as the page's.
 * @param {Event | undefined} event
 * @param {string[]} types
 */
function isPageEvent(event, types) {
  if (!event || !types.includes(event.type)) return false;
  return event.target === globalThis.document || event.target === globalThis.window;
}

export { isStopping, onStop };
