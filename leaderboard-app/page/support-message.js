// The message after a change. It is worded anew with each refresh, so that it does not outlive its facts.

import { byId, element, fill } from "./dom.js";

/** @import { Child } from "./dom.js" */
/** @import { Subject } from "./support-outcome.js" */

const message = byId("outcome");
/** @type {{ state: string, refusal: string, subject?: Subject } | undefined} */
let told;
/** @type {(subject: Subject) => Promise<Child>} */
let outcomeOf;

/** @param {typeof outcomeOf} read It is handed in, because its buttons lead to the dialog, and that to here. */
export function start(read) {
  outcomeOf = read;
}

/**
 * @param {"committed" | "refused"} state
 * @param {string} refusal Why the change was not made, or "".
 * @param {Subject} [subject] Its state is read, and follows the refusal.
 */
export async function tell(state, refusal, subject) {
  told = { state, refusal, subject };
  await renew();
}

export async function renew() {
  const telling = told;
  if (telling === undefined) return;
  const { state, refusal, subject } = telling;
  const words = element("span", {}, refusal, refusal && subject && " ", subject && await outcomeOf(subject));
  if (telling !== told || words.textContent === message.textContent) return;
  const hadFocus = message.contains(document.activeElement);
  const button = element("button", { id: "dismiss", type: "button", "aria-label": "Dismiss" });
  button.addEventListener("click", () => {
    untell();
    byId("view").focus({ preventScroll: true });
  });
  message.dataset.state = state;
  fill(message, [words, button]);
  if (hadFocus) button.focus();
}

export function untell() {
  told = undefined;
  delete message.dataset.state;
  fill(message, []);
}
